/* Reads ranges of the local logs, and packs them into data objects. The ranges of many Raft groups share an
 * object, so the number of requests depends on the bytes and not on the partitions.
 *
 * All nodes begin together, and at full speed they would take the CPUs and the network from the clients. An
 * upload is therefore paced, but only for a part of the interval, so that the backup keeps up with any load.
 */
#include "node/archive/backup/internal.h"
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/env/thresholds.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    OBJECT_BYTES = 8 << 20, /* Only a single batch or snapshot makes an object larger. */
    SMALL_OBJECT_BYTES = 32 << 10,
    READS_PER_OBJECT = 8,
    PACED_READ_BYTES = 128 << 10,
    PACED_NS_PER_BYTE_MIN = 16, /* 62 MB/s. The maximum is twice as long. */
    PACED_INTERVAL_DIVISOR = 4,
    PACED_MAX_MS = 2500,
    PUTS_MAX = 2,
    COMMIT_POLL_MS = 5,
    COMMIT_WAIT_MS = 3000,
};

struct piece {
    Flotilla__Archive__Extent extent;
    uint32_t range;
    bool is_stored;
};

struct put {
    struct bucket_req req;
    struct upload *upload; /* NULL while the slot is free. */
    size_t first_piece, end_piece;
};

/* A read of the log, which cannot be canceled. */
struct read {
    struct log_range_req req;
    struct upload *upload; /* NULL after backup_upload_stop. */
};

struct upload {
    struct backup *backup;
    const Flotilla__Archive__Upload *request;
    const struct id_map *images;
    void (*done)(void *data, Flotilla__Archive__Uploaded *result);
    void *data;
    uint64_t began_ms;
    uint64_t
        paced_ns_per_byte; /* Random, so that the nodes encrypt and send their objects at different times. */
    uint64_t owed_pause_ns;
    struct env_timer timer;

    size_t range;        /* The range that is being read. */
    uint64_t next_index; /* 0 before its first read. */
    int64_t next_offset; /* The log's offset at `next_index`. */
    struct read *read;
    struct slice object; /* The bytes so far of the object that is being filled. */
    size_t first_piece;  /* The first piece in it. */
    struct piece *pieces;
    size_t piece_count, piece_capacity;
    struct put puts[PUTS_MAX];
    unsigned put_count;
    bool has_failed_put;
    struct error failure;
};

static void advance(struct upload *u);

static size_t object_bytes(const struct upload *u)
{
    return env_threshold(u->backup->options.env, THRESHOLD_ARCHIVE, OBJECT_BYTES, SMALL_OBJECT_BYTES);
}

void backup_upload_stop(struct upload *u)
{
    env_timer_stop(u->backup->options.env, &u->timer);
    if (u->read != NULL)
        u->read->upload = NULL;
    for (unsigned i = 0; i < PUTS_MAX; i++)
        bucket_req_stop(&u->puts[i].req);
    slice_unref(&u->object);
    free(u->pieces);
    free(u);
}

static void finish(struct upload *u)
{
    Flotilla__Archive__Uploaded result = FLOTILLA__ARCHIVE__UPLOADED__INIT;
    result.extents = memory_alloc((u->piece_count + 1) * sizeof *result.extents);
    result.ranges = memory_alloc((u->piece_count + 1) * sizeof *result.ranges);
    result.failure = u->failure.message;
    for (size_t i = 0; i < u->piece_count; i++) {
        if (!u->pieces[i].is_stored)
            continue;
        result.extents[result.n_extents++] = &u->pieces[i].extent;
        result.ranges[result.n_ranges++] = u->pieces[i].range;
    }
    u->done(u->data, &result);
    free(result.extents);
    free(result.ranges);
    backup_upload_stop(u);
}

/* ---- objects ---- */

static void on_put(struct bucket_req *req, int status)
{
    struct put *put = container_of(req, struct put, req);
    struct upload *u = put->upload;
    for (size_t i = put->first_piece; i < put->end_piece; i++)
        u->pieces[i].is_stored = status == 0;
    if (status != 0) {
        u->has_failed_put = true;
        error_copy(&u->failure, &req->error);
    }
    put->upload = NULL;
    u->put_count--;
    advance(u);
}

/* A slot must be free. */
static void put_object(struct upload *u)
{
    const struct backup_options *o = &u->backup->options;
    char name[BUCKET_NAME_SIZE];
    uint64_t id;
    struct put *put = u->puts;
    while (put->upload != NULL)
        put++;
    *put = (struct put){.upload = u, .first_piece = u->first_piece, .end_piece = u->piece_count};
    env_random_bytes(o->env, &id, sizeof id);
    for (; u->first_piece < u->piece_count; u->first_piece++) {
        Flotilla__Archive__Extent *e = &u->pieces[u->first_piece].extent;
        e->object_cut = u->request->cut;
        e->object_id = id;
        e->object_size = (uint32_t)u->object.size;
        e->object_ms = cluster_time_ms(o->cluster);
    }
    u->put_count++;
    bucket_put(o->bucket, &put->req, archive_object_name(&u->pieces[put->first_piece].extent, name),
               u->object, on_put);
    u->object = slice_none();
}

