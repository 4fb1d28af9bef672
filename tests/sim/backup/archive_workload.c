/* Draws the faults of the bucket, and records what the nodes' backups report to their probes. */
#include "tests/sim/backup/archive_workload.h"
#include "node/archive/backup/internal.h"
#include "node/cluster/cluster.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>

enum { FAULT_GAP_MAX_MS = 1200, RESET_MS = 1500, PERCENT = 10000 /* Of a million. */ };

enum bucket_fault { HEALTHY, SLOW, ERRORS, LOST_RESPONSES, LATE_WRITES, OUTAGE, CORRUPTION, BUCKET_FAULTS };

static uint64_t draw(const struct archive_workload *a, uint64_t limit)
{
    return sim_random(a->cluster->sim, limit);
}

static uint64_t now_ns(const struct archive_workload *a)
{
    return sim_now_ns(a->cluster->sim);
}

/* ---- probes ---- */

static void note_commit(void *data, struct raft_group *g)
{
    struct cut_instant *i = data;
    i->commits = memory_realloc(i->commits, (i->commit_count + 1) * sizeof(*i->commits));
    i->commits[i->commit_count++] =
        (struct commit_position){raft_group_id(g), raft_group_term(g), raft_group_commit_index(g)};
}

static void on_instant(void *data, const struct backup *b, uint64_t round)
{
    struct archive_workload *a = data;
    struct cut_instant instant = {.round = round,
                                  .at_ns = now_ns(a),
                                  .hash = sim_hash(a->cluster->sim),
                                  .time_ms = cluster_time_ms(b->options.cluster)};
    CLUSTER_FOR_EACH_NODE (n, a->cluster) {
        const struct backup *other = cluster_node_is_up(n) ? n->node->service.backup : NULL;
        if (other != NULL)
            consensus_each_intact_group(other->options.consensus, note_commit, &instant);
        if (other != NULL && other->coordinator != NULL)
            instant.time_ms = max_i64(instant.time_ms, cluster_time_ms(other->options.cluster));
    }
    a->instants = memory_realloc(a->instants, (a->instant_count + 1) * sizeof(*a->instants));
    a->instants[a->instant_count++] = instant;
    a->is_at_target |= a->target != NULL && a->target->round == round && a->target->hash == instant.hash;
}

/* The archive has recorded its window by now, so the audit still expects all of it. */
static void shorten_window_setting(struct archive_workload *a)
{
    CLUSTER_FOR_EACH_NODE (n, a->cluster)
        if (n->node != NULL)
            n->node->config.archive.window_ms = a->cluster->options.archive_window_ms / 8;
}

static void on_confirmed(void *data, uint64_t round, uint64_t restore_point_id)
{
    struct archive_workload *a = data;
    struct cut_instant *instant = &a->instants[a->instant_count - 1];
    while (instant->round != round)
        instant--;
    instant->restore_point_id = restore_point_id;
    shorten_window_setting(a);
    if (instant->at_ns > a->confirmed_ns) {
        a->confirmed_ns = instant->at_ns;
        a->confirmed_ms = instant->time_ms;
    }
    if (a->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] the archive has the instant at %" PRIu64 " ms\n",
                (uint64_t)(now_ns(a) / NS_PER_MS), (uint64_t)(instant->at_ns / NS_PER_MS));
}

static void install_probe(struct archive_workload *a, struct sim_node *n)
{
    n->node->service.backup->probe = (struct backup_probe){a, on_instant, on_confirmed};
}

static void on_node_started(void *data, struct sim_node *n)
{
    struct archive_workload *a = data;
    install_probe(a, n);
    if (a->next_observer.started != NULL)
        a->next_observer.started(a->next_observer.data, n);
}

static void on_node_stopping(void *data, struct sim_node *n)
{
    struct archive_workload *a = data;
    if (a->next_observer.stopping != NULL)
        a->next_observer.stopping(a->next_observer.data, n);
}

