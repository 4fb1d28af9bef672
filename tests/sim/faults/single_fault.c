#include "tests/sim/faults/single_fault.h"
#include "proto/util/units.h"

enum { SLOW_SYNC_MS = 1000 };

static void cut_one_way(struct sim_node *victim, struct sim_node *other, char *text, size_t size)
{
    sim_link_cut(victim->host, other->host);
    snprintf(text, size, "while node %u cannot send to node %u", victim->id, other->id);
}

static void cut_both_ways(struct sim_node *victim, struct sim_node *other, char *text, size_t size)
{
    sim_link_cut(victim->host, other->host);
    sim_link_cut(other->host, victim->host);
    snprintf(text, size, "while the link between nodes %u and %u is down", victim->id, other->id);
}

static void slow_disk(struct sim_node *victim, struct sim_node *other, char *text, size_t size)
{
    (void)other;
    sim_disk_latency(victim->host, SLOW_SYNC_MS * NS_PER_MS, (SLOW_SYNC_MS + 100) * NS_PER_MS);
    snprintf(text, size, "while the disk of node %u is slow", victim->id);
}

static void freeze(struct sim_node *victim, struct sim_node *other, char *text, size_t size)
{
    (void)other;
    cluster_freeze(victim);
    snprintf(text, size, "while node %u is frozen", victim->id);
}

static const struct single_fault table[] = {
    {FAULT_SPLIT, 2000, 10000, cut_both_ways},
    {FAULT_CUT, 2000, 10000, cut_one_way},
    {FAULT_SLOW_DISK, 10000, 20000, slow_disk},
    {FAULT_FREEZE, 400, 11000, freeze},
};
enum { SINGLE_FAULTS = sizeof(table) / sizeof(table[0]) };

const struct single_fault *single_fault_of_seed(uint64_t seed, uint64_t allowed)
{
    for (unsigned i = 0; i < SINGLE_FAULTS; i++) {
        const struct single_fault *f = &table[(seed + i) % SINGLE_FAULTS];
        if ((allowed & FAULT_BIT(f->fault)) != 0)
            return f;
    }
    return NULL;
}

void single_fault_begin(const struct single_fault *f, struct sim_cluster *cluster, struct pauses *pauses)
{
    char text[80];
    uint32_t nodes = cluster_members(cluster);
    struct sim_node *victim = cluster_draw_node(cluster, nodes);
    f->inject(victim, cluster_draw_node(cluster, nodes & ~cluster_node_bit(victim)), text, sizeof(text));
    pauses_allow_recovery(pauses, f->recovery_ms, text);
}
