/* The replicated state of duplicate detection: the ids that a queue log has accepted within their window
 * (decision 36). The leader (dedup.h) announces the ids of a batch in an *id entry*, a state entry at the
 * index before the batch. Every replica applies it, and keeps the result in its snapshot.
 *
 * Only the newest ids stay in memory. A *chunk entry* seals the oldest of them as an immutable *chunk*. The
 * log keeps that entry until the chunk expires, and the snapshot has only its position (decision 36).
 *
 * This module reads no message, clock or setting, and receives no report of a removal. An id therefore ends
 * only when an id entry expires it, or when its transaction aborts. */
#ifndef QUEUE_DEDUP_RECENT_IDS_H
#define QUEUE_DEDUP_RECENT_IDS_H

#include "node/queue/dedup/id_ring.h"
#include "proto/batch.h"

/* Each kind has its own state and window. The values are stored, and the last three need FEATURE_LEVEL_1_1.
 */
enum id_kind {
    ID_OF_MESSAGE = 0,
    ID_OF_REQUEST = 1, /* An idempotency key. */
    ID_OF_JOB = 2,     /* One with KEY_OF_JOB. */
    /* The locations of such keys in other partitions. They have no batch, so their entry stores them. In
     * place of offsets they get numbers, which follow from the entry's index. */
    ID_OF_REQUEST_LOCATION = 3,
    ID_OF_JOB_LOCATION = 4,
    ID_KINDS
};

static inline bool id_kind_is_location(enum id_kind kind)
{
    return kind >= ID_OF_REQUEST_LOCATION;
}

static inline enum id_kind id_kind_of_locations(enum id_kind key_kind)
{
    return key_kind == ID_OF_JOB ? ID_OF_JOB_LOCATION : ID_OF_REQUEST_LOCATION;
}

enum { ID_CHUNK_IDS = 16384, LOCATIONS_PER_ENTRY_MAX = 1024 };

struct id_chunk {
    uint64_t index; /* That of its newest entry. */
    uint64_t tag;   /* Random, so it differs between two histories of a log. */
    int64_t first_offset, end_offset;
    int64_t latest_ms; /* A later time of one of its ids counts as this one. */
    uint32_t size;     /* Of its entry, in bytes. */
};

/* A committed batch with ids whose transaction is open. */
struct undecided_ids {
    int64_t producer_id;
    int16_t producer_epoch;
    int64_t first, end; /* Its offsets. */
};

/* It starts out zeroed. An owner that searches it sets `kind` and `stored.env`. */
struct recent_ids {
    /* Read-only. */
    enum id_kind kind;
    struct id_ring stored; /* The ids after the last chunk. */
    int64_t latest_ms;     /* No id has a later time. */
    struct bytes chunks;   /* Of struct id_chunk, with consecutive numbers and rising offsets. */
    uint64_t first_chunk;  /* A number. The numbers restart whenever no chunk is left. */
    uint64_t secret;       /* Random, and drawn again at such a restart. */

    /* Private. */
    struct id_ring announced; /* Those of the last id entry, until the next batch. */
    uint64_t announced_index;
    struct bytes undecided; /* Of struct undecided_ids. */
};

void recent_ids_clear(struct recent_ids *ids); /* Frees the memory. */

/* These return the chunk with that number or offset, or NULL. It is valid until the state changes. */
const struct id_chunk *recent_ids_chunk(const struct recent_ids *ids, uint64_t number);
const struct id_chunk *recent_ids_chunk_at(const struct recent_ids *ids, int64_t offset);
uint64_t recent_ids_next_chunk(const struct recent_ids *ids); /* Returns the number after the last one. */
int64_t recent_ids_sealed_end(const struct recent_ids *ids);  /* Returns the last chunk's end offset, or 0. */
/* Counts the stored ids before the first one of an open transaction. */
uint32_t recent_ids_count_decided(const struct recent_ids *ids);

enum { CHUNK_ENTRY_IS_COPY_AT = 2 };
/* Returns the kind of an id entry or a chunk entry, and ID_KINDS for any other state entry. */
enum id_kind recent_ids_kind_of(const void *entry, size_t size);

/* The fields of a chunk entry before its ids. */
struct chunk_entry {
    enum id_kind kind;
    bool is_copy; /* The entry only changes the `index` of a chunk, if that still exists. */
    uint64_t number, secret, tag;
};
void chunk_entry_begin(const struct chunk_entry *head, struct bytes *out); /* id_ring_encode completes it. */
/* `ids` may be NULL. Returns 0 or ERR_CORRUPT. */
int chunk_entry_decode(const void *entry, size_t size, struct chunk_entry *head, struct id_ring *ids);

/* Appends an id entry. It expires the oldest ids with a time up to `expired_ms`, and lowers all times to at
 * most `latest_ms`, which is positive. It adds `announced`, whose offsets are positions in a batch, only if a
 * batch is applied at the next index. */
void recent_ids_encode_entry(enum id_kind kind, int64_t expired_ms, int64_t latest_ms,
                             const struct id_ring *announced, struct bytes *out);
/* Applies an id entry or a chunk entry. Returns 0 or ERR_CORRUPT. */
int recent_ids_apply_entry(struct recent_ids *ids, uint64_t index, const void *entry, size_t size);
/* Applies any data batch or marker, unless the ids are locations. `batch` has `header->size` bytes. */
void recent_ids_apply_batch(struct recent_ids *ids, uint64_t index, const struct batch_header *header,
                            const void *batch);
/* Has the effect of a marker. */
void recent_ids_decide(struct recent_ids *ids, int64_t producer_id, bool commits);
/* Returns the batch of the id at `offset` if its transaction is open, or else NULL. */
const struct undecided_ids *recent_ids_find_undecided(const struct recent_ids *ids, int64_t offset);

/* Appends nothing for the empty state. */
void recent_ids_snapshot(const struct recent_ids *ids, struct bytes *out);
/* Replaces the state. Returns 0 or ERR_CORRUPT. */
int recent_ids_restore(struct recent_ids *ids, const void *state, size_t size);

#endif
