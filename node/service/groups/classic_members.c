/* Runs the join, sync, heartbeat and leave calls of classic groups on the coordinator. */
#include "node/cluster/role/role.h"
#include "node/service/groups/classic_members.h"
#include "node/service/groups/group_fair_share.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "proto/util/memory.h"
#include <string.h>

static void stop_wait(struct group_req *req, struct group_coordinator *coordinator)
{
    classic_coordinator_stop_wait(coordinator_classic(coordinator), req->group, req);
}

/* ---- join ---- */

void classic_members_joined(void *data, void *request, const struct classic_joined *result)
{
    struct classic_join_req *req = container_of(request, struct classic_join_req, base);
    (void)data;
    req->result = result;
    group_req_finish(&req->base, 0);
}

static void run_join(struct group_req *base, struct partition *partition,
                     struct group_coordinator *coordinator)
{
    /* Pass a copy, because the callback may run, and free the request, before the coordinator returns. */
    struct classic_join join = container_of(base, struct classic_join_req, base)->join;
    (void)partition;
    /* The rebalance would stop the other members, and its result could not be stored. */
    if (cluster_role(base->service->cluster) != ROLE_PRIMARY) {
        group_req_finish(base, ERR_NOT_PRIMARY);
        return;
    }
    join.creator = base->creator;
    enum { NEW_MEMBER_BYTES = 512 }; /* An estimate of a member without metadata. */
    size_t bytes = join.member_id[0] == '\0' ? NEW_MEMBER_BYTES : 0;
    for (size_t i = 0; i < join.protocol_count; i++)
        bytes += strlen(join.protocols[i].name) + join.protocols[i].metadata.size;
    join.roles = base->session->roles;
    join.user = base->session->is_authenticated ? base->session->user : "";
    bool is_forwarded = classic_coordinator_forwards(coordinator_classic(coordinator), base->group);
    if (group_req_may_grow(base, coordinator, is_forwarded ? SPACE_NATIVE_MEMBERS : SPACE_CLASSIC_MEMORY,
                           bytes))
        classic_coordinator_join(coordinator_classic(coordinator), &join);
}

void group_classic_join(const struct session *session, struct classic_join_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_READ,
                                       .defers_start = true,
                                       .creates_group = true,
                                       .run = run_join,
                                       .stop_wait = stop_wait};
    req->host[0] = '/'; /* Kafka's tools show hosts as "/10.0.0.7". */
    session_peer_host(session, req->host + 1);
    req->join.group = req->base.group;
    req->join.client_host = req->host;
    req->join.request = &req->base;
    group_req_start(session, &req->base, &op, cb);
}

/* ---- sync ---- */

void classic_members_synced(void *data, void *request, const struct classic_synced *result)
{
    struct classic_sync_req *req = container_of(request, struct classic_sync_req, base);
    (void)data;
    req->result = result;
    group_req_finish(&req->base, 0);
}

static void run_sync(struct group_req *base, struct partition *partition,
                     struct group_coordinator *coordinator)
{
    /* Pass a copy, for the same reason as in run_join. */
    struct classic_sync sync = container_of(base, struct classic_sync_req, base)->sync;
    (void)partition;
    size_t bytes = sync.assignment_count; /* Even empty assignments make the coordinator store the group. */
    for (size_t i = 0; i < sync.assignment_count; i++)
        bytes += sync.assignments[i].assignment.size;
    if (group_req_may_grow(base, coordinator, SPACE_CLASSIC_MEMORY, bytes) &&
        group_req_may_grow(base, coordinator, SPACE_CLASSIC_MEMBERS, bytes))
        classic_coordinator_sync(coordinator_classic(coordinator), &sync);
}

void group_classic_sync(const struct session *session, struct classic_sync_req *req, group_cb cb)
{
    static const struct group_op op = {
        .operation = ACL_READ, .defers_start = true, .run = run_sync, .stop_wait = stop_wait};
    req->sync.group = req->base.group;
    req->sync.request = &req->base;
    group_req_start(session, &req->base, &op, cb);
}

