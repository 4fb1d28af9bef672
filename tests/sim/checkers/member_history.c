/* Checks the configurations and the erased replicas of one Raft group; see member_history.h. */
#include "tests/sim/checkers/member_history.h"
#include "node/cluster/cluster.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "tests/sim/checkers/probe.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* Returns the newest known configuration with an index up to `index`, or NULL. */
static const struct probed_configuration *committed_at(const struct member_history *h, uint64_t index)
{
    for (size_t i = h->count; i > 0; i--)
        if (h->committed[i - 1].index <= index)
            return &h->committed[i - 1];
    return NULL;
}

uint32_t member_history_voters(const struct member_history *h)
{
    return h->count > 0 ? h->committed[h->count - 1].voters : 0;
}

void member_history_reset(struct member_history *h)
{
    free(h->committed);
    *h = (struct member_history){.history = h->history,
                                 .raft_group_id = h->raft_group_id,
                                 .name = h->name,
                                 .reported_index = UINT64_MAX};
}

/* Returns the partition in the node's metadata, or NULL for the metadata log and for an unknown one. */
static const struct partition_meta *partition_on(const struct member_history *h, const struct sim_node *n)
{
    const struct partition_meta *p;
    return metadata_topic_by_group(cluster_metadata(n->node->cluster), h->raft_group_id, &p) != NULL ? p
                                                                                                     : NULL;
}

/* ---- configurations ---- */

static void check_first_entry(struct member_history *h, const struct sim_node *n, const struct raft_group *g)
{
    struct probed_configuration first;
    if (!probe_configuration_at(g, 1, &first))
        return;
    if (h->founders != 0 && h->founders != first.voters)
        history_fail(h->history, "%s: the first entry has the voters 0x%x on node %u, but 0x%x on others",
                     h->name, first.voters, n->id, h->founders);
    h->founders = first.voters;
}

static void check_successor(struct member_history *h, const struct raft_group *g,
                            const struct probed_configuration *before, const struct probed_configuration *now)
{
    if (__builtin_popcount(before->voters ^ now->voters) > 1 &&
        probe_count_configurations(g, before->index, now->index) == 0)
        history_fail(h->history, "%s: the voters change from 0x%x to 0x%x in the entry at index %" PRIu64,
                     h->name, before->voters, now->voters, now->index);
}

static void count_change(struct member_history *h, const struct probed_configuration *before,
                         const struct probed_configuration *now)
{
    struct counters *counters = h->history->counters;
    uint32_t removed = (before->voters | before->learners) & ~(now->voters | now->learners);
    if (h->raft_group_id == METADATA_GROUP_ID) {
        counters_add(counters, "metadata_learners_added", (now->learners & ~before->learners) != 0);
        counters_add(counters, "metadata_voters_added", (now->voters & ~before->voters) != 0);
        counters_add(counters, "metadata_voters_removed", (before->voters & ~now->voters) != 0);
        return;
    }
    counters_add(counters, "learners_added", (now->learners & ~before->learners) != 0);
    counters_add(counters, "learners_promoted", (now->voters & ~before->voters) != 0);
    counters_add(counters, "learners_removed", (removed & before->learners) != 0);
    counters_add(counters, "voters_removed", (removed & before->voters) != 0);
}

static void add_committed(struct member_history *h, const struct raft_group *g,
                          const struct probed_configuration *now)
{
    if (h->count > 0) {
        check_successor(h, g, &h->committed[h->count - 1], now);
        count_change(h, &h->committed[h->count - 1], now);
    }
    h->committed = memory_realloc(h->committed, (h->count + 1) * sizeof(*h->committed));
    h->committed[h->count++] = *now;
}

