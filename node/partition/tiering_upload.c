/* Builds one object, a chunk or a page, and stores it in the bucket.
 *
 * A chunk alternates between reading a block from the log and copying it on a worker. Neither can be
 * canceled, so a canceled upload loses its owner and ends at the next callback. */
#include "node/env/decode_pool.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/partition/tiering_work.h"
#include "node/remote/chunk.h"
#include "node/storage/log/log_aborts.h"
#include "node/storage/log/log_cleaning.h"
#include "node/storage/trace/trace_filter.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

/* Each byte is in memory up to three times: built, sealed and read back. */
enum { RUNNING_MAX = 8, RUNNING_BYTES_MAX = 2 * REMOTE_CHUNK_BYTES, BLOCKS_MAX = 256 };

struct upload {
    struct partition *partition; /* Referenced. */
    struct tiering_work *owner;  /* NULL once the upload is canceled. */
    enum { UPLOAD_WAITING, UPLOAD_BUILDING, UPLOAD_STORING } phase;
    struct list node;
    size_t budget_bytes;
    struct remote_object object;
    struct remote_change change;
    struct slice content;
    struct remote_put put;

    /* The rest is for a chunk. */
    struct chunk_builder *builder;
    uint32_t original_crc; /* In a repair, the listing_crc of the damaged chunk. */
    uint64_t first_byte, last_index;
    int64_t next_offset, limit_offset;
    unsigned blocks;
    bool is_complete;
    bool overlaps; /* A sabotage. */
    struct log_range_req range;
    struct decode_job job;
    struct block_source block;
    struct slice batches;
    struct bytes aborts;
    struct bytes hashes; /* Of the trace ids. */
    bool omits_filter;
};

static struct env *env_of(const struct upload *u)
{
    return u->partition->broker->env;
}

static void read_block(struct upload *u);
static void store(struct upload *u);

/* ---- the broker's budget ---- */

static void admit(struct uploads *all)
{
    while (!list_empty(&all->waiting) && all->running < RUNNING_MAX) {
        struct upload *u = LIST_ITEM(list_first(&all->waiting), struct upload, node);
        if (all->bytes + u->budget_bytes > RUNNING_BYTES_MAX)
            return;
        list_remove(&u->node);
        all->running++;
        all->bytes += u->budget_bytes;
        u->phase = UPLOAD_BUILDING;
        if (u->change.kind == REMOTE_ADD_CHUNK)
            read_block(u);
        else
            store(u);
    }
}

static void destroy(struct upload *u)
{
    struct partition *p = u->partition;
    struct uploads *all = &p->broker->uploads;
    if (u->phase == UPLOAD_WAITING) {
        list_remove(&u->node);
    } else {
        all->running--;
        all->bytes -= u->budget_bytes;
    }
    chunk_builder_destroy(u->builder);
    slice_unref(&u->content);
    bytes_close(&u->aborts);
    bytes_close(&u->hashes);
    free(u);
    admit(all);
    partition_unref(p);
}

/* `failure` is NULL if the object is stored. */
static void finish(struct upload *u, const char *failure)
{
    if (u->owner != NULL && u->owner->repair == u) {
        u->owner->repair = NULL;
        tiering_step_later(u->owner);
    } else if (u->owner != NULL) {
        u->owner->upload = NULL;
        leader_note_uploaded(u->owner, failure == NULL ? &u->change : NULL, failure);
    }
    destroy(u);
}

void upload_stop(struct upload **upload)
{
    struct upload *u = *upload;
    if (u == NULL)
        return;
    *upload = NULL;
    u->owner = NULL;
    remote_put_stop(&u->put);
    if (u->phase != UPLOAD_BUILDING)
        destroy(u);
}

static struct upload *enqueue(struct tiering_work *w, size_t budget_bytes)
{
    struct upload *u = memory_zalloc(sizeof *u);
    partition_ref(w->partition);
    u->partition = w->partition;
    u->owner = w;
    u->budget_bytes = budget_bytes;
    list_push(&w->partition->broker->uploads.waiting, &u->node);
    return u;
}

static struct upload *create(struct tiering_work *w, enum remote_change_kind kind, size_t budget_bytes)
{
    struct partition *p = w->partition;
    struct upload *u = w->upload = enqueue(w, budget_bytes);
    u->change = (struct remote_change){.kind = kind, .sequence = p->tiering.log.sequence + 1};
    w->claimed_sequence = u->change.sequence;
    u->object = (struct remote_object){w->term, u->change.sequence, (uint32_t)env_random(p->broker->env)};
    if (env_sabotaged(p->broker->env, SABOTAGE_REMOTE_NAME_REUSED))
        u->object = (struct remote_object){1, u->change.sequence, 0};
    return u;
}

/* ---- storing ---- */

static void on_stored(struct remote_put *req, int status)
{
    finish(container_of(req, struct upload, put), status == 0 ? NULL : req->error.message);
}

