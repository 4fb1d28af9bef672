/* Injects disk faults: slow, full and failing disks, and corruption of durable data. */
#include "node/storage/journal/journal_internal.h"
#include "node/storage/log/log_internal.h"
#include "tests/sim/faults/nemesis_internal.h"
#include <inttypes.h>
#include <string.h>

void nemesis_slow_disk(struct nemesis *n, struct sim_node *v)
{
    uint64_t worst_ms = nemesis_draw(n, 8) == 0 ? 3000 : 1 + nemesis_draw(n, 200);
    sim_disk_latency(v->host, 200000, worst_ms * MS);
}

void nemesis_fill_disk(struct nemesis *n, struct sim_node *v)
{
    uint64_t free_bytes = 0;
    if (env_free_space(sim_host_env(v->host), "/", &free_bytes) != 0)
        return;
    sim_disk_capacity(v->host, (UINT64_C(1) << 40) - free_bytes + nemesis_draw(n, 200 * 1024));
    sim_disk_thin(v->host, nemesis_draw(n, 2) == 0);
}

void nemesis_heal_disk(struct nemesis *n, struct sim_node *v)
{
    uint64_t worst_ns = n->profile->disk_ms * (uint64_t)MS;
    sim_disk_latency(v->host, 200000, worst_ns > 0 ? worst_ns : 600000);
    sim_disk_capacity(v->host, UINT64_C(1) << 40);
    sim_disk_thin(v->host, false);
    sim_disk_fail_syncs(v->host, 0);
    sim_disk_fail_next_sync(v->host, NULL);
    sim_disk_stall_next_sync(v->host, NULL, 0);
    sim_disk_fail_reads(v->host, 0);
    sim_disk_corrupt_reads(v->host, 0);
}

/* Returns the run's faulty node, choosing `v` if there is none yet. Only one disk may be faulty, because
 * replication cannot recover data that a majority has lost. */
struct sim_node *nemesis_faulty_disk(struct nemesis *n, struct sim_node *v)
{
    if (n->faulty_disk == NULL)
        n->faulty_disk = v->first_core;
    return n->faulty_disk;
}

void nemesis_break_syncs(struct nemesis *n, struct sim_node *v)
{
    sim_disk_fail_syncs(nemesis_faulty_disk(n, v)->host, 5000 + (unsigned)nemesis_draw(n, 200000));
}

void nemesis_break_reads(struct nemesis *n, struct sim_node *v)
{
    struct sim_node *node = nemesis_faulty_disk(n, v);
    if (!cluster_node_is_up(node))
        return;
    if (nemesis_draw(n, 2) == 0)
        sim_disk_fail_reads(node->host, 5000 + (unsigned)nemesis_draw(n, 50000));
    else
        sim_disk_corrupt_reads(node->host, 5000 + (unsigned)nemesis_draw(n, 50000));
}

static void add_side_file(void *names, const char *name)
{
    const char *suffix = strrchr(name, '.');
    if (suffix != NULL &&
        (strcmp(suffix, ".side") == 0 || strcmp(suffix, ".ids") == 0 || strcmp(suffix, ".keys") == 0))
        bytes_append(names, name, strlen(name) + 1);
}

static void lose_side_files(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct nemesis *n = data;
    struct env *env = sim_host_env(node->host);
    struct bytes names = {0};
    char directory[CLUSTER_PATH_SIZE], path[256];
    (void)p;
    cluster_group_directory(node, raft_group_id(g), directory);
    env_dir_list(env, directory, add_side_file, &names);
    for (size_t at = 0; at < names.size; at += strlen((char *)names.data + at) + 1) {
        uint64_t kind = nemesis_draw(n, 3);
        snprintf(path, sizeof(path), "%s/%s", directory, (char *)names.data + at);
        if (kind == 0 && env_remove(env, path) == 0)
            counters_add(n->counters, "side_files_removed", 1);
        if (kind == 1 && sim_disk_flip(node->host, path, nemesis_draw(n, 160)) == 0)
            counters_add(n->counters, "side_files_corrupted", 1);
    }
    bytes_close(&names);
}

/* A side index is derived from the log, so any number of nodes may lose theirs. */
void nemesis_lose_side_files(struct nemesis *n, struct sim_node *v)
{
    cluster_each_group(cluster_draw_core(v), lose_side_files, n);
    if (nemesis_draw(n, 3) == 0)
        cluster_kill(v, nemesis_draw_down_ns(n));
}

struct choice {
    struct nemesis *nemesis;
    unsigned seen;
    struct raft_group *group;
};