static bool is_metadata(const struct upload *u, size_t range)
{
    return u->request->ranges[range]->group_id == METADATA_GROUP_ID;
}

/* Adds bytes of the current range to an object, and returns their extent. Its size exceeds theirs if they
 * continue it. */
static Flotilla__Archive__Extent *add_bytes(struct upload *u, struct slice bytes)
{
    if (u->object.owner != NULL && u->object.size + bytes.size > u->object.owner->capacity) {
        env_threshold_exceeded(u->backup->options.env, THRESHOLD_ARCHIVE);
        put_object(u);
    }
    /* A restore can leave out any group except the metadata, which therefore shares no object's fate. */
    if (u->object.owner != NULL &&
        is_metadata(u, u->range) != is_metadata(u, u->pieces[u->first_piece].range))
        put_object(u);
    if (u->object.owner == NULL) {
        struct buf *b = buf_create(max_u64(object_bytes(u), bytes.size));
        u->object = (struct slice){b, b->data, 0};
    }
    if (u->piece_count == u->first_piece || u->pieces[u->piece_count - 1].range != u->range) {
        if (u->piece_count == u->piece_capacity) {
            u->piece_capacity = 2 * u->piece_capacity + 16;
            u->pieces = memory_realloc(u->pieces, u->piece_capacity * sizeof *u->pieces);
        }
        u->pieces[u->piece_count] =
            (struct piece){FLOTILLA__ARCHIVE__EXTENT__INIT, (uint32_t)u->range, false};
        u->pieces[u->piece_count++].extent.position = (uint32_t)u->object.size;
    }
    Flotilla__Archive__Extent *e = &u->pieces[u->piece_count - 1].extent;
    memcpy(u->object.data + u->object.size, bytes.data, bytes.size);
    u->object.size += bytes.size;
    e->size += (uint32_t)bytes.size;
    return e;
}

/* ---- reading ---- */

static const Flotilla__Archive__Range *current_range(const struct upload *u)
{
    return u->request->ranges[u->range];
}

static void next_range(struct upload *u)
{
    u->range++;
    u->next_index = 0;
}

static void skip_range(struct upload *u, const char *reason)
{
    if (u->failure.code == 0)
        error_set(&u->failure, ERR_IO, "the log of Raft group %" PRIu64 " %s", current_range(u)->group_id,
                  reason);
    next_range(u);
}

/* A gap of a compacted log is read as a whole. This shortens it to the rest of the range, in place. A
 * compaction between two reads can make it begin among the entries that the upload has already. */
static void clip_gap(const struct upload *u, unsigned char *batch, size_t size)
{
    const Flotilla__Archive__Range *range = current_range(u);
    struct batch_gap gap;
    struct bytes encoded;
    if (!batch_gap_decode(batch, size, &gap))
        return;
    if (gap.index < u->next_index && gap.offset <= u->next_offset) {
        gap.index = u->next_index;
        gap.offset = u->next_offset;
    }
    if (gap.end_index > range->last_index + 1 && gap.end_offset >= range->end_offset) {
        gap.end_index = range->last_index + 1;
        gap.end_offset = range->end_offset;
    }
    if (gap.index >= gap.end_index || gap.offset > gap.end_offset)
        return;
    bytes_init(&encoded);
    batch_gap_encode(&encoded, &gap);
    /* A gap that replaces a hole has padding, which stays. */
    struct batch_header header;
    (void)batch_header_decode(encoded.data, encoded.size, encoded.size, &header);
    header.size = (uint32_t)size;
    memcpy(batch, encoded.data, encoded.size);
    batch_seal(batch, &header);
    bytes_close(&encoded);
}

/* Extends the extent by the batches in the last `size` bytes of the object. */
static void describe_batches(struct upload *u, Flotilla__Archive__Extent *e, size_t size)
{
    struct batch_header header;
    struct batch_gap gap;
    unsigned char *end = u->object.data + u->object.size;
    for (unsigned char *at = end - size; at < end; at += header.size) {
        int rv = batch_header_decode(at, (size_t)(end - at), BATCH_MAX_SIZE, &header);
        ASSERT(rv == 0); /* The log has verified the batches. */
        clip_gap(u, at, header.size);
        bool is_gap = batch_gap_decode(at, header.size, &gap);
        if (e->first_index == 0) {
            e->first_index = is_gap ? gap.index : u->next_index;
            e->first_offset = is_gap ? gap.offset : header.base_offset;
        }
        u->next_index = is_gap ? gap.end_index : u->next_index + 1;
        e->last_index = u->next_index - 1;
        e->end_offset = u->next_offset = is_gap ? gap.end_offset : batch_next_offset(&header);
        e->last_term = (uint32_t)header.leader_epoch;
    }
}

