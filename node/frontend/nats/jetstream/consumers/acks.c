/* Turns acknowledgements into settlements. Clients take every reply except the status 503 for a success, so
 * that status reports all failures. */
#include "node/frontend/nats/jetstream/consumers/config.h"
#include "node/frontend/nats/jetstream/consumers/consumers.h"
#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "node/frontend/nats/jetstream/streams/publish.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/queue/advisory.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { REJECTED = JS_ACK_KINDS, COUNTERS };

static const struct {
    const char *labels;
    enum message_outcome outcome;
} kinds[COUNTERS] = {
    [JS_ACK] = {"kind=\"ack\"", OUTCOME_DONE},
    [JS_ACK_NEGATIVE] = {"kind=\"nak\"", OUTCOME_RETRY},
    [JS_ACK_PROGRESS] = {"kind=\"progress\"", OUTCOME_EXTEND},
    [JS_ACK_TERMINATE] = {"kind=\"term\"", OUTCOME_DEAD},
    [JS_ACK_NEXT] = {"kind=\"next\"", OUTCOME_DONE},
    [REJECTED] = {"kind=\"rejected\"", 0},
};

struct js_acks {
    struct service *service;
    struct list replies;
    uint64_t counters[COUNTERS];
    struct metric metrics[COUNTERS];
};

/* A reply, or the advisory of a -NAK or a sampled +ACK, that waits for the commit. */
struct reply {
    struct js_acks *acks; /* NULL after js_acks_destroy. */
    struct list node;
    enum js_ack_kind kind;
    struct fair_hold slot, memory;
    struct jetstream *js;
    struct advisory advisory; /* Its `queue` is NULL if there is none. */
    char stream[QUEUE_NAME_MAX + 1], queue[QUEUE_NAME_MAX + 1];
    char inbox[]; /* May be empty. */
};

struct js_acks *js_acks_create(struct service *s)
{
    struct js_acks *acks = memory_zalloc(sizeof *acks);
    acks->service = s;
    list_init(&acks->replies);
    for (size_t i = 0; i < COUNTERS; i++)
        metrics_add_counter(s->metrics, &acks->metrics[i], "flotilla_jetstream_acks_total",
                            "Acknowledgements from JetStream consumers, by kind.", kinds[i].labels,
                            &acks->counters[i]);
    return acks;
}

void js_acks_destroy(struct js_acks *acks)
{
    LIST_FOR_EACH (node, &acks->replies)
        LIST_ITEM(node, struct reply, node)->acks = NULL;
    for (size_t i = 0; i < COUNTERS; i++)
        metrics_remove(&acks->metrics[i]);
    free(acks);
}

static void announce(struct reply *reply)
{
    char subject[ADVISORY_SUBJECT_SIZE];
    struct bytes body = {0};
    if (!advisory_subject(&reply->advisory, subject))
        return;
    reply->advisory.time_ms = service_wall_ms(reply->js->service);
    advisory_encode(&reply->advisory, &body);
    jetstream_announce(reply->js, &(struct subject_message){subject, .data = body.data, .size = body.size});
    bytes_close(&body);
}

/* As in NATS, these two succeed without an effect if they come too late. */
static bool may_be_late(enum js_ack_kind kind)
{
    return kind == JS_ACK_NEGATIVE || kind == JS_ACK_PROGRESS;
}

static void send_reply(const struct reply *reply, int status)
{
    if (status == 0 || (status == ERR_LEASE_LOST && may_be_late(reply->kind)))
        subject_respond(
            reply->js->service, reply->inbox,
            &(struct subject_message){.subject = reply->inbox, .data = (const unsigned char *)""});
    else
        js_send_status(reply->js->service, reply->inbox, "503", "");
}

static void on_settled(void *data, int status)
{
    struct reply *reply = data;
    if (reply->acks != NULL) {
        list_remove(&reply->node);
        if (status == 0 && reply->advisory.queue != NULL && reply->advisory.held_ms >= 0)
            announce(reply);
        if (reply->inbox[0] != '\0')
            send_reply(reply, status);
    }
    fair_hold_close(&reply->slot);
    fair_hold_close(&reply->memory);
    free(reply);
}

/* The names are the queue's, because the client has written those in the subject. */
static void prepare_advisory(struct reply *reply, const struct js_ack_subject *subject,
                             const struct queue_meta *q)
{
    if (js_consumer_name(q) == NULL)
        return;
    reply->advisory = (struct advisory){reply->kind == JS_ACK_NEGATIVE ? ADVISORY_NAKED : ADVISORY_ACKED,
                                        strcpy(reply->stream, q->settings.topic),
                                        strcpy(reply->queue, q->name),
                                        q->id,
                                        .stream_sequence = (uint64_t)subject->ref.message.offset + 1,
                                        .consumer_sequence = subject->consumer_sequence,
                                        .deliveries = subject->ref.message.delivery};
}

