/* Inspects segment and index files. */
#include "node/storage/inspect/inspect_internal.h"
#include "node/storage/recovery/recovery.h"
#include "node/storage/segment/index_file.h"
#include "node/storage/segment/walker.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* The contents of a segment's index file. */
struct index_content {
    bool present; /* True if the header is valid. */
    bool final;   /* True if it has a checkpoint too. */
    uint64_t valid_bytes;
    struct segment_header header;
    struct log_position end;
    struct segment_fingerprint fingerprint;
    unsigned n;
    struct log_position *entries;
};

static bool add_record(void *data, const struct index_record *record, uint64_t end)
{
    struct index_content *ix = data;

    (void)end;
    ix->valid_bytes += FORMAT_INDEX_RECORD_SIZE;
    if (record->kind == INDEX_CHECKPOINT) {
        ix->final = true;
        ix->end = record->at;
        ix->fingerprint = record->fingerprint;
    } else if (record->kind == INDEX_ENTRY) {
        if ((ix->n & (ix->n + 1)) == 0)
            ix->entries = memory_realloc(ix->entries, 2 * (ix->n + 1) * sizeof(*ix->entries));
        ix->entries[ix->n++] = record->at;
    }
    return true;
}

static int index_file_read(struct inspect *in, const char *path, struct index_content *ix)
{
    struct index_file file;
    int status = index_file_open(&file, in->env, path);

    *ix = (struct index_content){.present = status == 0, .valid_bytes = FORMAT_INDEX_HEADER_SIZE};
    if (ix->present) {
        ix->header = file.header;
        status = index_file_each(&file, 0, add_record, ix);
        env_file_close(in->env, file.file);
    }
    if (status == ERR_CORRUPT || (status == 0 && ix->valid_bytes != file.size))
        inspect_problem(in, INSPECT_NOTE, path, 0,
                        "the index is corrupt; the node will rebuild or skip the invalid part");
    return status == ERR_NOT_FOUND || status == ERR_CORRUPT ? 0 : status;
}

int inspect_index(struct inspect *in, const char *path)
{
    struct index_content ix;
    int status = index_file_read(in, path, &ix);

    for (unsigned i = 0; i < ix.n && in->callbacks->index_entry != NULL; i++) {
        const struct log_position *p = &ix.entries[i];
        struct inspect_index_entry entry = {path,      p->position, p->index,
                                            p->offset, p->term,     p->max_timestamp_ms};
        in->callbacks->index_entry(in->data, &entry);
    }
    free(ix.entries);
    return status != 0 ? inspect_failed(in, status, path) : 0;
}

/* ---- scanning the batches ---- */

struct segment_walk {
    struct inspect *in;
    struct inspect_segment segment;
    struct env_file *file;
    struct index_content index;
    unsigned next_entry;
    struct inspect_chain *chain;
};

static void show_records(struct inspect *in, const struct inspect_batch *batch)
{
    struct batch_reader reader;
    struct record record;
    int result = batch_reader_init(&reader, batch->bytes, batch->header.size, INSPECT_UNCOMPRESSED_MAX);

    while (result == 0 && (result = batch_reader_next(&reader, &record)) == 1) {
        in->callbacks->record(in->data, batch, &record);
        result = 0;
    }
    if (result < 0)
        inspect_problem(in, INSPECT_CORRUPTION, batch->segment->path, batch->position,
                        "the batch's records cannot be read: %s", error_text(result));
    batch_reader_close(&reader);
}

void inspect_show_batch(struct inspect *in, const struct inspect_segment *segment,
                        const struct log_position *at, uint64_t term, const struct batch_header *header,
                        const unsigned char *bytes)
{
    struct inspect_batch batch = {.segment = segment,
                                  .position = at->position,
                                  .index = at->index,
                                  .term = term,
                                  .header = *header,
                                  .crc_ok = true,
                                  .is_control = batch_is_control(header),
                                  .bytes = bytes};

    if (batch.is_control)
        (void)batch_control_decode(bytes, header->size, &batch.control);
    if (in->callbacks->batch != NULL)
        in->callbacks->batch(in->data, &batch);
    if (in->callbacks->record != NULL && !batch.is_control)
        show_records(in, &batch);
}

