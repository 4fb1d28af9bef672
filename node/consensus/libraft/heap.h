/* libraft's memory. libraft allocates through process-wide hooks. Ours put a prefix before each block that
 * records what the block holds, so that freeing an entry's payload drops a reference to a slice. libraft sees
 * only the `struct slice` as the payload of a data entry, and replication never copies the record batch.
 *
 * Running out of memory aborts the process, because several of libraft's own error paths are wrong. */
#ifndef CONSENSUS_LIBRAFT_HEAP_H
#define CONSENSUS_LIBRAFT_HEAP_H

#include "node/storage/log/log.h"

/* Installs the hooks. Must precede the process's first call into libraft, and may be repeated. */
void heap_install(void);

/* Returns the payload for a data entry and takes ownership of the reference in `bytes`. raft_free drops
 * it. */
struct slice *heap_entry_create(struct slice bytes);
/* Makes libraft's bytewise copy of a payload own a reference. The original must still be alive. Has no effect
 * on a payload that owns one already. */
void heap_entry_adopt(struct slice *copy);

/* Returns `n` zeroed entries in one block, which libraft can take over as the batch of a received message.
 * Freeing the block, with raft_free or heap_batch_destroy, drops the slices of all `n` entries. */
struct log_entry *heap_batch_create(unsigned n);
void heap_batch_destroy(struct log_entry *entries);

/* Returns the number of live blocks in the process, for leak checks. */
size_t heap_live_blocks(void);

#endif
