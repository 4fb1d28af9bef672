/* A JetStream application on one connection. It publishes with a reply subject, and fetches batches as
 * nats.py does: it acknowledges nothing until its pull has ended. It also reads the stream with an ordered
 * push consumer, whose subscription it interrupts. */
#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "node/frontend/nats/jetstream/requests/fields.h"
#include "proto/util/memory.h"
#include "tests/sim/protocols/clients.h"
#include "tests/sim/protocols/nats_connection.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { BATCH = 6, RESPONSE_MS = 2000, SET_UP_MS = 100, SET_UP_REQUESTS = 2 };

/* As in the real clients, a new consumer continues after the last message that has arrived. */
struct ordered_reader {
    unsigned number;    /* Names the consumer and its subject, and is the subscription's id. */
    bool is_current;    /* The consumer was requested on this connection. */
    unsigned remaining; /* The subscription ends after this many messages. */
    uint64_t subscribe_ms, heard_ms;
    uint64_t consumer_sequence, stream_sequence, time_ns;
};

struct nats_client {
    struct nats_connection connection;
    unsigned replicas;
    unsigned set_up; /* The number of requests that have succeeded. */
    uint64_t request_ms;

    unsigned pull;      /* Names the inbox of the current pull. */
    uint64_t pulled_ms; /* 0 without a pull. */
    unsigned held, numbers[BATCH];
    char acks[BATCH][SUBJECT_MAX + 1];

    struct ordered_reader reader;
};

static uint64_t now_ms(const struct nats_client *c)
{
    return message_history_now_ms(c->connection.socket.history);
}

static void request(struct nats_client *c, const char *subject, const char *inbox, unsigned number,
                    const char *body)
{
    nats_connection_request(&c->connection, subject, inbox, number, "", body);
}

static void disconnect(struct nats_client *c)
{
    nats_connection_close(&c->connection);
    c->reader.is_current = false;
    c->held = 0;
    c->pulled_ms = 0;
}

/* ---- fetching ---- */

/* A batch with a poison message fails completely. */
static void end_batch(struct nats_client *c)
{
    struct message_history *h = c->connection.socket.history;
    bool fails = false;
    for (unsigned i = 0; i < c->held && !fails; i++)
        fails = message_history_crashes(h, TO_PULL_CONSUMER, c->numbers[i], ATTEMPTS);
    if (fails && message_history_draw(h, 4) == 0) {
        disconnect(c);
        return;
    }
    for (unsigned i = 0; i < c->held; i++) {
        if (!fails)
            message_history_process(h, TO_PULL_CONSUMER, c->numbers[i]);
        nats_connection_send(&c->connection, "PUB %s 4\r\n%s\r\n", c->acks[i], fails ? "-NAK" : "+ACK");
    }
    c->held = 0;
    c->pulled_ms = 0;
}

/* The messages of an abandoned pull stay unacknowledged. */
static void on_delivery(struct nats_client *c, const struct nats_message *op,
                        const struct js_ack_subject *ack)
{
    struct message_history *h = c->connection.socket.history;
    unsigned number = message_history_receive(h, TO_PULL_CONSUMER, op->body, op->body_size, false);
    bool is_last_attempt = ack->ref.message.delivery >= ATTEMPTS;
    if (c->pulled_ms == 0)
        return;
    message_history_progress(h, CLIENT_JETSTREAM_CONSUMER, "of " STREAM);
    if (is_last_attempt)
        message_history_count(h, "protocol_last_attempts_jetstream");
    strcpy(c->acks[c->held], op->reply);
    c->numbers[c->held++] = number;
    if (c->held == BATCH)
        end_batch(c);
}

/* ---- the ordered consumer ---- */

