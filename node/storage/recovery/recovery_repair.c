/* The repair step of recovery, which truncates, renames and syncs segments and rebuilds indexes. */
#include "node/storage/io_error.h"
#include "node/storage/recovery/recovery.h"
#include "node/storage/segment/oldest.h"
#include "node/storage/segment/swap.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { COPY_CHUNK = 1024 * 1024 };

static int repair_failed(struct recovery *r, int status, const char *action, const char *path)
{
    if (status != 0)
        return recovery_fail(r, status, action, path);
    r->status = 0;
    return 0;
}

/* The base indexes of the index files up to the first segment, which the sorted listing yields in order. */
struct oldest_files {
    struct bytes indexes;
    uint64_t first_segment; /* 0 until one is listed. */
};

static void list_oldest(void *data, const char *name)
{
    struct oldest_files *o = data;
    uint64_t base_index;

    if (o->first_segment == 0 && format_segment_name_parse(name, ".idx", &base_index))
        bytes_append(&o->indexes, &base_index, sizeof(base_index));
    else if (o->first_segment == 0 && format_segment_name_parse(name, ".log", &base_index))
        o->first_segment = base_index;
}

static int create_empty_segment(struct recovery *r, uint64_t base_index)
{
    char path[FORMAT_PATH_MAX];
    struct env_file *file;

    format_segment_path(path, r->directory, base_index, ".log");
    int status = env_file_open(r->env, path, ENV_WRITE | ENV_CREATE, &file);
    if (status == 0)
        env_file_close(r->env, file);
    return status;
}

/* An error must end the recovery, which would otherwise remove the index as a leftover. */
static int restore_segment(struct recovery *r, uint64_t base_index)
{
    char path[FORMAT_PATH_MAX];
    struct env_file *file;
    uint64_t size = 0;

    format_segment_path(path, r->directory, base_index, ".idx");
    int status = env_file_open(r->env, path, ENV_READ, &file);
    if (status != 0)
        return status == ERR_NOT_A_FILE ? 0 : status;

    status = env_file_size(file, &size);
    env_file_close(r->env, file);
    return status == 0 && size > FORMAT_INDEX_HEADER_SIZE ? create_empty_segment(r, base_index) : status;
}

/* A full disk may leave the segment without its header, which a patch can do without. */
static int restore_named_segment(struct recovery *r, const struct oldest_files *o)
{
    struct segment_header header;

    if (!r->may_be_patched || o->first_segment <= 1 || !oldest_read(r->env, r->directory, &header) ||
        header.raft_group_id != r->raft_group_id || header.base_index >= o->first_segment)
        return 0;

    if (o->indexes.size == 0 || *(const uint64_t *)o->indexes.data > header.base_index) {
        struct segment *s = segment_create(r->env, &header);
        (void)segment_write_header(s, r->directory, true);
        segment_unref(s);
    }
    return create_empty_segment(r, header.base_index);
}

/* The directory is listed again, because the other evidence may have restored an earlier segment. */
static int restore_needed_segment(struct recovery *r)
{
    struct oldest_files o = {0};
    int status = env_dir_list(r->env, r->directory, list_oldest, &o);

    bytes_close(&o.indexes);
    return status == 0 && o.first_segment > r->needed_index ? create_empty_segment(r, r->needed_index)
                                                            : status;
}

/* Its index, the file `oldest` or the snapshot shows that an oldest segment is lost, and was not deleted by
 * retention. An empty file in its place makes that a hole like any other. */
static int restore_oldest_segments(struct recovery *r)
{
    struct oldest_files o = {0};
    int status = env_dir_list(r->env, r->directory, list_oldest, &o);

    if (status == ERR_NOT_FOUND)
        return 0;

    const uint64_t *indexes = (const uint64_t *)o.indexes.data;
    for (size_t i = 0; i < o.indexes.size / sizeof(*indexes) && indexes[i] < o.first_segment && status == 0;
         i++)
        status = restore_segment(r, indexes[i]);
    if (status == 0)
        status = restore_named_segment(r, &o);
    if (status == 0 && r->needed_index != 0 && o.first_segment > r->needed_index)
        status = restore_needed_segment(r);
    bytes_close(&o.indexes);
    return status;
}

