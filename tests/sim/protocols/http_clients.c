/* The clients of SQS, of SNS and of the HTTP API. They call the handlers that the HTTP library would, on
 * random nodes. */
#include "node/api/gather.h"
#include "node/frontend/http/endpoints.h"
#include "node/frontend/sqs/server.h"
#include "proto/util/memory.h"
#include "tests/sim/protocols/clients.h"
#include "tests/sim/queues/sessions.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define PULL_CONSUMER STREAM ":c"

enum { PATIENCE_MS = 2000, BATCH = 6, SNS_GROUPS = 2, NAMED_LEASE_MS = 600 };

struct http_client;
/* Gets the status 0 and no body if the connection has failed. */
typedef void (*response_cb)(struct http_client *c, unsigned status, json_t *body);

/* A call without a response is never freed, because its node may still use it. */
struct call {
    struct http_request request;
    struct http_response response;
    struct http_parameter target;
    char text[64];
    const struct sim_node *node;
    unsigned incarnation;
    response_cb cb;
};

struct http_client {
    struct http_clients *all;
    void (*start)(struct http_client *c); /* May start a call. */
    uint64_t pause_max_ms;

    struct call *call;           /* May be NULL. */
    const struct sim_node *node; /* Of the next call. */
    uint64_t due_ms;             /* Of the next call, or of the cancellation of this one. */
    int64_t position;            /* Its meaning depends on the client. */
    json_t *receipts;            /* Of the messages that it must acknowledge. */
    bool repeats;                /* The next call repeats the last one. */
    bool sends_duplicate;
};

enum {
    ADMINISTRATOR,
    SQS_SENDER,
    SQS_WORKER,
    API_WORKER,
    NAMED_WORKER,
    CLOSED_WORKER,
    REDRIVER,
    READER,
    SNS_PUBLISHER,
    SNS_RIVAL,
    RAW_SUBSCRIBER,
    FILTERED_SUBSCRIBER,
    CLIENTS
};

struct http_clients {
    struct message_history *history;
    struct http_client clients[CLIENTS];
    /* The SequenceNumbers of each message, or 0: in the SNS topic, and in its two queues. */
    struct sequences {
        uint64_t in_topic, in_queue[2];
    } sequences[MESSAGES_MAX];
    struct {
        uint64_t held_until_ms;
        bool has_last_attempt;
    } named; /* The latest messages of the named worker. */
};

/* ---- calls ---- */

static void on_resume(struct http_response *response)
{
    (void)response; /* The next step finds that it no longer waits. */
}

/* Takes over `body`, which may be NULL. */
static struct call *call(struct http_client *c, const char *method, const char *path, json_t *body,
                         response_cb cb)
{
    static const struct endpoint listener = {
        .name = "simulator", .protocol = PROTOCOL_NATIVE, .address = {.host = "node", .port = 80}};
    struct call *k = c->call = memory_alloc(sizeof *k);
    *k = (struct call){{.method = method, .host = "node", .peer = "10.0.0.7:4000", .listener = &listener},
                       {.status = 200, .max_body_bytes = SIZE_MAX, .resume = on_resume},
                       .node = c->node,
                       .incarnation = c->node->incarnation,
                       .cb = cb};
    snprintf(k->request.path, sizeof k->request.path, "%s", path);
    size_t size = body != NULL ? json_dumpb(body, NULL, 0, JSON_COMPACT) : 0;
    if (size > 0)
        json_dumpb(body, (char *)bytes_extend(&k->request.body, size), size, JSON_COMPACT);
    json_decref(body);
    c->due_ms = message_history_now_ms(c->all->history) + PATIENCE_MS;
    return k;
}

static void call_sqs(struct http_client *c, const char *action, json_t *body, response_cb cb)
{
    if (json_object_get(body, "QueueUrl") == NULL)
        json_object_set_new(body, "QueueUrl", json_string("billing"));
    struct call *k = call(c, "POST", "/", body, cb);
    snprintf(k->text, sizeof k->text, "AmazonSQS.%s", action);
    k->target = (struct http_parameter){"X-Amz-Target", k->text};
    k->request.headers = &k->target;
    k->request.header_count = 1;
}

