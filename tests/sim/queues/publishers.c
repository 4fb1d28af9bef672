/* Composes random messages, and sends them through a client or a node's service. */
#include "tests/sim/queues/publishers.h"
#include "client/core/queues/send_buffer.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/publish/publisher.h"
#include "proto/queue/expiry.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/clients/forgery.h"
#include "tests/sim/queues/messages.h"
#include "tests/sim/queues/replay.h"
#include "tests/sim/queues/sessions.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { BURST_MAX = 4, PENDING_MAX = 200, KEYS = 6, DELAY_MAX_MS = 1500, LOCAL_TIMEOUT_MS = 3000 };

struct sim_publisher {
    struct publishing *all;
    struct message_origin source;
    struct env *env;
    struct env_timer timer;
    struct bytes sent; /* An array of pointers to the tracked messages, in their order. */
    uint64_t completed;

    struct sim_client *client; /* NULL for a local publisher. */
    struct send_buffer *buffer;
    struct core_sender *sender;
    bool is_woken;

    struct session session;
    struct publisher *publisher;
    int64_t topic_end; /* A guess at the end of DEDUP_TOPIC. */
};

struct draft {
    char routing_key[SIM_QUEUE_NAME_SIZE];
    const char *exchange;
    unsigned char body[MESSAGE_BODY_SIZE_MAX];
    char key[8], traceparent[SPANS_TRACEPARENT_SIZE];
    char values[MESSAGE_HEADERS_MAX][24];
    struct record_header headers[MESSAGE_HEADERS_MAX];
    struct record record;
    int64_t delay_ms;
    bool is_mandatory;
    bool has_bcc; /* It repeats the routing key, so the route stays the same. */
    struct topic_destination topic;
};

static unsigned draw(const struct sim_publisher *p, size_t limit)
{
    return (unsigned)sim_random(p->all->plan->sim, limit);
}

static struct tracked_message *sent_message(const struct sim_publisher *p, uint64_t index)
{
    return ((struct tracked_message **)p->sent.data)[index];
}

uint64_t publishers_pending(const struct sim_publisher *p)
{
    return p->source.sent - p->completed;
}

/* Results arrive in the order of the messages. */
static void complete(struct sim_publisher *p, int status, bool is_duplicate)
{
    messages_confirmed(p->all->verifier, sent_message(p, p->completed++), status, is_duplicate);
}

/* ---- messages ---- */

static bool can_publish_to_topics(const struct sim_publisher *p)
{
    return p->client == NULL && metadata_topic(view_metadata(p->session.service), DEDUP_TOPIC) != NULL;
}

static struct tracked_message *add_message(struct sim_publisher *p)
{
    struct destination to = {.exchange = draw(p, 2) == 0 ? BY_NAME : BY_DIRECT + draw(p, 4),
                             .key = draw(p, ROUTING_KEYS)};
    memcpy(to.queue, plan_any_target(p->all->plan)->name, sizeof(to.queue));
    if (can_publish_to_topics(p) && draw(p, 3) == 0) {
        to = (struct destination){.exchange = BY_NAME, .is_topic = true};
        strcpy(to.queue, draw(p, 2) == 0 ? SHARED_TOPIC : DEDUP_TOPIC);
    }
    struct tracked_message *original = NULL;
    if (p->source.sent > 0 && draw(p, 8) == 0) {
        original = sent_message(p, p->source.sent - 1 - draw(p, p->source.sent < 20 ? p->source.sent : 20));
        to = original->to;
    }
    struct tracked_message *m = messages_add(p->all->verifier, &p->source, &to, original);
    bytes_append(&p->sent, &m, sizeof(m));
    return m;
}

static void add_header(struct draft *d, const char *name, uint64_t number)
{
    char *value = d->values[d->record.header_count];
    size_t size = (size_t)snprintf(value, sizeof(d->values[0]), "%" PRIu64, number);
    d->headers[d->record.header_count++] =
        (struct record_header){name, strlen(name), (unsigned char *)value, size};
}

static struct topic_destination topic_of(const struct sim_publisher *p, struct tracked_message *m)
{
    if (!m->to.is_topic)
        return (struct topic_destination){0};
    m->has_expected_offset = strcmp(m->to.queue, DEDUP_TOPIC) == 0 && draw(p, 8) == 0;
    m->expected_offset = p->topic_end;
    return (struct topic_destination){m->to.queue, PUBLISH_ANY_PARTITION,
                                      .has_expected_offset = m->has_expected_offset,
                                      .expected_offset = m->expected_offset};
}

