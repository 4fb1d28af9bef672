/* Handles METADATA, which returns the nodes and the partitions and leaders of topics. */
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/node_info.h"
#include "node/service/discovery/auto_create.h"
#include "proto/error.h"
#include <stdlib.h>
#include <string.h>

/* The state for building a response in the request's arena. `full` is set when the arena or `partitions_left`
 * is exhausted. */
struct metadata_builder {
    struct request *request;
    Flotilla__TopicInfo **topics;
    size_t count, capacity;
    size_t partitions_left; /* Number of partitions that still fit. A missing topic counts as one. */
    bool full;
    /* True if a topic has an error. The error can clear without a change of the view version, so the client
     * must not cache the response. */
    bool has_topic_error;
};

static Flotilla__PartitionInfo *partition_info(struct request *r, const struct partition_meta *p)
{
    Flotilla__PartitionInfo *info = request_array(r, 1, sizeof(*info));
    uint32_t *replicas = request_array(r, p->replica_count, sizeof(*replicas));
    if (info == NULL || replicas == NULL)
        return NULL;
    flotilla__partition_info__init(info);
    info->index = p->index;
    info->group_id = p->raft_group_id;
    info->leader_id = view_leader(r->server->service, p, &info->leader_epoch);
    memcpy(replicas, p->replicas, p->replica_count * sizeof(*replicas));
    info->replicas = replicas;
    info->n_replicas = p->replica_count;
    info->removing_count = partition_removing(p).count;
    return info;
}

static bool fill_partitions(struct request *r, Flotilla__TopicInfo *info, const struct topic_meta *topic)
{
    info->partitions = request_array(r, topic->partition_count, sizeof(info->partitions[0]));
    if (info->partitions == NULL)
        return false;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        info->partitions[i] = partition_info(r, &topic->partitions[i]);
        if (info->partitions[i] == NULL)
            return false;
    }
    info->n_partitions = topic->partition_count;
    return true;
}

static Flotilla__TopicInfo *add_topic(struct metadata_builder *a, const char *name, int error,
                                      const char *message)
{
    struct request *r = a->request;
    Flotilla__TopicInfo *info = request_array(r, 1, sizeof(*info));
    Flotilla__Status *status = request_array(r, 1, sizeof(*status));
    char *copy = arena_strndup(&r->arena, name, strlen(name));
    if (info == NULL || status == NULL || copy == NULL || a->count == a->capacity) {
        a->full = true;
        return NULL;
    }
    a->has_topic_error |= error != 0;
    *status = status_make(error, message);
    flotilla__topic_info__init(info);
    info->status = status;
    info->name = copy;
    a->topics[a->count++] = info;
    return info;
}

static bool reserve_partitions(struct metadata_builder *a, size_t partitions)
{
    if (partitions > a->partitions_left)
        a->full = true;
    else
        a->partitions_left -= partitions;
    return !a->full;
}

static void add_known_topic(void *data, const struct topic_meta *topic)
{
    struct metadata_builder *a = data;
    Flotilla__TopicInfo *info =
        reserve_partitions(a, topic->partition_count) ? add_topic(a, topic->name, 0, NULL) : NULL;
    if (info == NULL)
        return;
    info->id.data = (uint8_t *)(uintptr_t)topic->id;
    info->id.len = TOPIC_ID_SIZE;
    info->internal = topic->internal;
    a->full = !fill_partitions(a->request, info, topic);
}

static void add_missing_topic(struct metadata_builder *a, const char *name, int error)
{
    const struct auto_create_req *creation = error != ERR_TOPIC_DENIED ? a->request->state : NULL;
    int creation_error = creation != NULL ? auto_create_error(creation, name, strlen(name)) : 0;
    if (creation_error != 0)
        error = creation_error;
    const char *reason = creation != NULL ? auto_create_reason(creation, name, error) : NULL;
    if (error == ERR_NOT_PRIMARY)
        reason = view_write_rejection(request_session(a->request)->service);
    add_topic(a, name, error, reason);
}

static void add_topics(struct metadata_builder *a, const Flotilla__MetadataRequest *m)
{
    const struct session *session = request_session(a->request);
    a->capacity = m->all_topics ? view_max_topics(session->service) : m->n_topics;
    a->topics = request_array(a->request, a->capacity, sizeof(a->topics[0]));
    a->full = a->topics == NULL;
    if (m->all_topics) {
        view_each_routable_topic(session, add_known_topic, a);
        return;
    }
    for (size_t i = 0; i < m->n_topics && !a->full; i++) {
        const struct topic_meta *topic;
        int error = view_find_routable_topic(session, m->topics[i], &topic);
        if (error == 0)
            add_known_topic(a, topic);
        else if (reserve_partitions(a, 1))
            add_missing_topic(a, m->topics[i], error);
    }
}

static void respond(struct request *r)
{
    const Flotilla__MetadataRequest *m = (const Flotilla__MetadataRequest *)r->message;
    const struct service *s = r->server->service;
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__MetadataResponse response = FLOTILLA__METADATA_RESPONSE__INIT;
    response.status = &status;
    response.version = view_metadata_version(s);
    response.view = view_version(s);
    response.may_be_stale = view_missing_error(s, 0) != 0;
    response.unchanged = m->known_view == response.view;
    if (response.unchanged) {
        request_respond_to_read(r, &response.base);
        return;
    }

    struct metadata_builder a = {.request = r, .partitions_left = view_max_partitions_per_response(s)};
    struct node_infos nodes;
    add_topics(&a, m);
    if (a.full || !node_infos_build(r, &nodes)) {
        request_fail(r, ERR_TOO_LARGE, "the response is too large; request fewer topics at a time");
        return;
    }
    response.nodes = nodes.infos;
    response.n_nodes = nodes.count;
    response.cluster_id = (char *)(uintptr_t)s->config->cluster_id;
    response.lineage = view_lineage(s);
    response.founding_id = view_founding_id(s);
    response.controller_id = view_controller(s);
    if (a.has_topic_error)
        response.view = 0;
    response.n_topics = a.count;
    response.topics = a.topics;
    request_respond_to_read(r, &response.base);
}

static void on_topics_created(struct auto_create_req *creation)
{
    struct request *r = creation->data;
    int error = request_check_output(r);
    if (error != 0)
        request_fail(r, error, NULL);
    else
        respond(r);
}

/* Starts the automatic creation of missing topics. Returns false if no topic needs to be created. */
static bool create_missing_topics(struct request *r, const Flotilla__MetadataRequest *m)
{
    struct auto_create_req *creation = request_state(r, sizeof(*creation));
    creation->data = r;
    auto_create_init(creation, request_session(r), &r->arena, m->create_missing);
    for (size_t i = 0; i < m->n_topics; i++)
        if (m->create_missing || admin_must_create_events_topic(r->server->service, m->topics[i]))
            auto_create_add(creation, m->topics[i], strlen(m->topics[i]));
    return auto_create_start(creation, on_topics_created);
}

void native_metadata(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__MetadataRequest *m = (const Flotilla__MetadataRequest *)message;
    if (m->all_topics && view_missing_error(r->server->service, 0) != 0) {
        request_fail(
            r, ERR_LEADER_NOT_AVAILABLE,
            "the list of topics may be incomplete without a controller: is a majority of the nodes up?");
        return;
    }
    if (m->all_topics || !create_missing_topics(r, m))
        respond(r);
}