/* The callback gets the XML as a string. */
__attribute__((format(printf, 3, 4))) static void call_with_form(struct http_client *c, response_cb cb,
                                                                 const char *format, ...)
{
    char form[SENT_BODY_MAX + 512];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(form, sizeof form, format, arguments);
    va_end(arguments);
    struct call *k = call(c, "POST", "/", NULL, cb);
    bytes_append(&k->request.body, form, strlen(form));
    k->target = (struct http_parameter){"Content-Type", "application/x-www-form-urlencoded"};
    k->request.headers = &k->target;
    k->request.header_count = 1;
}

static void cancel(struct call *k)
{
    void (*cancel_response)(struct http_response * response) = k->response.cancel;
    k->response.cancel = NULL;
    if (cancel_response != NULL)
        cancel_response(&k->response);
}

static void end_call(struct http_client *c, unsigned status)
{
    struct call *k = c->call;
    json_t *body =
        status != 0 ? json_loadb((const char *)k->response.body.data, k->response.body.size, 0, NULL) : NULL;
    if (status != 0 && body == NULL)
        body = json_stringn((const char *)k->response.body.data, k->response.body.size);
    c->call = NULL;
    c->due_ms =
        message_history_now_ms(c->all->history) + message_history_draw(c->all->history, c->pause_max_ms);
    if (k->cb != NULL)
        k->cb(c, status, body);
    json_decref(body);
    if (status != 0) {
        bytes_close(&k->request.body);
        bytes_close(&k->response.body);
        free(k);
    }
}

static void advance_call(struct http_client *c)
{
    struct call *k = c->call;
    struct node *n = k->node->node;
    if (n == NULL || k->node->incarnation != k->incarnation || k->node->stopping || k->node->failed ||
        message_history_gives_up(c->all->history, k->node, c->due_ms - PATIENCE_MS))
        end_call(c, 0);
    else if (k->node->frozen)
        return;
    else if (!k->response.waits &&
             (k->target.name != NULL
                  ? sqs_server_handle(server_state(&n->server, &sqs_descriptor), &k->request, &k->response)
                  : endpoints_handle(server_state(&n->server, &http_descriptor), &k->request, &k->response)))
        end_call(c, k->response.status);
    else if (message_history_now_ms(c->all->history) >= c->due_ms)
        cancel(k);
}

static void step_client(struct http_client *c)
{
    struct message_history *h = c->all->history;
    struct session unused;
    if (c->call == NULL && message_history_now_ms(h) >= c->due_ms) {
        struct sim_node *n = message_history_draw_node(h);
        c->node = n;
        if (sessions_open(n, &unused))
            c->start(c);
    }
    if (c->call != NULL)
        advance_call(c);
}

static bool is_success(unsigned status)
{
    return status >= 200 && status < 300;
}

/* ---- the administrator, whose position counts its steps ---- */

#define SNS_TOPIC    "&TopicArn=arn:aws:sns:r:0:events.fifo"
#define CREATE_QUEUE "Action=CreateQueue&Attribute.1.Name=FifoQueue&Attribute.1.Value=true&QueueName="
#define SUBSCRIBE(queue, attribute, value)                                                                   \
    "Action=Subscribe" SNS_TOPIC "&Protocol=sqs&Endpoint=arn:aws:sqs:r:0:" queue                             \
    "&Attributes.entry.1.key=" attribute "&Attributes.entry.1.value=" value

static const char *const sns_set_up[] = {
    CREATE_QUEUE "raw.fifo",
    CREATE_QUEUE "filtered.fifo",
    "Action=CreateTopic&Name=events.fifo&Attributes.entry.1.key=FifoTopic&Attributes.entry.1.value=true",
    SUBSCRIBE("raw.fifo", "RawMessageDelivery", "true"),
    SUBSCRIBE("filtered.fifo", "FilterPolicy", "{\"rest\":[{\"numeric\":[\">\",0]}]}"),
};

