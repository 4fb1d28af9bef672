/* What others ask of a group: the rooms above, and the files of this one. */
#include "node/consensus/recovery/catchup.h"

int raft_group_replica_position(const struct raft_group *g, uint32_t node_id)
{
    for (unsigned i = 0; i < g->replica_count; i++)
        if (g->replicas[i] == node_id)
            return (int)i;
    return -1;
}

struct log *raft_group_log(const struct raft_group *g)
{
    return g->log;
}

uint64_t raft_group_id(const struct raft_group *g)
{
    return g->id;
}

enum raft_group_role raft_group_role(const struct raft_group *g)
{
    if (g->failed_status != 0 || !g->running || g->raft.state == RAFT_UNAVAILABLE)
        return RAFT_GROUP_FAILED;
    return g->raft.state == RAFT_LEADER      ? RAFT_GROUP_LEADER
           : g->raft.state == RAFT_CANDIDATE ? RAFT_GROUP_CANDIDATE
                                             : RAFT_GROUP_FOLLOWER;
}

bool raft_group_is_ready_leader(const struct raft_group *g)
{
    return raft_group_leads(g) && g->ready && g->lead_term == g->raft.current_term && g->failed_status == 0;
}

uint64_t raft_group_term(const struct raft_group *g)
{
    return g->raft.current_term;
}

uint64_t raft_group_commit_index(const struct raft_group *g)
{
    return g->raft.commit_index;
}

uint64_t raft_group_applied_index(const struct raft_group *g)
{
    return g->raft.last_applied;
}

uint64_t raft_group_snapshot_index(const struct raft_group *g)
{
    return g->raft.log.snapshot.last_index;
}

size_t raft_group_inflight_bytes(const struct raft_group *g)
{
    return g->inflight_bytes;
}

uint32_t raft_group_leader(const struct raft_group *g)
{
    if (!g->running)
        return 0;
    if (g->raft.state == RAFT_LEADER)
        return g->consensus->options.node_id;
    return g->raft.state == RAFT_FOLLOWER ? (uint32_t)g->raft.follower_state.current_leader.id : 0;
}

const uint32_t *raft_group_replicas(const struct raft_group *g, unsigned *count)
{
    *count = g->replica_count;
    return g->replicas;
}

bool raft_group_replica_in_sync(const struct raft_group *g, uint32_t node_id)
{
    int position = raft_group_replica_position(g, node_id);
    if (!raft_group_leads(g) || position < 0)
        return false;
    if (node_id == g->consensus->options.node_id)
        return true;
    if (!consensus_peer_can_store(g->consensus, node_id))
        return false; /* its last answer is young still, its process is gone; or it stores nothing more */
    const struct raft_progress *progress = raft_group_progress((struct raft_group *)g, node_id);
    uint64_t age_ms = env_now_ms(raft_group_env(g)) - g->heard_ms[position];
    return progress && progress->match_index > 0 && progress->match_index >= g->raft.log.offset &&
           age_ms <= g->consensus->options.election_timeout_ms;
}

bool raft_group_replica_can_take_over(const struct raft_group *g, uint32_t node_id)
{
    return raft_group_replica_in_sync(g, node_id) &&
           raft_group_progress((struct raft_group *)g, node_id)->match_index >= g->raft.commit_index;
}

bool raft_group_disk_is_full(const struct raft_group *g)
{
    return g->log != NULL &&
           (log_writable(g->log) == ERR_NO_SPACE || journal_waits_for_room(g->consensus->options.journal));
}

unsigned raft_group_in_sync_count(const struct raft_group *g)
{
    unsigned n = 0;
    for (unsigned i = 0; i < g->replica_count; i++)
        n += raft_group_replica_in_sync(g, g->replicas[i]);
    return n;
}

bool raft_group_caught_up(const struct raft_group *g)
{
    if (!g->running || g->failed_status != 0 || g->damaged)
        return false;
    if (g->raft.state == RAFT_LEADER)
        return g->ready;
    /* What a leader says before an entry of its own term is committed may be less than what is. */
    return raft_group_leader(g) != 0 && !g->catchup && g->raft.last_applied >= g->announced_commit &&
           raft_group_term_of(g, g->raft.last_applied) == g->raft.current_term;
}

bool raft_group_catching_up(const struct raft_group *g)
{
    return g->damaged || g->catchup != NULL;
}

void raft_group_add_backlog(const struct raft_group *g, struct raft_group_backlog *sum)
{
    if (g->log == NULL)
        return;
    uint64_t last = log_last_index(g->log), target = g->announced_commit;
    if (g->catchup != NULL && g->catchup->install.m.install_snapshot.last_index > target)
        target = g->catchup->install.m.install_snapshot.last_index;
    sum->stored += last + 1 - log_first_index(g->log);
    sum->missing += target > last ? target - last : 0;
}

int raft_group_failure(const struct raft_group *g, const char **message)
{
    if (message != NULL)
        *message = g->failed_message;
    return g->failed_status;
}

/* Entries that the core might need again after a restart stay: those after the snapshot that is durable. */
int64_t raft_group_trim(struct raft_group *g, int64_t offset)
{
    if (journal_durable(g->consensus->options.journal) >= g->snapshot_sequence)
        g->snapshot_durable_index = g->snapshot_index;
    if (g->snapshot_durable_index > 0 && g->failed_status == 0)
        log_truncate_prefix(g->log, offset, g->snapshot_durable_index);
    return log_start_offset(g->log);
}
