/* What the torture can do to three real nodes. main.c deals these faults out, several at a time, and judges.
 */
#ifndef TESTS_TORTURE_TORTURE_H
#define TESTS_TORTURE_TORTURE_H

#include "tests/cluster/support/disk_faults.h"
#include "tests/torture/hosts.h"
#include "tests/torture/kafka_client.h"
#include "tests/torture/monitor.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { NODES = 3, ALL_NODES = (1 << NODES) - 1, PARTITIONS = 6, SMALL_DISK_NODE = 3, STRANGERS = 240 };
enum { NATIVE_GROUPS = 2, KAFKA_CLIENTS_MAX = MONITOR_CLIENTS_MAX - NATIVE_GROUPS };

struct cut {
    unsigned node;
    unsigned others; /* hosts, as a set of node_bit() */
    enum cut_ways { CUT_BOTH_WAYS, CUT_OUTWARD, CUT_INWARD, CUT_WAYS } ways;
    uint64_t began_ns;
};

struct torture {
    struct scene *scene;
    uint64_t began_ns;
    bool has_hosts; /* else all run on loopback */
    bool has_small_disk;
    /* Always the same one loses what it has stored: the promise needs a majority of the disks. */
    unsigned rotting_node;
    /* What is wrong just now. */
    unsigned stopped, killed, killed_together, frozen, slow; /* sets of node_bit() */
    unsigned failing_node;                                   /* 0: none */
    struct cut cut;
    int strangers[STRANGERS];
    unsigned fleeting_next, fleeting_oldest; /* topics that come and go: "fleeting-N" */
    unsigned outages;                        /* active faults that may prevent service */
    uint64_t retransmitted_ns;               /* by then TCP has resent what the last cut lost */
    /* The clients. */
    struct commits native_commits[NATIVE_GROUPS];
    struct kafka_client kafka[KAFKA_CLIENTS_MAX];
    unsigned kafka_count;
    struct monitor monitor;
};

struct fault {
    const char *name;
    bool (*begin)(struct torture *t); /* false: not possible here or now */
    void (*end)(struct torture *t);   /* NULL: the cluster gets over it by itself */
    /* OUTAGE: alone or with other faults, it may leave no majority that works and that clients can reach. */
    enum fault_effect { SERVICE_CONTINUES, OUTAGE } effect;
};

static inline unsigned node_bit(unsigned node)
{
    return 1u << (node - 1);
}

static inline unsigned chance(struct torture *t, unsigned below)
{
    return scene_random(t->scene, below);
}

/* Mostly one, so that the others go on and leave it behind. */
static inline unsigned some_nodes(struct torture *t)
{
    return chance(t, 2) == 0 ? node_bit(1 + chance(t, NODES)) : 1 + chance(t, ALL_NODES);
}

#define COUNT_OF(array)  (sizeof(array) / sizeof((array)[0]))
#define ONE_OF(t, array) ((array)[chance(t, COUNT_OF(array))])

void say(struct torture *t, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* clients.c */
/* Starts the Kafka clients and the monitor, and waits until every client makes progress. */
void clients_start(struct torture *t, const struct scene_options *options);
/* Ends the load, prints a table of the results, and fails the test if a promise was broken. */
void clients_judge(struct torture *t);

/* operator.c */
extern const struct fault fault_rolling_restart, fault_stop, fault_freeze, fault_kill, fault_kill_all,
    fault_topics;

/* network.c */
extern const struct fault fault_cut, fault_slow_links, fault_strangers;

/* disks.c */
extern const struct fault fault_damaged_log, fault_damaged_state, fault_full_disk, fault_failing_disk;
/* Has the rotting node read all that it stores, and waits until what it finds is repaired. */
void disks_scrub(struct torture *t);

#endif
