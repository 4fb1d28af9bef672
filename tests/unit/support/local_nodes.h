/* A test cluster of complete nodes in one process. Each node has a temporary data directory, which
 * local_nodes_close removes.
 *
 * The nodes either share one libuv event loop or run on simulated hosts. In a simulation, waiting takes no
 * real time and timing is deterministic. All functions fail the test on an unexpected error.
 *
 * A simulated node whose configuration sets `cores` above 1 runs as a host (node/app/host.h). Its cores are
 * started, stopped and killed together. */
#ifndef UNIT_SUPPORT_LOCAL_NODES_H
#define UNIT_SUPPORT_LOCAL_NODES_H

#include "node/app/host.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/protocols/native_client.h"

#define LOCAL_NODES_ADMIN "admin" /* The super user of a cluster with users. */

enum {
    LOCAL_NODES_MAX = 3, /* The size of the usual test cluster. */
    LOCAL_NODES_CAPACITY = 5,
    LOCAL_NODES_CORES_MAX = 8,
};

struct local_host {
    struct local_nodes *cluster; /* NULL unless the node has ever had several cores. */
    struct host *host;
};

struct local_nodes {
    /* The environment for clients. In a simulation, this is the environment of node 1. */
    struct env *env;
    struct sim *sim; /* NULL if the nodes run on the real event loop. */
    struct sim_host *hosts[LOCAL_NODES_CAPACITY];
    unsigned count;
    struct node *nodes[LOCAL_NODES_CAPACITY]; /* Entry i is node i + 1, or NULL while that node is stopped. */
    struct node_config configs[LOCAL_NODES_CAPACITY];
    struct local_host processes[LOCAL_NODES_CAPACITY];
    struct node *cores[LOCAL_NODES_CAPACITY][LOCAL_NODES_CORES_MAX]; /* The running cores of each host. */
    unsigned stopped;
    uint32_t level; /* If not 0, the highest feature level of the nodes that start. */
    char directory[64];
    const char *const *users; /* NULL unless the cluster was opened with users. */
};

/* Starts `count` nodes on free ports and waits until a controller is elected. `adjust` changes each node's
 * configuration before the node starts; it may be NULL. */
void local_nodes_open(struct local_nodes *cluster, unsigned count,
                      void (*adjust)(struct node_config *config));
void local_nodes_open_simulated(struct local_nodes *cluster, uint64_t seed, unsigned count,
                                void (*adjust)(struct node_config *config));
/* Works like local_nodes_open_simulated, with nodes of the version whose highest feature level is `level`. */
void local_nodes_open_at_level(struct local_nodes *cluster, uint64_t seed, unsigned count, uint32_t level,
                               void (*adjust)(struct node_config *config));
/* Restarts each node of such a cluster into this version, and raises the level on all of them. That ends the
 * clients' connections. */
void local_nodes_upgrade(struct local_nodes *cluster);
/* Starts simulated nodes, and returns before they have formed a cluster. */
void local_nodes_start_simulated(struct local_nodes *cluster, uint64_t seed, unsigned count);
/* Starts nodes that enforce access control, unless `adjust` changes that. The users are LOCAL_NODES_ADMIN and
 * those in the NULL-terminated array `users`, which must outlive the cluster. Each has the password
 * test_password(name) for both SCRAM mechanisms. The nodes are simulated unless `seed` is 0. */
void local_nodes_open_with_users(struct local_nodes *cluster, uint64_t seed, unsigned count,
                                 const char *const *users, void (*adjust)(struct node_config *config));
/* Kills a simulated node as SIGKILL would. The node's memory is leaked, so the simulator turns off
 * leak detection for the program. */
void local_nodes_kill_node(struct local_nodes *cluster, unsigned index);
/* Keeps the running nodes of a simulation from relaying failed links, so that one cut link separates its two
 * nodes, as it does if the third node cannot relay. */
void local_nodes_disable_relays(struct local_nodes *cluster);
/* Returns the environment of node `index` + 1. Clients of that node must use the same environment. */
struct env *local_nodes_env(const struct local_nodes *cluster, unsigned index);
void local_nodes_close(struct local_nodes *cluster);
/* Sets up a cmocka fixture: starts a single-node cluster and stores it in *state. */
int local_nodes_set_up_one(void **state);
/* Tears down a cmocka fixture: closes the struct local_nodes in *state. */
int local_nodes_tear_down(void **state);
/* Connects `c` to node `index` + 1 and completes the HELLO handshake. In a cluster with users, it logs in as
 * LOCAL_NODES_ADMIN. */
void local_nodes_connect(const struct local_nodes *cluster, unsigned index, struct client *c);
/* Connects `c` and logs in as `user`. Waits until the node can check credentials. */
void local_nodes_connect_as(const struct local_nodes *cluster, unsigned index, struct client *c,
                            const char *user);
/* Works like local_nodes_connect in a cluster without users, for any core of a host. */
void local_nodes_connect_core(const struct local_nodes *cluster, unsigned index, unsigned core,
                              struct client *c);
/* Waits until each running host runs exactly the cores of its configuration, and all know them as active. */
void local_nodes_await_cores(struct local_nodes *cluster);
void local_nodes_stop_node(struct local_nodes *cluster, unsigned index, bool planned);
void local_nodes_start_node(struct local_nodes *cluster, unsigned index);
/* Returns true if one of the recent log lines of node `index` + 1 contains the text. */
bool local_nodes_has_logged(const struct local_nodes *cluster, unsigned index, const char *text);
/* Returns the value of the unlabeled metric `name` on node `index` + 1. */
double local_nodes_metric(const struct local_nodes *cluster, unsigned index, const char *name);

/* Creates a topic and waits until every partition has a leader. Stores the topic id in `id`. Two replicas
 * stay two. */
void create_topic(struct client *c, const char *name, uint32_t partitions, uint32_t replicas, uint8_t id[16]);
/* `settings` has the form "'retention.ms': '1000'". */
void create_configured_topic(struct client *c, const char *name, uint32_t partitions, uint32_t replicas,
                             const char *settings, uint8_t id[16]);
/* Waits until the client's node reports a leader other than `not_node` for the partition, and returns the
 * leader's node id. */
uint32_t find_leader(struct client *c, const char *topic, uint32_t partition, uint32_t not_node);
/* Produces one batch and returns the error code. Stores the base offset in `base_offset` unless that is
 * NULL. */
int produce(struct client *c, const uint8_t id[16], uint32_t partition, const char *prefix, unsigned count,
            int acks, int64_t *base_offset);
/* Fetches from `offset` to the high watermark and returns the number of records. The values must be PREFIX-0,
 * PREFIX-1 and so on. */
unsigned read_back(struct client *c, const uint8_t id[16], uint32_t partition, int64_t offset,
                   const char *prefix);
/* Checks that `payload` holds complete batches with the values PREFIX-N, where N counts up from `next`.
 * Returns the N that follows the last record. */
unsigned check_batches(const struct slice *payload, const char *prefix, unsigned next);

/* Adds a listener on its usual port for each protocol of the build that has none by default. */
void local_nodes_enable_protocols(struct node_config *config);
/* These return the port of the first listener of a default protocol. */
#define node_client_port(n) node_port(n, "native")
#define node_kafka_port(n)  node_port(n, "kafka")
#define node_amqp_port(n)   node_port(n, "amqp")
#define node_http_port(n)   node_port(n, "http")

#endif
