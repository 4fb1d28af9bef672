/* Each id has a sequence number, which selects its slot modulo the capacity. A hash bucket is a chain from
 * its newest id to older ones, as in the match finder of DEFLATE (RFC 1951, section 4), and a link is a
 * sequence number plus 1. A chain ends where it leaves the ring, so expiry only advances the ring's start. */
#include "node/queue/dedup/id_ring.h"

#include "node/env/env.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum {
    CAPACITY_MIN = 16,
    UNKEYED_CAPACITY_MAX = 64, /* A chain of this length does no harm. */
    ENCODED_ID_MIN = ID_DIGEST_SIZE + 3,
};

void id_ring_clear(struct id_ring *r)
{
    free(r->items);
    free(r->buckets);
    *r = (struct id_ring){.env = r->env};
}

static struct recent_id *slot_of(const struct id_ring *r, uint32_t sequence)
{
    return &r->items[sequence & (r->capacity - 1)];
}

/* A client can compute digests, so a secret multiplier keeps it from filling one bucket (multiply-shift
 * hashing, Dietzfelbinger et al. 1997). */
static uint32_t *bucket_of(const struct id_ring *r, const unsigned char *digest)
{
    return &r->buckets[load_be64(digest) * (r->multiplier | 1) >> (64 - __builtin_ctz(r->capacity))];
}

struct recent_id *id_ring_at(const struct id_ring *r, uint32_t position)
{
    return slot_of(r, r->first + position);
}

const struct recent_id *id_ring_find(const struct id_ring *r, const unsigned char *digest)
{
    for (uint32_t link = r->capacity > 0 ? *bucket_of(r, digest) : 0; link > r->first;) {
        const struct recent_id *id = slot_of(r, link - 1);
        if (memcmp(id->digest, digest, ID_DIGEST_SIZE) == 0)
            return id;
        link = id->older;
    }
    return NULL;
}

uint32_t id_ring_count_below(const struct id_ring *r, int64_t offset)
{
    uint32_t low = 0, high = id_ring_count(r);
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (id_ring_at(r, middle)->offset < offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint32_t id_ring_count_until(const struct id_ring *r, int64_t time_ms, uint32_t limit)
{
    uint32_t count = 0;
    while (count < limit && count < id_ring_count(r) && id_ring_at(r, count)->time_ms <= time_ms)
        count++;
    return count;
}

/* ---- changes ---- */

static void link_id(struct id_ring *r, struct recent_id id)
{
    uint32_t *bucket = bucket_of(r, id.digest);
    id.older = *bucket;
    *slot_of(r, r->end) = id;
    *bucket = ++r->end;
}

/* Chooses the lowest capacity for `count` ids, and restarts the sequence numbers. */
static void resize(struct id_ring *r, uint32_t count)
{
    struct id_ring resized = {.env = r->env, .multiplier = r->multiplier, .capacity = CAPACITY_MIN};
    while (resized.capacity < count)
        resized.capacity *= 2;
    resized.items = memory_alloc(resized.capacity * sizeof *r->items);
    resized.buckets = memory_zalloc(resized.capacity * sizeof *r->buckets);
    if (r->multiplier == 0 && resized.capacity > UNKEYED_CAPACITY_MAX && r->env != NULL)
        env_random_bytes(r->env, &resized.multiplier, sizeof resized.multiplier);
    for (uint32_t i = 0; i < id_ring_count(r); i++)
        link_id(&resized, *id_ring_at(r, i));
    id_ring_clear(r);
    *r = resized;
}

void id_ring_push(struct id_ring *r, struct recent_id id)
{
    if (id_ring_count(r) == r->capacity || r->end == UINT32_MAX)
        resize(r, id_ring_count(r) + 1);
    link_id(r, id);
}

void id_ring_push_batch(struct id_ring *r, const struct id_ring *batch, int64_t base_offset)
{
    for (uint32_t i = 0; i < id_ring_count(batch); i++) {
        struct recent_id id = *id_ring_at(batch, i);
        id.offset += base_offset;
        id_ring_push(r, id);
    }
}

void id_ring_drop_oldest(struct id_ring *r, uint32_t count)
{
    r->first += count;
    if (id_ring_count(r) == 0)
        id_ring_clear(r);
    else if (r->capacity > CAPACITY_MIN && id_ring_count(r) < r->capacity / 8)
        resize(r, 2 * id_ring_count(r));
}

void id_ring_truncate(struct id_ring *r, int64_t offset)
{
    while (id_ring_count(r) > 0 && slot_of(r, r->end - 1)->offset >= offset) {
        const struct recent_id *id = slot_of(r, --r->end);
        *bucket_of(r, id->digest) = id->older;
    }
}

/* ---- encoding (docs/reference/disk-format.md) ---- */

void id_ring_encode(const struct id_ring *r, uint32_t count, struct bytes *out)
{
    struct recent_id previous = {.offset = -1};
    bytes_put_u32(out, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct recent_id *id = id_ring_at(r, i);
        unsigned char *at = bytes_extend(out, ID_DIGEST_SIZE + 3 * VARINT_MAX_SIZE);
        memcpy(at, id->digest, ID_DIGEST_SIZE);
        at = varint_store(at + ID_DIGEST_SIZE, id->offset - previous.offset);
        at = varint_store(at, id->time_ms - previous.time_ms);
        at = varint_store(at, (int64_t)id->nonce);
        out->size = (size_t)(at - out->data);
        previous = *id;
    }
}

void id_ring_decode(struct id_ring *r, struct reader *in)
{
    struct recent_id id = {.offset = -1};
    uint32_t count = reader_u32(in);
    id_ring_clear(r);
    in->failed |= count > reader_left(in) / ENCODED_ID_MIN;
    if (in->failed || count == 0)
        return;
    resize(r, count);
    for (; count > 0; count--) {
        const unsigned char *digest = reader_bytes(in, ID_DIGEST_SIZE);
        int64_t distance = reader_varint(in), later_ms = reader_varint(in);
        id.nonce = (uint64_t)reader_varint(in);
        in->failed |= distance < 1 || __builtin_add_overflow(id.offset, distance, &id.offset) ||
                      __builtin_add_overflow(id.time_ms, later_ms, &id.time_ms) || id.time_ms < 0;
        if (in->failed)
            return;
        memcpy(id.digest, digest, ID_DIGEST_SIZE);
        link_id(r, id);
    }
}