static void count_batch(struct inspect_summary *summary, const struct batch_header *header)
{
    summary->batches++;
    summary->bytes += header->size;
    if (batch_is_control(header))
        summary->control_batches++;
    else if (header->record_count > 0)
        summary->records += (uint64_t)header->record_count;
}

/* Checks that the index entries up to `at` match the actual batch positions, because the node trusts a
 * finalized index. */
static void walk_check_entry(struct segment_walk *s, const struct log_position *at)
{
    const struct log_position *entry;

    while (s->next_entry < s->index.n &&
           (entry = &s->index.entries[s->next_entry])->position <= at->position) {
        if (memcmp(entry, at, sizeof(*at)) != 0)
            inspect_problem(s->in, INSPECT_CORRUPTION, s->segment.path, entry->position,
                            "the index points here for entry %" PRIu64 ", but the segment does not match",
                            entry->index);
        s->next_entry++;
    }
}

/* Checks the batch against the index's fingerprint. Another partition's file, or an older copy of this one,
 * could pass all other checks. */
static void walk_check_fingerprint(struct segment_walk *s, const struct log_position *at,
                                   const struct batch_header *header)
{
    if (s->index.final && format_fingerprint_mismatch(&s->index.fingerprint, at->position, header->crc))
        inspect_problem(s->in, INSPECT_CORRUPTION, s->segment.path, at->position,
                        "entry %" PRIu64 " is intact, but does not match the index: the file belongs to "
                        "another partition or is an older copy",
                        at->index);
}

static int walk_batches(struct segment_walk *s, struct log_position *at)
{
    struct batch_header header;
    const unsigned char *bytes;
    struct walker w;
    int result;

    walker_init(&w, s->file, at, s->segment.file_size, INSPECT_BATCH_MAX, true);
    for (;;) {
        *at = w.at;
        walk_check_entry(s, at);
        result = walker_next(&w, &header, &bytes);
        if (result != 1)
            break;
        walk_check_fingerprint(s, at, &header);
        count_batch(s->in->summary, &header);
        inspect_show_batch(s->in, &s->segment, at, w.at.term, &header, bytes);
    }
    walker_close(&w);
    return result == ERR_CORRUPT ? 0 : result;
}

/* ---- data after the last valid batch ---- */

/* Reports the invalid batch, if its header can be decoded. */
static void show_bad_batch(struct segment_walk *s, const struct log_position *at)
{
    unsigned char head[BATCH_HEADER_SIZE];
    struct inspect_batch batch = {
        .segment = &s->segment, .position = at->position, .index = at->index, .term = at->term};

    if (s->in->callbacks->batch == NULL ||
        env_file_read(s->file, head, sizeof(head), at->position) != (ssize_t)sizeof(head) ||
        batch_header_decode(head, sizeof(head), INSPECT_BATCH_MAX, &batch.header) != 0 ||
        at->position + batch.header.size > s->segment.file_size)
        return;
    unsigned char *bytes = memory_alloc(batch.header.size);
    if (env_file_read(s->file, bytes, batch.header.size, at->position) == (ssize_t)batch.header.size) {
        batch.bytes = bytes;
        batch.crc_ok = batch_crc_ok(bytes, &batch.header);
        batch.is_control = batch_is_control(&batch.header);
        s->in->callbacks->batch(s->in->data, &batch);
    }
    free(bytes);
}

