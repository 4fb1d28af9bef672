/* A simulated cluster. `struct sim_cluster` runs one process (node/app/host.h) on each simulated host, with a
 * complete node for each core. Like an init system, it restarts a process that is killed, hits a fatal error
 * or fails to start.
 *
 * The node of core 0 also stands for its host. `nodes[0]` to `nodes[count - 1]` are therefore the hosts,
 * which faults hit, and CLUSTER_FOR_EACH_NODE visits all cores, which checkers inspect.
 *
 * The memory of a killed node is never freed (see env_sim.h), so each run needs its own process or a heap
 * reset (heap.h). */
#ifndef SIM_CLUSTER_H
#define SIM_CLUSTER_H

#include "node/app/host.h"
#include "node/app/node_internal.h"
#include "node/env/sabotage.h"
#include "tests/sim/counters.h"
#include "tests/sim/env/env_sim.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/sim/node_slots.h"
#include "tests/sim/wal_coverage.h"

#define CLUSTER_WEBHOOK_HOST "endpoint"
#define CLUSTER_RACK_FORMAT  "rack%u" /* Each host has its own rack, which is named after its id. */

enum {
    CLUSTER_MAX_FOUNDERS = 7,
    CLUSTER_NATS_PORT = 4222,
    CLUSTER_AMQP_PORT = 5672,
    CLUSTER_PULSAR_PORT = 6650,
    CLUSTER_KAFKA_PORT = 9092,
    CLUSTER_CLIENT_PORT = 9192,
    CLUSTER_PEER_PORT = 9292,
    CLUSTER_STOMP_PORT = 61613,
    /* Each node also has listeners named "outside" (cluster_outside_port). No client uses them. */
    CLUSTER_OUTSIDE_KAFKA_PORT = 31100,
    CLUSTER_OUTSIDE_CLIENT_PORT = 31200
};

struct sim_node {
    struct sim_cluster *cluster;
    uint32_t id;
    unsigned slot;
    struct sim_node *first_core; /* Core 0 of its host. */
    struct sim_node *next;       /* See CLUSTER_FOR_EACH_NODE. */
    struct sim_host *host;
    struct node_config config; /* Of its host, but with the node's own data directory. */
    struct node *node;         /* NULL while the node is down. */
    struct logger *logger;     /* The node's logger. Do not dereference it while the node is down. */
    unsigned incarnation;      /* Number of times the node has been started. */
    unsigned stop_count;       /* Number of graceful stops that have begun. */
    bool was_corrupted;  /* True once a log was corrupted here although another disk is the faulty one. */
    unsigned wipe_count; /* Number of times the node's disk has been wiped. */
    bool frozen;
    bool failed;  /* True if any core of its host has reported a fatal error. */
    bool stopped; /* True once a graceful stop has freed `node`, until the process has ended. */
    bool stopping;
    bool is_switching; /* With `stopping`: the node restarts by itself, on restored or former data. */
    /* True if its host ran since the previous cluster_step, or has just been started. cluster_step sets it.
     */
    bool has_run;
    struct wal_coverage wal_coverage;
    struct open_requests *requests; /* See checkers/answers.h. */

    /* The remaining fields describe the host, and only core 0 has them. */
    struct host *process;        /* NULL while the host is down, and once a graceful stop has begun. */
    bool has_exited;             /* True once a graceful stop is complete, until the next cluster_step. */
    bool has_next;               /* True if the next version is installed. It runs from the next start. */
    unsigned interrupted_starts; /* This many of the next starts end with a power loss. */
    /* Id of the host whose disk is mounted. It equals `id` unless disks were swapped. */
    uint32_t disk_of;
    int64_t clock_error_ms; /* How far its wall clock is ahead. */
    /* A node that is retired or lost is not restarted, unless the operator sets `restart_ns`. */
    bool is_retired;        /* True once any node has applied its retirement. */
    bool is_lost;           /* True if its machine has failed for good. */
    int expelled_status;    /* Not 0 once the cluster has turned the node away. */
    bool stands_in;         /* True if it may lack its directory. No loss is then accepted for it. */
    bool is_joining;        /* True while its process asks for a node id. `node` is NULL meanwhile. */
    uint64_t join_crash_ns; /* If not 0, the node loses power at this time if it is still joining. */
    uint64_t iterations;    /* The host's loop iteration count at the last cluster_step. */
    uint64_t restart_ns;    /* Time at which the node restarts, if it is down. */
};

