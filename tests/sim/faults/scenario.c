/* Implements each fault scenario as a small state machine. */
#include "tests/sim/faults/scenario.h"
#include "node/partition/internal.h"
#include "tests/sim/faults/lost_majority.h"
#include "tests/sim/faults/nemesis.h"
#include <stdio.h>
#include <string.h>

enum { MS = 1000000, FIRST_GAP_MS = 300, GAP_MS = 1000 };

static const struct {
    const char *name;
    uint64_t faults; /* Mask of the faults that the run must allow. */
} table[SCENARIOS] = {
    [SCENARIO_OF_SEED] = {"seed", 0},
    [NO_SCENARIO] = {"none", 0},
    [SCENARIO_DEPOSED_LEADER] = {"deposed-leader", FAULT_BIT(FAULT_ISOLATE)},
    [SCENARIO_LOST_ACKS] = {"lost-acks", FAULT_BIT(FAULT_CUT) | FAULT_BIT(FAULT_KILL)},
    [SCENARIO_VOTER_CRASH] = {"voter-crash", FAULT_BIT(FAULT_CRASH) | FAULT_BIT(FAULT_SPLIT)},
    [SCENARIO_LOST_MAJORITY] = {"lost-majority", FAULT_BIT(FAULT_WIPE)},
    [SCENARIO_UPGRADE] = {"upgrade", 0},
};

const char *scenario_name(enum scenario_kind kind)
{
    return table[kind].name;
}

bool scenario_parse(const char *text, unsigned *kind)
{
    for (unsigned k = 0; k < SCENARIOS; k++) {
        if (strcmp(text, table[k].name) != 0)
            continue;
        *kind = k;
        return true;
    }
    for (unsigned k = 0; k < SCENARIOS; k++)
        printf("  %s\n", table[k].name);
    return false;
}

enum scenario_kind scenario_choose(struct sim *sim, uint64_t faults, enum scenario_kind wanted)
{
    enum { NONE_WEIGHT = 2 }; /* Having no scenario is twice as likely as any one kind. */
    unsigned drawn =
        NO_SCENARIO + 1 + (unsigned)sim_random(sim, SCENARIO_UPGRADE - NO_SCENARIO - 1 + NONE_WEIGHT);
    enum scenario_kind kind = wanted != SCENARIO_OF_SEED ? wanted
                              : drawn < SCENARIO_UPGRADE ? (enum scenario_kind)drawn
                                                         : NO_SCENARIO;
    return (table[kind].faults & ~faults) == 0 ? kind : NO_SCENARIO;
}

static uint64_t draw(struct nemesis *n, uint64_t limit)
{
    return sim_random(n->sim, limit);
}

static uint64_t now_ns(const struct nemesis *n)
{
    return sim_now_ns(n->sim);
}

static void wait_ms(struct nemesis *n, uint64_t ms)
{
    n->scenario.next_ns = now_ns(n) + ms * MS;
}

static void next_phase(struct nemesis *n, uint64_t at_most_ms)
{
    n->scenario.phase++;
    n->scenario.deadline_ns = now_ns(n) + at_most_ms * MS;
}

static bool is_overdue(const struct nemesis *n)
{
    return now_ns(n) >= n->scenario.deadline_ns;
}

static void end(struct nemesis *n)
{
    nemesis_heal_environment(n);
    n->scenario.phase = 0;
    wait_ms(n, 1 + draw(n, GAP_MS));
}

static uint64_t election_timeout_ms(const struct nemesis *n)
{
    return n->cluster->nodes[0].config.election_timeout_ms;
}

static void count(struct nemesis *n)
{
    char name[COUNTER_NAME_SIZE];
    snprintf(name, sizeof(name), "scenario %s", scenario_name(n->scenario.kind));
    counters_add(n->counters, name, 1);
    if (n->verbose)
        fprintf(stderr, "[%7llu ms] scenario %s, node %u\n", (unsigned long long)(now_ns(n) / MS),
                scenario_name(n->scenario.kind), n->scenario.node != NULL ? n->scenario.node->id : 0);
}

static void cut_both_ways(struct sim_host *a, struct sim_host *b)
{
    sim_link_cut(a, b);
    sim_link_cut(b, a);
    sim_link_reset(a, b);
}

