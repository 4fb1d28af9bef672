/* The draft of a transition: a working copy of a group, and the effect of each event on its membership. */
#include "node/coordinator/native/engine_internal.h"
#include "node/env/limit_usage.h"
#include "node/security/user_tag.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- the draft ---- */

struct draft_member *draft_add(struct draft *d, const char *id, const Flotilla__MemberValue *value)
{
    if (d->count == d->capacity) {
        d->capacity = d->capacity == 0 ? 8 : d->capacity * 2;
        d->members = memory_realloc(d->members, d->capacity * sizeof(d->members[0]));
    }
    struct draft_member *m = &d->members[d->count++];
    *m = (struct draft_member){.id = id, .value = value};
    return m;
}

static void share_copy(struct member_assignment *to, const struct member_assignment *from)
{
    *to = *from;
    to->owned_since = NULL;
    partition_set_copy(&to->assigned, &from->assigned);
    partition_set_copy(&to->revoking, &from->revoking);
    partition_set_copy(&to->target, &from->target);
}

static int compare_sequence(const void *a, const void *b)
{
    const struct draft_member *x = a, *y = b;
    if (x->value->sequence != y->value->sequence)
        return x->value->sequence < y->value->sequence ? -1 : 1;
    return strcmp(x->id, y->id);
}

void draft_begin(struct draft *d, struct engine_group *g, const struct engine_topics *topics)
{
    const struct consumer_group *previous = group_table_find(g->engine->table, g->name);
    *d = (struct draft){.group = g,
                        .topics = topics,
                        .previous = previous,
                        .epoch = (previous != NULL ? previous->epoch : 0) + 1,
                        .creator = previous != NULL ? previous->creator : 0,
                        .retarget = g->retarget};
    for (const struct consumer_member *m = previous != NULL ? previous->members : NULL; m != NULL;
         m = m->hh.next) {
        if (m->value == NULL)
            continue;
        struct draft_member *to = draft_add(d, m->id, m->value);
        to->previous = m;
        to->session = session_find(g, m->id);
        share_copy(&to->share, &m->share);
    }
    if (d->count > 0)
        qsort(d->members, d->count, sizeof(d->members[0]), compare_sequence);
}

void draft_end(struct draft *d)
{
    for (size_t i = 0; i < d->count; i++)
        member_assignment_close(&d->members[i].share);
    free(d->members);
    conversion_free(d->conversion);
}

struct draft_member *draft_find(struct draft *d, const char *id)
{
    for (size_t i = 0; i < d->count; i++)
        if (strcmp(d->members[i].id, id) == 0)
            return &d->members[i];
    return NULL;
}

static struct draft_member *draft_find_instance(struct draft *d, const char *instance_id)
{
    for (size_t i = 0; i < d->count && instance_id[0] != '\0'; i++)
        if (strcmp(d->members[i].value->instance_id, instance_id) == 0)
            return &d->members[i];
    return NULL;
}

void draft_remove(struct draft *d, struct draft_member *m)
{
    member_assignment_close(&m->share);
    size_t after = (size_t)(&d->members[d->count] - (m + 1));
    memmove(m, m + 1, after * sizeof(*m));
    d->count--;
    d->retarget = true;
}

/* ---- events ---- */

static void reject(struct event *event, int status, const char *message)
{
    event->status = status;
    event->message = message;
}

void draft_keep_owned(struct draft_member *m, const struct partition_set *owned)
{
    struct partition_set kept = {0};
    partition_set_common(&m->share.revoking, owned, &kept);
    partition_set_move(&m->share.revoking, &kept);
}

/* Updates a member from a join request. `seen` is the last epoch that the member has received. If that
 * predates the latest revocation, its list of owned partitions is ignored, because an assignment still in
 * flight may give it more. */
static void describe(struct draft *d, struct draft_member *m, struct event *event, uint64_t sequence,
                     int64_t seen)
{
    event->value->sequence = sequence;
    d->added_bytes += growth(member_value_bytes(m->value), member_value_bytes(event->value));
    m->id = event->member_id;
    m->value = event->value;
    m->described = true;
    if (event_is_classic(event)) {
        event->value->classic->generation = d->epoch;
        m->held = &event->owned;
    }
    if (seen >= m->share.revoked_epoch)
        draft_keep_owned(m, &event->owned);
    d->retarget = true;
}

static uint64_t next_sequence(const struct draft *d)
{
    return d->count > 0 ? d->members[d->count - 1].value->sequence + 1 : 1;
}

