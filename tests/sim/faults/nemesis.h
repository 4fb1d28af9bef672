/* The nemesis is the simulator's fault injector (the term comes from Jepsen). It draws all faults and their
 * timing from the seed.
 *
 * `struct nemesis` injects random faults from FAULT_TABLE, and also drives targeted faults and fault
 * scenarios (scenario.h). It never destroys more than replication can tolerate: only one disk per run is
 * faulty, and a second replica is corrupted only while a third one is complete (nemesis_pair.h). The
 * lost-majority scenario is the one exception. */
#ifndef SIM_FAULTS_NEMESIS_H
#define SIM_FAULTS_NEMESIS_H

#include "tests/sim/clients/workload.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/rolling_upgrade.h"
#include "tests/sim/faults/scenario.h"

/* X(NAME, "name", weight). The weight is the fault's relative frequency in a run that enables it. */
#define FAULT_TABLE(X)                                                                                       \
    X(CRASH, "crash", 4)                       /* One node loses power. */                                   \
    X(CRASH_ALL, "crash-all", 2)               /* All nodes lose power. */                                   \
    X(CRASH_SOME, "crash-some", 2)             /* A majority loses power. */                                 \
    X(KILL, "kill", 3)                         /* A node gets SIGKILL. */                                    \
    X(STOP, "stop", 1)                         /* A node restarts gracefully. */                             \
    X(ROLLING_RESTART, "rolling-restart", 1)   /* All nodes restart, one by one. */                          \
    X(FREEZE, "freeze", 2)                     /* A host or one of its loops freezes. */                     \
    X(ISOLATE, "isolate", 3)                   /* All links of a node are cut. */                            \
    X(CUT, "cut", 3)                           /* One link is cut in one direction. */                       \
    X(SPLIT, "split", 2)                       /* One link is cut in both directions. */                     \
    X(RESET, "reset", 2)                       /* A node's connections are reset. */                         \
    X(HALF_OPEN, "half-open", 1)               /* Connections between two hosts drop all data. */            \
    X(SLOW_NETWORK, "slow-network", 1)         /* Network latency rises. */                                  \
    X(SLOW_DISK, "slow-disk", 2)               /* Syncs take up to 3 s. */                                   \
    X(DISK_FULL, "disk-full", 1)               /* A disk fills up. */                                        \
    X(SYNC_ERROR, "sync-error", 1)             /* Syncs fail on the faulty disk. */                          \
    X(READ_ERROR, "read-error", 1)             /* Reads fail or return corrupt data. */                      \
    X(BIT_FLIP, "bit-flip", 2)                 /* A bit flips in a segment or index. */                      \
    X(LOST_WRITE, "lost-write", 2)             /* Sectors revert to zeros. */                                \
    X(MISDIRECTED, "misdirected-write", 2)     /* Sectors get other sectors' data. */                        \
    X(TRUNCATE_LOG, "truncate-log", 2)         /* A stopped node's log tail is truncated. */                 \
    X(CRASH_CHECKPOINT, "crash-checkpoint", 1) /* A node loses power during a checkpoint. */                 \
    X(CRASH_ROLL, "crash-roll", 1)             /* A node loses power during a roll, trim or swap. */         \
    X(CRASH_REPLAY, "crash-replay", 1)         /* A node loses power again during the replay. */             \
    X(STALL_CHECKPOINT, "stall-checkpoint", 2) /* A segment's sync stalls, so the WAL fills up. */           \
    X(WAL_SYNC_ERROR, "wal-sync-error", 1)     /* One sync of a frame or a checkpoint fails. */              \
    X(CORRUPT_WAL, "corrupt-wal", 2)           /* A stopped node's WAL is corrupted. */                      \
    X(SIDE_INDEX, "side-index", 2)             /* Files of side indexes are lost or corrupted. */            \
    X(WIPE, "wipe", 2)                         /* A disk is wiped while other nodes crash. */                \
    X(SWAP, "swap", 1)                         /* Two nodes temporarily swap disks. */                       \
    X(CLOCK, "clock", 1)                       /* A wall clock jumps. */                                     \
    X(DRIFT, "drift", 1)                       /* A clock runs fast or slow. */                              \
    X(KILL_CLIENT, "kill-client", 2)           /* A client gets SIGKILL. */                                  \
    X(FREEZE_CLIENT, "freeze-client", 1)       /* A client gets SIGSTOP. */                                  \
    X(SLOW_CLIENT, "slow-client", 1)           /* A client runs a tenth of the time. */                      \
    X(GROW, "grow", 1)                         /* A topic gets another partition. */                         \
    X(CHURN, "churn", 2)                       /* A topic is created or deleted. */                          \
    X(DRAIN, "drain", 1)                       /* Leadership moves away from a node. */

enum fault {
#define X(name, text, weight) FAULT_##name,
    FAULT_TABLE(X)
#undef X
        FAULTS
};

enum { NEMESIS_PROFILES = 3, TRUNCATION_POINTS_MAX = 32 };
#define FAULT_BIT(fault) (UINT64_C(1) << (fault))
static const uint64_t FAULTS_ALL = FAULT_BIT(FAULTS) - 1;

struct nemesis_profile;

/* A corruption that is waiting to be injected into a log. The nemesis waits until the journal on disk records
 * the target bytes as durable. Before that, a node cannot distinguish corruption from the torn tail of a
 * power loss. */
