/*      events (topic) ---- # ----> work ----(3 attempts)----> work.dead
 *                     \--- # ----> journal                     a stream
 *                     \--- KEY --> toggled                     each KEY is bound once, and later unbound
 *                      \-- * ----> fanN (auto-delete) --> subN  exclusive, transient or durable auto-delete
 */
#include "node/base/assert.h"
#include "node/cluster/queue_changes.h"
#include "proto/util/memory.h"
#include "tests/sim/protocols/amqp_session.h"
#include "tests/sim/protocols/clients.h"
#include <inttypes.h>
#include <stdio.h>

#define COUNT(array)     (sizeof(array) / sizeof((array)[0]))
#define EVENTS           METHOD(EXCHANGE_DECLARE, .exchange = TEXT("events"), .type = TEXT("topic"), .durable = true)
#define QUEUE(name, ...) METHOD(QUEUE_DECLARE, .queue = TEXT(name), .durable = true, __VA_ARGS__)

enum { PUBLISHERS = 3, WORKERS = 2, WINDOW = 4, PREFETCH = 8, KEYS_MAX = 512, SUBSCRIBER_STEPS = 6 };
enum { STREAM_READERS = 2, STREAM_READER_STEPS = 5 };
enum {
    NACK_TO_CLOSE_MS = 2500, /* A stopping node may reject messages, but then closes the connection. */
    DECLARATION_LASTS_MS =
        3000, /* A queue waits longer than this for the consumer that has declared it again. */
};

/* A transient queue has no replica. If its node is frozen, the messages for it wait until the node's link has
 * failed and the queue has been deleted. If pauses are judged, only the first publisher reaches these queues.
 */
enum { TRANSIENT_WAIT_MS = 2000 + TRANSIENT_OWNER_DOWN_MS };

struct publisher {
    struct amqp_session session;
    struct amqp_clients *all;
    unsigned numbers[WINDOW]; /* By delivery tag. */
    uint64_t sent, completed;
    uint64_t due_ms, nacked_ms, confirmed_ms;
};

enum key_state { KEY_NEW, KEY_BINDING, KEY_BOUND, KEY_UNBINDING, KEY_UNBOUND };

struct binder {
    struct amqp_session session;
    struct amqp_clients *all;
    unsigned key; /* The current one. */
    enum key_state states[KEYS_MAX];
    bool may_return[KEYS_MAX]; /* A bind without a response can take effect at any later time. */
    bool is_waiting;
    uint64_t due_ms;
};

/* A consumer that acknowledges its messages in batches. */
struct consumer {
    struct amqp_session session;
    enum destination destination;
    unsigned number; /* Among the workers. */
    unsigned numbers[PREFETCH], held;
    uint64_t last_tag, due_ms;
};

struct subscriber {
    struct consumer consumer;
    struct amqp_method script[SUBSCRIBER_STEPS];
    bool is_subscribed;
    bool may_be_locked;      /* A node may not know yet that an earlier connection has ended. */
    bool has_stray_requests; /* The last connection ended during its script. */
    uint64_t leave_ms;
    unsigned leave_after; /* It leaves once it has the messages below this number, or 0. */
};

/* Continues after its last offset when it reconnects. */
struct stream_consumer {
    struct amqp_session session;
    struct amqp_clients *all;
    struct amqp_method script[STREAM_READER_STEPS];
    char arguments[sizeof "\x0Fx-stream-offsetl" - 1 + sizeof(int64_t)];
    int64_t next_offset;
    unsigned held;
    uint64_t last_tag, due_ms;
};

struct amqp_clients {
    struct message_history *history;
    struct publisher publishers[PUBLISHERS];
    struct binder binder;
    struct consumer workers[WORKERS], drains[2];
    struct subscriber subscribers[SUBSCRIBERS];
    struct stream_consumer stream_consumers[STREAM_READERS];
    unsigned stream_numbers[MESSAGES_MAX]; /* By rank. */
    int64_t stream_end;
};

