/* One pass over the partitions of a fetch. A few partitions are read concurrently, in the caller's order.
 * Each read reserves its maximum size from the result's limit, and releases the unused part when it
 * completes.
 *
 * The log returns at least one batch of any size, but only the first batch of a result may exceed the
 * caller's limits. The first read therefore runs alone, and a later read that is too large is discarded.
 *
 * A pass never waits for the bucket. It starts the download and skips the partition, and a later pass, or the
 * client's next fetch, finds the records. */
#include "node/env/sabotage.h"
#include "node/env/turn_queue.h"
#include "node/partition/overtaking.h"
#include "node/partition/skips.h"
#include "node/partition/transactions.h"
#include "node/queue/log/batch_walk.h"
#include "node/rpc/access_order.h"
#include "node/service/data/fetch_op.h"
#include "node/service/partition_router.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum {
    CONCURRENT_READS = 4,
    READ_MAX_BYTES = 1024 * 1024,
    TRANSLATED_READ_MAX_BYTES = 128 * 1024, /* A translation runs on the event loop. */
    /* A pass ends after discarding this much. It could otherwise read and discard one large batch from every
     * partition. */
    DISCARD_MAX_BYTES = 1024 * 1024,
    /* Limits the length of the result's chunk list when batches are small. */
    RESULT_MAX_CHUNKS = 2048,
    /* Disk reads can queue for a long time. After this time, a pass that already has records starts no
     * further reads. */
    PASS_MAX_MS = 500,
    /* Limits the partitions whose records a pass downloads without returning them. More could displace each
     * other in the cache before they are read. */
    DOWNLOADS_MAX = 16,
};

struct fetch_read {
    struct fetch_item *item;
    struct list node;
    int64_t offset;
    size_t reserved_bytes;
    bool is_translated;
    struct fetch_req req;
};

static void continue_pass(struct fetch_op *f);

/* ---- chunks ---- */

static void add_chunks(struct fetch_item *item, const struct log_read_req *read)
{
    struct fetch_op *f = item->fetch;
    if (item->chunk_count + read->n > item->chunk_capacity) {
        item->chunk_capacity = item->chunk_capacity * 2 + read->n;
        item->chunks = memory_realloc(item->chunks, item->chunk_capacity * sizeof(item->chunks[0]));
    }
    for (unsigned i = 0; i < read->n; i++)
        item->chunks[item->chunk_count++] = read->slices[i];
    item->partition->size_bytes += read->size;
    item->partition->next_offset = read->next_offset;
    f->chunk_count += read->n;
    f->size_bytes += read->size;
    f->service->fetched_bytes += read->size;
}

static void free_chunk_lists(struct fetch_op *f)
{
    for (unsigned i = 0; i < f->call->partition_count; i++) {
        struct fetch_item *item = &f->items[i];
        free(item->chunks);
        item->chunks = NULL;
        item->chunk_count = item->chunk_capacity = 0;
    }
    f->service->fetched_bytes -= f->size_bytes;
    f->size_bytes = f->filler_bytes = 0;
    f->chunk_count = 0;
}

void fetch_drop_chunks(struct fetch_op *f)
{
    for (unsigned i = 0; i < f->call->partition_count; i++)
        for (unsigned k = 0; k < f->items[i].chunk_count; k++)
            slice_unref(&f->items[i].chunks[k]);
    free_chunk_lists(f);
}

struct slice *fetch_take_chunks(struct fetch_op *f)
{
    struct slice *all = memory_alloc((f->chunk_count + 1) * sizeof(all[0]));
    unsigned n = 0;
    for (unsigned i = 0; i < f->call->partition_count; i++) {
        const struct fetch_item *item = &f->items[i];
        if (item->chunk_count > 0)
            memcpy(all + n, item->chunks, item->chunk_count * sizeof(all[0]));
        n += item->chunk_count;
    }
    free_chunk_lists(f);
    return all;
}

