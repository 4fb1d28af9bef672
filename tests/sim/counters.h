/* Named counters of the events in one or many runs, such as faults and elections. They show which code paths
 * the runs have exercised. */
#ifndef SIM_COUNTERS_H
#define SIM_COUNTERS_H

#include <stdint.h>
#include <stdio.h>

enum { COUNTER_NAME_SIZE = 56, COUNTERS_MAX = 2048, COUNTERS_RECENT = 64 };

struct counter {
    char name[COUNTER_NAME_SIZE];
    uint64_t value;
    uint64_t runs; /* Number of runs in which the counter was nonzero. */
};

/* A table of counters. It contains no pointers, so it can be shared with a parent process. */
struct counters {
    unsigned count;
    struct counter all[COUNTERS_MAX]; /* Sorted by name. */
    /* Cache of indexes into `all`, keyed by the address of the name. */
    unsigned recent[COUNTERS_RECENT];
};

void counters_add(struct counters *c, const char *name, uint64_t value);
uint64_t counters_get(const struct counters *c, const char *name);
/* Adds the counters of a single run to a total. */
void counters_merge(struct counters *into, const struct counters *run);
/* Adds one total of several runs to another. */
void counters_add_all(struct counters *into, const struct counters *runs);
void counters_print(const struct counters *c, FILE *out);

#endif