/* Every second consumer resumes by the time. */
static void format_start(const struct ordered_reader *r, char *text, size_t size)
{
    json_t *time = js_exact_time((int64_t)(r->time_ns / 1000 + 1));
    if (r->number % 2 == 0)
        snprintf(text, size, "\"by_start_time\",\"opt_start_time\":\"%s\"", json_string_value(time));
    else
        snprintf(text, size, "\"by_start_sequence\",\"opt_start_seq\":%" PRIu64, r->stream_sequence + 1);
    json_decref(time);
}

static void read_in_order(struct nats_client *c)
{
    struct ordered_reader *r = &c->reader;
    struct message_history *h = c->connection.socket.history;
    char subject[64], start[96], body[512];
    if (!r->is_current || now_ms(c) - r->heard_ms > RESPONSE_MS) {
        if (r->is_current)
            nats_connection_send(&c->connection, "UNSUB %u\r\n", r->number);
        r->is_current = !message_history_is_done(h, TO_PUSH_CONSUMER);
        if (!r->is_current)
            return;
        *r = (struct ordered_reader){r->number + 1, true, .heard_ms = now_ms(c),
                                     .stream_sequence = r->stream_sequence, .time_ns = r->time_ns};
        format_start(r, start, sizeof start);
        snprintf(subject, sizeof subject, "$JS.API.CONSUMER.CREATE." STREAM ".o%u", r->number);
        snprintf(body, sizeof body,
                 "{\"stream_name\":\"" STREAM
                 "\",\"config\":{\"deliver_subject\":\"push.%u\",\"ack_policy\":\"none\","
                 "\"max_deliver\":1,\"ack_wait\":43200000000000,\"idle_heartbeat\":100000000,"
                 "\"deliver_policy\":%s}}",
                 r->number, start);
        request(c, subject, "ordered", r->number, body);
    }
    if (r->remaining == 0 && now_ms(c) >= r->subscribe_ms) {
        r->remaining = 1 + (unsigned)message_history_draw(h, 20);
        nats_connection_send(&c->connection, "SUB push.%u %u\r\nUNSUB %u %u\r\n", r->number, r->number,
                             r->number, r->remaining);
    }
}

static bool check_sequence(struct nats_client *c, const char *kind, uint64_t actual, uint64_t expected)
{
    struct message_history *h = c->connection.socket.history;
    if (actual != expected)
        message_history_fail(h,
                             "a push consumer's %s has the consumer sequence %" PRIu64 " instead of %" PRIu64,
                             kind, actual, expected);
    return actual == expected;
}

static void on_pushed(struct nats_client *c, const struct nats_message *op)
{
    struct ordered_reader *r = &c->reader;
    struct message_history *h = c->connection.socket.history;
    struct js_ack_subject ack;
    r->heard_ms = now_ms(c);
    if (--r->remaining == 0)
        r->subscribe_ms = now_ms(c) + message_history_draw(h, 400);
    if (!js_ack_subject_parse(op->reply, &ack)) {
        const char *value = op->headers + strlen("NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: ");
        message_history_count(h, "protocol_push_heartbeats");
        check_sequence(c, "heartbeat", strtoull(value, NULL, 10), r->consumer_sequence);
    } else if (check_sequence(c, "message", ack.consumer_sequence, ++r->consumer_sequence)) {
        if ((uint64_t)ack.ref.message.offset < r->stream_sequence)
            message_history_fail(h, "a push consumer has gone back to offset %" PRId64,
                                 ack.ref.message.offset);
        if (ack.time_ns <= r->time_ns)
            message_history_fail(h, "the time of offset %" PRId64 " is not after that of its predecessor",
                                 ack.ref.message.offset);
        r->time_ns = ack.time_ns;
        r->stream_sequence = (uint64_t)ack.ref.message.offset + 1;
        message_history_process(h, TO_PUSH_CONSUMER,
                                message_history_receive(h, TO_PUSH_CONSUMER, op->body, op->body_size, true));
    }
}

/* ---- input ---- */

