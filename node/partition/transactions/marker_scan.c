#include "node/partition/transactions/marker_scan.h"

#include "node/storage/recovery/hole.h"
#include "node/storage/segment/walker.h"
#include "proto/error.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { STEP_BYTES = 16 << 20 };

/* ---- transactions ---- */

struct cut_transaction *marker_scan_add(struct marker_scan *s, int64_t producer_id, int16_t epoch,
                                        int64_t first_offset)
{
    struct cut_transaction *t = id_map_find(&s->transactions, (uint64_t)producer_id + 1);
    if (t != NULL)
        return t;
    t = memory_alloc(sizeof *t);
    *t = (struct cut_transaction){producer_id, epoch, first_offset, INT64_MAX, MAYBE_ENDED, false};
    id_map_add(&s->transactions, (uint64_t)producer_id + 1, t);
    s->undecided++;
    return t;
}

static void note_before(struct marker_scan *s, struct cut_transaction *t, const struct batch_header *header)
{
    if (t != NULL && batch_is_marker(header)) {
        id_map_remove(&s->transactions, (uint64_t)t->producer_id + 1);
        s->undecided--;
        free(t);
    } else if (batch_is_transactional(header) && !batch_is_marker(header)) {
        marker_scan_add(s, header->producer_id, header->producer_epoch, header->base_offset);
    }
}

static void note_after(struct marker_scan *s, struct cut_transaction *t, const struct batch_header *header,
                       const unsigned char *batch)
{
    struct marker marker;
    t->next_offset = min_i64(t->next_offset, header->base_offset);
    if (batch_is_marker(header) && marker_decode(batch, header->size, &marker) == 0) {
        if (marker.first_offset >= 0)
            t->next_offset = marker.first_offset;
        t->end = t->next_offset < s->hole_offset ? ENDED_LATER : ENDED_IN_HOLE;
    } else if (!batch_is_transactional(header)) {
        t->end = ENDED_IN_HOLE;
    }
    s->undecided -= t->end != MAYBE_ENDED;
}

static void note_time(struct marker_scan *s, const struct batch_header *header, bool is_before)
{
    if (!batch_is_served(header) || header->record_count == 0 || s->has_next_record)
        return;
    if (is_before)
        s->previous_ms = max_i64(header->max_timestamp_ms, 0);
    else
        s->next_ms = max_i64(header->base_timestamp_ms, 0);
    s->has_next_record = !is_before;
}

static void note_batch(struct marker_scan *s, const struct batch_header *header, const unsigned char *batch)
{
    const bool is_before = header->base_offset < s->hole_offset;
    if (header->producer_id >= 0 && header->base_offset >= s->from_offset) {
        struct cut_transaction *t = id_map_find(&s->transactions, (uint64_t)header->producer_id + 1);
        if (is_before)
            note_before(s, t, header);
        else if (t != NULL && t->end == MAYBE_ENDED)
            note_after(s, t, header, batch);
    }
    note_time(s, header, is_before);
    s->is_done = s->has_next_record && s->undecided == 0;
}

/* ---- the unfinished patch ---- */

void marker_scan_add_patch(struct marker_scan *s, const unsigned char *batches, size_t size)
{
    struct batch_header header;
    for (size_t at = 0; at < size && batch_header_decode(batches + at, size - at, size - at, &header) == 0;
         at += header.size) {
        s->patch_offsets = max_i64(s->patch_offsets, s->hole_offset - header.base_offset);
        if (header.base_offset < s->hole_offset)
            bytes_append(&s->patch, &header, sizeof header);
    }
}

/* A batch before the hole needs only its header. */
static void note_patch(struct marker_scan *s)
{
    for (size_t at = 0; at < s->patch.size; at += sizeof(struct batch_header))
        note_batch(s, (const void *)(s->patch.data + at), NULL);
    bytes_clear(&s->patch);
}

/* The patch takes the place of whatever the files have at its offsets. */
static void note_stored(struct marker_scan *s, const struct batch_header *header, const unsigned char *batch)
{
    const bool is_before_patch = header->base_offset < s->hole_offset - s->patch_offsets;
    if (!is_before_patch)
        note_patch(s);
    if (is_before_patch || header->base_offset >= s->hole_offset)
        note_batch(s, header, batch);
}

/* ---- files ---- */

