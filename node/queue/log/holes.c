#include "node/queue/log/holes.h"

#include "node/queue/log/batch_walk.h"
#include "proto/util/minmax.h"

/* An erasure removes the records below the log start offset from a batch that spans it. */
static bool lacks_records(const struct stable_read *read, const struct batch_header *header)
{
    const int64_t end = batch_next_offset(header);
    return batch_is_thinned(header) && offset_set_skip(read->skips, header->base_offset) < end &&
           header->record_count < end - max_i64(header->base_offset, read->start_offset);
}

bool holes_are_possible(const struct stable_read *read)
{
    struct batch_walk walk = {.slices = read->slices, .count = read->count};
    struct batch_header header;
    int64_t end = read->offset;
    for (struct slice batch; batch_walk_next(&walk, &header, &batch); end = batch_next_offset(&header))
        if (header.base_offset > offset_set_skip(read->skips, end) || lacks_records(read, &header) ||
            batch_is_transactional(&header))
            return true;
    return false;
}

static bool has_messages(const struct stable_read *read, const struct batch_header *header)
{
    return header->record_count > 0 && !batch_is_marker(header) &&
           !(batch_is_transactional(header) && read->is_aborted(read->data, header));
}

static void add_slice(struct bytes *slices, struct slice slice)
{
    bytes_append(slices, &slice, sizeof slice);
}

/* A batch spans fewer than 2^31 offsets, so a longer hole takes several. */
static void add_hole(struct bytes *slices, const struct offset_set *skips, int64_t first, int64_t end)
{
    while (first < end) {
        unsigned char batch[BATCH_HEADER_SIZE];
        const struct offset_run skip = offset_set_within(skips, first, end);
        int64_t next = skip.first == first ? skip.end : min_i64(skip.first, first + INT32_MAX);
        (skip.first == first ? batch_skip_encode : batch_empty_encode)(batch, first, next, 0);
        add_slice(slices, slice_copy(batch, sizeof batch));
        first = next;
    }
}

struct slice *holes_fill(const struct stable_read *read, unsigned *count)
{
    struct batch_walk walk = {.slices = read->slices, .count = read->count};
    struct batch_header header;
    struct bytes slices = {0};
    int64_t filled_end = read->offset, end = read->offset;
    for (struct slice batch; batch_walk_next(&walk, &header, &batch);) {
        end = batch_next_offset(&header);
        if (!has_messages(read, &header))
            continue;
        add_hole(&slices, read->skips, filled_end, header.base_offset);
        add_slice(&slices, slice_ref(batch));
        filled_end = end;
    }
    add_hole(&slices, read->skips, filled_end, end);
    *count = (unsigned)(slices.size / sizeof(struct slice));
    return (struct slice *)(void *)slices.data;
}
