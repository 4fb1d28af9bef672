#include "node/frontend/nats/jetstream/streams/publish.h"

#include "node/base/id_map.h"
#include "node/frontend/nats/jetstream/requests/request.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/jetstream/streams/message.h"
#include "node/frontend/nats/jetstream/streams/transform.h"
#include "node/service/forwarding.h"
#include "node/service/name_gate.h"
#include "node/service/queues/publish/publisher.h"
#include "node/session/authorize.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/queue/stream_record.h"
#include "proto/util/memory.h"
#include <inttypes.h>

enum {
    PUBLISH_TIMEOUT_MS = 30000,
    ACK_BYTES_MAX = 2 * 1024 * 1024, /* Limit on the memory of one connection's pending acknowledgements. */
};

/* A message that expects a PubAck. */
struct pending_ack {
    size_t size;
    const char *stream; /* Follows `inbox`. */
    char inbox[];
};

struct js_publisher {
    struct jetstream_client *client;
    struct publisher *publisher;
    struct id_map acks; /* By the publisher's sequence number, not the stream's. */
    struct fair_hold ack_memory;
};

/* ---- responses ---- */

static void send_error(struct service *s, const char *inbox, const char *stream, const struct js_error *error)
{
    json_t *response = js_error_to_json(error);
    json_object_set_new(response, "stream", json_string(stream));
    json_object_set_new(response, "seq", json_integer(0));
    js_send_json(s, inbox, response);
}

static void send_failure(const struct session *session, const struct pending_ack *ack,
                         const struct publish_result *result)
{
    struct js_error error;
    if (result->rejection == REJECTED_LAST_ID)
        js_error_set(&error, JS_WRONG_LAST_ID, "wrong last msg ID: %s",
                     authorize_permits(session, ACL_READ, ACL_TOPIC, ack->stream) ? result->message
                                                                                  : "(hidden)");
    else if (result->rejection == REJECTED_MESSAGES)
        js_error_set(&error, JS_STORE_FAILED, "maximum messages exceeded");
    else if (result->rejection == REJECTED_BYTES)
        js_error_set(&error, JS_STORE_FAILED, "maximum bytes exceeded");
    else if (result->rejection == REJECTED_SUBJECT_LIMIT)
        js_error_set(&error, JS_STORE_FAILED, "maximum messages per subject exceeded");
    else if (result->status == ERR_CONFLICT)
        js_error_set(&error, JS_WRONG_LAST_SEQUENCE, "wrong last sequence: %" PRId64, result->offset);
    else if (result->status == ERR_TOO_LARGE)
        js_error_set(&error, JS_MESSAGE_TOO_LARGE, "%s", result->message);
    else
        js_error_from_status(&error, result->status, result->message);
    send_error(session->service, ack->inbox, ack->stream, &error);
}

/* This runs for every message, so it avoids the JSON library. A topic's name needs no escaping. */
static void send_ack(struct service *s, const struct pending_ack *ack, const struct publish_result *result)
{
    char text[TOPIC_NAME_MAX + 80];
    int size = snprintf(text, sizeof text, "{\"stream\":\"%s\",\"seq\":%" PRId64 "%s", ack->stream,
                        result->offset + 1, result->is_duplicate ? ",\"duplicate\":true}" : "}");
    const struct subject_message message = {
        .subject = ack->inbox, .data = (unsigned char *)text, .size = (size_t)size};
    subject_respond(s, ack->inbox, &message);
}

/* No response reports this problem to the publisher. */
static void log_unreported(struct jetstream_client *client, const char *outcome, const char *reason)
{
    struct service *s = client->js->service;
    char user[256], quoted[512];
    LOG_LIMITED(&client->js->log_limit, env_now_ms(s->env), outcome, s->logger, LOG_WARN,
                "a stream cannot obey a publish that gets no response", "user=%s outcome=%s detail=%s",
                logger_quote(user, sizeof user, client->session->user), outcome,
                logger_quote(quoted, sizeof quoted, reason));
}

/* ---- the publisher ---- */

