/* The operations with which an operator places the replicas of a topic or a queue. */
#include "node/api/operations/admin.h"
#include "node/api/operations/queues.h"
#include "node/api/operations/topics.h"
#include <string.h>

#define STORAGE_FIELDS                                                                                       \
    STRING_IN("topic", OPTIONAL, 1, TOPIC_NAME_MAX, "The topic's name, unless a queue is given."),           \
        STRING_IN("queue", OPTIONAL, 1, QUEUE_NAME_MAX, "The queue's name, unless a topic is given."),       \
        VHOST_PARAMETER
#define PARTITION_FIELDS                                                                                     \
    STORAGE_FIELDS, INTEGER_IN("partition", REQUIRED, 0, INT32_MAX, "The partition's number.")

static const struct field one_partition_fields[] = {PARTITION_FIELDS, NAMED("PartitionChoice")};

static const struct field move_fields[] = {
    PARTITION_FIELDS,
    INTEGER_IN("replicas", REQUIRED | LIST, 1, INT32_MAX, "The nodes, with the preferred leader first."),
    BOOLEAN("unpinned", OPTIONAL, "Allows the balancer to move the partition again."),
    {0},
};

static const struct field factor_fields[] = {
    STORAGE_FIELDS,
    INTEGER_IN("replicas", REQUIRED, 1, PARTITION_REPLICAS_MAX, "The new replication factor."),
    {0},
};

static const struct field placement_parameters[] = {
    STORAGE_FIELDS,
    INTEGER("version", OPTIONAL, "The result of a change. A node that has not applied it yet returns 503."),
    PAGE_PARAMETERS,
    {0},
};

static const struct field version_fields[] = {
    INTEGER("version", REQUIRED, "A version of the cluster metadata that includes the change."),
    NAMED("PlacementChange"),
};

/* Returns the topic that STORAGE_FIELDS select. Otherwise fails the call and returns NULL. */
static const struct topic_meta *find_storage(struct api_call *call, enum acl_operation operation)
{
    const char *name = api_string(call, "topic", ""), *queue = api_string(call, "queue", ""), *reason;
    const struct topic_meta *topic;
    int rv = admin_find_storage(call->session, operation, name, api_vhost(call), queue, &topic, &reason);
    bool has_queue_fields = queue[0] != '\0' || api_string(call, "vhost", NULL) != NULL;
    if (rv != ERR_CLUSTER_DENIED && (name[0] != '\0' ? has_queue_fields : queue[0] == '\0')) {
        api_fail(call, ERR_INVALID_ARGUMENT, "give either a topic, or a queue and optionally its vhost");
        return NULL;
    }
    char missing[QUEUE_NAME_MAX + 32];
    snprintf(missing, sizeof(missing), "there is no %s %s%s", name[0] != '\0' ? "topic" : "queue", name,
             queue);
    if (rv != 0)
        api_fail(call, rv,
                 reason == NULL && (rv == ERR_UNKNOWN_TOPIC || rv == ERR_UNKNOWN_QUEUE) ? missing : reason);
    return topic;
}

static void get_placement(struct api_call *call)
{
    const struct topic_meta *topic = find_storage(call, ACL_MONITOR);
    if (topic != NULL && (int64_t)view_metadata_version(call->service) < api_integer(call, "version", 0))
        api_fail(call, ERR_LEADER_NOT_AVAILABLE, "the node has not applied the change yet");
    else if (topic != NULL)
        api_respond_partitions(call, topic);
}

static void on_changed(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    const struct partition_change *change = call->state;
    if (status != 0)
        api_fail_from(call, status, req->error);
    else if (change != NULL && (change->status != 0 || change->action == PARTITION_UNPIN))
        api_finish(call, change->status, change->message);
    else
        api_respond(call, json_pack("{sI}", "version", (json_int_t)view_metadata_version(call->service)));
}

static void set_replication_factor(struct api_call *call)
{
    const struct topic_meta *topic = find_storage(call, ACL_OPERATE);
    if (topic != NULL)
        admin_set_replication_factor(call->session, api_admin_req(call), topic,
                                     (uint32_t)api_integer(call, "replicas", 0), on_changed);
}

static void change_partition(struct api_call *call, enum partition_action action)
{
    const struct topic_meta *topic = find_storage(call, ACL_OPERATE);
    if (topic == NULL)
        return;
    json_t *replicas = json_object_get(call->arguments, "replicas");
    size_t count = json_array_size(replicas);
    uint32_t *ids = api_allocate(call, count * sizeof(*ids));
    for (size_t i = 0; i < count; i++)
        ids[i] = (uint32_t)json_integer_value(json_array_get(replicas, i));
    struct partition_change *change = call->state = api_allocate(call, sizeof(*change));
    *change = (struct partition_change){.partition = (uint32_t)api_integer(call, "partition", 0),
                                        .action = action,
                                        .target = {.ids = ids, .count = count}};
    memcpy(change->topic_id, topic->id, TOPIC_ID_SIZE);
    admin_move_partitions(call->session, api_admin_req(call),
                          &(struct partition_changes){.items = change, .count = 1}, on_changed);
}

static void move_partition(struct api_call *call)
{
    change_partition(call, api_boolean(call, "unpinned") ? PARTITION_MOVE_UNPINNED : PARTITION_MOVE);
}

static void cancel_move(struct api_call *call)
{
    change_partition(call, PARTITION_CANCEL);
}

static void unpin_partition(struct api_call *call)
{
    change_partition(call, PARTITION_UNPIN);
}

const struct api_operation placement_operations[] = {
    {"getPlacement", "GET", "/v1/placement", "List the replicas and moves of a topic or a queue",
     "monitor on the cluster", .parameters = placement_parameters, .result = partition_page_fields,
     .run = get_placement},
    {"setReplicationFactor", "POST", "/v1/placement/replication-factor",
     "Start to change the replication factor", "operate on the cluster", .body = factor_fields,
     .result = version_fields, .status = 202, .is_idempotent = true, .run = set_replication_factor},
    {"movePartition", "POST", "/v1/placement/move", "Start to move a partition, and pin it to its new nodes",
     "operate on the cluster", .body = move_fields, .result = version_fields, .status = 202,
     .is_idempotent = true, .run = move_partition},
    {"cancelMove", "POST", "/v1/placement/cancel", "Start to undo a move that is in progress",
     "operate on the cluster", .body = one_partition_fields, .result = version_fields, .status = 202,
     .is_idempotent = true, .run = cancel_move},
    {"unpinPartition", "POST", "/v1/placement/unpin", "Allow the balancer to move a partition",
     "operate on the cluster", .body = one_partition_fields, .is_idempotent = true, .run = unpin_partition},
    {0},
};