static void add_segment(void *data, const char *name)
{
    uint64_t base_index;
    if (format_segment_name_parse(name, ".log", &base_index))
        bytes_append(data, &base_index, sizeof base_index);
}

static int compare_indexes(const void *left, const void *right)
{
    const uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

static size_t segment_count(const struct marker_scan *s)
{
    return s->segments.size / sizeof(uint64_t);
}

static uint64_t base_index_of(const struct marker_scan *s, size_t segment)
{
    return ((const uint64_t *)(const void *)s->segments.data)[segment];
}

static int list_segments(struct marker_scan *s)
{
    int status = env_dir_list(s->env, s->directory, add_segment, &s->segments);
    if (status != 0)
        bytes_clear(&s->segments);
    if (segment_count(s) > 0)
        qsort(s->segments.data, segment_count(s), sizeof(uint64_t), compare_indexes);
    while (s->segment + 1 < segment_count(s) && base_index_of(s, s->segment + 1) <= s->from_index)
        s->segment++;
    return status == ERR_NOT_FOUND ? 0 : status;
}

/* The index file may be lost, so the first batch supplies the segment's offset. */
static void begin_segment(struct marker_scan *s, struct env_file *file)
{
    unsigned char bytes[BATCH_HEADER_SIZE];
    struct batch_header header;
    s->at.index = base_index_of(s, s->segment);
    if (env_file_read(file, bytes, sizeof bytes, 0) == sizeof bytes &&
        batch_header_decode(bytes, sizeof bytes, BATCH_MAX_SIZE, &header) == 0 && header.base_offset >= 0 &&
        header.base_offset < INT64_MAX / 2)
        s->at.offset = header.base_offset;
}

static void pass_hole(struct marker_scan *s, struct env_file *file, uint64_t size)
{
    const struct hole_search search = {
        .file = file, .max_batch_bytes = BATCH_MAX_SIZE, .limit = {size, LOG_HOLE_UNKNOWN, -1}};
    struct hole_span span = {.from = s->at};
    hole_find_end(&search, &span);
    s->at = span.to;
    /* The hole reaches over all intact batches whose indexes are unknown, and those have transactions too. */
    if (span.island.position != 0)
        s->at = (struct log_position){.position = span.island.position,
                                      .index = span.island.least_index,
                                      .offset = span.island.offset,
                                      .term = span.island.term};
    if (s->at.position <= span.from.position)
        s->at.position = size;
}

static void scan_file(struct marker_scan *s, struct env_file *file, uint64_t size)
{
    const uint64_t end = s->at.position + STEP_BYTES;
    struct batch_header header;
    const unsigned char *batch;
    struct walker w;
    int result = 0;
    if (s->at.position == 0)
        begin_segment(s, file);
    walker_init(&w, file, &s->at, size, BATCH_MAX_SIZE, true);
    while (!s->is_done && w.at.position < end && (result = walker_next(&w, &header, &batch)) == 1)
        note_stored(s, &header, batch);
    s->at = w.at;
    walker_close(&w);
    if (result < 0)
        pass_hole(s, file, size);
}

int marker_scan_step(struct marker_scan *s)
{
    char path[FORMAT_PATH_MAX];
    struct env_file *file;
    uint64_t size = 0;
    int status = segment_count(s) == 0 ? list_segments(s) : 0;
    if (status != 0)
        return status;
    if (s->segment == segment_count(s)) {
        note_patch(s);
        s->is_done = true;
        return 0;
    }

    status = segment_open_batches(s->env, s->directory, base_index_of(s, s->segment), false, path, &file);
    if (status == 0) {
        if ((status = env_file_size(file, &size)) == 0)
            scan_file(s, file, size);
        env_file_close(s->env, file);
    }
    if (status != 0 && status != ERR_NOT_FOUND && status != ERR_IO)
        return status;
    if (s->at.position >= size) {
        s->segment++;
        s->at = (struct log_position){.offset = max_i64(s->at.offset, 0)};
    }
    return 0;
}

void marker_scan_close(struct marker_scan *s)
{
    size_t cursor = 0;
    for (struct cut_transaction *t; (t = id_map_next(&s->transactions, &cursor)) != NULL;)
        free(t);
    id_map_close(&s->transactions);
    bytes_close(&s->segments);
    bytes_close(&s->patch);
    free(s->directory);
    *s = (struct marker_scan){0};
}
