/* The limited resources of a node that clients share, and the user for whom a session takes from them
 * (security/fair_pool.h, docs/reference/shares.md). */
#ifndef SESSION_POOLS_H
#define SESSION_POOLS_H

#include "node/security/fair_pool.h"
#include "node/session/session.h"

/* Each has the row of the same name in env/limit_table.h. */
enum pool_kind {
    POOL_CONNECTIONS,
    POOL_HTTP_REQUESTS,
    POOL_HTTP_WAITS,
    POOL_HTTP_BODY_BYTES,
    POOL_HTTP_RESPONSE_BYTES,
    POOL_PUBLISH_BYTES,
    POOL_CONSUMERS,
    POOL_DELIVERY_BYTES,
    POOL_UNSETTLED_BYTES,
    POOL_QUERY_BYTES,
    POOL_CLIENT_STATE_BYTES,
    POOL_RECEIVES,
    POOL_SUBSCRIPTION_BYTES,
    POOL_SHARE_SESSIONS,
    POOL_SHARE_PARTITIONS,
    POOL_RELAYED_BYTES,
    POOL_PARTITION_QUERIES,
    POOL_SCHEMA_BYTES,
    POOL_TRACES,
    POOL_SHARE_MEMBER_BYTES,
    POOL_SETTLEMENT_BYTES,
    POOL_DECODER_BYTES,
    POOL_WEBHOOK_REQUESTS,
    POOL_DEFINITION_JOBS,
    POOL_PLAN_BYTES,
    POOL_API_READ_BYTES,
    POOL_STREAM_BYTES,
    POOL_KINDS, /* The kinds from here on are those of pools_add. */
    POOLS_MAX = POOL_KINDS + 16
};

/* The capacity of a pool of HTTP requests, unless a listener derives it from its connections. */
enum { POOL_UNLISTED_REQUESTS = 4096 };

struct pool_spec {
    unsigned limit;    /* An enum limit_id. */
    uint64_t capacity; /* Only for a CONFIGURED row. */
    /* Holds may be open when the pool closes. A listener waits for its HTTP requests, but the simulator calls
     * the handlers itself and abandons them. */
    bool drops_holds;
};

/* sessions_init and sessions_close call these. */
void pools_open(struct sessions *s);
void pools_close(struct sessions *s);
/* Adds a frontend's own pool, which lasts until pools_close. */
enum pool_kind pools_add(struct sessions *s, struct pool_spec spec);
unsigned pools_count(const struct sessions *s);
struct fair_pool *sessions_pool(const struct sessions *s, enum pool_kind kind);

/* Returns the name under which the session's holdings count. */
const char *session_pool_user(const struct session *session);
/* Returns true if the session may use the reserves, which takes the right to operate the cluster. */
bool session_is_admin(const struct session *session);
/* Works like fair_pool_take for the session's user, and logs a denial. */
bool session_take(const struct session *session, enum pool_kind kind, uint64_t amount,
                  struct fair_hold *hold);
/* Works like session_take, but for the given name and rank. */
bool session_take_as(const struct session *session, const char *user, bool is_admin, enum pool_kind kind,
                     uint64_t amount, struct fair_hold *hold);

/* For a pool that makes clients wait, and memory whose size is not known in time. Returns false while the
 * user is above its share. Otherwise it opens the closed `hold`, unless that is NULL, with any `amount`. */
bool session_overdraw(const struct session *session, enum pool_kind kind, uint64_t amount,
                      struct fair_hold *hold);

/* Returns the error text for a denial, which names the limit and the remedy. */
const char *session_pool_message(const struct session *session, enum pool_kind kind);

struct host_slot;
/* Works like session_take for one connection. With several cores, the host's table decides, and also fills
 * `slot`. The user's connections, at `bytes` each, must also fit into a lone user's share of user_bytes. */
bool session_take_connection(const struct session *session, uint64_t bytes, struct fair_hold *hold,
                             struct host_slot *slot);

/* Works like session_take, for the memory that a pending request's JSON body takes in parsed form beyond its
 * text. The hold stays closed if that is little. */
bool session_take_parsed(const struct session *session, const void *text, size_t size,
                         struct fair_hold *hold);

/* ---- large output ----
 *
 * Each connection may get one message or response of any size, so many connections that do not read can
 * exceed every share. Beyond a ceiling, such output is therefore held back until stalled connections are
 * closed. */

/* Sets the pool of the connections' unsent output, or NULL. */
void pools_set_output(struct sessions *s, struct fair_pool *output);
/* Returns true if the unsent output of connections and HTTP clients exceeds the ceiling. */
bool pools_output_is_excessive(const struct sessions *s);
/* Returns true if a large output was held back in the last second. */
bool pools_output_is_awaited(const struct sessions *s);
/* Returns false if an output of `bytes` must wait or be rejected. Small ones never are, nor those of a user
 * who has little unsent output. A user above its share of user_bytes need not reach the ceiling. */
bool session_may_output(const struct session *session, size_t bytes);

#endif
