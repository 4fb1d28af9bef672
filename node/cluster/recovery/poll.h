/* One round of a recovery (recovery.h): sends a request to every survivor, this node included, and keeps the
 * responses until the next round. */
#ifndef CLUSTER_RECOVERY_POLL_H
#define CLUSTER_RECOVERY_POLL_H

#include "node/cluster/common/view.h"
#include "proto/schema/recovery_peer.pb-c.h"

struct survivor {
    uint32_t node_id;
    struct poll *poll;
    struct rpc_request request;
    /* The takeovers of the next round. poll_start frees them. */
    Flotilla__Recovery__Takeover **takeovers;
    size_t takeover_count;
    int status;
    Flotilla__Recovery__PeerResponse *response; /* NULL unless `status` is 0. */
    struct slice metadata;                      /* Empty unless it was requested. */
};

struct poll {
    struct cluster *cluster;
    struct survivor *survivors; /* Sorted by id. The owner frees it after poll_clear. */
    unsigned count;
    unsigned in_flight; /* The struct must stay in place until this is 0. */
    void (*done)(struct poll *poll);
};

/* Frees the responses and takeovers. No request may be in flight. */
void poll_clear(struct poll *poll);
/* Replaces the survivors with the nodes of `m` whose hosts are not in `lost`. Returns true if one of them is
 * new. */
bool poll_set_survivors(struct poll *poll, const struct metadata *m, const uint32_t *lost, size_t lost_count);
struct survivor *poll_survivor(struct poll *poll, uint32_t node_id); /* Returns NULL if there is none. */
/* Adds a copy of the takeover to the survivor's next request. */
void poll_add_takeover(struct survivor *s, const Flotilla__Recovery__Takeover *takeover);
/* Sends `request`, whose `describe` must be sorted. Only the node `metadata_from` is asked for its metadata.
 * Calls `done` once all survivors have a status, possibly before it returns. */
void poll_start(struct poll *poll, Flotilla__Recovery__PeerRequest request, uint32_t metadata_from);
/* Returns the survivor's description of its replica, or NULL if it has none. */
const Flotilla__Recovery__Replica *poll_replica(const struct survivor *s, uint64_t raft_group_id);

/* ---- survivor.c ---- */

/* Executes a request on this node. Returns an error, or 0 with the packed response in `header` and the
 * requested metadata in `metadata`. The caller releases both. */
int survivor_serve(struct cluster *c, const Flotilla__Recovery__PeerRequest *request, struct bytes *header,
                   struct slice *metadata);

#endif
