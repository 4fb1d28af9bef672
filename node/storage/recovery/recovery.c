/* The read-only step of recovery, which validates the segments and finds the end of the log. */
#include "node/storage/recovery/recovery.h"
#include "node/env/sabotage.h"
#include "node/storage/io_error.h"
#include "node/storage/segment/index_file.h"
#include "node/storage/segment/walker.h"
#include "node/storage/small_file.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void recovery_init(struct recovery *r, struct env *env, const char *directory, size_t max_batch_bytes,
                   uint64_t recorded_durable_index)
{
    *r = (struct recovery){.env = env,
                           .directory = directory,
                           .max_batch_bytes = max_batch_bytes,
                           .recorded_durable_index = recorded_durable_index,
                           .end = {.index = 1, .max_timestamp_ms = -1}};
    list_init(&r->segments);
}

void recovery_close(struct recovery *r)
{
    while (!list_empty(&r->segments)) {
        struct segment *s = LIST_ITEM(list_first(&r->segments), struct segment, node);
        list_remove(&s->node);
        segment_unref(s);
    }
    free(r->files);
    free(r->orphans);
    free(r->report.error);
}

__attribute__((format(printf, 2, 3))) static void describe_corruption(struct recovery *r, const char *format,
                                                                      ...)
{
    va_list arguments;

    if (r->report.corruption[0] != '\0')
        return; /* Keep the first message, which describes the root cause. */
    va_start(arguments, format);
    vsnprintf(r->report.corruption, sizeof(r->report.corruption), format, arguments);
    va_end(arguments);
}

int recovery_fail(struct recovery *r, int status, const char *action, const char *path)
{
    if (r->report.error == NULL)
        r->report.error = memory_alloc(sizeof(*r->report.error));
    r->status = error_set(r->report.error, status, "cannot %s %s: %s%s", action, path, error_text(status),
                          data_dir_advice(status));
    return status;
}

static void recovery_mark_corrupt(struct recovery *r, uint64_t index)
{
    if (env_sabotaged(r->env, SABOTAGE_CORRUPTION_TRUNCATED))
        return;
    r->report.corrupt = true;
    r->report.corrupt_index = index;
}

/* ---- listing the directory ---- */

static void list_entry(void *data, const char *name)
{
    struct recovery *r = data;
    uint64_t base_index;

    if (format_segment_name_parse(name, ".log", &base_index)) {
        r->files = memory_realloc(r->files, (r->file_count + 1) * sizeof(*r->files));
        r->files[r->file_count++] = (struct recovery_file){.base_index = base_index};
    } else if (format_segment_name_parse(name, ".idx", &base_index) ||
               format_segment_name_parse(name, FORMAT_TRACE_SUFFIX, &base_index)) {
        r->orphans = memory_realloc(r->orphans, (r->orphan_count + 1) * sizeof(*r->orphans));
        r->orphans[r->orphan_count++] = base_index;
    } else if (strcmp(name, "clean") == 0) {
        r->marker_found = true;
    } else if (strcmp(name, FORMAT_SYNCED_NAME) == 0) {
        r->is_synced = true;
    }
}

static int recovery_list(struct recovery *r)
{
    unsigned orphans = 0;
    int status = env_dir_list(r->env, r->directory, list_entry, r);

    if (status == ERR_NOT_FOUND) {
        r->directory_missing = true;
        return 0;
    }
    if (status != 0)
        return recovery_fail(r, status, "list", r->directory);
    for (unsigned i = 0, file = 0; i < r->orphan_count; i++) {
        while (file < r->file_count && r->files[file].base_index < r->orphans[i])
            file++;
        if (file == r->file_count || r->files[file].base_index != r->orphans[i])
            r->orphans[orphans++] = r->orphans[i];
    }
    r->orphan_count = orphans;
    return 0;
}

