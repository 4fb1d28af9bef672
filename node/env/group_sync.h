/* Group commit among the cores of a host: one sync of a file covers the writes of all that wait for it
 * (decision 1).
 *
 * The first worker that needs a sync runs it, and the others sleep until it has ended. If the next sync began
 * immediately, the cores that this one has released would miss it, and the cores would split into two groups
 * that take turns. A slow sync therefore *invites* them to the next one, which waits briefly until each has
 * joined or declined. A core that works alone never waits.
 *
 * The object has its own lock, which is not held during a sync. In the simulator, jobs never overlap, so each
 * runs its own sync and nothing blocks. */
#ifndef ENV_GROUP_SYNC_H
#define ENV_GROUP_SYNC_H

#include "node/env/env.h"
#include "proto/node_id.h"

struct group_sync;

/* As `core`, denotes background work, which is never invited. */
enum { GROUP_SYNC_NO_CORE = HOST_CORES_MAX };

/* A sync is slow if it takes at least `slow_ns`. After a faster one, waiting would cost more than it saves.
 */
struct group_sync *group_sync_create(uint64_t slow_ns);
void group_sync_destroy(struct group_sync *g);

/* Returns a ticket for the writes that the caller is about to make. [worker] */
uint64_t group_sync_begin(struct group_sync *g);
/* Returns 0 once those writes are durable. `file` is the caller's descriptor of the common file. If any sync
 * has failed since the ticket was taken, it returns that error, because the kernel may have dropped these
 * writes too, and reports that only once. [worker] */
int group_sync_commit(struct group_sync *g, struct env *env, uint32_t core, struct env_file *file,
                      uint64_t ticket);

/* Returns true if a slow sync is running. `cb` is then posted to `env` at its end, and the core is invited.
 * A core that waits for it before it collects its writes gets more of them into the next sync. */
bool group_sync_await(struct group_sync *g, struct env *env, uint32_t core, struct env_post *post,
                      void (*cb)(struct env_post *post));
/* Reports that the core has nothing to write after its commit or its post. */
void group_sync_decline(struct group_sync *g, uint32_t core);

#endif