void recovery_prepare(struct recovery *r)
{
    int status = swap_recover(r->env, r->directory);

    repair_failed(r, status != 0 ? status : restore_oldest_segments(r), "list or update", r->directory);
}

/* ---- corrupt files ---- */

/* Copies the bytes [start, end) to the beginning of `to`, and syncs `to`. */
static int copy_range(struct env_file *from, uint64_t start, uint64_t end, struct env_file *to)
{
    unsigned char *chunk = memory_alloc(COPY_CHUNK);
    int status = 0;

    for (uint64_t at = start; at < end && status == 0;) {
        ssize_t n = hole_read(from, chunk, COPY_CHUNK, at);
        if (n <= 0) {
            status = (int)n;
            break;
        }
        struct env_iovec iov = {chunk, (size_t)n};
        status = env_file_write(to, &iov, 1, at - start);
        at += (uint64_t)n;
    }
    free(chunk);
    return status == 0 ? env_file_sync(to) : status;
}

/* Copies the corrupt part of a segment to a *.damaged file for later diagnosis. The copy is skipped if the
 * disk is full. */
static int repair_save_corrupt_bytes(struct recovery *r, const struct segment *s, struct env_file *file)
{
    char suffix[48];
    char path[FORMAT_PATH_MAX];
    struct env_file *copy;
    uint64_t size;

    snprintf(suffix, sizeof(suffix), ".%" PRIu64 ".damaged", s->end.position);
    format_segment_path(path, r->directory, s->header.base_index, suffix);
    int status = env_file_size(file, &size);
    if (status == 0)
        status = env_file_open(r->env, path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &copy);
    if (status == 0) {
        status = copy_range(file, s->end.position, size, copy);
        env_file_close(r->env, copy);
    }
    if (status != ERR_NO_SPACE)
        return status;
    (void)env_remove(r->env, path);
    return 0;
}

/* Removes an index or marker, which can be rebuilt. If the path is a directory, it is renamed instead, in
 * case the operator needs it. */
static int repair_discard(struct recovery *r, const char *path)
{
    char aside[FORMAT_PATH_MAX + 16];
    int status = env_remove(r->env, path);

    if (status == ERR_NOT_A_FILE) {
        snprintf(aside, sizeof(aside), "%s.damaged", path);
        status = env_rename(r->env, path, aside);
    }
    return repair_failed(r, status == ERR_NOT_FOUND ? 0 : status, "remove", path);
}

int recovery_set_aside(struct recovery *r, uint64_t base_index)
{
    char from[FORMAT_PATH_MAX];
    char to[FORMAT_PATH_MAX];

    format_segment_path(from, r->directory, base_index, ".log");
    format_segment_path(to, r->directory, base_index, ".log.damaged");
    int status = oldest_remove(r->env, r->directory, &(bool){false});
    if (status == 0)
        status = env_rename(r->env, from, to);
    if (status != 0)
        return repair_failed(r, status, "rename", from);
    format_segment_path(from, r->directory, base_index, ".idx");
    return repair_discard(r, from);
}

/* ---- kept segments ---- */

/* Advances `at` past the complete, valid batches in the chunk, which starts at `at`. */
static void pass_batches(const struct recovery *r, struct log_position *at, const unsigned char *chunk,
                         size_t size)
{
    const uint64_t start = at->position;
    struct batch_header header;
    size_t from;

    do
        from = (size_t)(at->position - start);
    while (log_position_advance(at, chunk + from, size - from, r->max_batch_bytes, true, &header) ==
           LOG_POSITION_ADVANCED);
}

