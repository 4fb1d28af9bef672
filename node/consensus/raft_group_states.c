/* The transitions and the invariants of a replica's state machines. */
#include "node/consensus/raft_group_states.h"
#include "node/consensus/raft_group_internal.h"

static const struct sm_state lifecycle_states[] = {
    [LIFECYCLE_OPENING] = {"opening", SM_BIT(LIFECYCLE_OPEN) | SM_BIT(LIFECYCLE_OPEN_CANCELED)},
    [LIFECYCLE_OPEN_CANCELED] = {"open canceled", SM_BIT(LIFECYCLE_CLOSING)},
    [LIFECYCLE_OPEN] = {"open", SM_BIT(LIFECYCLE_CLOSE_DEFERRED) | SM_BIT(LIFECYCLE_CLOSING)},
    [LIFECYCLE_CLOSE_DEFERRED] = {"close deferred", SM_BIT(LIFECYCLE_CLOSING)},
    [LIFECYCLE_CLOSING] = {"closing", 0},
};

static void check_lifecycle(const struct state_machine *m)
{
    const struct raft_group *g = container_of(m, struct raft_group, states.lifecycle);

    /* An opening ends with a started replica, a wait for a patch, or a failure. */
    if (!raft_group_is_opening(g) && sm_is(&g->states.activity, ACTIVITY_RECOVERING))
        ASSERT(raft_group_has_failed(g));
}

static const struct sm_state activity_states[] = {
    [ACTIVITY_RECOVERING] = {"recovering", SM_BIT(ACTIVITY_RUNNING) | SM_BIT(ACTIVITY_AWAITING_PATCH)},
    [ACTIVITY_RUNNING] = {"running", SM_BIT(ACTIVITY_RELOADING) | SM_BIT(ACTIVITY_TAKING_OVER) |
                                         SM_BIT(ACTIVITY_STOPPED)},
    [ACTIVITY_RELOADING] = {"reloading", SM_BIT(ACTIVITY_RUNNING)},
    [ACTIVITY_TAKING_OVER] = {"taking over", SM_BIT(ACTIVITY_RUNNING)},
    [ACTIVITY_STOPPED] = {"stopped", SM_BIT(ACTIVITY_AWAITING_PATCH)},
    [ACTIVITY_AWAITING_PATCH] = {"awaiting a patch", 0},
};

static void check_activity(const struct state_machine *m)
{
    const struct raft_group *g = container_of(m, struct raft_group, states.activity);
    ASSERT(g->log != NULL);
    ASSERT(!raft_group_is_quiescent(g));

    switch ((enum replica_activity)m->state) {
    case ACTIVITY_RUNNING:
        ASSERT(!sm_is(&g->states.integrity, INTEGRITY_UNCHECKED));
        ASSERT(!sm_is(&g->states.joining, JOINING_UNCLASSIFIED));
        ASSERT(g->leader.term == 0);
        break;
    case ACTIVITY_RELOADING:
        ASSERT(g->drive.is_active); /* A close is therefore deferred until libraft runs again. */
        break;
    case ACTIVITY_TAKING_OVER:
        ASSERT(sm_is(&g->states.lifecycle, LIFECYCLE_OPEN));
        ASSERT(raft_group_joined(g));
        break;
    case ACTIVITY_AWAITING_PATCH:
        ASSERT(raft_group_is_opening(g));
        break;
    case ACTIVITY_RECOVERING:
    case ACTIVITY_STOPPED:
        break;
    }
}

static const struct sm_state integrity_states[] = {
    [INTEGRITY_UNCHECKED] = {"unchecked",
                             SM_BIT(INTEGRITY_INTACT) | SM_BIT(INTEGRITY_CORRUPT) | SM_BIT(INTEGRITY_WIPED)},
    [INTEGRITY_INTACT] = {"intact", SM_BIT(INTEGRITY_CORRUPT) | SM_BIT(INTEGRITY_WIPED)},
    [INTEGRITY_CORRUPT] = {"corrupt", SM_BIT(INTEGRITY_INTACT) | SM_BIT(INTEGRITY_WIPED)},
    [INTEGRITY_WIPED] = {"wiped", SM_BIT(INTEGRITY_INTACT)},
};

static void check_integrity(const struct state_machine *m)
{
    const struct raft_group *g = container_of(m, struct raft_group, states.integrity);
    ASSERT(g->log != NULL);
    ASSERT(!raft_group_awaits_patch(g));

    /* The owner's `joined` callback must write its records before the replica counts as repaired. */
    if (sm_is(m, INTEGRITY_INTACT))
        ASSERT(!sm_is(&g->states.joining, JOINING_REFILLING));
}

static const struct sm_state joining_states[] = {
    [JOINING_UNCLASSIFIED] = {"unclassified", SM_BIT(JOINING_UNINITIALIZED) | SM_BIT(JOINING_REFILLING) |
                                                  SM_BIT(JOINING_JOINED) | SM_BIT(JOINING_LATE_VOTER)},
    [JOINING_UNINITIALIZED] = {"uninitialized", SM_BIT(JOINING_REFILLING) | SM_BIT(JOINING_JOINED)},
    [JOINING_REFILLING] = {"refilling", SM_BIT(JOINING_JOINED)},
    [JOINING_JOINED] = {"joined", 0},
    [JOINING_LATE_VOTER] = {"late voter", 0},
};

static void check_joining(const struct state_machine *m)
{
    const struct raft_group *g = container_of(m, struct raft_group, states.joining);
    const bool is_intact = sm_is(&g->states.integrity, INTEGRITY_INTACT);
    ASSERT(!sm_is(&g->states.integrity, INTEGRITY_UNCHECKED));

    if (sm_is(m, JOINING_UNINITIALIZED))
        ASSERT(g->detects_wiped_disk && is_intact);
    else if (sm_is(m, JOINING_REFILLING))
        ASSERT(g->detects_wiped_disk && !is_intact);
    else if (sm_is(m, JOINING_LATE_VOTER))
        ASSERT(!g->detects_wiped_disk && is_intact);
}

void replica_states_init(struct replica_states *states)
{
    static const struct sm_type lifecycle = SM_TYPE("replica's lifecycle", lifecycle_states, check_lifecycle);
    static const struct sm_type activity = SM_TYPE("replica's activity", activity_states, check_activity);
    static const struct sm_type integrity = SM_TYPE("replica's integrity", integrity_states, check_integrity);
    static const struct sm_type joining = SM_TYPE("replica's joining", joining_states, check_joining);

    sm_init(&states->lifecycle, &lifecycle);
    sm_init(&states->activity, &activity);
    sm_init(&states->integrity, &integrity);
    sm_init(&states->joining, &joining);
}

void replica_states_note_damage(struct replica_states *states, enum replica_integrity damage)
{
    ASSERT(damage == INTEGRITY_CORRUPT || damage == INTEGRITY_WIPED);

    if (!sm_is_any(&states->integrity, SM_BIT(damage) | SM_BIT(INTEGRITY_WIPED)))
        sm_move(&states->integrity, damage);
    if (sm_is(&states->joining, JOINING_UNINITIALIZED))
        sm_move(&states->joining, JOINING_REFILLING);
}