static void store(struct upload *u)
{
    struct slice content = u->content;
    u->content = slice_none();
    u->phase = UPLOAD_STORING;
    remote_put(u->partition->broker->options.remote, &u->put, u->partition->raft_group_id, u->object, content,
               on_stored);
}

void upload_page(struct tiering_work *w, const struct remote_part *parts, size_t count)
{
    struct bytes listing = {0};
    remote_listing_encode(&(struct remote_listing){.parts = (struct remote_part *)parts, .count = count},
                          &listing);
    struct upload *u = create(w, REMOTE_ADD_PAGE, listing.size);
    u->change.part = remote_parts_summarize(parts, count);
    u->change.part.object = u->object;
    u->change.part.size = (uint32_t)listing.size;
    u->change.part.listing_crc = crc32c(0, listing.data, listing.size);
    u->content = slice_copy(listing.data, listing.size);
    bytes_close(&listing);
    admit(&w->partition->broker->uploads);
}

/* ---- building a chunk ---- */

static size_t block_bytes(const struct upload *u)
{
    return env_threshold(env_of(u), THRESHOLD_REMOTE, REMOTE_BLOCK_BYTES, 1024);
}

/* A chunk with too many ids for a useful filter, or with too much to decompress, gets none. A trace then
 * reads it completely. [worker] */
static void hash_trace_ids(struct upload *u)
{
    enum { HASH_BYTES_MAX = 2 * TRACE_FILTER_BYTES_MAX, EXAMINED_BYTES_MAX = 64 * REMOTE_BLOCK_BYTES };
    const struct slice *all = &u->batches;
    const size_t hashed_before = u->hashes.size;
    struct batch_reader reader = {0};
    struct batch_header h;
    size_t examined = 0;
    for (size_t at = 0;
         !u->omits_filter && batch_header_decode(all->data + at, all->size - at, all->size - at, &h) == 0;
         at += h.size) {
        ssize_t size =
            batch_is_control(&h) ? 0 : trace_hash_batch(&u->hashes, &reader, &u->job, all->data + at, &h);
        if (u->job.needs_more) {
            u->hashes.size = hashed_before;
            break;
        }
        examined += size > 0 ? (size_t)size : 0;
        u->omits_filter = size < 0 || examined > EXAMINED_BYTES_MAX || u->hashes.size > HASH_BYTES_MAX;
    }
    batch_reader_close(&reader);
}

/* [worker] */
static void finish_chunk(struct upload *u)
{
    struct bytes filter = {0};
    if (!u->omits_filter)
        trace_filter_encode(&u->hashes, trace_filter_size(&u->hashes), &filter);
    u->content =
        chunk_builder_finish(u->builder, (struct slice){NULL, filter.data, filter.size}, &u->change.part);
    bytes_close(&filter);
}

/* [worker] */
static void add_block(struct decode_job *job)
{
    struct upload *u = container_of(job, struct upload, job);
    hash_trace_ids(u);
    if (job->needs_more)
        return;
    chunk_builder_add(u->builder, &u->block);
    size_t size = chunk_builder_size(u->builder);
    u->is_complete =
        u->is_complete || size >= u->budget_bytes || size + REMOTE_BLOCK_BYTES > REMOTE_CHUNK_BYTES;
    if (u->is_complete)
        finish_chunk(u);
}

static void on_block_added(struct decode_job *job)
{
    struct upload *u = container_of(job, struct upload, job);
    slice_unref(&u->range.bytes);
    if (u->owner == NULL) {
        destroy(u);
    } else if (!u->is_complete) {
        read_block(u);
    } else if (u->owner->repair == u && u->change.part.listing_crc != u->original_crc) {
        finish(u, "this replica divides the records into other blocks");
    } else {
        if (u->next_offset < u->limit_offset)
            env_threshold_exceeded(env_of(u), THRESHOLD_REMOTE);
        store(u);
    }
}

static void add_abort(void *data, const struct log_abort *abort)
{
    struct upload *u = data;
    if (abort->marker_offset < u->block.end_offset || !env_sabotaged(env_of(u), SABOTAGE_REMOTE_ABORTS_LOST))
        bytes_append(&u->aborts, abort, sizeof *abort);
}

/* Selects the batches of the range that lie between next_offset and the limit. A hole belongs to the block of
 * the following batch. Returns the offset at which the block begins. */
