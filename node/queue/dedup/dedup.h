/* Duplicate detection on one replica of a queue log, for one kind of id. It owns the replicated ids
 * (recent_ids.h) and their index (id_index.h). On the leader, it compares the ids of each append with them,
 * and writes the id entries and the chunk entries.
 *
 * A router sends the messages of all its publishers in one sequence of batches, so a batch that waits delays
 * them all. Such a wait lasts for one search or one Raft commit. Any longer obstacle, such as an open
 * transaction, is a verdict on the single record. */
#ifndef QUEUE_DEDUP_DEDUP_H
#define QUEUE_DEDUP_DEDUP_H

#include "node/queue/dedup/id_check.h"
#include "node/queue/dedup/id_index.h"
#include "node/queue/stream/screening.h"

enum { DEDUP_SWEEP_MS = 10000 }; /* The interval at which a log without appends checks for expired ids. */

struct dedup_owner {
    void *data;
    struct dedup *const *kinds; /* The log's detection for each kind, or NULL. It outlives them. */
    /* Returns the log's window: 0 if it has none, or INT64_MAX while no id may expire. */
    int64_t (*window_ms)(void *data, enum id_kind kind);
    /* Reports dropped duplicates on the leader, each by the offset of its original. */
    void (*dropped)(void *data, const int64_t *originals, size_t count);
};

struct dedup *dedup_create(struct queue_log *log, enum id_kind kind, struct logger *logger,
                           struct dedup_owner owner);
void dedup_destroy(struct dedup *d); /* It must not lead, and all checks must be closed. */

/* ---- on every replica: these work like the functions of struct queue_log_listener ---- */

int dedup_apply_entry(struct dedup *d, uint64_t index, const void *entry, size_t size);
void dedup_apply_batch(struct dedup *d, uint64_t index, const struct batch_header *header, const void *batch);
void dedup_snapshot(const struct dedup *d, struct bytes *out);
int dedup_restore(struct dedup *d, const void *state, size_t size);
void dedup_add_kept(const struct dedup *d, struct kept_entries *kept);
void dedup_set_leading(struct dedup *d, bool leads);

/* ---- on the leader ---- */

/* The ids (message_dedup_id) of a batch, with the earlier ones that equal them. All fields are private. */
struct dedup_check {
    struct id_search search;
    struct bytes has_id; /* A byte for each record. It is empty if the batch is unreadable. */
    struct bytes nonces; /* A uint64_t for each id: what the log would remember of its record. */
    int64_t end_offset;  /* The search has considered the ids below this offset. */
};
/* Fills in a zeroed check for a router's uncompressed batch, whose first records may have fingerprints.
 * Returns true if it is complete. Otherwise `cb` reports that later, unless the check is closed first. */
bool dedup_check_start(struct dedup *d, struct dedup_check *check, const struct slice *batch,
                       const uint64_t *fingerprints, size_t fingerprint_count,
                       void (*cb)(struct id_search *search));
/* Works like dedup_check_start for `count` digests without a batch. Such a check serves only dedup_find. */
bool dedup_search_start(struct dedup *d, struct dedup_check *check, const unsigned char *digests,
                        size_t count, void (*cb)(struct id_search *search));
void dedup_check_close(struct dedup_check *check); /* It may still be zeroed. */

/* Screens the batch of a complete check. Returns one of these:
 *   0                      All its ids are new.
 *   ERR_QUEUE_FULL         The screening, which was empty, has the verdicts.
 *   ERR_QUEUE_LOADING      The outcome of an original is not known yet. The router sends the batch again.
 *   ERR_INVALID_ARGUMENT   The batch is compressed, or its ids do not fit into one entry. */
int dedup_admit(struct dedup *d, int64_t window_ms, const struct batch_header *header,
                const struct dedup_check *check, struct screening *s);
/* Reports the final verdicts of a check, so that the owner learns of their duplicates. */
void dedup_note_verdicts(struct dedup *d, const struct dedup_check *check, const struct screening *s);
/* Implements `admit_key` of struct queue_log_listener. With `compares_content`, a repetition with another
 * fingerprint fails with ERR_ID_REUSED. */
int dedup_admit_key(struct dedup *d, int64_t window_ms, bool compares_content, struct produce_req *req,
                    const struct batch_header *header, const struct slice *batch);
/* Returns the id entry that must precede the batch that was just admitted, or NULL if that has no ids. */
const struct bytes *dedup_entry(const struct dedup *d);
/* Reports that this batch has been proposed. */
void dedup_proposed(struct dedup *d, int64_t base_offset);

/* Looks up one id of a complete check, and sets the digest of `id`. Returns 1 and the rest of `id` if it is
 * committed and within the window, 0 if it is not, or ERR_QUEUE_LOADING if that is not known now. */
int dedup_find(const struct dedup *d, int64_t window_ms, const struct dedup_check *check, size_t position,
               struct recent_id *id);
/* Proposes new locations, whose offsets count from 0, and sets their times. Returns 0, ERR_LIMIT_REACHED or
 * the log's error. */
int dedup_add_locations(struct dedup *d, int64_t window_ms, struct id_ring *locations);
/* Returns true while the id is proposed, and not applied yet. */
bool dedup_is_proposed(const struct dedup *d, const unsigned char *digest);

#endif
