/* The operations that receive messages from a queue and settle them. */
#include "node/service/queues/consume/leases.h"
#include "node/api/operations/queues.h"
#include "node/api/problem.h"
#include "node/api/values.h"
#include "proto/queue/profile.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RESPONSE_BYTES = 1024 * 1024 }; /* A response ends with the message that exceeds this size. */

/* ---- receipts: that of the service, a dot, and the lease's first deadline ---- */

enum { RECEIPT_SIZE = LEASE_RECEIPT_SIZE + sizeof ".0123456789abcdef" };

static void format_receipt(const struct api_call *call, uint64_t queue_id, const struct delivery *d,
                           char receipt[RECEIPT_SIZE])
{
    lease_receipt_format((struct lease_ref){lease_scramble_queue_id(call->service, queue_id), d->ref},
                         receipt);
    const size_t size = strlen(receipt);
    snprintf(receipt + size, RECEIPT_SIZE - size, ".%" PRIx64, (uint64_t)d->deadline_ms);
}

/* A receipt of SQS has no deadline, so its lease counts as overdue. */
static bool parse_receipt(const struct api_call *call, const char *receipt, struct lease_settlement *s)
{
    char lease[LEASE_RECEIPT_SIZE], *end = NULL;
    const size_t size = strcspn(receipt, ".");
    if (size >= sizeof lease)
        return false;
    memcpy(lease, receipt, size);
    lease[size] = '\0';
    s->deadline_ms = max_i64(receipt[size] == '.' ? strtoll(receipt + size + 1, &end, 16) : 0, 1);
    if ((end != NULL && *end != '\0') || !lease_receipt_parse(lease, &s->ref))
        return false;
    s->ref.queue_id = lease_scramble_queue_id(call->service, s->ref.queue_id);
    return true;
}

/* ---- receiving ---- */

struct receiving {
    struct lease_receive req;
    json_t *messages;
};

static void set_integer(json_t *object, const char *name, int64_t value)
{
    json_object_set_new_nocheck(object, name, json_integer(value));
}

static bool on_deliver(void *data, const struct delivery *d)
{
    const struct api_call *call = data;
    struct receiving *r = call->state;
    char receipt[RECEIPT_SIZE];
    format_receipt(call, r->req.queue_id, d, receipt);
    json_t *message = value_of_record(&d->record);
    json_object_set_new_nocheck(message, "receipt", json_string_nocheck(receipt));
    set_integer(message, "partition", d->ref.partition);
    if (d->first_timestamp_ms != 0)
        set_integer(message, "first_timestamp_ms", d->first_timestamp_ms);
    set_integer(message, "deliveries", d->ref.delivery);
    set_integer(message, "failures", d->failures);
    set_integer(message, "lease_ms", (int64_t)r->req.granted_lease_ms);
    if (r->req.max_attempts != QUEUE_NO_LIMIT)
        set_integer(message, "attempts_left", max_i64(r->req.max_attempts - d->failures - 1, 0));
    json_array_append_new(r->messages, message);
    return true;
}

static void on_received(void *data, int status)
{
    struct api_call *call = data;
    struct receiving *r = call->state;
    if (status != 0)
        api_fail(call, status, r->req.message);
    else
        api_respond(call, json_pack("{sO}", "messages", r->messages));
}

static void on_canceled(struct api_call *call)
{
    lease_receive_stop(&((struct receiving *)call->state)->req);
    api_respond(call, json_pack("{s[]}", "messages"));
}

static void on_found_for_receive(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status) || !api_check_quota(call, QUOTA_FETCH))
        return;
    struct receiving *r = call->state = api_allocate(call, sizeof(*r));
    r->messages = api_keep(call, json_array());
    const char *worker = api_string(call, "worker", NULL);
    r->req = (struct lease_receive){.queue_id = req->queue_id,
                                    .max_messages = (uint32_t)api_integer(call, "limit", 1),
                                    .max_bytes = RESPONSE_BYTES,
                                    .wait_ms = (uint64_t)api_integer(call, "wait_ms", 0),
                                    .lease_ms = api_integer(call, "lease_ms", LEASE_FROM_SETTINGS),
                                    .isolates_attempts = true,
                                    .takes_key_runs = api_boolean(call, "key_runs"),
                                    .worker = worker,
                                    .client_id = worker,
                                    .data = call,
                                    .deliver = on_deliver,
                                    .done = on_received};
    int rv = lease_receive(call->session, &r->req);
    if (rv != 0)
        api_fail(call, rv, r->req.message);
    else
        api_on_cancel(call, on_canceled);
}