static uint64_t now_ms(const struct amqp_session *s)
{
    return message_history_now_ms(s->socket.history);
}

static uint64_t draw(const struct amqp_session *s, uint64_t limit)
{
    return message_history_draw(s->socket.history, limit);
}

/* ---- publishers ---- */

static void report_progress(struct publisher *p)
{
    message_history_progress(p->all->history, CLIENT_AMQP_PUBLISHER, "number %td", p - p->all->publishers);
}

static void on_confirm(struct amqp_session *s, const struct amqp_method *m)
{
    struct publisher *p = container_of(s, struct publisher, session);
    if (m->kind == AMQP_BASIC_NACK && p->nacked_ms == 0)
        p->nacked_ms = now_ms(s);
    if (m->kind == AMQP_BASIC_ACK) {
        p->confirmed_ms = now_ms(s);
        report_progress(p);
    }
    for (; (m->kind == AMQP_BASIC_ACK || m->kind == AMQP_BASIC_NACK) && p->completed < m->delivery_tag;
         p->completed++)
        if (m->kind == AMQP_BASIC_ACK)
            message_history_confirm(s->socket.history, p->numbers[p->completed % WINDOW]);
}

static void on_publisher_ended(struct amqp_session *s, bool is_certain)
{
    (void)is_certain;
    struct publisher *p = container_of(s, struct publisher, session);
    p->sent = p->completed = p->nacked_ms = 0;
}

static void publish(struct publisher *p)
{
    const struct binder *b = &p->all->binder;
    unsigned key = b->key > 0 && draw(&p->session, 4) == 0 ? b->key - 1 : b->key;
    unsigned required = TO(TO_WORK) | TO(TO_STREAM), optional = TO(TO_DEAD_LETTERS);
    char body[SENT_BODY_MAX], routing_key[16];
    if (p->all->history->history->pauses != NULL && p != p->all->publishers) {
        p->numbers[p->sent++ % WINDOW] = message_history_send(p->all->history, required, optional, body);
        amqp_session_publish(&p->session, "events", "only.work", body);
        return;
    }
    if (b->states[key] == KEY_BOUND)
        required |= TO(TO_TOGGLED);
    else if (b->states[key] != KEY_UNBOUND || b->may_return[key])
        optional |= TO(TO_TOGGLED);
    for (unsigned i = 0; i < SUBSCRIBERS; i++)
        *(p->all->subscribers[i].is_subscribed ? &required : &optional) |= TO(TO_SUBSCRIBER + i);
    snprintf(routing_key, sizeof routing_key, "%u", key);
    p->numbers[p->sent++ % WINDOW] = message_history_send(p->all->history, required, optional, body);
    amqp_session_publish(&p->session, "events", routing_key, body);
}

static void step_publisher(struct publisher *p)
{
    struct amqp_session *s = &p->session;
    amqp_session_step(s);
    if (p->nacked_ms != 0 && s->socket.received_ms > p->nacked_ms + NACK_TO_CLOSE_MS)
        message_history_fail(p->all->history,
                             "a running node has rejected a message, although no queue has a limit");
    if (p == p->all->publishers && now_ms(s) < p->confirmed_ms + TRANSIENT_WAIT_MS &&
        cluster_frozen_nodes(s->socket.history->cluster) != 0)
        report_progress(p);
    if (!s->is_ready || now_ms(s) < p->due_ms || p->sent - p->completed == WINDOW)
        return;
    p->due_ms = now_ms(s) + draw(s, 60);
    if (message_history_may_send(p->all->history, TO(TO_WORK)))
        publish(p);
}

/* ---- the binder ---- */

