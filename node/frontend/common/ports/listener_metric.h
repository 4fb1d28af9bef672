/* The number of a listener's connections, for both kinds of servers. */
#ifndef FRONTEND_COMMON_PORTS_LISTENER_METRIC_H
#define FRONTEND_COMMON_PORTS_LISTENER_METRIC_H

#include "node/base/metrics.h"

struct endpoint;

/* Registers a gauge that also counts towards the node's total. The caller removes it with metrics_remove. */
void listener_metric_add(struct metrics *m, struct metric *metric, const struct endpoint *listener,
                         double (*read)(void *data), void *data);

#endif
