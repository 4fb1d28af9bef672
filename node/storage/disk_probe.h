/* Measures the latency of the data directory's disk by writing and syncing one block of <data>/probe. Every
 * node runs the same probe, so the results can be compared whatever the nodes' traffic is.
 *
 * At most one probe is in flight. All functions must be called on the event loop. */
#ifndef STORAGE_DISK_PROBE_H
#define STORAGE_DISK_PROBE_H

#include "node/env/env.h"

struct disk_probe;

struct disk_probe *disk_probe_create(struct env *env, const char *data_dir);
/* Frees the probe and calls `cb`, possibly before returning, once no probe is in flight. */
void disk_probe_close(struct disk_probe *p, void (*cb)(void *data), void *data);
/* Starts a probe, unless one is in flight. */
void disk_probe_start(struct disk_probe *p);
/* Returns the duration of the last probe, or the age of the one in flight if that is longer, so a disk that
 * hangs has a growing latency. Returns 0 if the latency is unknown: at first, and after an I/O error. */
uint64_t disk_probe_latency_us(const struct disk_probe *p);

#endif
