/* Measures how long this machine's disk takes to sync. */
#ifndef CLI_BENCH_DISK_H
#define CLI_BENCH_DISK_H

#include "client/cli/bench/samples.h"

/* Creates a preallocated, unlinked file of `size` bytes. Returns its descriptor, or -1 on an error. */
int bench_scratch_file(const char *directory, uint64_t size);

/* Appends `size` bytes to such a file `count` times, each with an fdatasync. Returns false on an I/O error.
 */
bool bench_disk_latency(const char *directory, size_t size, unsigned count, struct samples *s);

#endif
