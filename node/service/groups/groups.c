/* Routes, completes and cancels calls about a consumer group; see groups.h. */
#include "node/service/groups/groups.h"
#include "node/base/assert.h"
#include "node/cluster/role/role.h"
#include "node/cluster/role/role_outlook.h"
#include "node/config/config.h"
#include "node/coordinator/space.h"
#include "node/env/limit_usage.h"
#include "node/service/groups/group_fair_share.h"
#include "node/service/groups/share_groups.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/session/creators.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <string.h>

static const struct topic_meta *offsets_topic(const struct service *s)
{
    const struct topic_meta *topic = metadata_topic(view_metadata(s), OFFSETS_TOPIC);
    return topic != NULL && topic->partition_count > 0 ? topic : NULL;
}

const struct partition_meta *group_partition(const struct service *s, const char *group)
{
    const struct topic_meta *topic = offsets_topic(s);
    return topic != NULL ? &topic->partitions[offsets_partition_for(group, topic->partition_count)] : NULL;
}

struct group_coordinator *group_local_coordinator(const struct service *s, const char *group)
{
    const struct partition_meta *meta = group_partition(s, group);
    struct partition *partition = meta != NULL ? broker_partition(s->broker, meta->raft_group_id) : NULL;
    return partition != NULL ? coordinator_of(partition) : NULL;
}

int group_find_coordinator(const struct session *session, const char *group, uint32_t *node_id)
{
    int denial = authorize(session, ACL_DESCRIBE, ACL_GROUP, group);
    const struct partition_meta *partition = denial == 0 ? group_partition(session->service, group) : NULL;
    *node_id = partition != NULL ? view_live_leader(session->service, partition) : 0;
    if (denial != 0)
        return denial;
    return *node_id != 0 ? 0 : ERR_LEADER_NOT_AVAILABLE;
}

/* ---- completion ---- */

static void deliver(struct async *a)
{
    struct group_req *req = container_of(a, struct group_req, async);
    struct error rejection;
    int status = a->status;
    req->is_routed = false;
    env_task_stop(req->service->env, &req->task);
    if (req->waits_at_coordinator)
        access_remove_observer(&req->observer);
    req->waits_at_coordinator = false;
    if (status == ERR_NOT_PRIMARY && !req->service->is_stopped) {
        const struct cluster *c = req->service->cluster;
        status =
            error_set(&rejection, cluster_consumer_error(c, status), "%s", cluster_error_text(c, status));
        a->status = status;
        a->error = &rejection;
    }
    access_change_end(req->change, status);
    req->cb(req, status);
}

static void on_routed_call_done(struct partition_call *call, int status)
{
    struct group_req *req = container_of(call, struct group_req, call);
    if (!async_is_completing(&req->async)) /* Otherwise stop_wait has come first. */
        async_complete_soon(&req->async, status);
}

void group_req_finish(struct group_req *req, int status)
{
    partition_router_finish(&req->call, status);
}

void group_req_responded(void *data, void *request, int status, const char *message, int64_t epoch)
{
    struct group_req *req = request;
    (void)data;
    req->op->responded(req, status, message, epoch);
}

bool group_req_found_loading_coordinator(const struct group_req *req)
{
    return req->call.route.leader_id == req->service->config->node_id;
}

/* Completes a call that waits at the coordinator, and makes the coordinator drop its reference. */
static void stop_wait(struct group_req *req, int status)
{
    struct partition *partition = group_req_partition(req);
    async_complete_later(&req->async, status);
    if (partition != NULL)
        req->op->stop_wait(req, coordinator_of(partition));
}

/* ---- rights ---- */

int group_req_authorize(struct group_req *req)
{
    if (req->session == NULL)
        return ERR_CANCELED;
    uint64_t checked_version = req->decision.version;
    int status = authorize_again(req->session, &req->decision, req->op->operation, ACL_GROUP, req->group);
    /* The version changes only if access control is on and the decision is new. */
    if (status == 0 && req->decision.version != checked_version && req->op->authorize_topics != NULL)
        status = req->decision.status = req->op->authorize_topics(req);
    return status;
}

static int authorize_routed_call(struct partition_call *call)
{
    return group_req_authorize(container_of(call, struct group_req, call));
}

static void on_access_changed(struct access_observer *observer)
{
    struct group_req *req = container_of(observer, struct group_req, observer);
    int denial = async_is_completing(&req->async) ? 0 : group_req_authorize(req);
    if (denial != 0)
        stop_wait(req, denial);
}

/* ---- submission ---- */

static void on_cancel_task(struct env_task *task)
{
    struct group_req *req = container_of(task, struct group_req, task);
    if (!async_is_completing(&req->async))
        async_cancel(&req->async);
}

struct group_limit {
    const struct group_coordinator *coordinator;
    uint32_t groups_max;
};

static bool group_exists(const void *context, const void *name, size_t size)
{
    const struct group_limit *limit = context;
    (void)size;
    return coordinator_knows_group(limit->coordinator, name);
}

static double owned_groups(const void *context, const char *user)
{
    const struct group_limit *limit = context;
    return (double)coordinator_created_groups(limit->coordinator, user_tag(user)) / limit->groups_max;
}

