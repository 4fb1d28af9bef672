/* Implements the engine's lifecycle, event queue and scheduling of transitions. */
#include "node/coordinator/native/engine.h"

#include "node/base/assert.h"
#include "node/coordinator/native/engine_internal.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- groups ---- */

struct engine_group *engine_group_find(const struct engine *e, const char *name)
{
    struct engine_group *g;
    HASH_FIND_STR(e->groups, name, g);
    return g;
}

static struct engine_group *group_find_or_create(struct engine *e, const char *name)
{
    struct engine_group *g = engine_group_find(e, name);
    if (g != NULL)
        return g;
    g = memory_zalloc(sizeof(*g));
    g->engine = e;
    g->name = memory_strdup(name);
    const struct consumer_group *stored = group_table_find(e->table, name);
    g->balanced_epoch = stored != NULL ? stored->epoch : 0;
    list_init(&g->events);
    list_init(&g->waiters);
    list_init(&g->due_node);
    HASH_ADD_KEYPTR(hh, e->groups, g->name, strlen(g->name), g);
    return g;
}

static void group_free(struct engine_group *g)
{
    ASSERT(g->sessions == NULL && list_empty(&g->events));
    list_remove(&g->due_node);
    patterns_clear(g);
    HASH_DEL(g->engine->groups, g);
    free(g->name);
    free(g);
}

bool engine_group_is_idle(const struct engine_group *g)
{
    return g->transition == NULL && list_empty(&g->events) && list_empty(&g->due_node);
}

/* Schedules the group's next transition for `at_ms`, unless it is already due earlier. */
static void engine_group_due(struct engine_group *g, uint64_t at_ms)
{
    if (!list_empty(&g->due_node)) {
        if (at_ms < g->due_ms)
            g->due_ms = at_ms;
        return;
    }
    g->due_ms = at_ms;
    list_push(&g->engine->due, &g->due_node);
}

void engine_watch_deadline(struct engine *e, uint64_t at_ms)
{
    if (at_ms < e->next_deadline_ms)
        e->next_deadline_ms = at_ms;
}

/* ---- create, destroy ---- */

static void load_group(struct engine *e, const struct consumer_group *from, struct engine_time time)
{
    struct engine_group *g = group_find_or_create(e, from->name);
    for (const struct consumer_member *m = from->members; m != NULL; m = m->hh.next) {
        if (m->value == NULL)
            continue;
        session_inherit(session_find_or_create(g, m->id), m, time.now_ms);
        engine_watch_deadline(e, time.now_ms + m->value->session_timeout_ms);
    }

    g->retarget = true;
    engine_group_due(g, time.now_ms);
}

struct engine *engine_create(const struct group_table *table, const struct engine_settings *settings,
                             const struct engine_effects *effects, void *data, struct engine_time time)
{
    struct engine *e = memory_zalloc(sizeof(*e));
    e->table = table;
    e->settings = *settings;
    e->effects = *effects;
    e->data = data;
    e->next_deadline_ms = e->expected_ms = UINT64_MAX;
    list_init(&e->due);
    for (const struct consumer_group *g = table->groups; g != NULL; g = g->hh.next)
        if (g->members != NULL && strcmp(g->protocol, ENGINE_PROTOCOL) == 0)
            load_group(e, g, time);
    return e;
}

static void event_free(struct event *event)
{
    list_remove(&event->node);
    list_remove(&event->by_connection);
    if (event->value != NULL)
        flotilla__member_value__free_unpacked(event->value, NULL);
    partition_set_close(&event->owned);
    bytes_close(&event->subscription);
    free(event->member_id);
    free(event->instance_id);
    free(event->replaced);
    free(event);
}

static void fail_events(struct engine *e, struct list *events, int status)
{
    while (!list_empty(events)) {
        struct event *event = LIST_ITEM(list_first(events), struct event, node);
        if (event->poll != NULL)
            e->effects.polled(e->data, event->poll, status, NULL);
        else if (event_is_classic(event))
            classic_join_complete(e, event, status);
        else
            e->effects.respond(e->data, event->request, status, NULL, 0);
        event_free(event);
    }
}

static void call_waiters(struct engine_group *g)
{
    struct list waiters;
    list_move(&g->waiters, &waiters);
    while (!list_empty(&waiters)) {
        struct engine_waiter *w = LIST_ITEM(list_first(&waiters), struct engine_waiter, node);
        list_remove(&w->node);
        w->cb(w);
    }
}