static void expect_ack(struct js_publisher *p, uint64_t sequence, const char *inbox, const char *stream)
{
    size_t size = sizeof(struct pending_ack) + strlen(inbox) + 1 + strlen(stream) + 1;
    struct pending_ack *ack = memory_alloc(size);
    ack->size = size;
    ack->stream = strcpy(stpcpy(ack->inbox, inbox) + 1, stream);
    id_map_add(&p->acks, sequence, ack);
    fair_hold_set(&p->ack_memory, p->ack_memory.amount + size);
}

static void on_completed(void *data, const struct publish_result *result)
{
    struct js_publisher *p = data;
    struct jetstream *js = p->client->js;
    js->counters[result->status != 0 ? JS_REJECTED : result->is_duplicate ? JS_DUPLICATES : JS_STORED]++;
    struct pending_ack *ack = id_map_find(&p->acks, result->sequence);
    if (ack == NULL) {
        if (result->status != 0)
            log_unreported(p->client, "failed", result->message);
        return;
    }
    if (p->ack_memory.amount >= ACK_BYTES_MAX)
        js_client_wake(p->client);
    fair_hold_set(&p->ack_memory, p->ack_memory.amount - ack->size);
    id_map_remove(&p->acks, result->sequence);
    if (result->status == 0)
        send_ack(js->service, ack, result);
    else
        send_failure(p->client->session, ack, result);
    free(ack);
}

static void on_writable(void *data)
{
    struct js_publisher *p = data;
    js_client_wake(p->client);
}

static struct js_publisher *publisher_of(struct jetstream_client *client)
{
    if (client->publisher != NULL)
        return client->publisher;
    struct js_publisher *p = client->publisher = memory_zalloc(sizeof *p);
    const struct publisher_options options = {.vhost = VHOST_DEFAULT,
                                              .timeout_ms = PUBLISH_TIMEOUT_MS,
                                              .skips_quota = true,
                                              .orders_by_topic = true,
                                              .data = p,
                                              .completed = on_completed,
                                              .writable = on_writable};
    p->client = client;
    fair_hold_open(&p->ack_memory, sessions_pool(client->session->sessions, POOL_PUBLISH_BYTES),
                   session_pool_user(client->session));
    p->publisher = publisher_create(client->session, &options);
    return p;
}

bool js_publisher_is_full(const struct js_publisher *p)
{
    return p != NULL && (p->ack_memory.amount >= ACK_BYTES_MAX || publisher_is_full(p->publisher));
}

void js_publisher_destroy(struct js_publisher *p)
{
    if (p == NULL)
        return;
    publisher_destroy(p->publisher);
    fair_hold_close(&p->ack_memory);
    size_t cursor = 0;
    for (struct pending_ack *ack; (ack = id_map_next(&p->acks, &cursor)) != NULL;)
        free(ack);
    id_map_close(&p->acks);
    free(p);
}

/* ---- capturing ---- */

static bool admit(const struct capture *stream, const struct subject_message *message, bool can_respond,
                  const struct js_incoming *incoming, struct js_error *error)
{
    if (incoming->is_rollup && !stream->allows_rollup)
        return js_error_set(error, JS_ROLLUP_FAILED, "rollup not permitted");
    if (message->size > stream->max_message_bytes)
        return js_error_set(error, JS_MESSAGE_TOO_LARGE, "message size exceeds maximum allowed");
    /* Without a response, a rejection would lose a message that NATS 2.10 stores. */
    if (incoming->newer != NULL && can_respond)
        return js_error_set(error, JS_BAD_REQUEST,
                            "the header %.*s is not supported: it is newer than NATS 2.10",
                            (int)incoming->newer->key_size, incoming->newer->key);
    return true;
}

/* NATS would take a wildcard in the stored subject as a filter for these headers, and a stream takes it
 * literally. */
static bool check_wildcards(const struct js_incoming *incoming, const char *topic, const char *subject,
                            struct js_error *error)
{
    if ((!incoming->is_rollup && incoming->last_subject_sequence < 0) || subject_is_valid(subject))
        return true;
    if (incoming->last_subject_sequence >= 0)
        return js_error_set(
            error, JS_BAD_REQUEST,
            "Nats-Expected-Last-Subject-Sequence is not supported for a subject with a wildcard");
    struct stream_record stored;
    stream_record_of(&incoming->record, topic, &stored);
    return stored.rollup != ROLLUP_SUBJECT ||
           js_error_set(
               error, JS_ROLLUP_FAILED,
               "rollup of a subject with a wildcard is not supported: purge the stream with a filter");
}