static bool recovery_marker(struct recovery *r, struct clean_marker *marker)
{
    char path[FORMAT_PATH_MAX];
    struct bytes content;

    if (!r->marker_found || r->verify_all)
        return false;
    bytes_init(&content);
    format_path(path, r->directory, "clean");
    bool valid = small_file_read(r->env, path, FORMAT_MARKER_SIZE, &content) == 0 &&
                 format_marker_decode(content.data, content.size, marker) == 0;
    bytes_close(&content);
    return valid;
}

/* ---- one segment ---- */

struct candidate {
    struct segment *segment;
    struct env_file *file;
    uint64_t size;
    bool header_ok;
    bool is_unreadable; /* True if the last scan ended at a sector that returns EIO. */
    bool foreign;       /* True if the file or its index does not belong to this log. */
    bool has_excess;    /* See struct recovery_file. */
    bool body_trusted;  /* True if the index has a trusted checkpoint, which is at `covered`. */
    struct log_position covered;
    /* Position of the last failed check that caused a re-read; UINT64_MAX if none did. */
    uint64_t reread_position;
    /* True if the last valid batch that was scanned is a data batch. It begins at `last_batch`. */
    bool ends_with_data;
    struct log_position last_batch;
};

static void candidate_read_checkpoint(struct candidate *c, const struct index_file *index)
{
    struct segment *s = c->segment;
    struct index_record checkpoint;
    uint64_t end = index_file_checkpoint(index, &checkpoint, &s->aborts);

    c->body_trusted = end != 0 && checkpoint.at.position <= c->size;
    c->has_excess = index->size > (c->body_trusted ? end : FORMAT_INDEX_HEADER_SIZE);
    if (!c->body_trusted || env_sabotaged(s->env, SABOTAGE_CHECKPOINT_ABORTS_LOST))
        segment_aborts_close(&s->aborts);
    if (!c->body_trusted)
        return;
    c->covered = checkpoint.at;
    s->fingerprint = checkpoint.fingerprint;
    s->index = (struct segment_index){.is_partial = c->covered.position > segment_index_gap(s->env),
                                      .stored_position = c->covered.position,
                                      .stored_aborts = s->aborts.n};
}

/* Reads the index file. The file is used only if its header belongs to this segment and starts at `at`, the
 * end of the previous segment. `at` is NULL for the first segment. */
static void candidate_read_index(struct recovery *r, struct candidate *c, uint64_t base_index,
                                 const struct log_position *at)
{
    char path[FORMAT_PATH_MAX];
    struct index_file index;
    const struct segment_header *header = &index.header;

    format_segment_path(path, r->directory, base_index, ".idx");
    int status = index_file_open(&index, r->env, path);
    c->has_excess = status != ERR_NOT_FOUND;
    if (status != 0)
        return;
    c->foreign = header->raft_group_id != r->raft_group_id;
    c->header_ok = !c->foreign && header->base_index == base_index &&
                   (at == NULL || (header->base_offset == at->offset && header->previous_term == at->term));
    if (c->header_ok) {
        c->segment->header = *header;
        c->segment->end = segment_begin(c->segment);
        candidate_read_checkpoint(c, &index);
    } else if (!c->foreign && header->base_index == base_index) {
        /* The replay may have guessed the previous term wrongly, but it knows the age. */
        c->segment->header.created_ms = header->created_ms;
    }
    env_file_close(r->env, index.file);
}

/* Derives the base offset and term of a segment that has no usable index, from the previous segment or else
 * from its first batch. A segment with base index 1 always starts at offset 0, even if its first batch is
 * corrupt. */
static int candidate_derive_header(struct candidate *c, const struct log_position *at)
{
    struct segment_header *h = &c->segment->header;
    unsigned char first[BATCH_HEADER_SIZE];
    struct batch_header header;

    if (at != NULL) {
        h->base_offset = at->offset;
        h->previous_term = at->term;
    } else if (h->base_index > 1) {
        ssize_t n = env_file_read(c->file, first, sizeof(first), 0);
        if (n < 0)
            return (int)n;
        if (batch_header_decode(first, (size_t)n, INT32_MAX, &header) == 0 && header.base_offset >= 0)
            h->base_offset = header.base_offset;
    }
    c->segment->end = segment_begin(c->segment);
    return 0;
}

