/* Encodes the entries that take the place of lost ones. They use the same indexes and offsets, so the entries
 * after them stay valid. The markers get the first offsets, because each must precede the next transaction of
 * its producer, which may begin in the hole. */
#include "node/consensus/raft_group_internal.h"
#include "proto/marker.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

struct encoder {
    struct bytes *out;
    uint64_t index, term;
    int64_t offset;
};

static void put_control(struct encoder *e, enum batch_control_type type, const void *payload, size_t size)
{
    batch_control_encode(e->out, &(struct batch_control){.type = type,
                                                         .index = e->index++,
                                                         .term = e->term,
                                                         .next_offset = e->offset,
                                                         .payload = payload,
                                                         .payload_size = size});
}

static void put_barrier(struct encoder *e)
{
    static const unsigned char payload[8]; /* As in libraft's own. */
    put_control(e, BATCH_CONTROL_BARRIER, payload, sizeof payload);
}

static void put_markers(struct encoder *e, const struct marker *markers, size_t count)
{
    for (size_t i = 0; i < count; i++, e->index++) {
        size_t start = e->out->size;
        marker_encode(e->out, &markers[i]);
        batch_stamp(e->out->data + start, e->offset++, (int32_t)e->term);
    }
}

/* Zeros in the gap make the replacement as large as the hole, which saves a copy of the segment. */
static void put_gap(struct encoder *e, uint64_t end_index, int64_t end_offset, uint64_t size)
{
    const size_t least = BATCH_GAP_SIZE - BATCH_HEADER_SIZE - BATCH_CONTROL_BODY_SIZE;
    size_t padding = size > BATCH_GAP_SIZE ? (size_t)size - BATCH_GAP_SIZE : 0;
    unsigned char *payload = memory_zalloc(least + padding);
    store_be64(payload, end_index);
    store_be64(payload + 8, (uint64_t)end_offset);
    put_control(e, BATCH_CONTROL_GAP, payload, least + padding);
    free(payload);
    e->index = end_index;
    e->offset = end_offset;
}

static uint64_t markers_size(const struct marker *markers, size_t count)
{
    struct bytes encoded = {0};
    put_markers(&(struct encoder){.out = &encoded}, markers, count);
    uint64_t size = encoded.size;
    bytes_close(&encoded);
    return size;
}

static void encode_applied(struct encoder *e, const struct raft_group *g, const struct log_hole *hole,
                           const struct lost_entries *lost, const struct marker *markers, size_t count)
{
    uint64_t room = hole->end_index == lost->end_index && hole->end_position > hole->first_position
                        ? hole->end_position - hole->first_position
                        : 0;
    room -= min_u64(room, markers_size(markers, count));
    const uint64_t term = e->term;
    e->term = hole->previous_term != 0 ? hole->previous_term : term;
    put_markers(e, markers, count);
    e->term = term;
    if (e->index < lost->end_index)
        put_gap(e, lost->end_index, lost->end_offset,
                room <= g->consensus->options.max_batch_bytes ? room : 0);
}

/* The empty state entries come first, because a tied state entry before the hole must not take effect. */
static void encode_unapplied(struct encoder *e, const struct raft_group *g, const struct log_hole *hole,
                             struct lost_entries *lost, const struct marker *markers, size_t count)
{
    const uint64_t term = e->term;
    const bool has_skip = lost->end_offset - (int64_t)count > e->offset;
    uint64_t previous_term = hole->previous_term;
    if (e->index == FIRST_INDEX) {
        struct slice voters = configuration_encode_voters(g->members.assumed.ids, g->members.assumed.count);
        e->term = previous_term = BOOTSTRAP_TERM;
        put_control(e, BATCH_CONTROL_CHANGE, voters.data, voters.size);
        slice_unref(&voters);
        e->term = term;
    }
    const uint64_t needed = (uint64_t)has_skip + count;
    if (term != previous_term && previous_term != 0 &&
        (e->index + needed < lost->end_index || hole->end_index == LOG_HOLE_UNKNOWN))
        put_barrier(e);
    while (e->index + needed < lost->end_index)
        put_control(e, BATCH_CONTROL_STATE, NULL, 0);
    put_markers(e, markers, count);
    if (has_skip)
        batch_skip_encode(bytes_extend(e->out, BATCH_HEADER_SIZE), e->offset, lost->end_offset,
                          (int32_t)term);
}

void replacement_encode(const struct raft_group *g, const struct log_hole *hole, struct lost_entries *lost,
                        uint64_t term, const struct bytes *markers, struct bytes *out)
{
    struct encoder e = {out, lost->first_index, term, lost->first_offset};
    const struct marker *first = (const struct marker *)markers->data;
    const uint64_t offsets = (uint64_t)(lost->end_offset - lost->first_offset);
    size_t count = (size_t)min_u64(markers->size / sizeof *first, offsets);
    /* The other offsets need an entry too, and so does a new term. */
    uint64_t others = (uint64_t)(count < offsets) + (term != hole->previous_term && hole->previous_term != 0);
    if (hole->end_index == LOG_HOLE_UNKNOWN && lost->end_offset == hole->end_offset)
        lost->end_index = max_u64(lost->end_index, lost->first_index + count + others);
    uint64_t entries = lost->end_index - lost->first_index;
    if (count + others > entries)
        count = (size_t)(entries - min_u64(entries, max_u64(others, 1)));
    if (lost->is_applied)
        encode_applied(&e, g, hole, lost, first, count);
    else
        encode_unapplied(&e, g, hole, lost, first, count);
}
