/* Handles AlterPartitionReassignments, which starts and cancels moves, and ListPartitionReassignments. The
 * list has every move of a topic that clients can see, including those that the cluster started by itself. */
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/frontend/kafka/admin/handlers.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "proto/error.h"
#include <string.h>

/* Both APIs need rights only on the cluster, not on the topic. */
static const struct topic_meta *find_topic(struct request *r, const struct metadata *metadata,
                                           struct kafka_string name)
{
    const char *text = kafka_request_text(r, name);
    return text != NULL ? metadata_topic(metadata, text) : NULL;
}

/* ---- AlterPartitionReassignments ---- */

/* `changes` has one entry per partition of the request, in the same order. */
struct alteration {
    struct admin_req req;
    struct partition_changes changes;
};

static void respond_altered(struct request *r, struct kafka_alter_reassignments_response *response,
                            int status, const char *message)
{
    const struct kafka_alter_reassignments_request *m = r->message;
    response->allow_replication_factor_change = m->allow_replication_factor_change;
    response->error_code = admin_error_from(status);
    response->error_message = kafka_string_of(status == 0          ? NULL
                                              : message[0] != '\0' ? message
                                                                   : error_text(status));
    kafka_respond(r, response);
}

static void fail(struct request *r, int status, const char *message)
{
    struct kafka_alter_reassignments_response response = kafka_alter_reassignments_response_default;
    respond_altered(r, &response, status, message);
}

static bool fill_results(struct request *r, const struct kafka_alter_reassignments_request_topic *requested,
                         const struct partition_change *changes,
                         struct kafka_alter_reassignments_response_topic *t)
{
    t->name = requested->name;
    t->partitions.count = requested->partitions.count;
    t->partitions.items =
        KAFKA_NEW(&r->arena, alter_reassignments_response_partition, (size_t)t->partitions.count);
    for (int32_t i = 0; t->partitions.items != NULL && i < t->partitions.count; i++)
        t->partitions.items[i] = (struct kafka_alter_reassignments_response_partition){
            .partition_index = requested->partitions.items[i].partition_index,
            .error_code = admin_assignment_error_from(changes[i].status),
            .error_message = kafka_string_of(changes[i].status != 0 ? changes[i].message : NULL)};
    return t->partitions.items != NULL;
}

static void on_altered(struct admin_req *req, int status)
{
    struct request *r = req->data;
    if (status != 0) {
        fail(r, status, req->error->message);
        return;
    }
    const struct kafka_alter_reassignments_request *m = r->message;
    const struct partition_change *changes = ((const struct alteration *)r->state)->changes.items;
    struct kafka_alter_reassignments_response response = kafka_alter_reassignments_response_default;
    response.responses.count = m->topics.count;
    response.responses.items =
        KAFKA_NEW(&r->arena, alter_reassignments_response_topic, (size_t)m->topics.count);
    bool fits = response.responses.items != NULL;
    for (int32_t i = 0; i < m->topics.count && fits; changes += m->topics.items[i++].partitions.count)
        fits = fill_results(r, &m->topics.items[i], changes, &response.responses.items[i]);
    if (fits)
        respond_altered(r, &response, 0, "");
    else
        kafka_reject_too_large(r);
}

/* A missing topic gets an id of zeros, which the controller reports as unknown. Returns an error if this node
 * cannot be sure that the topic does not exist. */
static int add_changes(struct request *r, const struct metadata *metadata,
                       const struct kafka_alter_reassignments_request_topic *requested,
                       struct partition_changes *changes)
{
    const struct topic_meta *topic = find_topic(r, metadata, requested->name);
    for (int32_t i = 0; i < requested->partitions.count; i++) {
        const struct kafka_alter_reassignments_request_partition *p = &requested->partitions.items[i];
        struct partition_change *change = &changes->items[changes->count++];
        *change =
            (struct partition_change){.partition = (uint32_t)p->partition_index,
                                      .action = p->replicas.count < 0 ? PARTITION_CANCEL : PARTITION_REASSIGN,
                                      .target = admin_replica_list(p->replicas.items, p->replicas.count)};
        if (topic != NULL)
            memcpy(change->topic_id, topic->id, TOPIC_ID_SIZE);
    }
    return topic != NULL ? 0 : view_missing_error(r->server->service, 0);
}

