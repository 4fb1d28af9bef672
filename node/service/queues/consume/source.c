/* The flow control that all sources share; see source.h. */
#include "node/service/queues/consume/source.h"

#include "node/base/assert.h"
#include "node/session/pools.h"
#include "proto/util/units.h"

enum {
    FRONTEND_BYTES = 768,  /* A frontend's entry for a source, with its names. */
    UNSETTLED_BYTES = 160, /* A frontend's entry for a delivery, and its lease. */
    MEMORY_CHECK_MS = 250,
};

ASYNC_DEFINE_DELIVER(deliver_result, struct source_req)

const struct async_type source_req_type = {.deliver = deliver_result};

const char *source_admit(struct message_source *s, const struct session *session, size_t state_bytes)
{
    if (!session_take(session, POOL_CONSUMERS, 1, &s->slot))
        return session_pool_message(session, POOL_CONSUMERS);
    if (!session_take(session, POOL_CLIENT_STATE_BYTES, state_bytes + FRONTEND_BYTES, &s->memory))
        return session_pool_message(session, POOL_CLIENT_STATE_BYTES);
    const char *user = session_pool_user(session);
    fair_hold_open(&s->read_ahead, sessions_pool(session->sessions, POOL_DELIVERY_BYTES), user);
    fair_hold_open(&s->unsettled, sessions_pool(session->sessions, POOL_UNSETTLED_BYTES), user);
    return NULL;
}

void source_release(struct message_source *s)
{
    env_timer_stop(s->env, &s->memory_check);
    fair_hold_close(&s->slot);
    fair_hold_close(&s->memory);
    fair_hold_close(&s->read_ahead);
    fair_hold_close(&s->unsettled);
}

static void on_memory_check(struct env_timer *timer)
{
    struct message_source *s = container_of(timer, struct message_source, memory_check);
    s->type->wake(s);
}

size_t source_count_unsettled(struct message_source *s, size_t count)
{
    fair_hold_set(&s->unsettled, count * UNSETTLED_BYTES);
    size_t room = s->unsettled.account != NULL ? fair_hold_room(&s->unsettled) / UNSETTLED_BYTES : 0;
    if (room > 0)
        return room;
    if (count == 0 || fair_hold_admits(&s->unsettled, UNSETTLED_BYTES))
        return 1;
    env_timer_start(s->env, &s->memory_check, MEMORY_CHECK_MS * NS_PER_MS, on_memory_check);
    return 0;
}

void source_set_credit(struct message_source *s, uint32_t messages)
{
    ASSERT(s->has_credit);
    s->credit = messages;
    s->type->wake(s);
}

void source_pause(struct message_source *s, bool paused)
{
    if (s->is_paused && !paused)
        s->type->wake(s);
    s->is_paused = paused;
}

void source_drain(struct message_source *s, void (*drained)(void *data))
{
    ASSERT(s->has_credit);
    if (s->drained == NULL && drained != NULL && s->type->begin_drain != NULL)
        s->type->begin_drain(s);
    s->drained = drained;
    s->type->wake(s);
}

void source_advance_drain(struct message_source *s, bool is_exhausted)
{
    void (*drained)(void *data) = s->drained;
    if (drained == NULL || (s->credit > 0 && !is_exhausted))
        return;
    s->drained = NULL;
    source_set_credit(s, 0);
    drained(s->data);
}

int source_settle(struct message_source *s, struct message_ref ref, enum message_outcome outcome)
{
    return s->type->settle != NULL ? s->type->settle(s, ref, outcome) : 0;
}

void source_close(struct message_source *s, struct source_req *req, source_cb cb)
{
    struct env *env = s->env;
    s->drained = NULL;
    if (s->type->close(s, req, cb) || cb == NULL)
        return;
    async_begin(&req->async, &source_req_type, env);
    req->cb = cb;
    async_complete_later(&req->async, 0);
    async_submitted(&req->async);
}
