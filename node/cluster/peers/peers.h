/* The peer table: the nodes of the cluster and their peer addresses
 * (docs/decisions/0017-joins-and-addresses.md).
 *
 * The table starts from the address book or, without one, from the list of founders. It follows the metadata
 * and the addresses that nodes send in their handshakes, and is saved in the address book. Of two addresses
 * of a node, the one with the higher version wins.
 *
 * Invariants:
 * - The table is sorted by id, contains this node, and contains no other node that is retired.
 * - The RPC layer has a link to each other node in the table, and rejects each retired node.
 * - As an exception to both, a decommissioned node keeps its entry and its link for the few seconds in which
 *   it stops, so that it can complete the requests that it has forwarded for its clients.
 * - A core enters the table when it has registered. A removed one stays until it has stopped.
 * - Only peers_step adds and removes entries, so a pointer to an entry is valid until the next step. */
#ifndef CLUSTER_PEERS_PEERS_H
#define CLUSTER_PEERS_PEERS_H

#include "node/base/id_set.h"
#include "node/cluster/common/parts.h"
#include "node/cluster/peers/liveness.h"
#include "node/storage/directory/data_dir.h"

enum { FOUNDERS_MAX = 7 };

struct peer_state {
    uint32_t id;
    char *host;
    uint16_t port;
    uint64_t address_version;
    uint64_t up_since_ns; /* Time at which the peer connected, or 0 if it is down. */
    /* Time at which the peer went down, or entered the table if it never connected. */
    uint64_t lost_ns;
    int64_t lease_until_ms; /* The end of the routing lease that this node has granted, by env_uptime_ms. */
    bool is_leaving;        /* The node was leaving when the metadata last listed it. */
    uint64_t parted_by_ns;  /* For a retired node that is still stopping, the deadline; otherwise 0. */
    struct generation seen; /* The peer's generation as of the last save of the address book. */
    /* A rejected copy of its directory that the table of losses has yet to record, or a zeroed struct. */
    struct generation rejected_copy;
};

struct peer_table {
    struct cluster *cluster;
    struct peer_state *entries;
    unsigned count;
    void (*save_time)(struct cluster *c, struct address_book *book); /* Completes a book before its save. */
    bool is_closing_cleanly; /* The peers' generations are saved once more. */
    struct rpc_observer observer;
    bool has_book;           /* The table did not start from the list of founders alone. */
    bool lists_unknown_node; /* The list of founders names a node that the address book has never known. */
    bool is_ready;           /* The entries have been compared with metadata that was current. */
    uint64_t version;        /* The metadata version that the table follows. */
    struct id_set retired;   /* The retired ids from the address book and the metadata. */
    bool has_parting_peer;
    /* The voters of the metadata log. They stay as last seen while this node's replica is closed. */
    struct node_set voters;
    bool is_expected;             /* The metadata log's Raft group has the current list of nodes. */
    uint64_t founding_id;         /* From the address book until the metadata has one; 0 if unknown. */
    struct generation generation; /* The newest, which may not be durable yet. */
    uint64_t former_directory_id; /* The id that this directory had before it was superseded, or 0. */
    uint64_t generation_sequence; /* The journal's durable sequence number when `generation` advanced. */
    uint64_t next_generation_ns;  /* The earliest time of the next advance; 0 before this process's first. */
    uint64_t next_seen_ns;        /* The earliest time of a save for the peers' counts alone. */
    struct env_timer generation_poll;
    bool is_dirty; /* The address book differs from the table. */
    bool is_saving;
    struct data_dir_addresses_req save;
    struct env_timer backoff; /* Delays the next save after a failed one. */
    bool is_backing_off;
    int expulsion; /* The status for cluster_options.expelled, or 0. */
    char expulsion_reason[512];
    bool has_reported_expulsion;
};

static inline struct peer_table *peers_of(const struct cluster *c)
{
    return cluster_parts(c)->peers;
}

/* Fills the table and connects to its nodes. `save_time` adds the cluster time to each address book. */
int peers_start(struct cluster *c, const struct cluster_options *options,
                void (*save_time)(struct cluster *c, struct address_book *book), struct error *error);
/* Checks that the list of founders agrees with the metadata log, which has just been opened. Returns 0 or
 * ERR_CLUSTER_MISMATCH. */
int peers_check_founders(struct cluster *c, struct error *error);
void peers_step(struct cluster *c);
/* Stops retrying and, at a clean close, saves the peers' generations. A save may still be in flight
 * afterwards; its completion calls cluster_wake. */
void peers_stop(struct cluster *c, bool clean);
void peers_close(struct cluster *c);

/* Returns the node's entry, or NULL if it has none. */
struct peer_state *cluster_peer_state(const struct cluster *c, uint32_t node_id);
/* Returns the number of hosts. Their cores 0 are the first entries of the table. */
unsigned peers_host_count(const struct cluster *c);
/* Returns true if the node is a founder that the metadata does not list yet. */
bool peers_is_unregistered_founder(const struct cluster *c, uint32_t node_id);

#endif
