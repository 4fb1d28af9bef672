/* Tracks each member's session: its connection, its deadlines and the last assignment pushed to it. */
#include "node/base/assert.h"
#include "node/coordinator/native/engine_internal.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

#define TO(state)  SM_BIT(MEMBER_SESSION_##state)
#define AFTER_JOIN (TO(CONNECTED) | TO(DISCONNECTED) | TO(POLLING))
static const struct sm_state states[] = {
    [MEMBER_SESSION_NEW] = {"new", AFTER_JOIN | TO(INHERITED)},
    [MEMBER_SESSION_CONNECTED] = {"connected", AFTER_JOIN},
    [MEMBER_SESSION_DISCONNECTED] = {"disconnected", AFTER_JOIN},
    [MEMBER_SESSION_POLLING] = {"polling", AFTER_JOIN},
    [MEMBER_SESSION_INHERITED] = {"inherited", AFTER_JOIN},
};
#undef AFTER_JOIN
#undef TO

static void check_session(const struct state_machine *sm)
{
    const struct member_session *s = container_of(sm, const struct member_session, sm);
    bool is_connected = sm_is(sm, MEMBER_SESSION_CONNECTED);
    ASSERT((s->connection != NULL) == is_connected);
    ASSERT(!list_empty(&s->node) == is_connected);
    ASSERT(session_find(s->group, s->member_id) == s);
    ASSERT(s->reported_epoch != NO_REPORT_EPOCH || s->still_held.count == 0);
}

static const struct sm_type session_type = SM_TYPE("group member", states, check_session);

struct member_session *session_find(const struct engine_group *g, const char *member_id)
{
    struct member_session *s;
    HASH_FIND_STR(g->sessions, member_id, s);
    return s;
}

struct member_session *session_find_or_create(struct engine_group *g, const char *member_id)
{
    struct member_session *s = session_find(g, member_id);
    if (s != NULL)
        return s;

    s = memory_zalloc(sizeof(*s));
    sm_init(&s->sm, &session_type);
    s->group = g;
    s->member_id = memory_strdup(member_id);
    s->revoking_epoch = -1;
    s->reported_epoch = NO_REPORT_EPOCH;
    s->pushed_epoch = -1;
    list_init(&s->node);
    HASH_ADD_KEYPTR(hh, g->sessions, s->member_id, strlen(s->member_id), s);
    return s;
}

void session_free(struct member_session *s)
{
    list_remove(&s->node);
    HASH_DEL(s->group->sessions, s);
    partition_set_close(&s->still_held);
    poller_close(&s->poller);
    free(s->member_id);
    free(s);
}

void session_inherit(struct member_session *s, const struct consumer_member *m, uint64_t now_ms)
{
    s->last_seen_ms = now_ms;
    s->revoking_since_ms = now_ms;
    s->revoking_epoch = m->share.revoked_epoch;

    if (m->value->polls) {
        poller_load(&s->poller, &m->share);
        sm_move(&s->sm, MEMBER_SESSION_INHERITED);
    } else {
        session_disconnect(s, m->value->session_timeout_ms, now_ms);
    }
}

void session_start_polling(struct member_session *s)
{
    list_remove(&s->node);
    s->connection = NULL;
    sm_move(&s->sm, MEMBER_SESSION_POLLING);
}

void session_bind(struct member_session *s, struct engine_connection *c, struct engine_time time)
{
    list_remove(&s->node);
    s->connection = c;
    list_push(&c->sessions, &s->node);
    s->last_seen_ms = time.now_ms;
    s->pushed_epoch = -1;
    sm_move(&s->sm, MEMBER_SESSION_CONNECTED);
}

void session_disconnect(struct member_session *s, uint64_t grace_ms, uint64_t now_ms)
{
    list_remove(&s->node);
    s->connection = NULL;
    s->lost_ms = now_ms;
    s->grace_ms = grace_ms;
    sm_move(&s->sm, MEMBER_SESSION_DISCONNECTED);
}

uint64_t session_deadline(const struct member_session *s, const struct consumer_member *m,
                          const char **reason)
{
    uint64_t deadline_ms;
    if (sm_is(&s->sm, MEMBER_SESSION_DISCONNECTED)) {
        *reason = "its connection was lost";
        deadline_ms = s->lost_ms + s->grace_ms;
    } else {
        *reason = "its session timed out without a heartbeat";
        deadline_ms = s->last_seen_ms + m->value->session_timeout_ms;
    }

    if (m->share.revoking.count == 0 || s->revoking_epoch != m->share.revoked_epoch)
        return deadline_ms;
    uint64_t revoked_ms = s->revoking_since_ms + m->value->revocation_timeout_ms;
    if (revoked_ms >= deadline_ms)
        return deadline_ms;
    *reason = "it did not release revoked partitions in time";
    return revoked_ms;
}

static bool push(struct member_session *s, const struct engine_push *p)
{
    const struct engine *e = s->group->engine;
    return sm_is(&s->sm, MEMBER_SESSION_CONNECTED) && e->effects.push(e->data, s->connection, p);
}

void session_push(struct member_session *s, const struct consumer_member *m, bool stable)
{
    if (s->pushed_epoch == m->share.epoch && (s->pushed_stable || !stable))
        return;
    const struct engine_push p = {
        .group = s->group->name,
        .member_id = s->member_id,
        .epoch = m->share.epoch,
        .assigned = &m->share.assigned,
        .stable = stable,
    };
    if (!push(s, &p))
        return;
    s->pushed_epoch = m->share.epoch;
    s->pushed_stable = stable;
}

void session_push_end(struct member_session *s, int status, const char *message)
{
    const struct engine_push p = {
        .status = status,
        .message = message,
        .group = s->group->name,
        .member_id = s->member_id,
    };
    (void)push(s, &p);
}

/* ---- connections ---- */

void engine_connection_init(struct engine_connection *c)
{
    list_init(&c->sessions);
    list_init(&c->joins);
}

/* Returns how long the member may stay disconnected. A static member gets its full session timeout, so it can
 * restart without a rebalance. */
static uint64_t grace_of(const struct member_session *s)
{
    const struct consumer_group *g = group_table_find(s->group->engine->table, s->group->name);
    const struct consumer_member *m = g != NULL ? consumer_group_member(g, s->member_id) : NULL;
    if (m == NULL)
        return 0;
    return m->value->instance_id[0] != '\0' ? m->value->session_timeout_ms : m->value->grace_ms;
}

void engine_connection_lost(struct engine_connection *c, struct engine_time time)
{
    while (!list_empty(&c->joins)) {
        struct event *event = LIST_ITEM(list_first(&c->joins), struct event, by_connection);
        list_remove(&event->by_connection);
        event->connection = NULL;
    }
    while (!list_empty(&c->sessions)) {
        struct member_session *s = LIST_ITEM(list_first(&c->sessions), struct member_session, node);
        session_disconnect(s, grace_of(s), time.now_ms);
        engine_watch_deadline(s->group->engine, s->lost_ms + s->grace_ms);
    }
}