enum { API_SET_UP_STEPS = 4, SET_UP_STEPS = API_SET_UP_STEPS + sizeof sns_set_up / sizeof sns_set_up[0] };

static void on_set_up(struct http_client *c, unsigned status, json_t *body)
{
    (void)body;
    c->position += is_success(status);
}

static void set_up(struct http_client *c)
{
    if (c->position == SET_UP_STEPS)
        return;
    if (c->position >= API_SET_UP_STEPS)
        call_with_form(c, on_set_up, "%s", sns_set_up[c->position - API_SET_UP_STEPS]);
    else if (c->position == 0)
        call(c, "PATCH", "/v1/queues/" PULL_CONSUMER,
             json_pack("{s{ss}}", "settings", "dead-letter", "queue"), on_set_up);
    else if (c->position == 3)
        call(c, "PUT", "/v1/queues/audit",
             json_pack("{s{ss ss ss ss ss}}", "settings", "topic", STREAM, "start", "earliest", "backoff-on",
                       "none", "max-attempts", "2", "dead-letter", "drop"),
             on_set_up);
    else
        call(c, "PUT", c->position == 1 ? "/v1/queues/billing" : "/v1/queues/shipping",
             json_pack("{s{ss ss ss ss}}", "settings", "topic", STREAM, "start", "earliest", "backoff-on",
                       "none", "max-attempts", c->position == 1 ? "3" : "none"),
             on_set_up);
}

/* Nothing else takes messages from these queues, so a task moves exactly those that it has counted. */
static void on_redrives_listed(struct http_client *c, unsigned status, json_t *body)
{
    json_t *tasks = is_success(status) ? json_object_get(body, "items") : NULL, *task;
    size_t i;
    json_array_foreach(tasks, i, task)
    {
        int64_t moved = row_integer(task, "moved"), total = row_integer(task, "total");
        if (strcmp(json_string_value(json_object_get(task, "state")), "completed") != 0)
            continue;
        if (moved != total)
            message_history_fail(c->all->history, "a redrive has moved %" PRId64 " of %" PRId64 " messages",
                                 moved, total);
        if (moved > 0)
            message_history_count(c->all->history, "protocol_redrives");
    }
}

/* Starts a task for each of the two queues, and then lists the tasks of each. */
static void redrive(struct http_client *c)
{
    unsigned step = (unsigned)c->position++;
    bool is_billing = step % 2 == 0;
    const char *queue = is_billing ? "billing" : PULL_CONSUMER;
    char path[128];
    int size = snprintf(path, sizeof(path), "/v1/queues/%s.dead/redrives", queue);
    if (step % 4 >= 2) {
        call(c, "GET", path, NULL, on_redrives_listed);
    } else if (!message_history_is_done(c->all->history, is_billing ? TO_BILLING : TO_PULL_CONSUMER)) {
        snprintf(path + size, sizeof(path) - (size_t)size, "/%x", step + 1);
        call(c, "PUT", path, json_pack("{ss}", "dead_from", queue), NULL);
    }
}

static unsigned receive(struct http_client *c, enum destination d, json_t *message, const char *member,
                        bool is_new)
{
    json_t *text = json_object_get(message, member);
    return message_history_receive(c->all->history, d, json_string_value(text), json_string_length(text),
                                   is_new);
}

/* ---- SQS. The sender's position is the number of its message. ---- */

static void on_sent(struct http_client *c, unsigned status, json_t *body)
{
    (void)body;
    if (!is_success(status))
        return;
    message_history_confirm(c->all->history, (unsigned)c->position);
    message_history_progress(c->all->history, CLIENT_SQS_SENDER, "of billing");
}