static void on_binding_changed(struct amqp_session *s, const struct amqp_method *m)
{
    struct binder *b = container_of(s, struct binder, session);
    if (m->kind != AMQP_QUEUE_BIND_OK && m->kind != AMQP_QUEUE_UNBIND_OK)
        return;
    b->is_waiting = false;
    b->due_ms = now_ms(s) + draw(s, 400);
    b->states[b->key]++;
    b->key += m->kind == AMQP_QUEUE_UNBIND_OK;
    message_history_count(s->socket.history, "protocol_bindings_changed");
    message_history_progress(s->socket.history, CLIENT_AMQP_BINDINGS, "of one queue");
}

static void on_binder_ended(struct amqp_session *s, bool is_certain)
{
    (void)is_certain; /* The change can be on its way to the controller. */
    struct binder *b = container_of(s, struct binder, session);
    b->may_return[b->key] |= b->states[b->key] == KEY_BINDING;
    b->is_waiting = false;
}

static void step_binder(struct binder *b)
{
    struct amqp_session *s = &b->session;
    amqp_session_step(s);
    if (!s->is_ready || b->is_waiting || now_ms(s) < b->due_ms || b->key + 1 == KEYS_MAX ||
        b->all->history->has_ended)
        return;
    char key[16];
    snprintf(key, sizeof key, "%u", b->key);
    bool binds = b->states[b->key] < KEY_BOUND;
    if (!binds)
        message_history_release(b->all->history, TO_TOGGLED, false);
    b->states[b->key] = binds ? KEY_BINDING : KEY_UNBINDING;
    b->is_waiting = true;
    amqp_session_send(s, &(struct amqp_method){binds ? AMQP_QUEUE_BIND : AMQP_QUEUE_UNBIND,
                                               .queue = TEXT("toggled"), .exchange = TEXT("events"),
                                               .routing_key = amqp_text_of(key)});
}

/* ---- consumers ---- */

static void on_delivered(struct amqp_session *s, const struct amqp_received *message)
{
    struct consumer *c = container_of(s, struct consumer, session);
    struct message_history *h = s->socket.history;
    unsigned number = message_history_receive(h, c->destination, message->body.data, message->body.size,
                                              !message->is_redelivered);
    bool is_last_attempt = c->destination == TO_WORK && message->failures >= ATTEMPTS - 1;
    if (c->held == PREFETCH) {
        message_history_fail(h, "an AMQP consumer gets more than its prefetch");
        return;
    }
    if (is_last_attempt)
        message_history_count(h, "protocol_last_attempts_amqp");
    if (c->destination == TO_WORK)
        message_history_progress(h, CLIENT_AMQP_CONSUMER, "number %u", c->number);
    c->numbers[c->held++] = number;
    c->last_tag = message->tag;
}

static void on_consumer_ended(struct amqp_session *s, bool is_certain)
{
    (void)is_certain;
    container_of(s, struct consumer, session)->held = 0;
}

/* A dead letter accounts for its message in the work queue. */
static void step_consumer(struct consumer *c, uint64_t pause_max_ms)
{
    struct amqp_session *s = &c->session;
    struct message_history *h = s->socket.history;
    amqp_session_step(s);
    if (c->held == 0 || now_ms(s) < c->due_ms)
        return;
    c->due_ms = now_ms(s) + draw(s, pause_max_ms);
    for (unsigned i = 0; i < c->held && c->destination == TO_WORK; i++) {
        if (message_history_crashes(h, TO_WORK, c->numbers[i], UINT8_MAX)) {
            amqp_session_abort(s);
            return;
        }
    }
    while (c->held > 0)
        message_history_process(h, c->destination == TO_DEAD_LETTERS ? TO_WORK : c->destination,
                                c->numbers[--c->held]);
    SEND(s, BASIC_ACK, .delivery_tag = c->last_tag, .multiple = true);
}

/* ---- subscribers ---- */

static void unsubscribe(struct subscriber *u)
{
    u->is_subscribed = false;
    u->leave_after = 0;
    message_history_release(u->consumer.session.socket.history, u->consumer.destination, true);
}

