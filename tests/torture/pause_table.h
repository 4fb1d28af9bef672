/* Measures the longest pause of every kind of client in each phase of a test. Call every function from the
 * test's thread; each fails the test on an error. */
#ifndef TESTS_TORTURE_PAUSE_TABLE_H
#define TESTS_TORTURE_PAUSE_TABLE_H

#include "tests/torture/bank/bank.h"
#include "tests/torture/probes.h"
#include "tests/torture/queues/queues.h"

enum { PAUSE_KINDS_MAX = 24, PAUSE_PHASES_MAX = 12 };

/* A kind of client pauses if any of its counters does. */
struct measured_kind {
    char name[48];
    unsigned count;
    const _Atomic uint64_t *counters[VERIFIER_PARTITIONS_MAX];
    /* The nodes that each counter's client cannot leave, as a set of node_bit(). */
    unsigned nodes[VERIFIER_PARTITIONS_MAX];
    struct pause_meter meters[PAUSE_PHASES_MAX];
};

struct pause_table {
    /* A set of node_bit(). Clients that cannot leave one of these nodes are not measured meanwhile. */
    _Atomic unsigned absent_nodes;
    /* Private. */
    struct measured_kind kinds[PAUSE_KINDS_MAX];
    unsigned kind_count;
    const char *phase_names[PAUSE_PHASES_MAX];
    unsigned phase_count; /* The phases that have ended. */
    uint64_t began_ns;    /* The start of the latest phase. */
    pthread_t sampler;
    _Atomic bool is_sampling;
};

/* Adds running clients to a zeroed table. They must outlive its last phase. */
void pause_table_init(struct pause_table *table, const struct monitor *monitor, const struct queues *queues,
                      const struct bank *bank, const struct probes *probes);
/* A thread samples the clients between these two calls. The first phase must have no fault, because it
 * defines the usual pauses. `name` must outlive the table. */
void pause_table_begin(struct pause_table *table, const char *name);
void pause_table_end(struct pause_table *table);
/* Waits until every counter has advanced. */
void pause_table_wait_progress(const struct pause_table *table);
/* Prints the table, and returns the number of pauses above `limit_ms`. With `shows_recovery`, a further
 * column has the time from the start of the last phase to the end of its last unusual pause. */
unsigned pause_table_print(const struct pause_table *table, uint64_t limit_ms, bool shows_recovery);

#endif
