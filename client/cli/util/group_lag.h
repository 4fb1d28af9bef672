/* Computes a consumer group's lag per partition, in records and in time. */
#ifndef CLI_UTIL_GROUP_LAG_H
#define CLI_UTIL_GROUP_LAG_H

#include "client/cli/cli.h"
#include "flotilla.h"

struct group_lag_row {
    const char *topic;
    uint32_t partition;
    int64_t committed; /* The committed offset, or -1 if there is none. */
    int64_t start;     /* The log start offset. This field, `end` and `lag_ms` are -1 if unknown. */
    int64_t end;
    int64_t lag_ms; /* Age of the first uncommitted record, or 0 if there is no lag. */
    int64_t commit_time_ms;
    const char *metadata;
    const struct flotilla_group_member *owner; /* The member that owns the partition, or NULL. */
};
struct group_lag {
    struct group_lag_row *rows; /* Sorted by topic and partition. */
    size_t count;
};

/* Fills `lag` with a row for each partition that has a committed offset or an owner. The rows point into `d`,
 * which must outlive them. Values that cannot be fetched in time remain unknown. */
void group_lag_measure(struct group_lag *lag, struct flotilla_client *client,
                       const struct flotilla_group_description *d, int timeout_ms);
void group_lag_close(struct group_lag *lag);
/* Returns the lag in records, or -1 if it is unknown. */
int64_t group_lag_records(const struct group_lag_row *row);
int64_t group_lag_total(const struct group_lag *lag);

#endif