/* ---- deposed-leader ---- */

static void record_led_partition(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct nemesis *n = data;
    int topic = p != NULL ? history_topic_index(partition_topic(p)) : -1;
    (void)node;
    if (topic < 0 || !raft_group_is_ready_leader(g))
        return;
    unsigned i = (unsigned)partition_index(p);
    n->scenario.ends[topic][i] = history_end(n->workload->history, (unsigned)topic, i);
}

static struct sim_node *pick_leader(struct nemesis *n)
{
    struct scenario *p = &n->scenario;
    struct sim_node *node = cluster_draw_node(n->cluster, cluster_members(n->cluster));
    memset(p->ends, -1, sizeof(p->ends));
    cluster_each_group(cluster_draw_core(node), record_led_partition, n);
    for (unsigned t = 0; t < HISTORY_TOPICS; t++)
        for (unsigned i = 0; i < HISTORY_PARTITIONS; i++)
            if (p->ends[t][i] >= 0)
                return node;
    return NULL;
}

static void cut_client(struct nemesis *n, struct sim_host *client, bool is_stale)
{
    for (unsigned i = 0; i < n->cluster->count; i++) {
        struct sim_node *node = &n->cluster->nodes[i];
        if ((node == n->scenario.node) != is_stale)
            cut_both_ways(client, node->host);
    }
}

/* Cuts the leader off. Its clock runs 10 % slow and the other clocks 10 % fast. In half of the cases it is
 * also frozen until it has been replaced. */
static void depose_leader(struct nemesis *n)
{
    struct scenario *p = &n->scenario;
    nemesis_heal_environment(n);
    p->stale_clients = (unsigned)draw(n, 1u << WORKLOAD_MACHINES);
    for (unsigned i = 0; i < n->cluster->count; i++) {
        struct sim_node *node = &n->cluster->nodes[i];
        sim_host_drift(node->host, node == p->node ? -100000 : 100000);
        if (node != p->node)
            cut_both_ways(node->host, p->node->host);
    }
    cut_client(n, n->workload->admin_host, true);
    for (unsigned i = 0; i < WORKLOAD_MACHINES; i++)
        cut_client(n, n->workload->machines[i].host, (p->stale_clients >> i & 1) != 0);
    if (draw(n, 2) == 0)
        cluster_freeze(p->node);
    count(n);
    next_phase(n, 3 * election_timeout_ms(n) + 1000);
}

/* Returns true if a new leader has committed records to one of the deposed leader's partitions. */
static bool is_replaced(const struct nemesis *n)
{
    for (unsigned t = 0; t < HISTORY_TOPICS; t++)
        for (unsigned i = 0; i < HISTORY_PARTITIONS; i++)
            if (n->scenario.ends[t][i] >= 0 &&
                history_end(n->workload->history, t, i) > n->scenario.ends[t][i])
                return true;
    return false;
}

static void query_deposed_leader(struct nemesis *n)
{
    unsigned topic = (unsigned)draw(n, HISTORY_TOPICS), partition = (unsigned)draw(n, HISTORY_PARTITIONS);
    if (n->scenario.ends[topic][partition] >= 0)
        workload_query_end_offset(n->workload, topic, partition);
}

static void step_deposed(struct nemesis *n)
{
    enum { IDLE, WAITING, QUERYING };
    struct scenario *p = &n->scenario;
    if (p->phase == IDLE) {
        p->node = pick_leader(n);
        if (p->node != NULL)
            depose_leader(n);
    } else if (p->phase == WAITING) {
        if (!p->node->frozen)
            query_deposed_leader(n);
        if (is_overdue(n) || (p->node->frozen && is_replaced(n))) {
            if (p->node->frozen)
                cluster_thaw(p->node);
            next_phase(n, 2 * election_timeout_ms(n));
        }
    } else if (!is_overdue(n)) {
        query_deposed_leader(n);
    } else {
        for (unsigned i = 0; i < n->workload->machine_count; i++)
            if ((p->stale_clients >> i & 1) != 0 && draw(n, 2) == 0)
                workload_kill_machine(n->workload, i);
        end(n);
    }
}

/* ---- lost-acks ---- */