/* Chooses uniformly among the Raft groups that tolerate the loss of a replica (reservoir sampling). */
static void choose(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct choice *c = data;
    unsigned replicas;
    (void)node, (void)p;
    raft_group_voters(g, &replicas);
    if (replicas >= 3 && raft_group_role(g) != RAFT_GROUP_FAILED && nemesis_draw(c->nemesis, ++c->seen) == 0)
        c->group = g;
}

static bool has_truncation_point(const struct nemesis *n, uint64_t group)
{
    for (unsigned i = 0; i < n->truncation_point_count; i++)
        if (n->truncation_points[i].raft_group_id == group)
            return true;
    return false;
}

/* Records the end of a fully durable partition log. It skips the metadata log, because a node opens no
 * partitions while that log is corrupt. */
static void record_truncation_point(void *data, struct sim_node *node, struct raft_group *g,
                                    struct partition *p)
{
    struct nemesis *n = data;
    const struct log *log = raft_group_log(g);
    unsigned replicas;
    (void)node;
    raft_group_voters(g, &replicas);
    if (p != NULL && n->truncation_point_count < TRUNCATION_POINTS_MAX && replicas >= 3 &&
        raft_group_role(g) != RAFT_GROUP_FAILED && log_durable_index(log) == log_last_index(log) &&
        !has_truncation_point(n, raft_group_id(g)))
        n->truncation_points[n->truncation_point_count++] = (struct truncation_point){
            .raft_group_id = raft_group_id(g), .index = log_last_index(log), .end = log_size_bytes(log)};
}

void nemesis_schedule_corruption(struct nemesis *n, struct sim_node *node, enum sim_corruption kind)
{
    struct choice c = {.nemesis = n};
    if (!cluster_node_is_up(node) ||
        n->corruption.node != NULL) /* Only one corruption is pending at a time. */
        return;
    node = cluster_draw_core(node);
    cluster_each_group(node, choose, &c);
    if (c.group == NULL)
        return;
    const struct log *log = raft_group_log(c.group);
    /* The first entries of an empty log would be corrupted before the journal records them as durable. */
    if (log_durable_index(log) == log_last_index(log) && log_last_index(log) >= log_first_index(log))
        n->corruption = (struct pending_corruption){.node = node,
                                                    .raft_group_id = raft_group_id(c.group),
                                                    .kind = kind,
                                                    .index = log_last_index(log),
                                                    .size = log_size_bytes(log) / 2 + 1,
                                                    .in_pair = nemesis_draw(n, 3) == 0,
                                                    .since_ns = sim_now_ns(n->sim)};
    n->truncation_point_count = 0;
}

/* While a truncation is pending, records the current end of each fully durable log on the target node. */
void nemesis_record_truncation_points(struct nemesis *n)
{
    struct pending_corruption *o = &n->corruption;
    if (o->node != NULL && o->kind == SIM_TRUNCATED_FILE && o->journal_sequence == 0 &&
        cluster_node_is_up(o->node))
        cluster_each_group(o->node, record_truncation_point, n);
}

void nemesis_mark_durable_points(struct nemesis *n, const struct journal *journal)
{
    for (unsigned i = 0; i < n->truncation_point_count; i++) {
        struct journal_group state = {0};
        journal_get(journal, n->truncation_points[i].raft_group_id, &state);
        n->truncation_points[i].is_durable = state.recorded_durable_index > n->truncation_points[i].index;
    }
}

/* Returns true if the WAL has records of the log, while its newest entries may be only in the segment and are
 * not recorded in the journal. The replay could then restore all recorded entries, and the loss of the others
 * would look like a torn tail (decision 7). */
static bool replay_could_hide_truncation(const struct sim_node *node, uint64_t raft_group_id)
{
    const struct journal *journal = node->node->journal;
    const struct partition *p = broker_partition(node->node->broker, raft_group_id);
    const struct raft_group *g = p != NULL ? partition_group(p) : NULL;
    const struct log *log = g != NULL ? raft_group_log(g) : NULL;
    if (log == NULL)
        return true;
    bool is_recorded =
        log->recorded_durable_index >= log_last_index(log) && journal_durable(journal) == journal->sequence;
    return log->wal.incarnation != 0 && log->wal.client.pinned_frame == 0 && !is_recorded;
}

/* Marks a truncation point as not durable if Raft has since truncated a conflicting suffix at that point. The
 * journal on disk may not cover the replacement entries, even once the journal in memory does. */
