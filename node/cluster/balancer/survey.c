/* Measures this node's replicas, and collects the measurements of other nodes. */
#include "node/cluster/balancer/survey.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/consensus/wire/message.h"
#include "proto/error.h"
#include "proto/schema/peer.pb-c.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* ---- measuring ---- */

static void measure_replica(const struct cluster *c, uint64_t raft_group_id,
                            Flotilla__ReplicaSizesResponse *response)
{
    const struct raft_group *group =
        cluster_options(c)->replicas->group(cluster_options(c)->replicas_data, raft_group_id);
    if (group == NULL)
        return;
    response->raft_group_ids[response->n_raft_group_ids++] = raft_group_id;
    response->bytes[response->n_bytes++] = log_size_bytes(raft_group_log(group));
}

/* The caller releases the response with free_response. */
static Flotilla__ReplicaSizesResponse measure(const struct cluster *c,
                                              const Flotilla__ReplicaSizesRequest *request)
{
    Flotilla__ReplicaSizesResponse response = FLOTILLA__REPLICA_SIZES_RESPONSE__INIT;
    size_t named = request->n_raft_group_ids;
    size_t count = named > 0 ? named : HASH_COUNT(reconciler_of(c)->replicas);
    response.raft_group_ids = memory_alloc((count + 1) * sizeof(uint64_t));
    response.bytes = memory_alloc((count + 1) * sizeof(uint64_t));
    for (size_t i = 0; i < named; i++)
        measure_replica(c, request->raft_group_ids[i], &response);
    for (const struct replica *r = reconciler_of(c)->replicas; r != NULL && named == 0; r = r->hh.next)
        measure_replica(c, r->raft_group_id, &response);
    return response;
}

static void free_response(Flotilla__ReplicaSizesResponse *response)
{
    free(response->raft_group_ids);
    free(response->bytes);
}

void survey_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    const struct cluster *c = data;
    Flotilla__ReplicaSizesRequest *unpacked =
        flotilla__replica_sizes_request__unpack(NULL, request->header_size, request->header);
    if (unpacked == NULL || unpacked->n_raft_group_ids > CLUSTER_PARTITIONS_MAX) {
        rpc_respond(call, ERR_PROTOCOL, NULL);
    } else if (cluster_phase(c) != CLUSTER_RUNNING) {
        rpc_respond(call, ERR_SHUTTING_DOWN, NULL);
    } else {
        Flotilla__ReplicaSizesResponse response = measure(c, unpacked);
        rpc_respond(call, 0, &(struct rpc_body){.header = &response.base});
        free_response(&response);
    }
    flotilla__replica_sizes_request__free_unpacked(unpacked, NULL);
}

/* ---- collecting ---- */

struct survey {
    struct replica_size *sizes;
    size_t count;
    unsigned pending;
    bool has_failure;
    bool is_destroyed; /* The last pending request frees the survey. */
    void (*cb)(void *data);
    void *data;
};

struct question {
    struct rpc_request request;
    struct survey *survey;
    uint32_t node_id;
};

struct survey *survey_create(void)
{
    return memory_zalloc(sizeof(struct survey));
}

void survey_destroy(struct survey *s)
{
    s->is_destroyed = true;
    if (s->pending > 0)
        return;
    free(s->sizes);
    free(s);
}

static void add_sizes(struct survey *s, uint32_t node_id, const Flotilla__ReplicaSizesResponse *response)
{
    s->sizes = memory_realloc(s->sizes, (s->count + response->n_bytes + 1) * sizeof *s->sizes);
    for (size_t i = 0; i < response->n_bytes; i++) {
        uint64_t id = response->raft_group_ids[i];
        s->sizes[s->count++] = (struct replica_size){id, response->bytes[i], node_id};
    }
}

static void on_response(struct rpc_request *request, int status, const struct rpc_received *received)
{
    struct question *q = container_of(request, struct question, request);
    struct survey *s = q->survey;
    Flotilla__ReplicaSizesResponse *response =
        status == 0 ? flotilla__replica_sizes_response__unpack(NULL, received->header_size, received->header)
                    : NULL;
    if (response != NULL && response->n_bytes == response->n_raft_group_ids &&
        response->n_bytes <= CLUSTER_PARTITIONS_MAX)
        add_sizes(s, q->node_id, response);
    else
        s->has_failure = true;
    flotilla__replica_sizes_response__free_unpacked(response, NULL);
    free(q);
    s->pending--;
    if (s->is_destroyed)
        survey_destroy(s);
    else if (s->pending == 0)
        s->cb(s->data);
}

void survey_ask(struct survey *s, struct cluster *c, uint32_t node_id, uint64_t *raft_group_ids, size_t count,
                uint64_t timeout_ms)
{
    Flotilla__ReplicaSizesRequest request = FLOTILLA__REPLICA_SIZES_REQUEST__INIT;
    request.raft_group_ids = raft_group_ids;
    request.n_raft_group_ids = count;
    if (node_id == cluster_self(c)) {
        Flotilla__ReplicaSizesResponse response = measure(c, &request);
        add_sizes(s, node_id, &response);
        free_response(&response);
        return;
    }
    struct question *q = memory_zalloc(sizeof *q);
    q->survey = s;
    q->node_id = node_id;
    if (rpc_request_send(cluster_options(c)->rpc, &q->request, node_id, RPC_REQUEST_REPLICA_SIZES,
                         &(struct rpc_body){.header = &request.base}, timeout_ms, on_response) == 0) {
        s->pending++;
    } else {
        s->has_failure = true;
        free(q);
    }
}

void survey_await(struct survey *s, void (*cb)(void *data), void *data)
{
    s->cb = cb;
    s->data = data;
    if (s->pending == 0)
        cb(data);
}

/* ---- results ---- */

static int compare_sizes(const void *a, const void *b)
{
    const struct replica_size *left = a;
    const struct replica_size *right = b;
    return left->raft_group_id < right->raft_group_id ? -1 : left->raft_group_id > right->raft_group_id;
}

void survey_sort(struct survey *s)
{
    if (s->count > 0)
        qsort(s->sizes, s->count, sizeof *s->sizes, compare_sizes);
}

bool survey_is_complete(const struct survey *s)
{
    return !s->has_failure;
}

const struct replica_size *survey_find(const struct survey *s, uint64_t raft_group_id, size_t *count)
{
    const struct replica_size key = {.raft_group_id = raft_group_id};
    const struct replica_size *first =
        s->count > 0 ? bsearch(&key, s->sizes, s->count, sizeof key, compare_sizes) : NULL;
    *count = 0;
    if (first == NULL)
        return NULL;
    while (first > s->sizes && first[-1].raft_group_id == raft_group_id)
        first--;
    while (first + *count < s->sizes + s->count && first[*count].raft_group_id == raft_group_id)
        ++*count;
    return first;
}