/* Returns true if the first batch matches the index header. The file may have been replaced since the index
 * was finalized. */
static bool candidate_first_batch_fits(const struct recovery *r, const struct candidate *c)
{
    struct log_position begin = segment_begin(c->segment);
    struct batch_header header;
    unsigned char first[4096];

    if (c->covered.position == 0)
        return true;
    ssize_t n = env_file_read(c->file, first, sizeof(first), 0);
    return n > 0 && log_position_advance(&begin, first, (size_t)n, r->max_batch_bytes, false, &header) >= 0;
}

/* Returns true if a later batch shows that the index belongs to the file, although the first is corrupt. */
static bool candidate_has_hole_at_start(const struct recovery *r, const struct candidate *c)
{
    struct segment_fingerprint last = c->segment->fingerprint;

    last.has_first = false;
    return r->may_be_patched && last.has_last &&
           recovery_check_fingerprint(r, c->file, &last) == RECOVERY_MATCHES;
}

/* Returns true if the unexpected batch in the file comes from a misdirected write: the other batch of the
 * fingerprint is in place, and the unexpected one does not continue the segment, as it would in another file.
 */
static bool candidate_has_stray_batch(const struct recovery *r, const struct candidate *c)
{
    const struct log_position begin = segment_begin(c->segment);
    struct segment_fingerprint first = c->segment->fingerprint;
    struct batch_header header;
    struct walker w;

    first.has_last = false;
    bool is_last = recovery_check_fingerprint(r, c->file, &first) == RECOVERY_MATCHES;
    if (is_last ? !first.has_first : !candidate_has_hole_at_start(r, c))
        return false;

    const uint64_t position = is_last ? first.last_position : 0;
    walker_init(&w, c->file, &begin, c->size, r->max_batch_bytes, false);
    while (w.at.position <= position && walker_next(&w, &header, NULL) == 1)
        continue;
    walker_close(&w);
    return w.at.position <= position;
}

static int candidate_open(struct recovery *r, struct candidate *c, uint64_t base_index,
                          const struct log_position *at)
{
    struct segment_header header = {
        .base_index = base_index, .created_ms = r->now_ms, .raft_group_id = r->raft_group_id};
    char path[FORMAT_PATH_MAX];

    *c = (struct candidate){.segment = segment_create(r->env, &header), .reread_position = UINT64_MAX};
    list_push(&r->segments, &c->segment->node);
    format_segment_path(path, r->directory, base_index, ".log");
    int status = env_file_open(r->env, path, ENV_READ, &c->file);
    if (status == ERR_NOT_A_FILE) {
        describe_corruption(r, "%s is not a regular file", path);
        c->foreign = true;
        return 0;
    }
    if (status == 0)
        status = env_file_size(c->file, &c->size);
    if (status != 0)
        return recovery_fail(r, status, "open", path);
    candidate_read_index(r, c, base_index, at);
    if (!c->header_ok)
        status = candidate_derive_header(c, at);
    if (status != 0 && !(status == ERR_IO && r->may_be_patched))
        return recovery_fail(r, status, "read", path);
    enum recovery_match match = c->body_trusted && c->covered.position > 0
                                    ? recovery_check_fingerprint(r, c->file, &c->segment->fingerprint)
                                    : RECOVERY_MATCHES;
    if (match == RECOVERY_FOREIGN && candidate_has_stray_batch(r, c))
        match = RECOVERY_CORRUPT;
    c->foreign = c->foreign || match == RECOVERY_FOREIGN;
    if (c->body_trusted &&
        (match != RECOVERY_MATCHES || r->verify_all || !candidate_first_batch_fits(r, c)) &&
        !(match == RECOVERY_CORRUPT && candidate_has_hole_at_start(r, c))) {
        c->body_trusted = false;
        c->has_excess = true;
        segment_note_truncation(c->segment, 0);
    }
    if (c->body_trusted)
        c->segment->end = c->covered;
    return 0;
}

