/* A JetStream application that needs strict order, and keeps its dead letters in a stream of advisories:
 *
 * - With max_ack_pending 1, no message arrives before the previous one was acknowledged or terminated.
 * - The stream has exactly one advisory for each terminated message, and none for any other. */
#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "proto/util/memory.h"
#include "tests/sim/protocols/clients.h"
#include "tests/sim/protocols/nats_connection.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { STEPS_MAX = 4096, BACKLOG_MAX = 6, RESPONSE_MS = 2000, REQUEST_MS = 100, SET_UP_REQUESTS = 4 };

struct ordering_client {
    struct nats_connection connection;
    unsigned replicas, set_up, sent, pull;
    uint64_t request_ms, pulled_ms; /* The second is 0 without a pull. */
    int64_t confirmed, current;     /* The highest sequences that the stream has confirmed and delivered. */
    bool is_ahead;                  /* A restored consumer has not reached `current` again. */
    struct step {
        enum { UNDECIDED, ACKNOWLEDGED, TERMINATED } decision;
        int64_t advisory; /* Its sequence, or 0. */
    } steps[STEPS_MAX + 1];
};

static struct message_history *history_of(const struct ordering_client *c)
{
    return c->connection.socket.history;
}

static void acknowledge(struct ordering_client *c, const struct nats_message *m, const char *body)
{
    nats_connection_send(&c->connection, "PUB %s %zu\r\n%s\r\n", m->reply, strlen(body), body);
}

/* Returns the number that follows `name` in the body, or 0. */
static int64_t number_in(const struct nats_message *m, const char *name)
{
    const char *at = memmem(m->body, m->body_size, name, strlen(name));
    return at != NULL ? strtoll(at + strlen(name), NULL, 10) : 0;
}

/* Returns the sequence that a step would have if the stream had skipped none. The client uses only those. */
static int64_t without_skips(const struct ordering_client *c, int64_t sequence)
{
    return rank_of(history_of(c)->history, "steps", 0, sequence);
}

static void on_step(struct ordering_client *c, const struct nats_message *m, int64_t stream_sequence)
{
    int64_t sequence = without_skips(c, stream_sequence);
    struct message_history *h = history_of(c);
    bool is_next =
        sequence == c->current + 1 && (c->current == 0 || c->steps[c->current].decision != UNDECIDED);
    c->is_ahead &= sequence < c->current;
    if (sequence != c->current && !is_next && !c->is_ahead) {
        message_history_fail(
            h, "max_ack_pending is 1, but sequence %" PRId64 " arrives after %" PRId64 " out of turn",
            sequence, c->current);
        return;
    }
    c->current += is_next;
    struct step *s = &c->steps[sequence];
    if (s->decision == UNDECIDED && (h->has_ended || message_history_draw(h, 5) > 0))
        s->decision = message_history_draw(h, 4) == 0 ? ACKNOWLEDGED : TERMINATED;
    if (s->decision == UNDECIDED)
        message_history_count(h, "protocol_delayed_naks");
    acknowledge(c, m, s->decision == UNDECIDED ? "-NAK 300ms" : s->decision == TERMINATED ? "+TERM" : "+ACK");
}

static void on_advisory(struct ordering_client *c, const struct nats_message *m, int64_t own_sequence)
{
    int64_t sequence = without_skips(c, number_in(m, "\"stream_seq\":"));
    struct step *s = &c->steps[sequence > 0 && sequence <= c->current ? sequence : 0];
    if (s->decision != TERMINATED || (s->advisory != 0 && s->advisory != own_sequence))
        message_history_fail(history_of(c),
                             "the advisory for sequence %" PRId64 " is repeated, or has no cause", sequence);
    s->advisory = own_sequence;
    message_history_count(history_of(c), "protocol_advisories");
    acknowledge(c, m, "+ACK");
}

static void on_message(void *data, const struct nats_message *m)
{
    struct ordering_client *c = data;
    struct js_ack_subject ack;
    unsigned number;
    bool is_success = m->status == 0 && memmem(m->body, m->body_size, "\"error\"", 7) == NULL;
    if (js_ack_subject_parse(m->reply, &ack)) {
        (strcmp(ack.target, "steps.c") == 0 ? on_step : on_advisory)(c, m, ack.ref.message.offset + 1);
        c->pulled_ms = 0;
    } else if (sscanf(m->subject, "order.pull.%u", &number) == 1 && number == c->pull) {
        c->pulled_ms = 0;
    } else if (sscanf(m->subject, "order.sent.%u", &number) == 1 &&
               without_skips(c, number_in(m, "\"seq\":")) > c->confirmed) {
        c->confirmed = without_skips(c, number_in(m, "\"seq\":"));
    } else if (sscanf(m->subject, "order.api.%u", &number) == 1 && is_success && number == c->set_up) {
        c->set_up++;
    }
}

