/* Describes and lists streams, and reads single messages. */
#include "node/api/values.h"
#include "node/env/limit_usage.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/jetstream/streams/config.h"
#include "node/frontend/nats/jetstream/streams/handlers.h"
#include "node/frontend/nats/jetstream/streams/message.h"
#include "node/frontend/nats/jetstream/streams/stream.h"
#include "node/service/data/record_copy.h"
#include "proto/error.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <sys/param.h>

static struct partition_query *new_query(struct js_request *r)
{
    return js_request_state(r, sizeof(struct partition_query), NULL);
}

/* ---- the account ---- */

struct usage {
    const struct session *session;
    int streams, consumers;
    json_int_t local_bytes[2]; /* Of the streams with file storage, and with memory storage. */
};

static void add_usage(void *data, const struct topic_meta *topic)
{
    struct usage *usage = data;
    struct replica_view replica;
    if (!topic_captures(topic))
        return;
    usage->streams++;
    usage->consumers += js_stream_consumer_count(usage->session, topic);
    if (view_local_replica(usage->session->service, &topic->partitions[0], &replica))
        usage->local_bytes[topic->config.counts_as_memory] += (json_int_t)replica.size_bytes;
}

void js_handle_account_info(struct js_request *r)
{
    struct usage usage = {.session = &r->session};
    view_each_topic(&r->session, add_usage, &usage);
    json_t *limits =
        json_pack("{s:i,s:i,s:i,s:i,s:i,s:i,s:i,s:b}", "max_memory", -1, "max_storage", -1, "max_streams", -1,
                  "max_consumers", -1, "max_ack_pending", -1, "memory_max_stream_bytes", -1,
                  "storage_max_stream_bytes", -1, "max_bytes_required", false);
    json_t *api = json_pack("{s:I,s:I}", "total", (json_int_t)r->js->counters[JS_REQUESTS], "errors",
                            (json_int_t)r->js->counters[JS_REQUEST_ERRORS]);
    js_request_respond(r, json_pack("{s:I,s:I,s:i,s:i,s:i,s:i,s:o,s:o}", "memory", usage.local_bytes[1],
                                    "storage", usage.local_bytes[0], "reserved_memory", 0, "reserved_storage",
                                    0, "streams", usage.streams, "consumers", usage.consumers, "limits",
                                    limits, "api", api));
}

/* ---- one stream ---- */

enum { DETAILS_MAX = 100000 }; /* On the subjects of a page, as in NATS, and on the deleted sequences. */

const struct js_field js_stream_info_fields[] = {
    {"deleted_details", .type = JS_BOOLEAN},
    {"subjects_filter", .type = JS_STRING},
    {"offset", .type = JS_INTEGER},
    {0},
};

struct description {
    struct partition_query query;
    json_t *deleted;
};

static void close_description(void *state)
{
    struct description *d = state;
    json_decref(d->deleted);
}

static void add_subjects(json_t *info, const struct js_request *r, const struct partition_query *query)
{
    json_t *subjects = json_object();
    struct slice items = query->items;
    json_int_t offset = js_integer(r->body, "offset"), total = (json_int_t)query->count, listed = 0;
    uint64_t messages;
    for (const char *subject; (subject = stream_next_subject(&items, &messages)) != NULL; listed++) {
        json_t *name = value_of_text(subject);
        json_object_set_new_nocheck(subjects, json_string_value(name), json_integer((json_int_t)messages));
        json_decref(name);
    }
    if (listed > 0)
        json_object_set(json_object_get(info, "state"), "subjects", subjects);
    json_decref(subjects);
    /* Some clients add the limit to the offset, and a page of long subjects ends early. */
    json_object_update_new(info, json_pack("{s:I,s:I,s:I}", "total", total, "offset", offset, "limit",
                                           listed < total - offset ? listed : (json_int_t)DETAILS_MAX));
}