/* Sets `difference` if NATS 2.10 or a later server would do something else. */
static bool store(struct jetstream_client *client, const struct capture *stream,
                  const struct subject_message *message, const char *inbox, bool may_be_stale,
                  const char **difference, struct js_error *error)
{
    struct js_incoming incoming;
    char transformed[SUBJECT_MAX + 1];
    if (stream->is_sealed)
        return js_error_set(error, JS_STREAM_SEALED, "invalid operation on sealed stream");
    if (!js_message_to_record(message, stream->topic, &client->js->record_headers, &incoming, error) ||
        !admit(stream, message, inbox != NULL, &incoming, error))
        return false;
    const char *subject = stream->transform != NULL
                              ? js_transform_apply(stream->transform, message->subject, transformed)
                              : message->subject;
    if (subject == NULL)
        return js_error_set(error, JS_BAD_REQUEST, "the stream's subject_transform yields no valid subject");
    if (!check_wildcards(&incoming, stream->topic, subject, error)) {
        *difference = "not stored, because a rollup or a condition cannot apply to a subject with a wildcard";
        return false;
    }
    if (incoming.newer != NULL) {
        char name[64];
        snprintf(name, sizeof name, "%.*s", (int)incoming.newer->key_size, incoming.newer->key);
        client->js->counters[JS_IGNORED_HEADERS]++;
        log_unreported(client, "header_ignored", name);
        *difference = "the stream takes the message, but ignores its headers that are newer than NATS 2.10";
    }
    const struct record_header *id = incoming.last_id;
    char *last_id = id != NULL ? memcpy(memory_zalloc(id->value_size + 1), id->value, id->value_size) : NULL;
    /* A last sequence equals the next offset. */
    const struct publication publication = {
        .exchange = "",
        .routing_key = subject,
        .record = incoming.record,
        .topic = {.name = stream->topic,
                  .has_expected_offset = incoming.last_sequence >= 0,
                  .expected_offset = incoming.last_sequence,
                  .has_expected_subject_end = incoming.last_subject_sequence >= 0,
                  .expected_subject_end = incoming.last_subject_sequence,
                  .expected_last_id = last_id,
                  .may_be_stale = may_be_stale,
                  .is_captured = true}};
    struct js_publisher *p = publisher_of(client);
    uint64_t sequence = publisher_send(p->publisher, &publication);
    free(last_id);
    if (inbox != NULL)
        expect_ack(p, sequence, inbox, stream->topic);
    return true;
}

bool jetstream_capture(struct jetstream_client *client, const struct subject_message *message,
                       bool may_be_stale, const char **warning)
{
    struct jetstream *js = client->js;
    const struct capture *stream = captures_find(js->captures, message->subject);
    if (stream == NULL || capture_withholds(js->service, message->subject, stream->topic))
        return false;
    const char *inbox = stream->acknowledges ? message->reply : NULL;
    struct js_error error;
    const char *difference = NULL;
    if (!store(client, stream, message, inbox, may_be_stale, &difference, &error)) {
        js->counters[JS_REJECTED]++;
        if (inbox != NULL)
            send_error(js->service, inbox, stream->topic, &error);
        else
            log_unreported(client, "failed", error.description);
    }
    if (inbox == NULL && warning != NULL)
        *warning = difference;
    return true;
}

void jetstream_show(struct jetstream_client *client, const struct subject_message *request, bool may_be_stale)
{
    char address[SUBJECT_MAX + 1];
    js_subject_without_wildcards(strcpy(address, request->subject));
    if (!subject_is_valid(address))
        return;
    subject_show(client->session, address, request);
    struct subject_message stored = *request;
    stored.subject = address;
    stored.reply = NULL;
    jetstream_capture(client, &stored, may_be_stale, NULL);
}

void jetstream_announce(struct jetstream *js, const struct subject_message *message)
{
    if (subject_has_subscribers(js->service, message->subject))
        subject_respond(js->service, message->subject, message);
    if (!js_publisher_is_full(js->announcer->publisher))
        jetstream_capture(js->announcer, message, !names_are_current(js->service), NULL);
}
