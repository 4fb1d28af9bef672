/* Handles REASSIGN, which moves a partition or changes a replication factor, and returns the placement. */
#include "node/frontend/native/admin/partition_status.h"
#include "node/frontend/native/dispatch.h"
#include "node/service/admin/admin.h"
#include "proto/error.h"
#include "proto/schema/client_reassign.pb-c.h"
#include <string.h>

struct reassign_call {
    struct admin_req req;
    struct partition_change change;
};

/* Returns the topic that the request selects, or NULL after failing the request. */
static const struct topic_meta *find_topic(struct request *r, enum acl_operation operation)
{
    const Flotilla__Reassign__Request *m = (const Flotilla__Reassign__Request *)r->message;
    const struct topic_meta *topic;
    const char *reason;
    int error =
        admin_find_storage(request_session(r), operation, m->topic, m->vhost, m->queue, &topic, &reason);
    if (error != 0)
        request_fail(r, error, reason);
    return topic;
}

static void respond(struct request *r)
{
    const struct topic_meta *topic = find_topic(r, ACL_DESCRIBE);
    if (topic == NULL)
        return;
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__Reassign__Response response = FLOTILLA__REASSIGN__RESPONSE__INIT;
    response.status = &status;
    response.version = view_metadata_version(r->server->service);
    response.partitions = partition_statuses(r, topic, false);
    response.n_partitions = topic->partition_count;
    if (response.partitions != NULL)
        request_respond(r, &response.base);
    else
        request_fail(r, ERR_TOO_LARGE, NULL);
}

static void on_done(struct admin_req *req, int status)
{
    struct request *r = req->data;
    const struct reassign_call *call = r->state;
    if (status == 0 && call->change.status != 0) {
        request_fail(r, call->change.status, call->change.message);
        return;
    }
    status = status != 0 ? status : request_check_output(r);
    if (status != 0)
        request_fail(r, status, req->message);
    else
        respond(r);
}

void native_reassign(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Reassign__Request *m = (const Flotilla__Reassign__Request *)message;
    if (m->change == NULL && m->replication_factor == 0) {
        respond(r);
        return;
    }
    if (m->change != NULL && m->replication_factor != 0) {
        request_fail(r, ERR_INVALID_ARGUMENT, "the request has both a change and a replication factor");
        return;
    }
    const struct topic_meta *topic = find_topic(r, ACL_ALTER);
    if (topic == NULL)
        return;
    struct reassign_call *call = request_state(r, sizeof(*call));
    call->req.data = r;
    call->req.timeout_ms = m->timeout_ms;
    if (m->change == NULL) {
        admin_set_replication_factor(request_session(r), &call->req, topic, m->replication_factor, on_done);
        return;
    }
    call->change = (struct partition_change){.partition = m->change->partition,
                                             .action = (enum partition_action)m->change->action,
                                             .target = {m->change->replicas, m->change->n_replicas}};
    memcpy(call->change.topic_id, topic->id, TOPIC_ID_SIZE);
    admin_move_partitions(request_session(r), &call->req,
                          &(struct partition_changes){.items = &call->change, .count = 1}, on_done);
}
