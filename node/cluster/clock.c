/* The cluster's wall-clock time. */
#include "node/cluster/internal.h"

int64_t cluster_time_ms(const struct cluster *c)
{
    return env_wall_ms(c->env);
}

bool cluster_clock_trusted(const struct cluster *c)
{
    (void)c;
    return true;
}

bool cluster_clock_skewed(const struct cluster *c)
{
    (void)c;
    return false;
}

int64_t cluster_clock_offset_ms(const struct cluster *c)
{
    (void)c;
    return 0;
}
