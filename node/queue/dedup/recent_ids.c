#include "node/queue/dedup/recent_ids.h"

#include "proto/error.h"
#include "proto/marker.h"
#include "proto/util/minmax.h"

static void discard_announced(struct recent_ids *ids)
{
    id_ring_clear(&ids->announced);
    ids->announced_index = 0;
}

void recent_ids_clear(struct recent_ids *ids)
{
    id_ring_clear(&ids->stored);
    ids->latest_ms = 0;
    discard_announced(ids);
    bytes_close(&ids->undecided);
    bytes_init(&ids->undecided);
}

/* ---- times ---- */

static void note_times(struct recent_ids *ids, const struct id_ring *added)
{
    for (uint32_t i = 0; i < id_ring_count(added); i++)
        ids->latest_ms = max_i64(ids->latest_ms, id_ring_at(added, i)->time_ms);
}

/* An operator can set the cluster time back. Ids expire in log order, so one in the future would keep all
 * later ones. */
static void limit_times(struct recent_ids *ids, int64_t latest_ms)
{
    if (ids->latest_ms <= latest_ms)
        return;
    ids->latest_ms = latest_ms;
    for (uint32_t i = 0; i < id_ring_count(&ids->stored); i++) {
        struct recent_id *id = id_ring_at(&ids->stored, i);
        id->time_ms = min_i64(id->time_ms, latest_ms);
    }
}

/* ---- transactions ---- */

const struct undecided_ids *recent_ids_find_undecided(const struct recent_ids *ids, int64_t offset)
{
    const struct undecided_ids *batches = (const struct undecided_ids *)ids->undecided.data;
    for (size_t i = 0; i < ids->undecided.size / sizeof *batches; i++)
        if (batches[i].first <= offset && offset < batches[i].end)
            return &batches[i];
    return NULL;
}

static void abort_batch(struct id_ring *stored, const struct undecided_ids *batch)
{
    uint32_t end = id_ring_count_below(stored, batch->end);
    for (uint32_t i = id_ring_count_below(stored, batch->first); i < end; i++)
        id_ring_at(stored, i)->time_ms = 0;
}

void recent_ids_decide(struct recent_ids *ids, int64_t producer_id, bool commits)
{
    struct undecided_ids *batches = (struct undecided_ids *)ids->undecided.data;
    size_t kept = 0;
    for (size_t i = 0; i < ids->undecided.size / sizeof *batches; i++) {
        if (batches[i].producer_id != producer_id)
            batches[kept++] = batches[i];
        else if (!commits)
            abort_batch(&ids->stored, &batches[i]);
    }
    ids->undecided.size = kept * sizeof *batches;
}

/* ---- entries ---- */

void recent_ids_encode_entry(int64_t expired_ms, int64_t latest_ms, const struct id_ring *announced,
                             struct bytes *out)
{
    bytes_put_u8(out, ID_ENTRY_FORMAT);
    bytes_put_u64(out, (uint64_t)expired_ms);
    bytes_put_u64(out, (uint64_t)latest_ms);
    id_ring_encode(announced, out);
}

int recent_ids_apply_entry(struct recent_ids *ids, uint64_t index, const void *entry, size_t size)
{
    struct reader r;
    reader_init(&r, entry, size);
    uint8_t format = reader_u8(&r);
    int64_t expired_ms = (int64_t)reader_u64(&r);
    int64_t latest_ms = (int64_t)reader_u64(&r);
    id_ring_decode(&ids->announced, &r);
    if (r.failed || reader_left(&r) > 0 || format != ID_ENTRY_FORMAT || latest_ms <= 0)
        return ERR_CORRUPT;
    ids->announced_index = id_ring_count(&ids->announced) > 0 ? index : 0;
    id_ring_drop_oldest(&ids->stored, id_ring_count_until(&ids->stored, expired_ms, UINT32_MAX));
    limit_times(ids, latest_ms);
    return 0;
}

static void store_announced(struct recent_ids *ids, const struct batch_header *header)
{
    const struct undecided_ids batch = {header->producer_id, header->producer_epoch, header->base_offset,
                                        batch_next_offset(header)};
    id_ring_truncate(&ids->announced, batch.end - batch.first);
    id_ring_push_batch(&ids->stored, &ids->announced, batch.first);
    note_times(ids, &ids->announced);
    if (batch_is_transactional(header))
        bytes_append(&ids->undecided, &batch, sizeof batch);
}

/* Another leader's barrier would have the index after an id entry whose batch was lost. */
void recent_ids_apply_batch(struct recent_ids *ids, uint64_t index, const struct batch_header *header,
                            const void *batch)
{
    struct marker marker;
    /* The only replica of a partition may have lost batches that its snapshot covers. */
    id_ring_truncate(&ids->stored, header->base_offset);
    if (batch_is_marker(header) && marker_decode(batch, header->size, &marker) == 0)
        recent_ids_decide(ids, marker.producer_id, marker.commits);
    if (ids->announced_index == 0)
        return;
    if (index == ids->announced_index + 1)
        store_announced(ids, header);
    discard_announced(ids);
}

/* ---- snapshots ---- */

void recent_ids_snapshot(const struct recent_ids *ids, struct bytes *out)
{
    const struct undecided_ids *batches = (const struct undecided_ids *)ids->undecided.data;
    if (id_ring_count(&ids->stored) == 0 && ids->announced_index == 0 && ids->undecided.size == 0)
        return;
    id_ring_encode(&ids->stored, out);
    id_ring_encode(&ids->announced, out);
    bytes_put_u64(out, ids->announced_index);
    for (size_t i = 0; i < ids->undecided.size / sizeof *batches; i++) {
        bytes_put_u64(out, (uint64_t)batches[i].producer_id);
        bytes_put_u16(out, (uint16_t)batches[i].producer_epoch);
        bytes_put_u64(out, (uint64_t)batches[i].first);
        bytes_put_u64(out, (uint64_t)batches[i].end);
    }
}

int recent_ids_restore(struct recent_ids *ids, const void *state, size_t size)
{
    struct reader r;
    recent_ids_clear(ids);
    if (size == 0)
        return 0;
    reader_init(&r, state, size);
    id_ring_decode(&ids->stored, &r);
    note_times(ids, &ids->stored);
    id_ring_decode(&ids->announced, &r);
    ids->announced_index = reader_u64(&r);
    while (!r.failed && reader_left(&r) > 0) {
        struct undecided_ids *batch = (struct undecided_ids *)bytes_extend(&ids->undecided, sizeof *batch);
        batch->producer_id = (int64_t)reader_u64(&r);
        batch->producer_epoch = (int16_t)reader_u16(&r);
        batch->first = (int64_t)reader_u64(&r);
        batch->end = (int64_t)reader_u64(&r);
    }
    return r.failed ? ERR_CORRUPT : 0;
}
