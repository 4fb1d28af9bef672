/* The operation that traces an id. */
#include "node/api/operations.h"
#include "node/api/values.h"
#include "node/monitor/trace/trace.h"
#include "proto/trace_id.h"
#include <sodium.h>

static const struct field group_fields[] = {
    STRING("name", REQUIRED, "The group's name."),
    BOOLEAN("passed", REQUIRED, "True if the group has committed an offset beyond the message."),
    NAMED("TracedGroup"),
};

static const struct field event_fields[] = {
    STRING("type", REQUIRED,
           "delivered, failed, released, waiting, moving, edited, reopened, acknowledged, dead_lettered, "
           "redriven, removed, duplicate_dropped, or unknown for a gap."),
    INTEGER("time_ms", OPTIONAL | CLUSTER_TIME, "Absent for a gap."),
    INTEGER("delivery", OPTIONAL, "The number of a delivery."),
    STRING("user", OPTIONAL,
           "The consumer's user, or the one who has edited or removed the message. Absent if hidden."),
    STRING("consumer", OPTIONAL, "The consumer's name or client id."),
    STRING("address", OPTIONAL, "The consumer's address."),
    STRING("reason", OPTIONAL, "Why it has failed or become a dead letter, or the rule that has removed it."),
    STRING("error", OPTIONAL, "The first 512 bytes of the consumer's error text."),
    INTEGER("until_ms", OPTIONAL | CLUSTER_TIME, "The end of a wait."),
    STRING("changed", OPTIONAL | LIST, "For an edit, what differs from the original: body, key or headers."),
    STRING("value", OPTIONAL, "The first 2 KiB of an edited body, which later deliveries have, as text."),
    STRING("value_base64", OPTIONAL, "The same, if it is binary."),
    NAMED("TraceEvent"),
};

static const struct field queue_fields[] = {
    STRING("name", REQUIRED, "The queue's name."),
    STRING("vhost", REQUIRED, "The queue's virtual host."),
    STRING("state", REQUIRED,
           "ready, in_flight, delayed, moving, acknowledged, dead_lettered, redriven, removed, filtered, "
           "skipped or unknown."),
    INTEGER("deliveries", OPTIONAL, "The number of deliveries, if it is still known."),
    INTEGER("failures", OPTIONAL, "The number of failed deliveries, if it is still known."),
    INTEGER("due_ms", OPTIONAL, "The time at which a delayed message becomes ready."),
    OBJECT("events", REQUIRED | LIST, event_fields, "What was recorded about the message, oldest first."),
    NAMED("TracedQueue"),
};

static const struct field death_fields[] = {
    STRING("queue", REQUIRED, "The queue that dead-lettered the message."),
    STRING("reason", REQUIRED, "rejected, delivery_limit, expired, maxlen or undecodable."),
    INTEGER("count", REQUIRED, "The number of times that this has happened."),
    INTEGER("time_ms", REQUIRED, "The first of these times."),
    NAMED("TracedDeath"),
};

static const struct field message_fields[] = {
    STRING("kind", REQUIRED, "topic or queue."),
    STRING("name", REQUIRED, "The name of the topic or queue."),
    STRING("vhost", OPTIONAL, "The queue's virtual host."),
    INTEGER("partition", REQUIRED, "The partition's number."),
    BOOLEAN("stored", REQUIRED, "False if no record was found. The message then has no content."),
    RECORD_FIELDS,
    INTEGER("key_bytes", REQUIRED, "The full size of the key, which is cut after 2 KiB."),
    INTEGER("value_bytes", REQUIRED, "The full size of the value, which is cut after 2 KiB."),
    STRING("event", REQUIRED, "How the message arrived: published, dead_lettered or redriven."),
    STRING("transaction", OPTIONAL, "committed, aborted or pending, if it is part of a transaction."),
    OBJECT("deaths", REQUIRED | LIST, death_fields, "Its history as a dead letter, newest first."),
    STRING("dead_error", OPTIONAL, "For a dead letter, the consumer's error text."),
    INTEGER("dead_deliveries", OPTIONAL, "For a dead letter, its deliveries in the queue that it has left."),
    OBJECT("groups", REQUIRED | LIST, group_fields,
           "The groups with an offset or an owner in the partition."),
    OBJECT("queues", REQUIRED | LIST, queue_fields, "The queues that read the partition."),
    NAMED("TracedMessage"),
};