static void send_to_billing(struct http_client *c)
{
    char body[SENT_BODY_MAX];
    if (!message_history_may_send(c->all->history, TO(TO_BILLING)))
        return;
    c->position = message_history_send(c->all->history, TO(TO_BILLING), 0, body);
    call_sqs(c, "SendMessage", json_pack("{ss}", "MessageBody", body), on_sent);
}

/* A batch with a poison message is left to its visibility timeout. */
static void on_sqs_received(struct http_client *c, unsigned status, json_t *body)
{
    struct message_history *h = c->all->history;
    json_t *messages = is_success(status) ? json_object_get(body, "Messages") : NULL, *m;
    unsigned numbers[BATCH];
    bool fails = false;
    size_t i;
    json_array_foreach(messages, i, m)
    {
        numbers[i] = receive(c, TO_BILLING, m, "Body", false);
        fails = fails || message_history_crashes(h, TO_BILLING, numbers[i], ATTEMPTS);
        if (atoi(json_string_value(
                json_object_get(json_object_get(m, "Attributes"), "ApproximateReceiveCount"))) < ATTEMPTS)
            continue;
        message_history_count(h, "protocol_last_attempts_sqs");
    }
    for (i = 0; !fails && i < json_array_size(messages); i++) {
        message_history_process(h, TO_BILLING, numbers[i]);
        message_history_progress(h, CLIENT_SQS_RECEIVER, "of billing");
        json_array_append_new(c->receipts,
                              json_pack("{so sO}", "Id", json_sprintf("%zu", i), "ReceiptHandle",
                                        json_object_get(json_array_get(messages, i), "ReceiptHandle")));
    }
}

/* Leaves the messages to the end of their leases. Unlike SQS, the HTTP API isolates last attempts. */
static void on_abandoned(struct http_client *c, unsigned status, json_t *body)
{
    json_t *messages = is_success(status) ? json_object_get(body, "messages") : NULL, *m;
    size_t i;
    json_array_foreach(messages, i, m)
    {
        if (row_integer(m, "deliveries") < ATTEMPTS)
            continue;
        message_history_count(c->all->history, "protocol_last_attempts_http");
        if (json_array_size(messages) > 1)
            message_history_fail(c->all->history, "a last attempt shares a response of the HTTP API");
    }
}

/* The worker settles nothing, so it holds each message for at least HELD_MS from its request, with a wide
 * margin for a cluster time that jumps. */
static void on_named_received(struct http_client *c, unsigned status, json_t *body)
{
    enum { HELD_MS = NAMED_LEASE_MS / 3 };
    struct http_clients *all = c->all;
    json_t *messages = is_success(status) ? json_object_get(body, "messages") : NULL;
    if (json_array_size(messages) == 0)
        return;
    const bool is_last = row_integer(json_array_get(messages, 0), "failures") > 0;
    if (is_last)
        message_history_count(all->history, "protocol_last_attempts_named");
    if (message_history_now_ms(all->history) < all->named.held_until_ms &&
        (is_last || all->named.has_last_attempt))
        message_history_fail(all->history, "a named worker holds a last attempt and another message");
    all->named.held_until_ms = (uint64_t)c->position + HELD_MS;
    all->named.has_last_attempt = is_last;
}

/* Its position is the time of its request. */
static void receive_by_name(struct http_client *c)
{
    if (c->all->history->has_ended || c->all->history->history->pauses != NULL)
        return;
    c->position = (int64_t)message_history_now_ms(c->all->history);
    call(c, "POST", "/v1/queues/audit/receive",
         json_pack("{ss si si}", "worker", "w", "wait_ms", (int)message_history_draw(c->all->history, 400),
                   "lease_ms", NAMED_LEASE_MS),
         on_named_received);
}

static bool has_hung_up(const void *response)
{
    (void)response;
    return true;
}

static void on_hung_up(struct http_client *c, unsigned status, json_t *body)
{
    if (!is_success(status))
        return;
    message_history_count(c->all->history, "protocol_closed_receives");
    if (json_array_size(json_object_get(body, "messages")) +
            json_array_size(json_object_get(body, "Messages")) >
        0)
        message_history_fail(c->all->history, "a message is delivered to a closed connection");
}

