/* Reads libraft's configurations; see configuration_probe.h. */
#include "tests/sim/checkers/configuration_probe.h"
#include "node/consensus/libraft_instance.h"
#include "tests/sim/node_slots.h"

static struct probed_configuration summarize(const struct raft_configuration *c, uint64_t index)
{
    struct probed_configuration summary = {.index = index};
    for (unsigned i = 0; i < c->n; i++)
        *(c->servers[i].role == RAFT_VOTER ? &summary.voters : &summary.learners) |=
            1u << slot_of_node((uint32_t)c->servers[i].id);
    return summary;
}

bool probe_configuration(const struct raft_group *g, struct probed_configuration *c)
{
    if (!raft_group_is_running(g))
        return false;
    const struct raft *r = &g->libraft->raft;
    uint64_t uncommitted = r->configuration_uncommitted_index;
    *c = summarize(&r->configuration, uncommitted != 0 ? uncommitted : r->configuration_index);
    return true;
}

bool probe_configuration_at(const struct raft_group *g, uint64_t index, struct probed_configuration *c)
{
    struct raft_configuration decoded;
    const struct raft_entry *entry = raft_group_is_running(g) ? instance_entry(g->libraft, index) : NULL;
    if (entry == NULL || entry->type != RAFT_CHANGE ||
        configuration_decode(entry->buf.base, entry->buf.len, &decoded) != 0)
        return false;
    *c = summarize(&decoded, index);
    raft_configuration_close(&decoded);
    return true;
}

int probe_count_configurations(const struct raft_group *g, uint64_t after, uint64_t before)
{
    int count = 0;
    for (uint64_t index = after + 1; index < before; index++) {
        const struct raft_entry *entry = instance_entry(g->libraft, index);
        if (entry == NULL)
            return -1;
        count += entry->type == RAFT_CHANGE;
    }
    return count;
}
