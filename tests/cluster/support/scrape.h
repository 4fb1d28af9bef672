/* An HTTP client for a node's metrics and health endpoints. */
#ifndef CLUSTER_SUPPORT_SCRAPE_H
#define CLUSTER_SUPPORT_SCRAPE_H

#include "client/cli/local/local.h"

/* Returns the NUL-terminated body of GET `path`, which the caller frees, or NULL if no complete response
 * arrives. Stores the HTTP status in `status` unless that is NULL. If `profile` is not NULL and has a CA, the
 * request uses HTTPS and the profile's login. */
char *scrape(const struct local_node *node, const struct client_profile *profile, const char *path,
             int *status);
/* Does the same for HOST:PORT. It uses HTTPS unless `profile` is NULL. */
char *scrape_address(const char *address, const struct client_profile *profile, const char *path,
                     int *status);
/* Returns the sum of all series that match `series`, or -1 if there is none or the node does not respond.
 * `series` is a metric name, optionally followed by a prefix of its labels:
 * "flotilla_produce_seconds_count{stage=\"replicate\"". */
double scrape_metric(const struct local_node *node, const struct client_profile *profile, const char *series);
double scrape_sum(const char *page, const char *series); /* Does the same for a body of /metrics. */

#endif
