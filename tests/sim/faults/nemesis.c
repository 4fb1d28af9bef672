/* Chooses the faults of a run, their targets and their timing, and heals them. */
#include "node/base/assert.h"
#include "tests/sim/faults/nemesis_internal.h"
#include <inttypes.h>
#include <string.h>

static const struct {
    const char *name;
    unsigned weight;
} table[] = {
#define X(name, text, weight) {text, weight},
    FAULT_TABLE(X)
#undef X
};

/* Most consensus bugs need many elections and a long delay between a write and its sync. The three profiles
 * are:
 * - fast disks and a fast network
 * - slow disks with many crashes
 * - a slow network with many cut links */
static const struct nemesis_profile profiles[NEMESIS_PROFILES] = {
    {0, 0, 100, 0},
    {150, 2, 30, FAULT_BIT(FAULT_CRASH) | FAULT_BIT(FAULT_CRASH_SOME)},
    {5, 25, 30, FAULT_BIT(FAULT_ISOLATE) | FAULT_BIT(FAULT_CUT)},
};

const char *fault_name(enum fault f)
{
    return table[f].name;
}

static int fault_find(const char *text, size_t size)
{
    for (int i = 0; i < FAULTS; i++)
        if (strlen(table[i].name) == size && memcmp(table[i].name, text, size) == 0)
            return i;
    return -1;
}

bool faults_parse(const char *text, uint64_t *mask)
{
    *mask = 0;
    if (strcmp(text, "all") == 0)
        *mask = FAULTS_ALL;
    if (strcmp(text, "all") == 0 || strcmp(text, "none") == 0)
        return true;
    while (*text != '\0') {
        size_t size = strcspn(text, ",");
        int f = fault_find(text, size);
        if (f < 0) {
            for (unsigned i = 0; i < FAULTS; i++)
                printf("  %s\n", table[i].name);
            return false;
        }
        *mask |= FAULT_BIT(f);
        text += size + (text[size] == ',');
    }
    return true;
}

uint64_t nemesis_draw(struct nemesis *n, uint64_t limit)
{
    return sim_random(n->sim, limit);
}

uint64_t nemesis_draw_down_ns(struct nemesis *n)
{
    return nemesis_draw(n, nemesis_draw(n, 2) == 0 ? 50 : 1000) * MS;
}

static void find_partition_leader(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    (void)n;
    if (p != NULL && raft_group_role(g) == RAFT_GROUP_LEADER)
        *(bool *)data = true;
}

/* Chooses a running node as the target of a fault, preferring the controller and partition leaders. Returns
 * NULL if the draw finds no suitable node. */
static struct sim_node *victim(struct nemesis *n)
{
    uint64_t kind = nemesis_draw(n, 3);
    if (kind == 0)
        return cluster_controller_node(n->cluster);
    struct sim_node *any = cluster_draw_node(n->cluster, cluster_members(n->cluster));
    bool leads = kind == 1;
    if (!cluster_node_is_up(any))
        return NULL;
    if (kind == 2)
        cluster_each_group(cluster_draw_core(any), find_partition_leader, &leads);
    return leads ? any : NULL;
}

/* ---- healing ---- */

void nemesis_heal_network(struct nemesis *n)
{
    uint64_t worst_ns = n->profile->network_ms * (uint64_t)MS;
    sim_heal_all(n->sim);
    sim_network_latency(n->sim, 30000, worst_ns > 0 ? worst_ns : 150000);
}

static void heal_some(struct nemesis *n)
{
    nemesis_heal_network(n);
    for (unsigned i = 0; i < n->cluster->count; i++) {
        struct sim_node *node = &n->cluster->nodes[i];
        cluster_thaw(node);
        if (nemesis_draw(n, 2) == 0)
            nemesis_heal_disk(n, node);
    }
}

void nemesis_heal_environment(struct nemesis *n)
{
    nemesis_heal_network(n);
    for (unsigned i = 0; i < n->cluster->count; i++) {
        cluster_thaw(&n->cluster->nodes[i]);
        nemesis_heal_disk(n, &n->cluster->nodes[i]);
        n->cluster->nodes[i].interrupted_starts = 0;
        sim_host_drift(n->cluster->nodes[i].host, 0);
    }
}

/* ---- choosing the next fault ---- */

