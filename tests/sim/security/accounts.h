/* The passwords of a secure run, and the users and rights of its regular clients.
 *
 * PBKDF2 takes milliseconds, so all runs share a few passwords with one salt, and each process computes their
 * keys once. A client starts with its key already in its cache. */
#ifndef SIM_SECURITY_ACCOUNTS_H
#define SIM_SECURITY_ACCOUNTS_H

#include "client/core/base/sasl.h"
#include "node/env/env.h"
#include "proto/security/acl.h"

#define ACCOUNTS_FILE       "/initial-users"
#define ACCOUNTS_SUPER_USER "root"

enum {
    PASSWORDS = 4,     /* Passwords are numbered from 1 to PASSWORDS. */
    SEEDED_TARGETS = 2 /* The initial users also include this many targets (access_history.h). */
};

/* X(NAME, "user name") */
#define ACCOUNT_TABLE(X)                                                                                     \
    X(ROOT, ACCOUNTS_SUPER_USER)                                                                             \
    X(OPERATOR, "operator")                                                                                  \
    X(APPLICATION, "application")                                                                            \
    X(PRODUCER, "producer")                                                                                  \
    X(READER, "reader")                                                                                      \
    X(MEMBER, "member")

enum account {
    NO_ACCOUNT, /* The client does not log in. */
#define X(name, user) ACCOUNT_##name,
    ACCOUNT_TABLE(X)
#undef X
        ACCOUNTS
};

/* The credentials with which a client logs in. */
struct credential {
    struct client_security security;
    const struct sasl_key_cache *key;
};

/* Computes the keys, unless this process has them already. Call it before heap_begin, because OpenSSL makes
 * permanent allocations on its first use. */
void accounts_prepare(void);
const struct sasl_key_cache *password_key(unsigned password, enum scram_mechanism mechanism);
void credential_init(struct credential *c, const char *user, unsigned password,
                     enum scram_mechanism mechanism);
/* Initializes the credential of an account, with a mechanism that depends on `random`. */
void credential_of_account(struct credential *c, enum account account, uint64_t random);

/* Returns the rules that give each account exactly the rights that its clients need. */
const struct acl *accounts_rules(size_t *count);
void target_name(unsigned number, char name[16]);
/* Writes ACCOUNTS_FILE, in which the targets have password 1. A disk error is ignored: the node then fails to
 * start and is restarted. With `is_bare`, the file has only the super user. */
void accounts_write_file(struct env *env, bool is_bare);

#endif
