/* Inspects the WAL, and notes which ranges of the segments a replay would write.
 *
 * In a data directory, the journal names the files and the valid records, so the result matches that of a
 * replay. A file that is inspected alone shows all of its records, and its last frame may be torn. */
#include "node/storage/inspect/inspect_internal.h"
#include "node/storage/wal/wal_file.h"
#include "node/storage/wal/wal_scan.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct wal_walk {
    struct inspect *in;
    const char *data_directory; /* NULL for a file that is inspected alone. */
    struct wal_scan scan;
    char path[FORMAT_PATH_MAX]; /* Of the file `file`. */
    uint64_t file, frame;       /* The last ones that were reported. */
};

/* ---- the ranges that a replay would write ---- */

static void add_range(struct inspect_replica *replica, const struct wal_record *record,
                      const struct log_position *end)
{
    struct inspect_wal_range *last =
        replica->range_count > 0 ? &replica->ranges[replica->range_count - 1] : NULL;

    if (last != NULL && last->segment_index == record->segment_index &&
        last->end.position == record->position) {
        last->end = *end;
        return;
    }
    replica->ranges = memory_realloc(replica->ranges, (replica->range_count + 1) * sizeof(*last));
    replica->ranges[replica->range_count++] =
        (struct inspect_wal_range){record->segment_index, record->position, *end};
}

bool inspect_skip_wal_range(const struct inspect_replica *replica, uint64_t segment_index,
                            struct log_position *at)
{
    for (size_t i = 0; replica != NULL && i < replica->range_count; i++) {
        const struct inspect_wal_range *range = &replica->ranges[i];
        if (range->segment_index == segment_index && range->position <= at->position &&
            at->position < range->end.position) {
            *at = range->end;
            return true;
        }
    }
    return false;
}

/* ---- records ---- */

/* Derives the log position of a record's first batch, because a record names only its last entry. */
static struct log_position record_begin(const struct wal_record *record, const unsigned char *bytes)
{
    struct log_position at = {
        .position = record->position, .index = record->last_index + 1, .max_timestamp_ms = -1};
    struct batch_header header;
    struct batch_control control;
    struct batch_gap gap;

    for (size_t i = 0; batch_header_decode(bytes + i, record->size - i, INSPECT_BATCH_MAX, &header) == 0 &&
                       header.size <= record->size - i;
         i += header.size) {
        bool is_control =
            batch_is_control(&header) && batch_control_decode(bytes + i, header.size, &control) == 0;
        if (i == 0)
            at.offset = is_control ? control.next_offset : header.base_offset;
        at.index -=
            is_control && batch_gap_decode(bytes + i, header.size, &gap) ? gap.end_index - gap.index : 1;
    }
    return at;
}

/* Reports the record's batches. Returns true, and the position after them, if all are valid. */
static bool show_batches(struct wal_walk *w, const struct wal_record *record, const unsigned char *bytes,
                         struct log_position *at)
{
    const struct inspect_segment segment = {.path = w->path,
                                            .raft_group_id = record->raft_group_id,
                                            .base_index = record->segment_index,
                                            .base_offset = -1};
    struct batch_header header;

    *at = record_begin(record, bytes);
    for (size_t i = 0; i < record->size; i += header.size) {
        struct log_position before = *at;
        if (log_position_advance(at, bytes + i, record->size - i, INSPECT_BATCH_MAX, true, &header) !=
            LOG_POSITION_ADVANCED)
            return false;
        inspect_show_batch(w->in, &segment, &before, at->term, &header, bytes + i);
    }
    return true;
}

static void select_file(struct wal_walk *w, uint64_t file)
{
    if (w->scan.path != NULL)
        snprintf(w->path, sizeof(w->path), "%s", w->scan.path);
    else
        wal_file_path(w->path, w->scan.directory, file);
}

static void show_frame(struct wal_walk *w, const struct wal_frame *frame)
{
    const struct inspect_callbacks *callbacks = w->in->callbacks;

    if (frame->file != w->file) {
        select_file(w, frame->file);
        if (callbacks->wal_file != NULL)
            callbacks->wal_file(w->in->data, w->path);
    }
    if (frame->number != w->frame && callbacks->wal_frame != NULL)
        callbacks->wal_frame(w->in->data, frame);
    w->file = frame->file;
    w->frame = frame->number;
}

static bool selects(void *data, const struct wal_record *record)
{
    const struct wal_walk *w = data;
    const struct inspect_replica *replica = inspect_find_replica(w->in, record->raft_group_id);

    return w->data_directory == NULL || (replica != NULL && replica->wal_incarnation != 0 &&
                                         replica->wal_incarnation == record->incarnation);
}

static int visit(void *data, const struct wal_frame *frame, const struct wal_record *record,
                 const unsigned char *bytes)
{
    struct wal_walk *w = data;
    struct inspect *in = w->in;
    struct log_position end;

    show_frame(w, frame);
    in->summary->wal_records++;
    if (in->callbacks->wal_record != NULL)
        in->callbacks->wal_record(in->data, record, bytes != NULL);
    if (bytes == NULL)
        return 0;
    if (!show_batches(w, record, bytes, &end))
        inspect_problem(in, INSPECT_CORRUPTION, w->path, frame->position,
                        "a record of this frame has a valid checksum, but invalid batches");
    else if (w->data_directory != NULL)
        add_range(inspect_find_replica(in, record->raft_group_id), record, &end);
    return 0;
}