/* The node must return what it leases, and the other workers check that it loses nothing. */
static void receive_and_hang_up(struct http_client *c)
{
    if (c->all->history->has_ended || c->all->history->history->pauses != NULL)
        return;
    if (c->position++ % 2 == 0)
        call(c, "POST", "/v1/queues/shipping/receive", json_pack("{si si}", "wait_ms", 200, "lease_ms", 1000),
             on_hung_up);
    else
        call_sqs(c, "ReceiveMessage", json_pack("{si si}", "VisibilityTimeout", 1, "WaitTimeSeconds", 1),
                 on_hung_up);
    c->call->response.has_hung_up = has_hung_up;
}

static void work_through_sqs(struct http_client *c)
{
    const struct message_history *h = c->all->history;
    if (json_array_size(c->receipts) > 0)
        call_sqs(c, "DeleteMessageBatch", json_pack("{sO}", "Entries", c->receipts), NULL);
    else if (!h->has_ended && h->history->pauses == NULL && message_history_now_ms(h) % 4000 < 1000)
        call(c, "POST", "/v1/queues/billing/receive", json_pack("{si si}", "limit", BATCH, "lease_ms", 10),
             on_abandoned);
    else if (!message_history_is_done(c->all->history, TO_BILLING))
        call_sqs(c, "ReceiveMessage",
                 json_pack("{si si si s[s]}", "MaxNumberOfMessages", BATCH, "VisibilityTimeout", 1,
                           "WaitTimeSeconds", 1, "AttributeNames", "ApproximateReceiveCount"),
                 on_sqs_received);
    json_array_clear(c->receipts);
}

/* ---- SNS. The publisher's position is the number of its message. It repeats a failed request once, which
 * must complete the fan-out without a duplicate. It also follows some confirmed messages with a duplicate
 * that the other filter selects. ---- */

static unsigned group_of(unsigned number)
{
    return number / 4 % SNS_GROUPS;
}

static bool disagree(uint64_t a, uint64_t b, uint64_t other_a, uint64_t other_b)
{
    return a != 0 && b != 0 && other_a != 0 && other_b != 0 && (a < b) != (other_a < other_b);
}

/* Each queue must have a group in the topic's order. A message that a restore has lost can be published
 * again, which gives it new numbers. */
static void note_sequence(struct http_clients *all, unsigned number, uint64_t *field, const char *text)
{
    struct message_history *h = all->history;
    const struct sequences *a = &all->sequences[number];
    const uint64_t sequence = strtoull(text, NULL, 10);
    if (number < h->count_at_restore)
        return;
    if (*field != 0 && *field != sequence)
        message_history_fail(h, "message %u has two SequenceNumbers", number);
    *field = sequence;
    for (unsigned other = h->count_at_restore; other < h->count; other++) {
        const struct sequences *b = &all->sequences[other];
        for (unsigned q = 0; q < 2 && group_of(other) == group_of(number); q++)
            if (disagree(a->in_topic, b->in_topic, a->in_queue[q], b->in_queue[q]))
                message_history_fail(h,
                                     "a queue has messages %u and %u in another order than their FIFO topic",
                                     number, other);
    }
}

static void publish_to_topic(struct http_client *c, unsigned rest, response_cb cb)
{
    unsigned number = (unsigned)c->position;
    call_with_form(c, cb,
                   "Action=Publish" SNS_TOPIC "&Message=%u&MessageDeduplicationId=%u&MessageGroupId=%u"
                   "&MessageAttributes.entry.1.Name=rest&MessageAttributes.entry.1.Value.DataType=Number"
                   "&MessageAttributes.entry.1.Value.StringValue=%u",
                   number, number, group_of(number), rest);
}

