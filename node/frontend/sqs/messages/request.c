#include "node/frontend/sqs/messages/request.h"

#include "node/frontend/sqs/messages/text.h"
#include "proto/error.h"
#include <inttypes.h>

enum { ENTRY_ID_MAX = 80 };

bool sqs_get_integer(json_t *object, const char *name, int64_t min, int64_t max, int64_t *value,
                     struct sqs_error *error)
{
    json_t *member = json_object_get(object, name);
    if (!json_is_integer(member))
        return true;
    *value = json_integer_value(member);
    if (*value >= min && *value <= max)
        return true;
    return sqs_error_set(error, "InvalidParameterValue",
                         "Value %" PRId64 " for parameter %s is invalid. Reason: Must be between %" PRId64
                         " and %" PRId64 ", if provided.",
                         *value, name, min, max);
}

bool sqs_get_seconds(json_t *object, const char *name, int64_t max_s, int64_t *ms, struct sqs_error *error)
{
    int64_t seconds = -1;
    if (!sqs_get_integer(object, name, 0, max_s, &seconds, error))
        return false;
    if (seconds >= 0)
        *ms = seconds * 1000;
    return true;
}

bool sqs_get_token(json_t *object, const char *name, const char **token, struct sqs_error *error)
{
    json_t *member = json_object_get(object, name);
    *token = json_string_value(member);
    if (*token == NULL || sqs_is_token(*token, json_string_length(member)))
        return true;
    return sqs_error_set(error, "InvalidParameterValue",
                         "Value %.200s for parameter %s is invalid. Reason: %s can only include alphanumeric "
                         "and punctuation characters. 1 to %d in length.",
                         *token, name, name, SQS_TOKEN_MAX);
}

const struct queue_meta *sqs_require_queue(struct sqs_call *call)
{
    const struct queue_meta *q = view_queue(call->session, call->queue_id);
    if (q == NULL) {
        struct sqs_error error;
        sqs_error_from_status(&error, ERR_UNKNOWN_QUEUE, NULL);
        sqs_fail(call, &error);
    }
    return q;
}

/* A quota delays the response, because SDKs retry only a few times. A client could avoid the delay with more
 * connections, so requests fail while its debt is large. */
bool sqs_check_send_quota(const struct session *session, struct sqs_error *error)
{
    return session_charge(session, QUOTA_PRODUCE, 0) < QUOTA_WAIT_MAX_MS / 2 ||
           sqs_error_from_status(error, ERR_OVERLOADED,
                                 "The client has exceeded its quota. Send less, or raise the quota.");
}

/* ---- batches ---- */

const struct sqs_parameter sqs_batch_parameters[] = {
    {"QueueUrl", JSON_STRING, true}, {"Entries", JSON_ARRAY, false}, {0}};

static bool check_id(json_t *entries, size_t index, struct sqs_error *error)
{
    json_t *id = json_object_get(json_array_get(entries, index), "Id");
    if (json_string_length(id) > ENTRY_ID_MAX ||
        !sqs_is_name(json_string_value(id), json_string_length(id), "-_"))
        return sqs_error_set(error, "InvalidBatchEntryId",
                             "A batch entry id can only contain alphanumeric characters, hyphens and "
                             "underscores. It can be at most %d letters long.",
                             ENTRY_ID_MAX);
    for (size_t i = 0; i < index; i++)
        if (json_equal(id, json_object_get(json_array_get(entries, i), "Id")))
            return sqs_error_set(error, "BatchEntryIdsNotDistinct", "Id %s repeated.", json_string_value(id));
    return true;
}

static bool check_entries(json_t *entries, const char *action, const struct sqs_parameter *parameters,
                          struct sqs_error *error)
{
    size_t count = json_array_size(entries);
    if (count == 0)
        return sqs_error_set(error, "EmptyBatchRequest",
                             "There should be at least one %sRequestEntry in the request.", action);
    if (count > SQS_BATCH_MAX)
        return sqs_error_set(error, "TooManyEntriesInBatchRequest",
                             "Maximum number of entries per request are %d. You have sent %zu.",
                             SQS_BATCH_MAX, count);
    for (size_t i = 0; i < count; i++)
        if (!sqs_check_parameters(json_array_get(entries, i), parameters, error) ||
            !check_id(entries, i, error))
            return false;
    return true;
}

static void add_entry(struct sqs_batch *batch, json_t *input)
{
    batch->entries[batch->count++] = (struct sqs_entry){.batch = batch, .input = input};
}

void sqs_batch_init_single(struct sqs_batch *batch, struct sqs_call *call)
{
    batch->call = call;
    batch->is_single = true;
    add_entry(batch, call->input);
}

bool sqs_batch_init(struct sqs_batch *batch, struct sqs_call *call, const char *action,
                    const struct sqs_parameter *entry_parameters)
{
    json_t *entries = json_object_get(call->input, "Entries");
    struct sqs_error error;
    if (!check_entries(entries, action, entry_parameters, &error)) {
        sqs_fail(call, &error);
        return false;
    }
    batch->call = call;
    for (size_t i = 0; i < json_array_size(entries); i++)
        add_entry(batch, json_array_get(entries, i));
    return true;
}

/* Returns the reference to the entry's output, or NULL if the entry has failed. */
static json_t *take_output(struct sqs_entry *entry)
{
    if (entry->error.type == NULL)
        return entry->output != NULL ? entry->output : json_object();
    json_decref(entry->output);
    return NULL;
}

static json_t *take_results(struct sqs_batch *batch)
{
    json_t *successful = json_array(), *failed = json_array();
    for (size_t i = 0; i < batch->count; i++) {
        struct sqs_entry *entry = &batch->entries[i];
        json_t *id = json_object_get(entry->input, "Id"), *output = take_output(entry);
        if (output != NULL) {
            json_object_set(output, "Id", id);
            json_array_append_new(successful, output);
        } else {
            json_array_append_new(
                failed, sqs_error_entry(batch->call->service, &entry->error, json_string_value(id)));
        }
    }
    return json_pack("{soso}", "Successful", successful, "Failed", failed);
}

/* SDKs retry a request that has failed, but leave failed entries to the application. */
static bool fails_as_a_whole(const struct sqs_batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        const struct sqs_error *error = &batch->entries[i].error;
        if (error->type == NULL || !(batch->is_single || sqs_error_is_retriable(error)))
            return false;
    }
    return true;
}

void sqs_batch_finish(struct sqs_batch *batch)
{
    json_t *output = batch->is_single ? take_output(&batch->entries[0]) : take_results(batch);
    if (fails_as_a_whole(batch)) {
        json_decref(output);
        sqs_fail(batch->call, &batch->entries[0].error);
    } else {
        sqs_respond(batch->call, output);
    }
}
