/* Computes the SCRAM keys of the simulated users and lists their rights; see accounts.h. */
#include "tests/sim/security/accounts.h"
#include "node/base/assert.h"
#include "node/security/session_token.h"
#include "proto/bytes.h"
#include <stdio.h>
#include <string.h>

static const char *const users[ACCOUNTS] = {
#define X(name, user) [ACCOUNT_##name] = user,
    ACCOUNT_TABLE(X)
#undef X
};

/* The table outlives the runs of a process. It is constant once accounts_prepare has filled it. */
static struct sasl_key_cache keys[PASSWORDS][SCRAM_MECHANISMS];

static void compute_key(struct sasl_key_cache *key, unsigned password, enum scram_mechanism mechanism)
{
    struct scram_verifier *v = &key->verifier;
    snprintf(key->password, sizeof(key->password), "simulated-%u", password);
    *v = (struct scram_verifier){
        .mechanism = mechanism, .iterations = SCRAM_ITERATIONS_MIN, .salt_size = SCRAM_SALT_SIZE};
    scram_salt_password(mechanism, key->password, strlen(key->password), v->salt, v->salt_size, v->iterations,
                        key->salted_password);
    scram_verifier_set_keys(v, key->salted_password);
}

void accounts_prepare(void)
{
    if (keys[0][0].verifier.mechanism != 0)
        return;
    for (unsigned i = 0; i < PASSWORDS; i++)
        for (unsigned m = 0; m < SCRAM_MECHANISMS; m++)
            compute_key(&keys[i][m], i + 1, m + 1);
    /* This is the first use of Ed25519, and of OpenSSL's error queue. */
    uint8_t private_key[SESSION_KEY_SIZE] = {0}, public_key[SESSION_KEY_SIZE];
    char text[SESSION_TOKEN_SIZE];
    struct session_token token;
    session_key_derive(private_key, public_key);
    session_token_sign(&(struct session_claims){0}, ACCOUNTS_SUPER_USER, "", private_key, text);
    bool is_valid =
        session_token_parse(&token, text, strlen(text)) && session_token_verify(&token, public_key);
    ASSERT(is_valid);
}

const struct sasl_key_cache *password_key(unsigned password, enum scram_mechanism mechanism)
{
    ASSERT(password >= 1 && password <= PASSWORDS && keys[0][0].verifier.mechanism != 0);
    return &keys[password - 1][mechanism - 1];
}

void credential_init(struct credential *c, const char *user, unsigned password,
                     enum scram_mechanism mechanism)
{
    *c = (struct credential){.security.mechanism = mechanism == SCRAM_SHA_256 ? MECHANISM_SCRAM_SHA_256
                                                                              : MECHANISM_SCRAM_SHA_512,
                             .key = password_key(password, mechanism)};
    snprintf(c->security.user, sizeof(c->security.user), "%s", user);
    snprintf(c->security.password, sizeof(c->security.password), "%s", c->key->password);
}

static unsigned password_of(enum account account)
{
    return 1 + account % PASSWORDS;
}

void credential_of_account(struct credential *c, enum account account, uint64_t random)
{
    credential_init(c, users[account], password_of(account), 1 + random % SCRAM_MECHANISMS);
}

#define ALLOW(user, operation, resource, prefix)                                                             \
    {                                                                                                        \
        ACL_##resource, ACL_PREFIXED, prefix, ACL_USER_PREFIX user, ACL_WILDCARD, ACL_##operation, ACL_ALLOW \
    }

const struct acl *accounts_rules(size_t *count)
{
    static const struct acl rules[] = {
        ALLOW("operator", CREATE, TOPIC, "topic"),
        ALLOW("operator", ALTER, TOPIC, "topic"),
        ALLOW("operator", ALTER_CONFIGS, TOPIC, "topic"),
        ALLOW("operator", ALTER_CONFIGS, TOPIC, "api"),
        ALLOW("operator", DELETE, TOPIC, "topic-compact"),
        ALLOW("operator", CREATE, TOPIC, "churn"),
        ALLOW("operator", DELETE, TOPIC, "churn"),
        {ACL_CLUSTER, ACL_LITERAL, ACL_CLUSTER_NAME, "User:operator", ACL_WILDCARD, ACL_ALTER, ACL_ALLOW},
        {ACL_CLUSTER, ACL_LITERAL, ACL_CLUSTER_NAME, "User:operator", ACL_WILDCARD, ACL_ALTER_CONFIGS,
         ACL_ALLOW},
        ALLOW("operator", READ, TOPIC, "topic"),
        ALLOW("operator", WRITE, TOPIC, "topicq"),
        ALLOW("operator", ALL, QUEUE, "q"),
        ALLOW("operator", ALL, EXCHANGE, "x"),
        ALLOW("application", READ, QUEUE, "q"),
        ALLOW("application", WRITE, QUEUE, "q"),
        ALLOW("application", WRITE, EXCHANGE, "x"),
        ALLOW("application", WRITE, TOPIC, "topic"),
        ALLOW("application", READ, TOPIC, "topic"),
        ALLOW("application", DELETE, TOPIC, "topic-compact"),
        ALLOW("application", READ, GROUP, "g"),
        ALLOW("application", WRITE, TRANSACTIONAL_ID, "txn"),
        ALLOW("producer", WRITE, TOPIC, "topic"),
        ALLOW("reader", READ, TOPIC, "topic"),
        ALLOW("member", READ, TOPIC, "topic"),
        ALLOW("member", READ, GROUP, "group"),
    };
    *count = sizeof(rules) / sizeof(rules[0]);
    return rules;
}

void target_name(unsigned number, char name[16])
{
    snprintf(name, 16, "target%u", number);
}

static void append_user(struct bytes *out, const char *user, unsigned password)
{
    for (unsigned m = 0; m < SCRAM_MECHANISMS; m++) {
        char verifier[SCRAM_VERIFIER_TEXT_SIZE], line[sizeof(verifier) + 32];
        scram_verifier_format(&password_key(password, m + 1)->verifier, verifier);
        bytes_append(out, line, (size_t)snprintf(line, sizeof(line), "%s %s\n", user, verifier));
    }
}

void accounts_write_file(struct env *env, bool is_bare)
{
    struct bytes text;
    struct env_file *file;
    char name[16];
    if (env_file_open(env, ACCOUNTS_FILE, ENV_WRITE | ENV_CREATE, &file) != 0)
        return;
    bytes_init(&text);
    for (enum account account = NO_ACCOUNT + 1; account < ACCOUNTS; account++)
        if (!is_bare || account == ACCOUNT_ROOT)
            append_user(&text, users[account], password_of(account));
    for (unsigned i = 0; !is_bare && i < SEEDED_TARGETS; i++) {
        target_name(i, name);
        append_user(&text, name, 1);
    }
    (void)env_file_write(file, &(struct env_iovec){text.data, text.size}, 1, 0);
    env_file_close(env, file);
    bytes_close(&text);
}