static void on_described(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    const struct description *d = r->state;
    if (js_request_failed(r, status, NULL))
        return;
    const struct topic_meta *stream = js_stream_require(r, ACL_DESCRIBE);
    if (stream == NULL)
        return;
    json_t *info = js_stream_info(&r->session, stream);
    js_stream_info_set_state(info, &query->state);
    if (strcmp(r->operation->name, "STREAM.CREATE") == 0)
        json_object_set_new(info, "did_create", json_true());
    if (strcmp(r->operation->name, "STREAM.INFO") == 0)
        json_object_update_new(info, json_pack("{s:i,s:i,s:i}", "total", 0, "offset", 0, "limit", 0));
    if (json_array_size(d->deleted) > 0)
        json_object_set(json_object_get(info, "state"), "deleted", d->deleted);
    if (js_string(r->body, "subjects_filter")[0] != '\0' && query->count > 0)
        add_subjects(info, r, query);
    js_request_respond(r, info);
}

static void describe(struct js_request *r, struct description *d)
{
    const char *filter = js_string(r->body, "subjects_filter");
    struct stream_request request =
        stream_request_of(filter[0] != '\0' ? STREAM_SUBJECTS : STREAM_STATE, filter);
    request.skip = (uint64_t)js_integer(r->body, "offset");
    request.limit = DETAILS_MAX;
    js_stream_query(r, &d->query, request, on_described);
}

static void on_deleted_listed(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    struct description *d = r->state;
    if (js_request_failed(r, status, NULL))
        return;
    d->deleted = json_array();
    for (size_t at = 0; at + sizeof(uint64_t) <= query->items.size; at += sizeof(uint64_t))
        json_array_append_new(d->deleted, json_integer((json_int_t)load_be64(query->items.data + at) + 1));
    describe(r, d);
}

void js_handle_stream_info(struct js_request *r)
{
    const char *filter = js_string(r->body, "subjects_filter");
    if (js_stream_require(r, filter[0] != '\0' ? ACL_READ : ACL_DESCRIBE) == NULL)
        return;
    struct description *d = js_request_state(r, sizeof *d, close_description);
    struct stream_request deleted = stream_request_of(STREAM_DELETED, NULL);
    deleted.limit = DETAILS_MAX;
    if (filter[0] != '\0' && !subject_pattern_is_valid(filter)) /* It matches no subject. */
        json_object_del(r->body, "subjects_filter");
    if (js_integer(r->body, "offset") < 0)
        js_request_fail(r, JS_BAD_REQUEST, "the offset is negative");
    else if (js_boolean(r->body, "deleted_details"))
        js_stream_query(r, &d->query, deleted, on_deleted_listed);
    else
        describe(r, d);
}

/* ---- lists ---- */

enum { NAMES_PER_PAGE = 1024, INFOS_PER_PAGE = 256, PAGE_BYTES_MAX = SUBJECT_MESSAGE_MAX_BYTES / 2 };

const struct js_field js_stream_list_fields[] = {
    {"offset", .type = JS_INTEGER}, {"subject", .type = JS_STRING}, {0}};

struct page {
    struct js_request *request;
    json_int_t offset, total;
    size_t limit, bytes;
    json_t *streams;
    bool has_infos;
    size_t pending;
    int status;
    struct partition_query queries[]; /* With `has_infos`, one for each of `streams`. */
};

static void close_page(void *state)
{
    struct page *page = state;
    json_decref(page->streams);
}

static void send_page(struct page *page)
{
    json_t *response =
        json_pack("{s:I,s:I,s:i,s:O}", "total", page->total, "offset", MIN(page->offset, page->total),
                  "limit", (int)page->limit, "streams", page->streams);
    js_request_respond(page->request, response);
}

static void on_listed(struct partition_query *query, int status)
{
    struct page *page = query->data;
    if (status == 0)
        js_stream_info_set_state(json_array_get(page->streams, (size_t)(query - page->queries)),
                                 &query->state);
    else if (status != ERR_UNKNOWN_TOPIC) /* A stream that was deleted meanwhile is listed as empty. */
        page->status = status;
    if (--page->pending == 0 && !js_request_failed(page->request, page->status, NULL))
        send_page(page);
}

