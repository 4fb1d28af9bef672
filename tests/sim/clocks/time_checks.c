#include "tests/sim/clocks/time_checks.h"
#include "node/app/node_internal.h"
#include "node/cluster/clock/timekeeper.h"
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/routing/lease_state.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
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

static void note_doubt(struct time_checks *c, const struct sim_node *n)
{
    const struct cluster *cluster = n->node->cluster;
    const struct node_set *voters = &peers_of(cluster)->voters;
    unsigned right = 0;
    for (unsigned i = 0; i < voters->count; i++) {
        const struct sim_node *v = cluster_node(c->cluster, voters->ids[i]);
        right += v->clock_error_ms == 0 && cluster_node_is_up(v) && !v->frozen &&
                 (v == n || rpc_peer_is_up(cluster->options.rpc, v->id));
    }
    if (2 * right > voters->count)
        return;
    struct time_doubt *d = &c->doubts[n->slot];
    d->last_ms = sim_wall_ms(c->cluster->sim);
    if (d->first_ms == 0 || d->incarnation != n->incarnation)
        d->first_ms = d->last_ms;
    d->incarnation = n->incarnation;
}

/* Any node counts, because the others take the time from the first one that sets it. */
static bool has_waited_in_vain(const struct time_checks *c)
{
    for (const struct time_doubt *d = c->doubts; d < c->doubts + CLUSTER_MAX_NODES; d++)
        if (d->last_ms - d->first_ms >= CLOCK_DOUBT_MS * (100 - PACE_PERCENT) / 100 &&
            sim_wall_ms(c->cluster->sim) - d->last_ms <= CLOCK_PATIENCE_MS)
            return true;
    return false;
}

/* A clock that is behind cannot be told from a shorter outage, unless a majority outvotes it. */
static void note_start(struct time_checks *c, const struct sim_node *n, int64_t error_ms)
{
    int64_t run_ms = (int64_t)(c->checked_ns / NS_PER_MS), late_ms = 0;
    unsigned right = 0;
    const struct node_set *voters = &peers_of(n->node->cluster)->voters;
    for (unsigned i = 0; i < voters->count; i++) {
        const struct sim_node *voter = cluster_node(c->cluster, voters->ids[i]);
        late_ms = max_i64(late_ms, -voter->clock_error_ms);
        right += voter->clock_error_ms == 0;
    }
    counters_add(c->cluster->counters, "starts_with_wrong_clock", right < voters->count);
    if (has_waited_in_vain(c) && late_ms > 0 &&
        -error_ms <= min_i64(c->omitted_ms + late_ms, run_ms) + ERROR_MAX_MS)
        c->omitted_ms = max_i64(c->omitted_ms, -error_ms);
}

/* Unlike the cluster time, a timestamp keeps no error once a majority of the clocks has responded. */
static void check_timestamp(struct time_checks *c, const struct sim_node *n, int64_t allowed_ms)
{
    const struct cluster *cluster = n->node->cluster;
    const int64_t timestamp_ms = cluster_wall_ms(cluster),
                  error_ms = timestamp_ms - sim_wall_ms(c->cluster->sim);
    if (llabs(error_ms) > allowed_ms + (cluster_time_is_agreed(cluster) ? CLOCK_TOLERANCE_MS : c->omitted_ms))
        history_fail(c->history, "the timestamps of node %u are off by %" PRId64 " ms", n->id, error_ms);

    const int64_t age_ms =
        cluster_time_ms(cluster) - timestamp_to_time(cluster, timestamp_ms, STAMPED_BY_CLUSTER);
    if (llabs(age_ms) > ERROR_MAX_MS)
        history_fail(c->history, "a new record on node %u is %" PRId64 " ms old", n->id, age_ms);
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
    check_timestamp(c, n, allowed_ms);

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
        /* A stopping node may lead until it closes its cluster, so its time counts too. */
        const struct cluster *cluster =
            n->node != NULL && !n->stopped && !n->frozen ? n->node->cluster : NULL;
        if (cluster != NULL && cluster_clock_trusted(cluster)) {
            if (n->has_run)
                check_time(c, n);
            continue;
        }
        c->last[n->slot].is_set = false;
        if (cluster == NULL || !cluster_node_is_up(n))
            continue;
        if (n == n->first_core)
            note_doubt(c, n);
        if (cluster_metadata_loaded(cluster) || routing_lease_of(cluster)->until_ms != 0)
            history_fail(c->history, "node %u serves clients before it knows the time", n->id);
    }
}
