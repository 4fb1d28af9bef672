/* The limits that apply to a host as a whole, however a client's connections are spread over its cores
 * (docs/decisions/0016-a-node-for-each-core.md). A host with one core has no such object.
 *
 * Any thread may call these functions. No lock is held for longer than a lookup, except that of hashing,
 * which only workers take. */
#ifndef SESSION_HOST_LIMITS_H
#define SESSION_HOST_LIMITS_H

#include "node/config/config.h"
#include "node/env/host_shared.h"
#include "node/security/fair_pool.h"
#include "node/session/sessions.h"
#include "proto/bytes.h"

struct host_limits;

/* Returns the limits with one reference. They only ask `env` for the simulator's sabotage. */
struct host_limits *host_limits_create(struct env *env);
/* These two accept NULL. */
struct host_limits *host_limits_ref(struct host_limits *l);
void host_limits_unref(struct host_limits *l);

static inline struct host_limits *host_limits_of(const struct node_config *config)
{
    return config->host != NULL ? config->host->limits : NULL;
}

/* Works like quota_charge, in the table of the budgets that depend on the client id, or in the other. */
uint32_t host_limits_charge(struct host_limits *l, enum quota_kind kind, bool per_client_id, uint64_t now_ns,
                            const void *id, size_t id_size, uint64_t bytes_per_s, uint64_t bytes);

/* What one connection holds. A zeroed slot is empty. */
struct host_slot {
    bool is_taken;
    struct fair_hold share;
};

unsigned host_limits_connections(const struct host_limits *l);
/* Returns true if the slot is one of the `max_connections`, now or already. */
bool host_limits_take_slot(struct host_limits *l, unsigned max_connections, struct host_slot *slot);
/* Works like fair_pool_take, for one connection of the user. */
bool host_limits_take_share(struct host_limits *l, unsigned max_connections, const char *user, bool is_admin,
                            struct host_slot *slot);
/* Empties the slot. `l` may be NULL if it is empty. */
void host_limits_release(struct host_limits *l, struct host_slot *slot);

/* Calls `hash` once no other core hashes a password. `l` may be NULL. [worker] */
void host_limits_hash_password(struct host_limits *l, void (*hash)(void *data), void *data);

/* Locks and returns the host's recent logouts, whose format is private to login/browser_session.c. */
struct bytes *host_limits_lock_logouts(struct host_limits *l);
void host_limits_unlock_logouts(struct host_limits *l);

#endif
