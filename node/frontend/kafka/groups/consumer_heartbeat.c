/* Handles ConsumerGroupHeartbeat (KIP-848), with which a consumer joins a native group, receives its
 * assignments, reports its partitions and leaves, and ShareGroupHeartbeat (KIP-932), which has a subset of
 * its fields. */
#include "node/frontend/kafka/connection/kafka_connection.h"
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "node/service/groups/polling_members.h"
#include "node/service/groups/share_groups.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>

enum { OLDEST_WITH_OWN_ID = 1 }; /* From this version on, the client chooses its member id. */

struct heartbeat_call {
    struct group_poll_req req;
    char new_member_id[33];
};

/* ---- the response ---- */

/* Returns the assignment, or NULL if the arena is full. */
static struct kafka_consumer_heartbeat_assignment *encode_assignment(struct request *r,
                                                                     const struct partition_set *set)
{
    struct kafka_consumer_heartbeat_assignment *a = KAFKA_NEW(&r->arena, consumer_heartbeat_assignment, 1);
    struct kafka_consumer_heartbeat_topic *t =
        KAFKA_NEW(&r->arena, consumer_heartbeat_topic, kafka_count_topics(set));
    if (a == NULL || t == NULL)
        return NULL;
    a->topic_partitions.items = t;
    for (size_t i = 0; i < set->count; i += (size_t)t->partitions.count, t++) {
        memcpy(t->topic_id.bytes, set->items[i].topic_id, TOPIC_ID_SIZE);
        t->partitions.items = kafka_copy_partitions(r, set, i, &t->partitions.count);
        a->topic_partitions.count++;
    }
    return a;
}

static void respond_error(struct request *r, int16_t error, const char *message)
{
    struct kafka_consumer_heartbeat_response response = kafka_consumer_heartbeat_response_default;
    response.error_code = error;
    response.error_message = kafka_string_of(message);
    kafka_respond(r, &response);
}

/* The node logs the cause, because librdkafka shows only the text of the error code. */
static void reject_classic_group(struct request *r, const char *group, const char *reason)
{
    char quoted[320];
    if (r->connection != NULL && connection_is_open(r->connection))
        LOG_REJECTION(r->connection, "rejected a KIP-848 consumer: its classic group cannot convert",
                      "consumer_group=%s peer=%s reason=\"%s\"", logger_quote(quoted, sizeof(quoted), group),
                      env_stream_peer(r->connection->stream), reason);
    respond_error(r, KAFKA_ERR_GROUP_ID_NOT_FOUND, reason);
}

static void respond_failure(struct group_req *base, int status)
{
    if (status == ERR_MIXED_PROTOCOLS)
        reject_classic_group(base->data, base->group, error_describe(base->error));
    else if (status == ERR_FENCED_EPOCH)
        respond_error(base->data, KAFKA_ERR_FENCED_MEMBER_EPOCH,
                      "the epoch is not one of this member's: give up all partitions and join again");
    else
        respond_error(base->data,
                      status == ERR_INVALID_GROUP ? KAFKA_ERR_INVALID_REQUEST
                                                  : kafka_group_error(base, status),
                      kafka_group_error_message(status, error_describe(base->error)));
}

static void on_polled(struct group_req *base, int status)
{
    struct request *r = base->data;
    struct engine_poll *poll = &container_of(base, struct group_poll_req, read.base)->poll;
    struct kafka_consumer_heartbeat_response response = kafka_consumer_heartbeat_response_default;
    response.member_id = kafka_string_of(poll->member_id);
    response.member_epoch = poll->new_epoch;
    response.heartbeat_interval_ms = (int32_t)poll->interval_ms;
    if (poll->has_assignment)
        response.assignment = encode_assignment(r, &poll->assigned);
    partition_set_close(&poll->assigned);
    partition_set_close(&poll->owned);
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else if (status != 0)
        respond_failure(base, status);
    else
        kafka_respond(r, &response);
}

/* ---- the request ---- */

/* Converts a nullable string. Returns false if it contains a zero byte, or the arena is full. */
static bool decode_text(struct request *r, struct kafka_string from, const char **to)
{
    return kafka_string_is_null(from) || (*to = kafka_request_text(r, from)) != NULL;
}

/* Returns NULL if a name contains a zero byte, or the arena is full. */
static char **decode_names(struct request *r, const struct kafka_string *from, size_t count)
{
    char **names = arena_alloc(&r->arena, (count + 1) * sizeof(names[0]));
    for (size_t i = 0; names != NULL && i < count; i++)
        if ((names[i] = (char *)(uintptr_t)kafka_request_text(r, from[i])) == NULL)
            return NULL;
    return names;
}

static bool decode_topics(struct request *r, struct engine_poll *poll)
{
    const struct kafka_consumer_heartbeat_request *m = r->message;
    poll->has_topics = m->subscribed_topic_names.count >= 0;
    poll->topic_count = poll->has_topics ? (size_t)m->subscribed_topic_names.count : 0;
    poll->topics = decode_names(r, m->subscribed_topic_names.items, poll->topic_count);
    return poll->topics != NULL;
}

