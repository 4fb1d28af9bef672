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

/* Returns the log's window: 0 if it has none, or INT64_MAX while no id may expire. */
typedef int64_t dedup_window_fn(void *data, enum id_kind kind);

struct dedup *dedup_create(struct queue_log *log, enum id_kind kind, struct logger *logger,
                           dedup_window_fn *window_ms, void *data);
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
    struct bytes nonces; /* A uint64_t for each id: that of its own record. */
    int64_t end_offset;  /* The search has considered the ids below this offset. */
};
/* Fills in a zeroed check for a router's uncompressed batch. Returns true if it is complete. Otherwise `cb`
 * reports that later, unless the check is closed first. */
bool dedup_check_start(struct dedup *d, struct dedup_check *check, const struct slice *batch,
                       void (*cb)(struct id_search *search));
void dedup_check_close(struct dedup_check *check); /* It may still be zeroed. */

/* Screens the batch of a complete check. Returns one of these:
 *   0                      All its ids are new.
 *   ERR_QUEUE_FULL         The screening, which was empty, has the verdicts.
 *   ERR_QUEUE_LOADING      The outcome of an original is not known yet. The router sends the batch again.
 *   ERR_INVALID_ARGUMENT   The batch is compressed, or its ids do not fit into one entry. */
int dedup_admit(struct dedup *d, int64_t window_ms, const struct batch_header *header,
                const struct dedup_check *check, struct screening *s);
/* Implements `admit_key` of struct queue_log_listener. */
int dedup_admit_key(struct dedup *d, int64_t window_ms, struct produce_req *req,
                    const struct batch_header *header, const struct slice *batch);
/* Returns the id entry that must precede the batch that was just admitted, or NULL if that has no ids. */
const struct bytes *dedup_entry(const struct dedup *d);
/* Reports that this batch has been proposed. */
void dedup_proposed(struct dedup *d, int64_t base_offset);

#endif
