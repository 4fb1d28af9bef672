/* The calls with which operators inspect and abort transactions (KIP-664; see transactions.h). */
#include "node/coordinator/native/topic_regex.h"
#include "node/env/pace.h"
#include "node/partition/extension.h"
#include "node/service/transactions/transaction_op.h"

#include "node/service/metadata_view.h"
#include "node/session/access.h"
#include "node/transaction/runtime.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

/* ---- transactional ids ---- */

static void on_confirmed(struct read_index_req *read, int status)
{
    struct transaction_op *op = container_of(read, struct transaction_op, read);
    const struct transaction_coordinator *c = transaction_coordinator_of(partition_router_replica(&op->call));
    struct transaction_view view;
    if (status != 0 || c == NULL) {
        partition_router_retry_or_finish(&op->call, ERR_NOT_LEADER);
        return;
    }
    bool exists = transaction_coordinator_view(c, op->req->transactional_id, &view);
    op->req->view = exists ? &view : NULL;
    partition_router_finish(&op->call, exists ? 0 : ERR_UNKNOWN_TRANSACTION);
}

static void run_describe(struct transaction_op *op, struct partition *partition)
{
    int status = raft_group_read_index(partition_group(partition), &op->read, on_confirmed);
    if (status != 0)
        partition_router_finish_later(&op->call, status);
}

void transaction_describe(const struct session *session, struct transaction_req *req, transaction_cb cb)
{
    struct transaction_op *op = transaction_op_create(session, req, cb);
    if (transaction_op_admit(op, ACL_DESCRIBE))
        transaction_op_route(op, run_describe);
}

static void run_abort(struct transaction_op *op, struct partition *partition)
{
    if (op->change == NULL)
        op->change = access_change_begin(op->session, "abort-transaction", "transactional-id",
                                         op->req->transactional_id, "");
    transaction_op_submit(op, partition);
}

void transaction_abort(const struct session *session, struct transaction_req *req, transaction_cb cb)
{
    struct transaction_op *op = transaction_op_create(session, req, cb);
    op->request.event.kind = TRANSACTION_EVENT_ABORT;
    if (transaction_op_admit(op, ACL_WRITE))
        transaction_op_route(op, run_abort);
}

struct listing {
    const struct session *session;
    void (*each)(void *data, const struct transaction_view *view);
    void *data;
};

static void list_if_permitted(void *data, const struct transaction_view *view)
{
    const struct listing *l = data;
    if (authorize_permits(l->session, ACL_DESCRIBE, ACL_TRANSACTIONAL_ID, view->transactional_id))
        l->each(l->data, view);
}

static const struct transaction_coordinator *coordinator_at(const struct service *s,
                                                            const struct partition_meta *partition)
{
    return transaction_coordinator_of(broker_partition(s->broker, partition->raft_group_id));
}

int transactions_each(const struct session *session,
                      void (*each)(void *data, const struct transaction_view *view), void *data)
{
    const struct service *s = session->service;
    const struct topic_meta *topic = transaction_runtime_topic(s->transaction_runtime);
    uint32_t count = topic != NULL ? topic->partition_count : 0;
    struct listing listing = {session, each, data};
    for (uint32_t i = 0; i < count; i++)
        if (view_leader(s, &topic->partitions[i], NULL) == cluster_self(s->cluster) &&
            coordinator_at(s, &topic->partitions[i]) == NULL)
            return ERR_COORDINATOR_LOADING;
    for (uint32_t i = 0; i < count; i++) {
        const struct transaction_coordinator *c = coordinator_at(s, &topic->partitions[i]);
        if (c != NULL)
            transaction_coordinator_each(c, list_if_permitted, &listing);
    }
    return 0;
}

struct transaction_matcher {
    struct transaction_search *search;
    struct env *env;
    struct pace pace;
    struct topic_regex *regex;
    struct bytes views; /* They own their ids. */
    size_t count, next;
};

static void copy_view(void *data, const struct transaction_view *view)
{
    struct transaction_matcher *m = data;
    const struct transaction_view copy = {.transactional_id = memory_strdup(view->transactional_id),
                                          .producer_id = view->producer_id,
                                          .state = view->state,
                                          .start_time_ms = view->start_time_ms};
    bytes_append(&m->views, &copy, sizeof(copy));
    m->search->held_bytes += sizeof(copy) + strlen(copy.transactional_id) + 1;
    m->count++;
}

static void matcher_destroy(struct transaction_matcher *m)
{
    const struct transaction_view *views = (const void *)m->views.data;
    pace_stop(m->env, &m->pace);
    for (size_t i = 0; i < m->count; i++)
        free((char *)views[i].transactional_id);
    bytes_close(&m->views);
    topic_regex_destroy(m->regex);
    free(m);
}

