/* Shared state and fault types of the torture test. main.c injects several faults at a time into three real
 * nodes and verifies the results. */
#ifndef TESTS_TORTURE_TORTURE_H
#define TESTS_TORTURE_TORTURE_H

#include "tests/cluster/support/disk_faults.h"
#include "tests/torture/hosts.h"
#include "tests/torture/kafka_client.h"
#include "tests/torture/monitor.h"

#include "tests/runner/c_test.h"

enum {
    NODES = 3,
    ALL_NODES = (1 << NODES) - 1,
    PARTITIONS = 6,
    SMALL_DISK_NODE = 3,
    INVALID_CONNECTIONS = 240
};
enum { NATIVE_GROUPS = 2, KAFKA_CLIENTS_MAX = MONITOR_CLIENTS_MAX - NATIVE_GROUPS };

struct cut {
    unsigned node;
    unsigned others; /* The hosts that `node` is cut off from, as a set of node_bit(). */
    enum cut_ways { CUT_BOTH_WAYS, CUT_OUTWARD, CUT_INWARD, CUT_WAYS } ways;
    uint64_t began_ns;
};

struct torture {
    struct scenario *scenario;
    uint64_t began_ns;
    bool has_hosts; /* False if all nodes run on loopback. */
    bool has_small_disk;
    uint64_t small_disk_bytes; /* The size to which that disk returns after it was full. */
    /* The only node whose files are corrupted, because durability requires a majority of intact disks. */
    unsigned corrupted_node;
    /* The currently active faults. */
    unsigned stopped, killed, killed_together, frozen, slow; /* Each is a set of node_bit(). */
    unsigned failing_node;                                   /* Node whose disk returns EIO, or 0. */
    struct cut cut;
    int invalid_connections[INVALID_CONNECTIONS];
    unsigned fleeting_next, fleeting_oldest; /* Range of N in the temporary topics "fleeting-N". */
    unsigned guest;                          /* The fourth node (guests.c), or 0. */
    unsigned leaving_guest;                  /* A guest that is being decommissioned, or 0. */
    unsigned departures;                     /* The number of guests that have left. */
    unsigned outages;                        /* Number of active faults that may prevent service. */
    uint64_t
        retransmitted_ns; /* Time by which TCP has resent the packets lost in the last network partition. */
    /* The clients. */
    struct commits native_commits[NATIVE_GROUPS];
    struct kafka_client kafka[KAFKA_CLIENTS_MAX];
    unsigned kafka_count;
    struct monitor monitor;
};

struct fault {
    const char *name;
    bool (*begin)(struct torture *t); /* Injects the fault. Returns false if that is not possible. */
    void (*end)(struct torture *t);   /* Ends the fault. NULL if the cluster recovers without help. */
    /* OUTAGE means that the fault, alone or with others, may leave clients without a working majority. */
    enum fault_effect { SERVICE_CONTINUES, OUTAGE } effect;
};

static inline unsigned node_bit(unsigned node)
{
    return 1u << (node - 1);
}

static inline unsigned random_below(struct torture *t, unsigned below)
{
    return scenario_random(t->scenario, below);
}

/* Returns a random nonempty set of nodes. It is usually a single node, which then falls behind the other
 * two. */
static inline unsigned some_nodes(struct torture *t)
{
    return random_below(t, 2) == 0 ? node_bit(1 + random_below(t, NODES)) : 1 + random_below(t, ALL_NODES);
}

#define COUNT_OF(array)  (sizeof(array) / sizeof((array)[0]))
#define ONE_OF(t, array) ((array)[random_below(t, COUNT_OF(array))])

void log_event(struct torture *t, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* ---- clients.c ---- */
/* Selects librdkafka and, unless its class path is NULL, the Java client. */
void clients_choose_kafka(struct torture *t, const char *java_class_path);
/* Starts the Kafka clients and the monitor, and waits until every client makes progress. */
void clients_start(struct torture *t, const struct scenario_options *options);
/* Ends the load, prints a table of the results, and fails the test if a guarantee was violated. */
void clients_verify(struct torture *t);

/* ---- operator.c ---- */
extern const struct fault fault_rolling_restart, fault_stop, fault_freeze, fault_kill, fault_kill_all,
    fault_topics, fault_renewal;

/* ---- guests.c ---- */
extern const struct fault fault_membership;

/* ---- network.c ---- */
extern const struct fault fault_cut, fault_slow_links, fault_invalid_connections;

/* ---- disks.c ---- */
extern const struct fault fault_corrupt_log, fault_corrupt_wal, fault_corrupt_state, fault_full_disk,
    fault_failing_disk;
/* Makes the corrupted node scrub all of its files, and waits until every replica is repaired. */
void disks_scrub(struct torture *t);

#endif
