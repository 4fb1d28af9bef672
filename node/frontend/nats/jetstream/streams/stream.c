#include "node/frontend/nats/jetstream/streams/stream.h"
#include "node/service/removal/stream_query.h"

#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/jetstream/streams/config.h"
#include "node/frontend/nats/jetstream/streams/consumer_names.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/error.h"
#include <inttypes.h>

const struct topic_meta *js_stream_require(struct js_request *r, enum acl_operation operation)
{
    const struct topic_meta *topic;
    if (view_topic_by_name(&r->session, operation, r->stream, strlen(r->stream), &topic) != 0) {
        js_request_fail(r, JS_DENIED, "user '%s' lacks the right to %s on topic '%s'", r->session.user,
                        acl_operation_name(operation), r->stream);
        return NULL;
    }
    const struct service *s = r->session.service;
    if (topic == NULL && view_awaits_definitions(s))
        js_request_failed(r, ERR_NOT_PRIMARY, view_write_rejection(s));
    else if (!js_request_failed(r, topic_captures(topic) ? 0 : ERR_UNKNOWN_TOPIC, NULL))
        return topic;
    return NULL;
}

static json_t *server_name(uint32_t node_id)
{
    return json_sprintf("flotilla-%" PRIu32, host_of_node(node_id));
}

static bool is_in_sync(const struct partition_view *view, uint32_t node_id)
{
    for (unsigned i = 0; i < view->in_sync_count; i++)
        if (view->in_sync[i] == node_id)
            return true;
    return false;
}

json_t *js_stream_cluster(const struct service *s, const struct topic_meta *stream)
{
    const struct partition_meta *partition = &stream->partitions[0];
    struct partition_view view;
    view_partition(s, partition, &view);
    uint32_t leader = view.leader_is_alive ? view.leader_id : 0;
    json_t *followers = json_array();
    for (unsigned i = 0; i < partition->replica_count; i++) {
        uint32_t id = partition->replicas[i];
        bool is_listed = nodes_share_host(id, leader);
        for (unsigned k = 0; k < i; k++) /* A replica may be moving between the cores of a host. */
            is_listed |= nodes_share_host(id, partition->replicas[k]);
        if (!is_listed)
            json_array_append_new(followers, json_pack("{s:o,s:b,s:b,s:i}", "name", server_name(id),
                                                       "current", is_in_sync(&view, id), "offline",
                                                       !view_node_is_alive(s, id), "active", 0));
    }
    return json_pack("{s:s,s:o*,s:o}", "name", "flotilla", "leader", leader != 0 ? server_name(leader) : NULL,
                     "replicas", followers);
}

static void count_consumer(void *count, const struct queue_meta *q)
{
    *(int *)count += js_consumer_name(q) != NULL;
}

int js_stream_consumer_count(const struct session *session, const struct topic_meta *stream)
{
    int count = 0;
    view_each_queue_of_topic(session, stream->id, count_consumer, &count);
    return count;
}

void js_stream_info_set_state(json_t *info, const struct stream_state *s)
{
    json_t *state = json_object_get(info, "state");
    json_object_set_new(state, "messages", json_integer((json_int_t)s->messages));
    json_object_set_new(state, "bytes", json_integer((json_int_t)s->bytes));
    json_object_set_new(state, "first_seq", json_integer(s->end_offset > 0 ? s->first_offset + 1 : 0));
    json_object_set_new(state, "first_ts", js_exact_time(s->first_time_us));
    json_object_set_new(state, "last_seq", json_integer(s->end_offset));
    json_object_set_new(state, "last_ts", js_exact_time(s->last_time_us));
    if (s->subjects > 0)
        json_object_set_new(state, "num_subjects", json_integer((json_int_t)s->subjects));
    if (s->deleted > 0)
        json_object_set_new(state, "num_deleted", json_integer((json_int_t)s->deleted));
}

void js_stream_query(struct js_request *r, struct partition_query *query, struct stream_request request,
                     partition_query_cb cb)
{
    *query = (struct partition_query){.data = r, .topic = r->stream};
    stream_query_start(&r->session, query, &request, cb);
}

json_t *js_stream_info(const struct session *session, const struct topic_meta *stream)
{
    struct service *s = session->service;
    const char *created = management_attribute(&stream->management, ATTRIBUTE_CREATED);
    json_t *info = json_pack("{s:o,s:o,s:{s:i},s:o,s:o}", "config", stream_config_to_json(s, stream),
                             "created", js_time(created != NULL ? strtoll(created, NULL, 10) : 0), "state",
                             "consumer_count", js_stream_consumer_count(session, stream), "cluster",
                             js_stream_cluster(s, stream), "ts", js_time(service_wall_ms(s)));
    js_stream_info_set_state(info, &(struct stream_state){.first_time_us = -1, .last_time_us = -1});
    return info;
}
