/* Handles Metadata, which returns the brokers and the partitions and leaders of topics. Missing topics are
 * first created or looked up at the controller (service/discovery/auto_create.h), and then the request waits
 * for pending elections (service/discovery/discovery.h). */
#include "node/frontend/kafka/connection/kafka_connection.h"
#include "node/frontend/kafka/metadata/cluster_view.h"
#include "node/frontend/kafka/metadata/duplicate_names.h"
#include "node/frontend/kafka/metadata/handlers.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "node/service/discovery/discovery.h"
#include "proto/error.h"
#include <string.h>

struct metadata_call {
    struct request *request;
    struct auto_create_req creation;
    struct discovery discovery;
    bool full;         /* True once the arena's limit is reached. */
    bool lacks_leader; /* The response has a partition without a leader, or a topic that may exist. */
    bool has_leader;
};

/* ---- nodes ---- */

struct brokers {
    struct metadata_call *call;
    struct kafka_metadata_response *response;
};

static void add_broker(void *data, const Flotilla__NodeRecord *node)
{
    struct brokers *b = data;
    struct request *r = b->call->request;
    if (!kafka_lists_node(r, node->id))
        return;
    struct kafka_metadata_response_broker *broker = &b->response->brokers.items[b->response->brokers.count++];
    broker->node_id = (int32_t)node->id;
    KAFKA_DESCRIBE_BROKER(r, broker, node);
}

static bool fill_brokers(struct metadata_call *call, struct kafka_metadata_response *response)
{
    struct request *r = call->request;
    struct brokers b = {call, response};
    response->brokers.items =
        KAFKA_NEW(&r->arena, metadata_response_broker, view_max_nodes(r->server->service));
    if (response->brokers.items == NULL)
        return false;
    view_each_node(r->server->service, add_broker, &b);
    refresh_note_listing(kafka_connection_of(r->connection));
    response->controller_id = kafka_controller_id(r);
    response->cluster_id = kafka_string_of(r->server->config->cluster_id);
    return true;
}

/* ---- topics ---- */

static bool fill_partition(struct metadata_call *call, const struct partition_meta *meta,
                           struct kafka_metadata_response_partition *p)
{
    struct kafka_partition_view view;
    if (!kafka_partition_view(call->request, meta, &view))
        return false;
    KAFKA_FILL_PARTITION(p, meta, &view);
    call->lacks_leader |= view.leader_id < 0;
    call->has_leader |= view.leader_id >= 0;
    return true;
}

static void fill_topic(struct metadata_call *call, const struct topic_meta *topic,
                       struct kafka_metadata_response_topic *t)
{
    t->name = kafka_string_of(topic->name);
    t->topic_id = kafka_topic_uuid(topic);
    t->is_internal = topic->internal;
    t->partitions.items =
        KAFKA_NEW(&call->request->arena, metadata_response_partition, topic->partition_count);
    if (t->partitions.items == NULL) {
        call->full = true;
        return;
    }
    t->partitions.count = (int32_t)topic->partition_count;
    for (uint32_t i = 0; i < topic->partition_count && !call->full; i++)
        call->full = !fill_partition(call, &topic->partitions[i], &t->partitions.items[i]);
}

struct topics {
    struct metadata_call *call;
    struct kafka_metadata_response *response;
};

static void add_topic(void *data, const struct topic_meta *topic)
{
    struct topics *t = data;
    if (!t->call->full)
        fill_topic(t->call, topic, &t->response->topics.items[t->response->topics.count++]);
}

static int16_t missing_error(struct metadata_call *call, struct kafka_string name)
{
    int error = name.size > 0 ? auto_create_error(&call->creation, name.data, (size_t)name.size) : 0;
    /* The cluster has no room for the topic. librdkafka ignores these codes here, and would hold the records
     * until they time out. */
    if (error == ERR_INVALID_PARTITIONS || error == ERR_TOO_LARGE)
        return KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    if (error == ERR_NOT_PRIMARY)
        return KAFKA_ERR_LEADER_NOT_AVAILABLE;
    return error != 0 ? kafka_error_from(error) : kafka_missing_topic(call->request, name);
}

static void fill_requested_topic(struct metadata_call *call,
                                 const struct kafka_metadata_request_topic *requested,
                                 struct kafka_metadata_response_topic *t)
{
    bool by_id = !kafka_uuid_is_zero(requested->topic_id);
    const struct topic_meta *topic;
    int16_t denial = by_id ? kafka_topic_by_id(call->request, ACL_DESCRIBE, requested->topic_id, &topic)
                           : kafka_topic_by_name(call->request, ACL_DESCRIBE, requested->name, &topic);
    if (topic != NULL) {
        fill_topic(call, topic, t);
        return;
    }
    t->name = by_id ? kafka_string_null() : requested->name;
    t->topic_id = requested->topic_id;
    if (denial != KAFKA_ERR_NONE)
        t->error_code = denial;
    else
        t->error_code =
            by_id ? kafka_unknown_topic_id(call->request->server) : missing_error(call, requested->name);
    call->lacks_leader |= denial == KAFKA_ERR_NONE;
}

