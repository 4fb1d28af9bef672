/* Publish and PublishBatch. A message becomes the same record as one of SQS. The service filters and wraps
 * it. */
#include "node/frontend/common/api/json_count.h"
#include "node/frontend/sqs/messages/message.h"
#include "node/frontend/sqs/messages/request.h"
#include "node/frontend/sqs/messages/text.h"
#include "node/frontend/sqs/queues/attributes.h"
#include "node/frontend/sqs/sns/documents.h"
#include "node/frontend/sqs/sns/sns.h"
#include "node/service/queues/publish/publisher.h"
#include "proto/error.h"

enum { PUBLISH_BYTES_MAX = 256 * 1024, SUBJECT_CHARACTERS_MAX = 100, ENTRY_ID_MAX = 80, PROTOCOLS = 3 };

static const char *const protocols[PROTOCOLS] = {"sqs", "http", "https"};

struct state {
    struct sns_state base;
    struct sqs_batch batch;
    struct publisher *publisher;
    struct sqs_entry *sent[SQS_BATCH_MAX * PROTOCOLS]; /* In the publisher's order. */
    bool is_fifo, deduplicates_content, is_canceled;
};

struct decoded_entry {
    struct sqs_message message;
    json_t *sqs_entry; /* The message points into it. */
    json_t *bodies;    /* By protocol, with MessageStructure=json. Otherwise NULL. */
};

/* ---- validation ---- */

static const char *text_of(json_t *entry, const char *name)
{
    return json_string_value(json_object_get(entry, name));
}

static bool check_subject(const char *subject, struct sqs_error *error)
{
    size_t characters = 0;
    bool has_control = false;
    for (const char *at = subject; at != NULL && *at != '\0'; at++) {
        characters += ((unsigned char)*at & 0xc0) != 0x80;
        has_control |= (unsigned char)*at < ' ';
    }
    return subject == NULL || (characters > 0 && characters <= SUBJECT_CHARACTERS_MAX && !has_control) ||
           sns_invalid(error, "Subject");
}

static bool check_group(const struct state *s, json_t *entry, struct sqs_error *error)
{
    const char *group, *id;
    if (!sqs_get_token(entry, "MessageGroupId", &group, error) ||
        !sqs_get_token(entry, "MessageDeduplicationId", &id, error))
        return false;
    if (!s->is_fifo)
        return id == NULL ||
               sns_invalid(error,
                           "MessageDeduplicationId Reason: The request includes MessageDeduplicationId "
                           "parameter that is not valid for this topic type");
    if (group == NULL)
        return sns_invalid(error, "The MessageGroupId parameter is required for FIFO topics");
    return id != NULL || s->deduplicates_content ||
           sns_invalid(
               error,
               "The topic should either have ContentBasedDeduplication enabled or MessageDeduplicationId "
               "provided explicitly");
}

/* SNS ignores the members that are not strings. */
static json_t *body_for(json_t *bodies, const char *protocol)
{
    json_t *own = json_object_get(bodies, protocol);
    return json_is_string(own) ? own : json_object_get(bodies, "default");
}

static bool read_bodies(json_t *entry, json_t **bodies, struct sqs_error *error)
{
    enum { VALUES_MAX = 256 };
    json_t *message = json_object_get(entry, "Message");
    const char *structure = text_of(entry, "MessageStructure"), *text = json_string_value(message);
    size_t size = json_string_length(message);
    if (size == 0 || size > PUBLISH_BYTES_MAX)
        return sns_invalid(error, size == 0 ? "Empty message" : "Message too long");
    if (!sqs_is_text(text, size))
        return sns_invalid(error, "Message Reason: It contains a character that SQS cannot deliver");
    /* SNS treats every other value as absent. */
    if (structure == NULL || strcmp(structure, "json") != 0)
        return true;
    if (json_count_values((const unsigned char *)text, size) <= VALUES_MAX)
        *bodies = json_loadb(text, size, 0, NULL);
    if (!json_is_object(*bodies))
        return sns_invalid(error, "Message Structure - JSON message body failed to parse");
    return json_is_string(json_object_get(*bodies, "default")) ||
           sns_invalid(error, "Message Structure - No default entry in JSON message body");
}

static bool decode_entry(const struct state *s, struct sqs_entry *entry,
                         const struct sqs_send_options *options, struct decoded_entry *d,
                         struct sqs_error *error)
{
    char id[SUBSCRIPTION_ID_SIZE];
    json_t *input = entry->input;
    if (!check_subject(text_of(input, "Subject"), error) || !read_bodies(input, &d->bodies, error) ||
        !check_group(s, input, error))
        return false;
    d->sqs_entry = json_copy(input);
    json_object_set(d->sqs_entry, "MessageBody", json_object_get(input, "Message"));
    sns_new_id(s->batch.call, id);
    if (!sqs_message_decode(&d->message, d->sqs_entry, id, options, error)) {
        error->type = "ParameterValueInvalid"; /* Only the attributes were not checked above. */
        return false;
    }
    return d->message.size <= PUBLISH_BYTES_MAX || sns_invalid(error, "Message too long");
}