static int64_t select_batches(struct upload *u)
{
    const struct slice *range = &u->range.bytes;
    int64_t first_offset = u->next_offset;
    size_t begin = 0, at = 0;
    struct batch_header h;
    u->block.end_offset = u->next_offset;
    u->change.end_index = u->range.last_index + 1;
    for (uint64_t index = u->range.first_index;
         batch_header_decode(range->data + at, range->size - at, range->size - at, &h) == 0; index++) {
        if (h.base_offset >= u->limit_offset) {
            u->change.end_index = index; /* It is too low after a gap, which is harmless. */
            break;
        }
        at += h.size;
        if (batch_next_offset(&h) <= u->next_offset && u->block.end_offset == u->next_offset) {
            begin = SABOTAGED(u->overlaps) ? 0 : at;
        } else if (batch_next_offset(&h) > h.base_offset) {
            /* DeleteRecords may have put the start offset inside the first batch. */
            first_offset = min_i64(first_offset, h.base_offset);
            u->block.end_offset = batch_next_offset(&h);
            u->block.last_epoch = h.leader_epoch;
        }
    }
    if (SABOTAGED(u->overlaps) && u->block.end_offset == u->next_offset)
        u->block.end_offset++;
    u->overlaps = false;
    if (at < range->size || u->range.last_index >= u->last_index)
        u->block.end_offset = max_i64(u->block.end_offset, u->limit_offset);
    u->batches = (struct slice){range->owner, range->data + begin, at - begin};
    return first_offset;
}

static void on_read(struct log_range_req *req, int status)
{
    struct upload *u = container_of(req, struct upload, range);
    if (status != 0 || u->owner == NULL) {
        slice_unref(&req->bytes);
        finish(u, error_text(status));
        return;
    }
    int64_t first_offset = select_batches(u);
    if (u->block.end_offset == u->next_offset) {
        slice_unref(&req->bytes);
        read_block(u);
        return;
    }
    if (u->builder == NULL)
        u->builder =
            chunk_builder_create(u->object, first_offset, u->first_byte, u->budget_bytes + block_bytes(u));
    bytes_clear(&u->aborts);
    log_each_abort(raft_group_log(u->partition->group), first_offset, u->block.end_offset, add_abort, u);
    u->block.aborts = (const struct log_abort *)(const void *)u->aborts.data;
    u->block.abort_count = u->aborts.size / sizeof *u->block.aborts;
    u->block.slices = &u->batches;
    u->block.slice_count = u->batches.size > 0;
    u->next_offset = u->block.end_offset;
    u->is_complete = u->next_offset >= u->limit_offset || ++u->blocks == BLOCKS_MAX;
    decode_job_start_reading(env_of(u), &u->job, TURN_OWNER_NODE, add_block, on_block_added);
}

/* This fails if the start offset has overtaken the upload, or the replica has failed. */
static void read_block(struct upload *u)
{
    int status = log_read_range(raft_group_log(u->partition->group), &u->range, u->change.end_index,
                                u->last_index, block_bytes(u), on_read);
    if (status != 0)
        finish(u, error_text(status));
}

void upload_chunk(struct tiering_work *w, int64_t from_offset, int64_t limit_offset, size_t bytes)
{
    struct partition *p = w->partition;
    const struct remote_log *remote = &p->tiering.log;
    const struct log *log = raft_group_log(p->group);
    struct upload *u = create(w, REMOTE_ADD_CHUNK, bytes);
    u->first_byte = remote_log_end_byte(remote);
    u->next_offset = from_offset;
    u->limit_offset = limit_offset;
    u->last_index = raft_group_applied_index(p->group);
    u->block.last_epoch = remote_log_is_empty(remote) ? 0 : remote->parts[remote->count - 1].last_epoch;
    u->overlaps = env_sabotaged(p->broker->env, SABOTAGE_REMOTE_CHUNK_OVERLAPS) && remote->count > 0 &&
                  remote->parts[remote->count - 1].object.term != w->term &&
                  from_offset > log_start_offset(log);
    /* The offset decides where the chunk begins. The indexes of a topic's copy differ from the original's. */
    u->change.end_index =
        log_index_near(log, max_i64(from_offset - SABOTAGED(u->overlaps), log_start_offset(log)));
    admit(&p->broker->uploads);
}

bool partition_repair_chunk(struct partition *p, const struct remote_part *chunk)
{
    if (!partition_is_running(p) || chunk->level != REMOTE_CHUNK || tiering_work(p)->repair != NULL ||
        !remote_store_is_writable(p->broker->options.remote))
        return false;
    const struct log *log = raft_group_log(p->group);
    if (chunk->first_offset < log_start_offset(log) ||
        chunk->end_offset > min_i64(remote_log_end_offset(&p->tiering.log), log_end_offset(log)))
        return false;
    struct tiering_work *w = tiering_work(p);
    struct upload *u = w->repair = enqueue(w, min_size(chunk->position, REMOTE_CHUNK_BYTES));
    u->change = (struct remote_change){.kind = REMOTE_ADD_CHUNK,
                                       .end_index = log_index_near(log, chunk->first_offset)};
    u->object = chunk->object;
    u->original_crc = chunk->listing_crc;
    u->first_byte = chunk->first_byte;
    u->next_offset = chunk->first_offset;
    u->limit_offset = chunk->end_offset;
    u->last_index = raft_group_applied_index(p->group);
    u->block.last_epoch = chunk->last_epoch;
    admit(&p->broker->uploads);
    return true;
}