static void end_group(struct engine_group *g)
{
    struct engine *e = g->engine;
    struct member_session *s, *next;
    if (g->transition != NULL) {
        fail_events(e, &g->transition->events, ERR_NOT_LEADER);
        g->transition->engine = NULL;
    }
    fail_events(e, &g->events, ERR_NOT_LEADER);
    HASH_ITER (hh, g->sessions, s, next) {
        session_push_end(s, ERR_NOT_LEADER, NULL);
        session_free(s);
    }
    call_waiters(g);
    group_free(g);
}

void engine_destroy(struct engine *e)
{
    struct engine_group *g, *next;
    HASH_ITER (hh, e->groups, g, next) {
        end_group(g);
    }
    free(e);
}

/* ---- events ---- */

struct event *engine_add_event(struct engine *e, const char *group, enum event_kind kind,
                               const char *member_id, uint64_t due_ms)
{
    struct engine_group *g = group_find_or_create(e, group);
    struct event *event = memory_zalloc(sizeof(*event));
    event->kind = kind;
    event->member_id = memory_strdup(member_id);
    bytes_init(&event->subscription);
    list_init(&event->by_connection);
    list_push(&g->events, &event->node);
    engine_group_due(g, due_ms);
    return event;
}

static void fill_timeouts(const struct engine_settings *settings, Flotilla__MemberValue *value)
{
    if (value->session_timeout_ms == 0)
        value->session_timeout_ms = settings->session_timeout_ms;
    if (value->grace_ms == 0)
        value->grace_ms = settings->grace_ms;
    if (value->revocation_timeout_ms == 0)
        value->revocation_timeout_ms = settings->revocation_timeout_ms;
}

void engine_join(struct engine *e, struct engine_join *join, struct engine_time time)
{
    struct event *event =
        engine_add_event(e, join->group, EVENT_JOIN, join->member_id, time.now_ms + ENGINE_BATCH_MS);
    event->request = join->request;
    event->epoch = join->epoch;
    event->mixed = join->mixed;
    event->value = join->value;
    event->connection = join->connection;
    list_push(&join->connection->joins, &event->by_connection);
    partition_set_move(&event->owned, &join->owned);
    fill_timeouts(&e->settings, event->value);
}

void engine_leave(struct engine *e, const char *group, const char *member_id, const char *instance_id,
                  void *request, struct engine_time time)
{
    struct event *event = engine_add_event(e, group, EVENT_LEAVE, member_id, time.now_ms);
    event->request = request;
    event->instance_id = memory_strdup(instance_id);
}

const struct consumer_member *engine_find_member(const struct engine *e, const char *group,
                                                 const char *member_id)
{
    const struct consumer_group *g = group_table_find(e->table, group);
    return g != NULL ? consumer_group_member(g, member_id) : NULL;
}

/* Records which revoked partitions the member still holds. Ignores a report that predates the latest
 * revocation (see struct member_assignment). */
static void record_owned(struct member_session *s, const struct consumer_member *m, int64_t epoch,
                         struct partition_set *owned, uint64_t now_ms)
{
    if (m->share.revoking.count > 0 && epoch >= m->share.revoked_epoch) {
        partition_set_close(&s->still_held);
        partition_set_common(&m->share.revoking, owned, &s->still_held);
        s->reported_epoch = epoch;
        engine_group_due(s->group, now_ms);
    }
    partition_set_close(owned);
}

int engine_heartbeat(struct engine *e, const char *group, const char *member_id, int64_t epoch,
                     struct partition_set *owned, struct engine_time time)
{
    struct engine_group *g = engine_group_find(e, group);
    struct member_session *s = g != NULL ? session_find(g, member_id) : NULL;
    const struct consumer_member *m = engine_find_member(e, group, member_id);
    bool is_known = s != NULL && m != NULL && !m->value->polls;
    if (!is_known || epoch > m->share.epoch) {
        if (owned != NULL)
            partition_set_close(owned);
        return ERR_UNKNOWN_MEMBER;
    }
    s->last_seen_ms = time.now_ms;
    if (owned != NULL)
        record_owned(s, m, epoch, owned, time.now_ms);
    session_push(s, m, s->pushed_stable || consumer_group_is_stable(group_table_find(e->table, group)));
    return 0;
}

/* A missing topic may have been deleted. The list shows neither changes of the nodes' racks nor the deleted
 * topics that a pattern has matched. */
static bool affects_member(const Flotilla__MemberValue *m, const struct engine_topics *topics, uint64_t since)
{
    for (size_t i = 0; i < m->n_topics; i++) {
        const struct engine_topic *topic = engine_topics_find(topics, m->topics[i]);
        if (topic == NULL || topic->changed > since)
            return true;
    }
    return m->pattern[0] != '\0' || m->regex[0] != '\0' || m->rack[0] != '\0';
}

