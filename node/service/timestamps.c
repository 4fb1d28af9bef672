#include "node/service/timestamps.h"
#include "node/cluster/clock/timestamps.h"
#include "node/service/service.h"
#include "proto/queue/message.h"

bool service_times_differ(const struct service *s)
{
    return timestamps_differ(s->cluster);
}

int64_t service_timestamp_of(const struct service *s, int64_t time_ms)
{
    return timestamp_of_time(s->cluster, time_ms);
}

int64_t service_time_of(const struct service *s, int64_t timestamp_ms)
{
    return timestamp_to_time(s->cluster, timestamp_ms, STAMPED_BY_CLUSTER);
}

int64_t service_due_timestamp(const struct service *s, const struct record *record)
{
    int64_t due_ms;
    if (!message_header_number(message_header(record, HEADER_DUE), &due_ms))
        return 0;
    return s != NULL ? service_timestamp_of(s, due_ms) : due_ms;
}