static void add_entries(struct upload *u, const struct log_range_req *req)
{
    const Flotilla__Archive__Range *range = current_range(u);
    const struct raft_group_image *image = id_map_find(u->images, range->group_id);
    struct raft_group *g = consensus_running_group(u->backup->options.consensus, range->group_id);
    /* The controller has judged by the image whether these entries fit to the archived ones. A reopened
     * replica has lost its pin. */
    if (g == NULL || log_cleaning(raft_group_log(g)).horizon_offset > image->cleaning.horizon_offset ||
        raft_group_durable_snapshot_index(g) > image->snapshot_index) {
        skip_range(u, "changed during the upload");
        return;
    }
    Flotilla__Archive__Extent *e = add_bytes(u, req->bytes);
    if (e->first_index == 0) {
        e->previous_term = req->previous_term;
        e->cleaned_offset = image->cleaning.cleaned_offset;
        e->horizon_offset = image->cleaning.horizon_offset;
        e->level = range->level;
    }
    describe_batches(u, e, req->bytes.size);
    if (u->next_index > range->last_index)
        next_range(u);
}

static bool is_paced(const struct upload *u)
{
    const struct backup_options *o = &u->backup->options;
    return env_now_ms(o->env) - u->began_ms <
           min_u64(o->config->interval_ms / PACED_INTERVAL_DIVISOR, PACED_MAX_MS);
}

static void on_timer(struct env_timer *timer)
{
    advance(container_of(timer, struct upload, timer));
}

/* Small reads share a pause, because a timer would round each one up. */
static void pause_after(struct upload *u, size_t read_bytes)
{
    u->owed_pause_ns += read_bytes * u->paced_ns_per_byte;
    if (!is_paced(u) || u->owed_pause_ns < NS_PER_MS)
        return;
    env_timer_start(u->backup->options.env, &u->timer, u->owed_pause_ns, on_timer);
    u->owed_pause_ns = 0;
}

static void on_read(struct log_range_req *req, int status)
{
    struct read *read = container_of(req, struct read, req);
    struct upload *u = read->upload;
    if (u != NULL) {
        u->read = NULL;
        if (status == 0)
            add_entries(u, req);
        else
            skip_range(u, "could not be read");
        pause_after(u, req->bytes.size);
    }
    slice_unref(&req->bytes);
    free(read);
    if (u != NULL)
        advance(u);
}

static void read_entries(struct upload *u, struct raft_group *g)
{
    const Flotilla__Archive__Range *range = current_range(u);
    if (u->next_index == 0) {
        u->next_index = range->first_index;
        u->next_offset = range->first_offset;
    }
    size_t max_bytes =
        min_size(object_bytes(u) / READS_PER_OBJECT, is_paced(u) ? PACED_READ_BYTES : SIZE_MAX);
    u->read = memory_zalloc(sizeof *u->read);
    u->read->upload = u;
    if (log_read_range(raft_group_log(g), &u->read->req, u->next_index, range->last_index, max_bytes,
                       on_read) == 0)
        return;
    free(u->read);
    u->read = NULL;
    skip_range(u, "was trimmed during the upload");
}

static void continue_range(struct upload *u)
{
    const struct backup_options *o = &u->backup->options;
    const Flotilla__Archive__Range *range = current_range(u);
    const struct raft_group_image *image = id_map_find(u->images, range->group_id);
    struct raft_group *g = consensus_running_group(o->consensus, range->group_id);
    if (g == NULL || image == NULL || range->last_index > image->last_index) {
        skip_range(u, "is closed");
    } else if (range->first_index == 0) {
        if (image->snapshot.size > 0)
            add_bytes(u, image->snapshot)->last_index = image->snapshot_index;
        next_range(u);
    } else if (u->next_index != 0 || raft_group_has_committed(g, image)) {
        read_entries(u, g);
    } else if (env_now_ms(o->env) - u->began_ms < COMMIT_WAIT_MS) {
        env_timer_start(o->env, &u->timer, COMMIT_POLL_MS * NS_PER_MS, on_timer);
    } else {
        skip_range(u, "has not committed its last entry");
    }
}

static void advance(struct upload *u)
{
    while (u->read == NULL && u->put_count < PUTS_MAX && !env_timer_running(&u->timer)) {
        bool is_over = u->range == u->request->n_ranges || u->has_failed_put ||
                       env_now_ms(u->backup->options.env) - u->began_ms >= UPLOAD_TIME_MS;
        if (!is_over) {
            continue_range(u);
        } else if (u->object.owner != NULL && !u->has_failed_put) {
            put_object(u);
        } else {
            if (u->put_count == 0)
                finish(u);
            return;
        }
    }
}

struct upload *backup_upload_start(struct backup *b, const Flotilla__Archive__Upload *request,
                                   const struct id_map *images,
                                   void (*done)(void *data, Flotilla__Archive__Uploaded *result), void *data)
{
    struct upload *u = memory_alloc(sizeof *u);
    *u = (struct upload){.backup = b,
                         .request = request,
                         .images = images,
                         .done = done,
                         .data = data,
                         .began_ms = env_now_ms(b->options.env)};
    u->paced_ns_per_byte = PACED_NS_PER_BYTE_MIN + env_random(b->options.env) % (PACED_NS_PER_BYTE_MIN + 1);
    env_timer_start(b->options.env, &u->timer, 0, on_timer);
    return u;
}
