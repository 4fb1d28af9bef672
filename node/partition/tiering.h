/* The part of a partition that is in the bucket (docs/internals/remote-storage.md).
 *
 * The leader uploads chunks, and commits them to the partition's remote log. It then commits an EVICT
 * command, after which each replica deletes its segments below that offset. Eviction never moves the log
 * start offset.
 *
 *     partition_start_offset      partition_local_start_offset      remote end              end
 *               |------------------------------ bucket ---------------------|
 *                                           |------------------ disks ----------------------|
 *
 * Everything runs on the event loop. */
#ifndef PARTITION_TIERING_H
#define PARTITION_TIERING_H

#include "node/remote/reader.h"

struct partition;

/* Returns the remote log as of the last applied entry. The result is valid until the next apply. */
struct remote_source partition_remote(const struct partition *p);
/* Returns the first offset that this replica has on its disk. It is at least partition_start_offset. The
 * remote log has every offset between the two, except for a gap at its end. A follower closes that gap by
 * applying entries. A leader has one only after the loss of a majority, and uploads it as a hole. */
int64_t partition_local_start_offset(const struct partition *p);
/* Returns the size of the chunks that the remote log has, some of which may also be on the disks. */
uint64_t partition_remote_bytes(const struct partition *p);
/* Returns the size of the records that local retention would have evicted if they were in the bucket. It is 0
 * on a follower. */
uint64_t partition_upload_backlog_bytes(const struct partition *p);
/* Builds a damaged chunk again from this replica's disk, and overwrites its object if the result is the same.
 * The blocks depend on the segments, so that may succeed only on the replica that has uploaded it. Returns
 * false if the replica lacks the records, or is busy with another repair. */
bool partition_repair_chunk(struct partition *p, const struct remote_part *chunk);

#endif
