/* The state that the files of the consensus layer share. For one Raft group, see raft_group_internal.h. */
#ifndef CONSENSUS_CONSENSUS_INTERNAL_H
#define CONSENSUS_CONSENSUS_INTERNAL_H

#include "node/base/assert.h"
#include "node/base/id_map.h"
#include "node/base/node_set.h"
#include "node/consensus/append_window.h"
#include "node/consensus/consensus.h"
#include "node/consensus/election.h"
#include "node/consensus/leader_learner_rate.h"
#include "node/consensus/peers/raft_peers.h"
#include "node/consensus/raft_group.h"
#include "node/consensus/ticks.h"
#include "node/consensus/wire/message.h"
#include "node/storage/throttle.h"
#include "proto/arena.h"
#include "proto/util/memory.h"

struct consensus {
    struct consensus_options options;
    struct rpc *rpc;
    struct rpc_observer observer;
    struct raft_peers peers;

    struct list groups;
    struct id_map groups_by_id;
    struct id_map
        truncations; /* Has the replicas whose next opening truncates their logs (recovery_patch.h). */
    struct id_map lacking_space; /* Has those that last failed to open (recovery_deleted_range.h). */
    uint64_t entry_bytes;        /* Total size of the applied entries in memory (libraft_entry_memory.h). */
    uint64_t swept_ms;           /* Raft clock time of the last sweep for expired entries. */
    bool needs_sweep;            /* Some Raft group may hold enough of them. */
    /* Total size of the appended entries that are not durable on this node yet. */
    uint64_t unstored_bytes;
    uint64_t ahead_bytes;     /* The part of unstored_bytes that is already committed (libraft_quorum.c). */
    uint32_t disk_latency_us; /* This field and the next are set by consensus_set_disk_latency. */
    bool disk_is_slow;
    bool has_forked_since_start; /* A contradicted replica had committed entries in this process. */
    uint64_t loading_groups;     /* As in struct rpc_node_status. */
    int loading_counts[64];      /* The replicas behind each of its bits. */
    struct list waiting;         /* Raft groups that wait for the journal to become durable. */
    struct ticks ticks;
    struct env_timer tick;
    struct elections elections;
    struct append_window append_window;
    struct env_timer hold_timer; /* Runs while proposals are held (image.h). */
    uint64_t hold_began_ms;
    int (*gate)(void *data, uint64_t raft_group_id); /* See consensus_set_gate. */
    void *gate_data;
    learner_rate_fn *learner_rate;
    void *learner_rate_data;

    uint64_t has_space_until_ms; /* See consensus_disk_is_full. */
    struct env_task close_task;

    uint64_t snapshot_fetch_bytes; /* Total size of the snapshots that are being fetched. */
    /* Catch-ups that wait to fetch their next chunk. Partitions with the fewest spare in-sync replicas come
     * first. */
    struct list catchups_waiting;
    struct env_timer catchup_timer;
    struct catchup *catchup_active; /* The catch-up that is fetching or storing a chunk, or NULL. */
    struct set_aside *set_aside;

    struct message_encoder encoder;
    struct arena arena; /* Holds the unpacked header of the frame that is being handled. */
    uint64_t guard_counts[CONSENSUS_GUARDS];
    struct {
        uint64_t elections_early, elections_begun, elections_won, quiescences, member_changes;
        uint64_t catchups_done, catchup_bytes, patches;
    } counts;
    struct metric metrics[18];

    bool closing;
    void (*closed)(void *data);
    void *closed_data;
};

struct raft_group *consensus_group(const struct consensus *c, uint64_t raft_group_id);
/* Returns the disk space of this node, or the one that a connected peer has last reported. */
enum disk_space consensus_disk_space(const struct consensus *c, uint32_t node_id);

/* ---- dispatch.c ---- */

/* These functions add and remove the message handlers and the observer in the RPC layer. */
void dispatch_register(struct consensus *c);
void dispatch_unregister(struct consensus *c);

#endif