static void join_again(struct draft *d, struct draft_member *m, struct draft_member *same_instance,
                       struct event *event)
{
    const char *id = m->id;
    event->change = MEMBER_RETURNED;
    if (same_instance != NULL && same_instance != m) {
        event->replaced = memory_strdup(same_instance->id);
        draft_remove(d, same_instance);
        m = draft_find(d, id);
    }
    event->value->joined_epoch = m->value->joined_epoch;
    if (event->poll != NULL)
        m->held = &event->owned;
    describe(d, m, event, m->value->sequence, event->epoch > 0 ? event->epoch : 0);
}

/* Lets a restarted static member inherit its predecessor's partitions, without affecting other members. */
static void replace_static_member(struct draft *d, struct draft_member *m, struct event *event)
{
    uint64_t sequence = m->value->sequence;
    event->change = MEMBER_JOINED;
    event->replaced = memory_strdup(m->id);
    m->previous = NULL;
    m->converted = NULL;
    m->session = NULL;
    m->held = &event->owned;
    event->value->joined_epoch = d->epoch;
    /* Trust the new process's list of owned partitions, because it cannot receive assignments that were sent
     * to the old one. */
    describe(d, m, event, sequence, INT64_MAX);
}

bool draft_has_other_protocol(const struct draft *d)
{
    return d->previous != NULL && d->previous->members != NULL &&
           strcmp(d->previous->protocol, ENGINE_PROTOCOL) != 0;
}

static bool engine_is_full(const struct engine *e)
{
    return !limit_admits_up_to(e->settings.env, LIMIT_GROUPS, e->settings.groups_max,
                               HASH_COUNT(e->table->groups) + 1);
}

/* Returns true if the join fits within the table's size limit. A join that is no larger than the member entry
 * it updates or replaces always fits. */
static bool has_capacity(const struct draft *d, const struct draft_member *existing,
                         const struct event *event)
{
    const struct engine *e = d->group->engine;
    size_t more = growth(member_value_bytes(existing != NULL ? existing->value : NULL),
                         member_value_bytes(event->value));
    return more == 0 || limit_admits_up_to(e->settings.env, LIMIT_MEMBER_BYTES, e->settings.table_bytes_max,
                                           e->table->bytes + e->in_flight_bytes + d->added_bytes + more);
}

/* A native member takes over an instance id at any time. KIP-848 requires a release first, which a classic
 * member does not send when it stops. */
static bool may_take_instance(const struct draft_member *holder, const struct event *event)
{
    return event->poll == NULL || holder->value->is_away || holder->value->classic != NULL ||
           strcmp(holder->id, event->member_id) == 0;
}

/* Returns true if the join would put native and classic members into one group, or classic members that have
 * no protocol in common. Such a group could not become a classic one again. */
static bool mixes_protocols(const struct draft *d, const struct event *event, const struct draft_member *self)
{
    for (size_t i = 0; i < d->count; i++) {
        const Flotilla__MemberValue *other = d->members[i].value;
        if (event_is_classic(event) ? !other->polls : !event->value->polls && other->classic != NULL)
            return true;
    }
    return event_is_classic(event) && draft_common_protocol(d, event->value, self) == NULL;
}

/* Checks the id in a classic member's join. A new dynamic member has an id from MEMBER_ID_REQUIRED, which is
 * not stored. One that owns partitions has been removed instead, and must drop them without a commit. */
static int check_classic_id(const struct event *event, const struct draft_member *m,
                            const struct draft_member *same_instance)
{
    if (!event_is_classic(event) || event->has_new_id)
        return 0;
    if (same_instance != NULL && same_instance != m)
        return ERR_FENCED_MEMBER;
    if (same_instance == NULL && event->value->instance_id[0] != '\0')
        return ERR_UNKNOWN_MEMBER;
    return m == NULL && event->owned.count > 0 ? ERR_UNKNOWN_MEMBER : 0;
}

/* Returns true if a native member returns after it has lost its membership, and a running process has taken
 * its instance id in the meantime. */
static bool has_successor(const struct draft *d, const struct event *event, const struct draft_member *holder)
{
    if (event->value->polls || event->epoch >= 0 || holder == NULL ||
        strcmp(holder->id, event->member_id) == 0)
        return false;

    /* The holder has no session yet if it joins in this transition. */
    const struct member_session *s = session_find(d->group, holder->id);
    return s == NULL || sm_is(&s->sm, MEMBER_SESSION_CONNECTED);
}