static unsigned weight(const struct nemesis *n, unsigned f)
{
    if ((n->faults >> f & 1) == 0)
        return 0;
    return table[f].weight * ((n->profile->often >> f & 1) != 0 ? 3 : 1);
}

static enum fault draw_fault(struct nemesis *n)
{
    unsigned total = 0;
    for (unsigned f = 0; f < FAULTS; f++)
        total += weight(n, f);
    uint64_t at = nemesis_draw(n, total);
    for (unsigned f = 0; f < FAULTS; f++) {
        if (at < weight(n, f))
            return (enum fault)f;
        at -= weight(n, f);
    }
    ASSERT(false);
    return FAULTS;
}

static void inject_random_fault(struct nemesis *n)
{
    enum fault f = draw_fault(n);
    struct sim_node *v = victim(n);
    char name[COUNTER_NAME_SIZE];
    if (v == NULL)
        return;
    if (n->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s, node %u\n", sim_now_ns(n->sim) / MS, fault_name(f), v->id);
    snprintf(name, sizeof(name), "fault %s", fault_name(f));
    counters_add(n->counters, name, 1);
    nemesis_inject(n, f, v);
}

void nemesis_step(struct nemesis *n)
{
    if (n->targeted.node != NULL) {
        nemesis_step_targeted_fault(n);
        return;
    }
    if (n->scenario.next_ns != 0 && n->swapped[0] == NULL && scenario_step(n))
        return;
    if (n->rolling > 0)
        nemesis_roll_next(n);
    rolling_upgrade_step(n);
    nemesis_step_wal(n);
    if (n->targeted.node != NULL)
        return;
    nemesis_record_truncation_points(n);
    if (nemesis_corruption_is_ready(n))
        nemesis_inject_corruption(n);
    if (n->swapped[0] != NULL && sim_now_ns(n->sim) >= n->swap_end_ns)
        nemesis_end_swap(n);
    if (sim_now_ns(n->sim) < n->next_ns)
        return;
    n->next_ns = sim_now_ns(n->sim) + (1 + nemesis_draw(n, 2 * n->gap_ms)) * MS;
    if (nemesis_draw(n, 4) == 0)
        heal_some(n);
    else if (n->faults != 0)
        inject_random_fault(n);
}

void nemesis_heal(struct nemesis *n)
{
    n->rolling = 0;
    n->profile = &profiles[0];
    n->targeted.node = NULL;
    n->scenario.next_ns = 0;
    nemesis_end_swap(n);
    nemesis_heal_environment(n);
    rolling_upgrade_heal(n);
    workload_heal_clients(n->workload);
    if (n->draining != 0)
        workload_drain(n->workload, n->draining, false);
    n->draining = 0;
}

void nemesis_calm(struct nemesis *n)
{
    n->profile = &profiles[0];
    nemesis_heal_environment(n);
}

/* A quarter of the runs enable all allowed faults. The others enable a random subset, so each enabled fault
 * occurs more often. */
void nemesis_init(struct nemesis *n, struct sim_cluster *cluster, struct workload *workload, uint64_t allowed,
                  unsigned profile, enum scenario_kind scenario)
{
    *n = (struct nemesis){.sim = cluster->sim,
                          .cluster = cluster,
                          .workload = workload,
                          .counters = cluster->counters,
                          .faults = allowed};
    if (nemesis_draw(n, 4) != 0)
        for (unsigned f = 0; f < FAULTS; f++)
            if (nemesis_draw(n, 2) == 0)
                n->faults &= ~FAULT_BIT(f);
    uint64_t drawn = nemesis_draw(n, NEMESIS_PROFILES);
    n->profile = &profiles[profile != 0 ? profile - 1 : drawn];
    n->faults |= n->profile->often & allowed;
    workload->avoids_two_replicas = (n->faults >> FAULT_WIPE & 1) != 0;
    n->gap_ms = n->profile->gap_ms / 2 + (unsigned)nemesis_draw(n, n->profile->gap_ms);
    nemesis_heal_network(n);
    for (unsigned i = 0; i < cluster->count; i++)
        nemesis_heal_disk(n, &cluster->nodes[i]);
    n->next_ns = sim_now_ns(n->sim) + n->gap_ms * (uint64_t)MS;
    scenario_init(n, scenario);
    rolling_upgrade_init(n);
}
