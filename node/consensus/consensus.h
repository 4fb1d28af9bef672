/* The consensus layer replicates partitions with Raft. Each replica is one libraft instance on top of our own
 * raft_io, protected by the guards that work around the safety and liveness defects of libraft 0.15
 * (libraft_guards.c). See Ongaro's thesis, "Consensus: Bridging Theory and Practice", chapters 3, 4 and 9.
 *
 * `struct consensus` owns the state that the Raft groups of a node share: the tick schedule, node heartbeats,
 * the groups that wait for the journal, early elections, the catch-up queue, and the table of all leaders in
 * the cluster. It sends and receives through the RPC layer (rpc/rpc.h). It has no notion of topics or
 * clients: a Raft group is a number, and an entry is a record batch.
 *
 * Invariants:
 * - A node has at most one replica of each Raft group.
 * - No message leaves the node before the term and vote that it depends on are durable.
 * - All functions and callbacks run on the event loop. */
#ifndef CONSENSUS_CONSENSUS_H
#define CONSENSUS_CONSENSUS_H

#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/env/env.h"
#include "node/rpc/rpc.h"
#include "node/storage/directory/data_dir.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/journal/journal.h"
#include "node/storage/log/log.h"

struct consensus;
struct raft_group;
struct throttle;

/* One bit per guard; libraft_guards.c describes them. The simulator disables one guard at a time to prove
 * that it detects the defect that the guard prevents. */
enum consensus_guard {
    GUARD_ACK_CAP = 1 << 0,          /* G1: acknowledges only entries that match the leader's. */
    GUARD_OWN_TERM_COMMIT = 1 << 1,  /* G2: a new leader first commits an entry of its own term. */
    GUARD_TERM_HOLD = 1 << 2,        /* G3: delays a newer term until pending writes complete. */
    GUARD_TICK_GATE = 1 << 3,        /* G4: prevents campaigning while writes are pending. */
    GUARD_RELEASE_STEP = 1 << 4,     /* G5: keeps commits advancing under steady load. */
    GUARD_BACKOFF_HINT = 1 << 5,     /* G6: speeds up the search for a matching log index. */
    GUARD_ONE_VOTE = 1 << 6,         /* G7: prevents a second vote in one term. */
    GUARD_INSTALL = 1 << 7,          /* G8: fetches a snapshot's entries before installing it. */
    GUARD_CONFIGURATION = 1 << 8,    /* G9: makes configuration rollbacks safe. */
    GUARD_PREVOTE_TERM = 1 << 9,     /* G11: puts the current term into pre-vote rejections. */
    GUARD_SINGLE_VOTER = 1 << 10,    /* G11: makes a single voter start a new term. */
    GUARD_IMMEDIATE_RETRY = 1 << 11, /* G12: resends immediately after a rejection. */
    GUARD_HOLD_UNTIL_DURABLE = 1 << 12,
    GUARD_LOG_START = 1 << 13,     /* G13: skips entries that the snapshot covers. */
    GUARD_LEARNER_VOTE = 1 << 14,  /* G14: lets a replica vote before it knows of its promotion. */
    GUARD_PREVOTE_RETRY = 1 << 15, /* G15: repeats the pre-vote after a failed election. */
    GUARD_ALL = (1 << 16) - 1
};