/* Both callbacks may be NULL. */
struct cluster_observer {
    void *data;
    void (*started)(void *data, struct sim_node *n);  /* The node's process has not run yet. */
    void (*stopping)(void *data, struct sim_node *n); /* A graceful stop is about to begin. */
};

struct sim_storage_options {
    uint64_t wal_bytes;         /* 0 disables the WAL. */
    uint64_t wal_checkpoint_ms; /* This and the following fields keep their defaults if they are 0. */
    uint64_t log_cache_bytes;
    uint64_t erasure_deadline_ms;
    unsigned open_segments; /* Limit on the segment files that stay open between flushes. */
};

struct sim_cluster_options {
    unsigned count;
    unsigned cores;    /* The most cores that a host has, up to CLUSTER_MAX_CORES. 0 means 1. */
    bool mixes_cores;  /* If true, each host has a random number of cores up to `cores`. */
    bool has_no_racks; /* Racks would keep replicas on different hosts by themselves. */
    uint64_t heartbeat_ms;
    uint64_t election_timeout_ms;
    uint64_t entry_memory_bytes;
    uint64_t cache_bytes;
    uint64_t inflight_bytes;
    struct sim_storage_options storage;
    enum log_level log_level;
    unsigned guards_off;
    enum sabotage sabotage; /* The enabled sabotage. */
    /* A mask of the thresholds in node/env/thresholds.h that are lowered, so a short run reaches them. */
    unsigned small_thresholds;
    struct tiny_limits *tiny_limits; /* NULL unless the run has them; see faults/tiny_limits.h. */
    bool has_protocols; /* If true, the nodes listen for AMQP, NATS, STOMP and Pulsar, and transient queues
                           have little memory. */
    bool has_default_throttle; /* If false, node 1 has the lowest limit. */
    bool stores_access;        /* If true, access-control is permissive. */
    bool is_secure;       /* If true, access-control is enforced, with the users of security/accounts.h. */
    bool has_audit_topic; /* Needs `is_secure`. */
    uint64_t session_lifetime_ms;
    /* If not 0, nodes may join and change their addresses, and a node that is down for this long loses its
     * replicas and its vote. */
    uint64_t replace_delay_ms;
    uint64_t leader_return_delay_ms;
    int64_t first_clock_error_ms; /* Of node 1, when the cluster is founded. */
    struct sim_bucket *bucket;    /* NULL if the cluster has no backup. */
    uint64_t archive_interval_ms, archive_window_ms;
    uint64_t remote_cache_bytes; /* 0 keeps the default. */
    uint32_t level;              /* The feature level of the first version. 0 means FEATURE_LEVEL_MAX. */
    bool has_upgrade;            /* See faults/rolling_upgrade.h. The program must link next_version. */
    bool installs_next;          /* If true, new hosts have the next version. */
};

struct sim_cluster {
    bool has_accepted_hole; /* A partition then skips a few offsets. */
    bool has_stepped_clock; /* A node that restarts after that may think that an erasure is due. */
    bool was_founded_older; /* It has been ready below its next level. See checkers/level_checks.h. */
    struct sim *sim;
    struct sim_cluster_options options;
    unsigned founders;
    unsigned count;                           /* The number of hosts, including retired and lost ones. */
    struct sim_node nodes[CLUSTER_MAX_NODES]; /* Indexed by slot. */
    struct counters *counters;
    enum sabotage sabotage;
    unsigned small_thresholds;
    unsigned open_segments;
    struct cluster_observer observer;
    bool is_successor;                     /* True after cluster_bootstrap_again. */
    int64_t time_ahead_ms, time_behind_ms; /* The largest errors that clocks/time_checks.h has accepted. */
};

