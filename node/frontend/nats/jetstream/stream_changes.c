/* Creates, updates, deletes and purges streams. */
#include "node/frontend/nats/jetstream/stream.h"
#include "node/frontend/nats/jetstream/stream_api.h"
#include "node/frontend/nats/jetstream/stream_config.h"
#include "node/service/admin/admin.h"
#include "node/service/subjects/captures.h"
#include "proto/error.h"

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
static struct change *parse_change(struct js_request *r)
{
    struct change *change = js_request_state(r, sizeof *change, close_change);
    struct js_error error;
    change->req.data = r;
    if (stream_config_parse(&change->config, r->stream, r->body, &error))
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
    else if (!js_request_failed(r, status, req->message))
        js_handle_stream_info(r);
}

/* Creates the topic if `topic` is NULL, and otherwise alters it. */
static void submit_change(struct js_request *r, struct change *change, const struct topic_meta *topic)
{
    struct stream_config *config = &change->config;
    struct js_error error;
    if (topic != NULL && !stream_config_check_change(config, topic, &error)) {
        js_request_reject(r, &error);
        return;
    }
    stream_config_complete(config, topic, env_wall_ms(r->session.service->env));
    change->spec =
        (struct topic_spec){.name = r->stream, .config = config->settings, .config_count = config->count};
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
    struct change *change = parse_change(r);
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
    struct change *change = parse_change(r);
    const struct topic_meta *stream = change != NULL ? js_stream_require(r, ACL_DESCRIBE) : NULL;
    if (stream != NULL)
        submit_change(r, change, stream);
}

/* ---- delete ---- */

static void on_deleted(struct admin_req *req, int status)
{
    if (!js_request_failed(req->data, status, req->message))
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

/* ---- purge ---- */

const struct js_field js_stream_purge_fields[] = {
    {"seq", .type = JS_INTEGER},
    {"keep", .type = JS_INTEGER},
    {"filter", .accepted = ">", .hint = "a purge removes the oldest messages of all subjects"},
    {0},
};

struct purge {
    struct partition_query query;
    json_int_t count;
};

static void on_purged(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    const struct purge *purge = r->state;
    if (!js_request_failed(r, status, NULL))
        js_request_respond(r, json_pack("{s:b,s:I}", "success", true, "purged", purge->count));
}

static void on_purge_range(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    struct purge *purge = r->state;
    if (js_request_failed(r, status, NULL))
        return;
    int64_t sequence = js_integer(r->body, "seq"), end = query->summary.end_offset;
    int64_t new_start = sequence > 0 && sequence <= end ? sequence - 1 : end - js_integer(r->body, "keep");
    if (new_start <= query->summary.start_offset) {
        on_purged(query, 0);
        return;
    }
    purge->count = new_start - query->summary.start_offset;
    partition_query_delete(&r->session, query, new_start, on_purged);
}

void js_handle_stream_purge(struct js_request *r)
{
    const struct topic_meta *stream = js_stream_require(r, ACL_DELETE);
    if (stream == NULL)
        return;
    int64_t sequence = js_integer(r->body, "seq"), keep = js_integer(r->body, "keep");
    if (sequence < 0 || keep < 0 || (sequence > 0 && keep > 0)) {
        js_request_fail(r, JS_BAD_REQUEST, "a purge may have either a positive seq or a positive keep");
    } else if (topic_has_flag(stream, LABEL_DENY_PURGE)) {
        js_request_fail(r, JS_PURGE_FAILED, "stream purge not permitted");
    } else {
        struct purge *purge = js_request_state(r, sizeof *purge, NULL);
        purge->query = (struct partition_query){.data = r, .topic = r->stream};
        partition_query_describe(&r->session, &purge->query, on_purge_range);
    }
}