/* ---- partitions ---- */

int fetch_resolve(struct fetch_item *item, struct partition **partition)
{
    struct fetch_partition *p = item->partition;
    const struct fetch_op *f = item->fetch;
    int status =
        partition_router_resolve(f->session, &p->id, &item->access, p->expected_epoch, &p->route, partition);
    item->on_follower = status == ERR_NOT_LEADER && *partition != NULL &&
                        read_replica_serves(f->service, *partition, f->call->rack);
    if (!item->on_follower)
        return status;
    return p->expected_epoch >= 0 && p->expected_epoch != p->route.leader_epoch ? ERR_FENCED_EPOCH : 0;
}

/* Checks the offset on a follower, which never reports it as out of range. The client would reset its
 * position to the leader's start offset, which is lower if the follower has learned of a deletion first. */
static int check_on_follower(struct fetch_item *item, struct partition *partition, int64_t offset)
{
    struct fetch_partition *p = item->partition;
    raft_group_note_reader(partition_group(partition));
    /* This status does not end the wait, and the next pass clears it if the records have arrived. */
    if (offset > p->high_watermark && p->size_bytes == 0)
        p->status = offset <= partition_end_offset(partition) ? ERR_OFFSET_NOT_AVAILABLE : ERR_NOT_LEADER;
    return partition_has_overtaken(partition, offset) ? ERR_NOT_LEADER : 0;
}

/* Returns true if the leader redirects the client to a follower. */
static bool redirect(struct fetch_item *item, const struct partition *partition, int64_t offset)
{
    struct fetch_op *f = item->fetch;
    struct fetch_partition *p = item->partition;
    if (item->on_follower || p->size_bytes > 0 || offset > p->high_watermark ||
        fetch_translates(f, partition))
        return false;
    p->read_replica = read_replica_choose(f->session, partition, f->call->rack);
    if (p->read_replica == 0)
        return false;
    f->service->fetch_redirects++;
    f->failed = true;
    return true;
}

static int check_item(struct fetch_item *item, int64_t offset, struct partition **partition)
{
    struct fetch_partition *p = item->partition;
    int status = fetch_resolve(item, partition);
    if (status != 0)
        return status;
    p->high_watermark = partition_high_watermark(*partition);
    p->last_stable_offset = partition_last_stable_offset(*partition);
    p->readable_end = partition_readable_end(*partition, item->fetch->call->isolation);
    p->log_start_offset = partition_start_offset(*partition);
    if (item->on_follower)
        return check_on_follower(item, *partition, offset);
    if (fetch_translates(item->fetch, *partition))
        fetch_prepare_translation(*partition, offset);
    return partition_has_overtaken(*partition, offset) ? ERR_OFFSET_OUT_OF_RANGE : 0;
}

static void fail_item(struct fetch_item *item, int status)
{
    if (item->partition->size_bytes > 0)
        return; /* Return the records that were read. The next fetch reports the error. */
    struct partition *partition;
    if (status == ERR_OFFSET_OUT_OF_RANGE && fetch_resolve(item, &partition) == 0) {
        struct fetch_partition *p = item->partition;
        partition_note_overtaken(partition, item->fetch->session->id, p->offset);
        p->log_start_offset = partition_start_offset(partition);
        p->missed = partition_count_offsets(partition, max_i64(p->offset, 0), p->log_start_offset);
    }
    item->partition->status = status;
    if (status == ERR_REMOTE_UNAVAILABLE)
        item->fetch->bucket_failed = true;
    else
        item->fetch->failed = true;
}

static bool skips_bucket(const struct fetch_op *f)
{
    return !env_sabotaged(f->service->env, SABOTAGE_REMOTE_READ_BLOCKS);
}

