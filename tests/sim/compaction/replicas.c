/* Counts merges, interrupted swaps and catch-ups of the compacted topic; see replicas.h. */
#include "tests/sim/compaction/replicas.h"
#include "node/partition/internal.h"
#include "node/storage/log/log_cleaning.h"
#include "tests/sim/checkers/compacted_logs.h"
#include "tests/sim/compaction/key_history.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static void find_topic(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    (void)n;
    if (p != NULL && strcmp(partition_topic(p), COMPACTED_TOPIC) == 0)
        *(uint64_t *)data = raft_group_id(g);
}

struct partition *compacted_replica_of(const struct compacted_replicas *r, const struct sim_node *n)
{
    struct partition *p = cluster_node_is_up(n) ? broker_partition(n->node->broker, r->raft_group_id) : NULL;
    return p != NULL && partition_group(p) != NULL && raft_group_log(partition_group(p)) != NULL ? p : NULL;
}

/* The temporary files in a replica's directory (see "Compacted segments" in disk-format.md). */
struct swap_files {
    bool has_new_log, has_new_index, is_committed;
};

static void note_file(void *data, const char *name)
{
    struct swap_files *files = data;
    files->has_new_log |= strstr(name, ".log.new") != NULL;
    files->has_new_index |= strstr(name, ".idx.new") != NULL;
    files->is_committed |= strstr(name, ".swap") != NULL;
}

static struct swap_files list_files(const struct compacted_replicas *r, const struct sim_node *n)
{
    struct swap_files files = {0};
    char directory[CLUSTER_PATH_SIZE];
    cluster_group_directory(n, r->raft_group_id, directory);
    env_dir_list(sim_host_env(n->host), directory, note_file, &files);
    return files;
}

/* The node has just started, and has not recovered its partitions yet. */
static void count_leftovers(struct compacted_replicas *r, const struct sim_node *n)
{
    struct swap_files files = list_files(r, n);
    counters_add(r->cluster->counters, "compaction_swaps_interrupted", files.is_committed);
    counters_add(r->cluster->counters, "compaction_rewrites_interrupted",
                 files.has_new_log && !files.is_committed);
}

static void count_changes(struct compacted_replicas *r, const struct replica_view *before,
                          struct replica_view *now, const struct raft_group *g)
{
    struct counters *counters = r->cluster->counters;
    if (now->first_index != before->first_index)
        return;
    if (now->is_cleaning && now->segment_count < before->segment_count)
        counters_add(counters, "compaction_merges", 1);
    now->has_copied = raft_group_catching_up(g) && now->end_offset > before->end_offset &&
                      before->end_offset < r->leader_cleaned_offset;
    now->has_inherited = raft_group_catching_up(g) && before->cleaned_offset == 0 && now->cleaned_offset > 0;
    if (now->has_copied)
        counters_add(counters, "compaction_chunks_copied", 1);
}

static void observe(struct compacted_replicas *r, const struct sim_node *n, const struct partition *p)
{
    const struct log *log = raft_group_log(p->group);
    struct replica_view *view = &r->views[n->slot];
    struct replica_view now = {.incarnation = n->incarnation,
                               .is_open = true,
                               .first_index = log_first_index(log),
                               .end_offset = log_end_offset(log),
                               .cleaned_offset = log_cleaning(log).cleaned_offset,
                               .is_cleaning = p->cleaner.pass != NULL};
    if (now.is_cleaning) {
        free(log_summarize(log, &now.segment_count));
        now.has_new_index = list_files(r, n).has_new_index;
        /* A worker changes the files at one instant, but its syncs take effect later. */
        now.may_be_swapping = view->has_new_index && !now.has_new_index;
    }
    if (raft_group_is_ready_leader(p->group)) {
        r->leader_cleaned_offset = log_cleaning(log).cleaned_offset;
        r->leader_horizon_offset = log_cleaning(log).horizon_offset;
    }
    if (view->is_open)
        count_changes(r, view, &now, p->group);
    *view = now;
}

void compacted_replicas_step(struct compacted_replicas *r)
{
    CLUSTER_FOR_EACH_NODE (n, r->cluster) {
        if (!cluster_node_is_up(n) || !n->has_run)
            continue;
        if (r->raft_group_id == 0)
            cluster_each_group(n, find_topic, &r->raft_group_id);
        if (r->views[n->slot].incarnation != n->incarnation) {
            r->views[n->slot] = (struct replica_view){.incarnation = n->incarnation};
            count_leftovers(r, n);
        }
        const struct partition *p = compacted_replica_of(r, n);
        if (p != NULL)
            observe(r, n, p);
    }
}

bool compacted_replicas_are_at_rest(const struct compacted_replicas *r, char *why, size_t why_size)
{
    CLUSTER_FOR_EACH_NODE (n, r->cluster) {
        const struct partition *p = compacted_replica_of(r, n);
        if (p == NULL)
            continue;
        const struct compaction *state = &p->cleaner.state;
        int64_t end = partition_end_offset(p);
        bool has_reached_end = state->horizon_offset == end || partition_start_offset(p) == end;
        if (partition_last_stable_offset(p) == end && compacted_log_is_current(p) && has_reached_end)
            continue;
        struct log_cleaning progress = log_cleaning(raft_group_log(p->group));
        snprintf(why, why_size,
                 "%s on node %u is cleaned to %" PRId64 " of %" PRId64 ", purged to %" PRId64 " of %" PRId64
                 ", and stable to %" PRId64 " of %" PRId64,
                 COMPACTED_TOPIC, n->id, progress.cleaned_offset, state->target_offset,
                 progress.purged_offset, state->horizon_offset, partition_last_stable_offset(p), end);
        return false;
    }
    return true;
}