static void compose(struct sim_publisher *p, struct draft *d)
{
    const struct plan *plan = p->all->plan;
    struct tracked_message *m = add_message(p);
    size_t size =
        sizeof(m->id) + draw(p, draw(p, 50) == 0 ? sizeof(d->body) - sizeof(m->id) : plan->body_bytes);
    message_write_body(m, d->body, size);
    destination_routing_key(&m->to, false, d->routing_key);
    d->exchange = sim_exchange_name(m->to.exchange);
    d->record = (struct record){.value = d->body, .value_size = size, .headers = d->headers};
    d->topic = topic_of(p, m);
    d->delay_ms = !m->to.is_topic && draw(p, plan->delay_one_in) == 0 ? 1 + draw(p, DELAY_MAX_MS) : 0;
    m->is_delayed = d->delay_ms > 0;
    d->is_mandatory = draw(p, 2) == 0;
    if (draw(p, 4) != 0) {
        d->record.key = (unsigned char *)d->key;
        d->record.key_size = (size_t)snprintf(d->key, sizeof(d->key), "key%u", draw(p, KEYS));
    }
    d->has_bcc = m->has_bcc = p->client == NULL && m->to.exchange != BY_NAME && m->sequence % 2 == 0;
    d->record.header_count = forgery_make(m->sequence, d->headers);
    if (d->record.key != NULL && m->sequence % 16 == 5)
        add_header(d, HEADER_ENDS_KEY, 1);
    add_header(d, HEADER_COLOR, draw(p, COLORS));
    add_header(d, m->to.is_topic && draw(p, 2) == 0 ? HEADER_DEDUP_ID : HEADER_MESSAGE_ID, m->original->id);
    if (spans_write_traceparent(m, d->traceparent))
        d->headers[d->record.header_count++] = (struct record_header){
            "traceparent", strlen("traceparent"), (unsigned char *)d->traceparent, strlen(d->traceparent)};
    if (m->to.exchange == BY_SELECTOR)
        add_header(d, HEADER_SELECTED, m->to.key);
    /* 32 and 63 share a bit in the side index. */
    static const unsigned priorities[] = {0, 0, 1, 1, 2, 3, 32, 63, 128, 255};
    if (draw(p, 2) == 0)
        add_header(d, HEADER_PRIORITY, priorities[draw(p, sizeof(priorities) / sizeof(priorities[0]))]);
    /* A sink has no dead letters, and a message for an exchange may reach one. */
    if (m->to.exchange == BY_NAME && !m->to.is_topic && !plan_is_sink(plan, m->to.queue) && draw(p, 8) == 0) {
        unsigned ttl_ms = draw(p, 500);
        if (ttl_ms % 3 != 0)
            add_header(d, HEADER_TTL, ttl_ms);
        else /* It may pass before the message is stored or due. */
            add_header(d, HEADER_EXPIRES, (uint64_t)env_wall_ms(p->env) + ttl_ms);
    }
}

/* ---- remote publishers ---- */

static void on_confirmed(void *data, const struct flotilla_confirmation *confirmation)
{
    struct sim_publisher *p = data;
    client_check_access(p->client, confirmation->status);
    complete(p, confirmation->status, confirmation->is_duplicate != 0);
}

static void send_remotely(struct sim_publisher *p, const struct draft *d)
{
    struct flotilla_header headers[MESSAGE_HEADERS_MAX];
    const char *reason;
    for (size_t i = 0; i < d->record.header_count; i++) {
        const struct record_header *h = &d->headers[i];
        headers[i] = (struct flotilla_header){h->key, h->key_size, h->value, h->value_size};
    }
    const struct flotilla_outgoing content = {.body = d->body,
                                              .body_size = d->record.value_size,
                                              .key = d->record.key,
                                              .key_size = d->record.key_size,
                                              .headers = headers,
                                              .header_count = d->record.header_count,
                                              .delay_ms = d->delay_ms};
    const struct send_message message = {.exchange = d->exchange,
                                         .routing_key = d->routing_key,
                                         .content = &content,
                                         .timestamp_ms = env_wall_ms(p->env),
                                         .is_mandatory = d->is_mandatory,
                                         .confirmed = on_confirmed,
                                         .data = p};
    if (send_buffer_add(p->buffer, &message, 0, &reason) != 0)
        VERIFIER_FAIL(p->all->verifier, "the client rejects a valid message: %s", reason);
}

