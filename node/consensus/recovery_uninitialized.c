/* The protocol that classifies an uninitialized replica. Either its cluster is forming, or its disk was
 * replaced and it has lost its acknowledged entries and its votes.
 *
 * A leader that was empty when it was elected bootstraps the cluster: all nodes were empty
 * (recovery_survey.c), so nothing had been committed. A follower that has not acknowledged anything to that
 * leader is a bootstrap member and has lost nothing; the leader sets `founding` in its messages to it. Any
 * other uninitialized replica that receives entries is wiped. It is marked as corrupt (decision 9) before it
 * stores them, and stays so across restarts until it is up to date. No node is marked before there is a
 * majority of bootstrap members, so replicas that crash together during bootstrap cannot deadlock.
 *
 * A wiped replica may also have voted to replace the leader that now contacts it. The leader therefore
 * ignores its acknowledgements until a proof entry, appended after the replica's first response, is committed
 * without them. Any newer leader that was or will be elected with the lost vote has a majority that rejects
 * this entry. Only after that commit does the wiped replica trust the leader's commit index.
 *
 * Viewstamped Replication's recovery uses a nonce for this purpose ("Viewstamped Replication Revisited",
 * 4.3). "Recovering Shared Objects Without Stable Storage" (Michael et al., 2017) shows that a new entry is
 * needed as well. A Raft group of two needs no proof entry, because its leader cannot be replaced without its
 * own vote. */
#include "node/consensus/recovery_uninitialized.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"

struct group_search {
    uint64_t other_than;
    bool found;
};

static void find_other_group(void *data, uint64_t raft_group_id)
{
    struct group_search *search = data;
    search->found |= raft_group_id != search->other_than;
}

/* A node opens its other replicas only after it has joined the cluster. If the journal has another Raft
 * group, the node is therefore not empty. */
bool uninitialized_node_has_other_groups(const struct raft_group *g)
{
    struct group_search search = {.other_than = g->id};
    journal_each(g->consensus->options.journal, find_other_group, &search);
    return search.found;
}

static void mark_wiped(struct raft_group *g)
{
    LOG(g->consensus->options.logger, LOG_WARN,
        "this node's disk is empty but the cluster has data: its replicas will vote again once they are "
        "repaired",
        "group=%s", g->name);

    replica_states_note_damage(&g->states, INTEGRITY_WIPED);
    g->repair.known_end_term = g->repair.known_end_index = 0;
    g->repair.target_term = 0;
    if (!env_sabotaged(raft_group_env(g), SABOTAGE_WIPED_FLAG_LOST))
        g->repair.sequence = journal_put_wiped(g->consensus->options.journal, g->id);
}

/* An added replica is treated as wiped, because this node may have held a replica of the Raft group before.
 * A partition's initial voter that opens its replica only now has lost nothing, because erasing and wiping
 * leave marks. Neither may write a first entry: one with today's voters would found a second Raft group. */
bool uninitialized_note_blank(struct raft_group *g, const struct journal_group *state)
{
    if (!g->members.joins || state->mark == JOURNAL_MARK_RECOVER || state->members.is_only_voter ||
        env_sabotaged(raft_group_env(g), SABOTAGE_NEWCOMER_BOOTSTRAPS))
        return true;

    if (!g->detects_wiped_disk && state->members.index == 0 &&
        node_set_has(&g->members.assumed, g->consensus->options.node_id)) {
        sm_move(&g->states.joining, JOINING_LATE_VOTER);
    } else {
        replica_states_note_damage(&g->states, INTEGRITY_WIPED);
        g->repair.sequence = journal_put_wiped(g->consensus->options.journal, g->id);
    }
    return false;
}

void uninitialized_note_opened(struct raft_group *g, bool has_snapshot)
{
    if (sm_is(&g->states.joining, JOINING_LATE_VOTER))
        return;
    if (!g->detects_wiped_disk || members_is_only_voter(g) ||
        env_sabotaged(raft_group_env(g), SABOTAGE_WIPED_REPLICA_VOTES)) {
        sm_move(&g->states.joining, JOINING_JOINED);
        return;
    }

    bool is_blank =
        !has_snapshot && log_last_index(g->log) <= FIRST_INDEX && !uninitialized_node_has_other_groups(g);
    if (is_blank && sm_is(&g->states.integrity, INTEGRITY_CORRUPT))
        mark_wiped(g);

    if (raft_group_is_wiped(g))
        sm_move(&g->states.joining, JOINING_REFILLING);
    else
        sm_move(&g->states.joining, is_blank ? JOINING_UNINITIALIZED : JOINING_JOINED);
}

bool raft_group_joined(const struct raft_group *g)
{
    return !sm_is_any(&g->states.joining, SM_BIT(JOINING_UNINITIALIZED) | SM_BIT(JOINING_REFILLING));
}