static void receive(struct api_call *call)
{
    api_find_queue(call, ACL_READ, on_found_for_receive);
}

/* ---- settling ---- */

struct settled_item {
    struct api_call *call;
    int status;
    const char *detail;
    bool is_repeated;
};

struct settle_call {
    json_t *batch; /* NULL if the arguments are the only settlement. */
    size_t count, pending;
    struct settled_item items[];
};

static json_t *describe_item(const struct settled_item *item)
{
    json_t *result = json_object();
    if (item->status != 0)
        json_object_set_new(result, "problem",
                            problem_create(problem_status(item->status), item->status, item->detail));
    else
        json_object_set_new_nocheck(result, "result",
                                    json_string_nocheck(item->is_repeated ? "already_settled" : "settled"));
    return result;
}

static void respond_if_complete(struct api_call *call)
{
    struct settle_call *s = call->state;
    if (--s->pending > 0)
        return;
    if (s->batch != NULL) {
        json_t *results = json_array();
        for (size_t i = 0; i < s->count; i++)
            json_array_append_new(results, describe_item(&s->items[i]));
        api_respond(call, json_pack("{so}", "results", results));
    } else if (s->items[0].status != 0) {
        api_fail(call, s->items[0].status, s->items[0].detail);
    } else {
        api_respond(call, describe_item(&s->items[0]));
    }
}

static void end_item(struct settled_item *item, int status, const char *detail)
{
    item->status = status;
    item->detail = detail;
    respond_if_complete(item->call);
}

static void on_settled(void *data, int status)
{
    struct settled_item *item = data;
    end_item(item, status, status != 0 ? lease_error_text(item->call->service, status) : NULL);
}

/* Returns 0 for an unknown name. */
static enum message_outcome parse_outcome(const char *name)
{
    static const char *const names[] = {[OUTCOME_DONE] = "done",
                                        [OUTCOME_RETRY] = "retry",
                                        [OUTCOME_RELEASE] = "release",
                                        [OUTCOME_DEAD] = "dead",
                                        [OUTCOME_EXTEND] = "extend"};
    enum message_outcome outcome = OUTCOME_EXTEND;
    while (outcome > 0 && strcmp(names[outcome], name) != 0)
        outcome--;
    return outcome;
}

static void settle_item(struct settled_item *item, uint64_t queue_id, const json_t *fields)
{
    const json_t *outcome = json_object_get(fields, "outcome"), *delay = json_object_get(fields, "delay_ms");
    struct lease_settlement s = {.outcome = outcome != NULL ? parse_outcome(json_string_value(outcome))
                                                            : OUTCOME_DONE,
                                 .delay_ms = delay != NULL ? json_integer_value(delay) : LEASE_FROM_SETTINGS,
                                 .error = json_string_value(json_object_get(fields, "error")),
                                 .is_repeated = &item->is_repeated};
    int status;
    if (s.outcome == OUTCOME_RELEASE && s.delay_ms == 0)
        s.delay_ms = RELEASE_WITHOUT_DELAY;
    if (s.outcome == 0)
        end_item(item, ERR_INVALID_ARGUMENT, "outcome must be done, retry, release, dead or extend");
    else if (!parse_receipt(item->call, json_string_value(json_object_get(fields, "receipt")), &s))
        end_item(item, ERR_INVALID_ARGUMENT, "receipt must come from a received message");
    else if (s.ref.queue_id != queue_id)
        end_item(item, ERR_LEASE_LOST,
                 "the receipt belongs to another queue or a deleted one, or predates a restore");
    else if ((status = lease_settle(item->call->session, &s, on_settled, item)) != 0)
        on_settled(item, status);
}

static void on_found_for_settle(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    json_t *batch = json_object_get(call->arguments, "settlements");
    const size_t count = batch != NULL ? json_array_size(batch) : 1;
    struct settle_call *s = call->state = api_allocate(call, sizeof *s + count * sizeof s->items[0]);
    *s = (struct settle_call){batch, count, .pending = count + 1}; /* The call must outlast the loop. */
    for (size_t i = 0; i < count; i++) {
        s->items[i].call = call;
        settle_item(&s->items[i], req->queue_id, batch != NULL ? json_array_get(batch, i) : call->arguments);
    }
    respond_if_complete(call);
}

static void settle(struct api_call *call)
{
    api_find_queue(call, ACL_READ, on_found_for_settle);
}

/* ---- a worker that stops ---- */

static void on_released(void *data, int status)
{
    struct api_call *call = data;
    api_finish(call, status, status != 0 ? lease_error_text(call->service, status) : NULL);
}

