/* Accessors of a Raft group, and the trimming of its log. */
#include "node/consensus/full_follower.h"
#include "node/consensus/libraft_entry_memory.h"
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/replica_progress.h"
#include "node/storage/journal/stagger.h"
#include "proto/node_id.h"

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
    if (raft_group_has_failed(g) || !raft_group_is_running(g) ||
        libraft_state(g->libraft) == LIBRAFT_UNAVAILABLE)
        return RAFT_GROUP_FAILED;
    if (libraft_state(g->libraft) == LIBRAFT_LEADER)
        return RAFT_GROUP_LEADER;
    return libraft_state(g->libraft) == LIBRAFT_CANDIDATE ? RAFT_GROUP_CANDIDATE : RAFT_GROUP_FOLLOWER;
}

bool raft_group_is_ready_leader(const struct raft_group *g)
{
    return raft_group_leads(g) && g->leader.is_ready && g->leader.term == libraft_term(g->libraft) &&
           !raft_group_has_failed(g);
}

uint64_t raft_group_term(const struct raft_group *g)
{
    return libraft_term(g->libraft);
}

uint64_t raft_group_commit_index(const struct raft_group *g)
{
    return libraft_commit_index(g->libraft);
}

uint64_t raft_group_applied_index(const struct raft_group *g)
{
    return libraft_applied_index(g->libraft);
}

uint64_t raft_group_snapshot_index(const struct raft_group *g)
{
    return libraft_snapshot_index(g->libraft);
}

uint64_t raft_group_durable_snapshot_index(struct raft_group *g)
{
    uint64_t index = libraft_durable_snapshot_index(g->libraft);
    return g->pin.from_index != 0 && g->pin.snapshot_index < index ? g->pin.snapshot_index : index;
}

int64_t raft_group_memory_start_offset(const struct raft_group *g)
{
    return libraft_memory_start_offset(g->libraft);
}

size_t raft_group_inflight_bytes(const struct raft_group *g)
{
    return g->proposals.inflight_bytes;
}

uint32_t raft_group_leader(const struct raft_group *g)
{
    return raft_group_is_running(g) ? libraft_leader(g->libraft) : 0;
}

bool raft_group_replica_in_sync(const struct raft_group *g, uint32_t node_id)
{
    if (!raft_group_leads(g))
        return false;
    const struct follower *f = followers_find(&g->followers, node_id);
    if (!f)
        return node_id == g->consensus->options.node_id;
    if (!raft_peers_can_store(&g->consensus->peers, node_id))
        return false; /* A recent response does not count if the link is down or the disk is full. */
    uint64_t match = libraft_match_index(g->libraft, node_id);
    uint64_t age_ms = env_now_ms(raft_group_env(g)) - quiescence_follower_contact_ms(g, f);
    return match > 0 && match >= libraft_compacted_index(g->libraft) &&
           age_ms <= raft_clock_timeout_ms(&g->consensus->peers);
}

struct replica_progress raft_group_replica_progress(const struct raft_group *g, uint32_t node_id)
{
    const struct follower *f = followers_find(&g->followers, node_id);
    if (!f)
        return (struct replica_progress){libraft_last_index(g->libraft), 0};
    return (struct replica_progress){
        libraft_match_index(g->libraft, node_id),
        f->last_response_ms != 0 ? (int64_t)(env_now_ms(raft_group_env(g)) - f->last_response_ms) : -1};
}

bool raft_group_replica_can_take_over(const struct raft_group *g, uint32_t node_id)
{
    return raft_group_has_voter(g, node_id) && raft_group_replica_in_sync(g, node_id) &&
           libraft_match_index(g->libraft, node_id) >= libraft_commit_index(g->libraft);
}

bool raft_group_can_avoid_slow_disk(const struct raft_group *g)
{
    unsigned fast = 0;
    if (!g->consensus->disk_is_slow)
        return false;
    FOLLOWERS_FOREACH (f, &g->followers)
        fast += f->is_voter && raft_group_replica_in_sync(g, f->node_id) &&
                !consensus_disk_is_slow(g->consensus, f->node_id);
    return members_is_majority(&g->members, fast);
}

bool raft_group_disk_is_full(const struct raft_group *g)
{
    return g->log != NULL &&
           (log_writable(g->log) == ERR_NO_SPACE || journal_waits_for_space(g->consensus->options.journal));
}

bool raft_group_has_full_replica(const struct raft_group *g)
{
    const struct consensus *c = g->consensus;
    for (unsigned i = 0; i < g->members.count; i++) {
        uint32_t node_id = g->members.ids[i];
        if (consensus_disk_space(c, node_id) != DISK_SPACE_OK ||
            (node_id != c->options.node_id && rpc_peer_is_up(c->rpc, node_id) &&
             !raft_peers_can_store(&c->peers, node_id)))
            return true;
    }
    return raft_group_disk_is_full(g);
}

