/* Infers which votes were counted in each election, and checks that the voters keep them. */
#include "tests/sim/checkers/votes.h"
#include "node/cluster/cluster.h"
#include "node/partition/internal.h"
#include "proto/util/memory.h"
#include "tests/sim/checkers/probe.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <uthash.h>

struct voted_group {
    uint64_t id;
    char name[TOPIC_NAME_MAX + 16];
    bool is_checked;
    uint64_t led_term; /* Newest term that had a leader. */
    struct {
        uint64_t step; /* Step in which the replica was last seen. */
        uint64_t term;
        uint32_t vote;         /* Node id of the chosen candidate, or 0. */
        bool pending;          /* True if the replica has journal records that are not durable. */
        uint64_t counted_term; /* Newest term in which the replica's vote was counted, or 0. */
        uint32_t counted_vote; /* Candidate that received the counted vote. */
    } nodes[CLUSTER_MAX_NODES];
    UT_hash_handle hh;
};

/* The state of one pass over all nodes, which collects the new elections. */
struct scan {
    struct votes *votes;
    const struct sim_node *exempt;
    struct elected {
        struct voted_group *group;
        uint32_t leader;
        uint32_t voters; /* A mask of 1 << slot. */
    } elected[64];
    unsigned elections;
};

void votes_init(struct votes *v, struct sim_cluster *cluster, struct history *history)
{
    *v = (struct votes){.cluster = cluster, .history = history};
}

/* Returns false for topics that the workload deletes. Their votes may legitimately be lost: if a node deletes
 * a replica and then restarts with older metadata, it recreates the replica without its vote. */
static bool is_permanent(const struct partition *p)
{
    return p == NULL || strncmp(partition_topic(p), "churn", 5) != 0;
}

static struct voted_group *group_add(struct votes *v, const struct raft_group *g, const struct partition *p)
{
    struct voted_group *k = memory_zalloc(sizeof(*k));
    k->id = raft_group_id(g);
    k->is_checked = is_permanent(p);
    if (p == NULL)
        snprintf(k->name, sizeof(k->name), "metadata log");
    else
        snprintf(k->name, sizeof(k->name), "%s/%u", partition_topic(p), partition_index(p));
    HASH_ADD(hh, v->groups, id, sizeof(k->id), k);
    return k;
}

static struct voted_group *group_of(struct votes *v, const struct raft_group *g, const struct partition *p)
{
    uint64_t id = raft_group_id(g);
    struct voted_group **recent = &v->recent[id % VOTES_RECENT];
    if (*recent == NULL || (*recent)->id != id)
        HASH_FIND(hh, v->groups, &id, sizeof(id), *recent);
    if (*recent == NULL)
        *recent = group_add(v, g, p);
    return *recent;
}

static void check_vote_is_kept(struct votes *v, const struct voted_group *k, unsigned i)
{
    uint64_t term = k->nodes[i].term, counted = k->nodes[i].counted_term;
    if (term > counted || (term == counted && k->nodes[i].vote == k->nodes[i].counted_vote))
        return;
    history_fail(v->history,
                 "%s: node %u has voted for node %u in term %" PRIu64
                 ", which was counted, and has lost that vote: now it is in term %" PRIu64
                 " with a vote for %u",
                 k->name, node_of_slot(i), k->nodes[i].counted_vote, counted, term, k->nodes[i].vote);
}

static void scan_replica(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct scan *r = data;
    struct probed_vote now;
    struct voted_group *k = group_of(r->votes, g, p);
    if (!k->is_checked || !probe_vote(g, &now))
        return;
    unsigned i = n->slot;
    k->nodes[i].step = r->votes->steps;
    k->nodes[i].term = now.term;
    k->nodes[i].vote = now.vote;
    k->nodes[i].pending = now.pending;
    if (n->first_core != r->exempt && !now.corrupt)
        check_vote_is_kept(r->votes, k, i);
    if (!now.leads || now.term <= k->led_term || r->elections == sizeof(r->elected) / sizeof(r->elected[0]))
        return;
    k->led_term = now.term;
    r->elected[r->elections++] = (struct elected){k, n->id, now.voters};
}

/* Records the votes that must have been counted in an election. A replica that is unavailable or has moved to
 * a newer term is treated as a possible voter. */
static void count_votes(struct votes *v, const struct elected *e)
{
    struct voted_group *k = e->group;
    unsigned voters = (unsigned)__builtin_popcount(e->voters), possible = 0;
    uint32_t given = 0;
    for (unsigned i = 0; i < CLUSTER_MAX_NODES; i++) {
        if ((e->voters >> i & 1) == 0)
            continue;
        bool seen = v->seen_step[i] != 0 && k->nodes[i].step == v->seen_step[i];
        bool voted = seen && k->nodes[i].term == k->led_term && k->nodes[i].vote == e->leader;
        bool has_newer_term = seen && k->nodes[i].term > k->led_term;
        given |= (uint32_t)voted << i;
        possible += voted || has_newer_term || !seen;
    }
    if (voters < 2 || possible != voters / 2 + 1)
        return;
    for (unsigned i = 0; i < CLUSTER_MAX_NODES; i++) {
        if ((given >> i & 1) == 0)
            continue;
        k->nodes[i].counted_term = k->led_term;
        k->nodes[i].counted_vote = e->leader;
        counters_add(v->history->counters, "votes_counted", 1);
        if (k->nodes[i].pending && node_of_slot(i) != e->leader)
            v->unsynced_voter = &v->cluster->nodes[i];
    }
}

void votes_step(struct votes *v, const struct sim_node *exempt)
{
    struct scan r; /* Not zeroed, because `elected` is large and few of its entries are used. */
    r.votes = v;
    r.exempt = exempt;
    r.elections = 0;
    v->steps++;
    v->unsynced_voter = NULL;
    CLUSTER_FOR_EACH_NODE (n, v->cluster) {
        unsigned i = n->slot;
        if (n->node == NULL || n->stopping || n->first_core->disk_of != n->first_core->id) {
            v->seen_step[i] = 0;
            continue;
        }
        if (v->seen_step[i] != 0 && !n->has_run)
            continue;
        v->seen_step[i] = v->steps;
        cluster_each_group(n, scan_replica, &r);
    }
    for (unsigned i = 0; i < r.elections; i++)
        count_votes(v, &r.elected[i]);
}
