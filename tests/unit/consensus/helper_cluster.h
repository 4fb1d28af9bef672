/* A test cluster: several consensus nodes in one process, each with a journal, a flusher and one or more Raft
 * groups. It works on any env. An oracle outside the nodes checks that they all apply the same entry at each
 * index, and that each term has at most one leader. */
#ifndef HELPER_CLUSTER_H
#define HELPER_CLUSTER_H

#include "node/consensus/lost_entries.h"
#include "node/consensus/raft_group.h"
#include "node/storage/throttle.h"
#include "proto/batch.h"

enum { MAX_NODES = 5, MAX_GROUPS = 1024, ORACLE_SIZE = 1 << 18 };

struct test_cluster;
struct test_node;

struct test_group {
    struct test_node *node;
    unsigned number;
    struct raft_group *group;
    bool open;
    uint64_t applied; /* The last applied index. */
    uint64_t hash;    /* Hash chain over all applied entries. */
    int64_t next_offset;
    int64_t start_offset;
    enum raft_group_role role;
    uint64_t term;
    bool ready;
    bool failed;
    unsigned joins;     /* Number of calls of the `joined` callback. */
    uint64_t joined_at; /* The applied index at the last `joined` callback. */
};

struct test_node {
    struct test_cluster *cluster;
    uint32_t id;
    struct env *env;
    struct logger *logger;
    char dir[256];
    char host[32];
    uint16_t port; /* 0 selects a free port at the first start. */
    struct journal *journal;
    struct flusher *flusher;
    struct throttle throttle;
    struct rpc *rpc;
    struct consensus *consensus;
    bool up;
    bool closing;
    unsigned open_groups;
    unsigned closing_groups;
    struct test_group *groups;
};

struct test_cluster {
    unsigned n;
    unsigned n_groups;
    struct test_node nodes[MAX_NODES];
    char dir[200];
    /* The following settings must be set before the nodes start. */
    unsigned guards;
    unsigned founders; /* The first this many nodes are the initial voters; 0 means all. */
    uint64_t heartbeat_ms;
    uint64_t election_timeout_ms;
    uint64_t entry_memory_bytes;
    uint64_t entry_memory_total_bytes;
    uint64_t segment_bytes;
    uint64_t first_term;
    size_t state_bytes; /* Bytes of padding in each snapshot. */
    bool detects_wiped_disk;
    bool pushes_commits;
    /* Id of a node whose replicas are marked as corrupt before they start, as after a disk replacement; or
     * 0. */
    uint32_t corrupt_node_id;
    struct lost_entries hole; /* The last report of entries that no replica has. */
    bool gives_up;
    uint32_t late_node_id; /* Id of a founder that opens its replicas with `joins`, or 0. */
    /* Id of a node that keeps very few entries in memory, or 0. */
    uint32_t low_memory_node_id;
    void (*before_append)(struct test_group *leader);    /* See raft_group_callbacks. May be NULL. */
    void (*members_changed)(struct test_group *replica); /* May be NULL. */
    /* The oracle's state. It checks only the first Raft group. */
    uint64_t *hashes;   /* The hash chain after each index. */
    uint64_t *ids;      /* The record id at each index. */
    uint64_t committed; /* The highest index that any node has applied. */
    uint32_t *leader_of_term;
    char violation[256]; /* Description of the first violation, or "". */
    uint64_t next_id;
    uint64_t acked;
    uint64_t lost;
    uint64_t rejected;
};

/* Initializes a cluster whose nodes share one real env and a temporary directory. */
void cluster_init(struct test_cluster *c, unsigned n, unsigned n_groups, struct env *env);
/* Initializes a cluster without an env. The caller sets each node's env, host and port. */
void cluster_init_bare(struct test_cluster *c, unsigned n, unsigned n_groups);
void cluster_close(struct test_cluster *c); /* All nodes must be down. */

/* Returns before the Raft groups are open; poll node_is_open. */
void node_start(struct test_node *node);
bool node_is_open(const struct test_node *node);
void node_stop(struct test_node *node, bool clean); /* The stop is complete when node->up is false. */
/* Closes one Raft group and opens it again, while the node and its links stay up. */
void node_reopen_group(struct test_node *node, unsigned number);
/* Gives every running node the addresses of all peers whose port is known. */
void node_connect(struct test_cluster *c);
/* Resets a node whose simulated process was killed, without closing its objects. */
void node_abandon(struct test_node *node);

/* Returns the ready leader, or NULL. */
struct test_node *cluster_leader(struct test_cluster *c, unsigned group);
/* Returns a batch without offset and epoch that contains one record with a value of `payload` bytes. */
struct slice cluster_batch(const void *key, size_t key_size, size_t payload);
/* Proposes one record with a unique id and a value of `payload` bytes. Returns false if the proposal is
 * rejected. Otherwise its outcome is counted in `acked` or `lost`. */
bool cluster_propose(struct test_cluster *c, struct test_node *node, unsigned group, size_t payload);

/* Runs the shared loop until `condition` holds. Returns false if that takes more than `timeout_ms`. */
bool run_until(struct test_cluster *c, bool (*condition)(struct test_cluster *c, void *data), void *data,
               uint64_t timeout_ms);
void run_for(struct test_cluster *c, uint64_t ms);

/* ---- conditions ---- */

bool all_open(struct test_cluster *c, void *data);
bool has_leader(struct test_cluster *c, void *data); /* Every Raft group has a ready leader. */
/* Every running node has applied up to `committed`. */
bool all_applied(struct test_cluster *c, void *data);
bool nothing_in_flight(struct test_cluster *c, void *data);

#endif
