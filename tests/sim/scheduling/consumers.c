/* Maps one budget of messages to each way of waiting. */
#include "tests/sim/scheduling/consumers.h"
#include "tests/sim/queues/sessions.h"

enum { WAIT_MS = 600000 };

static void on_delivery(void *data, const struct delivery *d)
{
    struct trial_consumer *c = data;
    c->room--;
    c->delivered(c, d);
}

static void on_opened(void *data)
{
    ((struct trial_consumer *)data)->is_open = true;
}

static void on_ended(void *data, int status, const char *message)
{
    (void)message;
    ((struct trial_consumer *)data)->status = status;
}

static bool on_polled_delivery(void *data, const struct delivery *d)
{
    on_delivery(data, d);
    return true;
}

static void ask(struct trial_consumer *c);

static void on_polled(void *data, int status)
{
    struct trial_consumer *c = data;
    c->is_polling = false;
    c->status = status;
    if (status == 0)
        ask(c);
}

static void ask(struct trial_consumer *c)
{
    if (c->style == WAITS_BY_CREDIT)
        source_set_credit(receiver_source(c->receiver), c->room);
    if (c->style != WAITS_BY_POLL || c->is_polling || c->room == 0)
        return;
    c->poll = (struct lease_receive){.queue_id = c->queue_id,
                                     .max_messages = c->room,
                                     .max_bytes = 1 << 20,
                                     .wait_ms = WAIT_MS,
                                     .lease_ms = WAIT_MS,
                                     .is_visibility = c->is_sqs,
                                     .repeats = c->is_pull,
                                     .data = c,
                                     .deliver = on_polled_delivery,
                                     .done = on_polled};
    c->status = lease_receive(&c->session, &c->poll);
    c->is_polling = c->status == 0;
}

void trial_consumer_open(struct trial_consumer *c)
{
    const struct receiver_options options = {.queue_id = c->queue_id,
                                             .is_consumer = true,
                                             .selector = c->selector,
                                             .has_credit = c->style == WAITS_BY_CREDIT,
                                             .priority = c->priority,
                                             .prefetch = c->style == WAITS_BY_PREFETCH ? c->room : 0,
                                             .pool = c->pool,
                                             .lease_ms = WAIT_MS,
                                             .data = c,
                                             .opened = on_opened,
                                             .deliver = on_delivery,
                                             .ended = on_ended};
    sessions_open(c->node, &c->session);
    if (c->style == WAITS_BY_POLL)
        c->is_open = true;
    else
        c->receiver = receiver_open(&c->session, &options);
    ask(c);
}

void trial_consumer_settle(struct trial_consumer *c, struct message_ref ref, enum message_outcome outcome)
{
    const struct lease_settlement settlement = {{c->queue_id, ref}, outcome, .delay_ms = LEASE_FROM_SETTINGS};
    c->status = c->receiver != NULL ? receiver_settle(c->receiver, ref, outcome, -1, NULL)
                                    : lease_settle(&c->session, &settlement, NULL, NULL);
    c->room++;
    if (c->status == 0)
        ask(c);
}

void trial_consumer_close(struct trial_consumer *c)
{
    if (c->receiver != NULL)
        receiver_close(c->receiver, NULL, NULL);
    if (c->is_polling)
        lease_receive_stop(&c->poll);
    c->receiver = NULL;
    c->is_polling = false;
}
