/* The operations that receive messages from a queue and settle them. */
#include "node/service/queues/consume/leases.h"
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include "proto/queue/profile.h"
#include <string.h>

enum { RESPONSE_BYTES = 1024 * 1024 }; /* A response ends with the message that exceeds this size. */

/* ---- receiving ---- */

struct receiving {
    struct lease_receive req;
    json_t *messages;
};

static bool on_deliver(void *data, const struct delivery *d)
{
    const struct api_call *call = data;
    struct receiving *r = call->state;
    char receipt[LEASE_RECEIPT_SIZE];
    lease_receipt_format((struct lease_ref){lease_scramble_queue_id(call->service, r->req.queue_id), d->ref},
                         receipt);
    json_t *message = value_of_record(&d->record);
    json_object_update_new(
        message, json_pack("{ss sI sI sI}", "receipt", receipt, "partition", (json_int_t)d->ref.partition,
                           "deliveries", (json_int_t)d->ref.delivery, "failures", (json_int_t)d->failures));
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

static void on_settled(void *data, int status)
{
    struct api_call *call = data;
    api_finish(call, status, status != 0 ? lease_error_text(call->service, status) : NULL);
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

static void on_found_for_settle(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    struct lease_settlement settlement = {.outcome = parse_outcome(api_string(call, "outcome", "done")),
                                          .delay_ms = api_integer(call, "delay_ms", LEASE_FROM_SETTINGS),
                                          .error = api_string(call, "error", NULL)};
    if (settlement.outcome == OUTCOME_RELEASE && settlement.delay_ms == 0)
        settlement.delay_ms = RELEASE_WITHOUT_DELAY;
    if (settlement.outcome == 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "outcome must be done, retry, release, dead or extend");
    else if (!lease_receipt_parse(api_string(call, "receipt", NULL), &settlement.ref))
        api_fail(call, ERR_INVALID_ARGUMENT, "receipt must come from a received message");
    else if ((settlement.ref.queue_id = lease_scramble_queue_id(call->service, settlement.ref.queue_id)) !=
             req->queue_id)
        api_fail(call, ERR_LEASE_LOST,
                 "the receipt belongs to another queue or a deleted one, or predates a restore");
    else if ((status = lease_settle(call->session, &settlement, on_settled, call)) != 0)
        on_settled(call, status);
}

static void settle(struct api_call *call)
{
    api_find_queue(call, ACL_READ, on_found_for_settle);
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
    INTEGER("deliveries", REQUIRED, "The number of deliveries, including this one."),
    INTEGER("failures", REQUIRED, "The number of failed deliveries."),
    {0},
};

static const struct field settle_body[] = {
    STRING_IN("receipt", REQUIRED, 1, 64, "The receipt of a received message."),
    STRING("outcome", OPTIONAL, "done (the default), retry, release (without a failure), dead, or extend."),
    INTEGER_IN("delay_ms", OPTIONAL, 0, LEASE_MAX_MS, "The back-off of retry, or the new lease of extend."),
    STRING_IN("error", OPTIONAL, 0, MESSAGE_ERROR_MAX, "The reason for retry or dead, for the dead letter."),
    {0},
};

const struct api_operation lease_operations[] = {
    {"receiveMessages", "POST", "/v1/queues/{queue}/receive", "Lease messages, and optionally wait for them",
     "read on the queue", .parameters = queue_parameters, .body = receive_body,
     .result =
         (const struct field[]){OBJECT("messages", REQUIRED | LIST, delivery_fields, "May be empty."), {0}},
     .messages = "messages", .run = receive},
    {"settleMessage", "POST", "/v1/queues/{queue}/settle",
     "Acknowledge, retry or dead-letter a received message", "read on the queue",
     .parameters = queue_parameters, .body = settle_body, .gate = API_GATE_PARTITION, .run = settle},
    {0},
};
