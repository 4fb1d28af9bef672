#include "node/cluster/clock/timestamps.h"
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/clock/wall_steps.h"
#include "node/cluster/common/view.h"
#include "proto/util/minmax.h"

static bool is_instant(int64_t ms)
{
    return ms > 0 && saved_time_is_in_range(ms);
}

struct deadline_converter deadline_converter_of(const struct cluster *c)
{
    return (struct deadline_converter){cluster_time_lead_ms(c)};
}

int64_t deadline_convert(struct deadline_converter converter, int64_t timestamp_ms)
{
    return is_instant(timestamp_ms) ? max_i64(timestamp_ms + converter.lead_ms, 1) : timestamp_ms;
}

int64_t timestamp_to_time(const struct cluster *c, int64_t timestamp_ms, enum stamped_by by)
{
    const struct wall_steps *steps = cluster_wall_steps(c);
    if (steps->count == 0 || !is_instant(timestamp_ms))
        return deadline_convert(deadline_converter_of(c), timestamp_ms);

    const int64_t now_ms = cluster_time_ms(c), wall_ms = now_ms - cluster_time_lead_ms(c);
    int64_t age_ms = wall_steps_age_ms(steps, wall_ms, timestamp_ms);
    if (by == STAMPED_BY_PRODUCER)
        age_ms = min_i64(age_ms, wall_ms - timestamp_ms);
    return max_i64(now_ms - age_ms, 1);
}

int64_t timestamp_of_time(const struct cluster *c, int64_t time_ms)
{
    if (!is_instant(time_ms))
        return time_ms;
    const int64_t now_ms = cluster_time_ms(c), wall_ms = now_ms - cluster_time_lead_ms(c);
    return max_i64(wall_steps_ago_ms(cluster_wall_steps(c), wall_ms, now_ms - time_ms), 1);
}

int64_t timestamp_older_than(const struct cluster *c, int64_t age_ms, enum stamped_by by)
{
    const int64_t wall_ms = cluster_wall_ms(c);
    if (!saved_time_is_in_range(age_ms))
        return 0;
    const int64_t lowest_ms = wall_steps_lowest_ms(cluster_wall_steps(c), wall_ms, age_ms);
    return max_i64(by == STAMPED_BY_PRODUCER ? min_i64(lowest_ms, wall_ms - age_ms) : lowest_ms, 0);
}

bool timestamps_went_back(const struct cluster *c)
{
    return wall_steps_went_back(cluster_wall_steps(c));
}

bool timestamps_differ(const struct cluster *c)
{
    return cluster_wall_steps(c)->count > 0 || cluster_time_lead_ms(c) != 0;
}
