#include "node/queue/dedup/recent_ids.h"

#include "proto/error.h"
#include "proto/marker.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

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
    bytes_close(&ids->chunks);
    bytes_init(&ids->chunks);
    ids->first_chunk = ids->secret = 0;
}

/* ---- chunks ---- */

static size_t chunk_count(const struct recent_ids *ids)
{
    return ids->chunks.size / sizeof(struct id_chunk);
}

static struct id_chunk *chunks_of(const struct recent_ids *ids)
{
    return (struct id_chunk *)ids->chunks.data;
}

const struct id_chunk *recent_ids_chunk(const struct recent_ids *ids, uint64_t number)
{
    return number - ids->first_chunk < chunk_count(ids) ? &chunks_of(ids)[number - ids->first_chunk] : NULL;
}

static int compare_offset(const void *key, const void *item)
{
    const struct id_chunk *c = item;
    return (*(const int64_t *)key >= c->end_offset) - (*(const int64_t *)key < c->first_offset);
}

const struct id_chunk *recent_ids_chunk_at(const struct recent_ids *ids, int64_t offset)
{
    size_t count = chunk_count(ids);
    return count > 0 ? bsearch(&offset, chunks_of(ids), count, sizeof(struct id_chunk), compare_offset)
                     : NULL;
}

uint64_t recent_ids_next_chunk(const struct recent_ids *ids)
{
    return ids->first_chunk + chunk_count(ids);
}

int64_t recent_ids_sealed_end(const struct recent_ids *ids)
{
    return chunk_count(ids) > 0 ? chunks_of(ids)[chunk_count(ids) - 1].end_offset : 0;
}

static void expire_chunks(struct recent_ids *ids, int64_t expired_ms)
{
    size_t count = 0;
    while (count < chunk_count(ids) && chunks_of(ids)[count].latest_ms <= expired_ms)
        count++;
    if (count == 0)
        return;
    ids->chunks.size -= count * sizeof(struct id_chunk);
    memmove(ids->chunks.data, chunks_of(ids) + count, ids->chunks.size);
    ids->first_chunk = ids->chunks.size > 0 ? ids->first_chunk + count : 0;
}

static void truncate_chunks(struct recent_ids *ids, int64_t offset)
{
    struct id_chunk *chunks = chunks_of(ids);
    for (size_t i = chunk_count(ids); i-- > 0 && chunks[i].end_offset > offset;) {
        chunks[i].end_offset = offset;
        chunks[i].first_offset = min_i64(chunks[i].first_offset, offset);
    }
}

void chunk_entry_begin(const struct chunk_entry *head, struct bytes *out)
{
    bytes_put_u8(out, BATCH_STATE_KEPT);
    bytes_put_u8(out, (uint8_t)head->kind);
    bytes_put_u8(out, head->is_copy);
    bytes_put_u64(out, head->number);
    bytes_put_u64(out, head->secret);
    bytes_put_u64(out, head->tag);
}

int chunk_entry_decode(const void *entry, size_t size, struct chunk_entry *head, struct id_ring *ids)
{
    struct reader r;
    reader_init(&r, entry, size);
    if (reader_u8(&r) != BATCH_STATE_KEPT)
        return ERR_CORRUPT;
    head->kind = reader_u8(&r);
    head->is_copy = reader_u8(&r) != 0;
    head->number = reader_u64(&r);
    head->secret = reader_u64(&r);
    head->tag = reader_u64(&r);
    if (ids != NULL)
        id_ring_decode(ids, &r);
    return r.failed || head->number > INT64_MAX ? ERR_CORRUPT : 0;
}

