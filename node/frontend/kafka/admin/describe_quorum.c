/* Handles DescribeQuorum, which shows the replicas of the metadata log as the controller sees them. The entry
 * with Raft index N has the offset N - 1, so a last index is also an end offset. */
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/frontend/kafka/admin/handlers.h"
#include "proto/error.h"
#include "proto/schema/balance_peer.pb-c.h"

enum { QUORUM_TIMEOUT_MS = 15000 }; /* The request has no timeout, and clients give up after 30 s. */

struct quorum_call {
    struct admin_req req;
    struct bytes report;
};

static bool fill_partition(struct request *r, const Flotilla__Balance__Quorum *quorum,
                           struct kafka_describe_quorum_response_partition *p)
{
    const int64_t now_ms = service_wall_ms(r->server->service);
    p->leader_id = (int32_t)quorum->leader;
    p->leader_epoch = (int32_t)quorum->term;
    p->high_watermark = (int64_t)quorum->commit_index;
    p->current_voters.items = KAFKA_NEW(&r->arena, describe_quorum_response_replica, quorum->n_members);
    p->observers.items = KAFKA_NEW(&r->arena, describe_quorum_response_replica, quorum->n_members);
    if (p->current_voters.items == NULL || p->observers.items == NULL)
        return false;
    for (size_t i = 0; i < quorum->n_members; i++) {
        const Flotilla__Balance__QuorumMember *member = quorum->members[i];
        struct kafka_describe_quorum_response_replica *replica =
            member->is_voter ? &p->current_voters.items[p->current_voters.count++]
                             : &p->observers.items[p->observers.count++];
        replica->replica_id = (int32_t)member->id;
        replica->log_end_offset = member->last_index > 0 ? (int64_t)member->last_index : -1;
        if (member->silent_ms >= 0)
            replica->last_fetch_timestamp = now_ms - member->silent_ms;
        if (member->last_index >= quorum->commit_index)
            replica->last_caught_up_timestamp = replica->last_fetch_timestamp;
    }
    return true;
}

static bool names_only_metadata_log(const struct kafka_describe_quorum_request *m)
{
    const struct kafka_describe_quorum_request_topic *t = m->topics.items;
    return m->topics.count == 1 && kafka_string_is(t->topic_name, "__cluster_metadata") &&
           t->partitions.count == 1 && t->partitions.items[0].partition_index == 0;
}

/* Returns false if the arena is full. */
static bool fill(struct request *r, const Flotilla__Balance__Quorum *quorum,
                 struct kafka_describe_quorum_response *response)
{
    const struct kafka_describe_quorum_request *m = r->message;
    response->topics.items = KAFKA_NEW(&r->arena, describe_quorum_response_topic, (size_t)m->topics.count);
    if (response->topics.items == NULL)
        return false;
    for (; response->topics.count < m->topics.count; response->topics.count++) {
        const struct kafka_describe_quorum_request_topic *requested =
            &m->topics.items[response->topics.count];
        struct kafka_describe_quorum_response_topic *t = &response->topics.items[response->topics.count];
        t->topic_name = requested->topic_name;
        t->partitions.count = requested->partitions.count;
        t->partitions.items =
            KAFKA_NEW(&r->arena, describe_quorum_response_partition, (size_t)t->partitions.count);
        if (t->partitions.items == NULL)
            return false;
        for (int32_t i = 0; i < t->partitions.count; i++) {
            t->partitions.items[i].partition_index = requested->partitions.items[i].partition_index;
            t->partitions.items[i].error_code =
                names_only_metadata_log(m) ? KAFKA_ERR_NONE : KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
        }
    }
    return !names_only_metadata_log(m) || fill_partition(r, quorum, response->topics.items->partitions.items);
}

static void on_described(struct admin_req *req, int status)
{
    struct quorum_call *call = container_of(req, struct quorum_call, req);
    struct request *r = req->data;
    struct kafka_describe_quorum_response response = kafka_describe_quorum_response_default;
    Flotilla__Balance__Report *report =
        status == 0 ? flotilla__balance__report__unpack(NULL, call->report.size, call->report.data) : NULL;
    bool fits = true;
    if (report != NULL && report->quorum != NULL)
        fits = fill(r, report->quorum, &response);
    else
        response.error_code = admin_error_from(status != 0 ? status : ERR_PROTOCOL);
    if (report != NULL)
        flotilla__balance__report__free_unpacked(report, NULL);
    bytes_close(&call->report);
    if (fits)
        kafka_respond(r, &response);
    else
        kafka_reject_too_large(r);
}

void kafka_describe_quorum(struct request *r)
{
    struct quorum_call *call = request_state(r, sizeof(*call));
    *call = (struct quorum_call){.req = {.data = r, .timeout_ms = QUORUM_TIMEOUT_MS}};
    admin_describe_balance(request_session(r), &call->req, FLOTILLA__BALANCE__VIEW__VIEW_QUORUM,
                           &call->report, on_described);
}