/* Rewrites the batches in place. Each is validated first, so corruption in memory never reaches the disk. If
 * validation fails, the batch is read once more, because it was valid during inspection. */
static int rewrite_batches(const struct recovery *r, struct env_file *file, struct log_position at,
                           uint64_t end)
{
    const size_t capacity = r->max_batch_bytes > COPY_CHUNK ? r->max_batch_bytes : COPY_CHUNK;
    unsigned char *chunk = memory_alloc(end - at.position < capacity ? end - at.position : capacity);
    uint64_t reread_position = UINT64_MAX;
    int status = 0;

    while (at.position < end && status == 0) {
        const uint64_t from = at.position;
        ssize_t n = env_file_read(file, chunk, end - from < capacity ? end - from : capacity, from);
        if (n > 0)
            pass_batches(r, &at, chunk, (size_t)n);
        struct env_iovec iov = {chunk, (size_t)(at.position - from)};
        if (iov.size > 0) {
            status = env_file_write(file, &iov, 1, from);
        } else if (n >= 0 && reread_position != from) {
            env_file_drop_cache(file, 0, ENV_TO_THE_END);
            reread_position = from;
        } else {
            status = n < 0 ? (int)n : ERR_CORRUPT;
        }
    }
    free(chunk);
    return status;
}

/* Rewrites and syncs all data that is not known to be synced. After a failed sync, the kernel keeps serving
 * pages that never reached the disk and treats them as clean. */
static int repair_rewrite(const struct recovery *r, const struct segment *s, struct env_file *file,
                          const struct log_position *unsynced)
{
    struct index_span span = {*unsynced, s->end};

    (void)segment_index_narrow(&s->index, index_key_of(r->recorded_durable_index + 1), &span);
    int status =
        span.from.position < s->end.position ? rewrite_batches(r, file, span.from, s->end.position) : 0;

    return status == 0 ? env_file_sync(file) : status;
}

static int repair_segment(struct recovery *r, const struct segment *s, const struct recovery_file *found,
                          bool last)
{
    char path[FORMAT_PATH_MAX];
    struct env_file *file;

    format_segment_path(path, r->directory, s->header.base_index, ".log");
    int status = env_file_open(r->env, path, ENV_WRITE, &file);
    if (status != 0)
        return repair_failed(r, status, "open", path);
    if (last && r->needs_truncation && r->report.corrupt)
        status = repair_save_corrupt_bytes(r, s, file);
    /* Even a file of the right size is truncated, because the sync of an earlier truncation may have failed.
     */
    bool keeps_preallocation = last && found->has_slack && !r->needs_truncation;
    if (status == 0 && !keeps_preallocation)
        status = env_file_truncate(file, s->end.position);
    if (status == 0)
        status = repair_rewrite(r, s, file, &found->unsynced);
    env_file_close(r->env, file);
    return repair_failed(r, status, "cut", path);
}

static int repair_segments(struct recovery *r)
{
    unsigned i = 0;

    if (r->marker_valid)
        return 0;
    LIST_FOR_EACH (node, &r->segments) {
        const struct segment *s = LIST_ITEM(node, struct segment, node);
        const struct recovery_file *file = &r->files[i++];
        bool last = &s->node == list_last(&r->segments);
        bool may_be_unsynced = s->end.index > r->recorded_durable_index + 1 || (last && !r->is_synced);
        bool is_unsealed = !last && file->has_slack;
        int status = may_be_unsynced || is_unsealed ? repair_segment(r, s, file, last) : 0;
        if (status != 0)
            return status;
    }
    return 0;
}

/* Removes the untrusted records, which could later be trusted for different data at the same positions, and
 * completes the index of a sealed segment. */
