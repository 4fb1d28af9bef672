/* Compares targets, voters and commits with the hosts of the nodes; see host_checks.h. */
#include "tests/sim/membership/host_checks.h"
#include "node/cluster/cluster.h"
#include "proto/util/memory.h"
#include "tests/sim/checkers/configuration_probe.h"
#include "tests/sim/checkers/probe.h"
#include <inttypes.h>
#include <stdio.h>
#include <uthash.h>

/* The state of a Raft group's newest ready leader at its last check. */
struct led_group {
    uint64_t id;
    uint64_t term, commit_index;
    uint32_t voters;
    UT_hash_handle hh;
};

void host_checks_init(struct host_checks *c, struct sim_cluster *cluster, struct history *history)
{
    *c = (struct host_checks){.cluster = cluster, .history = history};
}

static int count_hosts(uint32_t nodes)
{
    return __builtin_popcount(hosts_of_mask(nodes));
}

static void check_targets(void *data, const struct topic_meta *topic)
{
    struct host_checks *c = data;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        struct node_set target = partition_target(&topic->partitions[i]);
        if (count_hosts(cluster_mask_of(&target)) != (int)target.count)
            history_fail(c->history, "the target 0x%x of %s/%u has two nodes of one host",
                         cluster_mask_of(&target), topic->name, i);
    }
}

/* Returns false only if the node certainly had not stored the entry when the leader committed it. */
static bool may_have_entry(const struct host_checks *c, const struct sim_node *n, uint64_t raft_group_id,
                           uint64_t index)
{
    const struct raft_group *g = cluster_replica_on(n, raft_group_id);
    return g == NULL || raft_group_log(g) == NULL || n->first_core == c->faulty || n->was_corrupted ||
           probe_needs_repair(g) || raft_group_role(g) == RAFT_GROUP_FAILED ||
           log_durable_index(raft_group_log(g)) >= index;
}

static bool is_on_majority(const struct host_checks *c, uint32_t voters, uint64_t raft_group_id,
                           uint64_t index)
{
    uint32_t holders = 0;
    CLUSTER_FOR_EACH_NODE (n, c->cluster)
        if ((voters & cluster_node_bit(n)) != 0 && may_have_entry(c, n, raft_group_id, index))
            holders |= cluster_node_bit(n);
    return count_hosts(holders) > count_hosts(voters) / 2;
}

static struct led_group *find_group(struct host_checks *c, uint64_t id)
{
    struct led_group *k;
    HASH_FIND(hh, c->groups, &id, sizeof(id), k);
    if (k == NULL) {
        k = memory_zalloc(sizeof(*k));
        k->id = id;
        HASH_ADD(hh, c->groups, id, sizeof(k->id), k);
    }
    return k;
}

/* The voters may have changed since the previous step, so either set may have committed the entry. */
static void check_commit(struct host_checks *c, const struct sim_node *n, const struct raft_group *g,
                         uint32_t voters)
{
    struct led_group *k = find_group(c, raft_group_id(g));
    uint64_t term = raft_group_term(g), index = raft_group_commit_index(g);
    if (term < k->term)
        return;
    if (term == k->term && index > k->commit_index) {
        if (!is_on_majority(c, voters, k->id, index) && !is_on_majority(c, k->voters, k->id, index))
            history_fail(c->history,
                         "node %u has committed index %" PRIu64 " of Raft group %" PRIu64
                         ", but only a minority of the hosts of its voters 0x%x has it",
                         n->id, index, k->id, voters);
        counters_add(c->history->counters, "moves_inside_hosts",
                     voters != k->voters && hosts_of_mask(voters) == hosts_of_mask(k->voters));
    }
    k->term = term;
    k->commit_index = index;
    k->voters = voters;
}

static void check_leader(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct host_checks *c = data;
    struct probed_configuration now;
    if (!raft_group_is_ready_leader(g) || !probe_configuration(g, &now))
        return;
    if (p == NULL && hosts_of_mask(now.voters) != now.voters)
        history_fail(c->history, "the voters 0x%x of the metadata log include a core other than the first",
                     now.voters);
    check_commit(c, n, g, now.voters);
}

void host_checks_step(struct host_checks *c, const struct sim_node *faulty)
{
    if (!cluster_has_cores(c->cluster))
        return;
    const struct metadata *m = cluster_newest_metadata(c->cluster);
    c->faulty = faulty;
    if (m != NULL && metadata_version(m) > c->metadata_version) {
        c->metadata_version = metadata_version(m);
        metadata_each_stored_topic(m, check_targets, c);
    }
    CLUSTER_FOR_EACH_NODE (n, c->cluster)
        if (n->has_run && n->node != NULL && !n->stopping)
            cluster_each_group(n, check_leader, c);
}

bool host_checks_settled(const struct host_checks *c, char *why, size_t why_size)
{
    const struct metadata *m = cluster_newest_metadata(c->cluster);
    CLUSTER_FOR_EACH_NODE (n, c->cluster) {
        bool is_wanted = cluster_node_is_member(n), is_listed = m != NULL && metadata_node(m, n->id) != NULL;
        if (n == n->first_core || (cluster_node_is_up(n) == is_wanted && is_listed == is_wanted))
            continue;
        snprintf(why, why_size, "host %u wants %u cores, but its core %u is %s, and is %s the metadata",
                 n->first_core->id, cluster_node_is_member(n->first_core) ? n->first_core->config.cores : 0,
                 core_of_node(n->id), cluster_node_is_up(n) ? "up" : "down", is_listed ? "in" : "not in");
        return false;
    }
    return true;
}
