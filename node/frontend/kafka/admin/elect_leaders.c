/* Handles ElectLeaders; see service/admin/election.h. */
#include "node/frontend/kafka/admin/handlers.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "node/service/admin/election.h"
#include "proto/error.h"
#include <string.h>

enum { ELECT_PREFERRED = 0, ELECT_UNCLEAN = 1 };

/* `election.partitions` has one entry per partition of `response`, in the same order. */
struct election_call {
    struct request *request;
    struct kafka_elect_leaders_response response;
    struct election_req election;
    bool all;  /* True if the request is for all partitions. */
    bool full; /* True once the arena's limit is reached. */
};

/* ---- decoding ---- */

/* Adds `count` partitions of a topic to the election. If `indexes` is NULL, they are the partitions 0 to
 * count - 1. */
static void add_topic(struct election_call *call, struct kafka_string name, const int32_t *indexes,
                      uint32_t count)
{
    struct request *r = call->request;
    struct kafka_elect_leaders_response_topic *t =
        &call->response.replica_election_results.items[call->response.replica_election_results.count++];
    /* The name is copied, because the topic may be deleted during the wait. */
    const char *text = kafka_request_text(r, name);
    t->topic = text != NULL ? kafka_string_of(text) : name;
    t->partition_result.items = KAFKA_NEW(&r->arena, elect_leaders_response_partition, count);
    call->full |= r->arena.ran_out || t->partition_result.items == NULL;
    if (call->full)
        return;
    t->partition_result.count = (int32_t)count;
    for (uint32_t i = 0; i < count; i++)
        call->election.partitions[call->election.count++] = (struct partition_election){
            .topic = text != NULL ? text : "", .partition = indexes != NULL ? indexes[i] : (int32_t)i};
}

static void add_all_partitions(void *data, const struct topic_meta *topic)
{
    add_topic(data, kafka_string_of(topic->name), NULL, topic->partition_count);
}

static bool decode(struct election_call *call, const struct kafka_elect_leaders_request *m)
{
    struct arena *arena = &call->request->arena;
    const struct metadata *metadata = NULL;
    if (call->all) {
        call->response.error_code =
            kafka_error_from(view_whole_cluster(request_session(call->request), ACL_OPERATE, &metadata));
        if (metadata == NULL)
            return true;
    }
    size_t topics = call->all ? metadata_topic_count(metadata) : (size_t)m->topic_partitions.count;
    size_t partitions = call->all ? metadata_partition_count(metadata) : 0;
    for (int32_t i = 0; i < m->topic_partitions.count; i++)
        partitions += (size_t)m->topic_partitions.items[i].partitions.count;
    call->response.replica_election_results.items = KAFKA_NEW(arena, elect_leaders_response_topic, topics);
    call->election.partitions = arena_alloc(arena, partitions * sizeof(struct partition_election));
    if (call->response.replica_election_results.items == NULL || call->election.partitions == NULL)
        return false;

    if (call->all)
        metadata_each_topic(metadata, add_all_partitions, call);
    for (int32_t i = 0; i < m->topic_partitions.count; i++) {
        const struct kafka_elect_leaders_request_topic *t = &m->topic_partitions.items[i];
        add_topic(call, t->topic, t->partitions.items, (uint32_t)t->partitions.count);
    }
    return !call->full;
}

/* ---- encoding ---- */

static int16_t error_of(const struct election_call *call, enum election_outcome outcome, const char **message)
{
    if (call->response.error_code != KAFKA_ERR_NONE) {
        *message = call->response.error_code == KAFKA_ERR_INVALID_REQUEST ? "unknown election type"
                                                                          : error_text(ERR_CLUSTER_DENIED);
        return call->response.error_code;
    }
    switch (outcome) {
    case ELECTION_DONE:
        break;
    case ELECTION_NOT_NEEDED:
        *message = call->election.unclean ? "the partition has a leader"
                                          : "the preferred replica is already the leader";
        return KAFKA_ERR_ELECTION_NOT_NEEDED;
    case ELECTION_PREFERRED_NOT_IN_SYNC:
        *message = "the preferred replica is not in sync yet";
        return KAFKA_ERR_PREFERRED_LEADER_NOT_AVAILABLE;
    case ELECTION_NO_MAJORITY:
        *message = "an election needs a majority of the replicas; unclean elections are not supported";
        return KAFKA_ERR_ELIGIBLE_LEADERS_NOT_AVAILABLE;
    case ELECTION_UNKNOWN_PARTITION:
        *message = "there is no such partition";
        return kafka_unknown_topic(call->request->server);
    case ELECTION_TOPIC_DELETED:
        *message = "the topic was deleted during the election";
        return KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    }
    return KAFKA_ERR_NONE;
}

/* Sends the response. Like Kafka, it omits the partitions that needed no election if the request was for all
 * partitions. */
static void respond(struct election_req *election)
{
    struct election_call *call = election->data;
    const struct partition_election *next = election->partitions;
    for (int32_t i = 0; i < call->response.replica_election_results.count; i++) {
        struct kafka_elect_leaders_response_topic *t = &call->response.replica_election_results.items[i];
        int32_t kept = 0;
        for (int32_t k = 0; k < t->partition_result.count; k++, next++) {
            const char *message = NULL;
            int16_t error = error_of(call, next->outcome, &message);
            if (call->all && error == KAFKA_ERR_ELECTION_NOT_NEEDED)
                continue;
            struct kafka_elect_leaders_response_partition *p = &t->partition_result.items[kept++];
            p->partition_id = next->partition;
            p->error_code = error;
            p->error_message = kafka_string_of(message);
        }
        t->partition_result.count = kept;
    }
    kafka_respond(call->request, &call->response);
}

static void end_wait(struct request *r)
{
    struct election_call *call = r->state;
    async_cancel(&call->election.async);
}

void kafka_elect_leaders(struct request *r)
{
    const struct kafka_elect_leaders_request *m = r->message;
    struct election_call *call = request_state(r, sizeof(*call));
    call->request = r;
    call->response = kafka_elect_leaders_response_default;
    call->all = m->topic_partitions.count < 0;
    call->election.data = call;
    call->election.unclean = m->election_type == ELECT_UNCLEAN;
    call->election.timeout_ms = m->timeout_ms > 0 ? (uint64_t)m->timeout_ms : 0;
    if (!decode(call, m)) {
        kafka_reject_too_large(r);
        return;
    }
    int16_t *error = &call->response.error_code;
    if (*error == KAFKA_ERR_NONE && m->election_type != ELECT_PREFERRED && m->election_type != ELECT_UNCLEAN)
        *error = KAFKA_ERR_INVALID_REQUEST;
    if (*error == KAFKA_ERR_NONE)
        *error = kafka_error_from(admin_elect_leaders(request_session(r), &call->election, respond));
    if (*error == KAFKA_ERR_NONE)
        r->cancel = r->end_wait = end_wait;
    else
        respond(&call->election);
}
