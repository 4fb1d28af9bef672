/* The scale test runs each operation beside each kind of state, at two sizes that differ eightfold, and fails
 * if its cost grows by more than half. docs/internals/testing.md explains how to read and extend it.
 *
 * Each table ends with a row of zeros. */
#ifndef SCALE_SCALE_H
#define SCALE_SCALE_H

#include "tests/scale/meter.h"
#include "tests/scale/world.h"

/* A kind of state. */
struct dimension {
    const char *name;
    unsigned small_size;                                  /* A multiple of FILL_STEP. */
    void (*fill)(struct world *w, unsigned first_number); /* Adds FILL_STEP objects. */
    bool has_users;                                       /* See world_open. */
};
extern const struct dimension dimensions[];

struct operation {
    const char *name;
    void (*run)(struct world *w); /* Checks its own results. */
    bool runs_once;               /* It is not repeated, and not part of the warm-up. */
    bool needs_users;             /* It runs only beside the dimensions that have users. */
};
extern const struct operation operations[];
/* A deliberate fault that makes every count follow the backlog. */
extern const struct operation sabotaged_operation;

/* Growth that is accepted. It must occur for every pair of a listed operation and a listed dimension, unless
 * `counts` has PERIODIC: such work may miss the measurement. */
enum { PERIODIC = 1 << COUNTS };
struct exemption {
    const char *operations, *dimensions; /* Names, separated by spaces. */
    unsigned counts;                     /* The counts that may grow, as bits 1 << enum count. */
    const char *reason;
};
extern const struct exemption exemptions[];

#endif
