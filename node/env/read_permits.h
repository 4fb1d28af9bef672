/* Limits the buffers of a core's file reads, from their allocation until the reader has the result.
 * A caller cannot reserve that memory, because a read returns at least one batch of unknown size.
 *
 * Together they may take the capacity of output_bytes, which fetches respect by themselves. Beyond that, only
 * an owner without a read may start one, until twice the capacity is in use. Waiting owners take turns. Every
 * wait ends, because a read needs only a worker to complete. All functions run on the event loop. */
#ifndef ENV_READ_PERMITS_H
#define ENV_READ_PERMITS_H

#include "node/env/env.h"
#include "node/env/turn_queue.h"

/* The fields of both structs are private. */
struct read_permit {
    struct turn turn; /* Its cost is the size in bytes. */
    struct list node; /* Link in `granted`. */
    void (*cb)(struct read_permit *permit);
};

struct read_permits {
    struct turn_queue waiting;
    struct list granted;
    uint64_t used_bytes;
};

void read_permits_init(struct read_permits *m);
void read_permits_close(struct read_permits *m);

/* Calls `cb` once the owner may allocate `bytes`, which is normally before this function returns. */
void read_permit_acquire(struct env *env, struct read_permit *permit, uint32_t owner, size_t bytes,
                         void (*cb)(struct read_permit *permit));
/* Ends a granted permit. The callbacks of others may run during the call. */
void read_permit_release(struct env *env, struct read_permit *permit);

#endif
