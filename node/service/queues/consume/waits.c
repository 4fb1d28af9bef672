#include "node/service/queues/consume/waits.h"
#include "node/service/queues/consume/events.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct waits *waits_create(struct lease_client *c)
{
    struct waits *w = memory_dup(&(struct waits){c, .id = ++c->router->last_id}, sizeof *w);
    id_map_add(&c->waits, w->id, w);
    return w;
}

enum wait_state waits_state(const struct waits *w, const struct lease_partition *p)
{
    return p->index < w->states.size ? (enum wait_state)w->states.data[p->index] : WAIT_NONE;
}

static void set_state(struct waits *w, const struct lease_partition *p, enum wait_state state)
{
    if (state == waits_state(w, p))
        return;
    while (w->states.size <= p->index)
        bytes_put_u8(&w->states, WAIT_NONE);
    w->states.data[p->index] = (unsigned char)state;
}

static void send_withdrawal(struct lease_partition *p, uint64_t id)
{
    Flotilla__QueueWait wait = FLOTILLA__QUEUE_WAIT__INIT;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    wait.is_receive = true;
    frame.queue_id = p->client->queue_id;
    frame.holder = id;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_WAIT;
    frame.wait = &wait;
    log_client_send(&p->log, &frame, NULL);
}

void waits_withdraw(struct waits *w)
{
    for (size_t i = 0; i < w->states.size; i++)
        if (w->states.data[i] != WAIT_NONE)
            send_withdrawal(w->client->partitions[i], w->id);
    w->states.size = 0;
}

void waits_destroy(struct waits *w)
{
    if (w == NULL)
        return;
    waits_withdraw(w);
    id_map_remove(&w->client->waits, w->id);
    bytes_close(&w->states);
    free(w);
}

void waits_note_take(struct waits *w, struct lease_partition *p, bool may_wait)
{
    set_state(w, p, may_wait ? WAIT_IN_LINE : WAIT_NONE);
}

void waits_note_result(struct waits *w, struct lease_partition *p, const Flotilla__QueueResult *result)
{
    if (waits_state(w, p) == WAIT_OFFERED) /* The offer may be newer. */
        return;
    p->head = log_head_reported(result->rank, env_now_ns(w->client->router->env));
    set_state(w, p, result->room > 0 ? WAIT_IN_LINE : WAIT_NONE);
}

/* The leader does not notice the end of a connection, so it may still have the node's waits. */
void waits_connected(struct lease_partition *p)
{
    if (p->has_lost_waits)
        send_withdrawal(p, 0);
    p->has_lost_waits = false;
}

void waits_disconnected(struct lease_partition *p)
{
    size_t cursor = 0;
    for (struct waits *w; (w = id_map_next(&p->client->waits, &cursor)) != NULL;) {
        p->has_lost_waits |= waits_state(w, p) != WAIT_NONE;
        set_state(w, p, WAIT_NONE);
    }
}

void lease_clients_dispatch(struct queue_router *r, const Flotilla__QueueFrame *frame)
{
    struct lease_client *c;
    HASH_FIND(hh, r->lease_clients, &frame->queue_id, sizeof frame->queue_id, c);
    struct waits *w = c != NULL ? id_map_find(&c->waits, frame->holder) : NULL;
    for (uint32_t i = 0; w != NULL && i < c->logs.count; i++) {
        struct lease_partition *p = c->partitions[i];
        if (p->ref.id != frame->log_id || p->log.leader.term != frame->term || waits_state(w, p) == WAIT_NONE)
            continue;
        if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_OFFER) {
            p->head = log_head_reported(frame->offer->rank, env_now_ns(r->env));
            set_state(w, p, WAIT_OFFERED);
            polls_offered(w->poll);
        } else {
            log_client_retry(&p->log);
        }
    }
}