/* Validates all batches from the segment's `end` on, and advances `end` past the last valid one. */
static int candidate_scan(struct recovery *r, struct candidate *c)
{
    struct segment *s = c->segment;
    struct batch_header header;
    const unsigned char *bytes;
    bool reads_all = !env_sabotaged(r->env, SABOTAGE_TORN_TAIL_ACCEPTED);
    struct walker w;
    int result;

    walker_init(&w, c->file, &s->end, c->size, r->max_batch_bytes, reads_all);
    for (;;) {
        struct log_position before = w.at;
        result = walker_next(&w, &header, &bytes);
        if (result != 1)
            break;
        segment_note_batch(s, &before, &header, reads_all ? bytes : NULL);
        r->report.scanned_bytes += header.size;
        c->ends_with_data = !batch_is_control(&header);
        c->last_batch = before;
    }
    s->end = w.at;
    walker_close(&w);
    c->is_unreadable = result == ERR_IO && r->may_be_patched;
    if (result == 0 || result == ERR_CORRUPT || c->is_unreadable)
        return 0;
    return recovery_fail(r, result, "read a segment in", r->directory);
}

/* Evicts the file from the page cache, so data that failed its check is read again before it is discarded:
 * the error may have occurred in transfer or in memory. Returns false if this position was already
 * re-read. */
static bool candidate_prepare_reread(struct candidate *c)
{
    if (c->reread_position == c->segment->end.position)
        return false;
    c->reread_position = c->segment->end.position;
    env_file_drop_cache(c->file, 0, ENV_TO_THE_END);
    return true;
}

/* ---- last segment ---- */

static void recovery_classify_tail(struct recovery *r, const struct candidate *c,
                                   const struct recovery_tail *tail)
{
    const struct log_position *end = &c->segment->end;

    if (tail->garbage == 0 && !c->is_unreadable)
        return;
    r->needs_truncation = true;
    if (c->is_unreadable) {
        recovery_mark_corrupt(r, end->index);
        describe_corruption(r, "segment %020" PRIu64 ".log cannot be read at byte %" PRIu64,
                            c->segment->header.base_index, end->position);
    } else if (end->index <= r->recorded_durable_index) {
        recovery_mark_corrupt(r, end->index);
        describe_corruption(r,
                            "segment %020" PRIu64 ".log is corrupt at byte %" PRIu64 ": entry %" PRIu64
                            " is invalid, and all entries up to %" PRIu64 " had been synced",
                            c->segment->header.base_index, end->position, end->index,
                            r->recorded_durable_index);
    } else if (tail->has_distant_batch) {
        recovery_mark_corrupt(r, end->index);
        describe_corruption(r,
                            "segment %020" PRIu64 ".log is corrupt at byte %" PRIu64 ": entry %" PRIu64
                            " is invalid, but a valid batch follows at byte %" PRIu64,
                            c->segment->header.base_index, end->position, end->index, tail->valid_position);
    } else {
        r->report.torn_bytes = tail->garbage;
        r->doubtful_index = recovery_tail_last_index(c->file, end, tail->garbage, r->max_batch_bytes);
    }
}

static bool candidate_is_clean(const struct candidate *c, const struct clean_marker *marker)
{
    return c->body_trusted && !c->has_excess && marker->base_index == c->segment->header.base_index &&
           marker->end.position == c->size && memcmp(&marker->end, &c->covered, sizeof(c->covered)) == 0;
}