/* As in SNS, one invalid entry fails the entire request. */
static bool decode_entries(struct state *s, const struct exchange_meta *topic, struct decoded_entry *decoded)
{
    const struct sqs_call *call = s->batch.call;
    const char *by_content =
        management_attribute(&topic->management, SNS_ATTRIBUTE("ContentBasedDeduplication"));
    const char *scope = management_attribute(&topic->management, SNS_ATTRIBUTE("FifoThroughputScope"));
    s->is_fifo = sqs_name_is_fifo(topic->name);
    s->deduplicates_content = s->is_fifo && by_content != NULL && strcmp(by_content, "true") == 0;
    const struct sqs_send_options options = {
        .request = call->request,
        .user = call->session->is_authenticated ? call->session->user : NULL,
        .deduplicates_content = s->deduplicates_content,
        .deduplicates_per_group = s->is_fifo && scope != NULL && strcmp(scope, "MessageGroup") == 0};
    size_t size = 0;
    for (size_t i = 0; i < s->batch.count; i++) {
        if (!decode_entry(s, &s->batch.entries[i], &options, &decoded[i], &s->base.error))
            return false;
        size += decoded[i].message.size;
    }
    return size <= PUBLISH_BYTES_MAX ||
           sqs_error_set(&s->base.error, "BatchRequestTooLong",
                         "The length of all the messages put together is more than the limit.");
}

/* ---- publishing ---- */

static void finish_if_done(void *data)
{
    struct state *s = data;
    if (publisher_pending(s->publisher) > 0 || (publisher_is_full(s->publisher) && !s->is_canceled))
        return;
    publisher_destroy(s->publisher);
    sqs_batch_finish(&s->batch);
}

static void copy_header(json_t *output, const char *member, const struct record *record, const char *name)
{
    const struct record_header *h = message_header(record, name);
    json_t *text =
        h != NULL && h->value_size > 0 ? json_stringn((const char *)h->value, h->value_size) : NULL;
    if (text != NULL)
        json_object_set_new(output, member, text);
}

static void on_published(void *data, const struct publish_result *result)
{
    struct state *s = data;
    struct sqs_entry *entry = s->sent[result->sequence - 1];
    if (result->status != 0) {
        sns_error_from_status(&entry->error, result->status, result->message);
    } else if (result->original != NULL) {
        copy_header(entry->output, "MessageId", result->original, HEADER_MESSAGE_ID);
        copy_header(entry->output, "SequenceNumber", result->original, HEADER_SNS_SEQUENCE);
    }
    finish_if_done(s);
}

/* Ends only the wait for the quota. */
static void cancel(struct sqs_call *call)
{
    struct state *s = call->state;
    s->is_canceled = true;
    finish_if_done(s);
}

static void add_header(struct bytes *headers, const char *name, const char *value)
{
    if (value != NULL)
        bytes_append(headers,
                     &(struct record_header){name, strlen(name), (const unsigned char *)value, strlen(value)},
                     sizeof(struct record_header));
}

/* Sends `body`, or the message's own if that is NULL, to the subscriptions of `protocol`, or to all. */
static void send_record(struct state *s, struct sqs_entry *entry, struct record record, json_t *body,
                        const char *protocol)
{
    struct bytes headers = {0};
    bytes_append(&headers, record.headers, record.header_count * sizeof record.headers[0]);
    add_header(&headers, HEADER_SNS_SUBJECT, text_of(entry->input, "Subject"));
    add_header(&headers, HEADER_SNS_SEQUENCE, text_of(entry->output, "SequenceNumber"));
    add_header(&headers, HEADER_SUBSCRIPTION_PROTOCOL, protocol);
    record.headers = (const struct record_header *)headers.data;
    size_t own_count = headers.size / sizeof record.headers[0] - record.header_count;
    record.header_count += own_count;
    if (body != NULL) {
        record.value = (const unsigned char *)json_string_value(body);
        record.value_size = json_string_length(body);
    }
    const struct publication publication = {s->base.topic, "", .record = record,
                                            .own_header_count = own_count};
    s->sent[publisher_send(s->publisher, &publication) - 1] = entry;
    bytes_close(&headers);
}

static void send_entry(struct state *s, struct sqs_entry *entry, const struct decoded_entry *d)
{
    entry->output = json_pack("{sO}", "MessageId", json_object_get(d->message.result, "MessageId"));
    if (s->is_fifo) /* The notifier replaces both, once the topic has ordered the message. */
        json_object_set_new(entry->output, "SequenceNumber", sqs_sequence_number(0));
    bool differs = false; /* A FIFO topic serves only queues, and keeps one message for each id. */
    for (size_t i = 1; d->bodies != NULL && !s->is_fifo && i < PROTOCOLS; i++)
        differs |= !json_equal(body_for(d->bodies, protocols[i]), body_for(d->bodies, protocols[0]));
    for (size_t i = 0; i < (differs ? PROTOCOLS : 1); i++)
        send_record(s, entry, d->message.record, body_for(d->bodies, protocols[i]),
                    differs ? protocols[i] : NULL);
}

