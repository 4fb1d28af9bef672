/* Crashes and corrupts replicas of the compacted topic at chosen moments; see faults.h. */
#include "tests/sim/compaction/faults.h"
#include "node/env/thresholds.h"
#include "node/storage/log/log_cleaning.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/units.h"
#include "tests/sim/faults/nemesis_internal.h"
#include <inttypes.h>

enum { GAP_MAX_MS = 4000, RESTART_MAX_MS = 50, ABSENCE_MIN_MS = 1000, ABSENCE_SPREAD_MS = 1500 };
enum { SMALL_CHUNK_BYTES = 4096 }; /* The reduced size of a catch-up's chunks. */

static bool is_due(const struct nemesis *nemesis, enum fault fault, uint64_t due_ns)
{
    return (nemesis->faults >> fault & 1) != 0 && sim_now_ns(nemesis->sim) >= due_ns;
}

static uint64_t next_due_ns(const struct nemesis *nemesis)
{
    return sim_now_ns(nemesis->sim) + sim_random(nemesis->sim, GAP_MAX_MS * NS_PER_MS);
}

static void crash(const struct nemesis *nemesis, struct sim_node *n, const char *counter, uint64_t down_ms)
{
    if (nemesis->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s, node %u\n", (uint64_t)(sim_now_ns(nemesis->sim) / NS_PER_MS),
                counter, n->id);
    counters_add(nemesis->counters, counter, 1);
    cluster_crash(n, down_ms * NS_PER_MS);
}

/* Like the nemesis's graceful restarts, an absence stands for maintenance. */
static void disturb_pass(struct compaction_faults *f, const struct nemesis *nemesis, struct sim_node *n,
                         bool may_be_swapping)
{
    struct sim *sim = nemesis->sim;
    if (is_due(nemesis, FAULT_CRASH, f->crash_ns) && sim_random(sim, may_be_swapping ? 3 : 30) == 0) {
        f->crash_ns = next_due_ns(nemesis);
        crash(nemesis, n, "compaction_passes_crashed", sim_random(sim, RESTART_MAX_MS));
    } else if (is_due(nemesis, FAULT_STOP, 0) && !f->had_absence && sim_random(sim, 10) == 0 &&
               nemesis_all_nodes_up(nemesis)) {
        f->had_absence = true;
        crash(nemesis, n, "compaction_absences", ABSENCE_MIN_MS + sim_random(sim, ABSENCE_SPREAD_MS));
    }
}

static bool may_lose_data(const struct nemesis *nemesis, const struct sim_node *n)
{
    return (nemesis->faulty_disk == NULL || nemesis->faulty_disk == n->first_core) &&
           nemesis->swapped[0] == NULL && nemesis_all_nodes_up(nemesis) &&
           nemesis_all_replicas_intact(nemesis->cluster);
}

/* A segment that has been compacted is covered by a durable snapshot, so recovery cannot mistake the loss for
 * a torn tail. */
static void truncate_compacted(struct compaction_faults *f, struct nemesis *nemesis, struct sim_node *n,
                               const struct partition *p)
{
    const struct log *log = raft_group_log(partition_group(p));
    const struct segment *first = log_oldest(log);
    char directory[CLUSTER_PATH_SIZE], path[128];
    if (first == NULL || first->end.position == 0 ||
        log_cleaning(log).purged_offset <= first->header.base_offset)
        return;
    f->truncation_ns = next_due_ns(nemesis);
    if (!may_lose_data(nemesis, n))
        return;
    cluster_group_directory(n, partition_group_id(p), directory);
    snprintf(path, sizeof(path), "%s/%020" PRIu64 ".log", directory, first->header.base_index);
    uint64_t size = sim_random(nemesis->sim, 2) == 0 ? 0 : sim_random(nemesis->sim, first->end.position);
    nemesis->faulty_disk = n->first_core;
    f->interrupts_copy = sim_random(nemesis->sim, 2) == 0;
    crash(nemesis, n, "compaction_logs_truncated", sim_random(nemesis->sim, RESTART_MAX_MS));
    sim_disk_corrupt(n->host, path, size, SIM_TRUNCATED_FILE);
}

/* Returns true if the first chunk of a refill is likely to end below the horizon. */
static bool needs_several_chunks(const struct nemesis *nemesis, const struct partition *p)
{
    const struct log *log = raft_group_log(partition_group(p));
    const struct segment *first = log_oldest(log);
    if ((nemesis->cluster->small_thresholds >> THRESHOLD_CATCHUP_CHUNK & 1) == 0 || first == NULL)
        return false;
    return first->end.position > 2 * SMALL_CHUNK_BYTES &&
           log_cleaning(log).purged_offset > first->end.offset / 2;
}

void compaction_faults_step(struct compaction_faults *f, const struct compacted_replicas *replicas,
                            struct nemesis *nemesis)
{
    CLUSTER_FOR_EACH_NODE (n, nemesis->cluster) {
        const struct replica_view *view = &replicas->views[n->slot];
        const struct partition *p = n->has_run ? compacted_replica_of(replicas, n) : NULL;
        if (p == NULL)
            continue;
        if (view->has_inherited && n->wipe_count > f->wipe_count) {
            f->wipe_count = n->wipe_count;
            crash(nemesis, n, "compaction_refills_crashed", sim_random(nemesis->sim, RESTART_MAX_MS));
        } else if (nemesis->targeted.node != NULL) {
            continue;
        } else if (view->has_copied && f->interrupts_copy) {
            f->interrupts_copy = false;
            crash(nemesis, n, "compaction_copies_crashed", sim_random(nemesis->sim, RESTART_MAX_MS));
        } else if (view->is_cleaning) {
            disturb_pass(f, nemesis, n, view->may_be_swapping);
        } else if (is_due(nemesis, FAULT_WIPE, 0) && nemesis->faulty_disk == NULL &&
                   needs_several_chunks(nemesis, p)) {
            nemesis_wipe(nemesis, n);
        } else if (is_due(nemesis, FAULT_TRUNCATE_LOG, f->truncation_ns)) {
            truncate_compacted(f, nemesis, n, p);
        }
    }
}