static const struct sim_producer_options *producer_of(const struct nemesis *n, unsigned machine)
{
    const struct workload_machine *m = &n->workload->machines[machine];
    return m->client != NULL && m->producer != NULL ? producer_options(m->producer) : NULL;
}

static bool is_written_by_others(const struct nemesis *n, unsigned machine, unsigned topic)
{
    for (unsigned i = 0; i < n->workload->machine_count; i++) {
        const struct sim_producer_options *o = producer_of(n, i);
        if (i != machine && o != NULL && o->topic == topic)
            return true;
    }
    return false;
}

/* Picks a random machine. Returns true if its producer is idempotent and another producer writes to the same
 * topic, so the logs keep growing while the machine is cut off. */
static bool choose_machine(struct nemesis *n)
{
    n->scenario.machine = (unsigned)draw(n, n->workload->machine_count);
    const struct sim_producer_options *o = producer_of(n, n->scenario.machine);
    return o != NULL && o->idempotent && is_written_by_others(n, n->scenario.machine, o->topic);
}

struct scan {
    struct nemesis *nemesis;
    int topic;
    bool all_snapshotted; /* True if every replica has a snapshot that covers the index in `ends`. */
};

static bool is_of_topic(const struct scan *scan, const struct partition *p)
{
    return p != NULL && history_topic_index(partition_topic(p)) == scan->topic;
}

static void record_last_index(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct scan *scan = data;
    (void)node;
    if (!is_of_topic(scan, p))
        return;
    int64_t *last = &scan->nemesis->scenario.ends[scan->topic][partition_index(p)];
    if ((int64_t)log_last_index(raft_group_log(g)) > *last)
        *last = (int64_t)log_last_index(raft_group_log(g));
}

static void check_snapshot_index(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct scan *scan = data;
    (void)node;
    if (is_of_topic(scan, p) &&
        (int64_t)raft_group_snapshot_index(g) < scan->nemesis->scenario.ends[scan->topic][partition_index(p)])
        scan->all_snapshotted = false;
}

static struct scan scan_all_replicas(struct nemesis *n,
                                     void (*each)(void *data, struct sim_node *node, struct raft_group *g,
                                                  struct partition *p))
{
    struct scan scan = {.nemesis = n, .topic = -1, .all_snapshotted = true};
    const struct sim_producer_options *o = producer_of(n, n->scenario.machine);
    if (o != NULL)
        scan.topic = (int)o->topic;
    CLUSTER_FOR_EACH_NODE (node, n->cluster)
        if (o != NULL && cluster_node_is_up(node))
            cluster_each_group(node, each, &scan);
    return scan;
}

static void cut_machine(struct nemesis *n, bool can_receive, bool can_send)
{
    struct sim_host *host = n->workload->machines[n->scenario.machine].host;
    for (unsigned i = 0; i < n->cluster->count; i++) {
        if (!can_receive)
            sim_link_cut(n->cluster->nodes[i].host, host);
        if (!can_send)
            sim_link_cut(host, n->cluster->nodes[i].host);
    }
}

static void kill_all(struct nemesis *n, uint64_t down_ms)
{
    for (unsigned i = 0; i < n->cluster->count; i++)
        if (n->cluster->nodes[i].node != NULL)
            cluster_kill(&n->cluster->nodes[i], draw(n, down_ms) * MS);
}

static void step_lost_acks(struct nemesis *n)
{
    enum {
        IDLE,
        ACKS_DROPPED,
        CUT_OFF,
        AWAITING_SNAPSHOTS,
        RETRYING,
        ACKS_DROPPED_MS = 100,
        SNAPSHOTS_MS = 5000,
        RETRIES_MS = 600
    };
    struct scenario *p = &n->scenario;
    switch (p->phase) {
    case IDLE:
        if (!choose_machine(n))
            return;
        nemesis_heal_environment(n);
        cut_machine(n, false, true);
        count(n);
        next_phase(n, 10 + draw(n, ACKS_DROPPED_MS));
        break;
    case ACKS_DROPPED:
        if (!is_overdue(n))
            return;
        cut_machine(n, false, false);
        next_phase(n, 50);
        break;
    case CUT_OFF:
        if (!is_overdue(n))
            return;
        memset(p->ends, -1, sizeof(p->ends));
        scan_all_replicas(n, record_last_index);
        next_phase(n, SNAPSHOTS_MS);
        break;
    case AWAITING_SNAPSHOTS:
        if (!is_overdue(n) && !scan_all_replicas(n, check_snapshot_index).all_snapshotted)
            return;
        counters_add(n->counters, "scenario lost-acks complete", !is_overdue(n));
        kill_all(n, 50);
        next_phase(n, 50 + RETRIES_MS);
        break;
    default:
        if (is_overdue(n))
            end(n);
        else if (nemesis_all_nodes_up(n))
            sim_heal_all(n->sim);
    }
}