static bool affects_group(const struct engine_group *g, const struct engine_topics *topics, uint64_t since)
{
    const struct consumer_group *stored = group_table_find(g->engine->table, g->name);
    /* A transition in flight can have subscriptions that the table lacks. */
    if (topics->rights_changed > since || stored == NULL || !engine_group_is_idle(g))
        return true;
    for (const struct consumer_member *m = stored->members; m != NULL; m = m->hh.next)
        if (m->value != NULL && affects_member(m->value, topics, since))
            return true;
    return false;
}

void engine_topics_changed_since(struct engine *e, const struct engine_topics *topics, uint64_t since)
{
    for (struct engine_group *g = e->groups; g != NULL; g = g->hh.next) {
        patterns_clear(g);
        if (affects_group(g, topics, since)) {
            g->retarget = true;
            engine_group_due(g, 0);
        }
    }
}

void engine_topics_changed(struct engine *e)
{
    engine_topics_changed_since(e, &(struct engine_topics){.rights_changed = 1}, 0);
}

/* ---- running ---- */

/* Schedules a transition if a member of the group has timed out. Returns the next member deadline. */
static uint64_t check_group_deadlines(struct engine_group *g, uint64_t now_ms)
{
    uint64_t next_ms = UINT64_MAX;
    const struct consumer_group *stored = group_table_find(g->engine->table, g->name);
    for (const struct member_session *s = g->sessions; s != NULL && stored != NULL; s = s->hh.next) {
        const char *reason;
        const struct consumer_member *m = consumer_group_member(stored, s->member_id);
        uint64_t deadline_ms = m != NULL ? session_deadline(s, m, &reason) : UINT64_MAX;
        if (deadline_ms <= now_ms) {
            engine_group_due(g, now_ms);
            deadline_ms = now_ms + ENGINE_RETRY_MS;
        }
        if (deadline_ms < next_ms)
            next_ms = deadline_ms;
    }
    return next_ms;
}

static void check_deadlines(struct engine *e, uint64_t now_ms)
{
    if (e->next_deadline_ms > now_ms)
        return;
    e->next_deadline_ms = UINT64_MAX;
    for (struct engine_group *g = e->groups; g != NULL; g = g->hh.next)
        engine_watch_deadline(e, check_group_deadlines(g, now_ms));
}

static uint64_t later(uint64_t then_ms, uint64_t by_ms, uint64_t now_ms)
{
    return then_ms + by_ms < now_ms ? then_ms + by_ms : now_ms;
}

/* Extends all member deadlines after the node was paused (a stopped process or a suspended machine).
 * Heartbeats sent in the meantime are still unread in the sockets. */
static void extend_deadlines(struct engine *e, uint64_t stalled_ms, uint64_t now_ms)
{
    for (struct engine_group *g = e->groups; g != NULL; g = g->hh.next) {
        for (struct member_session *s = g->sessions; s != NULL; s = s->hh.next) {
            s->last_seen_ms = later(s->last_seen_ms, stalled_ms, now_ms);
            s->lost_ms = later(s->lost_ms, stalled_ms, now_ms);
            s->revoking_since_ms = later(s->revoking_since_ms, stalled_ms, now_ms);
        }
    }
}

static bool has_members(const struct engine *e)
{
    for (const struct engine_group *g = e->groups; g != NULL; g = g->hh.next)
        if (g->sessions != NULL)
            return true;
    return false;
}

static void start_transition(struct engine_group *g, const struct engine_topics *topics,
                             struct engine_time time)
{
    struct engine *e = g->engine;
    struct engine_transition *transition = engine_transition_build(g, topics, time);
    g->transition = transition;
    e->in_flight_bytes += transition->added_bytes;
    if (transition->records.count > 0)
        e->effects.replicate(e->data, transition);
    else
        engine_transition_done(transition, 0, time);
}

/* Starts the due transitions. If the time slice ends, the skipped groups go first in the next call. */
static void run_due(struct engine *e, const struct engine_topics *topics, struct engine_time time)
{
    struct list due;
    bool should_yield = false;
    list_move(&e->due, &due);
    while (!list_empty(&due) && !should_yield) {
        struct engine_group *g = LIST_ITEM(list_first(&due), struct engine_group, due_node);
        bool is_due = g->transition == NULL && g->due_ms <= time.now_ms;
        list_remove(&g->due_node);
        if (is_due && patterns_match_topics(g, topics))
            start_transition(g, topics, time);
        else
            list_push(&e->due, &g->due_node);
        should_yield = is_due && e->effects.should_yield(e->data);
    }
    while (!list_empty(&due)) {
        struct list *last = list_last(&due);
        list_remove(last);
        list_push_front(&e->due, last);
    }
}