static void wake(void *data)
{
    struct sim_publisher *p = data;
    p->is_woken = true;
    client_wake(p->client);
}

static uint64_t now_ns(void *data)
{
    return env_now_ns(((struct sim_publisher *)data)->env);
}

static void on_iteration_end(void *data)
{
    struct sim_publisher *p = data;
    if (p->is_woken) {
        p->is_woken = false;
        core_sender_wake(p->sender);
    }
}

/* ---- local publishers ---- */

static void on_completed(void *data, const struct publish_result *result)
{
    struct sim_publisher *p = data;
    struct tracked_message *m = sent_message(p, p->completed);
    if (strcmp(m->to.queue, DEDUP_TOPIC) == 0 && result->offset >= p->topic_end)
        p->topic_end = result->offset + (result->status == 0);
    messages_located(p->all->verifier, m, result);
    complete(p, result->status, result->is_duplicate);
}

static void on_writable(void *data)
{
    (void)data; /* PENDING_MAX keeps the publisher below its limit. */
}

static void on_blocked(void *data, const char *reason)
{
    verifier_count(((struct sim_publisher *)data)->all->verifier, "queue_publishers_blocked", reason != NULL);
}

static void send_locally(struct sim_publisher *p, const struct draft *d)
{
    publisher_send(p->publisher, &(struct publication){.exchange = d->exchange,
                                                       .routing_key = d->routing_key,
                                                       .hidden_keys = (const char *[]){d->routing_key},
                                                       .hidden_key_count = d->has_bcc,
                                                       .record = d->record,
                                                       .delay_ms = d->delay_ms,
                                                       .is_mandatory = d->is_mandatory,
                                                       .topic = d->topic});
}

void publishers_close_local(struct sim_publisher *p)
{
    env_timer_stop(p->env, &p->timer);
    publisher_destroy(p->publisher);
}

/* ---- both kinds ---- */

static void on_timer(struct env_timer *timer)
{
    struct sim_publisher *p = container_of(timer, struct sim_publisher, timer);
    struct draft draft;
    if (p->all->has_ended)
        return;
    for (unsigned left = 1 + draw(p, BURST_MAX); left > 0 && publishers_pending(p) < PENDING_MAX; left--) {
        compose(p, &draft);
        (p->client != NULL ? send_remotely : send_locally)(p, &draft);
    }
    env_timer_start(p->env, timer, 1 + draw(p, 2 * p->all->plan->pause_ms * NS_PER_MS), on_timer);
}

static struct sim_publisher *create(struct publishing *all, struct env *env)
{
    struct sim_publisher *p = memory_zalloc(sizeof(*p));
    p->all = all;
    p->env = env;
    p->source.number = ++all->created;
    env_timer_start(env, &p->timer, draw(p, all->plan->pause_ms * NS_PER_MS), on_timer);
    return p;
}

struct sim_publisher *publishers_add_remote(struct publishing *all, struct sim_client *client)
{
    struct sim_publisher *p = create(all, client->env);
    p->client = client;
    p->source.repetitions = &client->core->totals.batches_repeated;
    p->buffer = send_buffer_create(&client->settings, &(struct queue_hooks){p, wake, now_ns});
    client_advance(client);
    p->sender = core_sender_create(client->core, &client->settings, p->buffer);
    client_add_user(client, on_iteration_end, p);
    return p;
}

struct sim_publisher *publishers_add_local(struct publishing *all, struct sim_node *n)
{
    struct session session;
    if (!sessions_open(n, &session))
        return NULL;
    struct sim_publisher *p = create(all, n->node->env);
    bool is_patient = draw(p, 2) == 0;
    p->session = session;
    p->source.node = n;
    p->publisher = publisher_create(
        &p->session, &(struct publisher_options){.vhost = VHOST_DEFAULT,
                                                 .timeout_ms = is_patient ? 0 : LOCAL_TIMEOUT_MS,

                                                 .data = p,
                                                 .completed = on_completed,
                                                 .writable = on_writable,
                                                 .blocked = is_patient ? on_blocked : NULL});
    return p;
}