/* ---- voter-crash ---- */

static void add_terms_led(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    (void)node, (void)p;
    if (raft_group_role(g) == RAFT_GROUP_LEADER)
        *(unsigned *)data += (unsigned)raft_group_term(g);
}

static unsigned terms_led(const struct nemesis *n)
{
    unsigned sum = 0;
    CLUSTER_FOR_EACH_NODE (node, n->cluster)
        if (cluster_node_is_up(node))
            cluster_each_group(node, add_terms_led, &sum);
    return sum;
}

/* Slows all disks, cuts all links between nodes except the voter's, and restarts all nodes to force
 * elections. */
static void begin_voter_crash(struct nemesis *n)
{
    struct sim_cluster *c = n->cluster;
    nemesis_heal_environment(n);
    n->scenario.node = cluster_draw_node(c, cluster_members(c));
    for (unsigned i = 0; i < c->count; i++) {
        uint64_t worst_ms = 40 + draw(n, 120);
        sim_disk_latency(c->nodes[i].host, 200000, worst_ms * MS);
        for (unsigned k = 0; k < c->count; k++)
            if (i != k && &c->nodes[i] != n->scenario.node && &c->nodes[k] != n->scenario.node)
                sim_link_cut(c->nodes[i].host, c->nodes[k].host);
    }
    kill_all(n, 20);
    n->scenario.elections = 0;
    count(n);
    next_phase(n, 4 * election_timeout_ms(n));
}

/* Cuts the voter off from the leaders that it has elected, and crashes it. */
static void crash_voter(struct nemesis *n, struct sim_node *voter)
{
    CLUSTER_FOR_EACH_NODE (node, n->cluster) {
        unsigned leads = 0;
        if (node->host != voter->host && cluster_node_is_up(node))
            cluster_each_group(node, add_terms_led, &leads);
        if (leads > 0)
            cut_both_ways(node->host, voter->host);
    }
    cluster_crash(voter, draw(n, 10) * MS);
    counters_add(n->counters, "voters_crashed", 1);
}

static void step_voter_crash(struct nemesis *n)
{
    struct scenario *p = &n->scenario;
    if (p->phase == 0) {
        begin_voter_crash(n);
        return;
    }
    unsigned elections = terms_led(n);
    if (elections > p->elections && p->node->node != NULL && draw(n, 4) != 0)
        crash_voter(n, p->node);
    p->elections = elections;
    if (is_overdue(n))
        end(n);
}

/* ---- dispatch ---- */

void scenario_init(struct nemesis *n, enum scenario_kind kind)
{
    n->scenario = (struct scenario){.kind = kind};
    if (kind > NO_SCENARIO)
        wait_ms(n, 1 + draw(n, FIRST_GAP_MS));
}

bool scenario_step(struct nemesis *n)
{
    struct scenario *p = &n->scenario;
    if (p->phase == 0 && (now_ns(n) < p->next_ns || n->rolling > 0 || !nemesis_all_nodes_up(n)))
        return false;
    switch (p->kind) {
    case SCENARIO_DEPOSED_LEADER:
        step_deposed(n);
        break;
    case SCENARIO_LOST_ACKS:
        step_lost_acks(n);
        break;
    case SCENARIO_VOTER_CRASH:
        step_voter_crash(n);
        break;
    case SCENARIO_LOST_MAJORITY:
        count(n);
        lost_majority_back_up(n);
        p->next_ns = 0;
        break;
    default:
        break;
    }
    return p->phase != 0;
}