static void on_found_for_release(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    status = lease_release_worker(call->session, req->queue_id, api_string(call, "worker", NULL), on_released,
                                  call);
    if (status != 0)
        on_released(call, status);
}

static void release(struct api_call *call)
{
    api_find_queue(call, ACL_READ, on_found_for_release);
}

static const struct field receive_body[] = {
    INTEGER_IN("limit", OPTIONAL, 1, LEASE_RECEIVE_MAX, "The most messages to receive. The default is 1."),
    INTEGER_IN("wait_ms", OPTIONAL, 0, API_TIMEOUT_MS, "The time to wait if no message is ready."),
    INTEGER_IN("lease_ms", OPTIONAL, 1, LEASE_MAX_MS,
               "The time to settle each message, instead of the queue's lease."),
    BOOLEAN("key_runs", OPTIONAL, "With order by key, allows several consecutive messages of one key."),
    STRING_IN("worker", OPTIONAL, 1, 128,
              "A unique name of the worker's process. After a crash, a last attempt is then its only job."),
    {0},
};

static const struct field delivery_fields[] = {
    STRING("receipt", REQUIRED, "Identifies this delivery when it is settled, on any node."),
    INTEGER("partition", REQUIRED, "The queue's partition."),
    RECORD_FIELDS,
    INTEGER("first_timestamp_ms", OPTIONAL, "The timestamp before a redrive to an attached queue."),
    INTEGER("deliveries", REQUIRED, "The number of deliveries, including this one."),
    INTEGER("failures", REQUIRED, "The number of failed deliveries."),
    INTEGER("lease_ms", REQUIRED, "The length of the lease, which has begun before this response."),
    INTEGER("attempts_left", OPTIONAL, "The attempts that follow if this one fails. Absent without a limit."),
    NAMED("Delivery"),
};

static const struct field settle_body[] = {
    STRING_IN("receipt", REQUIRED, 1, 96, "The receipt of a received message."),
    STRING("outcome", OPTIONAL, "done (the default), retry, release (without a failure), dead, or extend."),
    INTEGER_IN("delay_ms", OPTIONAL, 0, LEASE_MAX_MS, "The back-off of retry, or the new lease of extend."),
    STRING("error", OPTIONAL, "The reason for retry or dead. The dead letter keeps its first 1,024 bytes."),
    NAMED("Settlement"),
};

#define RESULT_TEXT "settled, or already_settled if the lease had ended before its first deadline."
static const struct field settled_fields[] = {STRING("result", REQUIRED, RESULT_TEXT), {0}};
static const struct field settlement_result_fields[] = {
    STRING("result", OPTIONAL, RESULT_TEXT),
    OBJECT("problem", OPTIONAL, problem_fields, "Replaces the result if this settlement has failed."),
    NAMED("SettlementResult"),
};
static const struct field settlements_body[] = {
    OBJECT("settlements", REQUIRED | LIST, settle_body, "Each succeeds or fails by itself."), {0}};
static const struct field settlements_fields[] = {
    OBJECT("results", REQUIRED | LIST, settlement_result_fields, "One for each settlement, in order."), {0}};
static const struct field release_body[] = {
    STRING_IN("worker", REQUIRED, 1, 128, "The name that the worker has sent with its receives."), {0}};

const struct api_operation lease_operations[] = {
    {"receiveMessages", "POST", "/v1/queues/{queue}/receive", "Lease messages, and optionally wait for them",
     "read on the queue", .parameters = queue_parameters, .body = receive_body,
     .result =
         (const struct field[]){OBJECT("messages", REQUIRED | LIST, delivery_fields, "May be empty."), {0}},
     .messages = "messages", .run = receive},
    {"settleMessage", "POST", "/v1/queues/{queue}/settle",
     "Acknowledge, retry or dead-letter a received message", "read on the queue",
     .parameters = queue_parameters, .body = settle_body, .result = settled_fields, .repairs_text = true,
     .gate = API_GATE_PARTITION, .run = settle},
    {"settleMessages", "POST", "/v1/queues/{queue}/settlements", "Settle up to 1,000 received messages",
     "read on the queue", .parameters = queue_parameters, .body = settlements_body,
     .result = settlements_fields, .repairs_text = true, .gate = API_GATE_PARTITION, .run = settle},
    {"releaseWorker", "POST", "/v1/queues/{queue}/release",
     "Return all messages that a worker holds, without a failure", "read on the queue",
     .parameters = queue_parameters, .body = release_body, .is_idempotent = true, .gate = API_GATE_PARTITION,
     .run = release},
    {0},
};
