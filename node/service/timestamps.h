/* The conversions of cluster/clock/timestamps.h that frontends and the API need. */
#ifndef SERVICE_TIMESTAMPS_H
#define SERVICE_TIMESTAMPS_H

#include <stdbool.h>
#include <stdint.h>

struct record;
struct service;

/* Returns false if the functions below change no value. */
bool service_times_differ(const struct service *s);
/* Returns the timestamp to show for a past or future cluster time. */
int64_t service_timestamp_of(const struct service *s, int64_t time_ms);
/* Returns the cluster time at which the cluster has given a record this timestamp. */
int64_t service_time_of(const struct service *s, int64_t timestamp_ms);
/* Returns the timestamp to show for the record's HEADER_DUE, or 0 if it has none. If `s` is NULL, nothing is
 * converted. */
int64_t service_due_timestamp(const struct service *s, const struct record *record);

#endif