/* Returns true if the records at `offset` are in the bucket, and cannot be read now. */
static bool awaits_bucket(struct fetch_item *item, struct partition *partition, int64_t offset)
{
    struct fetch_op *f = item->fetch;
    if (!partition_is_remote(partition, offset) || !skips_bucket(f))
        return false;
    if (f->loading + f->passed_remote >= DOWNLOADS_MAX)
        return true;
    int status = partition_await_bucket(partition, &item->bucket_wait, offset, fetch_on_bucket);
    if (status < 0)
        fail_item(item, status);
    f->loading += status == 1;
    return status != 0;
}

/* ---- limits ---- */

static size_t result_capacity(const struct fetch_op *f, size_t used_bytes)
{
    bool is_late = f->size_bytes > 0 && env_now_ms(f->service->env) - f->started_ms > PASS_MAX_MS;
    if (is_late || f->discarded_bytes >= DISCARD_MAX_BYTES || f->chunk_count >= RESULT_MAX_CHUNKS)
        return 0;
    size_t limit = f->call->limits->result_bytes(f->call->data, f->max_bytes);
    return used_bytes < limit ? limit - used_bytes : 0;
}

static size_t item_capacity(const struct fetch_item *item)
{
    const struct fetch_partition *p = item->partition;
    return p->size_bytes < p->max_bytes ? p->max_bytes - p->size_bytes : 0;
}

/* Returns true if `size` more bytes for this item would exceed a limit that the caller has set. */
static bool exceeds_caller_limits(const struct fetch_item *item, size_t size)
{
    const struct fetch_op *f = item->fetch;
    if (size == 0 || (fetch_useful_bytes(f) == 0 && item->partition->size_bytes == 0))
        return false;
    return size > item_capacity(item) || f->size_bytes + f->reserved_bytes + size > f->call->max_bytes;
}

static bool awaits_access(struct fetch_item *item)
{
    struct fetch_op *f = item->fetch;
    if (!rpc_access_is_behind(f->service->rpc))
        return false;
    f->awaits_access = true;
    if (f->access_retries >= FETCH_ACCESS_RETRIES_MAX)
        fail_item(item, ERR_LEADER_NOT_AVAILABLE);
    return true;
}

static bool is_withheld(struct fetch_item *item)
{
    struct fetch_op *f = item->fetch;
    if (f->size_bytes > 0 || !(f->is_withheld || session_is_overdrawn(f->session)))
        return false;
    f->is_withheld = true;
    if (f->call->limits->has_no_connection)
        fail_item(item, ERR_OVERLOADED);
    return true;
}

static bool acquire_memory(struct fetch_op *f)
{
    if (f->memory == FETCH_MEMORY_NONE)
        f->memory = f->call->limits->acquire_memory(f->call->data) ? FETCH_MEMORY_HELD : FETCH_MEMORY_AWAITED;
    return f->memory == FETCH_MEMORY_HELD;
}

static size_t limit_read(struct fetch_req *req, size_t wanted_bytes)
{
    const struct fetch_call *call = container_of(req, struct fetch_read, req)->item->fetch->call;
    return call->limits->read_bytes(call->data, wanted_bytes);
}

/* ---- reading ---- */

static void on_read(struct fetch_req *req, int status);

static void start_read(struct fetch_item *item, struct partition *partition, int64_t offset, size_t max_bytes)
{
    struct fetch_op *f = item->fetch;
    struct fetch_read *read = memory_zalloc(sizeof(*read));
    read->item = item;
    read->offset = offset;
    read->reserved_bytes = max_bytes;
    read->req.isolation = f->call->isolation;
    read->req.source.skips_bucket = skips_bucket(f);
    read->req.aborted = &item->aborted;
    f->reserved_bytes += max_bytes;
    f->read_count++;
    list_push(&f->reads, &read->node);
    read->req.read.owner = turn_owner_of(f->session->account);
    read->is_translated = fetch_translates(f, partition);
    if (read->is_translated)
        max_bytes = min_size(max_bytes, TRANSLATED_READ_MAX_BYTES);
    if (item->on_follower)
        partition_fetch_follower(partition, &read->req, offset, max_bytes, limit_read, on_read);
    else
        partition_fetch(partition, &read->req, offset, max_bytes, limit_read, on_read);
}