/* ---- problems ---- */

static int ignore_record(void *data, const struct wal_frame *frame, const struct wal_record *record,
                         const unsigned char *bytes)
{
    (void)data, (void)frame, (void)record, (void)bytes;
    return 0;
}

/* Repeats the scan with the journal's current state, and reports nothing. */
static int scan_again(const struct wal_walk *w, struct wal_scan *scan)
{
    static const struct inspect_callbacks none;
    struct inspect_summary summary = {0};
    struct inspect in = {.env = w->in->env,
                         .callbacks = &none,
                         .summary = &summary,
                         .error = w->in->error,
                         .wal = w->scan.state};
    struct wal_walk again = {.in = &in, .data_directory = w->data_directory};
    int status = w->data_directory != NULL ? inspect_journals(&in, w->data_directory) : 0;

    *scan = w->scan;
    scan->state = in.wal;
    scan->visit = ignore_record;
    scan->data = &again;
    if (status == 0)
        status = wal_scan_run(scan);
    inspect_free_replicas(&in);
    return status;
}

static bool has_problem(const struct wal_scan *scan, const struct wal_problem *problem)
{
    for (const struct wal_problem *p = scan->problems; p < scan->problems + scan->problem_count; p++)
        if (p->kind == problem->kind && p->file == problem->file && p->position == problem->position)
            return true;
    return false;
}

/* A running node writes and recycles files during the scan, so only a problem that a second scan finds too is
 * corruption. */
static int show_problems(struct wal_walk *w)
{
    const struct wal_scan *scan = &w->scan;
    struct wal_scan again;
    int status = scan->problem_count > 0 ? scan_again(w, &again) : 0;

    if (status != 0)
        return status;
    if (scan->is_torn)
        inspect_problem(
            w->in, INSPECT_NOTE, scan->path != NULL ? scan->path : scan->directory, 0,
            "the last frame is an unfinished write, whose incomplete records the node will discard");
    for (const struct wal_problem *p = scan->problems; p < scan->problems + scan->problem_count; p++) {
        select_file(w, p->file);
        if (has_problem(&again, p))
            inspect_problem(w->in, INSPECT_CORRUPTION, w->path, p->position, "%s", wal_problem_text(p->kind));
        else
            inspect_problem(w->in, INSPECT_NOTE, w->path, p->position, "the file changed while it was read");
    }
    return 0;
}

static int walk(struct wal_walk *w)
{
    w->scan.env = w->in->env;
    w->scan.selects = selects;
    w->scan.visit = visit;
    w->scan.data = w;
    int status = wal_scan_run(&w->scan);
    if (status == 0)
        return show_problems(w);
    if (w->scan.failed_file == 0) {
        inspect_problem(w->in, INSPECT_CORRUPTION, w->scan.directory, 0,
                        "the description of the WAL is invalid");
        return 0;
    }
    select_file(w, w->scan.failed_file);
    return inspect_failed(w->in, status, w->path);
}

int inspect_wal(struct inspect *in, const char *data_directory)
{
    char directory[FORMAT_PATH_MAX];
    struct wal_walk w = {
        .in = in, .data_directory = data_directory, .scan = {.directory = directory, .state = in->wal}};

    format_path(directory, data_directory, "wal");
    return walk(&w);
}

/* ---- a file alone ---- */

/* Finds the file's first frame. A recycled file may hold only frames of its previous number. */
static bool find_first_frame(const struct bytes *content, uint64_t number, struct wal_frame *frame)
{
    for (size_t at = 0; at < content->size; at += WAL_ALIGNMENT)
        if (wal_directory_decode(content->data + at, content->size - at, frame) && frame->file == number)
            return true;
    return false;
}

static int inspect_file(struct inspect *in, const char *path, uint64_t number)
{
    struct wal_walk w = {.in = in, .scan = {.directory = path, .path = path}};
    struct wal_frame first;
    struct bytes content;

    bytes_init(&content);
    int status = wal_file_read_all(in->env, path, &content);
    bool has_frames = status == 0 && find_first_frame(&content, number, &first);
    uint64_t size = content.size;
    bytes_close(&content);
    if (status != 0)
        return inspect_failed(in, status, path);
    if (!has_frames) {
        if (in->callbacks->wal_file != NULL)
            in->callbacks->wal_file(in->data, path);
        return 0;
    }
    if (first.position != 0)
        inspect_problem(in, INSPECT_CORRUPTION, path, 0, "%s", wal_problem_text(WAL_FRAMES_MISSING));
    w.scan.state = (struct journal_wal){.id = first.wal_id,
                                        .file_bytes = size,
                                        .first_file = number,
                                        .end_file = number + 1,
                                        .first_frame = first.number};
    return walk(&w);
}

int inspect_wal_file(struct inspect *in, const char *path, uint64_t number)
{
    char plain[FORMAT_PATH_MAX];
    const char *suffix = strrchr(path, '.');

    if (suffix == NULL || strcmp(suffix, ".region") != 0)
        return inspect_file(in, path, number);
    snprintf(plain, sizeof(plain), "%.*s", (int)(suffix - path), path);
    return inspect_file(in, plain, number);
}