static bool is_within_share(struct group_req *req, const struct group_coordinator *coordinator)
{
    enum { GROUP_BYTES = 1536 }; /* The memory of a group without members and offsets. */
    const char *message =
        "the user has its share of the limit groups; delete unused ones, or raise max-groups";
    if (!creators_apply(req->session) || coordinator_knows_group(coordinator, req->group))
        return true;
    const struct charged_creation creation = {
        .kind = CREATES_GROUP,
        .limit = LIMIT_GROUPS,
        .table = req->call.raft_group_id,
        .key = req->group,
        .key_size = strlen(req->group) + 1,
        .cost = 1.0 / req->service->config->max_groups,
        .used = coordinator_fullness(coordinator),
        .memory_bytes = group_tables_per_core(req->service) * req->service->config->max_groups * GROUP_BYTES,
        .message = &message,
        .exists = group_exists,
        .owned = owned_groups,
        .context = &(struct group_limit){coordinator, req->service->config->max_groups}};
    bool is_admitted = creators_admit(req->session, &creation);
    if (!is_admitted)
        async_explain_text(&req->async, message);
    return is_admitted;
}

static void run_on_leader(struct partition_call *call, struct partition *partition)
{
    struct group_req *req = container_of(call, struct group_req, call);
    struct group_coordinator *coordinator = coordinator_of(partition);
    if (coordinator == NULL || coordinator_is_converting(coordinator, req->group)) {
        /* The coordinator starts shortly after the election, and a conversion takes one commit. */
        partition_router_retry_or_finish(call, ERR_LEADER_NOT_AVAILABLE);
        return;
    }
    if (req->op->creates_group && share_group_exists(req->service, req->group)) {
        async_explain_text(&req->async,
                           "the group is a share group, not a consumer group; use another group id");
        group_req_finish(req, ERR_UNKNOWN_GROUP);
        return;
    }
    if (req->op->creates_group && !is_within_share(req, coordinator)) {
        group_req_finish(req, ERR_INVALID_GROUP);
        return;
    }
    req->creator = req->op->creates_group ? creators_tag(req->session) : 0;
    req->waits_at_coordinator = req->op->stop_wait != NULL;
    if (req->waits_at_coordinator) {
        req->observer.changed = on_access_changed;
        access_add_observer(&req->service->sessions, &req->observer);
    }
    /* Schedule this first, because `run` may complete the call and free it. */
    if (req->waits_at_coordinator && req->must_not_wait)
        env_defer(req->service->env, &req->task, on_cancel_task);
    if (req->op->change != NULL)
        req->change = access_change_begin(req->session, req->op->change, "group", req->group, "");
    req->op->run(req, partition, coordinator);
}

static const struct partition_call_ops routed_ops = {
    .authorize = authorize_routed_call, .ordered = true, .run = run_on_leader, .done = on_routed_call_done};

static void route(struct group_req *req)
{
    const struct topic_meta *topic = offsets_topic(req->service);
    if (topic == NULL) {
        async_explain_text(&req->async, "the cluster has not created " OFFSETS_TOPIC " yet");
        async_complete_later(&req->async, ERR_LEADER_NOT_AVAILABLE);
        return;
    }
    req->is_routed = true;
    partition_call_init(
        &req->call, partition_id_of(topic->id, offsets_partition_for(req->group, topic->partition_count)));
    partition_router_start(&req->call, req->session, &routed_ops);
}

static void on_start_task(struct env_task *task)
{
    route(container_of(task, struct group_req, task));
}

static bool name_is_valid(const char *name, enum group_name_rule rule)
{
    if (rule == GROUP_NAME_UNCHECKED)
        return true;
    return strlen(name) <= GROUP_NAME_MAX && (name[0] != '\0' || rule == GROUP_NAME_MAY_BE_EMPTY);
}

static void cancel(struct async *a)
{
    struct group_req *req = container_of(a, struct group_req, async);
    req->session = NULL;
    if (async_is_completing(a))
        return;
    if (!req->is_routed) {
        env_task_stop(req->service->env, &req->task);
        async_complete_later(a, ERR_CANCELED);
        return;
    }
    (void)partition_router_cancel(&req->call);
    if (req->waits_at_coordinator)
        stop_wait(req, ERR_CANCELED);
}

static const struct async_type group_type = {.deliver = deliver, .cancel = cancel};

void group_req_reject(const struct session *session, struct group_req *req, int status, const char *message,
                      group_cb cb)
{
    req->service = session->service;
    req->cb = cb;
    async_begin(&req->async, &group_type, session->service->env);
    async_explain_text(&req->async, message);
    async_complete_later(&req->async, status);
    async_submitted(&req->async);
}

void group_req_start(const struct session *session, struct group_req *req, const struct group_op *op,
                     group_cb cb)
{
    ASSERT(op->operation != 0);
    req->op = op;
    req->session = session;
    req->service = session->service;
    req->cb = cb;
    async_begin(&req->async, &group_type, session->service->env);
    int status = req->group != NULL ? group_req_authorize(req) : ERR_INVALID_GROUP;
    if (status == 0 && !name_is_valid(req->group, op->name_rule))
        status = ERR_INVALID_GROUP;
    if (status != 0)
        async_complete_later(&req->async, status);
    else if (op->defers_start)
        env_defer(req->service->env, &req->task, on_start_task);
    else
        route(req);
    async_submitted(&req->async);
}

struct partition *group_req_partition(const struct group_req *req)
{
    struct partition *partition = broker_partition(req->service->broker, req->call.raft_group_id);
    return partition != NULL && coordinator_of(partition) != NULL ? partition : NULL;
}

/* ---- cancellation ---- */

void group_req_end_wait(struct group_req *req)
{
    req->must_not_wait = true;
    if (req->waits_at_coordinator)
        async_cancel(&req->async);
}