static int recovery_last(struct recovery *r, struct candidate *c, const struct clean_marker *marker)
{
    struct recovery_tail tail;

    if (marker != NULL && candidate_is_clean(c, marker)) {
        /* A later truncation may have returned the log to this end, but only in the page cache. */
        r->marker_valid = r->is_synced;
        r->report.clean = true;
        return 0;
    }
    do {
        int status = candidate_scan(r, c);
        if (status != 0)
            return status;
        status = recovery_tail_inspect(c->file, &c->segment->end, r->max_batch_bytes, &tail);
        if (status != 0)
            return recovery_fail(r, status, "read a segment in", r->directory);
    } while ((tail.garbage > 0 || c->is_unreadable) && candidate_prepare_reread(c));
    recovery_classify_tail(r, c, &tail);
    return 0;
}

/* ---- sealed segments ---- */

static int recovery_sealed(struct recovery *r, struct candidate *c, uint64_t next_base_index)
{
    const struct segment *s = c->segment;

    if (!c->body_trusted || c->covered.position != c->size) {
        do {
            int status = candidate_scan(r, c);
            if (status != 0)
                return status;
        } while (s->end.index != next_base_index && candidate_prepare_reread(c));
    }
    if (s->end.index == next_base_index)
        return 0;
    recovery_mark_corrupt(r, s->end.index);
    r->needs_truncation = s->end.position < c->size;
    if (r->needs_truncation)
        describe_corruption(r,
                            "segment %020" PRIu64 ".log is corrupt at byte %" PRIu64 ": entry %" PRIu64
                            " is invalid, and segment %020" PRIu64 ".log follows",
                            s->header.base_index, s->end.position, s->end.index, next_base_index);
    else
        describe_corruption(
            r, "segment %020" PRIu64 ".log is missing or misplaced: the next file is %020" PRIu64 ".log",
            s->end.index, next_base_index);
    return 0;
}

/* ---- entire log ---- */

/* Rejects a segment that does not belong to this log, even if its batches are valid. The log ends before
 * it. */
static void recovery_reject_foreign(struct recovery *r, struct candidate *c)
{
    r->next_is_foreign = true;
    recovery_mark_corrupt(r, r->end.index);
    describe_corruption(r,
                        "segment %020" PRIu64 ".log belongs to another partition's log, or is an older copy",
                        c->segment->header.base_index);
    list_remove(&c->segment->node);
    segment_unref(c->segment);
}

/* Discards the last valid batch of a corrupt segment too, if the corruption may have begun inside it. Control
 * batches are exempt, because their CRC covers their index. */
static int recovery_reject_spliced(struct recovery *r, struct candidate *c)
{
    struct segment *s = c->segment;
    bool spliced;

    if (!c->ends_with_data)
        return 0;
    int status = recovery_tail_check_splice(c->file, &c->last_batch, &s->end, r->max_batch_bytes, &spliced);
    if (status != 0) {
        return recovery_fail(r, status, "read a segment in", r->directory);
    }
    if (!spliced)
        return 0;
    s->end = c->last_batch;
    segment_note_truncation(s, s->end.position);
    recovery_mark_corrupt(r, s->end.index);
    size_t used = strlen(r->report.corruption);
    snprintf(r->report.corruption + used, sizeof(r->report.corruption) - used,
             "; a misdirected write may also have replaced entry %" PRIu64, s->end.index);
    return 0;
}

/* Without an index header, the oldest segment has its base offset and term from its first batch, where no CRC
 * covers them. If that batch is corrupt, only a lower limit is known until a patch supplies the offset. A
 * header that was rebuilt then has the offset, but not the term. */
static void recovery_doubt_first_batch(struct recovery *r, struct candidate *c)
{
    struct segment *s = c->segment;
    bool has_one_batch = c->ends_with_data && c->last_batch.position == 0;

    if (!segment_is_empty(s) && !(has_one_batch && recovery_first_is_outvoted(r, c->file, c->size, &s->end)))
        return;

    if (!c->header_ok)
        s->header.base_offset = 0;
    s->end = segment_begin(s);
    segment_note_truncation(s, 0);
    recovery_mark_corrupt(r, s->end.index);
    r->hole.lacks_offset = r->keeps_holes && !c->header_ok;
}

