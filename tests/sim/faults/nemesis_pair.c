/* Finds a Raft group in which two replicas can be corrupted without data loss, and corrupts them. */
#include "tests/sim/faults/nemesis_pair.h"
#include "node/storage/log/log_internal.h"
#include <inttypes.h>

enum { MS = 1000000, REPLICAS = 3 };

struct group_search {
    uint64_t raft_group_id;
    struct raft_group *group;
};

static void find_group(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct group_search *l = data;
    (void)n, (void)p;
    if (raft_group_id(g) == l->raft_group_id && raft_group_role(g) != RAFT_GROUP_FAILED)
        l->group = g;
}

static const struct log *log_of(struct sim_node *n, uint64_t id)
{
    struct group_search l = {.raft_group_id = id};
    unsigned replicas, voters;
    if (cluster_node_is_up(n))
        cluster_each_group(n, find_group, &l);
    if (l.group == NULL)
        return NULL;
    raft_group_replicas(l.group, &replicas);
    raft_group_voters(l.group, &voters);
    return replicas == REPLICAS && voters == REPLICAS && raft_group_has_voter(l.group, n->id)
               ? raft_group_log(l.group)
               : NULL;
}

/* Returns true if the entire log is durable and its first segment still exists and is sealed. */
static bool can_be_truncated(const struct log *log)
{
    return log_durable_index(log) == log_last_index(log) && log_oldest(log) != NULL &&
           log_oldest(log)->header.base_index == 1 && log_active(log) != log_oldest(log);
}

static bool is_up_to_date(const struct log *log, const struct log *with)
{
    return log_durable_index(log) >= log_last_index(with) && log_last_term(log) >= log_last_term(with);
}

/* Returns the second node to corrupt, or NULL unless both other replicas are up to date. */
static struct sim_node *find_second(struct sim_cluster *c, const struct sim_node *first, uint64_t id,
                                    const struct log *log)
{
    struct sim_node *second = NULL;
    unsigned up_to_date = 0;
    CLUSTER_FOR_EACH_NODE (node, c) {
        const struct log *other = node->host == first->host ? NULL : log_of(node, id);
        if (other == NULL || !is_up_to_date(other, log))
            continue;
        up_to_date++;
        if (second == NULL && can_be_truncated(other) && is_up_to_date(log, other))
            second = node;
    }
    return up_to_date == REPLICAS - 1 ? second : NULL;
}

static void truncate_first_segment(struct sim_node *node, uint64_t id, uint64_t position)
{
    char directory[CLUSTER_PATH_SIZE], path[128];
    cluster_group_directory(node, id, directory);
    snprintf(path, sizeof(path), "%s/%020d.log", directory, 1);
    sim_disk_corrupt(node->host, path, position, SIM_TRUNCATED_FILE);
}

struct choice {
    struct sim_cluster *cluster;
    unsigned seen;
    uint64_t raft_group_id;
    uint64_t size; /* Size of the first segment, in bytes. */
    struct sim_node *second;
};

static void choose(void *data, struct sim_node *first, struct raft_group *g, struct partition *p)
{
    struct choice *c = data;
    const struct log *log = log_of(first, raft_group_id(g));
    (void)p;
    if (log == NULL || !can_be_truncated(log))
        return;
    struct sim_node *second = find_second(c->cluster, first, raft_group_id(g), log);
    if (second == NULL || sim_random(c->cluster->sim, ++c->seen) != 0)
        return;
    c->raft_group_id = raft_group_id(g);
    c->size = log_oldest(log)->end.position;
    c->second = second;
}

bool nemesis_corrupt_pair(struct sim_cluster *cluster, struct sim_node *first)
{
    struct choice c = {.cluster = cluster};
    cluster_each_group(first, choose, &c);
    if (c.second == NULL)
        return false;
    struct sim_node *pair[] = {first, c.second};
    for (int i = 0; i < 2; i++) {
        cluster_kill(pair[i], sim_random(cluster->sim, 1000) * MS);
        pair[i]->was_corrupted = true;
        truncate_first_segment(pair[i], c.raft_group_id, sim_random(cluster->sim, c.size));
    }
    counters_add(cluster->counters, "pairs_corrupted", 1);
    return true;
}
