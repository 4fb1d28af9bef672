/* Builds one transition of a group: copies the committed state into a draft, applies the queued events,
 * reconciles partition ownership, and encodes the differences as records. */
#include "node/base/assert.h"
#include "node/coordinator/native/assignor.h"
#include "node/coordinator/native/engine_internal.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- events ---- */

static void take_events(struct draft *d, struct engine_transition *transition)
{
    while (!list_empty(&d->group->events)) {
        struct event *event = LIST_ITEM(list_first(&d->group->events), struct event, node);
        list_remove(&event->node);
        list_push(&transition->events, &event->node);
        draft_apply(d, event);
    }
}

/* ---- timed-out members and released partitions ---- */

static void record_dead_member(struct engine_transition *transition, const struct draft_member *m,
                               const char *reason)
{
    size_t n = transition->dead_count++;
    transition->dead = memory_realloc(transition->dead, transition->dead_count * sizeof(transition->dead[0]));
    transition->reasons =
        memory_realloc(transition->reasons, transition->dead_count * sizeof(transition->reasons[0]));
    transition->dead[n] = memory_strdup(m->id);
    transition->reasons[n] = reason;
}

static bool is_dead(const struct draft_member *m, uint64_t now_ms, const char **reason)
{
    return !m->described && m->previous != NULL && m->session != NULL &&
           session_deadline(m->session, m->previous, reason) <= now_ms;
}

static void remove_dead(struct draft *d, struct engine_transition *transition, uint64_t now_ms)
{
    for (size_t i = d->count; i-- > 0;) {
        const char *reason;
        if (!is_dead(&d->members[i], now_ms, &reason))
            continue;
        record_dead_member(transition, &d->members[i], reason);
        draft_remove(d, &d->members[i]);
    }
}

static void remove_unauthorized(struct draft *d, struct engine_transition *transition,
                                const struct engine_topics *topics)
{
    for (size_t i = d->count; topics->may_read_group != NULL && i-- > 0;) {
        if (topics->may_read_group(topics->data, d->members[i].value, d->group->name))
            continue;
        record_dead_member(transition, &d->members[i], "its user may not read the group");
        draft_remove(d, &d->members[i]);
    }
}

static void apply_poller_report(const struct draft *d, struct draft_member *m)
{
    static const struct partition_set none;
    if (m->value->is_away || SABOTAGED(d->group->engine->settings.skips_revocations))
        m->held = &none;
    else if (m->held == NULL && m->session != NULL && m->value->classic == NULL)
        m->held = &m->session->poller.may_hold;
    if (m->held != NULL)
        draft_keep_owned(m, m->held);
}

static void apply_reports(struct draft *d)
{
    for (size_t i = 0; i < d->count; i++) {
        struct draft_member *m = &d->members[i];
        if (m->value->polls)
            apply_poller_report(d, m);
        else if (m->session != NULL && m->session->reported_epoch >= m->share.revoked_epoch)
            draft_keep_owned(m, &m->session->still_held);
    }
}

/* ---- reconciliation ---- */

/* Revokes the partitions outside the member's target, and restores revoked ones that are in the target
 * again. */
static void revoke(struct draft *d, struct draft_member *m)
{
    struct member_assignment *s = &m->share;
    struct partition_set kept = {0}, back = {0}, gone = {0}, revoking = {0};
    partition_set_common(&s->assigned, &s->target, &kept);
    partition_set_minus(&s->assigned, &s->target, &gone);
    partition_set_common(&s->revoking, &s->target, &back);
    partition_set_minus(&s->revoking, &s->target, &revoking);
    if (m->held != NULL) {
        struct partition_set still_owned = {0};
        partition_set_common(&gone, m->held, &still_owned);
        partition_set_move(&gone, &still_owned);
    }
    if (gone.count > 0)
        s->revoked_epoch = d->epoch;
    partition_set_add(&kept, &back);
    partition_set_add(&revoking, &gone);
    partition_set_move(&s->assigned, &kept);
    partition_set_move(&s->revoking, &revoking);
    partition_set_close(&back);
    partition_set_close(&gone);
}

/* Returns true if the member gets no further partitions until it has released some (engine_poll.c). */
static bool must_release_first(const struct draft *d, const struct draft_member *m)
{
    return member_uses_kip_848(m->value) && m->share.revoking.count > 0 && m->session != NULL &&
           !SABOTAGED(d->group->engine->settings.assigns_early);
}