/* Visits all cores that any host has had, in the order of their slots. Some may not be running. */
#define CLUSTER_FOR_EACH_NODE(n, c)                                                                          \
    for (struct sim_node *n = (c)->count > 0 ? (c)->nodes[0].first_core : NULL; n != NULL; n = n->next)

static inline struct sim_node *cluster_node(const struct sim_cluster *c, uint32_t node_id)
{
    return c->nodes[host_of_node(node_id) - 1].first_core + core_of_node(node_id) * CLUSTER_MAX_HOSTS;
}

static inline bool cluster_has_cores(const struct sim_cluster *c)
{
    return c->options.cores > 1;
}

/* Returns the level of the version that an upgrade installs. Above FEATURE_LEVEL_MAX, that is tests/next. */
static inline uint32_t cluster_next_level(const struct sim_cluster *c)
{
    return c->options.level + 1;
}

/* Returns true if the whole run has at least this feature level, so that the level's guarantees hold. */
static inline bool cluster_always_has_level(const struct sim_cluster *c, uint32_t level)
{
    return c->options.level >= level;
}

/* Returns true if the run has this feature level, or may reach it in an upgrade. */
static inline bool cluster_may_have_level(const struct sim_cluster *c, uint32_t level)
{
    return c->options.level + c->options.has_upgrade >= level;
}

/* Returns the port that a node advertises on an "outside" listener whose ports begin at `base`. */
static inline uint32_t cluster_outside_port(uint32_t base, uint32_t node_id)
{
    return base + CLUSTER_MAX_CORES * host_of_node(node_id) + core_of_node(node_id);
}

/* Creates the hosts "n1", "n2", ... and starts a node on each. */
void cluster_init(struct sim_cluster *c, struct sim *sim, const struct sim_cluster_options *options,
                  struct counters *counters);
/* Creates a cluster in a simulation of its own, from a snapshot of the disks and settings of `original`,
 * which must have only its founders. The nodes start at the first cluster_step. */
void cluster_init_copy(struct sim_cluster *c, const struct sim_cluster *original);
/* Creates the next host, whose node joins at the next cluster_step. It must receive the next id, so every
 * earlier node must have started. `replaces` is the id of a lost node, or 0. */
struct sim_node *cluster_add_node(struct sim_cluster *c, uint32_t replaces);
/* Cuts the power of all nodes for good, and wipes their disks. */
void cluster_destroy_nodes(struct sim_cluster *c);
void cluster_set_clock_error(struct sim_node *n, int64_t error_ms);
/* Starts a new cluster of `count` nodes after cluster_destroy_nodes. It has the same host names and cluster
 * id, so the clients accept it. */
void cluster_bootstrap_again(struct sim_cluster *c, unsigned count);
/* Installs the next version on all present and future hosts, and kills the processes of the older one. */
void cluster_install_next(struct sim_cluster *c);
/* Makes the URL of the archive lead to another bucket from now on. */
void cluster_use_bucket(struct sim_cluster *c, struct sim_bucket *bucket);
/* Changes the settings of all nodes, which take effect at their next starts. */
void cluster_change_peer_port(struct sim_node *n, uint16_t port);
/* Ends the processes of stopped and failed nodes, and performs the restarts that are due. Call it regularly,
 * outside of callbacks. */
void cluster_step(struct sim_cluster *c);
/* Replaces sim_run_for during a restore, and counts a node's switch as a restart. It may return early. */
void cluster_run_switching(struct sim_cluster *c, uint64_t duration_ns);

/* The following functions affect the entire host of `n`. cluster_kill kills its process, and cluster_crash
 * cuts its power. It restarts after `down_ns`. */
