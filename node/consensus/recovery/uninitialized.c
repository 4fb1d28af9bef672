/* A newcomer: a replica that knows nothing on a node that knows nothing. Either its cluster forms just now,
 * or its disk has been replaced, and then it has forgotten what the old one had acknowledged and voted. It
 * cannot tell by itself; who leads can.
 *
 * A leader that knew nothing itself when it was elected founds the cluster: all nodes knew nothing
 * (survey.c), so nothing had been committed. A node that has acknowledged nothing to it yet is a founder,
 * and has lost nothing. It says so with what it sends, for as long as it leads. Anybody else whom the first
 * entries reach stands on a replaced disk: it is marked as damaged (decision 13) before it stores any of
 * them, and stays so until it has been brought up to date, however often it is killed on the way. No node is
 * marked before there is a majority of founders, so that replicas that die together while they form do not
 * wait for each other (decision 15).
 *
 * Nor does it know which leader its old disk had helped to depose. So a leader takes what it acknowledges for
 * nothing until an entry is committed without it that is younger than its first word: whoever was elected
 * with the old disk's vote, or will be with one that is still under way, has a majority against that entry.
 * Only then does the leader's word about what is committed count here. Viewstamped Replication's recovery
 * knows a nonce for this ("Viewstamped Replication Revisited", 4.3); that a new entry is needed beside it is
 * shown in "Recovering Shared Objects Without Stable Storage" (Michael et al., 2017). Of two replicas the
 * leader cannot have been deposed without its own vote. */
#include "node/consensus/recovery/uninitialized.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"

struct group_search {
    uint64_t other_than;
    bool found;
};

static void look_for_other(void *data, uint64_t raft_group_id)
{
    struct group_search *search = data;
    search->found |= raft_group_id != search->other_than;
}

/* A node starts no other replica before it has joined. */
bool uninitialized_node_has_other_groups(const struct raft_group *g)
{
    struct group_search search = {.other_than = g->id};
    journal_each(g->consensus->options.journal, look_for_other, &search);
    return search.found;
}

static void mark_emptied(struct raft_group *g)
{
    LOG(g->consensus->options.logger, LOG_WARN,
        "this node's disk is new to a cluster that is not: its replicas vote again once they are repaired",
        "group=%s", g->name);
    g->repair.is_corrupt = g->uninitialized.is_wiped = true;
    g->repair.known_end_term = g->repair.known_end_index = 0;
    g->repair.target_term = 0;
    if (!env_sabotaged(raft_group_env(g), SABOTAGE_NEWCOMER_FORGETS))
        g->repair.sequence = journal_put_emptied(g->consensus->options.journal, g->id);
}

void uninitialized_note_opened(struct raft_group *g, bool has_snapshot)
{
    if (!g->abstains_when_new || g->replica_count == 1 ||
        env_sabotaged(raft_group_env(g), SABOTAGE_NEWCOMER_VOTES))
        return;
    bool is_blank =
        !has_snapshot && log_last_index(g->log) <= FIRST_INDEX && !uninitialized_node_has_other_groups(g);
    g->uninitialized.is_joining = is_blank || g->uninitialized.is_wiped;
    if (is_blank && g->repair.is_corrupt && !g->uninitialized.is_wiped)
        mark_emptied(g);
}

bool raft_group_joined(const struct raft_group *g)
{
    return !g->uninitialized.is_joining;
}

static bool needs_proof(const struct raft_group *g)
{
    return g->replica_count > 2;
}

bool uninitialized_trusts_commit(const struct raft_group *g, const struct message *message)
{
    return !g->uninitialized.is_wiped || !needs_proof(g) ||
           message->incarnation == rpc_session(g->consensus->rpc);
}

static bool brings_entries(const struct message *message)
{
    const struct append_entries *a = &message->append_entries;
    return message->type == MESSAGE_INSTALL_SNAPSHOT ||
           (message->type == MESSAGE_APPEND_ENTRIES && a->n_entries > 0 &&
            a->prev_log_index + a->n_entries > FIRST_INDEX);
}