static void on_confirmed(struct nats_client *c, unsigned number)
{
    message_history_confirm(c->connection.socket.history, number);
    message_history_progress(c->connection.socket.history, CLIENT_JETSTREAM_PUBLISHER, "of " STREAM);
}

static void on_message(void *data, const struct nats_message *op)
{
    struct nats_client *c = data;
    struct js_ack_subject ack;
    unsigned number;
    bool is_success = op->status == 0 && memmem(op->body, op->body_size, "\"error\"", 7) == NULL;
    if (op->sid != 0 && op->sid != c->reader.number)
        return;
    if (op->sid != 0)
        on_pushed(c, op);
    else if (js_ack_subject_parse(op->reply, &ack))
        on_delivery(c, op, &ack);
    else if (sscanf(op->subject, "in.pull.%u", &number) == 1 && number == c->pull)
        end_batch(c);
    else if (sscanf(op->subject, "in.sent.%u", &number) == 1 && is_success)
        on_confirmed(c, number);
    else if (sscanf(op->subject, "in.api.%u", &number) == 1 && is_success && number == c->set_up)
        c->set_up++;
}

/* ---- output ---- */

static void set_up(struct nats_client *c)
{
    char stream[128];
    snprintf(stream, sizeof stream,
             "{\"name\":\"" STREAM "\",\"subjects\":[\"" STREAM ".*\"],\"num_replicas\":%u}", c->replicas);
    c->request_ms = now_ms(c) + SET_UP_MS;
    if (c->set_up == 0)
        request(c, "$JS.API.STREAM.CREATE." STREAM, "api", 0, stream);
    else
        request(c, "$JS.API.CONSUMER.CREATE." STREAM ".c", "api", 1,
                "{\"stream_name\":\"" STREAM
                "\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":\"explicit\","
                "\"ack_wait\":1000000000,\"max_deliver\":3}}");
}

static void publish(struct nats_client *c)
{
    struct message_history *h = c->connection.socket.history;
    char body[SENT_BODY_MAX];
    c->request_ms = now_ms(c) + message_history_draw(h, 80);
    if (message_history_may_send(h, TOPIC_DESTINATIONS))
        request(c, STREAM ".new", "sent",
                message_history_send(h, TOPIC_DESTINATIONS | TO(TO_PUSH_CONSUMER), 0, body), body);
}

/* A pull without a response is given up together with its connection, so that pulls do not overlap. */
static void fetch(struct nats_client *c)
{
    if (c->pulled_ms != 0 && now_ms(c) - c->pulled_ms > RESPONSE_MS) {
        disconnect(c);
    } else if (c->pulled_ms == 0 &&
               !message_history_is_done(c->connection.socket.history, TO_PULL_CONSUMER)) {
        c->pulled_ms = now_ms(c);
        request(c, "$JS.API.CONSUMER.MSG.NEXT." STREAM ".c", "pull", ++c->pull,
                "{\"batch\":6,\"expires\":150000000}");
    }
}

bool nats_client_step(struct nats_client *c, bool has_started)
{
    nats_connection_read(&c->connection, on_message, c);
    if (client_socket_is_lost(&c->connection.socket))
        disconnect(c);
    if (!nats_connection_maintain(&c->connection))
        return c->set_up == SET_UP_REQUESTS;
    if (now_ms(c) >= c->request_ms && c->set_up < SET_UP_REQUESTS)
        set_up(c);
    else if (now_ms(c) >= c->request_ms && has_started)
        publish(c);
    if (has_started)
        fetch(c);
    if (has_started && c->connection.socket.is_open)
        read_in_order(c);
    return c->set_up == SET_UP_REQUESTS;
}

struct nats_client *nats_client_create(struct message_history *h, struct env *env, unsigned replicas)
{
    struct nats_client *c = memory_alloc(sizeof *c);
    *c = (struct nats_client){{{h, env, .port = CLUSTER_NATS_PORT}, .name = "in"}, .replicas = replicas};
    return c;
}
