/* ReceiveMessage. The visibility timeout is the duration of a detached lease. */
#include "node/env/env.h"
#include "node/frontend/common/http/http.h"
#include "node/frontend/sqs/messages/actions.h"
#include "node/frontend/sqs/messages/message.h"
#include "node/frontend/sqs/messages/request.h"
#include "node/frontend/sqs/messages/text.h"
#include "node/frontend/sqs/queues/attributes.h"
#include "node/service/queues/consume/leases.h"
#include "proto/queue/death.h"
#include <openssl/sha.h>
#include <stdio.h>
#include <string.h>

enum {
    RECEIVE_BYTES = 1024 * 1024, /* The response ends with the record that reaches this size. */
    NAMES_MAX = 128,             /* Limit on each list of attribute names. */
};

struct receive {
    struct lease_receive req;
    struct sqs_receive_options options;
    json_t *messages; /* NULL until the first message. */
    char agent[64];
};

/* ---- the response ---- */

static bool is_listed(json_t *names, const char *name)
{
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *listed = json_string_value(json_array_get(names, i));
        if (strcmp(listed, "All") == 0 || strcmp(listed, name) == 0)
            return true;
    }
    return false;
}

static void select_system_attributes(json_t *message, json_t *input)
{
    json_t *attributes = json_object_get(message, "Attributes");
    for (void *at = json_object_iter(attributes); at != NULL;) {
        const char *name = json_object_iter_key(at);
        at = json_object_iter_next(attributes, at);
        if (!is_listed(json_object_get(input, "MessageSystemAttributeNames"), name) &&
            !is_listed(json_object_get(input, "AttributeNames"), name))
            json_object_del(attributes, name);
    }
    if (json_object_size(attributes) == 0)
        json_object_del(message, "Attributes");
}

/* Returns NULL unless the record is a dead letter. */
static json_t *source_arn(const struct sqs_call *call, const struct record *record)
{
    const struct record_header *h = message_header(record, HEADER_DEAD_QUEUE);
    if (h == NULL || h->value_size > QUEUE_NAME_MAX || !sqs_is_text(h->value, h->value_size))
        return NULL;
    char name[QUEUE_NAME_MAX + 1] = {0};
    memcpy(name, h->value, h->value_size);
    return sqs_queue_arn(call, name);
}

static bool on_delivery(void *data, const struct delivery *delivery)
{
    struct sqs_call *call = data;
    struct receive *r = call->state;
    if (r->messages == NULL) {
        r->messages = json_array();
        r->options.service = call->session->service;
        r->options.now_ms = service_wall_ms(call->session->service);
    }
    json_t *message = sqs_message_encode(delivery, &r->options);
    json_object_set_new(json_object_get(message, "Attributes"), "DeadLetterQueueSourceArn",
                        source_arn(call, &delivery->record));
    select_system_attributes(message, call->input);
    json_array_append_new(r->messages, message);
    return true;
}

static void finish(void *data, int status)
{
    struct sqs_call *call = data;
    struct receive *r = call->state;
    if (status == 0) {
        sqs_respond(call, json_pack("{so*}", "Messages", r->messages));
        return;
    }
    struct sqs_error error;
    sqs_error_from_status(&error, status, r->req.message);
    sqs_fail(call, &error);
}

static void cancel(struct sqs_call *call)
{
    struct receive *r = call->state;
    lease_receive_stop(&r->req);
    finish(call, 0);
}

/* ---- the request ---- */

static bool check_names(json_t *input, const char *parameter, struct sqs_error *error)
{
    json_t *names = json_object_get(input, parameter);
    bool is_valid = json_array_size(names) <= NAMES_MAX;
    for (size_t i = 0; is_valid && i < json_array_size(names); i++)
        is_valid = json_is_string(json_array_get(names, i));
    return is_valid ||
           sqs_error_set(error, "InvalidParameterValue",
                         "The parameter %s must be a list of at most %d strings.", parameter, NAMES_MAX);
}

/* Returns 0 only for NULL. */
static uint64_t attempt_of(const char *id)
{
    if (id == NULL)
        return 0;
    unsigned char digest[SHA256_DIGEST_LENGTH];
    SHA256((const unsigned char *)id, strlen(id), digest);
    return load_be64(digest) | 1;
}

static bool decode_request(struct sqs_call *call, const struct queue_meta *q, struct sqs_error *error)
{
    struct receive *r = call->state;
    json_t *input = call->input;
    int64_t max_messages = 1, wait_ms = sqs_queue_receive_wait_ms(q),
            lease_ms = sqs_queue_visibility_timeout_ms(q);
    const char *attempt_id;
    if (!sqs_get_token(input, "ReceiveRequestAttemptId", &attempt_id, error) ||
        !sqs_get_integer(input, "MaxNumberOfMessages", 1, SQS_BATCH_MAX, &max_messages, error) ||
        !sqs_get_seconds(input, "WaitTimeSeconds", SQS_WAIT_MAX_S, &wait_ms, error) ||
        !sqs_get_seconds(input, "VisibilityTimeout", SQS_VISIBILITY_MAX_S, &lease_ms, error) ||
        !check_names(input, "AttributeNames", error) ||
        !check_names(input, "MessageSystemAttributeNames", error) ||
        !check_names(input, "MessageAttributeNames", error))
        return false;
    r->options = (struct sqs_receive_options){
        .queue_id = call->queue_id,
        .receipt_queue_id = lease_scramble_queue_id(call->session->service, call->queue_id),
        .is_fifo = sqs_queue_is_fifo(q),
        .attribute_names = json_object_get(input, "MessageAttributeNames")};
    r->req = (struct lease_receive){.queue_id = call->queue_id,
                                    .max_messages = (uint32_t)max_messages,
                                    .max_bytes = RECEIVE_BYTES,
                                    .wait_ms = (uint64_t)wait_ms,
                                    .lease_ms = lease_ms,
                                    .takes_key_runs = r->options.is_fifo,
                                    .is_visibility = true,
                                    .attempt = r->options.is_fifo ? attempt_of(attempt_id) : 0,
                                    .data = call,
                                    .deliver = on_delivery,
                                    .done = finish};
    return true;
}

static void receive(struct sqs_call *call)
{
    struct receive *r = call->state;
    const struct queue_meta *q = sqs_require_queue(call);
    if (q == NULL)
        return;
    struct sqs_error error;
    if (!decode_request(call, q, &error)) {
        sqs_fail(call, &error);
        return;
    }
    const char *agent = http_header(call->request, "User-Agent");
    if (agent != NULL) /* Its first word is the SDK's name and version. */
        snprintf(r->agent, sizeof(r->agent), "%.*s", (int)strcspn(agent, " "), agent);
    r->req.client_id = r->agent;
    int status = lease_receive(call->session, &r->req);
    if (status == 0)
        call->cancel = cancel;
    else
        finish(call, status);
}

static const struct sqs_parameter parameters[] = {
    {"QueueUrl", JSON_STRING, true},
    {"MaxNumberOfMessages", JSON_INTEGER, false},
    {"WaitTimeSeconds", JSON_INTEGER, false},
    {"VisibilityTimeout", JSON_INTEGER, false},
    {"AttributeNames", JSON_ARRAY, false},
    {"MessageSystemAttributeNames", JSON_ARRAY, false},
    {"MessageAttributeNames", JSON_ARRAY, false},
    {"ReceiveRequestAttemptId", JSON_STRING, false},
    {0},
};

const struct sqs_action sqs_receive_message = {"ReceiveMessage", parameters, ACL_READ, sizeof(struct receive),
                                               .run = receive};
