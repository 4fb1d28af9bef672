/* Divides the process's limit of open files among its users, so that none of them can take the descriptors
 * that another one needs (docs/decisions/0030). Pure; `flotilla doctor` uses it too. */
#ifndef FRONTEND_COMMON_FILE_BUDGET_H
#define FRONTEND_COMMON_FILE_BUDGET_H

#include "node/config/config.h"

/* The lowest limit with which a node with the default listeners starts. */
enum { FILE_LIMIT_MIN = 128 };

/* All fields count descriptors; a connection and an open replica need one each. */
struct file_budget {
    uint32_t http_connections;     /* of all HTTP listeners together; at least two for each */
    uint32_t peer_handshakes;      /* connections to the peer port before their HELLO */
    uint32_t client_connections;   /* at most max-connections */
    uint32_t overflow_connections; /* beyond those, until their HELLO shows whether they are administrative */
    uint32_t admin_connections;    /* beyond those, for administration only */
    uint32_t replica_capacity;     /* replicas that the controller may place here; at most max-replicas */
    uint32_t open_replicas;        /* replicas that may be open; at least replica_capacity */
};

/* Returns the lowest limit with which this node starts: FILE_LIMIT_MIN, or more with additional listeners. */
uint64_t file_budget_minimum(const struct node_config *config);
/* Returns the budget for config->file_limit, which is 0 (unlimited) or at least that minimum. If the node
 * already stores more replicas than their share, they get most of the clients' share as well. */
struct file_budget file_budget_divide(const struct node_config *config, uint64_t stored_replicas);

#endif