/* Takes back the partitions that the member's next response would add. */
static void withhold_unsent(struct draft_member *m)
{
    struct member_assignment *s = &m->share;
    struct partition_set sent = {0}, unsent = {0}, held = {0};
    partition_set_common(&s->assigned, &m->session->poller.sent, &sent);
    partition_set_minus(&s->assigned, &sent, &unsent);
    partition_set_common(&unsent, m->held, &held);
    partition_set_add(&s->revoking, &held);
    partition_set_move(&s->assigned, &sent);
    partition_set_close(&unsent);
    partition_set_close(&held);
}

static void collect_owned(const struct draft *d, struct partition_set *owned)
{
    for (size_t i = 0; i < d->count; i++) {
        const struct member_assignment *s = &d->members[i].share;
        for (size_t j = 0; j < s->assigned.count; j++)
            partition_set_append(owned, s->assigned.items[j].topic_id, s->assigned.items[j].partition);
        for (size_t j = 0; j < s->revoking.count; j++)
            partition_set_append(owned, s->revoking.items[j].topic_id, s->revoking.items[j].partition);
    }
    partition_set_sort(owned);
}

/* Assigns each unowned partition to the member whose target contains it. */
static void assign_unowned(struct draft *d)
{
    struct partition_set owned = {0};
    collect_owned(d, &owned);
    for (size_t i = 0; i < d->count; i++) {
        struct member_assignment *s = &d->members[i].share;
        struct partition_set missing = {0}, gained = {0};
        if (must_release_first(d, &d->members[i]))
            continue;
        partition_set_minus(&s->target, &s->assigned, &missing);
        for (size_t j = 0; j < missing.count; j++)
            if (!partition_set_has(&owned, &missing.items[j]))
                partition_set_append(&gained, missing.items[j].topic_id, missing.items[j].partition);
        if (gained.count > 0)
            partition_set_add(&s->assigned, &gained);
        partition_set_close(&missing);
        partition_set_close(&gained);
    }
    partition_set_close(&owned);
}

/* Holds for every draft, even if the stored assignments violate it. */
static void check_reconciled(const struct member_assignment *s)
{
    ASSERT(s->assigned.count <= s->target.count);
    for (size_t i = 0; i < s->revoking.count; i++)
        ASSERT(!partition_set_has(&s->assigned, &s->revoking.items[i]));
}

static void reconcile(struct draft *d)
{
    for (size_t i = 0; i < d->count; i++) {
        revoke(d, &d->members[i]);
        if (must_release_first(d, &d->members[i]))
            withhold_unsent(&d->members[i]);
    }
    assign_unowned(d);

    for (size_t i = 0; i < d->count; i++)
        check_reconciled(&d->members[i].share);
}

/* ---- records ---- */

static Flotilla__GroupKey key_of(const struct draft *d, Flotilla__GroupRecord record, const char *member_id)
{
    Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
    key.group = d->group->name;
    key.record = record;
    key.member_id = (char *)(uintptr_t)member_id;
    return key;
}

/* Returns true if the member's assigned or revoking set changed, or a classic member has joined again. Only
 * that advances its epoch. */
static bool share_moved(const struct draft_member *m)
{
    return m->previous == NULL || (m->described && m->value->classic != NULL) ||
           !partition_set_equal(&m->share.assigned, &m->previous->share.assigned) ||
           !partition_set_equal(&m->share.revoking, &m->previous->share.revoking);
}

static bool write_removals(struct draft *d, struct group_records *records)
{
    size_t before = records->count;
    for (const struct consumer_member *m = d->previous != NULL ? d->previous->members : NULL; m != NULL;
         m = m->hh.next) {
        if (draft_find(d, m->id) != NULL)
            continue;
        Flotilla__GroupKey key = key_of(d, FLOTILLA__GROUP_RECORD__GROUP_RECORD_MEMBER, m->id);
        group_records_add(records, &key, NULL);
    }
    return records->count > before;
}