static void set_up(struct ordering_client *c)
{
    static const char *const streams[] = {"steps", "advice"};
    static const char *const subjects[] = {"steps.*", "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.steps.*"};
    static const char *const rules[] = {"\"ack_policy\":\"explicit\",\"filter_subject\":\"steps.new\"",
                                        "\"ack_policy\":\"all\""};
    char subject[64], body[256];
    unsigned i = c->set_up % 2;
    if (c->set_up < 2) {
        snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", streams[i]);
        snprintf(body, sizeof body, "{\"name\":\"%s\",\"subjects\":[\"%s\"],\"num_replicas\":%u}", streams[i],
                 subjects[i], c->replicas);
    } else {
        snprintf(subject, sizeof subject, "$JS.API.CONSUMER.CREATE.%s.c", streams[i]);
        snprintf(body, sizeof body,
                 "{\"stream_name\":\"%s\",\"config\":{\"durable_name\":\"c\",%s,\"ack_wait\":1000000000,"
                 "\"max_ack_pending\":1}}",
                 streams[i], rules[i]);
    }
    nats_connection_request(&c->connection, subject, "api", c->set_up, "", body);
}

/* Returns the first terminated message whose advisory has not arrived, or 0. */
static int64_t first_unadvised(const struct ordering_client *c)
{
    for (int64_t sequence = 1; sequence <= c->current; sequence++)
        if (c->steps[sequence].decision == TERMINATED && c->steps[sequence].advisory == 0)
            return sequence;
    return 0;
}

/* The pulls alternate between the two consumers. One without a response is given up together with its
 * connection, so that pulls do not overlap. */
static void fetch(struct ordering_client *c, uint64_t now_ms)
{
    if (c->pulled_ms != 0 && now_ms - c->pulled_ms > RESPONSE_MS) {
        nats_connection_close(&c->connection);
        c->pulled_ms = 0;
    } else if (c->pulled_ms == 0 && !(history_of(c)->has_ended && ordering_client_is_settled(c, NULL, 0))) {
        c->pulled_ms = now_ms;
        c->pull++;
        nats_connection_request(&c->connection,
                                c->pull % 2 == 0 ? "$JS.API.CONSUMER.MSG.NEXT.steps.c"
                                                 : "$JS.API.CONSUMER.MSG.NEXT.advice.c",
                                "pull", c->pull, "", "{\"expires\":100000000}");
    }
}

bool ordering_client_step(struct ordering_client *c, bool has_started)
{
    struct message_history *h = history_of(c);
    uint64_t now_ms = message_history_now_ms(h);
    nats_connection_read(&c->connection, on_message, c);
    if (client_socket_is_lost(&c->connection.socket)) {
        nats_connection_close(&c->connection);
        c->pulled_ms = 0;
    }
    if (!nats_connection_maintain(&c->connection))
        return c->set_up == SET_UP_REQUESTS;
    if (now_ms >= c->request_ms) {
        c->request_ms = now_ms + REQUEST_MS;
        if (c->set_up < SET_UP_REQUESTS)
            set_up(c);
        else if (has_started && !h->has_ended && c->sent < STEPS_MAX &&
                 c->confirmed - c->current < BACKLOG_MAX)
            nats_connection_request(&c->connection, "steps.new", "sent", ++c->sent, "", "step");
    }
    if (has_started)
        fetch(c, now_ms);
    return c->set_up == SET_UP_REQUESTS;
}

bool ordering_client_is_settled(const struct ordering_client *c, char *why, size_t why_size)
{
    if (c->current < c->confirmed)
        snprintf(why, why_size, "the strictly ordered consumer has not got sequence %" PRId64,
                 c->current + 1);
    else if (first_unadvised(c) != 0)
        snprintf(why, why_size, "no stream has the advisory for the terminated sequence %" PRId64,
                 first_unadvised(c));
    return c->current >= c->confirmed && first_unadvised(c) == 0;
}

struct ordering_client *ordering_client_create(struct message_history *h, struct env *env, unsigned replicas)
{
    struct ordering_client *c = memory_zalloc(sizeof *c);
    c->connection = (struct nats_connection){{h, env, .port = CLUSTER_NATS_PORT}, .name = "order"};
    c->replicas = replicas;
    return c;
}

void ordering_client_roll_back(struct ordering_client *c)
{
    const struct history *h = history_of(c)->history;
    c->is_ahead = true;
    c->confirmed = rank_count_kept(h, "steps", 0, c->confirmed);
    for (int64_t kept = rank_count_kept(h, "steps", 0, c->current); c->current > kept;)
        c->steps[c->current--] = (struct step){0};
    for (struct step *s = c->steps; s <= c->steps + c->current; s++)
        if (s->advisory > rank_count_kept(h, "advice", 0, s->advisory))
            s->advisory = 0;
}
