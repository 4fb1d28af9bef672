/* Chooses the replica from which a client reads (KIP-392). A client that states its rack reads from a replica
 * in that rack, which avoids traffic between racks. All other clients read from the leader.
 *
 * The leader redirects such a client to an in-sync follower. The follower serves the records that it has
 * applied, and returns ERR_NOT_LEADER whenever it may be stale, so the client goes back to the leader.
 *
 * Internal to the service layer. */
#ifndef SERVICE_DATA_READ_REPLICA_H
#define SERVICE_DATA_READ_REPLICA_H

#include "node/session/session.h"

struct partition;

/* The client's rack. It is not verified, and it never grants a right. */
struct client_rack {
    const char *name; /* Need not be zero-terminated. */
    size_t size;      /* 0 if the client did not state a rack. */
};

/* Returns true if the local replica may serve the client although it does not lead. */
bool read_replica_serves(const struct service *s, const struct partition *replica, struct client_rack rack);
/* Returns the node from which the client should read instead of from the local leader, or 0. */
uint32_t read_replica_choose(const struct session *session, const struct partition *leader,
                             struct client_rack rack);

#endif
