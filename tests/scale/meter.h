/* Counts the work of this process, which includes all simulated nodes and their clients. */
#ifndef SCALE_METER_H
#define SCALE_METER_H

#include "tests/unit/support/local_nodes.h"

enum count {
    COUNT_READ_BYTES, /* From files. */
    COUNT_SYNCS,
    COUNT_ALLOCATIONS, /* 0 in a build with a sanitizer. */
    COUNT_BLOCKS,      /* Executed blocks of machine code. 0 without valgrind. */
    COUNTS
};

struct cost {
    int64_t counts[COUNTS];
};

/* Replaces the process with the same command under valgrind, unless it runs there already. With `profiles`,
 * the tool is callgrind. Exits with 77, which skips a test, if valgrind is not available. */
void meter_enter_valgrind(char **argv, bool profiles);
/* Returns the totals since the process started. */
struct cost meter_read(const struct local_nodes *cluster);

/* Under callgrind, these two write a profile of the code between them to the working directory. */
void meter_profile_start(void);
void meter_profile_stop(const char *label);

#endif