static void on_published(struct http_client *c, unsigned status, json_t *body)
{
    static const char tag[] = "<SequenceNumber>";
    c->repeats = !c->repeats && !is_success(status);
    if (!is_success(status))
        return;
    message_history_confirm(c->all->history, (unsigned)c->position);
    message_history_count(c->all->history, "protocol_sns_publishes");
    note_sequence(c->all, (unsigned)c->position, &c->all->sequences[c->position].in_topic,
                  strstr(json_string_value(body), tag) + strlen(tag));
    c->sends_duplicate = c->position % 3 == 0;
}

static void publish(struct http_client *c)
{
    struct message_history *h = c->all->history;
    char body[SENT_BODY_MAX];
    const unsigned both = TO(TO_RAW_SUBSCRIPTION) | TO(TO_FILTERED_SUBSCRIPTION);
    if (c->sends_duplicate && !h->has_ended) {
        c->sends_duplicate = false;
        publish_to_topic(c, 1, NULL);
        return;
    }
    if (h->has_ended || (!c->repeats && !message_history_may_send(h, both)))
        return;
    if (!c->repeats)
        c->position = message_history_send(h, h->count % 3 > 0 ? both : TO(TO_RAW_SUBSCRIPTION), 0, body);
    publish_to_topic(c, (unsigned)c->position % 3, on_published);
    if (c == &c->all->clients[SNS_PUBLISHER] && c[1].call == NULL) /* The rival publishes at the same time. */
        c[1].due_ms = 0;
}

/* A subscriber's position is its destination. */
static void on_notified(struct http_client *c, unsigned status, json_t *body)
{
    json_t *messages = is_success(status) ? json_object_get(body, "Messages") : NULL, *m;
    enum destination d = (enum destination)c->position;
    size_t i;
    json_array_foreach(messages, i, m)
    {
        json_t *count = json_object_get(json_object_get(m, "Attributes"), "ApproximateReceiveCount");
        bool is_raw = d == TO_RAW_SUBSCRIPTION, is_new = strcmp(json_string_value(count), "1") == 0;
        json_t *envelope = is_raw ? NULL : json_loads(json_string_value(json_object_get(m, "Body")), 0, NULL);
        unsigned number = receive(c, d, is_raw ? m : envelope, is_raw ? "Body" : "Message", is_new);
        struct sequences *s = &c->all->sequences[number];
        message_history_process(c->all->history, d, number);
        note_sequence(c->all, number, &s->in_queue[is_raw],
                      json_string_value(json_object_get(json_object_get(m, "Attributes"), "SequenceNumber")));
        if (!is_raw)
            note_sequence(c->all, number, &s->in_topic,
                          json_string_value(json_object_get(envelope, "SequenceNumber")));
        json_array_append_new(c->receipts, json_pack("{so sO}", "Id", json_sprintf("%zu", i), "ReceiptHandle",
                                                     json_object_get(m, "ReceiptHandle")));
        json_decref(envelope);
    }
}

static void receive_notifications(struct http_client *c)
{
    const char *queue = c->position == TO_RAW_SUBSCRIPTION ? "raw.fifo" : "filtered.fifo";
    if (json_array_size(c->receipts) > 0)
        call_sqs(c, "DeleteMessageBatch", json_pack("{ss sO}", "QueueUrl", queue, "Entries", c->receipts),
                 NULL);
    else if (!message_history_is_done(c->all->history, (enum destination)c->position))
        call_sqs(c, "ReceiveMessage",
                 json_pack("{ss si si si s[s]}", "QueueUrl", queue, "MaxNumberOfMessages", BATCH,
                           "VisibilityTimeout", 1, "WaitTimeSeconds", 1, "AttributeNames", "All"),
                 on_notified);
    json_array_clear(c->receipts);
}

/* ---- the HTTP API. The reader's position is its offset. ---- */

