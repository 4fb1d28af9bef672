/* A complete node. `struct node` (node_internal.h) creates, connects and owns the objects of all other
 * modules. It uses no signals, flags or global state, so the simulator and tests can run several nodes in one
 * process.
 *
 * To switch to restored data, a node restarts its modules by itself. The pointer and the ports stay the same,
 * and all functions below remain usable. */
#ifndef APP_NODE_H
#define APP_NODE_H

#include "node/app/frontends.h"
#include "node/base/logger.h"
#include "node/config/config.h"
#include "node/env/env.h"

struct node;

/* Opens the data directory, the listeners and the journal, and starts consensus, the broker and the cluster
 * module. Returns 0, or an error and a message for the operator. After an error, all resources have been
 * released. A new node with the setting `join` must complete node_join_start (join.h) first. */
int node_start(struct env *env, const struct node_config *config, struct node **node, struct error *error);
/* Stops the node. A planned stop rejects new connections, transfers leaderships for up to shutdown-timeout,
 * and closes the replicas cleanly. If `planned` is false, the node closes without transferring leaderships.
 * `stopped` is called after the node has been freed. */
void node_stop(struct node *n, bool planned, void (*stopped)(void *data), void *data);
/* Checks the certificate, key and secret files now, and reloads those that have changed. */
void node_reload(struct node *n);
/* Registers a callback for errors from which the node cannot recover, such as a journal failure. The owner
 * should then stop the node. After the statuses ERR_NODE_RETIRED and ERR_NODE_MISMATCH (another process runs
 * as this node), the node must not be restarted automatically. */
void node_on_fatal(struct node *n, void (*fatal)(void *data, int status, const char *message), void *data);

uint16_t node_peer_port(const struct node *n);
/* Returns the bound port of the first listener of the protocol, or 0 if there is none. */
uint16_t node_port(const struct node *n, const char *protocol);
struct logger *node_logger(struct node *n);
/* Starts the watchdog of a production environment. Call watchdog_stop before node_stop. */
void node_start_watchdog(struct node *n);

#endif
