/* The operations that use the index of a stream's subjects. */
#include "node/api/operations/topics.h"
#include "node/api/values.h"
#include "node/service/data/partition_query.h"
#include "node/service/removal/stream_query.h"
#include "proto/subject.h"

/* Completes the request with the argument "subject", and starts it. */
static void query_stream(struct api_call *call, enum acl_operation right, struct stream_request request,
                         partition_query_cb cb)
{
    const struct topic_meta *topic = api_find_topic(call, right);
    if (topic == NULL)
        return;
    if (!topic_config_is_indexed(&topic->config) || topic->partition_count > 1) {
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "the topic has no index of subjects; it needs the setting subjects");
    } else if (request.filters_size > 0 && !subject_pattern_is_valid(request.filters)) {
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "subject must be a subject or a pattern, such as orders.eu or orders.>");
    } else {
        struct partition_query *query = api_allocate(call, sizeof *query);
        *query = (struct partition_query){.data = call, .topic_id = topic->id};
        stream_query_start(call->session, query, &request, cb);
        api_cancel_with(call, &query->async);
    }
}

static struct stream_request request_of(const struct api_call *call, enum stream_action action)
{
    return stream_request_of(action, api_string(call, "subject", ""));
}

/* Ends the call and returns true after an error. */
static bool has_failed(const struct partition_query *query, int status)
{
    if (status == ERR_NOT_FOUND || status == ERR_OFFSET_OUT_OF_RANGE)
        api_fail(query->data, ERR_NOT_FOUND, "the topic has no such record");
    else if (status == ERR_INVALID_TRANSACTION_STATE)
        api_fail(query->data, status,
                 "the topic cannot be read beyond an open Kafka transaction; commit or abort that");
    else if (status != 0)
        api_fail(query->data, status, NULL);
    return status != 0;
}

static void on_listed(struct partition_query *query, int status)
{
    if (has_failed(query, status))
        return;
    json_t *items = json_array();
    uint64_t records;
    for (const char *name; (name = stream_next_subject(&query->items, &records)) != NULL;)
        json_array_append_new(
            items, json_pack("{so sI}", "name", value_of_text(name), "records", (json_int_t)records));
    api_respond(query->data, json_pack("{so sI}", "items", items, "total", (json_int_t)query->count));
}

static void list_subjects(struct api_call *call)
{
    struct stream_request request = request_of(call, STREAM_SUBJECTS);
    request.skip = (uint64_t)api_integer(call, "skip", 0);
    request.limit = (uint32_t)api_integer(call, "limit", API_PAGE_DEFAULT);
    query_stream(call, ACL_READ, request, on_listed);
}

static void on_found(struct partition_query *query, int status)
{
    if (!has_failed(query, status))
        api_respond(query->data, json_pack("{so}", "record", value_of_record(&query->record)));
}

static void get_last_record(struct api_call *call)
{
    query_stream(call, ACL_READ, request_of(call, STREAM_LAST), on_found);
}

static void on_purged(struct partition_query *query, int status)
{
    if (!has_failed(query, status))
        api_respond(query->data, json_pack("{sI}", "purged", (json_int_t)query->count));
}

static void purge_subject(struct api_call *call)
{
    struct stream_request request = request_of(call, STREAM_PURGE);
    request.keep = (uint64_t)api_integer(call, "keep", 0);
    query_stream(call, ACL_DELETE, request, on_purged);
}

static void on_deleted(struct partition_query *query, int status)
{
    if (!has_failed(query, status))
        api_respond(query->data, NULL);
}

static void delete_record(struct api_call *call)
{
    struct stream_request request = request_of(call, STREAM_DELETE);
    request.offset = api_integer(call, "offset", 0);
    request.erases = true;
    query_stream(call, ACL_DELETE, request, on_deleted);
}

#define SUBJECT_FIELD(flags)                                                                                 \
    STRING_IN("subject", flags, 1, SUBJECT_MAX, "A subject, or a pattern with * and >.")

static const struct field subject_fields[] = {STRING("name", REQUIRED, "The subject."),
                                              INTEGER("records", REQUIRED, "The number of its records."),
                                              NAMED("TopicSubject")};
static const struct field record_fields[] = {RECORD_FIELDS, NAMED("StoredRecord")};

const struct api_operation subject_operations[] = {
    {"listTopicSubjects", "GET", "/v1/topics/{topic}/subjects", "Count the records of a stream by subject",
     "read on the topic",
     .parameters = (const struct field[]){TOPIC_PARAMETER, SUBJECT_FIELD(OPTIONAL), PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(subject_fields), {0}}, .run = list_subjects},
    {"getLastRecord", "GET", "/v1/topics/{topic}/last-record",
     "Read the last record of a subject in a stream", "read on the topic",
     .parameters = (const struct field[]){TOPIC_PARAMETER, SUBJECT_FIELD(OPTIONAL), {0}},
     .result = (const struct field[]){OBJECT("record", REQUIRED, record_fields, "The record."), {0}},
     .messages = "record", .run = get_last_record},
    {"purgeSubject", "POST", "/v1/topics/{topic}/purge", "Delete the records of a subject in a stream",
     "delete on the topic", .parameters = (const struct field[]){TOPIC_PARAMETER, {0}},
     .body = (const struct field[]){SUBJECT_FIELD(REQUIRED),
                                    INTEGER_IN("keep", OPTIONAL, 0, INT64_MAX,
                                               "Keep this many of the newest ones."),
                                    {0}},
     .result = (const struct field[]){INTEGER("purged", REQUIRED, "The number of deleted records."), {0}},
     .run = purge_subject},
    {"deleteRecord", "DELETE", "/v1/topics/{topic}/records/{offset}", "Delete one record of a stream",
     "delete on the topic",
     .parameters = (const struct field[]){TOPIC_PARAMETER,
                                          INTEGER_IN("offset", REQUIRED, 0, INT64_MAX,
                                                     "Its offset, which is a stream's sequence minus 1."),
                                          {0}},
     .error_if_done = ERR_NOT_FOUND, .run = delete_record},
    {0},
};
