/* Exports a struct durations as a histogram. metrics.c implements it. */
#ifndef BASE_METRICS_DURATIONS_H
#define BASE_METRICS_DURATIONS_H

#include "node/base/metrics.h"
#include "proto/util/durations.h"

/* Works like metrics_add_histogram. Only every third bound is printed. */
void metrics_add_durations(struct metrics *m, struct metric *metric, const char *name, const char *help,
                           const char *labels, const struct durations *d);

#endif