void cluster_kill(struct sim_node *n, uint64_t down_ns);
void cluster_crash(struct sim_node *n, uint64_t down_ns);
/* Stops the node gracefully, as SIGTERM does. It restarts shortly afterwards. */
void cluster_stop(struct sim_node *n);
/* Cuts the power of all nodes simultaneously. Each restarts within `down_ns`. Clients keep running. */
void cluster_crash_all(struct sim_cluster *c, uint64_t down_ns);
/* Swaps the disks of two nodes. Both must be down. */
void cluster_swap_disks(struct sim_node *a, struct sim_node *b);
void cluster_freeze(struct sim_node *n);
void cluster_thaw(struct sim_node *n);
/* Freezes only the event loop of a running node. */
void cluster_freeze_core(struct sim_node *n);
/* Wipes the disk of a host that is down. */
void cluster_wipe(struct sim_node *n);

/* Returns true if the node is running and is not frozen, stopping or failed. */
bool cluster_node_is_up(const struct sim_node *n);
/* Returns true if all cores are up that the host of `n` wants or that the metadata lists for it. */
bool cluster_host_is_up(const struct sim_node *n);
/* Returns true if the node must be running after the faults: its host is neither retired nor lost, and wants
 * this core. */
bool cluster_node_is_member(const struct sim_node *n);
/* These return sets of nodes as masks of 1 << slot. cluster_members has only the hosts. */
uint32_t cluster_node_bit(const struct sim_node *n);
uint32_t cluster_members(const struct sim_cluster *c);
uint32_t cluster_member_cores(const struct sim_cluster *c);
uint32_t cluster_frozen_nodes(const struct sim_cluster *c);
uint32_t cluster_mask_of(const struct node_set *set);
/* Returns a random node of the mask, or NULL if that is empty. */
struct sim_node *cluster_draw_node(struct sim_cluster *c, uint32_t mask);
/* Returns a random core of the host of `n` that is up, or core 0 if there is none. */
struct sim_node *cluster_draw_core(struct sim_node *n);
/* Writes the directory of the node's replica of a Raft group. */
enum { CLUSTER_PATH_SIZE = 64 };
void cluster_group_directory(const struct sim_node *n, uint64_t raft_group_id, char path[CLUSTER_PATH_SIZE]);
/* Returns the newest metadata that a running node has, or NULL if no node is running. It is valid until the
 * simulation continues. */
const struct metadata *cluster_newest_metadata(const struct sim_cluster *c);
/* Returns the node's running replica of the Raft group, or NULL. */
struct raft_group *cluster_replica_on(const struct sim_node *n, uint64_t raft_group_id);
/* Calls `each` for every Raft group on the node, starting with the metadata log, for which `p` is NULL. */
void cluster_each_group(struct sim_node *n,
                        void (*each)(void *data, struct sim_node *n, struct raft_group *g,
                                     struct partition *p),
                        void *data);
/* Returns the ready leader of the metadata log, or NULL if there is none. */
struct sim_node *cluster_controller_node(struct sim_cluster *c);
/* Adds the metrics of all running nodes to the counters. Nodes that stop or die are counted automatically. */
void cluster_count(struct sim_cluster *c);
/* Unregisters the nodes' loggers from the assertion handler. Call it before abandoning the cluster. */
void cluster_unregister_loggers(struct sim_cluster *c);

/* Returns true for a loss that the simulated operator accepts. A replica that doubts its last write may have
 * had the entries of another's hole, so the cluster cannot know that they were never committed. */
bool cluster_is_uncommitted_hole(const struct sim_cluster *c, const Flotilla__KnownLoss *loss);

/* Returns true if a node may have erased records from the middle of a log. */
static inline bool sim_cluster_may_erase(const struct sim_cluster *cluster)
{
    return cluster->options.storage.erasure_deadline_ms != 0 || cluster->has_stepped_clock;
}

#endif
