/* Divides a limited resource, such as connections or buffer memory, among the users who ask for it.
 *
 * A user may hold three quarters of what the other users leave free. A lone user therefore gets most of the
 * pool, and nobody gets all of it. The rule is the dynamic threshold of Choudhury and Hahne, "Dynamic Queue
 * Length Thresholds for Shared-Memory Packet Switches" (1998), with alpha = 3.
 *
 *    fair_pool ---> one account per user, while it has a hold <--- fair_hold, embedded in its owner
 *
 * What a user holds in a pool of bytes also counts against the limit user_bytes, under the same rule, so that
 * it cannot fill all pools together (decision 26).
 *
 * An owner either asks before it takes, and rejects the request (fair_pool_take), or counts what it has
 * already, and applies back-pressure (fair_hold_must_wait). All functions run on the event loop. */
#ifndef SECURITY_FAIR_POOL_H
#define SECURITY_FAIR_POOL_H

#include "node/base/metrics.h"

/* The user of a node without access control, and of the node's own work. Only the capacity limits it. No
 * real user can have this name. */
#define FAIR_EVERYONE "*"

struct env;
struct fair_account;

struct fair_pool {
    uint64_t capacity; /* In the pool's own unit. See fair_pool_resize. */

    /* Read-only. */
    unsigned limit; /* Its row in env/limit_table.h, or LIMIT_IDS. */
    uint64_t used;
    unsigned denied_limit; /* The cause of the last denial: `limit`, or user_bytes. */

    /* Private. */
    struct env *env;
    struct fair_account *accounts;
    struct list waiting; /* The accounts that may have waiters. */
    const void *table;   /* Set if fair_table_open has created the pool, which ends with its last hold. */
    bool is_memory;
    bool has_metrics;
    struct metric largest_metric;
};

/* A part of one user's holdings. A zeroed hold is closed. Both fields are read-only. */
struct fair_hold {
    struct fair_account *account;
    uint64_t amount;
};

/* Returns the most that a user may hold while the others hold `others`. It is rounded up, so that small pools
 * stay usable. The last sixteenth of the capacity is reserved for administrators. */
uint64_t fair_share(uint64_t capacity, uint64_t others, bool is_admin);
/* Returns true if a rejected user holds enough to be named as the cause. A user with less is a victim of
 * those who have filled the table. */
bool fair_holding_is_large(uint64_t held, uint64_t capacity);

/* The pool reports its usage and denials as those of `limit`, and has its value. A pool that several loops
 * use passes LIMIT_IDS, and sets `capacity` itself. `metrics` may be NULL. */
void fair_pool_init(struct fair_pool *pool, struct env *env, struct metrics *metrics, unsigned limit);
/* Sets the capacity of a pool whose row is CONFIGURED. */
void fair_pool_resize(struct fair_pool *pool, uint64_t capacity);
/* Returns the capacity in force, which the simulator may have lowered. */
uint64_t fair_pool_capacity(const struct fair_pool *pool);
/* All holds must be closed. */
void fair_pool_close(struct fair_pool *pool);
/* Prepares fair_pool_close for a pool whose open holds will never be used again. */
void fair_pool_drop_holds(struct fair_pool *pool);

/* ---- pools that reject ---- */

/* Returns the largest amount that the user may take now. A user who holds nothing may take all that is free
 * outside the reserve, and any amount from an empty pool, so that the largest legal request stays possible.
 */
uint64_t fair_pool_room(const struct fair_pool *pool, const char *user, bool is_admin);
/* Opens the closed `hold` with `amount`. Returns false, and counts a denial, if that exceeds the room. */
bool fair_pool_take(struct fair_pool *pool, const char *user, bool is_admin, uint64_t amount,
                    struct fair_hold *hold);

/* ---- holds ---- */