/* A data batch has the term of the entry before it. With that in the header, every read checks the batch. */
static void recovery_derive_previous_term(const struct recovery *r, struct candidate *c)
{
    struct batch_header first;

    if (!segment_is_empty(c->segment) && recovery_read_header(r, c->file, 0, &first) &&
        !batch_is_control(&first))
        c->segment->header.previous_term = (uint64_t)first.leader_epoch;
}

static int recovery_segment(struct recovery *r, unsigned i, const struct clean_marker *marker)
{
    struct candidate c;
    const struct log_position at = r->end;
    int status = candidate_open(r, &c, r->files[i].base_index, i > 0 ? &at : NULL);

    if (status == 0 && !c.foreign) {
        bool last = i + 1 == r->file_count;
        status = last ? recovery_last(r, &c, marker) : recovery_sealed(r, &c, r->files[i + 1].base_index);
        if (status == 0 && r->report.corrupt)
            status = recovery_reject_spliced(r, &c);

        bool lacks_term = i == 0 && c.segment->header.base_index > 1 && c.segment->header.previous_term == 0;
        if (status == 0 && lacks_term && r->report.corrupt)
            recovery_doubt_first_batch(r, &c);
        if (status == 0 && lacks_term && !c.header_ok)
            recovery_derive_previous_term(r, &c);
    }
    if (c.file != NULL)
        env_file_close(r->env, c.file);
    r->report.misread = r->report.misread || c.reread_position < c.segment->end.position;
    if (c.foreign) {
        recovery_reject_foreign(r, &c);
        return status;
    }
    r->files[i].header_missing = !c.header_ok;
    r->files[i].unsynced = c.body_trusted ? c.covered : segment_begin(c.segment);
    r->files[i].has_checkpoint = c.body_trusted;
    r->files[i].has_excess = c.has_excess;
    r->files[i].has_slack = c.size > c.segment->end.position;
    c.segment->written = c.segment->end.position;
    r->end = c.segment->end;
    r->kept_count = i + 1;
    return status;
}

/* Drops the only kept segment if it is empty and has no index header, so that its base offset is unknown. The
 * node crashed while creating it, or its first batch is corrupt. */
static void recovery_drop_headerless(struct recovery *r)
{
    struct segment *s;

    if (r->kept_count != 1 || r->hole.lacks_offset)
        return;
    s = LIST_ITEM(list_first(&r->segments), struct segment, node);
    if (!r->files[0].header_missing || !segment_is_empty(s) || s->header.base_index == 1)
        return;
    list_remove(&s->node);
    segment_unref(s);
    r->kept_count = 0;
    r->needs_truncation = false;
    r->end = (struct log_position){.index = 1, .max_timestamp_ms = -1};
}

static void recovery_check_durable_index(struct recovery *r)
{
    if (r->report.corrupt || r->end.index > r->recorded_durable_index ||
        env_sabotaged(r->env, SABOTAGE_SHORT_LOG_SERVED))
        return;
    recovery_mark_corrupt(r, r->end.index);
    describe_corruption(r, "entries %" PRIu64 " to %" PRIu64 " are missing at the end of the log in %.120s",
                        r->end.index, r->recorded_durable_index, r->directory);
}

void recovery_inspect(struct recovery *r)
{
    struct clean_marker marker;

    r->status = recovery_list(r);
    if (r->status != 0)
        return;
    bool marked = recovery_marker(r, &marker);
    for (unsigned i = 0; i < r->file_count && !r->report.corrupt; i++) {
        r->status = recovery_segment(r, i, marked ? &marker : NULL);
        if (r->status != 0)
            return;
    }
    recovery_drop_headerless(r);
    recovery_check_durable_index(r);
    if (r->report.corrupt) {
        recovery_find_end(r);
        r->report.clean = false;
        r->marker_valid = false;
    }
}
