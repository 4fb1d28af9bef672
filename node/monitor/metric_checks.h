/* Derives conditions from the node's own metrics, as the Prometheus rules do from outside. Private to the
 * monitor. */
#ifndef MONITOR_METRIC_CHECKS_H
#define MONITOR_METRIC_CHECKS_H

#include "node/base/metrics.h"

enum { METRIC_CHECKS = 13 };

/* Start with a zeroed struct. All fields are private. */
struct metric_checks {
    struct metric_check_state {
        double value;      /* At the last sample. */
        uint64_t until_ms; /* When a counter's last rise stops counting. */
        bool holds;
    } states[METRIC_CHECKS];
};

/* Reads the metrics. One that is not registered meets no condition. `now_ms` is monotonic. */
void metric_checks_sample(struct metric_checks *c, const struct metrics *m, uint64_t now_ms);
/* Visits the conditions that held at the last sample. A code can appear twice. The texts are static. */
void metric_checks_each(const struct metric_checks *c,
                        void (*each)(void *data, const char *code, const char *message), void *data);

#endif
