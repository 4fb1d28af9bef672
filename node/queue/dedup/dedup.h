/* The leader's side of duplicate detection, for queues and topics alike. It compares the ids
 * (message_dedup_id) of each append with the replicated ones (recent_ids.h), and writes the id entries.
 *
 * A router sends the messages of all its publishers in one sequence of batches, so a batch that waits delays
 * them all. Such a wait lasts for one commit or for DEDUP_UNDECIDED_WAIT_MS. Any longer obstacle is a verdict
 * on the single record. */
#ifndef QUEUE_DEDUP_DEDUP_H
#define QUEUE_DEDUP_DEDUP_H

#include "node/queue/dedup/recent_ids.h"
#include "node/queue/log/queue_log.h"
#include "node/queue/screening.h"

enum {
    DEDUP_IDS_MAX = 1 << 20,
    DEDUP_UNDECIDED_WAIT_MS = 250, /* From the append of a transaction's id. Most commits take less. */
    DEDUP_SWEEP_MS = 10000,        /* The interval at which a log without appends checks for expired ids. */
};

/* Returns the log's window: 0 if it has none, or INT64_MAX while no id may expire. */
typedef int64_t dedup_window_fn(void *data);

/* Creates the state for one term as the leader. `ids` is the replica's, and must outlive it. */
struct dedup *dedup_create(struct queue_log *log, const struct recent_ids *ids, dedup_window_fn *window_ms,
                           void *data);
void dedup_destroy(struct dedup *d);

/* Screens a router's uncompressed batch. Returns one of these:
 *   0                      All its ids are new.
 *   ERR_QUEUE_FULL         The screening, which was empty, has the verdicts.
 *   ERR_QUEUE_LOADING      The outcome of an original is not known yet. The router sends the batch again.
 *   ERR_INVALID_ARGUMENT   The batch is compressed, or its ids do not fit into one entry. */
int dedup_admit(struct dedup *d, int64_t window_ms, const struct slice *batch, struct screening *s);
/* Returns the id entry that must precede the batch that was just admitted, or NULL if that has no ids. */
const struct bytes *dedup_entry(const struct dedup *d);
/* Reports that this batch has been proposed. */
void dedup_proposed(struct dedup *d, int64_t base_offset);
/* Reports that the batches below `end_offset` have been applied. */
void dedup_applied(struct dedup *d, int64_t end_offset);

#endif
