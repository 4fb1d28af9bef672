/* The flow control that all sources share; see source.h. */
#include "node/service/queues/consume/source.h"

#include "node/base/assert.h"

ASYNC_DEFINE_DELIVER(deliver_result, struct source_req)

const struct async_type source_req_type = {.deliver = deliver_result};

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
    async_begin(&req->async, &source_req_type, env, NULL);
    req->cb = cb;
    async_complete_later(&req->async, 0);
    async_submitted(&req->async);
}
