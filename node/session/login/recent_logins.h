/* Remembers facts about recent logins for a minute, for protocols in which every request logs in. A fact is a
 * list of texts, of which only a hash with a random key is stored. When the table is full, the oldest fact is
 * dropped. */
#ifndef SESSION_LOGIN_RECENT_LOGINS_H
#define SESSION_LOGIN_RECENT_LOGINS_H

#include "node/env/env.h"
#include "node/security/sasl.h"

enum { RECENT_LOGINS_MAX = 256, RECENT_LOGIN_MS = 60 * 1000, LOGIN_FACT_SIZE = 32 };

struct login_fact {
    unsigned char hash[LOGIN_FACT_SIZE];
};

/* A zeroed table is empty. */
struct recent_logins {
    bool has_key;
    unsigned char key[LOGIN_FACT_SIZE];
    unsigned next;
    struct {
        struct login_fact fact;
        uint64_t expiry_ms;
    } entries[RECENT_LOGINS_MAX];
};

struct login_fact recent_logins_hash(struct recent_logins *r, struct env *env, const struct sasl_text *texts,
                                     size_t count);
bool recent_logins_contain(const struct recent_logins *r, struct env *env, struct login_fact fact);
/* Returns false, and does not renew the fact, if the table contains it. */
bool recent_logins_add(struct recent_logins *r, struct env *env, struct login_fact fact);

#endif