bool uninitialized_trusts_commit(const struct raft_group *g, const struct message *message)
{
    return !raft_group_is_wiped(g) || members_is_pair(g) ||
           message->incarnation == rpc_session(g->consensus->rpc);
}

static bool carries_entries(const struct message *message)
{
    const struct append_entries *a = &message->append_entries;
    return message->type == MESSAGE_INSTALL_SNAPSHOT ||
           (message->type == MESSAGE_APPEND_ENTRIES && a->n_entries > 0 &&
            a->prev_log_index + a->n_entries > FIRST_INDEX);
}

/* In a Raft group of two, the other replica has every committed entry, so voting for it is always safe. */
bool uninitialized_rejects(struct raft_group *g, const struct message *message)
{
    bool is_uninitialized = raft_group_is_uninitialized(g);
    if (is_uninitialized && message->type == MESSAGE_REQUEST_VOTE)
        return !members_is_pair_with(g, message) && message->request_vote.last_log_index > FIRST_INDEX &&
               !message->forced;
    if (message->type == MESSAGE_TIMEOUT_NOW)
        return survey_blocks_campaign(g);
    if (message->type == MESSAGE_READ_INDEX)
        return !members_is_pair(g) && (!raft_group_joined(g) || raft_group_is_wiped(g));
    if (!carries_entries(message) || message->term < libraft_term(g->libraft))
        return false;
    if (is_uninitialized && !message->founding)
        mark_wiped(g);
    return raft_group_is_wiped(g) && journal_durable(g->consensus->options.journal) < g->repair.sequence;
}

/* Marks a bootstrap member as joined once it has more than the first entry. A wiped replica does not qualify,
 * because it is refilling before it stores such entries. */
static void note_bootstrap_member(struct raft_group *g)
{
    if (raft_group_is_uninitialized(g) && libraft_last_index(g->libraft) > FIRST_INDEX)
        sm_move(&g->states.joining, JOINING_JOINED);
}

void uninitialized_note_repaired(struct raft_group *g)
{
    if (!sm_is(&g->states.joining, JOINING_REFILLING))
        return;

    sm_move(&g->states.joining, JOINING_JOINED);
    if (g->callbacks->joined)
        g->callbacks->joined(g->data);
}

/* ---- the leader's side ---- */

static bool needs_proof(const struct raft_group *g, const struct follower *f)
{
    return !f->is_voter || g->members.voter_count > 2;
}

static bool is_proven(const struct raft_group *g, const struct follower *f)
{
    return !needs_proof(g, f) || survey_forces(g) ||
           (f->proof_index != 0 && libraft_commit_index(g->libraft) >= f->proof_index);
}

static void cap_unproven_result(struct raft_group *g, struct follower *f, struct message *message)
{
    struct append_entries_result *result = &message->append_entries_result;
    if (!raft_group_leads(g) || message->term != libraft_term(g->libraft))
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
    if ((message->type == MESSAGE_APPEND_ENTRIES_RESULT || message->type == MESSAGE_SURVEY_RESULT) &&
        raft_group_is_wiped(g))
        message->incarnation = rpc_session(g->consensus->rpc);
    if (message->type != MESSAGE_APPEND_ENTRIES && message->type != MESSAGE_INSTALL_SNAPSHOT)
        return;
    const struct follower *f = followers_find(&g->followers, message->peer);
    if (!f || !raft_group_leads(g) || g->leader.term != libraft_term(g->libraft))
        return;
    message->founding = g->leader.bootstraps && g->members.index == FIRST_INDEX && !f->has_acknowledged;
    if (message->type == MESSAGE_APPEND_ENTRIES && is_proven(g, f))
        message->incarnation = f->incarnation;
}

static bool awaits_proof_entry(const struct raft_group *g, const struct follower *f)
{
    return f->incarnation != 0 && needs_proof(g, f) && f->proof_index == 0;
}

/* Appends one barrier for all wiped followers that have responded since the last one. Batched proposals go
 * first, because their indexes are already assigned. */
static void append_proof(struct raft_group *g)
{
    bool is_needed = false;
    if (!raft_group_is_ready_leader(g))
        return;
    FOLLOWERS_FOREACH (f, &g->followers)
        is_needed = is_needed || awaits_proof_entry(g, f);
    if (!is_needed || g->proposals.batched_count > 0 || libraft_is_transferring(g->libraft) ||
        raft_group_is_interrupted(g) || change_reserves_index(&g->change))
        return;
    uint64_t index = libraft_last_index(g->libraft) + 1;
    if (!libraft_append_barrier(g->libraft, NULL))
        return;
    FOLLOWERS_FOREACH (f, &g->followers)
        if (awaits_proof_entry(g, f))
            f->proof_index = index;
    g->drive.needs_pass = true; /* libraft has sends to complete. */
}

void uninitialized_advance(struct raft_group *g)
{
    if (!raft_group_is_running(g))
        return;
    note_bootstrap_member(g);
    append_proof(g);
}
