/* Lists the objects that an append and its commit touch. */
#include "node/consensus/libraft_prefetch.h"
#include "node/base/prefetch.h"
#include "node/consensus/libraft_instance.h"
#include "node/storage/log/log_prefetch.h"

static void prefetch_parts(const struct raft_group *g)
{
    prefetch_bytes(g->libraft, sizeof *g->libraft);
    log_prefetch(g->log);
    prefetch(g->data);
    prefetch_bytes(g->followers.array, g->followers.count * sizeof *g->followers.array);
}

static void prefetch_arrays(const struct libraft *lr)
{
    const struct raft *r = &lr->raft;
    if (r->log.size > 0) {
        prefetch(&r->log.entries[r->log.back > 0 ? r->log.back - 1 : r->log.size - 1]);
        prefetch(&r->log.entries[r->log.back]);
    }
    if (r->log.refs_size > 0)
        prefetch(&r->log.refs[libraft_last_index(lr) % r->log.refs_size]);
    prefetch(r->configuration.servers);
    prefetch(lr->sends);
    if (r->state == RAFT_LEADER)
        prefetch_bytes(r->leader_state.progress, r->configuration.n * sizeof *r->leader_state.progress);
    else if (r->state == RAFT_FOLLOWER)
        prefetch(r->follower_state.current_leader.address);
    log_prefetch_end(lr->group->log);
}

/* A follower applies an entry when the next message reports its commit, which can be much later. */
static void prefetch_unapplied(const struct libraft *lr)
{
    const struct raft_entry *entry = instance_entry(lr, lr->raft.last_applied + 1);
    if (entry != NULL)
        prefetch(entry->buf.base);
}

static void prefetch_unapplied_batch(const struct libraft *lr)
{
    const struct raft_entry *entry = instance_entry(lr, lr->raft.last_applied + 1);
    if (entry != NULL)
        prefetch_bytes(entry_bytes(entry).data, BATCH_HEADER_SIZE);
}

static bool is_running(const struct raft_group *g)
{
    return g != NULL && raft_group_is_running(g);
}

void prefetch_groups(struct raft_group *const groups[], size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (groups[i] != NULL)
            prefetch_bytes(groups[i], sizeof *groups[i]);
    for (size_t i = 0; i < count; i++)
        if (is_running(groups[i]))
            prefetch_parts(groups[i]);
    for (size_t i = 0; i < count; i++)
        if (is_running(groups[i]))
            prefetch_arrays(groups[i]->libraft);
    for (size_t i = 0; i < count; i++)
        if (is_running(groups[i]))
            prefetch_unapplied(groups[i]->libraft);
    for (size_t i = 0; i < count; i++)
        if (is_running(groups[i]))
            prefetch_unapplied_batch(groups[i]->libraft);
}