static void add_info(struct page *page, const struct topic_meta *stream)
{
    json_t *info = js_stream_info(&page->request->session, stream);
    json_array_append_new(page->streams, info);
    page->bytes += json_dumpb(info, NULL, 0, JSON_COMPACT);
    if (page->bytes >= PAGE_BYTES_MAX)
        page->limit = json_array_size(page->streams);
    struct partition_query *query = &page->queries[page->pending++];
    *query = (struct partition_query){.data = page, .topic = stream->name};
    const struct stream_request request = stream_request_of(STREAM_STATE, NULL);
    partition_query_stream(&page->request->session, query, &request, on_listed);
}

static void add_to_page(void *data, const struct topic_meta *topic)
{
    struct page *page = data;
    const char *filter = js_string(page->request->body, "subject");
    struct subject_list subjects;
    if (!topic_captures(topic))
        return;
    subject_list_parse(&subjects, topic_setting(topic, TOPIC_SUBJECTS));
    if (filter[0] != '\0' && !subject_list_overlaps(&subjects, filter))
        return;
    if (page->total++ < page->offset || json_array_size(page->streams) == page->limit)
        return;
    if (page->has_infos)
        add_info(page, topic);
    else
        json_array_append_new(page->streams, json_string(topic->name));
}

static void list_streams(struct js_request *r, bool has_infos)
{
    const char *filter = js_string(r->body, "subject");
    if (js_integer(r->body, "offset") < 0 || (filter[0] != '\0' && !subject_pattern_is_valid(filter))) {
        js_request_fail(r, JS_BAD_REQUEST, "the offset is negative, or the subject is invalid");
        return;
    }
    size_t query_bytes = has_infos ? INFOS_PER_PAGE * sizeof(struct partition_query) : 0;
    struct page *page = js_request_state(r, sizeof *page + query_bytes, close_page);
    *page = (struct page){.request = r,
                          .offset = js_integer(r->body, "offset"),
                          .limit = has_infos ? INFOS_PER_PAGE : NAMES_PER_PAGE,
                          .streams = json_array(),
                          .has_infos = has_infos};
    view_each_topic(&r->session, add_to_page, page);
    if (page->pending == 0)
        send_page(page);
}

void js_handle_stream_names(struct js_request *r)
{
    list_streams(r, false);
}

void js_handle_stream_list(struct js_request *r)
{
    list_streams(r, true);
}

/* ---- single messages ---- */

const struct js_field js_message_get_fields[] = {
    {"seq", .type = JS_INTEGER},
    {"last_by_subj", .type = JS_STRING},
    {"next_by_subj", .type = JS_STRING},
    {0},
};

/* Returns NULL if `size` is 0. */
static json_t *base64_string(const unsigned char *data, size_t size)
{
    if (size == 0)
        return NULL;
    char *text = memory_alloc(BASE64_TEXT_SIZE(size));
    base64_encode(data, size, text);
    json_t *string = json_string_nocheck(text);
    free(text);
    return string;
}

static void respond_as_json(struct js_request *r, const struct record *record,
                            const struct subject_message *m)
{
    json_t *message = json_pack(
        "{s:o,s:I,s:o*,s:o*,s:o}", "subject", value_of_text(m->subject), "seq",
        (json_int_t)record->offset + 1, "hdrs", base64_string(m->data, m->headers_size), "data",
        base64_string(record->value, record->value_size), "time", js_exact_time(record_time_us(record)));
    js_request_respond(r, json_pack("{s:o}", "message", message));
}

