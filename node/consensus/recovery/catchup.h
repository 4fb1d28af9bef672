/* A follower that has fallen behind its leader's in-memory tail gets the missing range as whole batches from
 * the leader's files, verified, before the core sees the InstallSnapshot (G8): for the core, the install is
 * then mere metadata. */
#ifndef CONSENSUS_RECOVERY_CATCHUP_H
#define CONSENSUS_RECOVERY_CATCHUP_H

#include "node/consensus/consensus_internal.h"

/* Entries that a catch-up has appended to the log and that libraft does not know yet. They were never
 * acknowledged, so they are not loaded after a restart. Mirrors a record in the journal. */
struct fetched_suffix {
    uint64_t from_index; /* 0: there are none */
    uint64_t prev_term;  /* of the entry before from_index */
    uint64_t sequence;   /* the record's journal position */
};

struct catchup {
    struct queue node; /* in consensus.catchups_waiting, or in consensus.catchups while a request is out */
    struct throttle_req permit; /* from before a request until its chunk is durable */
    int spare_replicas;         /* in-sync replicas beyond a majority, when it was last queued */
    bool waits_for_record;      /* that what it fetches is fetched */
    struct raft_group *group;
    struct message install; /* the newest one; delivered at the end */
    uint32_t from;
    uint64_t correlation;
    uint64_t next;                 /* index to ask for */
    uint64_t bytes;                /* fetched so far */
    struct env_timer timer;        /* the next step, or the response's deadline */
    struct catchup_append *append; /* being made durable; outlives an abort */
};

/* Starts or updates a catch-up if the message is an InstallSnapshot whose entries must be fetched first, and
 * then moves the snapshot out of it. Returns true if libraft must not receive the message. */
bool catchup_intercept(struct raft_group *g, struct message *message);
/* Both have no effect unless a catch-up is running. */
void catchup_abort(struct raft_group *g, const char *why);
void catchup_peer_lost(struct raft_group *g, uint32_t node_id);
void catchup_journal_durable(struct raft_group *g);
/* Clears the fetched suffix, because libraft now accounts for every entry in the log. */
void catchup_adopt_suffix(struct raft_group *g);
void catchup_receive_request(struct consensus *c, uint32_t from, const struct frame *frame);
void catchup_receive_answer(struct consensus *c, uint32_t from, const struct frame *frame);

/* Cuts whole, verified batches into log entries that continue at `first_index` and `next_offset` (-1: not
 * checked). Returns the number of entries in `*entries` (to be freed; the slices have references), or
 * ERR_CORRUPT. */
int catchup_parse(const struct slice *bytes, uint64_t first_index, int64_t next_offset,
                  uint32_t max_batch_bytes, struct log_entry **entries);

#endif