bool raft_group_lacks_space(const struct raft_group *g, enum disk_space level)
{
    const struct consensus *c = g->consensus;
    unsigned short_of_space = 0, others = 0;
    for (unsigned i = 0; i < g->members.voter_count; i++) {
        uint32_t node_id = g->members.ids[i];
        if (consensus_disk_space(c, node_id) >= level)
            short_of_space++;
        else if (node_id == c->options.node_id || raft_peers_can_store(&c->peers, node_id))
            others++;
    }
    bool is_lacking = short_of_space > 0 && !members_is_majority(&g->members, others);
    /* Replicas on equal disks run short together, so the reports that still allow writes must be recent. */
    if (short_of_space > 0 && !is_lacking)
        rpc_refresh_status(c->rpc);
    return is_lacking;
}

unsigned raft_group_in_sync_count(const struct raft_group *g)
{
    struct node_set hosts = {0};
    for (unsigned i = 0; i < g->members.voter_count && hosts.count < NODE_SET_MAX; i++)
        if (raft_group_replica_in_sync(g, g->members.ids[i]))
            node_set_add(&hosts, host_of_node(g->members.ids[i]));
    return hosts.count;
}

bool raft_group_caught_up(const struct raft_group *g)
{
    if (!raft_group_is_running(g) || raft_group_has_failed(g) || raft_group_is_damaged(g))
        return false;
    if (libraft_state(g->libraft) == LIBRAFT_LEADER)
        return g->leader.is_ready;
    /* Held messages may announce a newer term and further commits, and a slow disk can delay them for long.
     */
    if (raft_inbox_is_holding(&g->inbox))
        return false;
    /* A leader's commit index may be too low until it has committed an entry of its own term. */
    return raft_group_leader(g) != 0 && !g->catchup &&
           libraft_applied_index(g->libraft) >= g->inbox.leader_commit &&
           libraft_term_at(g->libraft, libraft_applied_index(g->libraft)) == libraft_term(g->libraft);
}

bool raft_group_catching_up(const struct raft_group *g)
{
    return raft_group_is_damaged(g) || g->catchup != NULL;
}

void raft_group_add_backlog(const struct raft_group *g, struct raft_group_backlog *sum)
{
    if (g->log == NULL)
        return;
    uint64_t last = log_last_index(g->log), target = g->inbox.leader_commit;
    if (g->catchup != NULL && g->catchup->install.install_snapshot.last_index > target)
        target = g->catchup->install.install_snapshot.last_index;
    sum->stored += last + 1 - log_first_index(g->log);
    sum->missing += target > last ? target - last : 0;
}

int raft_group_failure(const struct raft_group *g, const char **message)
{
    const struct error *failure = g->life.failure;
    const char *reason = "";
    if (failure != NULL)
        reason = error_describe(failure);
    else if (raft_group_awaits_patch(g))
        reason = "its log is corrupt, and waits for an intact copy or an accepted loss";

    if (message != NULL)
        *message = reason;
    return failure != NULL ? failure->code : 0;
}

/* libraft takes a requested snapshot only when it applies an entry, and not while it stores another one. */
bool raft_group_secure_snapshot(struct raft_group *g, uint64_t index)
{
    if (libraft_durable_snapshot_index(g->libraft) >= index)
        return true;
    if (!raft_group_is_running(g) || raft_group_has_failed(g))
        return false;
    if (libraft_snapshot_index(g->libraft) < index)
        entry_memory_request_snapshot(g->libraft);
    if (libraft_snapshot_index(g->libraft) >= index && !raft_group_disk_is_full(g))
        journal_flush_now(g->consensus->options.journal);
    return false;
}

static uint64_t applied_kept_index(const struct raft_group *g)
{
    return g->callbacks->kept_index != NULL ? g->callbacks->kept_index(g->data) : UINT64_MAX;
}

uint64_t raft_group_kept_index(const struct raft_group *g)
{
    uint64_t index = applied_kept_index(g);
    return g->pin.from_index != 0 && g->pin.kept_index < index ? g->pin.kept_index : index;
}

/* Keeps the entries after the newest durable snapshot, because libraft needs them after a restart. */
int64_t raft_group_trim(struct raft_group *g, int64_t offset)
{
    uint64_t limit_index = libraft_durable_snapshot_index(g->libraft);
    if (g->pin.from_index != 0 && g->pin.from_index <= limit_index && !raft_group_disk_is_full(g) &&
        consensus_disk_space(g->consensus, g->consensus->options.node_id) < DISK_SPACE_LOW)
        limit_index = g->pin.from_index - 1;
    if (limit_index > 0 && !raft_group_has_failed(g))
        log_truncate_prefix_keeping(g->log, offset, limit_index, applied_kept_index(g));
    return log_start_offset(g->log);
}

bool raft_group_trim_to_size(struct raft_group *g, uint64_t retained_bytes)
{
    if (g->log == NULL || log_size_bytes(g->log) <= retained_bytes)
        return false;
    int64_t start_offset = log_start_offset(g->log);
    int64_t offset = log_retention_offset(g->log, (int64_t)retained_bytes, -1, log_end_offset(g->log));
    return raft_group_trim(g, offset) > start_offset;
}