/* A transient queue can disappear with its node at any time, but a durable one only by its cleanup. */
static void check_error(const struct subscriber *u, const struct amqp_method *close)
{
    const struct amqp_session *s = &u->consumer.session;
    bool is_recent =
        !s->is_ready && now_ms(s) - s->script_started_ms < DECLARATION_LASTS_MS && !u->has_stray_requests;
    if ((close->code == 405 && !u->may_be_locked) ||
        (close->code == 404 && u->script[1].durable && is_recent))
        message_history_fail(s->socket.history, "a client that repeats its declarations fails at %s: %.*s",
                             amqp_method_info(s->script[s->step].kind)->name, (int)close->text.size,
                             close->text.data);
}

static void on_subscriber_method(struct amqp_session *s, const struct amqp_method *m)
{
    struct subscriber *u = container_of(s, struct subscriber, consumer.session);
    if (m->kind == AMQP_CHANNEL_CLOSE && !s->is_ready) {
        check_error(u, m);
    } else if (m->kind == AMQP_BASIC_CANCEL_OK) {
        if (u->consumer.held > 0)
            SEND(s, BASIC_ACK, .delivery_tag = u->consumer.last_tag, .multiple = true);
        u->consumer.held = 0;
        amqp_session_repeat_script(s);
    }
}

static void on_subscriber_ended(struct amqp_session *s, bool is_certain)
{
    struct subscriber *u = container_of(s, struct subscriber, consumer.session);
    u->consumer.held = 0;
    u->may_be_locked |= !is_certain;
    u->has_stray_requests = !s->is_ready;
    u->leave_ms = 0;
    unsubscribe(u);
}

static void leave(struct subscriber *u)
{
    struct amqp_session *s = &u->consumer.session;
    uint64_t way = draw(s, 3);
    unsubscribe(u);
    message_history_count(s->socket.history, "protocol_resubscriptions");
    if (way == 0)
        amqp_session_abort(s);
    else if (way == 1)
        SEND(s, CONNECTION_CLOSE, .code = 200);
    else
        SEND(s, BASIC_CANCEL, .consumer_tag = TEXT("tag"));
}

static void step_subscriber(struct subscriber *u)
{
    struct amqp_session *s = &u->consumer.session;
    struct message_history *h = s->socket.history;
    bool stalls = !h->has_ended && h->history->pauses == NULL && draw(s, 20) == 0;
    step_consumer(&u->consumer, stalls ? 2000 : 10);
    if (!s->is_ready) {
        u->leave_ms = 0;
    } else if (u->leave_ms == 0) {
        u->is_subscribed = true;
        u->may_be_locked &= u->has_stray_requests;
        u->leave_ms = now_ms(s) + draw(s, 3000);
    } else if (u->is_subscribed && now_ms(s) >= u->leave_ms && !h->has_ended) {
        u->leave_after = u->leave_after != 0 ? u->leave_after : h->count;
        if (message_history_first_missing(h, u->consumer.destination) >= u->leave_after)
            leave(u);
    }
}

/* ---- consumers of the stream ---- */

static void on_stream_message(struct amqp_session *s, const struct amqp_received *message)
{
    struct stream_consumer *c = container_of(s, struct stream_consumer, session);
    struct message_history *h = s->socket.history;
    int64_t offset = message->stream_offset;
    int64_t rank = rank_of(h->history, "journal", 0, offset);
    if (rank != rank_of(h->history, "journal", 0, c->next_offset) || rank >= MESSAGES_MAX ||
        ++c->held > PREFETCH) {
        message_history_fail(
            h, "a stream's consumer expects offset %" PRId64 ", but gets %" PRId64 " and holds %u",
            c->next_offset, offset, c->held);
        return;
    }
    bool is_new = rank == c->all->stream_end;
    unsigned number = message_history_receive(h, TO_STREAM, message->body.data, message->body.size, is_new);
    if (is_new)
        c->all->stream_numbers[c->all->stream_end++] = number;
    if (c->all->stream_numbers[rank] != number)
        message_history_fail(h, "the stream has two messages at offset %" PRId64, offset);
    message_history_process(h, TO_STREAM, number);
    c->last_tag = message->tag;
    c->next_offset = offset + 1;
    store_be64((unsigned char *)c->arguments + sizeof c->arguments - sizeof(int64_t),
               (uint64_t)c->next_offset);
}

