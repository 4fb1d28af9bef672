/* Decides which records a pass of the cleaner keeps. The filter first learns the keys of the dirty records,
 * and then judges every batch from the start of the log. Below end_offset, it removes:
 *
 * - records of aborted transactions, which never supersede another record;
 * - records without a key, and records whose key has a later record below end_offset;
 * - tombstones below the horizon, except at the last offset below the target;
 * - markers below the horizon, once no batch of their transaction remains.
 *
 * A batch that cannot be decoded stays as it is, and so do all tombstones after it. The last batch below the
 * target stays even without records, because a consumer's position must be able to reach the end of the log.
 *
 * The filter does no I/O. It belongs to one thread at a time, which may be a worker. */
#ifndef PARTITION_CLEANER_FILTER_H
#define PARTITION_CLEANER_FILTER_H

#include "node/partition/cleaner/key_map.h"
#include "node/partition/removal/thinner.h"
#include "node/storage/log/log_aborts.h"
#include "node/storage/log/log_rewrite.h"

struct filter_options {
    int64_t dirty_offset;   /* No record below this offset supersedes another one. */
    int64_t target_offset;  /* Every transaction that begins below it must be decided. */
    int64_t horizon_offset; /* At most dirty_offset, so the records that a tombstone deletes are gone. */
    size_t map_limit_bytes;
    unsigned char secret[KEY_MAP_SECRET_SIZE];
    int compression; /* The topic's codec. Batches of other codecs are compressed at their default level. */
    int compression_level;
    bool aborted_supersede; /* SABOTAGE_ABORTED_SUPERSEDES */
};

struct compaction_filter {
    /* What the next batches may be decompressed to. With SIZE_MAX, the initial value, no buffer is kept. */
    size_t max_bytes;

    /* The following fields are read-only. */
    struct filter_options options;
    int64_t end_offset; /* The target, or the first record that the map had no space for. */
    int status;         /* The first error. After it, the filter keeps all batches. */
    uint64_t undecodable_batches;
    struct key_map keys;

    struct thinner thinner; /* private from here */
    struct log_abort *aborts;
    size_t abort_count;
    size_t abort_capacity;
    bool aborts_are_sorted;
    struct remaining_transaction *remaining;
};

void filter_init(struct compaction_filter *f, const struct filter_options *options);
void filter_close(struct compaction_filter *f);
/* Adds an aborted transaction. Call it for all that begin below the target, before the first batch. */
void filter_add_abort(struct compaction_filter *f, const struct log_abort *abort);
/* Learns the keys of a batch. Call it in offset order for the batches from dirty_offset to end_offset.
 * Returns false, without an effect, if the batch exceeds `max_bytes`. */
bool filter_learn(struct compaction_filter *f, const struct batch_header *header, const void *batch);
/* Judges a batch, as log_rewrite_req.filter does. Call it in offset order from the start of the log. */
enum log_verdict filter_judge(struct compaction_filter *f, const struct batch_header *header,
                              const void *batch, struct bytes *replacement);

#endif
