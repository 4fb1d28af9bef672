/* DeleteMessage, ChangeMessageVisibility and their batches. A receipt handle names a detached lease. */
#include "node/frontend/sqs/messages/actions.h"
#include "node/frontend/sqs/messages/request.h"
#include "node/frontend/sqs/queues/attributes.h"
#include "node/service/queues/consume/leases.h"
#include "proto/error.h"

struct settle {
    struct sqs_batch batch;
    enum message_outcome outcome; /* OUTCOME_DONE or OUTCOME_EXTEND. */
    size_t pending;
};

static const char *handle_of(const struct sqs_entry *entry)
{
    return json_string_value(json_object_get(entry->input, "ReceiptHandle"));
}

static bool reject_handle(struct sqs_entry *entry)
{
    if (entry->batch->is_single)
        return sqs_error_set(&entry->error, "ReceiptHandleIsInvalid", "The input receipt handle is invalid.");
    return sqs_error_set(&entry->error, "ReceiptHandleIsInvalid",
                         "The input receipt handle \"%.200s\" is not a valid receipt handle.",
                         handle_of(entry));
}

static bool decode_settlement(struct sqs_entry *entry, struct lease_settlement *settlement)
{
    const struct sqs_call *call = entry->batch->call;
    if (!lease_receipt_parse(handle_of(entry), &settlement->ref) ||
        settlement->ref.queue_id != lease_scramble_queue_id(call->session->service, call->queue_id))
        return reject_handle(entry);
    settlement->ref.queue_id = call->queue_id;
    /* The API's model makes it optional in a batch, but SQS rejects such an entry. */
    if (settlement->outcome == OUTCOME_EXTEND &&
        !json_is_integer(json_object_get(entry->input, "VisibilityTimeout")))
        return sqs_error_set(&entry->error, "MissingParameter",
                             "The request must contain the parameter VisibilityTimeout.");
    if (!sqs_get_seconds(entry->input, "VisibilityTimeout", SQS_VISIBILITY_MAX_S, &settlement->delay_ms,
                         &entry->error))
        return false;
    /* A retry counts towards maxReceiveCount, and a release would not. */
    if (settlement->delay_ms == 0) {
        settlement->outcome = OUTCOME_RETRY;
        settlement->covers_ended_leases = true;
    }
    return true;
}

static void set_status(const struct settle *s, struct sqs_entry *entry, int status)
{
    /* As in SQS, a deletion with an outdated handle succeeds even if it has no effect. */
    if (status == 0 || (status == ERR_LEASE_LOST && s->outcome == OUTCOME_DONE))
        return;
    if (status == ERR_INVALID_ARGUMENT)
        reject_handle(entry);
    else if (status == ERR_LEASE_LOST)
        sqs_error_set(&entry->error, "InvalidParameterValue",
                      "Value %s for parameter ReceiptHandle is invalid. Reason: Message does not exist or is "
                      "not available for visibility timeout change.",
                      handle_of(entry));
    else
        sqs_error_from_status(&entry->error, status,
                              lease_error_text(s->batch.call->session->service, status));
}

static void on_settled(void *data, int status)
{
    struct sqs_entry *entry = data;
    struct settle *s = entry->batch->call->state;
    set_status(s, entry, status);
    if (--s->pending == 0)
        sqs_batch_finish(&s->batch);
}

static void settle_entries(struct settle *s, enum message_outcome outcome)
{
    s->outcome = outcome;
    for (size_t i = 0; i < s->batch.count; i++) {
        struct sqs_entry *entry = &s->batch.entries[i];
        struct lease_settlement settlement = {
            .outcome = outcome, .delay_ms = LEASE_FROM_SETTINGS, .covers_later_deliveries = true};
        if (!decode_settlement(entry, &settlement))
            continue;
        int status = lease_settle(s->batch.call->session, &settlement, on_settled, entry);
        set_status(s, entry, status);
        s->pending += status == 0;
    }
    if (s->pending == 0)
        sqs_batch_finish(&s->batch);
}

/* ---- the actions ---- */

static const struct sqs_parameter delete_parameters[] = {
    {"QueueUrl", JSON_STRING, true}, {"ReceiptHandle", JSON_STRING, true}, {0}};
static const struct sqs_parameter delete_entry_parameters[] = {
    {"Id", JSON_STRING, true}, {"ReceiptHandle", JSON_STRING, true}, {0}};
static const struct sqs_parameter change_parameters[] = {{"QueueUrl", JSON_STRING, true},
                                                         {"ReceiptHandle", JSON_STRING, true},
                                                         {"VisibilityTimeout", JSON_INTEGER, true},
                                                         {0}};
static const struct sqs_parameter change_entry_parameters[] = {{"Id", JSON_STRING, true},
                                                               {"ReceiptHandle", JSON_STRING, true},
                                                               {"VisibilityTimeout", JSON_INTEGER, false},
                                                               {0}};

static void delete_single(struct sqs_call *call)
{
    struct settle *s = call->state;
    sqs_batch_init_single(&s->batch, call);
    settle_entries(s, OUTCOME_DONE);
}

static void delete_batch(struct sqs_call *call)
{
    struct settle *s = call->state;
    if (sqs_batch_init(&s->batch, call, sqs_delete_message_batch.name, delete_entry_parameters))
        settle_entries(s, OUTCOME_DONE);
}

static void change_single(struct sqs_call *call)
{
    struct settle *s = call->state;
    sqs_batch_init_single(&s->batch, call);
    settle_entries(s, OUTCOME_EXTEND);
}

static void change_batch(struct sqs_call *call)
{
    struct settle *s = call->state;
    if (sqs_batch_init(&s->batch, call, sqs_change_message_visibility_batch.name, change_entry_parameters))
        settle_entries(s, OUTCOME_EXTEND);
}

const struct sqs_action sqs_delete_message = {"DeleteMessage", delete_parameters, ACL_READ,
                                              sizeof(struct settle), .run = delete_single};
const struct sqs_action sqs_delete_message_batch = {"DeleteMessageBatch", sqs_batch_parameters, ACL_READ,
                                                    sizeof(struct settle), .run = delete_batch};
const struct sqs_action sqs_change_message_visibility = {
    "ChangeMessageVisibility", change_parameters, ACL_READ, sizeof(struct settle), .run = change_single};
const struct sqs_action sqs_change_message_visibility_batch = {"ChangeMessageVisibilityBatch",
                                                               sqs_batch_parameters, ACL_READ,
                                                               sizeof(struct settle), .run = change_batch};