struct pending_corruption {
    struct sim_node *node; /* NULL if no corruption is pending. */
    uint64_t raft_group_id;
    enum sim_corruption kind;
    uint64_t index;
    /* Only the first `size` bytes are eligible for corruption, because Raft may since have truncated and
     * rewritten the log's tail. */
    uint64_t size;
    uint64_t since_ns;
    bool in_pair;         /* If true, the nemesis first tries to corrupt two replicas (nemesis_pair.h). */
    unsigned incarnation; /* The node's incarnation when `journal_sequence` was recorded. */
    /* The corruption waits until the journal is durable up to this sequence number. It is 0 until the journal
     * records entry `index` as durable. */
    uint64_t journal_sequence;
};

/* A position at which a log can later be truncated. It holds the log's last index and size in bytes at the
 * time of recording. */
struct truncation_point {
    uint64_t raft_group_id, index, end;
    bool is_durable;    /* True if the journal's durable index is beyond `index`. */
    bool may_be_hidden; /* True while the replay of the WAL could hide a truncation. */
};

/* The pending faults of the write-ahead log. */
struct wal_faults {
    struct sim_node *crashes_in_checkpoint; /* The node that loses power in its next checkpoint, or NULL. */
    struct sim_node *crashes_in_roll;       /* The same for a roll, trim or swap. */
    bool tears_roll;                        /* That crash waits for a frame with two segments of one log. */
    bool awaits_corruption; /* The faulty disk's WAL is corrupted as soon as the cluster can tolerate it. */
    /* The newest frame that the journal on the faulty disk durably records as synced. `next_frame` replaces
     * it once the journal is durable up to `journal_sequence`. */
    uint64_t recorded_frame, next_frame, journal_sequence;
    unsigned incarnation; /* Of the node to which those numbers apply. */
};

enum targeted_kind { TARGETED_CORRUPTION, TARGETED_WAL, TARGETED_WIPE, TARGETED_SYNC_ERRORS };

/* A disk fault at the worst possible moment. The nemesis isolates a minority of the nodes until they lag
 * behind. When it reconnects them, all other nodes lose power. One of those, the victim, also loses all or
 * part of its disk and restarts first.
 *
 * Wipes have two variants. The disk may be wiped earlier, and the other nodes then crash as soon as they
 * start to refill it. The lagging nodes may also be frozen, so a leader among them does not learn that it was
 * replaced.
 *
 * No other fault is injected until the cluster has had time to repair itself, because decision 9 gives no
 * guarantee for a second failure before then. */
struct targeted_fault {
    struct sim_node *node; /* The victim, or NULL if no targeted fault is in progress. */
    /* For TARGETED_CORRUPTION, nemesis->corruption has the details. A truncation affects several logs. */
    enum targeted_kind kind;
    bool failing; /* True once the victim's syncs have started to fail, shortly before the crash. */
    bool wiped;   /* True if the disk was wiped while the other nodes were still up. */
    bool filled;  /* True once the wiped node has received its first entries. */
    bool triggered;
    uint64_t due_ns;  /* Time of the next step. */
    unsigned lagging; /* The isolated nodes, as a mask of 1 << (id - 1). */
};

struct nemesis {
    struct sim *sim;
    struct sim_cluster *cluster;
    struct workload *workload;
    struct counters *counters;
    uint64_t faults; /* The enabled faults, as a mask of 1 << enum fault. */
    const struct nemesis_profile *profile;
    unsigned gap_ms; /* Average interval between actions of the nemesis. */
    uint64_t next_ns;
    unsigned rolling; /* Number of nodes that the rolling restart has yet to restart. */
    /* The only host whose disk may lose or corrupt data, or NULL if none is chosen yet. */
    struct sim_node *faulty_disk;
    struct pending_corruption corruption;
    bool pair_corrupted; /* True if two replicas were corrupted and are not known to be repaired. */
    /* Positions at which the logs of `corruption.node` can all be truncated at the same time. */
    struct truncation_point truncation_points[TRUNCATION_POINTS_MAX];
    unsigned truncation_point_count;
    struct wal_faults wal;
    struct targeted_fault targeted;
    struct scenario scenario;
    struct rolling_upgrade upgrade;
    struct sim_node *swapped[2]; /* The nodes whose disks are swapped, or NULL. */
    uint64_t swap_end_ns;
    uint32_t draining;    /* Id of the drained node, or 0. */
    bool nodes_may_leave; /* If true, the cluster may shrink to three nodes. */
    bool verbose;
};

const char *fault_name(enum fault f);
/* Parses "all", "none" or a list such as "crash,kill" into a mask. If a name is unknown, it prints all valid
 * names and returns false. */
bool faults_parse(const char *text, uint64_t *mask);

/* Initializes the nemesis and chooses this run's faults from the mask `allowed`. See struct run_options for
 * `profile`. */
void nemesis_init(struct nemesis *n, struct sim_cluster *cluster, struct workload *workload, uint64_t allowed,
                  unsigned profile, enum scenario_kind scenario);
/* Injects or heals the faults that are due. Call it between events. */
void nemesis_step(struct nemesis *n);
/* Ends all faults. Nodes that are down restart at their scheduled times. */
void nemesis_heal(struct nemesis *n);

/* ---- for fault scenarios ---- */

/* Returns true if all nodes are up, except the retired and lost ones. */
bool nemesis_all_nodes_up(const struct nemesis *n);
/* Heals all links and disks, ends clock drift and thaws frozen nodes. Nodes that are down stay down. */
void nemesis_heal_environment(struct nemesis *n);
/* Also ends the latencies of the profile. */
void nemesis_calm(struct nemesis *n);
/* Returns true if no running node has a voter that is corrupt or wiped and not repaired yet. */
bool nemesis_all_replicas_intact(struct sim_cluster *cluster);

#endif
