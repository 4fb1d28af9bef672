/* Resolves partitions, and runs, queues and cancels the calls to them; see partition_router.h. */
#include "node/service/partition_router.h"
#include "node/base/assert.h"
#include "node/partition/partition.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <string.h>

_Static_assert((int)PARTITION_ID_TOPIC_SIZE == (int)TOPIC_ID_SIZE, "a partition id contains a topic id");

/* ---- ids ---- */

struct partition_id partition_id_of(const uint8_t topic_id[PARTITION_ID_TOPIC_SIZE], uint32_t index)
{
    struct partition_id id = {.index = index};
    memcpy(id.topic, topic_id, sizeof(id.topic));
    return id;
}

struct partition_id partition_id_by_name(const struct session *session, enum acl_operation operation,
                                         const char *name, size_t name_size, uint32_t index)
{
    const struct topic_meta *topic;
    int denial = view_topic_by_name(session, operation, name, name_size, &topic);
    /* No topic has the all-zero id. */
    const struct partition_id missing = {.index = index, .is_denied = denial != 0};
    return topic != NULL ? partition_id_of(topic->id, index) : missing;
}

/* ---- resolution ---- */

static int find_leader(const struct service *s, uint64_t raft_group_id, struct route *route,
                       struct partition **partition)
{
    int status = ERR_NOT_LEADER;
    *partition = broker_partition(s->broker, raft_group_id);
    if (*partition != NULL)
        status = partition_check_leader(*partition, &route->leader_id, &route->leader_epoch);
    else
        route->leader_id = cluster_leader(s->cluster, raft_group_id, &route->leader_epoch);
    if (status == 0)
        route->kind = ROUTE_LOCAL;
    else if (route->leader_id == 0 || route->leader_id == cluster_self(s->cluster))
        route->kind = ROUTE_NO_LEADER;
    else
        route->kind = ROUTE_REMOTE;
    return status;
}

static const struct topic_meta *find_topic(const struct service *s, const struct partition_id *id)
{
    return metadata_public_topic_by_id(cluster_metadata(s->cluster), id->topic);
}

static int authorize_topic(const struct session *session, const struct partition_id *id,
                           const struct topic_meta *topic, struct topic_access *access)
{
    if (topic == NULL)
        return id->is_denied ? ERR_TOPIC_DENIED : 0;
    return authorize_again(session, &access->decision, access->operation, ACL_TOPIC, topic->name);
}

int partition_router_authorize(const struct session *session, const struct partition_id *id,
                               struct topic_access *access)
{
    if (!authorize_is_enforced(session->sessions))
        return 0;
    return authorize_topic(session, id, find_topic(session->service, id), access);
}

static int no_route(int error, struct route *route, struct partition **partition)
{
    *route = (struct route){.kind = ROUTE_UNKNOWN};
    *partition = NULL;
    return error;
}

static int locate(const struct service *s, const struct topic_meta *topic, uint32_t index,
                  int32_t expected_epoch, struct route *route, struct partition **partition)
{
    if (topic == NULL || index >= topic->partition_count)
        return no_route(view_missing_error(s, topic == NULL ? ERR_UNKNOWN_TOPIC : ERR_UNKNOWN_PARTITION),
                        route, partition);
    int status = find_leader(s, topic->partitions[index].raft_group_id, route, partition);
    if (status == 0 && expected_epoch >= 0 && expected_epoch != route->leader_epoch)
        return ERR_FENCED_EPOCH;
    return status;
}

int partition_router_resolve(const struct session *session, const struct partition_id *id,
                             struct topic_access *access, int32_t expected_epoch, struct route *route,
                             struct partition **partition)
{
    const struct topic_meta *topic = find_topic(session->service, id);
    int denial = authorize_topic(session, id, topic, access);
    if (denial != 0)
        return no_route(denial, route, partition);
    return locate(session->service, topic, id->index, expected_epoch, route, partition);
}

struct route partition_router_route(const struct service *s, uint64_t raft_group_id)
{
    struct route route;
    struct partition *partition;
    (void)find_leader(s, raft_group_id, &route, &partition);
    return route;
}

/* ---- calls ---- */

void partition_call_init(struct partition_call *call, struct partition_id id)
{
    *call = (struct partition_call){.id = id, .expected_epoch = LEADER_EPOCH_ANY, .may_wait = true};
}