static void on_api_received(struct http_client *c, unsigned status, json_t *body)
{
    json_t *messages = is_success(status) ? json_object_get(body, "messages") : NULL, *m;
    size_t i;
    json_array_foreach(messages, i, m)
    {
        message_history_process(c->all->history, TO_SHIPPING,
                                receive(c, TO_SHIPPING, m, "value", row_integer(m, "deliveries") == 1));
        message_history_progress(c->all->history, CLIENT_HTTP_RECEIVER, "of shipping");
        json_array_append(c->receipts, json_object_get(m, "receipt"));
    }
}

static void work_through_api(struct http_client *c)
{
    if (json_array_size(c->receipts) > 0)
        call(c, "POST", "/v1/queues/shipping/settle",
             json_pack("{sO}", "receipt", json_array_get(c->receipts, 0)), NULL);
    else if (!message_history_is_done(c->all->history, TO_SHIPPING))
        call(c, "POST", "/v1/queues/shipping/receive",
             json_pack("{si si si}", "limit", BATCH, "wait_ms", 200, "lease_ms", 1000), on_api_received);
    json_array_remove(c->receipts, 0);
}

static void on_read(struct http_client *c, unsigned status, json_t *body)
{
    json_t *record;
    size_t i;
    if (!is_success(status))
        return;
    json_array_foreach(json_object_get(body, "records"), i, record)
    {
        message_history_process(c->all->history, TO_TOPIC, receive(c, TO_TOPIC, record, "value", true));
        message_history_progress(c->all->history, CLIENT_HTTP_CONSUMER, "of " STREAM);
    }
    c->position = row_integer(body, "next_offset");
}

static void read_topic(struct http_client *c)
{
    if (message_history_is_done(c->all->history, TO_TOPIC))
        return;
    struct call *k = call(c, "GET", "/v1/topics/" STREAM "/partitions/0/records", NULL, on_read);
    snprintf(k->text, sizeof k->text, "%" PRId64, c->position);
    k->request.query[k->request.query_count++] = (struct http_parameter){"offset", k->text};
}

/* ---- all clients ---- */

struct http_clients *http_clients_create(struct message_history *h)
{
    struct http_clients *all = memory_alloc(sizeof *all);
    *all = (struct http_clients){
        h, .clients = {[ADMINISTRATOR] = {all, set_up, .pause_max_ms = 10},
                       [SQS_SENDER] = {all, send_to_billing, .pause_max_ms = 300},
                       [SQS_WORKER] = {all, work_through_sqs, .pause_max_ms = 100, .receipts = json_array()},
                       [API_WORKER] = {all, work_through_api, .pause_max_ms = 5, .receipts = json_array()},
                       [NAMED_WORKER] = {all, receive_by_name, .pause_max_ms = 200},
                       [CLOSED_WORKER] = {all, receive_and_hang_up, .pause_max_ms = 1500},
                       [REDRIVER] = {all, redrive, .pause_max_ms = 400},
                       [READER] = {all, read_topic, .pause_max_ms = 200},
                       [SNS_PUBLISHER] = {all, publish, .pause_max_ms = 600},
                       [SNS_RIVAL] = {all, publish, .pause_max_ms = 2000},
                       [RAW_SUBSCRIBER] = {all, receive_notifications, 300, .position = TO_RAW_SUBSCRIPTION,
                                           .receipts = json_array()},
                       [FILTERED_SUBSCRIBER] = {all, receive_notifications, 300,
                                                .position = TO_FILTERED_SUBSCRIPTION,
                                                .receipts = json_array()}}};
    return all;
}

bool http_clients_step(struct http_clients *c, bool has_started)
{
    for (unsigned i = has_started ? ADMINISTRATOR + 1 : 0; i < (has_started ? CLIENTS : ADMINISTRATOR + 1);
         i++)
        step_client(&c->clients[i]);
    return c->clients[ADMINISTRATOR].position == SET_UP_STEPS;
}

void http_clients_node_stopping(struct http_clients *c, const struct sim_node *n)
{
    for (struct http_client *client = c->clients; client < c->clients + CLIENTS; client++)
        if (client->call != NULL && client->call->node == n && client->call->incarnation == n->incarnation)
            cancel(client->call);
}