void nemesis_recheck_durable_points(struct nemesis *n, const struct sim_node *node)
{
    for (unsigned i = 0; i < n->truncation_point_count; i++) {
        struct journal_group state = {0};
        if (cluster_node_is_up(node))
            journal_get(node->node->journal, n->truncation_points[i].raft_group_id, &state);
        if (state.recorded_durable_index <= n->truncation_points[i].index)
            n->truncation_points[i].is_durable = false;
        else
            n->truncation_points[i].may_be_hidden =
                replay_could_hide_truncation(node, n->truncation_points[i].raft_group_id);
    }
}

/* Returns true once the journal on disk records the target bytes of the pending corruption as durable. A
 * truncation also removes all later entries, so it waits until a replay of the WAL cannot hide their loss. */
bool nemesis_corruption_is_ready(struct nemesis *n)
{
    struct journal_group state = {0};
    struct pending_corruption *o = &n->corruption;
    if (o->node == NULL || !cluster_node_is_up(o->node))
        return false;
    struct journal *journal = o->node->node->journal;
    journal_get(journal, o->raft_group_id, &state);
    if (state.recorded_durable_index < o->index) {
        o->journal_sequence = 0;
        return false;
    }
    if (o->incarnation != o->node->incarnation || o->journal_sequence == 0) {
        o->incarnation = o->node->incarnation;
        o->journal_sequence = journal->sequence;
    }
    bool may_be_hidden = o->kind == SIM_TRUNCATED_FILE && o->raft_group_id != METADATA_GROUP_ID &&
                         replay_could_hide_truncation(o->node, o->raft_group_id);
    return journal_durable(journal) >= o->journal_sequence && !may_be_hidden;
}

void nemesis_corrupt_file(struct nemesis *n)
{
    static const char *const counters[] = {"bits_flipped", "writes_lost", "writes_misdirected",
                                           "logs_truncated"};
    char directory[CLUSTER_PATH_SIZE], path[128];
    struct pending_corruption *o = &n->corruption;
    bool index = o->kind != SIM_TRUNCATED_FILE && nemesis_draw(n, 4) == 0;
    cluster_group_directory(o->node, o->raft_group_id, directory);
    snprintf(path, sizeof(path), "%s/%020d.%s", directory, 1, index ? "idx" : "log");
    if (n->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] node %u: %s in %s\n", sim_now_ns(n->sim) / MS, o->node->id,
                counters[o->kind], path);
    /* Half of the truncations empty the file, so they end at a batch boundary. */
    uint64_t position =
        o->kind == SIM_TRUNCATED_FILE && nemesis_draw(n, 2) == 0 ? 0 : nemesis_draw(n, o->size);
    if (sim_disk_corrupt(o->node->host, path, position, o->kind) == 0)
        counters_add(n->counters, counters[o->kind], 1);
    o->node = NULL;
}

/* Truncates the logs at their recorded points. Most truncations end at a batch boundary, where only the
 * journal reveals that entries are missing. */
void nemesis_truncate_logs(struct nemesis *n)
{
    char directory[CLUSTER_PATH_SIZE], path[128];
    for (unsigned i = 0; i < n->truncation_point_count; i++) {
        const struct truncation_point *o = &n->truncation_points[i];
        if (!o->is_durable || o->may_be_hidden || o->end == 0) /* Recovery could not detect the loss. */
            continue;
        cluster_group_directory(n->corruption.node, o->raft_group_id, directory);
        snprintf(path, sizeof(path), "%s/%020d.log", directory, 1);
        uint64_t end = nemesis_draw(n, 4) != 0 ? o->end : nemesis_draw(n, o->end);
        if (sim_disk_corrupt(n->corruption.node->host, path, end, SIM_TRUNCATED_FILE) == 0)
            counters_add(n->counters, "logs_truncated", 1);
    }
    n->corruption.node = NULL;
}

/* Sometimes corrupts one of the two copies of a stopped node's journal. It always picks the same copy on a
 * given disk, so the other copy stays as the process left it. */
void nemesis_corrupt_journal(struct nemesis *n, struct sim_node *node)
{
    const char *path = node->disk_of % 2 == 0 ? "/data/journal" : "/data/journal.copy";
    enum sim_corruption kind = (enum sim_corruption)nemesis_draw(n, SIM_TRUNCATED_FILE + 1);
    if (nemesis_draw(n, 4) == 0 && sim_disk_corrupt(node->host, path, nemesis_draw(n, 4096), kind) == 0)
        counters_add(n->counters, "journals_corrupted", 1);
}