/* ---- faults ---- */

static void inject(struct archive_workload *a, enum bucket_fault fault)
{
    static const char *const names[BUCKET_FAULTS] = {
        "bucket healthy",     "bucket slow",   "bucket errors",    "bucket lost responses",
        "bucket late writes", "bucket outage", "bucket corruption"};
    unsigned rate = (unsigned)(2 + draw(a, 30)) * PERCENT;
    sim_bucket_set_faults(
        a->cluster->options.bucket,
        (struct sim_bucket_faults){.latency_min_ns = NS_PER_MS / 2,
                                   .latency_max_ns = (fault == SLOW ? 400u : 8u) * NS_PER_MS,
                                   .errors = fault == ERRORS ? 2 * rate : 0,
                                   .lost_responses = fault == LOST_RESPONSES ? rate : 0,
                                   .late_writes = fault == LATE_WRITES ? rate : 0,
                                   .corruptions = fault == CORRUPTION ? rate : 0,
                                   .reset_ns = a->has_remote_logs ? RESET_MS * NS_PER_MS : 0,
                                   .is_down = fault == OUTAGE});
    a->had_late_writes |= fault == LATE_WRITES;
    counters_add(a->history->counters, names[fault], 1);
    if (a->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s\n", (uint64_t)(now_ns(a) / NS_PER_MS), names[fault]);
}

static enum bucket_fault draw_fault(const struct archive_workload *a)
{
    return (enum bucket_fault)draw(a, a->has_remote_logs ? BUCKET_FAULTS : CORRUPTION);
}

void archive_workload_inject(struct archive_workload *a)
{
    inject(a, draw_fault(a));
}

void archive_workload_start(struct archive_workload *a)
{
    if (a != NULL)
        a->next_fault_ns = now_ns(a) + draw(a, FAULT_GAP_MAX_MS * NS_PER_MS);
}

void archive_workload_end(struct archive_workload *a, bool may_stay_down)
{
    if (a == NULL)
        return;
    a->next_fault_ns = UINT64_MAX;
    inject(a, may_stay_down && !a->has_remote_logs && draw(a, 4) == 0 ? OUTAGE : HEALTHY);
}

/* ---- running ---- */

struct archive_workload *archive_workload_create(struct sim_cluster *cluster, struct history *history,
                                                 bool verbose)
{
    struct archive_workload *a = memory_alloc(sizeof(*a));
    *a = (struct archive_workload){cluster, history, cluster->observer, verbose, .next_fault_ns = UINT64_MAX};
    cluster->observer = (struct cluster_observer){a, on_node_started, on_node_stopping};
    CLUSTER_FOR_EACH_NODE (n, cluster)
        if (n->node != NULL)
            install_probe(a, n);
    return a;
}

static bool is_at_target(void *data)
{
    return ((const struct archive_workload *)data)->is_at_target;
}

bool archive_workload_advance(struct archive_workload *a, struct sim *sim, uint64_t duration_ns)
{
    if (a == NULL || a->target == NULL || sim_now_ns(sim) + duration_ns < a->target->at_ns) {
        sim_run_for(sim, duration_ns);
        return true;
    }
    return !sim_run_until(sim, duration_ns, is_at_target, a);
}

void archive_workload_step(struct archive_workload *a)
{
    if (a == NULL)
        return;
    a->latest_ms = max_i64(a->latest_ms, sim_wall_ms(a->cluster->sim) + a->cluster->time_ahead_ms);
    if (now_ns(a) < a->next_fault_ns)
        return;
    inject(a, draw(a, a->has_remote_logs ? 3 : 2) == 0 ? HEALTHY : draw_fault(a));
    archive_workload_start(a);
}

int64_t archive_workload_window_start_ms(const struct archive_workload *a)
{
    return a->latest_ms - (int64_t)a->cluster->options.archive_window_ms;
}
