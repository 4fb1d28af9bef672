/* Merges the metrics of a host's cores, as text in the format of base/metrics.h, by metric_rules.h.
 *
 * The table keeps each core's last value of each series. A core that misses a scrape therefore keeps its
 * values, and a summed counter keeps what a core had counted when that core ends or loses the series.
 *
 * Invariant: a summed counter never decreases while any core has its series. The pages of one core must
 * therefore arrive in the order in which they were printed.
 *
 * The functions use only their arguments, so any one thread at a time may call them. */
#ifndef MONITOR_METRICS_METRIC_MERGE_H
#define MONITOR_METRICS_METRIC_MERGE_H

#include "proto/bytes.h"
#include <stdint.h>

/* A zeroed table is empty. */
struct metric_merge {
    struct merged_family *families; /* Private. A hash table, sorted by name. */
    uint64_t pages;
};

/* Replaces the values of a core with those of its page. An empty page removes the core. */
void metric_merge_update(struct metric_merge *m, uint32_t core, const char *page, size_t size);
/* Appends the host's page to `out`, and deletes the series that no core has. */
void metric_merge_print(struct metric_merge *m, struct bytes *out);
void metric_merge_close(struct metric_merge *m);

#endif