static void write_group(struct draft *d, bool moved, int64_t wall_ms, struct group_records *records)
{
    const char *assignor = draft_assignor(d);
    bool was_empty = d->previous != NULL && d->previous->empty_since_ms > 0;
    if (!moved && d->previous != NULL && strcmp(assignor, d->previous->assignor) == 0 &&
        was_empty == (d->count == 0))
        return;
    Flotilla__GroupKey key = key_of(d, FLOTILLA__GROUP_RECORD__GROUP_RECORD_GROUP, "");
    Flotilla__GroupValue value = FLOTILLA__GROUP_VALUE__INIT;
    value.protocol = (char *)(uintptr_t)ENGINE_PROTOCOL;
    value.assignor = (char *)(uintptr_t)assignor;
    value.creator = d->creator;
    if (moved)
        value.epoch = d->epoch;
    else if (d->previous != NULL)
        value.epoch = d->previous->epoch;
    if (d->count == 0)
        value.empty_since_ms = was_empty ? d->previous->empty_since_ms : wall_ms;

    group_records_add(records, &key, &value.base);
    if (d->previous == NULL)
        d->added_bytes += group_name_bytes(d->group->name);
}

/* An eager member gives up its partitions to join. Its commits from before that must stay fenced, also if it
 * gets the same ones again. */
static void restart_ownership(struct draft_member *m)
{
    for (size_t i = 0; i < m->share.assigned.count; i++)
        if (!partition_set_has(m->held, &m->share.assigned.items[i]))
            m->share.owned_since[i] = m->share.epoch;
}

static void write_member(struct draft *d, struct draft_member *m, struct group_records *records)
{
    if (m->described) {
        Flotilla__GroupKey key = key_of(d, FLOTILLA__GROUP_RECORD__GROUP_RECORD_MEMBER, m->id);
        group_records_add(records, &key, &m->value->base);
    }
    bool moved = share_moved(m);
    if (!moved && partition_set_equal(&m->share.target, &m->previous->share.target))
        return;
    if (moved)
        m->share.epoch = d->epoch;
    member_assignment_set_owned_since(&m->share, m->previous != NULL ? &m->previous->share : m->converted);
    if (m->value->classic != NULL && m->held != NULL)
        restart_ownership(m);
    Flotilla__GroupKey key = key_of(d, FLOTILLA__GROUP_RECORD__GROUP_RECORD_ASSIGNMENT, m->id);
    struct packed_assignment packed;
    member_assignment_pack(&m->share, &packed);
    group_records_add(records, &key, &packed.value.base);
    packed_assignment_close(&packed);
    d->added_bytes += growth(m->previous != NULL ? member_assignment_bytes(&m->previous->share) : 0,
                             member_assignment_bytes(&m->share));
}

static void write_records(struct draft *d, int64_t wall_ms, struct group_records *records)
{
    bool moved = write_removals(d, records);
    for (size_t i = 0; i < d->count && !moved; i++)
        moved = share_moved(&d->members[i]);
    if (moved || d->count > 0)
        write_group(d, moved, wall_ms, records);
    for (size_t i = 0; i < d->count; i++)
        write_member(d, &d->members[i], records);
}

/* ---- the transition ---- */

void engine_transition_free(struct engine_transition *transition)
{
    for (size_t i = 0; i < transition->dead_count; i++)
        free(transition->dead[i]);
    free(transition->dead);
    free(transition->reasons);
    group_records_close(&transition->records);
    free(transition);
}

struct engine_transition *engine_transition_build(struct engine_group *g, const struct engine_topics *topics,
                                                  struct engine_time time)
{
    struct engine_transition *transition = memory_zalloc(sizeof(*transition));
    struct draft d;
    transition->engine = g->engine;
    transition->group = g;
    group_records_init(&transition->records);
    list_init(&transition->events);
    draft_begin(&d, g, topics);
    draft_import_classic(&d);
    take_events(&d, transition);
    if (!draft_has_other_protocol(&d)) {
        remove_dead(&d, transition, time.now_ms);
        remove_unauthorized(&d, transition, topics);
        apply_reports(&d);
        if (draft_convert(&d, transition)) {
            if (d.retarget)
                draft_retarget(&d, topics);
            reconcile(&d);
            write_records(&d, time.wall_ms, &transition->records);
        }
    }
    transition->added_bytes = d.added_bytes;
    g->retarget = false;
    draft_end(&d);
    return transition;
}