static bool is_sampled(const struct service *s, const struct queue_meta *q, enum js_ack_kind kind)
{
    int64_t percent = kinds[kind].outcome == OUTCOME_DONE ? js_consumer_sampled_percent(q) : 0;
    return percent > 0 && (int64_t)(env_random(s->env) % 100) < percent;
}

/* Returns false if the settlement is rejected. `inbox` may be NULL. */
static bool settle(struct jetstream_client *client, const struct queue_meta *q,
                   const struct js_ack_subject *subject, const struct js_ack *ack, bool covers_earlier,
                   const char *inbox)
{
    struct js_acks *acks = client->js->acks;
    struct lease_settlement settlement = {subject->ref,
                                          kinds[ack->kind].outcome,
                                          ack->delay_ms,
                                          .covers_later_deliveries = true,
                                          .covers_ended_leases = true,
                                          .covers_earlier_messages = covers_earlier,
                                          .may_be_late = may_be_late(ack->kind),
                                          .sequence =
                                              ack->kind == JS_ACK_TERMINATE ? subject->consumer_sequence : 0};
    char reason[MESSAGE_ERROR_MAX + 2]; /* The service truncates it between two characters. */
    if (ack->kind == JS_ACK_TERMINATE && ack->argument_size > 0) {
        snprintf(reason, sizeof reason, "%.*s", (int)ack->argument_size, ack->argument);
        settlement.error = reason;
    }
    struct fair_hold slot = {0}, memory = {0};
    bool samples = is_sampled(acks->service, q, ack->kind);
    bool awaits = inbox != NULL || ack->kind == JS_ACK_NEGATIVE || samples;
    size_t size = sizeof(struct reply) + (inbox != NULL ? strlen(inbox) : 0) + 1;
    if (!awaits || !session_take(client->session, client->js->ack_pool, 1, &slot) ||
        !session_take(client->session, POOL_CLIENT_STATE_BYTES, size, &memory)) {
        fair_hold_close(&slot);
        return inbox == NULL && lease_settle(client->session, &settlement, NULL, NULL) == 0;
    }

    inbox = inbox != NULL ? inbox : "";
    struct reply *reply = memory_alloc(size);
    *reply =
        (struct reply){.acks = acks, .kind = ack->kind, .slot = slot, .memory = memory, .js = client->js};
    strcpy(reply->inbox, inbox);
    if (ack->kind == JS_ACK_NEGATIVE || samples)
        prepare_advisory(reply, subject, q);
    settlement.held_ms = samples ? &reply->advisory.held_ms : NULL;
    if (lease_settle(client->session, &settlement, on_settled, reply) != 0) {
        fair_hold_close(&reply->slot);
        fair_hold_close(&reply->memory);
        free(reply);
        return false;
    }
    list_push(&acks->replies, &reply->node);
    return true;
}

/* Returns NULL unless the consumer exists and takes acknowledgements. */
static const struct queue_meta *find_consumer(const struct session *session,
                                              const struct js_ack_subject *subject)
{
    char name[QUEUE_NAME_MAX + 1];
    const struct queue_meta *q;
    *strchr(strcpy(name, subject->target), '.') = ':';
    return view_queue_by_name(session, VHOST_DEFAULT, name, &q) && q != NULL && js_consumer_name(q) != NULL &&
                   js_consumer_needs_acks(q)
               ? q
               : NULL;
}

void js_ack_execute(struct jetstream_client *client, const struct subject_message *message)
{
    struct js_acks *acks = client->js->acks;
    struct js_ack_subject subject;
    struct js_ack ack;
    bool is_valid =
        js_ack_subject_parse(message->subject, &subject) &&
        js_ack_parse(message->data + message->headers_size, message->size - message->headers_size, &ack);
    const struct queue_meta *q = is_valid ? find_consumer(client->session, &subject) : NULL;
    subject.ref.queue_id = q != NULL ? q->id : 0;
    bool covers_earlier =
        q != NULL && ack.kind != JS_ACK_NEGATIVE && ack.kind != JS_ACK_PROGRESS && js_consumer_acks_all(q);
    if (q == NULL ||
        !settle(client, q, &subject, &ack, covers_earlier, ack.kind != JS_ACK_NEXT ? message->reply : NULL)) {
        acks->counters[REJECTED]++;
        if (message->reply != NULL)
            js_send_status(acks->service, message->reply, "503", "");
        return;
    }
    acks->counters[ack.kind]++;
    if (ack.kind == JS_ACK_NEXT)
        js_pull_start(client, subject.target, message->reply, ack.argument, ack.argument_size);
}
