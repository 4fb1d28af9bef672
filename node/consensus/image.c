/* Holds proposals, and describes and pins a leader's replica. */
#include "node/consensus/image.h"
#include "node/consensus/raft_group_internal.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/units.h"

static void resume_proposals(struct env_timer *timer)
{
    struct consensus *c = container_of(timer, struct consensus, hold_timer);
    LIST_FOR_EACH (node, &c->groups)
        proposals_resume(LIST_ITEM(node, struct raft_group, node));
}

void consensus_hold(struct consensus *c, uint64_t duration_ms)
{
    c->hold_began_ms = env_now_ms(c->options.env);
    env_timer_start(c->options.env, &c->hold_timer, duration_ms * NS_PER_MS, resume_proposals);
}

bool consensus_is_holding(const struct consensus *c)
{
    return env_timer_running(&c->hold_timer);
}

void consensus_release(struct consensus *c)
{
    if (!consensus_is_holding(c))
        return;
    env_timer_stop(c->options.env, &c->hold_timer);
    resume_proposals(&c->hold_timer);
}

void consensus_set_gate(struct consensus *c, int (*gate)(void *data, uint64_t raft_group_id), void *data)
{
    c->gate = gate;
    c->gate_data = data;
}

void consensus_each_running_group(struct consensus *c, void (*each)(void *data, struct raft_group *g),
                                  void *data)
{
    LIST_FOR_EACH (node, &c->groups) {
        struct raft_group *g = LIST_ITEM(node, struct raft_group, node);
        if (raft_group_is_usable(g))
            each(data, g);
    }
}

void consensus_each_intact_group(struct consensus *c, void (*each)(void *data, struct raft_group *g),
                                 void *data)
{
    LIST_FOR_EACH (node, &c->groups) {
        struct raft_group *g = LIST_ITEM(node, struct raft_group, node);
        if (raft_group_is_usable(g) && !raft_group_is_damaged(g) && raft_group_joined(g))
            each(data, g);
    }
}

struct raft_group *consensus_running_group(const struct consensus *c, uint64_t raft_group_id)
{
    struct raft_group *g = consensus_group(c, raft_group_id);
    return g != NULL && raft_group_is_usable(g) ? g : NULL;
}

bool raft_group_has_held_proposals(const struct raft_group *g)
{
    return g->proposals.batched_count > 0;
}

/* A leader that was elected during the hold may have entries that a node outside the hold appended since. */
bool raft_group_take_image(struct raft_group *g, struct raft_group_image *image)
{
    struct journal_group state;
    if (!raft_group_is_ready_leader(g) || g->leader.since_ms >= g->consensus->hold_began_ms ||
        log_last_index(g->log) != libraft_last_index(g->libraft))
        return false;
    if (g->callbacks->kept_index != NULL && g->callbacks->kept_index(g->data) < log_first_index(g->log))
        return false; /* The leader is restoring entries that it deleted on a full disk (decision 36). */
    journal_get(g->consensus->options.journal, g->id, &state);
    *image = (struct raft_group_image){.term = raft_group_term(g),
                                       .first_index = log_first_index(g->log),
                                       .start_offset = log_start_offset(g->log),
                                       .last_index = log_last_index(g->log),
                                       .last_term = log_last_term(g->log),
                                       .end_offset = log_end_offset(g->log),
                                       .snapshot_index = raft_group_snapshot_index(g),
                                       .snapshot = slice_ref(state.snapshot),
                                       .kept_index = raft_group_kept_index(g),
                                       .cleaning = log_cleaning(g->log),
                                       .size_bytes = log_size_bytes(g->log)};
    raft_group_pin(g, image, image->first_index);
    return true;
}

bool raft_group_has_committed(const struct raft_group *g, const struct raft_group_image *image)
{
    return raft_group_commit_index(g) >= image->last_index &&
           (raft_group_term(g) == image->term ||
            libraft_term_at(g->libraft, image->last_index) == image->last_term);
}

void raft_group_pin(struct raft_group *g, const struct raft_group_image *image, uint64_t from_index)
{
    g->pin = (struct pin){
        .from_index = from_index, .snapshot_index = image->snapshot_index, .kept_index = image->kept_index};
}

void raft_group_unpin(struct raft_group *g)
{
    g->pin = (struct pin){0};
}
