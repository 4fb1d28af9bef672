/* The cluster time (docs/decisions/0013-cluster-time.md). */
#ifndef CLUSTER_CLOCK_CLUSTER_TIME_H
#define CLUSTER_CLOCK_CLUSTER_TIME_H

#include <stdbool.h>
#include <stdint.h>

struct cluster;

/* Returns the cluster time, in milliseconds since the epoch. Use it for every duration and deadline that is
 * stored or reaches another node. Once cluster_clock_trusted is true, no step of any clock makes it step. */
int64_t cluster_time_ms(const struct cluster *c);
/* Returns true once this node has learned the cluster time. Before that, cluster_time_ms is a guess, by which
 * nothing may become due or expire. Loaded metadata, a routing lease and a served queue each imply it. */
bool cluster_clock_trusted(const struct cluster *c);
/* Returns how far the cluster time is ahead of the majority's clocks. It is 0 unless those have stepped, or
 * the length of an outage was in doubt. Only clock/timestamps.h converts with it. */
int64_t cluster_time_lead_ms(const struct cluster *c);
/* Returns the time of the majority's clocks, which may step. Use it for the timestamps that clients see, and
 * to judge a client's own clock, but never for a duration. */
int64_t cluster_wall_ms(const struct cluster *c);
/* Returns true if a majority of the clocks currently confirms cluster_wall_ms. */
bool cluster_time_is_agreed(const struct cluster *c);
/* Returns how far this node's clock is ahead of the cluster time; 0 if unknown. */
int64_t cluster_clock_offset_ms(const struct cluster *c);
/* Returns true if that offset is so large that an operator must act. */
bool cluster_clock_skewed(const struct cluster *c);

#endif
