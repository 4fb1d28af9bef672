/* Sends batches of audit events to the leaders of __audit; see audit_topic.h. */
#include "node/service/audit_topic.h"
#include "node/cluster/cluster.h"
#include "node/cluster/operations/operations.h"
#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "node/partition/partition.h"
#include "node/rpc/rpc.h"
#include "node/security/audit_queue.h"
#include "node/service/partition_router.h"
#include "proto/batch.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <sodium/crypto_hash_sha256.h>
#include <stdlib.h>

enum {
    REQUEST_TIMEOUT_MS = 3000,
    PATIENCE_MS = 10000, /* An election or the creation of the topic is no error. */
};

struct audit_topic {
    struct service *service;
    struct audit_queue *queue; /* NULL if this node does not write to the topic. */
    struct rpc_request requests[AUDIT_LANES];
    struct cluster_op creation;
    bool is_creating;
    struct env_timer stop_timer;
    void (*stopped)(void *data); /* Set only during the stop. */
    void *stopped_data;
};

/* Returns 0 and the partition's Raft group, or the reason why there is none. */
static int find_partition(const struct service *s, unsigned lane, uint64_t *raft_group_id)
{
    if (!cluster_metadata_loaded(s->cluster))
        return ERR_LEADER_NOT_AVAILABLE;
    if (cluster_write_rejection(s->cluster) != NULL)
        return ERR_NOT_PRIMARY;
    const struct topic_meta *topic = metadata_topic(cluster_metadata(s->cluster), AUDIT_TOPIC);
    if (topic == NULL)
        return ERR_UNKNOWN_TOPIC;
    /* A user may have taken the name before it was reserved. */
    if (!topic->internal || lane >= topic->partition_count)
        return ERR_TOPIC_EXISTS;
    *raft_group_id = topic->partitions[lane].raft_group_id;
    return 0;
}

static void end_batch(struct audit_batch *batch, int status)
{
    audit_batch_end(batch, status == 0 ? batch->count : 0, status);
}

/* ---- the leader ---- */

struct append {
    struct produce_req req;
    struct rpc_call *call;     /* Set for the batch of another core. */
    struct audit_batch *batch; /* Set for this core's. */
};

static void on_appended(struct produce_req *req, int status)
{
    struct append *a = container_of(req, struct append, req);
    if (a->call != NULL)
        rpc_respond(a->call, status, NULL);
    else
        end_batch(a->batch, status);
    free(a);
}

/* Returns 0 if the append has started. */
static int start_append(struct service *s, unsigned lane, struct slice records, struct append sender)
{
    uint64_t raft_group_id;
    int rv = find_partition(s, lane, &raft_group_id);
    if (rv != 0)
        return rv;
    if (partition_router_route(s, raft_group_id).kind != ROUTE_LOCAL)
        return ERR_NOT_LEADER;
    struct partition *p = broker_partition(s->broker, raft_group_id);
    /* Other internal topics may use the disk's reserve, but any client can cause audit events. */
    if (raft_group_lacks_space(partition_group(p), DISK_SPACE_LOW))
        return ERR_NO_SPACE;
    struct append *a = memory_alloc(sizeof(*a));
    *a = sender;
    partition_produce(p, &a->req, &records, ACKS_ALL, on_appended);
    return 0;
}

/* The payload is the lane, as one byte, and a record batch. */
static void on_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    const struct slice payload = request->payload;
    int rv = ERR_PROTOCOL;
    if (payload.size > 1 && payload.data[0] < AUDIT_LANES) {
        struct slice records = slice_copy(payload.data + 1, payload.size - 1);
        rv = start_append(data, payload.data[0], records, (struct append){.call = call});
        slice_unref(&records);
    }
    if (rv != 0)
        rpc_respond(call, rv, NULL);
}

/* ---- the writer ---- */

static int64_t idempotency_key(struct env *env, const struct audit_batch *batch)
{
    unsigned char digest[crypto_hash_sha256_BYTES];
    crypto_hash_sha256_state hash;
    crypto_hash_sha256_init(&hash);
    for (size_t i = 0; i < batch->count; i++)
        crypto_hash_sha256_update(&hash, batch->lines[i]->text.data, batch->lines[i]->text.size);
    crypto_hash_sha256_final(&hash, digest);
    if (env_sabotaged(env, SABOTAGE_AUDIT_REPEATED))
        env_random_bytes(env, digest, sizeof(digest));
    return PRODUCER_ID_FIRST_KEY + (int64_t)(load_be64(digest) >> 2);
}

