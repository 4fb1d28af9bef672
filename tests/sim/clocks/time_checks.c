#include "tests/sim/clocks/time_checks.h"
#include "node/app/node_internal.h"
#include "node/cluster/clock/timekeeper.h"
#include "node/cluster/internal.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    ERROR_MAX_MS = 2 * CLOCK_PRECISION_MS, /* That of a clock which counts as right, and of its sample. */
    PACE_PERCENT = 25,                     /* The drift of an uptime, and the slew on top of it. */
    ROUNDING_MS = 6,
};

void time_checks_init(struct time_checks *c, struct sim_cluster *cluster, struct history *history)
{
    *c = (struct time_checks){cluster, history, .checked_ns = sim_now_ns(cluster->sim)};
}

static void add_drift(struct time_checks *c)
{
    uint64_t now_ns = sim_now_ns(c->cluster->sim), worst_ppm = 0;
    for (unsigned i = 0; i < c->cluster->count; i++)
        worst_ppm = max_u64(worst_ppm, (uint64_t)abs(sim_host_drift_ppm(c->cluster->nodes[i].host)));
    c->drift_ns += (now_ns - c->checked_ns) * worst_ppm / 1000000;
    c->checked_ns = now_ns;
}

/* A clock that is a little behind cannot be told from a shorter outage, unless a majority outvotes it. */
static void note_start(struct time_checks *c, const struct sim_node *n, int64_t error_ms)
{
    int64_t run_ms = (int64_t)(c->checked_ns / NS_PER_MS), late_ms = 0;
    unsigned right = 0;
    const struct node_set *voters = &n->node->cluster->tracking.voters;
    for (unsigned i = 0; i < voters->count; i++) {
        const struct sim_node *voter = cluster_node(c->cluster, voters->ids[i]);
        late_ms = max_i64(late_ms, -voter->clock_error_ms);
        right += voter->clock_error_ms == 0;
    }
    counters_add(c->cluster->counters, "starts_with_wrong_clock", right < voters->count);
    bool is_in_doubt = !cluster_time_is_agreed(n->node->cluster) || late_ms <= CLOCK_TOLERANCE_MS;
    if (is_in_doubt && late_ms > 0 && -error_ms <= min_i64(c->omitted_ms + late_ms, run_ms) + ERROR_MAX_MS)
        c->omitted_ms = max_i64(c->omitted_ms, -error_ms);
}

static void check_time(struct time_checks *c, const struct sim_node *n)
{
    struct time_reading *last = &c->last[n->slot];
    int64_t true_ms = sim_wall_ms(c->cluster->sim), error_ms = cluster_time_ms(n->node->cluster) - true_ms;
    int64_t allowed_ms = ERROR_MAX_MS + (int64_t)(c->drift_ns / NS_PER_MS);
    bool continues = last->is_set && last->incarnation == n->incarnation;
    if (!continues && n == n->first_core)
        note_start(c, n, error_ms);
    if (error_ms > allowed_ms || error_ms < -allowed_ms - c->omitted_ms)
        history_fail(c->history, "the cluster time of node %u is off by %" PRId64 " ms", n->id, error_ms);

    /* Within the limits above, a node steps to the others' time if it has lost that. */
    int64_t change_ms = llabs(error_ms - last->error_ms);
    int64_t slew_ms = (true_ms - last->true_ms) * PACE_PERCENT / 100 + ROUNDING_MS;
    if (continues && change_ms > slew_ms && change_ms < CLOCK_TOLERANCE_MS - slew_ms)
        history_fail(c->history, "the cluster time of node %u has stepped by %" PRId64 " ms", n->id,
                     error_ms - last->error_ms);
    *last = (struct time_reading){true, n->incarnation, true_ms, error_ms};
    c->cluster->time_ahead_ms = max_i64(c->cluster->time_ahead_ms, error_ms);
    c->cluster->time_behind_ms = max_i64(c->cluster->time_behind_ms, -error_ms);
}

void time_checks_step(struct time_checks *c)
{
    add_drift(c);
    CLUSTER_FOR_EACH_NODE (n, c->cluster) {
        const struct cluster *cluster = cluster_node_is_up(n) ? n->node->cluster : NULL;
        if (cluster != NULL && cluster_clock_trusted(cluster)) {
            if (n->has_run)
                check_time(c, n);
            continue;
        }
        c->last[n->slot].is_set = false;
        if (cluster != NULL && (cluster_metadata_loaded(cluster) || cluster->lease.until_ms != 0))
            history_fail(c->history, "node %u serves clients before it knows the time", n->id);
    }
}
