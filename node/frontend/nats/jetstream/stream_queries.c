/* Describes and lists streams, and reads single messages. */
#include "node/frontend/nats/jetstream/message.h"
#include "node/frontend/nats/jetstream/stream.h"
#include "node/frontend/nats/jetstream/stream_api.h"
#include "node/frontend/nats/jetstream/stream_config.h"
#include "node/service/subjects/captures.h"
#include "proto/error.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include <inttypes.h>

static struct partition_query *new_query(struct js_request *r)
{
    struct partition_query *query = js_request_state(r, sizeof *query, NULL);
    *query = (struct partition_query){.data = r, .topic = r->stream};
    return query;
}

/* ---- the account ---- */

struct usage {
    const struct session *session;
    int streams, consumers;
    json_int_t local_bytes;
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
        usage->local_bytes += (json_int_t)replica.size_bytes;
}

void js_handle_account_info(struct js_request *r)
{
    struct usage usage = {.session = &r->session};
    view_each_topic(&r->session, add_usage, &usage);
    json_t *limits =
        json_pack("{s:i,s:i,s:i,s:i,s:i,s:i,s:i,s:b}", "max_memory", 0, "max_storage", -1, "max_streams", -1,
                  "max_consumers", -1, "max_ack_pending", -1, "memory_max_stream_bytes", -1,
                  "storage_max_stream_bytes", -1, "max_bytes_required", false);
    json_t *api = json_pack("{s:I,s:I}", "total", (json_int_t)r->js->counters[JS_REQUESTS], "errors",
                            (json_int_t)r->js->counters[JS_REQUEST_ERRORS]);
    js_request_respond(r, json_pack("{s:i,s:I,s:i,s:i,s:o,s:o}", "memory", 0, "storage", usage.local_bytes,
                                    "streams", usage.streams, "consumers", usage.consumers, "limits", limits,
                                    "api", api));
}

/* ---- one stream ---- */

const struct js_field js_stream_info_fields[] = {
    {"deleted_details", .type = JS_BOOLEAN}, /* Single messages are never deleted, so that list is empty. */
    {"subjects_filter", .hint = "a stream has no index of subjects"},
    {0},
};

static void on_described(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    if (js_request_failed(r, status, NULL))
        return;
    const struct topic_meta *stream = js_stream_require(r, ACL_DESCRIBE);
    if (stream == NULL)
        return;
    json_t *info = js_stream_info(&r->session, stream);
    js_stream_info_set_state(info, &query->summary);
    js_request_respond(r, info);
}

void js_handle_stream_info(struct js_request *r)
{
    if (js_stream_require(r, ACL_DESCRIBE) != NULL)
        partition_query_describe(&r->session, new_query(r), on_described);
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
    json_t *response = json_pack("{s:I,s:I,s:i,s:O}", "total", page->total, "offset", page->offset, "limit",
                                 (int)page->limit, "streams", page->streams);
    js_request_respond(page->request, response);
}

static void on_listed(struct partition_query *query, int status)
{
    struct page *page = query->data;
    if (status == 0)
        js_stream_info_set_state(json_array_get(page->streams, (size_t)(query - page->queries)),
                                 &query->summary);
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
    partition_query_describe(&page->request->session, query, on_listed);
}

static void add_to_page(void *data, const struct topic_meta *topic)
{
    struct page *page = data;
    const char *filter = js_string(page->request->body, "subject");
    struct subject_list subjects;
    if (!topic_captures(topic))
        return;
    subject_list_parse(&subjects, topic_setting(topic, LABEL_SUBJECTS));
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

#define BY_SEQUENCE "get the message by its sequence"

const struct js_field js_message_get_fields[] = {
    {"seq", .type = JS_INTEGER},
    {"last_by_subj", .hint = BY_SEQUENCE},
    {"next_by_subj", .hint = BY_SEQUENCE},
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
    json_t *message =
        json_pack("{s:s,s:I,s:o*,s:o*,s:o}", "subject", m->subject, "seq", (json_int_t)record->offset + 1,
                  "hdrs", base64_string(m->data, m->headers_size), "data",
                  base64_string(record->value, record->value_size), "time", js_time(record->timestamp_ms));
    js_request_respond(r, json_pack("{s:o}", "message", message));
}

/* The server's headers come first, because clients read the first header of a name. */
static void respond_directly(struct js_request *r, const struct record *record,
                             const struct subject_message *m)
{
    char head[TOPIC_NAME_MAX + SUBJECT_MAX + 160];
    json_t *time = js_time(record->timestamp_ms);
    snprintf(head, sizeof head,
             JS_VERSION_LINE "Nats-Stream: %s\r\nNats-Subject: %s\r\nNats-Sequence: %" PRId64
                             "\r\nNats-Time-Stamp: %s\r\n%s",
             r->stream, m->subject, record->offset + 1, json_string_value(time),
             m->headers_size == 0 ? "\r\n" : "");
    json_decref(time);
    size_t skipped = m->headers_size > 0 ? strlen(JS_VERSION_LINE) : 0;
    struct bytes out = {0};
    bytes_append(&out, head, strlen(head));
    bytes_append(&out, m->data + skipped, m->size - skipped);
    js_request_respond_message(r, (struct subject_message){.data = out.data,
                                                           .headers_size = out.size - record->value_size,
                                                           .size = out.size});
    bytes_close(&out);
}

static void on_read(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    if (status == ERR_NOT_FOUND) {
        js_request_fail(r, JS_NO_MESSAGE, "no message found");
        return;
    }
    if (js_request_failed(r, status, NULL))
        return;
    struct bytes buffer = {0};
    struct subject_message message = js_message_from_record(&query->record, r->stream, &buffer);
    if (r->operation->response_type != NULL)
        respond_as_json(r, &query->record, &message);
    else
        respond_directly(r, &query->record, &message);
    bytes_close(&buffer);
}

static void read_message(struct js_request *r)
{
    int64_t sequence = js_integer(r->body, "seq");
    if (sequence > 0)
        partition_query_read(&r->session, new_query(r), sequence - 1, on_read);
    else
        js_request_fail(r, JS_BAD_REQUEST, "seq must be positive");
}

void js_handle_message_get(struct js_request *r)
{
    if (js_stream_require(r, ACL_READ) != NULL)
        read_message(r);
}

void js_handle_direct_get(struct js_request *r)
{
    const struct topic_meta *stream = js_stream_require(r, ACL_READ);
    if (stream == NULL)
        return;
    if (!topic_has_flag(stream, LABEL_ALLOW_DIRECT))
        js_request_fail(r, JS_BAD_REQUEST, "the stream does not have allow_direct");
    else if (r->consumer[0] != '\0') /* The tokens after the stream are a subject. */
        js_request_fail(r, JS_BAD_REQUEST, "last_by_subj is not supported; " BY_SEQUENCE);
    else
        read_message(r);
}
