/* The page /metrics of a host with several cores.
 *
 * Core 0 collects the pages of all cores, and merges them on a worker thread (metric_merge.h). Another core
 * passes a scrape to core 0. One collection runs at a time, and serves the scrapes that arrived before it
 * began, so the counters of consecutive scrapes never decrease, and concurrent scrapes share the work. */
#ifndef MONITOR_METRICS_SCRAPE_H
#define MONITOR_METRICS_SCRAPE_H

#include "node/service/service.h"

struct rpc_call;

struct scrapes *scrapes_start(struct service *s);
/* Fails the pending scrapes, and frees `h`. Call it after siblings_stop. `stopped` may run before this
 * function returns. */
void scrapes_stop(struct scrapes *h, void (*stopped)(void *data), void *data);

/* Returns false if this core's registry has all metrics of the host, so that no merge is needed, or if `h` is
 * NULL. */
bool scrape_is_merged(const struct scrapes *h);
/* `page` is valid during the call. A `status` other than 0 means that core 0 stops or does not respond. */
typedef void (*scrape_cb)(void *data, int status, const void *page, size_t size);
/* `cb` runs exactly once, possibly before this function returns. */
void scrape_host(struct scrapes *h, scrape_cb cb, void *data);
/* Responds to another core with the page of this core, or of the whole host. */
void scrape_serve(struct scrapes *h, struct rpc_call *call, bool is_for_host);

#endif