static int encode_records(const struct service *s, const struct audit_batch *batch, struct slice *records)
{
    static const unsigned char json[] = "application/json";
    const struct record_header type = {HEADER_CONTENT_TYPE, strlen(HEADER_CONTENT_TYPE), json,
                                       sizeof(json) - 1};
    struct batch_builder builder;
    struct bytes bytes = {0};
    batch_builder_init(&builder);
    for (size_t i = 0; i < batch->count; i++)
        batch_builder_add(&builder, cluster_wall_ms(s->cluster), NULL, 0, batch->lines[i]->text.data,
                          batch->lines[i]->text.size, &type, 1);
    int rv = batch_builder_finish(
        &builder, &(struct batch_options){.producer_id = idempotency_key(s->env, batch)}, &bytes);
    *records = rv == 0 ? slice_copy(bytes.data, bytes.size) : slice_none();
    bytes_close(&bytes);
    batch_builder_close(&builder);
    return rv;
}

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    (void)response;
    end_batch(req->data, status);
}

/* Returns 0 if the batch is in flight. */
static int send_batch(struct audit_topic *t, struct audit_batch *batch, struct route route)
{
    struct service *s = t->service;
    struct slice records;
    int rv = route.kind == ROUTE_LOCAL || route.kind == ROUTE_REMOTE ? encode_records(s, batch, &records)
                                                                     : ERR_LEADER_NOT_AVAILABLE;
    if (rv != 0)
        return rv;
    if (route.kind == ROUTE_LOCAL) {
        rv = start_append(s, batch->lane, records, (struct append){.batch = batch});
        slice_unref(&records);
        return rv;
    }
    const struct slice payload[] = {slice_copy(&(uint8_t){(uint8_t)batch->lane}, 1), records};
    t->requests[batch->lane].data = batch;
    return rpc_request_send(s->rpc, &t->requests[batch->lane], route.leader_id, RPC_REQUEST_AUDIT,
                            &(struct rpc_body){.payload = payload, .payload_count = 2}, REQUEST_TIMEOUT_MS,
                            on_response);
}

static void on_created(struct cluster_op *op)
{
    /* After a failure, the batch's next attempt tries again. */
    container_of(op, struct audit_topic, creation)->is_creating = false;
}

static void create_topic(struct audit_topic *t)
{
    struct cluster *c = t->service->cluster;
    /* Until the cluster is founded, the topic would not get its replicas on all founders. */
    if (t->is_creating || !cluster_metadata_current(c) ||
        metadata_topic(cluster_metadata(c), OFFSETS_TOPIC) == NULL)
        return;
    t->is_creating = true;
    t->creation = (struct cluster_op){.timeout_ms = REQUEST_TIMEOUT_MS};
    cluster_create_internal_topic(c, &t->creation, AUDIT_TOPIC, AUDIT_LANES, on_created);
}

static void write_batch(void *data, struct audit_batch *batch)
{
    struct audit_topic *t = data;
    uint64_t raft_group_id;
    int rv = find_partition(t->service, batch->lane, &raft_group_id);
    if (rv == ERR_UNKNOWN_TOPIC)
        create_topic(t);
    if (rv == 0)
        rv = send_batch(t, batch, partition_router_route(t->service, raft_group_id));
    if (rv != 0)
        end_batch(batch, rv);
}

/* ---- life cycle ---- */

struct audit_topic *audit_topic_start(struct service *s)
{
    struct audit_topic *t = memory_zalloc(sizeof(*t));
    t->service = s;
    t->queue = audit_queue_of(s->sessions.audit, AUDIT_TO_TOPIC);
    if (t->queue != NULL)
        audit_queue_set_writer(t->queue, (struct audit_writer){write_batch, t, PATIENCE_MS});
    rpc_set_request_handler(s->rpc, RPC_REQUEST_AUDIT, on_request, s);
    return t;
}

static void finish_stop(struct audit_topic *t)
{
    void (*stopped)(void *data) = t->stopped;
    t->stopped = NULL;
    env_timer_stop(t->service->env, &t->stop_timer);
    if (t->queue != NULL)
        audit_queue_set_writer(t->queue, (struct audit_writer){0});
    rpc_set_request_handler(t->service->rpc, RPC_REQUEST_AUDIT, NULL, NULL);
    stopped(t->stopped_data);
}

static void on_stop_due(struct env_timer *timer)
{
    finish_stop(container_of(timer, struct audit_topic, stop_timer));
}

/* The queue calls this from a callback of the broker or the RPC layer, in which the node cannot stop them. */
static void on_drained(void *data)
{
    struct audit_topic *t = data;
    if (t->stopped != NULL)
        env_timer_start(t->service->env, &t->stop_timer, 0, on_stop_due);
}

void audit_topic_stop(struct audit_topic *t, uint64_t timeout_ms, void (*stopped)(void *data), void *data)
{
    t->stopped = stopped;
    t->stopped_data = data;
    if (t->queue == NULL || timeout_ms == 0) {
        finish_stop(t);
        return;
    }
    env_timer_start(t->service->env, &t->stop_timer, timeout_ms * NS_PER_MS, on_stop_due);
    audit_queue_drain(t->queue, timeout_ms, on_drained, t);
}

void audit_topic_destroy(struct audit_topic *t)
{
    free(t);
}
