/* A local cluster: flotillad processes on loopback, for demos, benchmarks, tests and experiments.
 *
 * A struct local_cluster describes the layout. All state is in one directory, so separate commands can manage
 * the same cluster:
 *
 *   DIR/cluster.json       cluster id, ports and extra node options
 *   DIR/node-N/data        the node's data directory
 *   DIR/node-N/log         the node's stdout and stderr
 *   DIR/node-N/pid         process id and start time, so a recycled pid is never signalled
 *   DIR/node-N/end         the exit status or signal with which the node's latest process ended
 *   DIR/node-N/lost        those of its ends that were unexpected; see local_check_none_lost
 *   DIR/node-N/sent-*      marks that local_signal has asked the latest process to end
 *   DIR/console            the port of `flotilla local console`, which locks this file; console.log has its
 * output DIR/secrets.key        for an open cluster without an archive's key, the secrets-key-file of all
 * nodes DIR/security           for a secure cluster, the files that `flotilla init` writes
 *
 * Node ids are 1 to `count`; those above `founders` have joined later. Each node runs in its own session and
 * outlives the shell that started it. A function that returns false describes the failure in `error`. */
#ifndef CLI_LOCAL_LOCAL_H
#define CLI_LOCAL_LOCAL_H

#include "client/cli/base/cli.h"
#include "client/context/profile.h"
#include "node/app/frontends.h"
#include <jansson.h>
#include <sys/types.h>

enum {
    LOCAL_FOUNDERS_MAX = 7, /* Limit on the nodes of a new cluster. */
    LOCAL_NODES_MAX = 128,  /* Includes the nodes that have left. */
};
/* If this environment variable is not empty, it names the flotillad to start, such as that of another build.
 */
#define LOCAL_NODE_PROGRAM "FLOTILLAD"
/* If this environment variable is set, it names a file that receives a line for each node that ends. */
#define LOCAL_ENDS_FILE "FLOTILLAD_ENDS_FILE"

struct local_node {
    unsigned id;
    char host[16]; /* 127.0.0.1, unless the caller puts the node on another network. It is not saved. */
    uint16_t client_port; /* The native port, which is the node's lowest. */
    uint16_t peer_port;
    /* For each of built_protocols, or 0 if a build without that protocol has created the cluster. */
    uint16_t ports[PROTOCOLS_MAX];
    unsigned replaces; /* The node that this one replaced when it joined, or 0. */
    bool is_retired;   /* See local_find_retired. */
};

struct local_cluster {
    bool next_id_is_taken; /* A node that has joined by other means has the id count + 1. */
    char directory[4096];
    char cluster_id[64];
    unsigned count;
    unsigned founders;
    unsigned cores;     /* Of each node. A change applies when a node starts. */
    unsigned cores_max; /* The number of cores for which the nodes' ports leave space. */
    struct local_node nodes[LOCAL_NODES_MAX];
    char extra[2048];        /* Additional flotillad options, one per line. */
    bool is_new;             /* Set by local_create, until local_wait_ready returns. */
    bool secure;             /* Whether the cluster uses TLS and access control; see local_secure. */
    bool owned;              /* Whether the nodes are killed when the thread that started them exits. */
    _Atomic bool destroying; /* Set by local_destroy to prevent other threads from restarting nodes. */
    char error[512];         /* Description of the last failure. */
};

enum local_state { LOCAL_DOWN, LOCAL_RUNNING, LOCAL_PAUSED };

/* Returns the node's port for a protocol, or 0. */
uint16_t local_port(const struct local_node *n, const char *protocol);
/* Adds all ports of the node to an object, with keys such as "kafka_port". */
void local_ports_to_json(const struct local_node *n, json_t *object);

/* Creates the files of a new cluster without starting it. `port_base` 0 selects a free port range. Fails if
 * the directory already contains a cluster. */
bool local_create(struct local_cluster *c, const char *directory, unsigned count, int64_t port_base,
                  const struct cli_list *node_options);
/* Works like local_create for nodes with `cores` cores, and leaves ports for at least eight. 0 selects the
 * ports of a node that always has one core. */
bool local_create_with_cores(struct local_cluster *c, const char *directory, unsigned count, unsigned cores,
                             int64_t port_base, const struct cli_list *node_options);
/* Stores the number of cores with which nodes start from now on. Fails above `cores_max`. */
bool local_change_cores(struct local_cluster *c, unsigned cores);
/* Creates keys, an administrator and the nodes' security settings. Call it before the first start, and after
 * any change of the nodes' hosts, which the certificates contain. */
