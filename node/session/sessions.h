/* The session layer decides who calls (login/), what the caller may do (authorize.h), and how much it may use
 * (pools.h, creators.h, and the quotas of session.h). It only reads the cluster metadata.
 *
 * `struct sessions` holds the state that all sessions of one node share. All functions run on its event loop.
 */
#ifndef SESSION_SESSIONS_H
#define SESSION_SESSIONS_H

#include "node/base/log_limit.h"
#include "node/base/metrics.h"
#include "node/env/env.h"
#include "node/session/quota.h"
#include "node/session/session.h"

/* The quota of one kind of traffic, for all protocols. */
struct traffic_quota {
    uint64_t default_bytes_per_s; /* The node's setting, for clients without a quota in the metadata. */
    /* Budgets that depend on the client id, and budgets of whole users. A client can invent any number of
     * client ids, so with one table it could evict its user's budget and lose the debt. */
    struct quota clients, users;
    struct histogram delays_ns;
    struct metric metric;
};

/* Gives a user the verifiers of its imported password, whose own verifier is `imported`. The arguments are
 * copied. `done` runs exactly once, whatever the outcome, and never from inside this call. */
typedef void password_converter(const struct session *session, const char *user,
                                const struct scram_verifier *imported,
                                const struct scram_verifier verifiers[SCRAM_MECHANISMS],
                                void (*done)(void *data), void *data);

struct sessions {
    /* Set by the owner before sessions_init. */
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    const struct node_config *config;
    struct audit *audit;     /* NULL if the node keeps no audit log. */
    struct oauth *oauth;     /* NULL if no issuer is configured. */
    struct service *service; /* Is only copied into each session. */

    /* Set by the owner later. */
    struct cluster *cluster;              /* Before the first loop iteration. */
    password_converter *convert_password; /* NULL while the metadata cannot be changed. */
    bool waives_quotas;                   /* True while the node is stopping. */

    /* Private to the session layer. */
    uint64_t last_id;
    struct list access_observers;  /* See access.h. */
    struct authorizer *authorizer; /* See authorize.h. */
    struct logins *logins;         /* See login/login.h. */
    struct creator *creators;      /* See creators.h. */
    struct pools *pools;           /* See pools.h. */
    struct traffic_quota quotas[QUOTA_KINDS];
    struct log_limit quota_log;
};

void sessions_init(struct sessions *s);
/* Every session must have ended. */
void sessions_close(struct sessions *s);

#endif
