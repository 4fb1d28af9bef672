/* A host: the nodes of one process, one for each core (docs/decisions/0016-a-node-for-each-core.md).
 *
 * The host starts core 0, and then runs every core that core 0 knows as a member of the cluster. It creates
 * their directories, derives their configurations, and stops a core that the cluster has removed. It creates
 * no threads: its owner supplies the event loops, so the simulator runs the same code as flotillad.
 *
 * Threads: all functions and callbacks run on the loop of core 0, unless they are marked [core]. The host
 * reaches the other loops only with env_post. */
#ifndef APP_HOST_H
#define APP_HOST_H

#include "node/app/node.h"
#include "proto/error.h"

struct host;

/* Only open_loop is required, and only if the host may have several cores. */
struct host_callbacks {
    /* Returns a running event loop for a core above 0, with the disk and the network of core 0. It is called
     * at most once for each core, and returns NULL if there is no thread. The owner ends the loops after the
     * callback of host_stop. */
    struct env *(*open_loop)(void *data, uint32_t core);
    /* [core] Called when the node of a core has started, and just before it begins to stop. A core can start
     * again after it has stopped. The node stays valid until node_stopped. */
    void (*node_started)(void *data, uint32_t core, struct node *n);
    void (*node_stopping)(void *data, uint32_t core, struct node *n);
    void (*node_stopped)(void *data, uint32_t core);
    /* [core] Called before and after a core restarts its modules on a former data directory. */
    void (*node_restarts)(void *data, uint32_t core, bool has_ended);
    /* Called once, when the cores that ran last time have started. With one core, host_start calls it. */
    void (*started)(void *data);
    /* Called at most once, if any core cannot start or continue. The owner should then call host_stop.
     * node_on_fatal explains the statuses. */
    void (*fatal)(void *data, int status, const char *message);
};

/* Starts core 0 on `env`, with the results of node_start. The other cores start in the background.
 * `config->cores` is a number (config/cores.h); 0 means 1. A new host with the setting `join` must complete
 * node_join_start first. `callbacks` must outlive the host. */
int host_start(struct env *env, const struct node_config *config, const struct host_callbacks *callbacks,
               void *data, struct host **host, struct error *error);
/* Stops all nodes concurrently, as node_stop does. `stopped` is called after the host has been freed. */
void host_stop(struct host *h, bool planned, void (*stopped)(void *data), void *data);
/* Calls node_reload on every core. */
void host_reload(struct host *h);
/* Returns the node of core 0. It must not be used after host_stop. */
struct node *host_first_node(const struct host *h);

#endif