static const struct field trace_parameters[] = {
    STRING_IN("id", REQUIRED, 1, 2 * TRACE_ID_MAX,
              "A correlation id, a message id, a W3C trace id or a whole traceparent."),
    BOOLEAN("hex", OPTIONAL, "True if the id is binary, and is given as hexadecimal digits."),
    INTEGER_IN("timeout_ms", OPTIONAL, 100, TRACE_TIMEOUT_MAX_MS, "The time limit. The default is 10,000."),
    {0},
};

static const struct field trace_result[] = {
    BOOLEAN("complete", REQUIRED, "True if there are no problems."),
    STRING("problems", REQUIRED | LIST, "The reasons why something may be missing."),
    OBJECT("messages", REQUIRED | LIST, message_fields, "The messages, sorted by time."),
    NAMED("Trace"),
};

static const unsigned char *bytes_of(ProtobufCBinaryData field, bool is_present)
{
    return !is_present ? NULL : field.len > 0 ? field.data : (const unsigned char *)"";
}

static json_t *text_unless_empty(const char *text)
{
    return text[0] != '\0' ? value_of_text(text) : NULL;
}

static json_t *integer_from(int64_t value, int64_t least)
{
    return value >= least ? json_integer(value) : NULL;
}

static json_t *value_of_content(struct api_call *call, const Flotilla__Trace__Message *m)
{
    struct record_header *headers = api_allocate(call, m->n_headers * sizeof(*headers));
    for (size_t i = 0; i < m->n_headers; i++) {
        const Flotilla__Trace__Header *h = m->headers[i];
        headers[i] = (struct record_header){(const char *)bytes_of(h->name, true), h->name.len,
                                            bytes_of(h->value, h->has_value), h->value.len};
    }
    return value_of_record(&(struct record){.offset = m->offset,
                                            .timestamp_ms = m->timestamp_ms,
                                            .key = bytes_of(m->key, m->has_key),
                                            .key_size = m->key.len,
                                            .value = bytes_of(m->value, m->has_value),
                                            .value_size = m->value.len,
                                            .headers = headers,
                                            .header_count = m->n_headers});
}

static void set_edit(json_t *event, const Flotilla__Trace__Event *e)
{
    json_t *changed = json_array();
    for (size_t i = 0; i < e->n_changed; i++)
        json_array_append_new(changed, json_string(e->changed[i]));
    json_object_set_new(event, "changed", changed);
    value_set_bytes(event, "value", bytes_of(e->value, e->has_value), e->value.len);
}

static json_t *value_of_event(const Flotilla__Trace__Event *e)
{
    json_t *event =
        json_pack("{ss so* so* so* so* so* so* so* so*}", "type", e->type, "time_ms",
                  integer_from(e->time_ms, 1), "delivery", integer_from(e->delivery, 1), "user",
                  text_unless_empty(e->user), "consumer", text_unless_empty(e->consumer), "address",
                  text_unless_empty(e->address), "reason", text_unless_empty(e->reason), "error",
                  text_unless_empty(e->error), "until_ms", integer_from(e->until_ms, 1));
    if (e->n_changed > 0)
        set_edit(event, e);
    return event;
}

static json_t *value_of_queue(const Flotilla__Trace__Queue *q)
{
    json_t *events = json_array();
    for (size_t i = 0; i < q->n_events; i++)
        json_array_append_new(events, value_of_event(q->events[i]));
    return json_pack("{so so so so* so* so* so}", "name", value_of_text(q->name), "vhost",
                     value_of_text(q->vhost), "state", value_of_text(q->state), "deliveries",
                     integer_from(q->deliveries, 0), "failures", integer_from(q->failures, 0), "due_ms",
                     integer_from(q->due_ms, 1), "events", events);
}