/* These two open a closed hold with the amount 0. A copy belongs to the user of `other`, or stays closed. */
void fair_hold_open(struct fair_hold *hold, struct fair_pool *pool, const char *user);
void fair_hold_copy(struct fair_hold *hold, const struct fair_hold *other);
/* Returns the name of the hold's user, or NULL for a closed hold. */
const char *fair_hold_user(const struct fair_hold *hold);
/* Changes the amount, regardless of the limits. These two have no effect on a closed hold. */
void fair_hold_set(struct fair_hold *hold, uint64_t amount);
void fair_hold_close(struct fair_hold *hold);

/* Returns what an open hold's user may still add, with the reserve. */
uint64_t fair_hold_room(const struct fair_hold *hold);

/* Returns true if the hold's user has its share of user_bytes. The hold is in that table or in a pool of
 * bytes, or closed. */
bool fair_hold_lacks_memory(const struct fair_hold *hold);
/* Returns the usage of user_bytes. */
uint64_t fair_memory_used(struct env *env);

/* ---- pools that apply back-pressure ---- */

/* Returns true if the user must wait before it adds `more`: if that exceeds its share, or if the owner finds
 * the pool full. Such a pool can exceed its capacity, so instead of a reserve, each user may always hold an
 * equal part of a quarter of it. */
bool fair_hold_must_wait(const struct fair_hold *hold, uint64_t more, bool is_pool_full);
/* Returns the opposite, for a pool that is full at its capacity, and counts a denial. */
bool fair_hold_admits(const struct fair_hold *hold, uint64_t more);
/* Appends `node` to the FIFO queue of an open hold's user, and counts a denial. list_remove ends the wait.
 * The user must keep a hold until then. */
void fair_hold_enqueue(const struct fair_hold *hold, struct list *node);
bool fair_hold_has_waiters(const struct fair_hold *hold);
/* Passes each user's first waiter to `serve`, in rounds, until it has returned false for every user. It
 * returns true after it has ended that wait. Returns true if waiters remain. */
bool fair_pool_serve(struct fair_pool *pool, bool (*serve)(struct list *node, void *data), void *data);
/* Returns false if there is nothing for fair_pool_serve to do. */
bool fair_pool_may_have_waiters(const struct fair_pool *pool);

/* ---- shares of tables ----
 *
 * A table that checks and reports its own limit adds shares with these functions. Its pool exists while it
 * has holds, has no reserve, and is found by the limit and by `table`, which is any address, or NULL for the
 * core's only table. Without access control, the holds stay closed, and admit everything. */

/* Opens a hold, or moves an open one with its amount to the account of `user`. NULL stands for FAIR_EVERYONE.
 */
void fair_table_open(struct fair_hold *hold, struct env *env, unsigned limit, const void *table,
                     const char *user);
/* Opens the closed `hold` with `amount`. Returns false if fair_table_admits does. */
bool fair_table_take(struct fair_hold *hold, struct env *env, unsigned limit, const void *table,
                     const char *user, uint64_t amount);
/* Does the same in the core's only table, for the user with this user_tag. */
bool fair_table_take_by_tag(struct fair_hold *hold, struct env *env, unsigned limit, uint64_t tag,
                            uint64_t amount);
/* Returns what the hold may add. It leaves an eighth of its amount to the user's other holds, because one
 * administrator may own the queues of all teams. */
uint64_t fair_table_room(const struct fair_hold *hold);
/* Returns true if `more` fits into that room, or the user holds nothing. Otherwise it counts a denial. */
bool fair_table_admits(const struct fair_hold *hold, uint64_t more);
/* Counts a denial, for a caller that compares by itself. */
void fair_hold_deny(const struct fair_hold *hold);
/* Returns the sum of the user's holds in the pool, or 0 for a closed hold. */
uint64_t fair_hold_user_total(const struct fair_hold *hold);

/* Calls limit_share_reached for the users who hold nearly all of their share, although they ask no more. */
void fair_pools_report_users(struct env *env, unsigned limit);

#endif