static void match_ids(struct pace *pace)
{
    struct transaction_matcher *m = container_of(pace, struct transaction_matcher, pace);
    const struct transaction_view *views = (const void *)m->views.data;
    for (; m->next < m->count; m->next++) {
        const struct transaction_view *view = &views[m->next];
        if (!pace_spend(m->env, pace, topic_regex_cost(m->regex, view->transactional_id), match_ids))
            return;
        const enum regex_result result = topic_regex_match(m->regex, view->transactional_id);
        m->search->is_incomplete |= result == REGEX_UNDECIDED;
        if (result == REGEX_MATCHES)
            m->search->each(m->search->data, view);
    }
    m->search->done(m->search->data);
    matcher_destroy(m);
}

int transaction_search_open(const struct session *session, struct transaction_search *search,
                            const char *pattern)
{
    struct transaction_matcher *m = search->matcher = memory_alloc(sizeof(*m));
    *m = (struct transaction_matcher){.search = search,
                                      .env = session->service->env,
                                      .pace.owner = turn_owner_of(session->account),
                                      .regex = topic_regex_create(pattern, NULL)};
    search->held_bytes = 0;
    search->is_incomplete = false;
    int status = m->regex != NULL ? transactions_each(session, copy_view, m) : ERR_INVALID_ARGUMENT;
    if (status != 0)
        matcher_destroy(m);
    return status;
}

void transaction_search_run(struct transaction_search *search)
{
    match_ids(&search->matcher->pace);
}

void transaction_search_stop(struct transaction_search *search)
{
    matcher_destroy(search->matcher);
}

const char *transaction_partition_name(const struct session *session, uint64_t raft_group_id, uint32_t *index)
{
    const struct partition_meta *partition;
    const struct topic_meta *topic =
        metadata_topic_by_group(view_metadata(session->service), raft_group_id, &partition);
    if (topic == NULL || topic->queue_id != 0 ||
        !authorize_permits(session, ACL_DESCRIBE, ACL_TOPIC, topic->name))
        return NULL;
    *index = partition->index;
    return topic->name;
}

/* ---- partitions ---- */

int transaction_each_producer(const struct session *session, const struct partition_id *partition,
                              void (*each)(void *data, const struct producer_view *producer), void *data)
{
    struct topic_access access = {.operation = ACL_READ};
    struct route route;
    struct partition *p;
    int status = partition_router_resolve(session, partition, &access, LEADER_EPOCH_ANY, &route, &p);
    if (status == 0)
        partition_each_producer(p, each, data);
    return status;
}

int transaction_each_replica_producer(const struct session *session, const struct partition_id *partition,
                                      void (*each)(void *data, const struct producer_view *producer),
                                      void *data)
{
    const struct service *s = session->service;
    int status = transaction_each_producer(session, partition, each, data);
    const struct topic_meta *topic = status == ERR_NOT_LEADER || status == ERR_LEADER_NOT_AVAILABLE
                                         ? metadata_topic_by_id(view_metadata(s), partition->topic)
                                         : NULL;
    if (topic == NULL || partition->index >= topic->partition_count)
        return status;
    const struct partition *p =
        broker_partition(s->broker, topic->partitions[partition->index].raft_group_id);
    if (p == NULL || partition_storage(p) == NULL)
        return status;
    partition_each_producer(p, each, data);
    return 0;
}

static int authorize_forced_abort(struct partition_call *call)
{
    struct transaction_op *op = container_of(call, struct transaction_op, call);
    int denial = authorize_again(op->session, &op->decision, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    return denial == 0 && call->id.is_denied ? ERR_TOPIC_DENIED : denial;
}

static void on_forced(struct marker_req *marker, int status)
{
    partition_router_finish(&container_of(marker, struct transaction_op, marker)->call, status);
}

static void run_forced_abort(struct partition_call *call, struct partition *partition)
{
    struct transaction_op *op = container_of(call, struct transaction_op, call);
    const struct marker marker = {.producer_id = op->req->producer_id,
                                  .producer_epoch = op->req->producer_epoch,
                                  .coordinator_epoch = -1,
                                  .decision = -1};
    char detail[AUDITED_DETAIL_SIZE];
    snprintf(detail, sizeof(detail), "partition=%" PRIu32 " producer_id=%" PRId64 " producer_epoch=%d",
             partition_index(partition), marker.producer_id, marker.producer_epoch);
    op->change = access_change_begin(op->session, "force-abort-transaction", "topic",
                                     partition_topic(partition), detail);
    partition_write_marker(partition, &op->marker, &marker, on_forced);
}

void transaction_force_abort(const struct session *session, struct transaction_req *req,
                             const struct partition_id *partition, transaction_cb cb)
{
    static const struct partition_call_ops ops = {
        .authorize = authorize_forced_abort, .run = run_forced_abort, .done = transaction_op_done};
    struct transaction_op *op = transaction_op_create(session, req, cb);
    partition_call_init(&op->call, *partition);
    op->is_routed = true;
    partition_router_start(&op->call, session, &ops);
    async_submitted(&req->async);
}