struct consensus_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct flusher *flusher;
    struct wal *wal;              /* May be NULL. */
    struct log_cache *log_cache;  /* May be NULL. */
    struct disk_reserve *reserve; /* May be NULL. */
    struct throttle *throttle;    /* Limits the catch-up rate, and receives the latency of appends. */
    /* The caller opens it, and forwards its durable callback to consensus_journal_durable. */
    struct journal *journal;
    struct rpc *rpc; /* Must stay open until consensus_close has been called. */
    uint32_t node_id;
    uint64_t heartbeat_ms; /* Default: 100. */
    /* A follower campaigns after 1 to 2 times this long without a message from a leader. Default: 500. */
    uint64_t election_timeout_ms;
    /* Limit of the entries that libraft keeps in memory, per Raft group. Default: 8 MiB. */
    uint64_t entry_memory_bytes;
    /* Limit of the entries in memory, for all Raft groups together. Default: 256 MiB. */
    uint64_t entry_memory_total_bytes;
    /* Limit of the entries that wait for the disk; see guard_window. Default: entry_memory_total_bytes. */
    uint64_t unstored_bytes_max;
    uint64_t inflight_bytes;  /* Limit of the uncommitted proposals, per Raft group. Default: 32 MiB. */
    uint32_t max_batch_bytes; /* Size of the largest entry that is accepted from a peer. */
    unsigned guards;          /* Enabled guards: GUARD_ALL, except in the simulator. */
    /* Called when the known leader of a Raft group changes, because of a local event or a peer's
     * announcement. `node_id` is 0 if there is no leader. */
    void (*leader_changed)(void *data, uint64_t raft_group_id, uint32_t node_id, uint64_t term);
    /* Returns true if the node is known to have no replica of the Raft group any more. May be NULL. */
    bool (*has_moved_away)(void *data, uint64_t raft_group_id, uint32_t node_id);
    void *data;
};

struct consensus *consensus_create(const struct consensus_options *options);
/* Frees `c` in a later loop iteration, and then calls `closed`. All Raft groups must be closed first. */
void consensus_close(struct consensus *c, void (*closed)(void *data), void *data);

/* Reports that the journal is durable up to `sequence`. The journal's owner must call this from the journal's
 * durable callback. */
void consensus_journal_durable(struct consensus *c, uint64_t sequence);

/* Returns true if the journal or the log of any replica on this node is waiting for free disk space. */
bool consensus_disk_is_full(struct consensus *c);
/* Reports that a replica has begun (1) or ceased (-1) to load state that it would need as the leader. */
void consensus_count_loading(struct consensus *c, uint64_t raft_group_id, int change);
/* Returns true if the peer has reported that for this Raft group, or for one that shares its bit. */
bool consensus_peer_is_loading(const struct consensus *c, uint32_t node_id, uint64_t raft_group_id);
/* Sets what this node reports to its peers about its disk. The replicas on a slow disk leave elections to the
 * others, and serve no follower reads. */
void consensus_set_disk_latency(struct consensus *c, uint64_t latency_us, bool is_slow);
/* Returns true if the node, which may be this one, has last reported its disk as slow. */
bool consensus_disk_is_slow(const struct consensus *c, uint32_t node_id);

/* Returns the node id of the Raft group's leader, or 0 if none is known, and stores its term in `term` unless
 * that is NULL. This node need not have a replica of the group. */
uint32_t consensus_leader_of(const struct consensus *c, uint64_t raft_group_id, uint64_t *term);
/* Returns true if the group's leader reports the node's replica as a voter that is caught up
 * (leader_in_sync.c); false for all nodes while no leader is known. Works on every node, with or without a
 * replica of the group.
 */
bool consensus_in_sync(const struct consensus *c, uint64_t raft_group_id, uint32_t node_id);
/* Returns true if a leader has contradicted a replica that had committed entries in this process. The node
 * may then have made that history itself, on an older copy of its disk. */
bool consensus_has_forked_since_start(const struct consensus *c);
/* Returns the longest time for which a healthy peer sends nothing to this node. */
uint64_t consensus_usual_silence_ms(const struct consensus *c, uint32_t node_id);
/* Returns for how long other nodes have reported a peer as silent that this node does not watch, or 0. */
uint64_t consensus_reported_silence_ms(const struct consensus *c, uint32_t node_id);
/* Removes the Raft groups for which `is_deleted` returns true from the table of leaders. */
void consensus_evict_deleted_groups(struct consensus *c,
                                    bool (*is_deleted)(const void *data, uint64_t raft_group_id),
                                    const void *data);

/* consensus_guard_counts returns how often each guard has intervened, indexed by its bit number in enum
 * consensus_guard. */
enum { CONSENSUS_GUARDS = 16 };
const uint64_t *consensus_guard_counts(const struct consensus *c);

#endif