static bool wants_all(const struct request *r, const struct kafka_metadata_request *m)
{
    return r->version == 0 ? m->topics.count <= 0 : m->topics.count < 0;
}

static struct kafka_string id_or_name(const void *topics, size_t index)
{
    const struct kafka_metadata_request_topic *requested =
        (const struct kafka_metadata_request_topic *)topics + index;
    if (kafka_uuid_is_zero(requested->topic_id))
        return requested->name;
    return (struct kafka_string){(const char *)requested->topic_id.bytes, sizeof(requested->topic_id.bytes)};
}

static void fill_topics(struct metadata_call *call, struct kafka_metadata_response *response)
{
    struct request *r = call->request;
    const struct kafka_metadata_request *m = r->message;
    size_t count = wants_all(r, m) ? view_max_topics(r->server->service) : (size_t)m->topics.count;
    response->topics.items = KAFKA_NEW(&r->arena, metadata_response_topic, count);
    if (response->topics.items == NULL) {
        call->full = true;
        return;
    }
    if (wants_all(r, m)) {
        struct topics t = {call, response};
        view_each_topic(request_session(r), add_topic, &t);
        return;
    }
    const enum repeat *repeats = repeats_find(&r->arena, m->topics.items, count, id_or_name);
    call->full = repeats == NULL;
    for (size_t i = 0; i < count && !call->full; i++)
        if (repeats[i] != REPEAT_LATER)
            fill_requested_topic(call, &m->topics.items[i],
                                 &response->topics.items[response->topics.count++]);
}

/* ---- the request ---- */

static void fill_authorized_operations(struct request *r, struct kafka_metadata_response *response)
{
    const struct kafka_metadata_request *m = r->message;
    if (m->include_cluster_authorized_operations)
        response->cluster_authorized_operations = kafka_cluster_operations(r);
    for (int32_t i = 0; m->include_topic_authorized_operations && i < response->topics.count; i++) {
        struct kafka_metadata_response_topic *t = &response->topics.items[i];
        if (t->error_code != KAFKA_ERR_UNKNOWN_TOPIC_ID &&
            t->error_code != KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED)
            t->topic_authorized_operations = kafka_topic_operations(r, t->name);
    }
}

static void respond(struct request *r)
{
    struct metadata_call *call = r->state;
    struct kafka_metadata_response response = kafka_metadata_response_default;
    if (r->connection == NULL) {
        kafka_finish_silently(r);
        return;
    }
    if (fill_brokers(call, &response))
        fill_topics(call, &response);
    else
        call->full = true;
    fill_authorized_operations(r, &response);
    /* A partition with one replica works on an isolated node, and its clients must stay. */
    if (call->lacks_leader && !call->has_leader)
        kafka_end_if_isolated(r);
    if (call->full)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, &response);
}

static void on_leaders_known(struct discovery *discovery)
{
    struct request *r = discovery->data;
    r->cancel = NULL;
    respond(r);
}

static void cancel_discovery(struct request *r)
{
    struct metadata_call *call = r->state;
    discovery_stop(&call->discovery);
    respond(r);
}

static void await_leaders(struct metadata_call *call)
{
    struct request *r = call->request;
    const struct kafka_metadata_request *m = r->message;
    size_t count =
        m->topics.count > 0 && m->topics.count <= DISCOVERY_NAMES_MAX ? (size_t)m->topics.count : 0;
    struct topic_ref *topics = arena_alloc(&r->arena, count * sizeof(*topics));
    if (topics == NULL || r->connection == NULL) {
        respond(r);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const struct kafka_metadata_request_topic *requested = &m->topics.items[i];
        bool by_id = !kafka_uuid_is_zero(requested->topic_id);
        topics[i] = by_id ? (struct topic_ref){.id = requested->topic_id.bytes}
                          : (struct topic_ref){.name = kafka_request_text(r, requested->name)};
    }
    r->cancel = cancel_discovery;
    call->discovery.data = r;
    discovery_await_leaders(request_session(r), &call->discovery, topics, count, &call->creation,
                            on_leaders_known);
}

static void on_topics_created(struct auto_create_req *creation)
{
    await_leaders(creation->data);
}

void kafka_metadata(struct request *r)
{
    const struct kafka_metadata_request *m = r->message;
    if (wants_all(r, m) && view_has_failed(r->server->service)) {
        kafka_reject_all_topics(r);
        return;
    }
    struct metadata_call *call = request_state(r, sizeof(*call));
    call->request = r;
    call->creation.data = call;
    auto_create_init(&call->creation, request_session(r), &r->arena, m->allow_auto_topic_creation);
    call->creation.partitions = view_num_partitions(r->server->service);
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_metadata_request_topic *requested = &m->topics.items[i];
        if (kafka_uuid_is_zero(requested->topic_id) && requested->name.size > 0)
            auto_create_add(&call->creation, requested->name.data, (size_t)requested->name.size);
    }
    if (!auto_create_start(&call->creation, on_topics_created))
        await_leaders(call);
}
