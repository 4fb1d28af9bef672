/* Creates, updates, deletes and purges streams, and deletes messages. */
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/jetstream/streams/config.h"
#include "node/frontend/nats/jetstream/streams/handlers.h"
#include "node/frontend/nats/jetstream/streams/stream.h"
#include "node/service/admin/admin.h"
#include "proto/error.h"
#include <inttypes.h>

/* ---- create and update ---- */

struct change {
    struct admin_req req;
    struct stream_config config;
    struct topic_spec spec;
};

static void close_change(void *state)
{
    struct change *change = state;
    stream_config_close(&change->config);
}

/* Returns NULL after it has ended the request. */
static struct change *parse_change(struct js_request *r, bool is_update)
{
    struct change *change = js_request_state(r, sizeof *change, close_change);
    struct js_error error;
    change->req.data = r;
    if (stream_config_parse(&change->config, r->stream, r->body, is_update, &error))
        return change;
    js_request_reject(r, &error);
    return NULL;
}

static void on_changed(struct admin_req *req, int status)
{
    struct js_request *r = req->data;
    if (status == ERR_TOPIC_EXISTS && r->client != NULL)
        js_request_restart(r);
    else if (status == ERR_IN_USE)
        js_request_fail(r, JS_SUBJECTS_OVERLAP, "subjects overlap with an existing stream");
    else if (!js_request_failed(r, status, req->error->message))
        js_handle_stream_info(r);
}

/* Creates the topic if `topic` is NULL, and otherwise alters it. */
static void submit_change(struct js_request *r, struct change *change, const struct topic_meta *topic)
{
    struct stream_config *config = &change->config;
    struct js_error error;
    if (topic != NULL && !stream_config_check_change(config, &r->session, topic, &error)) {
        js_request_reject(r, &error);
        return;
    }
    stream_config_complete(config, topic, service_wall_ms(r->session.service));
    change->spec = stream_config_spec(config, r->stream);
    if (topic != NULL) {
        admin_alter_topic(&r->session, &change->req, &change->spec, on_changed);
        return;
    }
    change->spec.partitions = 1;
    change->spec.replicas = config->replicas;
    admin_create_topic(&r->session, &change->req, &change->spec, on_changed);
}

void js_handle_stream_create(struct js_request *r)
{
    struct change *change = parse_change(r, false);
    if (change == NULL)
        return;
    const struct topic_meta *topic;
    int status = view_topic_by_name(&r->session, ACL_DESCRIBE, r->stream, strlen(r->stream), &topic);
    if (js_request_failed(r, status, "creating a stream needs the right to describe its topic"))
        return;
    if (!topic_captures(topic))
        submit_change(r, change, topic);
    else if (stream_config_equals(&change->config, r->session.service, topic))
        js_handle_stream_info(r);
    else
        js_request_fail(r, JS_STREAM_EXISTS, "stream name already in use with a different configuration");
}

void js_handle_stream_update(struct js_request *r)
{
    struct change *change = parse_change(r, true);
    const struct topic_meta *stream = change != NULL ? js_stream_require(r, ACL_DESCRIBE) : NULL;
    if (stream != NULL)
        submit_change(r, change, stream);
}

/* ---- delete ---- */

static void on_deleted(struct admin_req *req, int status)
{
    if (!js_request_failed(req->data, status, req->error->message))
        js_request_respond(req->data, json_pack("{s:b}", "success", true));
}

void js_handle_stream_delete(struct js_request *r)
{
    if (js_stream_require(r, ACL_DELETE) == NULL)
        return;
    struct admin_req *req = js_request_state(r, sizeof *req, NULL);
    req->data = r;
    admin_delete_topic(&r->session, req, r->stream, on_deleted);
}

/* ---- removing messages ---- */

/* Returns false after it has ended the request. `denial` is the attribute that forbids it. */
static bool may_remove(struct js_request *r, const char *denial, enum js_error_code code, const char *text)
{
    const struct topic_meta *stream = js_stream_require(r, ACL_DELETE);
    if (stream == NULL)
        return false;
    if (js_integer(r->body, "seq") < 0 || js_integer(r->body, "keep") < 0)
        js_request_fail(r, JS_INVALID_JSON, "invalid JSON: a number is negative");
    else if (js_integer(r->body, "seq") > 0 && js_integer(r->body, "keep") > 0)
        js_request_fail(r, JS_BAD_REQUEST, "bad request: a purge may have either seq or keep");
    else if (stream->config.is_sealed)
        js_request_fail(r, JS_STREAM_SEALED, "invalid operation on sealed stream");
    else if (topic_has_flag(stream, denial))
        js_request_fail(r, code, "%s", text);
    else
        return true;
    return false;
}

const struct js_field js_stream_purge_fields[] = {
    {"seq", .type = JS_INTEGER}, {"keep", .type = JS_INTEGER}, {"filter", .type = JS_STRING}, {0}};

static void on_purged(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    if (!js_request_failed(r, status, NULL))
        js_request_respond(r, json_pack("{s:b,s:I}", "success", true, "purged", (json_int_t)query->count));
}

void js_handle_stream_purge(struct js_request *r)
{
    if (!may_remove(r, ATTRIBUTE_DENY_PURGE, JS_PURGE_FAILED, "stream purge not permitted"))
        return;
    const char *filter = js_string(r->body, "filter");
    struct stream_request request = stream_request_of(STREAM_PURGE, filter);
    if (js_integer(r->body, "seq") > 0)
        request.end_offset = js_integer(r->body, "seq") - 1;
    request.keep = (uint64_t)js_integer(r->body, "keep");
    if (filter[0] != '\0' && !subject_pattern_is_valid(filter))
        on_purged(&(struct partition_query){.data = r}, 0);
    else
        js_stream_query(r, js_request_state(r, sizeof(struct partition_query), NULL), request, on_purged);
}

const struct js_field js_message_delete_fields[] = {
    {"seq", .type = JS_INTEGER}, {"no_erase", .type = JS_BOOLEAN}, {0}};

/* The memory store of NATS has one error for all missing messages. */
static bool is_memory_stream(const struct js_request *r)
{
    const struct topic_meta *stream = view_visible_topic(&r->session, r->stream, strlen(r->stream));
    return stream != NULL && stream->config.counts_as_memory;
}

static void on_message_deleted(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    int64_t sequence = js_integer(r->body, "seq");
    if (status == ERR_NOT_FOUND || (status == ERR_OFFSET_OUT_OF_RANGE && is_memory_stream(r)))
        js_request_fail(r, JS_SEQUENCE_NOT_FOUND, "sequence %" PRId64 " not found", sequence);
    else if (status == ERR_OFFSET_OUT_OF_RANGE)
        js_request_fail(r, JS_DELETE_FAILED,
                        sequence > query->state.end_offset ? "stream store EOF" : "no message found");
    else if (!js_request_failed(r, status, NULL))
        js_request_respond(r, json_pack("{s:b}", "success", true));
}

void js_handle_message_delete(struct js_request *r)
{
    if (json_object_size(r->body) == 0) {
        js_request_fail(r, JS_BAD_REQUEST, "bad request: no seq");
    } else if (may_remove(r, ATTRIBUTE_DENY_DELETE, JS_DELETE_FAILED, "message delete not permitted")) {
        struct stream_request request = stream_request_of(STREAM_DELETE, NULL);
        request.offset = js_integer(r->body, "seq") - 1;
        request.erases = !js_boolean(r->body, "no_erase");
        js_stream_query(r, js_request_state(r, sizeof(struct partition_query), NULL), request,
                        on_message_deleted);
    }
}