/* Of two replicas the other one has everything, and may always have the vote. */
bool uninitialized_rejects(struct raft_group *g, const struct message *message)
{
    bool knows_nothing = g->uninitialized.is_joining && !g->repair.is_corrupt;
    if (knows_nothing && message->type == MESSAGE_REQUEST_VOTE)
        return g->replica_count > 2 && message->request_vote.last_log_index > FIRST_INDEX && !message->forced;
    if (message->type == MESSAGE_TIMEOUT_NOW)
        return survey_blocks_campaign(g);
    if (message->type == MESSAGE_READ_INDEX)
        return needs_proof(g) && (g->uninitialized.is_joining || g->uninitialized.is_wiped);
    if (!brings_entries(message) || message->term < libraft_term(g->libraft))
        return false;
    if (knows_nothing && !message->founding)
        mark_emptied(g);
    return g->uninitialized.is_wiped && journal_durable(g->consensus->options.journal) < g->repair.sequence;
}

/* A founder: it would have been marked before anything else got into its log. */
static void note_founder(struct raft_group *g)
{
    if (g->uninitialized.is_joining && !g->repair.is_corrupt && libraft_last_index(g->libraft) > FIRST_INDEX)
        g->uninitialized.is_joining = false;
}

void uninitialized_note_repaired(struct raft_group *g)
{
    g->uninitialized.is_wiped = false;
    if (!g->uninitialized.is_joining)
        return;
    g->uninitialized.is_joining = false;
    if (g->callbacks->joined)
        g->callbacks->joined(g->data);
}

/* ---- the leader's side ---- */

static bool is_proven(const struct raft_group *g, const struct follower *f)
{
    return survey_forces(g) || (f->proof_index != 0 && libraft_commit_index(g->libraft) >= f->proof_index);
}

static void cap_unproven_result(struct raft_group *g, struct follower *f, struct message *message)
{
    struct append_entries_result *result = &message->append_entries_result;
    if (!raft_group_leads(g) || message->term != libraft_term(g->libraft) || !needs_proof(g))
        return;
    if (f->incarnation != message->incarnation) {
        f->incarnation = message->incarnation;
        f->proof_index = 0;
    }
    uint64_t commit = libraft_commit_index(g->libraft);
    if (f->incarnation != 0 && result->rejected == 0 && !is_proven(g, f) && result->last_log_index > commit)
        result->last_log_index = commit;
}

void uninitialized_filter_result(struct raft_group *g, struct follower *f, struct message *message)
{
    const struct append_entries_result *result = &message->append_entries_result;
    cap_unproven_result(g, f, message);
    if (result->rejected == 0 && result->last_log_index > FIRST_INDEX)
        f->has_acknowledged = true;
}

void uninitialized_annotate(const struct raft_group *g, struct message *message)
{
    if (message->type == MESSAGE_APPEND_ENTRIES_RESULT && g->uninitialized.is_wiped)
        message->incarnation = rpc_session(g->consensus->rpc);
    if (message->type != MESSAGE_APPEND_ENTRIES && message->type != MESSAGE_INSTALL_SNAPSHOT)
        return;
    const struct follower *f = followers_find(&g->followers, message->peer);
    if (!f || !raft_group_leads(g) || g->leader.term != libraft_term(g->libraft))
        return;
    message->founding = g->leader.bootstraps && !f->has_acknowledged;
    if (message->type == MESSAGE_APPEND_ENTRIES && is_proven(g, f))
        message->incarnation = f->incarnation;
}

static bool awaits_proof_entry(const struct follower *f)
{
    return f->incarnation != 0 && f->proof_index == 0;
}

/* Appends one barrier for all wiped followers that have responded since the last one. Batched proposals go
 * first, because their indexes are already assigned. */
static void append_proof(struct raft_group *g)
{
    bool is_needed = false;
    if (!raft_group_is_ready_leader(g))
        return;
    FOLLOWERS_FOREACH (f, &g->followers)
        is_needed = is_needed || awaits_proof_entry(f);
    if (!is_needed || g->proposals.batched_count > 0 || libraft_is_transferring(g->libraft) ||
        raft_group_is_interrupted(g))
        return;
    uint64_t index = libraft_last_index(g->libraft) + 1;
    if (!libraft_append_barrier(g->libraft, NULL))
        return;
    FOLLOWERS_FOREACH (f, &g->followers)
        if (awaits_proof_entry(f))
            f->proof_index = index;
    g->drive.needs_pass = true; /* libraft has sends to complete */
}

void uninitialized_advance(struct raft_group *g)
{
    if (!g->running)
        return;
    note_founder(g);
    append_proof(g);
}