void kafka_alter_reassignments(struct request *r)
{
    const struct kafka_alter_reassignments_request *m = r->message;
    const struct metadata *metadata;
    int status = view_whole_cluster(request_session(r), ACL_OPERATE, &metadata);
    size_t count = 0;
    for (int32_t i = 0; i < m->topics.count; i++)
        count += (size_t)m->topics.items[i].partitions.count;
    if (status != 0 || count > PARTITION_CHANGES_MAX) {
        fail(r, status != 0 ? status : ERR_TOO_LARGE,
             status != 0 ? "" : "a request may list 10,000 partitions");
        return;
    }
    struct alteration *a = request_state(r, sizeof(*a));
    a->changes =
        (struct partition_changes){.items = arena_alloc(&r->arena, count * sizeof(*a->changes.items)),
                                   .keep_replication_factor = !m->allow_replication_factor_change};
    if (a->changes.items == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (int32_t i = 0; i < m->topics.count && status == 0; i++)
        status = add_changes(r, metadata, &m->topics.items[i], &a->changes);
    a->req.data = r;
    a->req.timeout_ms = m->timeout_ms > 0 ? (uint64_t)m->timeout_ms : 0;
    if (status != 0)
        fail(r, status, "this node's metadata may be outdated");
    else
        admin_move_partitions(request_session(r), &a->req, &a->changes, on_altered);
}

/* ---- ListPartitionReassignments ---- */

struct listing {
    struct request *request;
    const struct metadata *metadata;
    struct kafka_list_reassignments_response response;
    bool full; /* True once the arena's limit is reached. */
};

static int32_t *copy_ids(struct listing *l, const uint32_t *ids, unsigned count, int32_t *copied)
{
    int32_t *copy = arena_alloc(&l->request->arena, count * sizeof(*copy));
    l->full |= copy == NULL;
    *copied = (int32_t)count;
    return copy != NULL ? memcpy(copy, ids, count * sizeof(*copy)) : NULL;
}

static void describe_move(struct listing *l, const struct partition_meta *p,
                          struct kafka_list_reassignments_response_partition *out)
{
    struct node_set adding = partition_adding(l->metadata, p), removing = partition_removing(p);
    out->partition_index = (int32_t)p->index;
    out->replicas.items = copy_ids(l, p->replicas, p->replica_count, &out->replicas.count);
    out->adding_replicas.items = copy_ids(l, adding.ids, adding.count, &out->adding_replicas.count);
    out->removing_replicas.items = copy_ids(l, removing.ids, removing.count, &out->removing_replicas.count);
}

/* Returns the partition at a position of `indexes`, or of all partitions if that is NULL, if it is moving. */
static const struct partition_meta *moving_at(const struct listing *l, const struct topic_meta *topic,
                                              const int32_t *indexes, uint32_t at)
{
    uint32_t index = indexes != NULL ? (uint32_t)indexes[at] : at;
    return index < topic->partition_count && partition_is_moving(l->metadata, &topic->partitions[index])
               ? &topic->partitions[index]
               : NULL;
}

static void add_moves(struct listing *l, const struct topic_meta *topic, const int32_t *indexes,
                      uint32_t count)
{
    size_t moving = 0;
    for (uint32_t i = 0; i < count; i++)
        moving += moving_at(l, topic, indexes, i) != NULL;
    if (moving == 0 || l->full)
        return;
    struct kafka_list_reassignments_response_topic *t = &l->response.topics.items[l->response.topics.count++];
    t->name = kafka_string_of(topic->name);
    t->partitions.items = KAFKA_NEW(&l->request->arena, list_reassignments_response_partition, moving);
    l->full = t->partitions.items == NULL;
    for (uint32_t i = 0; i < count && !l->full; i++) {
        const struct partition_meta *p = moving_at(l, topic, indexes, i);
        if (p != NULL)
            describe_move(l, p, &t->partitions.items[t->partitions.count++]);
    }
}

static void add_all_moves(void *data, const struct topic_meta *topic)
{
    add_moves(data, topic, NULL, topic->partition_count);
}

static void list_moves(struct listing *l)
{
    const struct metadata *metadata = l->metadata;
    const struct kafka_list_reassignments_request *m = l->request->message;
    size_t topics = m->topics.count < 0 ? metadata_move_count(metadata) : (size_t)m->topics.count;
    l->response.topics.items = KAFKA_NEW(&l->request->arena, list_reassignments_response_topic, topics);
    l->full = l->response.topics.items == NULL;
    if (m->topics.count < 0 && topics > 0)
        metadata_each_topic(metadata, add_all_moves, l);
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_list_reassignments_request_topic *t = &m->topics.items[i];
        const struct topic_meta *topic = find_topic(l->request, metadata, t->name);
        if (topic != NULL)
            add_moves(l, topic, t->partition_indexes.items, (uint32_t)t->partition_indexes.count);
    }
}

void kafka_list_reassignments(struct request *r)
{
    struct listing l = {.request = r, .response = kafka_list_reassignments_response_default};
    int status = view_whole_cluster(request_session(r), ACL_MONITOR, &l.metadata);
    /* Tools take a partition that is missing from the list as done, so outdated metadata must not be used. */
    if (status == 0)
        status = view_missing_error(r->server->service, 0);
    if (status == 0)
        list_moves(&l);
    l.response.error_code = admin_error_from(status);
    l.response.error_message = kafka_string_of(status != 0 ? error_text(status) : NULL);
    if (l.full || r->arena.ran_out)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, &l.response);
}