static bool decode_texts(struct request *r, struct engine_poll *poll)
{
    const struct kafka_consumer_heartbeat_request *m = r->message;
    return decode_text(r, m->member_id, &poll->member_id) &&
           decode_text(r, m->instance_id, &poll->instance_id) && decode_text(r, m->rack_id, &poll->rack) &&
           decode_text(r, m->subscribed_topic_regex, &poll->regex) && decode_topics(r, poll);
}

/* Translates Kafka's name of an assignor. Returns false if it is unknown. */
static bool decode_assignor(struct kafka_string name, struct engine_poll *poll)
{
    poll->assignor = kafka_string_is(name, "uniform") ? "sticky"
                     : kafka_string_is(name, "range") ? "range"
                                                      : NULL;
    return poll->assignor != NULL || kafka_string_is_null(name);
}

static void decode_owned(const struct kafka_consumer_heartbeat_request *m, struct engine_poll *poll)
{
    poll->has_owned = m->topic_partitions.count >= 0;
    for (int32_t i = 0; i < m->topic_partitions.count; i++) {
        const struct kafka_consumer_heartbeat_topic *t = &m->topic_partitions.items[i];
        for (int32_t k = 0; k < t->partitions.count; k++)
            partition_set_append(&poll->owned, t->topic_id.bytes, (uint32_t)t->partitions.items[k]);
    }
    partition_set_sort(&poll->owned);
}

static const char *create_member_id(struct request *r, struct heartbeat_call *call)
{
    uint64_t random[2];
    env_random_bytes(r->server->env, random, sizeof(random));
    snprintf(call->new_member_id, sizeof(call->new_member_id), "%016" PRIx64 "%016" PRIx64, random[0],
             random[1]);
    return call->new_member_id;
}

void kafka_consumer_heartbeat(struct request *r)
{
    const struct kafka_consumer_heartbeat_request *m = r->message;
    struct heartbeat_call *call = kafka_group_call(r, sizeof(*call), m->group_id);
    struct engine_poll *poll = &call->req.poll;
    if (!decode_texts(r, poll)) {
        respond_error(r, KAFKA_ERR_INVALID_REQUEST, "a string contains a zero byte, or is too long");
    } else if (m->member_epoch == POLL_JOIN && m->rebalance_timeout_ms < 0) {
        respond_error(r, KAFKA_ERR_INVALID_REQUEST, "a join must have a rebalance timeout");
    } else if (!decode_assignor(m->server_assignor, poll)) {
        respond_error(r, KAFKA_ERR_UNSUPPORTED_ASSIGNOR, "group.remote.assignor must be uniform or range");
    } else {
        if (r->version < OLDEST_WITH_OWN_ID && m->member_epoch == POLL_JOIN && poll->member_id[0] == '\0')
            poll->member_id = create_member_id(r, call);
        poll->epoch = m->member_epoch;
        poll->revocation_timeout_ms = m->rebalance_timeout_ms > 0 ? (uint32_t)m->rebalance_timeout_ms : 0;
        poll->interval_is_timeout = kafka_connection_of(r->connection)->may_be_librdkafka;
        decode_owned(m, poll);
        group_poll(request_session(r), &call->req, on_polled);
    }
}

/* ---- share groups ---- */

static void on_share_heartbeat(struct group_req *base, int status)
{
    struct request *r = base->data;
    const struct share_heartbeat_req *req = container_of(base, struct share_heartbeat_req, base);
    struct kafka_share_heartbeat_response response = kafka_share_heartbeat_response_default;
    if (status != 0) {
        response.error_code =
            status == ERR_INVALID_GROUP ? KAFKA_ERR_INVALID_REQUEST : kafka_share_group_error(base, status);
        response.error_message =
            kafka_string_of(kafka_group_error_message(status, error_describe(base->error)));
    } else {
        response.member_id = kafka_string_of(req->member_id);
        response.member_epoch = req->new_epoch;
        response.heartbeat_interval_ms = (int32_t)req->interval_ms;
        response.assignment = req->assigned != NULL ? encode_assignment(r, req->assigned) : NULL;
    }
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, &response);
}

void kafka_share_heartbeat(struct request *r)
{
    const struct kafka_share_heartbeat_request *m = r->message;
    struct share_heartbeat_req *req = kafka_group_call(r, sizeof(*req), m->group_id);
    req->epoch = m->member_epoch;
    req->interval_is_timeout = kafka_connection_of(r->connection)->may_be_librdkafka;
    req->has_topics = m->subscribed_topic_names.count >= 0;
    req->topic_count = req->has_topics ? (size_t)m->subscribed_topic_names.count : 0;
    req->topics = decode_names(r, m->subscribed_topic_names.items, req->topic_count);
    if (req->topics != NULL && decode_text(r, m->member_id, &req->member_id) &&
        decode_text(r, m->rack_id, &req->rack)) {
        share_heartbeat(request_session(r), req, on_share_heartbeat);
    } else {
        struct error error;
        req->base.error = &error;
        on_share_heartbeat(&req->base, error_set(&error, ERR_INVALID_ARGUMENT,
                                                 "a string contains a zero byte, or is too long"));
    }
}