static uint64_t next_due(const struct engine *e, uint64_t now_ms)
{
    uint64_t next_ms = has_members(e) ? now_ms + ENGINE_POLL_MS : UINT64_MAX;
    LIST_FOR_EACH (node, &e->due) {
        const struct engine_group *g = LIST_ITEM(node, struct engine_group, due_node);
        if (g->transition == NULL && g->due_ms < next_ms)
            next_ms = g->due_ms;
    }
    return e->next_deadline_ms < next_ms ? e->next_deadline_ms : next_ms;
}

uint64_t engine_run(struct engine *e, const struct engine_topics *topics, struct engine_time time)
{
    if (e->expected_ms != UINT64_MAX && time.now_ms > e->expected_ms + ENGINE_STALL_MS)
        extend_deadlines(e, time.now_ms - e->expected_ms, time.now_ms);
    check_deadlines(e, time.now_ms);
    if (topics != NULL)
        run_due(e, topics, time);
    e->expected_ms = topics != NULL ? next_due(e, time.now_ms) : time.now_ms + ENGINE_RETRY_MS;
    return e->expected_ms;
}

/* ---- completing a transition ---- */

const struct group_records *engine_transition_records(const struct engine_transition *transition)
{
    return &transition->records;
}

static void log_event(const struct engine_group *g, enum engine_change change, const char *member_id,
                      const char *instance_id, const char *reason)
{
    const struct engine *e = g->engine;
    const struct consumer_group *stored = group_table_find(e->table, g->name);
    const struct engine_log_event n = {
        .change = change,
        .group = g->name,
        .member_id = member_id,
        .instance_id = instance_id != NULL ? instance_id : "",
        .reason = reason,
        .members = stored != NULL ? consumer_group_size(stored) : 0,
        .epoch = stored != NULL ? stored->epoch : 0,
    };
    e->effects.log_event(e->data, &n);
}

static void note_event(const struct engine_group *g, const struct event *event)
{
    const char *instance_id = event->value != NULL ? event->value->instance_id : event->instance_id;
    if (event->replaced != NULL)
        log_event(g, MEMBER_REPLACED, event->replaced, instance_id, "");
    log_event(g, event->change, event->member_id, instance_id, "");
}

static int64_t admit(struct engine_group *g, struct event *event, struct engine_time time)
{
    const struct consumer_member *m = engine_find_member(g->engine, g->name, event->member_id);
    if (m == NULL) {
        event->status = ERR_FENCED_MEMBER; /* Another member replaced this one in the same transition. */
        return 0;
    }

    struct member_session *s = session_find_or_create(g, event->member_id);
    s->last_seen_ms = time.now_ms;
    poller_close(&s->poller);
    if (event->connection != NULL)
        session_bind(s, event->connection, time);
    else if (m->value->polls)
        session_start_polling(s);
    else
        session_disconnect(s, m->value->grace_ms, time.now_ms);

    const char *reason;
    engine_watch_deadline(g->engine, session_deadline(s, m, &reason));
    return m->share.epoch;
}

/* Frees the session of a member that left on request, without pushing a notification. */
static void end_session(struct engine_group *g, const struct event *event)
{
    struct member_session *s = session_find(g, event->member_id);
    if (s != NULL)
        session_free(s);
}

/* Ends the session of a member whose instance id another one has taken. Only this end forbids a new join. */
static void fence_replaced(struct engine_group *g, const char *member_id)
{
    struct member_session *s = session_find(g, member_id);
    if (s == NULL || engine_find_member(g->engine, g->name, member_id) != NULL)
        return;
    session_push_end(s, ERR_FENCED_MEMBER, "another member has joined with this group.instance.id");
    session_free(s);
}

static void complete_event(struct engine_group *g, struct event *event, struct engine_time time)
{
    const struct engine *e = g->engine;
    int64_t epoch = 0;
    /* The transition of a classic member's join may have moved it into a classic group. */
    bool has_moved = event_is_classic(event) && group_table_find(e->table, g->name) == NULL;
    if (event->status == 0 && event->kind == EVENT_JOIN && !has_moved)
        epoch = admit(g, event, time);
    if (event->replaced != NULL)
        fence_replaced(g, event->replaced);
    if (event->status == 0 && event->kind == EVENT_LEAVE)
        end_session(g, event);
    if (event->status == 0 && event->kind != EVENT_HEARTBEAT)
        note_event(g, event);
    if (event->poll != NULL)
        poll_complete(g, event, time.now_ms);
    else if (event_is_classic(event))
        classic_join_complete(e, event, event->status);
    else
        e->effects.respond(e->data, event->request, event->status, event->message, epoch);
    event_free(event);
}