struct partition *partition_router_replica(const struct partition_call *call)
{
    return call->session != NULL ? broker_partition(call->service->broker, call->raft_group_id) : NULL;
}

static void on_finish_task(struct env_task *task)
{
    struct partition_call *call = container_of(task, struct partition_call, task);
    call->ops->done(call, call->status);
}

void partition_router_finish_later(struct partition_call *call, int status)
{
    call->status = status;
    env_defer(call->service->env, &call->task, on_finish_task);
}

/* Refreshes the route after an error, unless the call was canceled or the cluster module may be closed. */
static void update_route(struct partition_call *call, int status)
{
    if (status != 0 && call->session != NULL && !call->service->is_stopped)
        call->route = partition_router_route(call->service, call->raft_group_id);
}

void partition_router_finish(struct partition_call *call, int status)
{
    update_route(call, status);
    call->ops->done(call, status);
}

static bool waiting_helps(const struct partition_call *call, int status)
{
    const struct service *s = call->service;
    if (call->session == NULL || !call->may_wait || s->draining)
        return false;
    if (status == ERR_OVERLOADED)
        return waiter_is_within(&s->waits, &call->waiter, CAPACITY_WAIT_MS);
    return (status == ERR_NOT_LEADER || status == ERR_LEADER_NOT_AVAILABLE) &&
           call->route.kind != ROUTE_REMOTE && waiter_is_within(&s->waits, &call->waiter, LEADER_WAIT_MS);
}

static void enqueue(struct partition_call *call, int reason)
{
    call->status = reason;
    wait_queue_add(&call->service->waits, &call->waiter, call->raft_group_id);
}

void partition_router_retry_or_finish(struct partition_call *call, int status)
{
    update_route(call, status);
    if (waiting_helps(call, status))
        enqueue(call, status);
    else
        call->ops->done(call, status);
}

bool partition_router_delay(struct partition_call *call, uint64_t ms)
{
    if (call->service->draining || !waiter_is_within(&call->service->waits, &call->waiter, ms))
        return false;
    enqueue(call, ERR_CANCELED);
    return true;
}

static int resolve_call(struct partition_call *call, struct partition **partition)
{
    if (call->service->is_stopped)
        return no_route(ERR_SHUTTING_DOWN, &call->route, partition);
    if (call->ops->authorize == NULL)
        return partition_router_resolve(call->session, &call->id, &call->access, call->expected_epoch,
                                        &call->route, partition);
    int denial = call->ops->authorize(call);
    if (denial != 0)
        return no_route(denial, &call->route, partition);
    return locate(call->service, find_topic(call->service, &call->id), call->id.index, call->expected_epoch,
                  &call->route, partition);
}

static void attempt(struct partition_call *call)
{
    struct partition *partition;
    int status = resolve_call(call, &partition);
    if (partition == NULL) {
        partition_router_finish_later(call, status);
        return;
    }
    call->raft_group_id = partition_group_id(partition);
    if (wait_queue_must_follow(&call->service->waits, &call->waiter, call->raft_group_id))
        enqueue(call, status != 0 ? status : ERR_OVERLOADED);
    else if (status == 0 && call->ops->run != NULL)
        call->ops->run(call, partition);
    else if (waiting_helps(call, status))
        enqueue(call, status);
    else
        partition_router_finish_later(call, status);
}

static void on_retry(struct waiter *w)
{
    attempt(container_of(w, struct partition_call, waiter));
}

void partition_router_start(struct partition_call *call, const struct session *session,
                            const struct partition_call_ops *ops)
{
    ASSERT((ops->operation != 0) != (ops->authorize != NULL));
    call->ops = ops;
    call->access = (struct topic_access){.operation = ops->operation};
    call->service = session->service;
    call->session = session;
    waiter_init(&call->service->waits, &call->waiter, ops->ordered, on_retry);
    attempt(call);
}

bool partition_call_is_waiting(const struct partition_call *call)
{
    return waiter_is_queued(&call->waiter);
}

bool partition_router_cancel(struct partition_call *call)
{
    call->session = NULL;
    if (!waiter_is_queued(&call->waiter))
        return false;
    wait_queue_remove(&call->waiter);
    partition_router_finish_later(call, call->status);
    return true;
}