static void on_stream_consumer_ended(struct amqp_session *s, bool is_certain)
{
    (void)is_certain;
    struct stream_consumer *c = container_of(s, struct stream_consumer, session);
    c->held = 0;
    if (c->next_offset > 0)
        message_history_count(s->socket.history, "protocol_stream_resumptions");
}

static void step_stream_consumer(struct stream_consumer *c, uint64_t pause_max_ms)
{
    struct amqp_session *s = &c->session;
    amqp_session_step(s);
    if (c->held == 0 || now_ms(s) < c->due_ms)
        return;
    c->due_ms = now_ms(s) + draw(s, pause_max_ms);
    c->held = 0;
    if (!s->socket.history->has_ended && draw(s, 50) == 0)
        amqp_session_abort(s);
    else
        SEND(s, BASIC_ACK, .delivery_tag = c->last_tag, .multiple = true);
}

/* ---- all clients ---- */

static const struct amqp_role publisher_role = {on_confirm, NULL, on_publisher_ended},
                              binder_role = {on_binding_changed, NULL, on_binder_ended},
                              consumer_role = {NULL, on_delivered, on_consumer_ended},
                              subscriber_role = {on_subscriber_method, on_delivered, on_subscriber_ended},
                              stream_role = {NULL, on_stream_message, on_stream_consumer_ended};

#define CONSUME(name)                                                                                        \
    METHOD(BASIC_QOS, .prefetch_count = PREFETCH),                                                           \
        METHOD(BASIC_CONSUME, .queue = name, .consumer_tag = TEXT("tag"))

static const struct amqp_method publisher_script[] = {EVENTS, METHOD(CONFIRM_SELECT)};
static const struct amqp_method binder_script[] = {EVENTS, QUEUE("toggled")};
static const struct amqp_method toggled_script[] = {
    QUEUE("toggled"), METHOD(BASIC_QOS, .prefetch_count = PREFETCH - 1, .global = true),
    CONSUME(TEXT("toggled"))};
static const struct amqp_method dead_script[] = {QUEUE("work.dead"), CONSUME(TEXT("work.dead"))};
static const struct amqp_method worker_script[] = {
    EVENTS, QUEUE("work.dead"),
    QUEUE("work", .arguments = TEXT("\x10x-delivery-limitb\2"
                                    "\x16x-dead-letter-exchangeS\0\0\0\0"
                                    "\x19x-dead-letter-routing-keyS\0\0\0\x09work.dead")),
    METHOD(QUEUE_BIND, .queue = TEXT("work"), .exchange = TEXT("events"), .routing_key = TEXT("#")),
    CONSUME(TEXT("work"))};

#define SESSION(role_, script_)                                                                              \
    ((struct amqp_session){                                                                                  \
        {h, env, .port = CLUSTER_AMQP_PORT}, &role_, script_, .script_size = COUNT(script_)})

