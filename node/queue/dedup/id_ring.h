/* A queue of message ids in the order of their offsets, with a hash index. An id needs 44 bytes of the ring's
 * capacity, and about 15 when it is encoded, or 23 with a nonce. */
#ifndef QUEUE_DEDUP_ID_RING_H
#define QUEUE_DEDUP_ID_RING_H

#include "node/queue/dedup/idempotency_key.h"
#include "proto/bytes.h"

struct recent_id {
    unsigned char digest[ID_DIGEST_SIZE];
    uint32_t older;  /* Private. */
    int64_t time_ms; /* The start of its window, or 0 if its transaction has aborted. */
    int64_t offset;
    uint64_t nonce; /* By its enum id_kind: its record's message_id_nonce or fingerprint, or a location. */
};

/* A zeroed ring is empty. */
struct id_ring {
    struct env *env; /* Supplies the index's secret. It may be NULL if the ring is never searched. */

    /* Private. */
    struct recent_id *items;
    uint32_t *buckets;
    uint64_t multiplier;
    uint32_t capacity, first, end;
};

void id_ring_clear(struct id_ring *r); /* Frees the memory. */
static inline uint32_t id_ring_count(const struct id_ring *r)
{
    return r->end - r->first;
}
/* Position 0 is the oldest id. The results of these two are valid until the ring changes. */
struct recent_id *id_ring_at(const struct id_ring *r, uint32_t position);
/* Returns the newest id with that digest, or NULL. */
const struct recent_id *id_ring_find(const struct id_ring *r, const unsigned char *digest);
uint32_t id_ring_count_below(const struct id_ring *r, int64_t offset);
/* Counts the oldest ids up to the first one with a time after `time_ms`, but at most `limit`. */
uint32_t id_ring_count_until(const struct id_ring *r, int64_t time_ms, uint32_t limit);

/* The id's offset must be above all others. */
void id_ring_push(struct id_ring *r, struct recent_id id);
/* Pushes the ids of a batch, whose offsets are relative to `base_offset`. */
void id_ring_push_batch(struct id_ring *r, const struct id_ring *batch, int64_t base_offset);
void id_ring_drop_oldest(struct id_ring *r, uint32_t count);
/* Drops the ids from `offset` on. */
void id_ring_truncate(struct id_ring *r, int64_t offset);

/* Encodes the `count` oldest ids. */
void id_ring_encode(const struct id_ring *r, uint32_t count, struct bytes *out);
/* Replaces the ids. Malformed input fails the reader. */
void id_ring_decode(struct id_ring *r, struct reader *in);

#endif
