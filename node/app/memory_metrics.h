/* The metrics of memory-bytes: the setting, and the limit and use of each part (config/memory_budget.h). */
#ifndef APP_MEMORY_METRICS_H
#define APP_MEMORY_METRICS_H

#include "node/base/metrics.h"
#include "node/config/config.h"

struct env;
struct memory_metrics;

/* Registers the metrics. `registry` and `config` must outlive the result. */
struct memory_metrics *memory_metrics_create(struct env *env, struct metrics *registry,
                                             const struct node_config *config);
void memory_metrics_destroy(struct memory_metrics *m);

#endif