static void on_topic_found(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    struct state *s = call->state;
    struct decoded_entry decoded[SQS_BATCH_MAX] = {0};
    const struct exchange_meta *topic = sns_found_topic(req, status);
    if (topic == NULL)
        return;
    bool is_accepted =
        sqs_check_send_quota(call->session, &s->base.error) && decode_entries(s, topic, decoded);
    if (is_accepted)
        s->publisher =
            publisher_create(call->session, &(struct publisher_options){VHOST_DEFAULT, SQS_SEND_TIMEOUT_MS,
                                                                        .data = s, .completed = on_published,
                                                                        .writable = finish_if_done});
    for (size_t i = 0; i < s->batch.count; i++) {
        if (is_accepted)
            send_entry(s, &s->batch.entries[i], &decoded[i]);
        sqs_message_close(&decoded[i].message);
        json_decref(decoded[i].sqs_entry);
        json_decref(decoded[i].bodies);
    }
    if (is_accepted)
        call->cancel = cancel;
    else
        sns_end(call, NULL);
}

/* ---- the actions ---- */

#define MESSAGE_PARAMETERS                                                                                   \
    {"Message", JSON_STRING, false}, {"Subject", JSON_STRING, false},                                        \
        {"MessageStructure", JSON_STRING, false}, {"MessageAttributes", JSON_OBJECT, false},                 \
        {"MessageGroupId", JSON_STRING, false},                                                              \
    {                                                                                                        \
        "MessageDeduplicationId", JSON_STRING, false                                                         \
    }

static const struct sqs_parameter single_parameters[] = {{"TopicArn", JSON_STRING, false},
                                                         {"TargetArn", JSON_STRING, false},
                                                         {"PhoneNumber", JSON_STRING, false},
                                                         MESSAGE_PARAMETERS,
                                                         {0}};
static const struct sqs_parameter entry_parameters[] = {{"Id", JSON_STRING, true}, MESSAGE_PARAMETERS, {0}};
static const struct sqs_parameter batch_parameters[] = {
    {"TopicArn", JSON_STRING, true}, {"PublishBatchRequestEntries", JSON_ARRAY, false}, {0}};

static void publish(struct sqs_call *call)
{
    struct state *s = call->state;
    const char *target = sns_text(call, "TargetArn");
    sqs_batch_init_single(&s->batch, call);
    if (sns_text(call, "PhoneNumber") != NULL || (target != NULL && strstr(target, ":endpoint/") != NULL))
        sns_invalid(&s->base.error,
                    "This cluster sends neither SMS nor mobile push notifications. Publish to a topic.");
    else if (target != NULL && sns_text(call, "TopicArn") != NULL)
        sns_invalid(&s->base.error, "TopicArn and TargetArn Reason: Only one of them may be given");
    if (s->base.error.type != NULL)
        sns_end(call, NULL);
    else
        sns_find_topic(call, target != NULL ? "TargetArn" : "TopicArn", ACL_WRITE, on_topic_found);
}

static bool read_entries(struct state *s, json_t *entries)
{
    struct sqs_error *error = &s->base.error;
    if (json_array_size(entries) == 0)
        return sqs_error_set(error, "EmptyBatchRequest", "The batch request doesn't contain any entries.");
    if (json_array_size(entries) > SQS_BATCH_MAX)
        return sqs_error_set(error, "TooManyEntriesInBatchRequest",
                             "The batch request contains more entries than permissible.");
    for (size_t i = 0; i < json_array_size(entries); i++) {
        json_t *entry = json_array_get(entries, i);
        if (!sqs_check_parameters(entry, entry_parameters, error))
            return false;
        const char *id = text_of(entry, "Id");
        if (strlen(id) > ENTRY_ID_MAX || !sqs_is_name(id, strlen(id), "-_"))
            return sqs_error_set(
                error, "InvalidBatchEntryId", "The Id of a batch entry in the batch request %s: %.200s",
                strlen(id) > ENTRY_ID_MAX ? "is too long" : "contains an impermissible character", id);
        for (size_t k = 0; k < i; k++)
            if (strcmp(id, text_of(json_array_get(entries, k), "Id")) == 0)
                return sqs_error_set(error, "BatchEntryIdsNotDistinct",
                                     "Two or more batch entries in the request have the same Id.");
        s->batch.entries[s->batch.count++] = (struct sqs_entry){.batch = &s->batch, .input = entry};
    }
    return true;
}

static void publish_batch(struct sqs_call *call)
{
    struct state *s = call->state;
    s->batch.call = call;
    if (read_entries(s, json_object_get(call->input, "PublishBatchRequestEntries")))
        sns_find_topic(call, "TopicArn", ACL_WRITE, on_topic_found);
    else
        sns_end(call, NULL);
}

const struct sqs_action sns_publish = {"Publish", single_parameters, 0, sizeof(struct state), .run = publish};
const struct sqs_action sns_publish_batch = {"PublishBatch", batch_parameters, 0, sizeof(struct state),
                                             .run = publish_batch};
