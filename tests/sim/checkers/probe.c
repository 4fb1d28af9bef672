/* Reads the private state of a Raft group and of libraft for the checkers. */
#include "tests/sim/checkers/probe.h"
#include "node/consensus/libraft_instance.h"
#include "proto/crc32c.h"
#include "tests/sim/node_slots.h"

bool probe_entry(const struct raft_group *g, uint64_t index, uint64_t *term, uint32_t *crc)
{
    struct log_entry entry;
    if (!raft_group_is_running(g) || index == g->libraft->stripped_index ||
        !libraft_entry_at(g->libraft, index, &entry))
        return false;
    *term = entry.term;
    *crc = crc32c(0, entry.bytes.data, entry.bytes.size);
    return true;
}

bool probe_is_corrupt(const struct raft_group *g)
{
    return raft_group_is_damaged(g) && !members_is_pair(g);
}

bool probe_needs_repair(const struct raft_group *g)
{
    return raft_group_is_damaged(g);
}

bool probe_is_in_doubt(const struct raft_group *g)
{
    return doubt_exists(g);
}

bool probe_awaits_patch(const struct raft_group *g)
{
    return raft_group_awaits_patch(g);
}

bool probe_has_reloaded(const struct raft_group *g)
{
    return g->reload.count > 0;
}

uint64_t probe_repair_sequence(const struct raft_group *g)
{
    return g->repair.sequence;
}

uint64_t probe_patch_count(const struct consensus *c)
{
    return c->counts.patches;
}

bool probe_vote(const struct raft_group *g, struct probed_vote *v)
{
    if (!raft_group_is_running(g))
        return false;
    *v = (struct probed_vote){.term = libraft_term(g->libraft),
                              .vote = libraft_voted_for(g->libraft),
                              .leads = libraft_state(g->libraft) == LIBRAFT_LEADER,
                              .corrupt = raft_group_is_damaged(g),
                              .pending = journal_durable(g->consensus->options.journal) < g->hard_sequence};
    const struct raft_configuration *c = &g->libraft->raft.configuration;
    for (unsigned i = 0; i < c->n && v->leads; i++)
        if (c->servers[i].role == RAFT_VOTER)
            v->voters |= 1u << slot_of_node((uint32_t)c->servers[i].id);
    return true;
}

uint64_t probe_snapshot_index(const struct raft_group *g)
{
    return g->libraft->snapshot_index;
}

uint64_t probe_term(const struct raft_group *g, uint64_t index)
{
    return libraft_term_at(g->libraft, index);
}

/* Finds the first entry that is not durable. It reports none during a catch-up, because libraft does not know
 * the fetched entries yet. */
static void find_unstored_entry(const struct raft_group *g, struct probed_libraft *core)
{
    uint64_t next = log_durable_index(g->log) + 1;
    if (next > log_last_index(g->log) || g->fetched.from_index != 0)
        return;
    core->unstored_index = next;
    core->unstored_term = libraft_term_at(g->libraft, next);
}

bool probe_libraft(const struct raft_group *g, struct probed_libraft *core)
{
    if (!raft_group_is_running(g))
        return false;
    *core = (struct probed_libraft){
        .term = libraft_term(g->libraft),
        .vote = libraft_voted_for(g->libraft),
        .commit = libraft_commit_index(g->libraft),
        .leads = libraft_state(g->libraft) == LIBRAFT_LEADER,
        .campaigns = libraft_state(g->libraft) == LIBRAFT_CANDIDATE && !libraft_is_pre_voting(g->libraft),
        .corrupt = raft_group_is_damaged(g),
    };
    find_unstored_entry(g, core);
    return true;
}
