/* Reads one metric, for an interface that reports the same figure as /metrics. metrics.c implements it. */
#ifndef BASE_METRICS_READ_H
#define BASE_METRICS_READ_H

#include "node/base/metrics.h"

/* Returns false if there is no counter or gauge with exactly these labels. With NULL for them, `value` is
 * the sum over all labels. */
bool metrics_read(const struct metrics *m, const char *name, const char *labels, double *value);
/* Returns the first histogram with this name, or NULL. */
const struct histogram *metrics_read_histogram(const struct metrics *m, const char *name);

#endif