/* Returns true if the offset is between the readable end and the log end offset. An offset beyond the log
 * end is still read, so the read reports the error. */
static bool has_nothing_to_read(const struct fetch_item *item, const struct partition *p, int64_t offset)
{
    return offset >= item->partition->readable_end && offset <= partition_end_offset(p);
}

/* Starts a read for the item if it has records and the limits allow it. Returns false if the item must be
 * tried again after a read in flight has released its reservation. `batch_bytes` is the expected size of the
 * batch at `offset`, or 0. */
static bool read_item(struct fetch_item *item, int64_t offset, size_t batch_bytes)
{
    struct fetch_op *f = item->fetch;
    struct partition *partition;
    int status = check_item(item, offset, &partition);
    if (status != 0)
        fail_item(item, status);
    if (status != 0 || item->partition->status != 0 || redirect(item, partition, offset) ||
        has_nothing_to_read(item, partition, offset) || awaits_access(item) || is_withheld(item) ||
        awaits_bucket(item, partition, offset) || !acquire_memory(f))
        return true;
    if (exceeds_caller_limits(item, batch_bytes)) {
        f->full = true;
        return true;
    }
    size_t capacity = min_size(result_capacity(f, f->size_bytes + f->reserved_bytes), item_capacity(item));
    if (capacity > 0) {
        start_read(item, partition, offset, min_size(capacity, READ_MAX_BYTES));
        return true;
    }
    if (item_capacity(item) > 0 && result_capacity(f, f->size_bytes) > 0)
        return false;
    f->passed_remote += item->partition->size_bytes == 0 && partition_is_remote(partition, offset);
    f->call->is_cut |= item->partition->size_bytes == 0 && !exceeds_caller_limits(item, item_capacity(item));
    f->full = true;
    return true;
}

static void discard(struct fetch_op *f, struct log_read_req *read)
{
    for (unsigned i = 0; i < read->n; i++)
        slice_unref(&read->slices[i]);
    f->discarded_bytes += read->size;
    f->full = true;
}

/* Estimates the size of the partition's next batch from the first batch of this read. The estimate avoids
 * reading a batch that would exceed the partition's limit and be discarded. */
static size_t estimate_next_batch(const struct log_read_req *read)
{
    return read->n == 0 ? 0 : BATCH_LENGTH_OFFSET + (size_t)load_be32(read->slices[0].data + sizeof(int64_t));
}

static int translate(struct fetch_read *read)
{
    struct fetch_op *f = read->item->fetch;
    struct partition *partition;
    int status = fetch_resolve(read->item, &partition);
    if (status != 0) {
        discard(f, &read->req.read);
        return status;
    }
    f->discarded_bytes += read->req.read.size; /* This limits the work of one pass. */
    return fetch_translate(f, partition, &read->req.read, read->offset, read->reserved_bytes);
}

static bool has_records(const struct log_read_req *read)
{
    struct batch_walk walk = {.slices = read->slices, .count = read->n};
    struct batch_header header;
    for (struct slice batch; batch_walk_next(&walk, &header, &batch);)
        if (header.record_count > 0)
            return true;
    return false;
}

/* A batch from the bucket is never one: a waiting fetch drops it, and its last pass cannot wait for another
 * download. */
static bool is_filler(struct fetch_read *read)
{
    struct fetch_item *item = read->item;
    struct partition *partition;
    if (!item->fetch->call->is_kafka_client || read->req.read.next_offset < item->partition->readable_end ||
        has_records(&read->req.read))
        return false;
    return fetch_resolve(item, &partition) == 0 && !partition_is_remote(partition, read->offset);
}