/* ---- heartbeat and leave ---- */

static void run_heartbeat(struct group_req *base, struct partition *partition,
                          struct group_coordinator *coordinator)
{
    struct classic_members_req *req = container_of(base, struct classic_members_req, base);
    (void)partition;
    for (size_t i = 0; i < req->count; i++) {
        struct classic_member_ref *m = &req->members[i];
        m->error = KAFKA_ERR_UNKNOWN_MEMBER_ID;
        if (m->member_id != NULL)
            m->error = classic_coordinator_heartbeat(coordinator_classic(coordinator), base->group,
                                                     m->member_id, m->instance_id, m->generation);
    }
    group_req_finish(base, 0);
}

void group_classic_heartbeat(const struct session *session, struct classic_members_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_READ, .run = run_heartbeat};
    group_req_start(session, &req->base, &op, cb);
}

/* Kafka's tools remove the members of a native group with the same request. Those are removed one after the
 * other, because each removal must commit, and may turn the group into a classic one. */
static void remove_members(struct classic_members_req *req, struct group_coordinator *coordinator)
{
    for (; req->removed < req->count; req->removed++) {
        struct classic_member_ref *m = &req->members[req->removed];
        m->error = KAFKA_ERR_UNKNOWN_MEMBER_ID;
        if (m->member_id == NULL)
            continue;
        if (coordinator_is_native(coordinator, req->base.group)) {
            coordinator_leave(coordinator, req->base.group, m->member_id,
                              m->instance_id != NULL ? m->instance_id : "", &req->base);
            return;
        }
        m->error = classic_coordinator_leave(coordinator_classic(coordinator), req->base.group, m->member_id,
                                             m->instance_id);
    }
    group_req_finish(&req->base, 0);
}

static void on_native_removed(struct group_req *base, int status, const char *message, int64_t epoch)
{
    struct classic_members_req *req = container_of(base, struct classic_members_req, base);
    struct partition *partition = group_req_partition(base);
    (void)message, (void)epoch;
    if (status != 0 && status != ERR_UNKNOWN_MEMBER) {
        group_req_finish(base, status);
    } else if (partition == NULL) {
        group_req_finish(base, ERR_NOT_LEADER);
    } else {
        req->members[req->removed++].error = kafka_error_from(status);
        remove_members(req, coordinator_of(partition));
    }
}

static void run_leave(struct group_req *base, struct partition *partition,
                      struct group_coordinator *coordinator)
{
    (void)partition;
    remove_members(container_of(base, struct classic_members_req, base), coordinator);
}

void group_classic_leave(const struct session *session, struct classic_members_req *req, group_cb cb)
{
    static const struct group_op op = {
        .operation = ACL_READ, .run = run_leave, .responded = on_native_removed};
    group_req_start(session, &req->base, &op, cb);
}

/* ---- removal by an operator ---- */

static void on_static_removed(struct group_req *base, int status, const char *message, int64_t epoch)
{
    (void)message, (void)epoch;
    group_req_finish(base, status);
}

static void run_removal(struct group_req *base, struct partition *partition,
                        struct group_coordinator *coordinator)
{
    const char *instance_id = container_of(base, struct static_member_req, base)->instance_id;
    (void)partition;
    if (coordinator_is_native(coordinator, base->group)) {
        coordinator_leave(coordinator, base->group, "", instance_id, base);
        return;
    }
    int16_t error = classic_coordinator_leave(coordinator_classic(coordinator), base->group, "", instance_id);
    group_req_finish(base, error == KAFKA_ERR_NONE                ? 0
                           : error == KAFKA_ERR_UNKNOWN_MEMBER_ID ? ERR_UNKNOWN_MEMBER
                                                                  : ERR_LEADER_NOT_AVAILABLE);
}

void group_remove_static_member(const struct session *session, struct static_member_req *req, group_cb cb)
{
    static const struct group_op op = {
        .operation = ACL_READ, .run = run_removal, .responded = on_static_removed};
    group_req_start(session, &req->base, &op, cb);
}