static void check_is_newest(struct member_history *h, const struct sim_node *n, const struct raft_group *g,
                            const struct probed_configuration *now)
{
    const struct probed_configuration *known = committed_at(h, raft_group_commit_index(g));
    if (known == NULL || known->index < now->index ||
        (known->voters == now->voters && known->learners == now->learners))
        return;
    history_fail(h->history,
                 "%s: node %u uses the voters 0x%x and learners 0x%x of index %" PRIu64
                 ", but has committed 0x%x and 0x%x at index %" PRIu64,
                 h->name, n->id, now->voters, now->learners, now->index, known->voters, known->learners,
                 known->index);
}

/* Returns true if the change removes one of two voters on a host, and `p` names exactly the old members. */
static bool removes_sibling(const struct partition_meta *p, const struct probed_configuration *before,
                            const struct probed_configuration *now)
{
    struct node_set voters = partition_voters(p), learners = partition_learners(p);
    if ((cluster_mask_of(&voters) | cluster_mask_of(&learners)) != (before->voters | before->learners))
        return false;
    for (unsigned i = 0; i < learners.count; i++)
        node_set_add(&voters, learners.ids[i]);
    for (unsigned i = 0; i < voters.count; i++) {
        for (unsigned k = 0; k < i; k++) {
            uint32_t pair = cluster_mask_of(&(struct node_set){{voters.ids[k], voters.ids[i]}, 2});
            if (nodes_share_host(voters.ids[k], voters.ids[i]) && (before->voters & pair) == pair &&
                (now->voters & pair) != pair)
                return true;
        }
    }
    return false;
}

/* Checks a configuration that the leader `n` has appended in its own term. */
static void check_change(struct member_history *h, const struct sim_node *n, const struct raft_group *g,
                         const struct probed_configuration *now)
{
    const struct partition_meta *p = partition_on(h, n);
    uint64_t commit = raft_group_commit_index(g), commit_term = probe_term(g, commit);
    /* Beyond its commit index, the log of a deposed leader differs from what its successor has committed. */
    const struct probed_configuration *before =
        committed_at(h, commit < now->index ? commit : now->index - 1);
    h->change_term = raft_group_term(g);
    h->change_index = now->index;
    if (commit_term != 0 && commit_term != h->change_term)
        history_fail(h->history,
                     "%s: node %u changes the members before it has committed an entry of term %" PRIu64,
                     h->name, n->id, h->change_term);
    if (probe_count_configurations(g, commit, now->index) > 0)
        history_fail(h->history, "%s: leader %u has two uncommitted configurations", h->name, n->id);
    if (before == NULL)
        return;
    check_successor(h, g, before, now);
    /* Adding a learner takes two entries, and the second one changes only its role in libraft. */
    bool is_new_step = before->voters != now->voters || before->learners != now->learners;
    if (p != NULL && is_new_step && before->index > 1 && p->members_index < before->index &&
        probe_count_configurations(g, before->index, now->index) == 0 && !removes_sibling(p, before, now))
        history_fail(h->history,
                     "%s: node %u changes the members of index %" PRIu64
                     ", but its metadata has those of index %" PRIu64,
                     h->name, n->id, before->index, p->members_index);
}

static void check_report(struct member_history *h, const struct sim_node *n)
{
    const struct partition_meta *p = partition_on(h, n);
    if (p == NULL || p->members_index <= h->reported_index)
        return;
    const struct probed_configuration *known = committed_at(h, p->members_index);
    struct node_set voters = partition_voters(p);
    h->reported_index = p->members_index;
    if (known != NULL && known->index == p->members_index && known->voters != cluster_mask_of(&voters))
        history_fail(h->history,
                     "%s: the metadata has the voters 0x%x for index %" PRIu64 ", but the log has 0x%x",
                     h->name, cluster_mask_of(&voters), known->index, known->voters);
}

/* ---- replicas ---- */