/* Releases the batches of a read if the caller must not get them. Returns true if it did. */
static bool omit_empty_batches(const struct fetch_item *item, struct log_read_req *read)
{
    if (!item->fetch->call->omits_empty_batches || item->partition->size_bytes > 0 || has_records(read))
        return false;
    while (read->n > 0)
        slice_unref(&read->slices[--read->n]);
    read->size = 0;
    return true;
}

static void handle_read(struct fetch_read *read, int status)
{
    struct fetch_item *item = read->item;
    struct log_read_req *result = &read->req.read;
    int denial = partition_router_authorize(item->fetch->session, &item->partition->id, &item->access);
    if (status == 0 && read->is_translated)
        status = translate(read);
    if (status != 0) {
        struct partition *partition;
        /* Refresh the route, because a leader change may have caused the error. */
        (void)fetch_resolve(item, &partition);
        fail_item(item, status);
    } else if (denial != 0) { /* The right was revoked during the read. */
        discard(item->fetch, result);
        fail_item(item, denial);
    } else if (awaits_access(item) || exceeds_caller_limits(item, result->size)) {
        discard(item->fetch, result);
    } else {
        /* The client does not pass omitted batches, so a pass that ended at them would do so forever. */
        if (!omit_empty_batches(item, result))
            item->fetch->discarded_bytes += read->req.hidden_bytes;
        if (is_filler(read))
            item->fetch->filler_bytes += result->size;
        add_chunks(item, result);
        bool advanced = result->next_offset > read->offset;
        /* The new position is a result too. A fetch that waited would read the hidden batches again. */
        if (advanced && item->partition->size_bytes == 0 && read->req.isolation.is_filtered)
            item->fetch->full = true;
        if (item->partition->stop_offset > 0 && result->next_offset >= item->partition->stop_offset)
            return;
        if ((advanced || read->req.source.needs_bucket) &&
            !read_item(item, result->next_offset, estimate_next_batch(result)))
            item->fetch->full = true;
    }
}

static void on_read(struct fetch_req *req, int status)
{
    struct fetch_read *read = container_of(req, struct fetch_read, req);
    struct fetch_op *f = read->item->fetch;
    f->read_count--;
    f->reserved_bytes -= read->reserved_bytes;
    list_remove(&read->node);
    if (f->session != NULL) /* A canceled read has no slices to release. */
        handle_read(read, status);
    free(read);
    continue_pass(f);
}

static void continue_pass(struct fetch_op *f)
{
    unsigned reads_max = fetch_useful_bytes(f) > 0 ? CONCURRENT_READS : 1;
    while (f->session != NULL && f->read_count < reads_max && f->next_item < f->call->partition_count) {
        struct fetch_item *item = &f->items[f->next_item];
        if (!read_item(item, item->partition->offset, 0))
            return;
        f->next_item++;
    }
    if (f->read_count == 0)
        fetch_pass_done(f);
}

void fetch_pass_start(struct fetch_op *f)
{
    f->failed = false;
    f->is_withheld = f->awaits_access = false;
    f->full = f->call->is_cut = false;
    f->loading = f->passed_remote = 0;
    f->bucket_failed = f->bucket_responded = false;
    f->discarded_bytes = 0;
    f->next_item = 0;
    f->started_ms = env_now_ms(f->service->env);
    for (unsigned i = 0; i < f->call->partition_count; i++) {
        struct fetch_partition *p = &f->call->partitions[i];
        p->status = 0;
        p->read_replica = 0;
        f->items[i].aborted.count = 0;
        p->high_watermark = p->last_stable_offset = p->readable_end = -1;
        p->log_start_offset = -1;
        p->next_offset = p->offset;
        p->size_bytes = 0;
    }
    continue_pass(f);
}

void fetch_pass_abort(struct fetch_op *f)
{
    LIST_FOR_EACH (node, &f->reads)
        partition_fetch_cancel(&LIST_ITEM(node, struct fetch_read, node)->req);
}
