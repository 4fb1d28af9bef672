/* Consensus: every partition replica is one libraft instance over our own raft_io, with the guards that make
 * libraft 0.15 safe and live (guards.c; Ongaro's thesis, "Consensus: Bridging Theory and Practice", chapters
 * 3, 4 and 9).
 *
 * This object owns what the Raft groups of a node share: ticks, the hold-until-durable rule for hard state,
 * fast election, catch-up, and the leaders of all Raft groups in the cluster. Its messages travel through the
 * RPC layer (rpc/rpc.h), where it registers its handlers.
 *
 * It does not know topics, clients or offsets' meaning: groups are numbers, entries are record batches. */
#ifndef CONSENSUS_CONSENSUS_H
#define CONSENSUS_CONSENSUS_H

#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/env/env.h"
#include "node/rpc/rpc.h"
#include "node/storage/data_dir.h"
#include "node/storage/journal/journal.h"
#include "node/storage/log/log.h"

struct consensus;
struct raft_group;
struct throttle;

/* Switches for the simulator only: each guard can be turned off to prove that the simulator catches what it
 * prevents. */
enum consensus_guard {
    GUARD_ACK_CAP = 1 << 0,         /* G1 */
    GUARD_OWN_TERM_COMMIT = 1 << 1, /* G2 */
    GUARD_TERM_HOLD = 1 << 2,       /* G3 */
    GUARD_TICK_GATE = 1 << 3,       /* G4 */
    GUARD_RELEASE_STEP = 1 << 4,    /* G5 */
    GUARD_BACKOFF_HINT = 1 << 5,    /* G6 */
    GUARD_ONE_VOTE = 1 << 6,        /* G7 */
    GUARD_INSTALL = 1 << 7,         /* G8 */
    GUARD_CONFIGURATION = 1 << 8,   /* G9 */
    GUARD_PREVOTE_TERM = 1 << 9,    /* G11, first half */
    GUARD_SINGLE_VOTER = 1 << 10,   /* G11, second half */
    GUARD_RETRY_AT_ONCE = 1 << 11,  /* G12 */
    GUARD_HOLD_UNTIL_DURABLE = 1 << 12,
    GUARD_LOG_START = 1 << 13, /* G13 */
    GUARD_ALL = (1 << 14) - 1
};

struct consensus_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct flusher *flusher;
    struct throttle *throttle; /* limits catch-up, and is given the latency of appends */
    struct journal *journal; /* opened by the owner, whose durable callback calls consensus_journal_durable */
    struct rpc *rpc;         /* must stay open until consensus_close has been called */
    uint32_t node_id;
    uint64_t heartbeat_ms;             /* default 100 */
    uint64_t election_timeout_ms;      /* default 500: between 1 x and 2 x of it without a leader's word */
    uint64_t entry_memory_bytes;       /* per group: entries that the core keeps in memory, default 8 MiB */
    uint64_t entry_memory_total_bytes; /* likewise, of all groups; default 256 MiB */
    uint64_t inflight_bytes;           /* per group: proposed and not yet committed, default 32 MiB */
    uint32_t max_batch_bytes;          /* largest entry accepted from a peer */
    unsigned guards;                   /* GUARD_ALL, except in the simulator */
    /* Who leads a group changed, by own state or by a peer's word: node 0 means nobody. */
    void (*leader_changed)(void *data, uint64_t raft_group_id, uint32_t node_id, uint64_t term);
    void *data;
};

struct consensus *consensus_create(const struct consensus_options *options);
/* All groups must be closed. */
void consensus_close(struct consensus *c, void (*closed)(void *data), void *data);

/* The owner of the journal passes its callback on. */
void consensus_journal_durable(struct consensus *c, uint64_t sequence);

/* Who leads `raft_group_id` as far as this node knows, its own groups or a peer's word; 0: nobody. */
uint32_t consensus_leader_of(const struct consensus *c, uint64_t raft_group_id, uint64_t *term);
/* Returns true if the group's leader reports the node's replica as caught up (in_sync.c); false for all nodes
 * while no leader is known. Works on every node, with or without a replica of the group. */
bool consensus_in_sync(const struct consensus *c, uint64_t raft_group_id, uint32_t node_id);
/* Forgets who led the groups that were deleted, as `is_deleted` says. */
void consensus_forget_deleted(struct consensus *c,
                              bool (*is_deleted)(const void *data, uint64_t raft_group_id), const void *data);

/* How often each guard fired. Index = bit number of enum consensus_guard. */
enum { CONSENSUS_GUARDS = 14 };
const uint64_t *consensus_guard_counts(const struct consensus *c);

#endif
