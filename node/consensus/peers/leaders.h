/* The table of the leader and the in-sync replicas of every Raft group in the cluster. A ready leader
 * announces both to every peer, when the link comes up and when they change.
 *
 * An announcement with a lower term is ignored until the stored one expires. Leaders repeat their
 * announcements in time, so a genuine one does not expire, but a forged or corrupt one does. */
#ifndef CONSENSUS_PEERS_LEADERS_H
#define CONSENSUS_PEERS_LEADERS_H

#include "node/base/hash.h"
#include "node/base/id_map.h"
#include "node/base/list.h"
#include "node/base/node_set.h"
#include "node/consensus/wire/message.h"
#include "node/env/env.h"

struct raft_peers;

enum { IN_SYNC_MAX = NODE_SET_MAX }; /* Maximum number of voters of a Raft group. */

/* The last known leader of one Raft group (leaders.c). */
struct leadership {
    UT_hash_handle hh;
    struct list changed; /* Link in leaders.changed while this node has yet to announce the change. */
    uint64_t raft_group_id;
    uint64_t term;
    uint32_t node_id;
    uint32_t in_sync_count;
    /* Node ids of the last announced in-sync set, which is kept during an election. */
    uint32_t in_sync[IN_SYNC_MAX];
    uint64_t confirmed_ms; /* Time of the last announcement of this term. */
};

struct leaders {
    struct leadership *table;
    struct id_map by_id; /* For lookups, which a health check makes for every partition. */
    struct list changed; /* The entries that `announce` is about to send. */
    struct env_task announce;
    uint64_t announced_all_ms; /* Time at which this node last repeated its announcements. */
};

/* Returns the leader's node id, or 0 if none is known, and stores its term in `term` unless that is NULL. */
uint32_t leaders_get(const struct raft_peers *peers, uint64_t raft_group_id, uint64_t *term);
void leaders_set(struct raft_peers *peers, uint64_t raft_group_id, uint32_t node_id, uint64_t term);
/* Records that this node is the ready leader, with these in-sync replicas. Both this function and
 * leaders_resign notify the peers. */
void leaders_announce(struct raft_peers *peers, uint64_t raft_group_id, uint64_t term,
                      const uint32_t *in_sync, size_t in_sync_count);
void leaders_resign(struct raft_peers *peers, uint64_t raft_group_id, uint64_t term);
/* Returns true if the most recent announcement, by any leader, lists the node as in sync. */
bool leaders_lists_in_sync(const struct raft_peers *peers, uint64_t raft_group_id, uint32_t node_id);
/* Returns true once per interval. The caller must then repeat all of this node's announcements. */
bool leaders_begin_repetition(struct raft_peers *peers);
/* Announces all of this node's leaderships to one peer. */
void leaders_send_all(struct raft_peers *peers, uint32_t node_id);
/* Maximum size of the table of leaders. Peers may announce Raft groups that this node does not know yet, so
 * the table needs a limit. No real cluster has this many groups. */
enum { LEADERS_MAX = 1 << 18 };
void leaders_receive(struct raft_peers *peers, uint32_t from, const Flotilla__PeerLeaders *leaders);
/* Marks every Raft group that the dead node led as leaderless. */
void leaders_clear_node(struct raft_peers *peers, uint32_t node_id);
/* Removes the Raft groups for which `is_deleted` returns true. */
void leaders_evict(struct raft_peers *peers, bool (*is_deleted)(const void *data, uint64_t raft_group_id),
                   const void *data);
void leaders_close(struct raft_peers *peers);

#endif