static void respond_directly(struct js_request *r, const struct record *record,
                             const struct subject_message *m)
{
    char lines[TOPIC_NAME_MAX + SUBJECT_MAX + 160];
    json_t *time = js_exact_time(record_time_us(record));
    snprintf(lines, sizeof lines,
             "Nats-Stream: %s\r\nNats-Subject: %s\r\nNats-Sequence: %" PRId64 "\r\nNats-Time-Stamp: %s\r\n",
             r->stream, m->subject, record->offset + 1, json_string_value(time));
    json_decref(time);
    struct bytes out = {0};
    js_message_extend_headers(m, lines, &out);
    bytes_append(&out, record->value, record->value_size);
    js_request_respond_message(r, (struct subject_message){.data = out.data,
                                                           .headers_size = out.size - record->value_size,
                                                           .size = out.size});
    bytes_close(&out);
}

static bool is_direct(const struct js_request *r)
{
    return r->operation->response_type == NULL;
}

static void report_no_message(struct js_request *r)
{
    js_request_fail(r, JS_NO_MESSAGE, is_direct(r) ? "Message Not Found" : "no message found");
}

static void on_read(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    if (status == ERR_NOT_FOUND) {
        report_no_message(r);
        return;
    }
    if (js_request_failed(r, status, NULL))
        return;
    if (!session_may_output(&r->session, record_copy_size(&query->record))) {
        js_request_fail(r, JS_TOO_MANY_REQUESTS, "%s",
                        limit_message(r->session.service->env, LIMIT_OUTPUT_BYTES));
        return;
    }
    struct bytes buffer = {0};
    struct subject_message message = js_message_from_record(&query->record, r->stream, &buffer);
    if (is_direct(r))
        respond_directly(r, &query->record, &message);
    else
        respond_as_json(r, &query->record, &message);
    bytes_close(&buffer);
}

static void read_message(struct js_request *r, const char *last)
{
    int64_t sequence = js_integer(r->body, "seq");
    const char *next = js_string(r->body, "next_by_subj"), *filter = last[0] != '\0' ? last : next;
    if (sequence < 0) {
        js_request_fail(r, JS_INVALID_JSON, "invalid JSON: seq must not be negative");
    } else if (sequence == 0 && filter[0] == '\0') {
        js_request_fail(r, JS_BAD_REQUEST, is_direct(r) ? "Empty Request" : "bad request: no seq or subject");
    } else if (last[0] != '\0' && (sequence > 0 || next[0] != '\0')) {
        js_request_fail(r, JS_BAD_REQUEST,
                        is_direct(r) ? "Bad Request" : "bad request: last_by_subj must be alone");
    } else if (filter[0] != '\0' && !subject_pattern_is_valid(filter)) {
        report_no_message(r);
    } else {
        enum stream_action action = last[0] != '\0'   ? STREAM_LAST
                                    : next[0] != '\0' ? STREAM_NEXT
                                                      : STREAM_GET;
        struct stream_request request = stream_request_of(action, filter);
        request.offset = MAX(sequence - 1, 0);
        js_stream_query(r, new_query(r), request, on_read);
    }
}

void js_handle_message_get(struct js_request *r)
{
    if (js_stream_require(r, ACL_READ) != NULL)
        read_message(r, js_string(r->body, "last_by_subj"));
}

void js_handle_direct_get(struct js_request *r)
{
    const struct topic_meta *stream = js_stream_require(r, ACL_READ);
    char subject[SUBJECT_MAX + 1]; /* The tokens after the stream. */
    if (stream == NULL)
        return;
    snprintf(subject, sizeof subject, "%s%s%s", r->consumer, r->filter[0] != '\0' ? "." : "", r->filter);
    if (!topic_has_flag(stream, ATTRIBUTE_ALLOW_DIRECT))
        js_request_fail(r, JS_UNAVAILABLE, "the stream does not have allow_direct");
    else if (subject[0] != '\0' && json_object_size(r->body) > 0)
        js_request_fail(r, JS_BAD_REQUEST, "Bad Request");
    else
        read_message(r, subject[0] != '\0' ? subject : js_string(r->body, "last_by_subj"));
}
