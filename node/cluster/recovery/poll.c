/* Sends the requests of a recovery, and collects their responses. */
#include "node/cluster/recovery/poll.h"
#include "node/cluster/common/forward.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <stdlib.h>

static void clear_response(struct survivor *s)
{
    flotilla__recovery__peer_response__free_unpacked(s->response, NULL);
    s->response = NULL;
    slice_unref(&s->metadata);
    s->metadata = (struct slice){0};
}

static void clear_takeovers(struct survivor *s)
{
    for (size_t i = 0; i < s->takeover_count; i++) {
        free(s->takeovers[i]->learners);
        free(s->takeovers[i]);
    }
    free(s->takeovers);
    s->takeovers = NULL;
    s->takeover_count = 0;
}

void poll_clear(struct poll *poll)
{
    for (unsigned i = 0; i < poll->count; i++) {
        clear_response(&poll->survivors[i]);
        clear_takeovers(&poll->survivors[i]);
    }
}

/* ---- the survivors ---- */

static int compare_with_survivor(const void *key, const void *item)
{
    uint32_t a = *(const uint32_t *)key, b = ((const struct survivor *)item)->node_id;
    return (a > b) - (a < b);
}

struct survivor *poll_survivor(struct poll *poll, uint32_t node_id)
{
    if (poll->count == 0)
        return NULL;
    return bsearch(&node_id, poll->survivors, poll->count, sizeof *poll->survivors, compare_with_survivor);
}

struct listing {
    const uint32_t *lost;
    size_t lost_count;
    uint32_t ids[CLUSTER_NODES_MAX];
    unsigned count;
};

static void list_unless_lost(void *data, const Flotilla__NodeRecord *node)
{
    struct listing *l = data;
    for (size_t i = 0; i < l->lost_count; i++)
        if (l->lost[i] == host_of_node(node->id))
            return;
    /* A core that has never registered has no address, and no replicas. */
    if (l->count < CLUSTER_NODES_MAX && (core_of_node(node->id) == 0 || node_has_registered(node)))
        l->ids[l->count++] = node->id;
}

bool poll_set_survivors(struct poll *poll, const struct metadata *m, const uint32_t *lost, size_t lost_count)
{
    struct listing l = {.lost = lost, .lost_count = lost_count};
    bool has_new = false;
    metadata_each_node(m, list_unless_lost, &l);
    for (unsigned i = 0; i < l.count; i++)
        has_new = has_new || poll_survivor(poll, l.ids[i]) == NULL;
    poll_clear(poll);
    poll->survivors = memory_realloc(poll->survivors, (l.count + 1) * sizeof *poll->survivors);
    for (poll->count = 0; poll->count < l.count; poll->count++)
        poll->survivors[poll->count] = (struct survivor){.node_id = l.ids[poll->count], .poll = poll};
    return has_new;
}

void poll_add_takeover(struct survivor *s, const Flotilla__Recovery__Takeover *takeover)
{
    Flotilla__Recovery__Takeover *copy = memory_dup(takeover, sizeof *takeover);
    copy->learners =
        copy->n_learners > 0 ? memory_dup(copy->learners, copy->n_learners * sizeof *copy->learners) : NULL;
    s->takeovers = memory_realloc(s->takeovers, (s->takeover_count + 1) * sizeof *s->takeovers);
    s->takeovers[s->takeover_count++] = copy;
}

/* ---- requests ---- */

static void take_response(struct survivor *s, int status, const struct rpc_received *response)
{
    s->status = status;
    if (status != 0)
        return;
    s->response = flotilla__recovery__peer_response__unpack(NULL, response->header_size, response->header);
    s->status = s->response != NULL ? 0 : ERR_PROTOCOL;
    if (response->payload.size > 0)
        s->metadata = slice_ref(response->payload);
}

static void release(struct poll *poll)
{
    if (--poll->in_flight == 0)
        poll->done(poll);
}

static void on_response(struct rpc_request *request, int status, const struct rpc_received *response)
{
    struct survivor *s = container_of(request, struct survivor, request);
    take_response(s, status, response);
    release(s->poll);
}

static void serve_locally(struct survivor *s, const Flotilla__Recovery__PeerRequest *request)
{
    struct bytes header;
    struct slice metadata = {0};
    bytes_init(&header);
    int status = survivor_serve(s->poll->cluster, request, &header, &metadata);
    take_response(s, status, &(struct rpc_received){header.data, header.size, metadata});
    slice_unref(&metadata);
    bytes_close(&header);
}

static void send_request(struct survivor *s, const Flotilla__Recovery__PeerRequest *request)
{
    s->status = rpc_request_send(cluster_options(s->poll->cluster)->rpc, &s->request, s->node_id,
                                 RPC_REQUEST_RECOVERY, &(struct rpc_body){.header = &request->base},
                                 ATTEMPT_TIMEOUT_MS, on_response);
    s->poll->in_flight += s->status == 0;
}

void poll_start(struct poll *poll, Flotilla__Recovery__PeerRequest request, uint32_t metadata_from)
{
    poll->in_flight = 1;
    for (unsigned i = 0; i < poll->count; i++) {
        struct survivor *s = &poll->survivors[i];
        clear_response(s);
        request.takeovers = s->takeovers;
        request.n_takeovers = s->takeover_count;
        request.wants_metadata = s->node_id == metadata_from;
        if (s->node_id == cluster_self(poll->cluster))
            serve_locally(s, &request);
        else
            send_request(s, &request);
        clear_takeovers(s);
    }
    release(poll);
}

static int compare_with_replica(const void *key, const void *item)
{
    uint64_t a = *(const uint64_t *)key, b = (*(Flotilla__Recovery__Replica *const *)item)->raft_group_id;
    return (a > b) - (a < b);
}

const Flotilla__Recovery__Replica *poll_replica(const struct survivor *s, uint64_t raft_group_id)
{
    if (s->response->n_replicas == 0)
        return NULL;
    Flotilla__Recovery__Replica *const *found = bsearch(
        &raft_group_id, s->response->replicas, s->response->n_replicas, sizeof *found, compare_with_replica);
    return found != NULL ? *found : NULL;
}
