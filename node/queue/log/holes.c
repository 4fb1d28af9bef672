#include "node/queue/log/holes.h"

#include "node/queue/log/batch_walk.h"

bool holes_are_possible(const struct stable_read *read)
{
    struct batch_walk walk = {.slices = read->slices, .count = read->count};
    struct batch_header header;
    int64_t end = read->offset;
    for (struct slice batch; batch_walk_next(&walk, &header, &batch); end = batch_next_offset(&header))
        if (header.base_offset > end || batch_is_thinned(&header) || batch_is_transactional(&header))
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
static void add_hole(struct bytes *slices, int64_t first, int64_t end)
{
    while (first < end) {
        int32_t length = end - first < INT32_MAX ? (int32_t)(end - first) : INT32_MAX;
        unsigned char batch[BATCH_HEADER_SIZE];
        batch_seal(batch, &(struct batch_header){.base_offset = first,
                                                 .size = sizeof batch,
                                                 .last_offset_delta = length - 1,
                                                 .producer_id = -1});
        add_slice(slices, slice_copy(batch, sizeof batch));
        first += length;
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
        add_hole(&slices, filled_end, header.base_offset);
        add_slice(&slices, slice_ref(batch));
        filled_end = end;
    }
    add_hole(&slices, filled_end, end);
    *count = (unsigned)(slices.size / sizeof(struct slice));
    return (struct slice *)(void *)slices.data;
}