static void on_join(struct draft *d, struct event *event)
{
    struct draft_member *m = draft_find(d, event->member_id);
    struct draft_member *same_instance = draft_find_instance(d, event->value->instance_id);
    int id_error = check_classic_id(event, m, same_instance);
    if (event->mixed || d->obstacle != NULL || draft_has_other_protocol(d) ||
        mixes_protocols(d, event, m != NULL ? m : same_instance)) {
        reject(event, ERR_MIXED_PROTOCOLS, event->poll != NULL ? d->obstacle : NULL);
    } else if (id_error != 0) {
        reject(event, id_error, NULL);
    } else if (has_successor(d, event, same_instance)) {
        reject(event, ERR_FENCED_MEMBER, "another member has joined with this group.instance.id");
    } else if (m == NULL && event->epoch > 0) {
        reject(event, ERR_UNKNOWN_MEMBER, NULL);
    } else if (m != NULL && (m->value->polls != event->value->polls ||
                             (m->value->classic != NULL) != event_is_classic(event))) {
        reject(event, ERR_INVALID_ARGUMENT, "a member that uses another protocol has this member id");
    } else if (same_instance != NULL && !may_take_instance(same_instance, event)) {
        reject(event, ERR_INSTANCE_IN_USE, NULL);
    } else if (!has_capacity(d, m != NULL ? m : same_instance, event)) {
        reject(event, ERR_GROUP_FULL, limit_message(d->group->engine->settings.env, LIMIT_MEMBER_BYTES));
    } else if (m != NULL) {
        join_again(d, m, same_instance, event);
    } else if (same_instance != NULL) {
        replace_static_member(d, same_instance, event);
    } else if (d->previous == NULL && engine_is_full(d->group->engine)) {
        reject(event, ERR_INVALID_GROUP, limit_message(d->group->engine->settings.env, LIMIT_GROUPS));
    } else if (!limit_admits_up_to(d->group->engine->settings.env, LIMIT_GROUP_MEMBERS,
                                   d->group->engine->settings.members_max, d->count + 1)) {
        reject(event, ERR_GROUP_FULL, limit_message(d->group->engine->settings.env, LIMIT_GROUP_MEMBERS));
    } else {
        uint64_t sequence = next_sequence(d);
        event->change = MEMBER_JOINED;
        event->value->joined_epoch = d->epoch;
        describe(d, draft_add(d, event->member_id, NULL), event, sequence, INT64_MAX);
    }
}

static void on_leave(struct draft *d, struct event *event)
{
    struct draft_member *m = event->member_id[0] != '\0' ? draft_find(d, event->member_id)
                                                         : draft_find_instance(d, event->instance_id);
    if (m == NULL || draft_has_other_protocol(d)) {
        reject(event, ERR_UNKNOWN_MEMBER, NULL);
        return;
    }
    event->change = MEMBER_LEFT;
    draft_remove(d, m);
}

/* Checks that the sender of a poll other than a join is the member `m`, which may be NULL. */
static int check_poll(struct draft *d, const struct draft_member *m, const struct event *event)
{
    const struct engine_poll *poll = event->poll;
    const struct draft_member *named =
        poll->instance_id != NULL ? draft_find_instance(d, poll->instance_id) : m;
    if (named != NULL && named != m)
        return ERR_FENCED_MEMBER;
    if (named == NULL || !member_uses_kip_848(m->value) || draft_has_other_protocol(d))
        return ERR_UNKNOWN_MEMBER;
    return poll->epoch < 0 || poller_has_epoch(m->value, &m->share, poll->epoch) ? 0 : ERR_FENCED_EPOCH;
}

/* Applies the changes that a heartbeat or POLL_STEP_AWAY makes to the member's value. */
static void on_update(struct draft *d, struct draft_member *m, struct event *event)
{
    /* The member joined after this poll arrived, so the poll belongs to an earlier membership. */
    if (event->value->joined_epoch != m->value->joined_epoch)
        reject(event, ERR_FENCED_EPOCH, NULL);
    else if (!has_capacity(d, m, event))
        reject(event, ERR_GROUP_FULL, limit_message(d->group->engine->settings.env, LIMIT_MEMBER_BYTES));
    else if (!member_value_equal(event->value, m->value))
        describe(d, m, event, m->value->sequence, -1);
}

void draft_apply(struct draft *d, struct event *event)
{
    if (event->kind == EVENT_JOIN) {
        if (d->creator == 0)
            d->creator = user_tag(d->topics->account_of != NULL
                                      ? d->topics->account_of(d->topics->data, event->value->user)
                                      : event->value->user);
        if (event_is_classic(event))
            (void)classic_add_owned(d->topics, event->subscription.data, event->subscription.size,
                                    &event->owned);
        on_join(d, event);
        return;
    }
    struct draft_member *m = draft_find(d, event->member_id);
    if (event->poll != NULL && (event->status = check_poll(d, m, event)) != 0)
        return;
    if (event->kind == EVENT_LEAVE)
        on_leave(d, event);
    else if (event->value != NULL)
        on_update(d, m, event);
    else if (event->poll->epoch == POLL_STEP_AWAY) /* The poll arrived before the member's join committed. */
        reject(event, ERR_UNKNOWN_MEMBER, NULL);
}