static int write_index(struct recovery *r, struct segment *s, const struct recovery_file *file, bool last)
{
    int status = file->has_checkpoint ? segment_truncate_index(s, r->directory, file->unsynced.position)
                                      : segment_write_header(s, r->directory, last && !r->is_synced);
    struct bytes records;

    if (status != 0 || last)
        return status;
    bytes_init(&records);
    s->index.stored_position = file->unsynced.position;
    segment_finish_index(s, &records);
    status = segment_append_index(s, r->directory, &records, true);
    bytes_close(&records);
    if (status == 0)
        segment_index_release(&s->index, UINT64_MAX);
    return status;
}

static int repair_index(struct recovery *r, struct segment *s, const struct recovery_file *file, bool last)
{
    char path[FORMAT_PATH_MAX];
    int status = write_index(r, s, file, last);

    format_segment_path(path, r->directory, s->header.base_index, ".idx");
    if (status == ERR_NOT_A_FILE || status == ERR_PERMISSION)
        status = repair_discard(r, path) != 0 ? r->status : write_index(r, s, file, last);
    return repair_failed(r, status, "write", path);
}

static int repair_indexes(struct recovery *r)
{
    const struct recovery_file *file = r->files;

    LIST_FOR_EACH (node, &r->segments) {
        struct segment *s = LIST_ITEM(node, struct segment, node);
        bool last = &s->node == list_last(&r->segments);
        /* A killed process may have truncated the last index only in the page cache. */
        bool is_done = last ? r->is_synced || r->marker_valid : file->unsynced.position == s->end.position;
        if ((file->header_missing || file->has_excess || !is_done) && repair_index(r, s, file, last) != 0)
            return r->status;
        file++;
    }
    return 0;
}

static int repair_leftovers(struct recovery *r)
{
    char path[FORMAT_PATH_MAX];

    for (unsigned i = 0; i < r->orphan_count; i++) {
        format_segment_path(path, r->directory, r->orphans[i], FORMAT_TRACE_SUFFIX);
        (void)env_remove(r->env, path);
        format_segment_path(path, r->directory, r->orphans[i], ".idx");
        if (repair_discard(r, path) != 0)
            return r->status;
    }
    if (!r->marker_found || r->marker_valid)
        return 0;
    format_path(path, r->directory, "clean");
    return repair_discard(r, path);
}

/* A log that failed during its first flush may have created its directory without syncing the parent. */
static void repair_sync_parent(struct recovery *r)
{
    char parent[FORMAT_PATH_MAX];

    format_parent_path(parent, r->directory);
    repair_failed(r, env_dir_sync(r->env, parent), "sync", parent);
}

/* Returns true if the repair changes nothing that must be synced, apart from the newest entries. */
static bool stays_synced(const struct recovery *r)
{
    for (unsigned i = 0; i < r->kept_count; i++)
        if (r->files[i].has_excess || (r->files[i].header_missing && r->files[i].base_index != 1))
            return false;
    return r->is_replayed && !r->verify_all && !r->report.corrupt && !r->needs_truncation &&
           r->kept_count == r->file_count && r->orphan_count == 0;
}

void recovery_repair(struct recovery *r)
{
    if (r->directory_missing)
        return; /* The directory is created with the first segment. */
    if (r->is_synced && !stays_synced(r)) {
        r->is_synced = false;
        if (repair_failed(r, segment_mark_synced(r->env, r->directory, false), "update", r->directory) != 0)
            return;
    }
    /* Rename the newest segment first, so a crash cannot leave a gap in the log. */
    for (unsigned i = r->file_count; i > r->kept_count; i--)
        if (recovery_set_aside(r, r->files[i - 1].base_index) != 0)
            return;
    if (repair_segments(r) != 0 || repair_indexes(r) != 0 || repair_leftovers(r) != 0)
        return;
    bool syncs = !r->marker_valid && !r->is_synced;
    if (syncs)
        repair_failed(r, env_dir_sync(r->env, r->directory), "sync", r->directory);
    if (r->status == 0 && r->recorded_durable_index == 0)
        repair_sync_parent(r);
    if (r->status == 0 && syncs)
        (void)segment_mark_synced(r->env, r->directory, true);
}