static void init_subscriber(struct subscriber *u, unsigned index, struct message_history *h, struct env *env)
{
    static const char *const queues[SUBSCRIBERS] = {"sub0", "sub1", "sub2"}, *const exchanges[SUBSCRIBERS] = {
                                                                                 "fan0", "fan1", "fan2"};
    struct amqp_text queue = amqp_text_of(queues[index]), fan = amqp_text_of(exchanges[index]);
    *u = (struct subscriber){
        {SESSION(subscriber_role, u->script), .destination = TO_SUBSCRIBER + index},
        .script = {
            METHOD(EXCHANGE_DECLARE, .exchange = fan, .type = TEXT("fanout"), .auto_delete = true),
            METHOD(QUEUE_DECLARE, .queue = queue, .exclusive = index == 0, .auto_delete = index > 0,
                   .durable = index == 2),
            METHOD(QUEUE_BIND, .queue = queue, .exchange = fan),
            METHOD(EXCHANGE_BIND, .destination = fan, .exchange = TEXT("events"), .routing_key = TEXT("*")),
            CONSUME(queue)}};
}

static void init_stream_consumer(struct stream_consumer *c, struct amqp_clients *all, struct env *env)
{
    struct message_history *h = all->history;
    *c = (struct stream_consumer){
        SESSION(stream_role, c->script),
        all,
        {EVENTS, QUEUE("journal", .arguments = TEXT("\x0Cx-queue-typeS\0\0\0\6stream")),
         METHOD(QUEUE_BIND, .queue = TEXT("journal"), .exchange = TEXT("events"), .routing_key = TEXT("#")),
         METHOD(BASIC_QOS, .prefetch_count = PREFETCH),
         METHOD(BASIC_CONSUME, .queue = TEXT("journal"), .arguments = {c->arguments, sizeof c->arguments})},
        .arguments = "\x0Fx-stream-offsetl"};
}

struct amqp_clients *amqp_clients_create(struct message_history *h, struct env *env)
{
    struct amqp_clients *c = memory_zalloc(sizeof *c);
    c->history = h;
    for (unsigned i = 0; i < PUBLISHERS; i++)
        c->publishers[i] = (struct publisher){SESSION(publisher_role, publisher_script), .all = c};
    c->binder = (struct binder){SESSION(binder_role, binder_script), .all = c};
    for (unsigned i = 0; i < WORKERS; i++)
        c->workers[i] =
            (struct consumer){SESSION(consumer_role, worker_script), .destination = TO_WORK, .number = i};
    c->drains[0] = (struct consumer){SESSION(consumer_role, dead_script), .destination = TO_DEAD_LETTERS};
    c->drains[1] = (struct consumer){SESSION(consumer_role, toggled_script), .destination = TO_TOGGLED};
    for (unsigned i = 0; i < SUBSCRIBERS; i++)
        init_subscriber(&c->subscribers[i], i, h, env);
    for (unsigned i = 0; i < STREAM_READERS; i++)
        init_stream_consumer(&c->stream_consumers[i], c, env);
    return c;
}

bool amqp_clients_step(struct amqp_clients *c, bool has_started)
{
    for (unsigned i = 0; i < WORKERS; i++)
        step_consumer(&c->workers[i], 80);
    for (unsigned i = 0; i < COUNT(c->drains); i++)
        step_consumer(&c->drains[i], 10);
    for (unsigned i = 0; i < STREAM_READERS; i++) /* One stays at the end, and the other falls behind. */
        step_stream_consumer(&c->stream_consumers[i], i == 0 ? 10 : 400);
    if (!has_started)
        return c->workers[0].session.is_ready && c->stream_consumers[0].session.is_ready &&
               c->drains[1].session.is_ready;
    step_binder(&c->binder);
    for (unsigned i = 0; i < SUBSCRIBERS; i++)
        step_subscriber(&c->subscribers[i]);
    for (unsigned i = 0; i < PUBLISHERS; i++)
        step_publisher(&c->publishers[i]);
    return true;
}

/* The restore point may or may not have the binding of the current key, so the binder takes the next one. */
void amqp_clients_roll_back(struct amqp_clients *c)
{
    struct binder *b = &c->binder;
    ASSERT(b->key + 1 < KEYS_MAX);
    b->states[b->key++] = KEY_UNBINDING;
    c->stream_end = rank_count_kept(c->history->history, "journal", 0, c->stream_end);
}
