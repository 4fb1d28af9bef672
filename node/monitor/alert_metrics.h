/* Exports the built-in alerts to Prometheus, and pairs them with the rules of docs/alerts.yml. Private to the
 * monitor. */
#ifndef MONITOR_ALERT_METRICS_H
#define MONITOR_ALERT_METRICS_H

#include "node/base/metrics.h"
#include "node/monitor/alert.h"

struct alert_metrics;

/* Registers the gauges. `registry` must outlive the result. */
struct alert_metrics *alert_metrics_create(struct metrics *registry);
void alert_metrics_destroy(struct alert_metrics *m);
/* Counts an alert that begins to fire, or that is resolved. */
void alert_metrics_count(struct alert_metrics *m, const struct alert_rule *rule, bool fires);

#endif
