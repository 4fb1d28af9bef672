/* The state that the files of the consensus layer share. For one Raft group, see raft_group_internal.h. */
#ifndef CONSENSUS_CONSENSUS_INTERNAL_H
#define CONSENSUS_CONSENSUS_INTERNAL_H

#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/base/id_map.h"
#include "node/base/log_limit.h"
#include "node/base/node_set.h"
#include "node/consensus/consensus.h"
#include "node/consensus/election.h"
#include "node/consensus/peers/raft_clock.h"
#include "node/consensus/append_window.h"
#include "node/consensus/leader_learner_rate.h"
#include "node/consensus/peers/presence.h"
#include "node/consensus/raft_group.h"
#include "node/consensus/ticks.h"
#include "node/consensus/wire/message.h"
#include "node/storage/throttle.h"
#include "proto/arena.h"
#include "proto/util/memory.h"

enum { IN_SYNC_MAX = NODE_SET_MAX }; /* Maximum number of voters of a Raft group. */

/* The last known leader of one Raft group (leaders.c). */
struct leadership {
    UT_hash_handle hh;
    struct list changed; /* Link in consensus.changed while this node has yet to announce the change. */
    uint64_t raft_group_id;
    uint64_t term;
    uint32_t node_id;
    uint32_t in_sync_count;
    /* Node ids of the last announced in-sync set, which is kept during an election. */
    uint32_t in_sync[IN_SYNC_MAX];
    uint64_t confirmed_ms; /* Time of the last announcement of this term. */
};

struct consensus {
    struct consensus_options options;
    struct rpc *rpc;
    struct rpc_observer observer;
    struct log_limit log_limit; /* Rate-limits the log lines about rejected messages. */

    struct list groups;
    struct id_map groups_by_id;
    struct id_map
        truncations;      /* Has the replicas whose next opening truncates their logs (recovery_patch.h). */
    struct id_map lacking_space; /* Has those that free their files first (recovery_deleted_range.h). */
    uint64_t entry_bytes; /* Total size of the applied entries in memory (libraft_entry_memory.h). */
    uint64_t swept_ms;    /* Raft clock time of the last sweep for expired entries. */
    bool needs_sweep;     /* Some Raft group may hold enough of them. */
    /* Total size of the appended entries that are not durable on this node yet. */
    uint64_t unstored_bytes;
    uint64_t ahead_bytes;     /* The part of unstored_bytes that is already committed (libraft_quorum.c). */
    uint32_t disk_latency_us; /* This field and the next are set by consensus_set_disk_latency. */
    bool disk_is_slow;
    uint64_t loading_groups; /* As in struct rpc_node_status. */
    int loading_counts[64];  /* The replicas behind each of its bits. */
    struct list waiting; /* Raft groups that wait for the journal to become durable. */
    struct ticks ticks;
    struct env_timer tick;
    struct presence presence;
    struct raft_clock clock;
    struct elections elections;
    struct append_window append_window;
    struct env_timer hold_timer; /* Runs while proposals are held (image.h). */
    uint64_t hold_began_ms;
    int (*gate)(void *data, uint64_t raft_group_id); /* See consensus_set_gate. */
    void *gate_data;
    learner_rate_fn *learner_rate;
    void *learner_rate_data;

    uint64_t has_space_until_ms; /* See consensus_disk_is_full. */
    struct leadership *leaders;
    struct id_map leaders_by_id; /* For lookups, which a health check makes for every partition. */
    struct list changed;
    struct env_task announce;
    uint64_t announced_all_ms; /* Time at which this node last repeated its announcements. */
    struct env_task close_task;

    struct list pulls;             /* The requests in flight (peers/pull.h). */
    uint64_t snapshot_fetch_bytes; /* Total size of the snapshots that are being fetched. */
    /* Catch-ups that wait to fetch their next chunk. Partitions with the fewest spare in-sync replicas come
     * first. */
    struct list catchups_waiting;
    struct env_timer catchup_timer;
    struct catchup *catchup_active; /* The catch-up that is fetching or storing a chunk, or NULL. */
    uint64_t next_correlation;
    struct set_aside *set_aside;

    struct message_encoder encoder;
    struct arena arena; /* Holds the unpacked header of the frame that is being handled. */
    uint64_t guard_counts[CONSENSUS_GUARDS];
    struct {
        uint64_t messages_sent, messages_received, messages_dropped, messages_corrupt, elections_early;
        uint64_t elections_begun, elections_won, catchups_done, catchup_bytes, quiescences, member_changes;
        uint64_t suspicions, verdicts, patches;
    } counts;
    struct metric metrics[18];

    bool closing;
    void (*closed)(void *data);
    void *closed_data;
};

struct raft_group *consensus_group(const struct consensus *c, uint64_t raft_group_id);
/* Returns true if the link to the peer is up and the peer has not reported a full disk. */
bool consensus_peer_can_store(const struct consensus *c, uint32_t node_id);
/* Returns the disk space of this node, or the one that a connected peer has last reported. */
enum disk_space consensus_disk_space(const struct consensus *c, uint32_t node_id);

/* ---- dispatch.c ---- */

/* These functions add and remove the message handlers and the observer in the RPC layer. */
void dispatch_register(struct consensus *c);
void dispatch_unregister(struct consensus *c);
/* Counts a peer's message that failed a check and logs it, rate-limited. `raft_group_name` may be NULL. */
void consensus_reject(struct consensus *c, uint32_t from, const char *raft_group_name, const char *reason);

/* ---- leaders.c ---- */

void leaders_set(struct consensus *c, uint64_t raft_group_id, uint32_t node_id, uint64_t term);
/* Records that this node is the ready leader, with these in-sync replicas. Both this function and
 * leaders_resign notify the peers. */
void leaders_announce(struct consensus *c, uint64_t raft_group_id, uint64_t term, const uint32_t *in_sync,
                      size_t in_sync_count);
void leaders_resign(struct consensus *c, uint64_t raft_group_id, uint64_t term);
/* Returns true if the most recent announcement, by any leader, lists the node as in sync. */
bool leaders_lists_in_sync(const struct consensus *c, uint64_t raft_group_id, uint32_t node_id);
/* Repeats this node's announcements periodically. */
void leaders_tick(struct consensus *c);
/* Announces all of this node's leaderships to one peer. */
void leaders_send_all(struct consensus *c, uint32_t node_id);
/* Maximum size of the table of leaders. Peers may announce Raft groups that this node does not know yet, so
 * the table needs a limit. No real cluster has this many groups. */
enum { LEADERS_MAX = 1 << 18 };
void leaders_receive(struct consensus *c, uint32_t from, const Flotilla__PeerLeaders *leaders);
/* Marks every Raft group that the dead node led as leaderless. */
void leaders_clear_node(struct consensus *c, uint32_t node_id);
void leaders_close(struct consensus *c);

#endif