static json_t *value_of_death(const Flotilla__Trace__Death *d)
{
    return json_pack("{so so sI sI}", "queue", value_of_text(d->queue), "reason", value_of_text(d->reason),
                     "count", (json_int_t)d->count, "time_ms", (json_int_t)d->time_ms);
}

static json_t *value_of_message(struct api_call *call, const Flotilla__Trace__Message *m)
{
    json_t *deaths = json_array(), *groups = json_array(), *queues = json_array();
    for (size_t i = 0; i < m->n_deaths; i++)
        json_array_append_new(deaths, value_of_death(m->deaths[i]));
    for (size_t i = 0; i < m->n_groups; i++)
        json_array_append_new(groups, json_pack("{so sb}", "name", value_of_text(m->groups[i]->name),
                                                "passed", m->groups[i]->passed));
    for (size_t i = 0; i < m->n_queues; i++)
        json_array_append_new(queues, value_of_queue(m->queues[i]));
    json_t *object = json_pack("{ss so so* sI so so*}", "kind", m->vhost[0] != '\0' ? "queue" : "topic",
                               "name", value_of_text(m->name), "vhost", text_unless_empty(m->vhost),
                               "partition", (json_int_t)m->partition, "event", value_of_text(m->event),
                               "transaction", text_unless_empty(m->transaction));
    json_object_set_new(object, "stored", json_boolean(!m->is_absent));
    json_object_update_new(object, value_of_content(call, m));
    json_object_update_new(object, json_pack("{sI sI so* so* so* so so so}", "key_bytes",
                                             (json_int_t)(m->key.len + m->omitted_key_bytes), "value_bytes",
                                             (json_int_t)m->value_bytes, "omitted_headers",
                                             integer_from(m->omitted_headers, 1), "dead_error",
                                             text_unless_empty(m->dead_error), "dead_deliveries",
                                             integer_from(m->dead_deliveries, 1), "deaths", deaths, "groups",
                                             groups, "queues", queues));
    return object;
}

static void on_traced(struct trace_req *req, int status)
{
    (void)status;
    struct api_call *call = req->data;
    const Flotilla__Trace__Response *result = req->result;
    json_t *problems = json_array(), *messages = json_array();
    for (size_t i = 0; i < result->n_problems; i++)
        json_array_append_new(problems, value_of_text(result->problems[i]));
    for (size_t i = 0; i < result->n_messages; i++)
        json_array_append_new(messages, value_of_message(call, result->messages[i]));
    api_respond(call, json_pack("{sb so so}", "complete", result->n_problems == 0, "problems", problems,
                                "messages", messages));
}

static void get_trace(struct api_call *call)
{
    const char *id = api_string(call, "id", "");
    size_t size = strlen(id);
    unsigned char decoded[TRACE_ID_MAX];
    struct trace_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    req->timeout_ms = (uint64_t)api_integer(call, "timeout_ms", (int64_t)call->timeout_ms);
    if (api_boolean(call, "hex")) {
        if (sodium_hex2bin(decoded, sizeof(decoded), id, strlen(id), NULL, &size, NULL) != 0) {
            api_fail(call, ERR_INVALID_ARGUMENT, "with hex, the id must be pairs of hexadecimal digits");
            return;
        }
        id = (const char *)decoded;
    }
    int error = trace_start(call->monitoring->tracer, call->session, req, id, size, on_traced);
    if (error != 0)
        api_fail(call, error, trace_start_error(error));
    else
        api_cancel_with(call, &req->async);
}

const struct api_operation trace_operations[] = {
    {.id = "getTrace",
     .method = "GET",
     .path = "/v1/traces/{id}",
     .summary = "Find the messages with a correlation id or trace id",
     .right = "read on each listed topic or queue, and describe on each listed group",
     .parameters = trace_parameters,
     .result = trace_result,
     .messages = "messages",
     .run = get_trace},
    {0},
};