static void note_replica(struct member_history *h, const struct sim_node *n, const struct raft_group *g)
{
    struct replica_history *r = &h->replicas[n->slot];
    struct probed_vote now;
    if (!r->has_files || r->incarnation != n->incarnation)
        check_first_entry(h, n, g);
    if (r->wipe_count != n->wipe_count)
        *r = (struct replica_history){.wipe_count = n->wipe_count};
    counters_add(h->history->counters, "replicas_added_again", r->was_erased);
    r->was_erased = false;
    r->incarnation = n->incarnation;
    r->stop_count = n->stop_count;
    r->has_files |= log_durable_index(raft_group_log(g)) > 1;
    if (probe_vote(g, &now) && !now.pending) {
        r->term = now.term;
        r->vote = now.vote;
    }
}

void member_history_check(struct member_history *h, const struct sim_node *n, const struct raft_group *g)
{
    struct probed_configuration now;
    if (!probe_configuration(g, &now))
        return;
    note_replica(h, n, g);
    /* Such a replica may lack the entry of its configuration. */
    if (probe_needs_repair(g) || raft_group_catching_up(g))
        return;
    bool leads = raft_group_role(g) == RAFT_GROUP_LEADER;
    if (leads && now.index > 1 && (now.index != h->change_index || raft_group_term(g) != h->change_term) &&
        probe_term(g, now.index) == raft_group_term(g))
        check_change(h, n, g, &now);
    if (now.index <= raft_group_commit_index(g) &&
        (h->count == 0 || now.index > h->committed[h->count - 1].index))
        add_committed(h, g, &now);
    check_is_newest(h, n, g, &now);
    if (leads)
        check_report(h, n);
}

static void ignore_name(void *data, const char *name)
{
    (void)data, (void)name;
}

static bool is_erased(const struct member_history *h, const struct sim_node *n)
{
    char directory[CLUSTER_PATH_SIZE];
    cluster_group_directory(n, h->raft_group_id, directory);
    return env_dir_list(n->node->env, directory, ignore_name, NULL) == ERR_NOT_FOUND;
}

static void check_tombstone(struct member_history *h, const struct sim_node *n)
{
    const struct replica_history *r = &h->replicas[n->slot];
    struct journal_group state;
    journal_get(n->node->journal, h->raft_group_id, &state);
    if (state.term < r->term || (state.term == r->term && r->vote != 0 && state.vote != r->vote))
        history_fail(h->history,
                     "%s: node %u has erased its replica, and has lost its vote for node %u in term %" PRIu64,
                     h->name, n->id, r->vote, r->term);
}

/* The checker misses a configuration if all replicas that have it are stopping. If this node has stopped
 * too, its metadata may be older than the one for which it erased the replica. */
static bool has_missed_removal(const struct member_history *h, const struct sim_node *n)
{
    const struct partition_meta *p = partition_on(h, n);
    return h->replicas[n->slot].stop_count != n->stop_count ||
           (p != NULL && p->members_index > h->committed[h->count - 1].index);
}

void member_history_check_absent(struct member_history *h, const struct sim_node *n, bool disk_is_faulty)
{
    struct replica_history *r = &h->replicas[n->slot];
    if (r->wipe_count != n->wipe_count ||
        metadata_group_was_deleted(cluster_metadata(n->node->cluster), h->raft_group_id))
        return;
    /* A node that has restarted may have erased a deleted partition that its metadata still lists. On a
     * faulty disk, the only trace of a new replica may have been in the WAL. */
    bool has_restarted = r->incarnation != n->incarnation;
    bool may_be_lost = has_restarted && disk_is_faulty;
    if (has_restarted && !cluster_metadata_current(n->node->cluster))
        return;
    if (r->has_files && is_erased(h, n)) {
        r->has_files = false;
        r->was_erased = true;
        counters_add(h->history->counters, "replicas_erased", 1);
        if ((member_history_voters(h) & cluster_node_bit(n)) != 0 && !has_missed_removal(h, n) &&
            !may_be_lost)
            history_fail(h->history,
                         "%s: node %u has erased its replica, but is a voter since index %" PRIu64, h->name,
                         n->id, h->committed[h->count - 1].index);
    }
    if (r->was_erased && !disk_is_faulty)
        check_tombstone(h, n);
}