static int check_end(struct segment_walk *s, const struct log_position *at)
{
    struct inspect *in = s->in;
    const char *path = s->segment.path;
    struct recovery_tail tail;
    int status = recovery_tail_inspect(s->file, at, INSPECT_BATCH_MAX, &tail);

    if (status != 0)
        return status;
    bool covered = s->index.final && s->index.end.position > at->position;
    if (tail.garbage == 0 && !covered)
        return 0;
    show_bad_batch(s, at);
    if (!s->chain->last || covered || tail.has_distant_batch || at->index <= s->chain->recorded_durable_index)
        inspect_problem(in, INSPECT_CORRUPTION, path, at->position,
                        "entry %" PRIu64 " (offset %" PRId64 ") is corrupt: %s", at->index, at->offset,
                        tail.has_distant_batch ? "valid batches follow it"
                        : covered              ? "the index records it as complete"
                        : !s->chain->last      ? "another segment follows"
                                               : "the journal records it as synced");
    else
        inspect_problem(in, INSPECT_NOTE, path, at->position,
                        "%" PRIu64 " bytes of an unfinished write, which the node will discard",
                        tail.garbage);
    return 0;
}

/* ---- one segment ---- */

static void derive_begin(struct segment_walk *s, struct log_position *at)
{
    unsigned char head[BATCH_HEADER_SIZE];
    struct batch_header header;

    if (env_file_read(s->file, head, sizeof(head), 0) == (ssize_t)sizeof(head) &&
        batch_header_decode(head, sizeof(head), INSPECT_BATCH_MAX, &header) == 0)
        at->offset = header.base_offset;
    else if (at->index > 1)
        s->segment.base_offset = -1;
}

static void segment_find_begin(struct segment_walk *s, struct log_position *at)
{
    const struct inspect_chain *chain = s->chain;
    bool usable = s->index.present && s->index.header.base_index == s->segment.base_index;

    *at = (struct log_position){.index = s->segment.base_index, .max_timestamp_ms = -1};
    if (chain->known) {
        at->offset = chain->at.offset;
        at->term = chain->at.term;
    } else if (usable) {
        at->offset = s->index.header.base_offset;
        at->term = s->index.header.previous_term;
    } else {
        derive_begin(s, at);
    }
    if (chain->known && usable &&
        (s->index.header.base_offset != at->offset || s->index.header.previous_term != at->term))
        inspect_problem(s->in, INSPECT_NOTE, s->segment.path, 0,
                        "the index belongs to another segment; the node will rebuild it");
    if (s->segment.base_offset == 0)
        s->segment.base_offset = at->offset;
    s->segment.previous_term = at->term;
    s->segment.has_index = usable;
    s->segment.index_final = usable && s->index.final;
}

static int segment_walk_file(struct segment_walk *s)
{
    struct log_position at;
    int status = env_file_size(s->file, &s->segment.file_size);

    if (status != 0)
        return status;
    segment_find_begin(s, &at);
    s->in->summary->segments++;
    if (s->in->callbacks->segment != NULL)
        s->in->callbacks->segment(s->in->data, &s->segment);
    status = walk_batches(s, &at);
    /* A replay writes only to the newest segment. The index cannot be checked without the skipped batches. */
    while (status == 0 && s->chain->last &&
           inspect_skip_wal_range(s->chain->replica, s->segment.base_index, &at)) {
        s->next_entry = s->index.n;
        status = walk_batches(s, &at);
    }
    if (status == 0)
        status = check_end(s, &at);
    s->chain->at = at;
    s->chain->known = true;
    return status;
}

int inspect_segment(struct inspect *in, const char *directory, uint64_t base_index,
                    struct inspect_chain *chain)
{
    char path[FORMAT_PATH_MAX];
    struct segment_walk s = {
        .in = in,
        .chain = chain,
        .segment = {.path = path, .raft_group_id = chain->raft_group_id, .base_index = base_index}};

    bool is_swapping = base_index == chain->swap.base_index;
    if (is_swapping)
        swap_path(path, directory, &chain->swap);
    else
        format_segment_path(path, directory, base_index, ".idx");
    int status = index_file_read(in, path, &s.index);
    if (status == 0)
        status = segment_open_batches(in->env, directory, base_index, is_swapping, path, &s.file);
    if (status == 0) {
        status = segment_walk_file(&s);
        env_file_close(in->env, s.file);
    }
    free(s.index.entries);
    return status != 0 ? inspect_failed(in, status, path) : 0;
}