static void start_revocation_timer(struct member_session *s, const struct consumer_member *m, uint64_t now_ms)
{
    if (m->share.revoking.count == 0 || s->revoking_epoch == m->share.revoked_epoch)
        return;
    s->revoking_epoch = m->share.revoked_epoch;
    s->revoking_since_ms = now_ms;
    engine_watch_deadline(s->group->engine, now_ms + m->value->revocation_timeout_ms);
}

static const char *reason_of(const struct engine_transition *transition, const char *member_id)
{
    for (size_t i = 0; i < transition->dead_count; i++)
        if (strcmp(transition->dead[i], member_id) == 0)
            return transition->reasons[i];
    return "the member was removed";
}

/* Pushes the committed assignments to the members, and ends the sessions of those that were removed. */
static void notify_members(const struct engine_transition *transition, uint64_t now_ms)
{
    struct engine_group *g = transition->group;
    const struct consumer_group *stored = group_table_find(g->engine->table, g->name);
    bool stable = stored == NULL || consumer_group_is_stable(stored);
    struct member_session *s, *next;
    HASH_ITER (hh, g->sessions, s, next) {
        const struct consumer_member *m = stored != NULL ? consumer_group_member(stored, s->member_id) : NULL;
        if (m == NULL) {
            session_push_end(s, ERR_UNKNOWN_MEMBER, reason_of(transition, s->member_id));
            session_free(s);
            continue;
        }
        start_revocation_timer(s, m, now_ms);
        session_push(s, m, stable);
        if (!stable)
            s->pushed_stable = false;
    }
}

/* Starts the sessions of the members that came from a classic group. */
static void admit_converted(struct engine_group *g, uint64_t now_ms)
{
    const struct consumer_group *stored = group_table_find(g->engine->table, g->name);
    for (const struct consumer_member *m = stored != NULL ? stored->members : NULL; m != NULL;
         m = m->hh.next) {
        struct member_session *s = session_find_or_create(g, m->id);
        s->last_seen_ms = now_ms;
        session_start_polling(s);
        engine_watch_deadline(g->engine, now_ms + m->value->session_timeout_ms);
    }
}

/* A rebalance lasts from the first transition that moves a partition until no partition is left to move. */
static void track_rebalance(struct engine_group *g, uint64_t now_ms)
{
    const struct engine *e = g->engine;
    const struct consumer_group *stored = group_table_find(e->table, g->name);
    if (stored == NULL || stored->epoch == g->balanced_epoch)
        return;
    if (g->unbalanced_ms == 0)
        g->unbalanced_ms = now_ms;
    if (!consumer_group_is_stable(stored))
        return;
    if (e->effects.rebalanced != NULL)
        e->effects.rebalanced(e->data, g->name, consumer_group_size(stored), now_ms - g->unbalanced_ms);
    g->balanced_epoch = stored->epoch;
    g->unbalanced_ms = 0;
}

static void finish(struct engine_transition *transition, struct engine_time time)
{
    struct engine_group *g = transition->group;
    track_rebalance(g, time.now_ms);
    if (transition->converts)
        admit_converted(g, time.now_ms);
    for (size_t i = 0; i < transition->dead_count; i++)
        log_event(g, MEMBER_DIED, transition->dead[i], NULL, transition->reasons[i]);
    while (!list_empty(&transition->events))
        complete_event(g, LIST_ITEM(list_first(&transition->events), struct event, node), time);
    notify_members(transition, time.now_ms);
}

void engine_transition_done(struct engine_transition *transition, int status, struct engine_time time)
{
    struct engine_group *g = transition->group;
    if (transition->engine == NULL) {
        engine_transition_free(transition);
        return;
    }

    ASSERT(g->transition == transition); /* A group has at most one in flight. */
    ASSERT(g->engine->in_flight_bytes >= transition->added_bytes);
    g->transition = NULL;
    g->engine->in_flight_bytes -= transition->added_bytes;
    if (status == 0) {
        finish(transition, time);
    } else {
        fail_events(g->engine, &transition->events, status);
        g->retarget = true;
        engine_group_due(g, time.now_ms + ENGINE_RETRY_MS);
    }

    ASSERT(list_empty(&transition->events)); /* Every request has its response. */
    engine_transition_free(transition);
    call_waiters(g);
    if (engine_group_is_idle(g) && g->sessions == NULL && list_empty(&g->waiters))
        group_free(g);
}