/* The earlier chunks, and some of these ids, may have expired since the entry was proposed. */
static int add_chunk(struct recent_ids *ids, const struct chunk_entry *head, const struct id_ring *sealed,
                     struct id_chunk c)
{
    uint32_t count = id_ring_count(sealed);
    if (chunk_count(ids) == 0) {
        ids->first_chunk = head->number;
        ids->secret = head->secret;
    }
    if (count == 0 || head->number != recent_ids_next_chunk(ids) ||
        __builtin_add_overflow(id_ring_at(sealed, count - 1)->offset, 1, &c.end_offset))
        return ERR_CORRUPT;
    c.first_offset = id_ring_at(sealed, 0)->offset;
    count = id_ring_count_below(&ids->stored, c.end_offset);
    for (uint32_t i = 0; i < count; i++)
        c.latest_ms = max_i64(c.latest_ms, id_ring_at(&ids->stored, i)->time_ms);
    id_ring_drop_oldest(&ids->stored, count);
    bytes_append(&ids->chunks, &c, sizeof c);
    return 0;
}

static int apply_chunk_entry(struct recent_ids *ids, uint64_t index, const void *entry, size_t size)
{
    struct chunk_entry head;
    struct id_ring sealed = {0};
    int status = chunk_entry_decode(entry, size, &head, &sealed);
    const struct id_chunk *known = status == 0 ? recent_ids_chunk(ids, head.number) : NULL;
    if (status == 0 && !head.is_copy)
        status = add_chunk(ids, &head, &sealed, (struct id_chunk){index, head.tag, .size = (uint32_t)size});
    else if (known != NULL && known->tag == head.tag)
        chunks_of(ids)[head.number - ids->first_chunk].index = index;
    id_ring_clear(&sealed);
    return status;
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
    for (size_t i = 0; i < chunk_count(ids); i++)
        chunks_of(ids)[i].latest_ms = min_i64(chunks_of(ids)[i].latest_ms, latest_ms);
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

uint32_t recent_ids_count_decided(const struct recent_ids *ids)
{
    const struct undecided_ids *oldest = (const struct undecided_ids *)ids->undecided.data;
    return ids->undecided.size > 0 ? id_ring_count_below(&ids->stored, oldest->first)
                                   : id_ring_count(&ids->stored);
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

enum id_kind recent_ids_kind_of(const void *entry, size_t size)
{
    const unsigned char *at = entry;
    bool has_ids = size > 1 && (at[0] == BATCH_STATE_IDS || at[0] == BATCH_STATE_KEPT);
    return has_ids && at[1] < ID_KINDS ? at[1] : ID_KINDS;
}

void recent_ids_encode_entry(enum id_kind kind, int64_t expired_ms, int64_t latest_ms,
                             const struct id_ring *announced, struct bytes *out)
{
    bytes_put_u8(out, BATCH_STATE_IDS);
    bytes_put_u8(out, (uint8_t)kind);
    bytes_put_u64(out, (uint64_t)expired_ms);
    bytes_put_u64(out, (uint64_t)latest_ms);
    id_ring_encode(announced, id_ring_count(announced), out);
}

/* The only replica of a partition may have lost entries that its snapshot covers. */
static void truncate_ids(struct recent_ids *ids, int64_t offset)
{
    id_ring_truncate(&ids->stored, offset);
    truncate_chunks(ids, offset);
}

static void store_announced(struct recent_ids *ids, int64_t first, int64_t end)
{
    id_ring_truncate(&ids->announced, end - first);
    id_ring_push_batch(&ids->stored, &ids->announced, first);
    note_times(ids, &ids->announced);
}

static int store_locations(struct recent_ids *ids, uint64_t index)
{
    int64_t end;
    if (__builtin_mul_overflow(index + 1, LOCATIONS_PER_ENTRY_MAX, &end))
        return ERR_CORRUPT;
    truncate_ids(ids, end - LOCATIONS_PER_ENTRY_MAX);
    store_announced(ids, end - LOCATIONS_PER_ENTRY_MAX, end);
    discard_announced(ids);
    return 0;
}

int recent_ids_apply_entry(struct recent_ids *ids, uint64_t index, const void *entry, size_t size)
{
    struct reader r;
    reader_init(&r, entry, size);
    if (reader_u8(&r) != BATCH_STATE_IDS)
        return apply_chunk_entry(ids, index, entry, size);
    enum id_kind kind = reader_u8(&r);
    int64_t expired_ms = (int64_t)reader_u64(&r);
    int64_t latest_ms = (int64_t)reader_u64(&r);
    id_ring_decode(&ids->announced, &r);
    if (r.failed || reader_left(&r) > 0 || kind != ids->kind || latest_ms <= 0)
        return ERR_CORRUPT;
    ids->announced_index = id_ring_count(&ids->announced) > 0 ? index : 0;
    id_ring_drop_oldest(&ids->stored, id_ring_count_until(&ids->stored, expired_ms, UINT32_MAX));
    expire_chunks(ids, expired_ms);
    limit_times(ids, latest_ms);
    return id_kind_is_location(kind) ? store_locations(ids, index) : 0;
}

/* Another leader's barrier would have the index after an id entry whose batch was lost. */
void recent_ids_apply_batch(struct recent_ids *ids, uint64_t index, const struct batch_header *header,
                            const void *batch)
{
    struct marker marker;
    truncate_ids(ids, header->base_offset);
    if (batch_is_marker(header) && marker_decode(batch, header->size, &marker) == 0)
        recent_ids_decide(ids, marker.producer_id, marker.commits);
    if (ids->announced_index == 0)
        return;
    if (index == ids->announced_index + 1) {
        const struct undecided_ids stored = {header->producer_id, header->producer_epoch, header->base_offset,
                                             batch_next_offset(header)};
        store_announced(ids, stored.first, stored.end);
        if (batch_is_transactional(header))
            bytes_append(&ids->undecided, &stored, sizeof stored);
    }
    discard_announced(ids);
}

/* ---- snapshots ---- */

static void encode_chunks(const struct recent_ids *ids, struct bytes *out)
{
    bytes_put_u64(out, ids->first_chunk);
    bytes_put_u64(out, chunk_count(ids) > 0 ? ids->secret : 0);
    bytes_put_u32(out, (uint32_t)chunk_count(ids));
    for (size_t i = 0; i < chunk_count(ids); i++) {
        const struct id_chunk *c = &chunks_of(ids)[i];
        bytes_put_u64(out, c->index);
        bytes_put_u64(out, c->tag);
        bytes_put_u64(out, (uint64_t)c->first_offset);
        bytes_put_u64(out, (uint64_t)c->end_offset);
        bytes_put_u64(out, (uint64_t)c->latest_ms);
        bytes_put_u32(out, c->size);
    }
}

static void decode_chunks(struct recent_ids *ids, struct reader *r)
{
    ids->first_chunk = reader_u64(r);
    ids->secret = reader_u64(r);
    r->failed |= ids->first_chunk > INT64_MAX;
    for (uint32_t count = reader_u32(r); count > 0 && !r->failed; count--) {
        struct id_chunk *c = (struct id_chunk *)bytes_extend(&ids->chunks, sizeof *c);
        c->index = reader_u64(r);
        c->tag = reader_u64(r);
        c->first_offset = (int64_t)reader_u64(r);
        c->end_offset = (int64_t)reader_u64(r);
        c->latest_ms = (int64_t)reader_u64(r);
        c->size = reader_u32(r);
        ids->latest_ms = max_i64(ids->latest_ms, c->latest_ms);
    }
}

void recent_ids_snapshot(const struct recent_ids *ids, struct bytes *out)
{
    const struct undecided_ids *batches = (const struct undecided_ids *)ids->undecided.data;
    if (id_ring_count(&ids->stored) == 0 && ids->announced_index == 0 && ids->undecided.size == 0 &&
        ids->chunks.size == 0)
        return;
    id_ring_encode(&ids->stored, id_ring_count(&ids->stored), out);
    id_ring_encode(&ids->announced, id_ring_count(&ids->announced), out);
    bytes_put_u64(out, ids->announced_index);
    encode_chunks(ids, out);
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
    decode_chunks(ids, &r);
    while (!r.failed && reader_left(&r) > 0) {
        struct undecided_ids *batch = (struct undecided_ids *)bytes_extend(&ids->undecided, sizeof *batch);
        batch->producer_id = (int64_t)reader_u64(&r);
        batch->producer_epoch = (int16_t)reader_u16(&r);
        batch->first = (int64_t)reader_u64(&r);
        batch->end = (int64_t)reader_u64(&r);
    }
    return r.failed ? ERR_CORRUPT : 0;
}
