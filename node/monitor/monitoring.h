/* The monitoring layer only observes the service: health, alerts and history (monitor.h), the merged metrics
 * of a host (metrics/scrape.h), and traces (trace/trace.h). Nothing below depends on it. */
#ifndef MONITOR_MONITORING_H
#define MONITOR_MONITORING_H

/* The parts of one node. Its owner sets each while that part runs, and the struct outlives all of them. */
struct monitoring {
    struct service *service;
    const struct keyring *keyring;
    struct monitor *monitor;
    struct scrapes *scrapes;
    struct tracer *tracer;
};

#endif
