/* A group's core: what there is to see in it, its start and its end. */
#include "node/consensus/libraft/entry_memory.h"
#include "node/consensus/raft_group_internal.h"
#include <limits.h>
#include <stdio.h>

const struct raft_entry *group_entry(const struct raft_group *g, uint64_t index)
{
    const struct raft_log *l = &g->raft.log;
    size_t n = l->front <= l->back ? l->back - l->front : l->size - l->front + l->back;
    if (index <= l->offset || index > l->offset + n)
        return NULL;
    return &l->entries[(l->front + (size_t)(index - 1 - l->offset)) % l->size];
}

uint64_t raft_group_term_of(const struct raft_group *g, uint64_t index)
{
    if (index != 0 && index == g->raft.log.snapshot.last_index)
        return g->raft.log.snapshot.last_term;
    const struct raft_entry *entry = group_entry(g, index);
    return entry ? entry->term : 0;
}

struct raft_progress *raft_group_progress(struct raft_group *g, uint64_t node_id)
{
    if (!raft_group_leads(g) || !g->raft.leader_state.progress)
        return NULL;
    for (unsigned i = 0; i < g->raft.configuration.n; i++)
        if (g->raft.configuration.servers[i].id == node_id)
            return &g->raft.leader_state.progress[i];
    return NULL;
}

/* ---- start and end ---- */

static void core_settings(struct raft_group *g)
{
    const struct consensus_options *o = &g->consensus->options;
    raft_set_heartbeat_timeout(&g->raft, (unsigned)o->heartbeat_ms);
    raft_set_election_timeout(&g->raft, (unsigned)o->election_timeout_ms);
    raft_set_install_snapshot_timeout(&g->raft, 1000);
    raft_set_snapshot_threshold(&g->raft, UINT_MAX);
    raft_set_snapshot_trailing(&g->raft, 1);
    raft_set_pre_vote(&g->raft, true);
}

static int core_error(int rv)
{
    return rv == RAFT_CORRUPT || rv == RAFT_MALFORMED ? ERR_CORRUPT : rv == RAFT_IOERR ? ERR_IO : ERR_UNKNOWN;
}

int raft_group_start_core(struct raft_group *g, char *message, size_t message_size)
{
    char address[16];
    uint32_t id = g->consensus->options.node_id;
    snprintf(address, sizeof address, "%u", id);
    raft_io_init(g);
    fsm_init(g);
    int rv = raft_init(&g->raft, &g->io, &g->fsm, id, address);
    ASSERT(rv == 0);
    core_settings(g);
    g->applied_bytes = 0;
    g->applied_offset = 0;
    g->match = 0;
    g->match_term = 0;
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    if (load_finds_nothing(g) || state.snapshot.size == 0)
        g->callbacks->restore(g->data, NULL, 0, 0);
    g->running = true;
    ticks_soon(&g->consensus->ticks, g);
    rv = raft_start(&g->raft);
    g->start_empty = false;
    if (rv == 0) {
        contradiction_load_commit(g);
        repair_note_started(g);
        entry_memory_note_started(g);
        return 0;
    }
    if (core_error(rv) == ERR_CORRUPT)
        snprintf(message, message_size,
                 "can't load the replica of %s: %s; to rebuild it from its leader, move %s away", g->name,
                 raft_errmsg(&g->raft), g->directory);
    else
        snprintf(message, message_size, "can't load the replica of %s: %s", g->name, raft_errmsg(&g->raft));
    raft_group_stop_core(g);
    return core_error(rv);
}

static void on_core_closed(struct raft *raft)
{
    (void)raft;
}

void raft_group_stop_core(struct raft_group *g)
{
    if (!g->running)
        return;
    g->running = false; /* nothing re-enters while the core completes what is outstanding */
    transfer_cancel(g, ERR_CANCELED);
    proposals_fail(g);
    read_index_fail(g);
    entry_memory_set(g, 0);
    raft_close(&g->raft, on_core_closed); /* synchronous: io_close completes everything at once */
    if (g->lead_term != 0 && g->ready)
        leaders_resign(g->consensus, g->id, g->lead_term);
    g->lead_term = 0;
    g->barrier_index = 0;
    g->ready = false;
    outbox_clear(g);
}

/* A peer's new process may have lost what its old one acknowledged (a damaged disk): forget what we knew of
 * it. */
void raft_group_peer_restarted(struct raft_group *g, uint32_t node_id)
{
    struct raft_progress *progress = raft_group_progress(g, node_id);
    if (!progress)
        return;
    *progress = (struct raft_progress){.next_index = raft_last_index(&g->raft) + 1,
                                       .recent_recv = progress->recent_recv};
    ticks_soon(&g->consensus->ticks, g);
}
