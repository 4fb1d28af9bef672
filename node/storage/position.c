/* Validates a batch against a log position and advances the position. */
#include "node/storage/position.h"
#include "proto/error.h"

static void position_move(struct log_position *at, const struct batch_header *header)
{
    at->position += header->size;
    at->index++;
    at->digest = (at->digest ^ header->crc) * UINT64_C(0x100000001b3); /* As in FNV-1a. */
}

static int position_advance_control(struct log_position *at, const unsigned char *data,
                                    const struct batch_header *header)
{
    struct batch_control control;
    struct batch_gap gap;

    if (batch_control_decode(data, header->size, &control) != 0 || control.index != at->index ||
        control.term < at->term || control.next_offset != at->offset)
        return ERR_CORRUPT;
    at->term = control.term;
    position_move(at, header);
    if (control.type == BATCH_CONTROL_GAP && batch_gap_decode(data, header->size, &gap)) {
        at->index = gap.end_index;
        at->offset = gap.end_offset;
    }
    return LOG_POSITION_ADVANCED;
}

static int position_advance_data(struct log_position *at, const struct batch_header *header)
{
    if (header->base_offset != at->offset || header->last_offset_delta < 0 || header->leader_epoch < 0)
        return ERR_CORRUPT;
    if (at->term == 0)
        at->term = (uint64_t)header->leader_epoch;
    if (header->leader_epoch != (int32_t)at->term)
        return ERR_CORRUPT;
    at->offset = batch_next_offset(header);
    if (header->record_count > 0 && header->max_timestamp_ms > at->max_timestamp_ms)
        at->max_timestamp_ms = header->max_timestamp_ms;
    position_move(at, header);
    return LOG_POSITION_ADVANCED;
}

int log_position_advance(struct log_position *at, const unsigned char *data, size_t available,
                         size_t max_batch_bytes, bool check_crc, struct batch_header *header)
{
    if (available < BATCH_HEADER_SIZE) {
        header->size = BATCH_HEADER_SIZE;
        return LOG_POSITION_NEED_MORE;
    }
    if (batch_header_decode(data, available, max_batch_bytes, header) != 0)
        return ERR_CORRUPT;
    bool is_control = batch_is_control(header);
    if ((check_crc || is_control) && available < header->size)
        return LOG_POSITION_NEED_MORE;
    if (check_crc && !batch_crc_ok(data, header))
        return ERR_CORRUPT;
    return is_control ? position_advance_control(at, data, header) : position_advance_data(at, header);
}