bool local_secure(struct local_cluster *c);
/* Writes the path of a file of a secure cluster, such as "admin/ca.crt" or "admin/password". */
void local_security_path(const struct local_cluster *c, const char *file, char *out, size_t size);
/* Fills the profile with which a client logs in as the administrator. It is empty if the cluster is open. */
bool local_admin_profile(struct local_cluster *c, struct client_profile *profile);
bool local_load(struct local_cluster *c, const char *directory);
/* Marks the nodes that have been removed from the cluster, and sets next_id_is_taken. local_load calls this.
 */
void local_find_retired(struct local_cluster *c);
/* Creates the files of a further node, whose id is the new `count`. It joins the cluster when it is started.
 * `host` is its address, or NULL for loopback. If `replaces` is not 0, it replaces that node. */
bool local_add_node(struct local_cluster *c, const char *host, unsigned replaces);
/* Waits until an added node is active. If the cluster rejects the newest node, its files are removed again.
 */
bool local_wait_joined(struct local_cluster *c, unsigned id, int64_t timeout_ms);
bool local_start_node(struct local_cluster *c, unsigned id);
/* Starts a node under a program such as valgrind, which must run the node in the same process. `wrapper` is
 * that program's NULL-terminated argument list. */
bool local_start_node_under(struct local_cluster *c, unsigned id, const char *const *wrapper);
enum local_state local_node_state(const struct local_cluster *c, unsigned id, pid_t *pid);
/* Returns how a node that is down has ended, such as "exited with status 3". The result may point to `out`.
 */
enum { LOCAL_END_SIZE = 80 };
const char *local_describe_end(const struct local_cluster *c, unsigned id, char out[LOCAL_END_SIZE]);
/* Returns false if the cluster has ever lost a node, even one that runs again. A node is lost if it ends by a
 * signal that local_signal did not send, or with a status that flotillad does not use. */
bool local_check_none_lost(struct local_cluster *c);
/* Returns the memory of the machine, or the limit of the control group if that is lower. */
uint64_t local_host_memory_bytes(void);
bool local_signal(struct local_cluster *c, unsigned id, int signal);
/* Waits until the node's process has exited. Returns false after `timeout_ms`. */
bool local_wait_down(struct local_cluster *c, unsigned id, int64_t timeout_ms);
/* Waits until all nodes that are not retired are alive, there is a controller, and every partition has a
 * leader. After local_create, it also waits until every replica runs and follows its leader; after a restart,
 * replicas may still be catching up. Returns false if a node exits, or after `timeout_ms` without progress.
 */
bool local_wait_ready(struct local_cluster *c, int64_t timeout_ms);
/* Stops the console, and all nodes with SIGTERM, followed by SIGKILL after `timeout_ms`. With `now`, sends
 * SIGKILL immediately. */
bool local_stop(struct local_cluster *c, bool now, int64_t timeout_ms);
/* Kills all nodes and removes the cluster's files. Also removes the directory if it is then empty. */
bool local_destroy(struct local_cluster *c);
/* Writes the path of the Flotilla program `name` to `out`. It looks in the installation of the running
 * program. If the program is not there, it writes just `name`, so the PATH is searched. */
void local_program(const char *name, char *out, size_t size);
/* Writes the nodes' client addresses as a bootstrap list, such as "127.0.0.1:9192,127.0.0.1:9202". It omits
 * retired nodes, and those that do not fit. */
void local_bootstrap(const struct local_cluster *c, char *out, size_t size);
/* Starts `flotilla local console` in the background, unless it is running, and waits until it listens. The
 * nodes must be on 127.0.0.1. It ends with local_stop, with the directory, and when it has neither nodes nor
 * users. For an `owned` cluster, it and the nodes that it restarts also end with the calling thread. */
bool local_start_console(struct local_cluster *c);
/* Writes the address of that console, or else of the first running node. Returns false if there is neither.
 */
bool local_console_url(const struct local_cluster *c, char *out, size_t size);
/* Runs `flotilla local traffic` in the background, with its output in DIR/traffic.log. */
bool local_start_traffic(struct local_cluster *c, pid_t *pid);
void local_node_path(const struct local_cluster *c, unsigned id, const char *file, char *out, size_t size);
/* Returns the parent directory of scratch clusters: $TMPDIR, or /tmp. */
const char *local_scratch_parent(void);
/* These functions start a cluster in a new temporary directory and wait until it is ready. With
 * local_scratch, the nodes are killed when the calling thread exits, even after a kill -9. With
 * local_scratch_kept, they keep running. local_scratch_secure is local_scratch with local_secure. */
bool local_scratch(struct local_cluster *c, unsigned count);
bool local_scratch_with_cores(struct local_cluster *c, unsigned count, unsigned cores);
bool local_scratch_secure(struct local_cluster *c, unsigned count);
bool local_scratch_kept(struct local_cluster *c, unsigned count);

#endif
