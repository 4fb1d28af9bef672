/* Routes, completes and cancels the calls about a transactional id (see transaction_op.h). */
#include "node/service/transactions/transaction_op.h"

#include "node/cluster/role/role.h"
#include "node/cluster/role/role_outlook.h"
#include "node/env/limit_usage.h"
#include "node/session/access.h"
#include "node/session/creators.h"
#include "node/transaction/runtime.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

/* Time for which a call waits for the markers of the previous transaction. It covers an election in one of
 * that transaction's partitions. */
enum { ENDING_WAIT_MS = 5000 };

/* ---- completion ---- */

static void deliver(struct async *a)
{
    struct transaction_op *op = container_of(a, struct transaction_req, async)->op;
    int status = a->status;
    access_change_end(op->change, status);
    op->req->op = NULL;
    op->cb(op->req, status);
    free(op->user);
    free(op->partitions);
    free(op);
}

void transaction_op_fail(struct transaction_op *op, int status, const char *message)
{
    async_explain_text(&op->req->async, message);
    async_complete_later(&op->req->async, status);
    async_submitted(&op->req->async);
}

void transaction_op_done(struct partition_call *call, int status)
{
    struct transaction_op *op = container_of(call, struct transaction_op, call);
    op->req->route = call->route;
    async_complete(&op->req->async, status);
}

static void cancel(struct async *a)
{
    struct transaction_op *op = container_of(a, struct transaction_req, async)->op;
    op->session = NULL;
    if (env_timer_running(&op->topic_poll)) {
        env_timer_stop(op->service->env, &op->topic_poll);
        transaction_op_fail(op, ERR_CANCELED, NULL);
    } else if (op->is_routed && !partition_router_cancel(&op->call) &&
               coordinator_req_try_stop(&op->request)) {
        partition_router_finish_later(&op->call, ERR_CANCELED);
    }
}

static const struct async_type transaction_type = {.deliver = deliver, .cancel = cancel};

struct transaction_op *transaction_op_create(const struct session *session, struct transaction_req *req,
                                             transaction_cb cb)
{
    struct transaction_op *op = req->op = memory_zalloc(sizeof(*op));
    op->req = req;
    op->cb = cb;
    op->session = session;
    op->service = session->service;
    async_begin(&req->async, &transaction_type, session->service->env);
    req->view = NULL;
    req->route = (struct route){.kind = ROUTE_UNKNOWN};
    return op;
}

/* ---- rights ---- */

static int authorize_id(struct transaction_op *op)
{
    return authorize_again(op->session, &op->decision, op->operation, ACL_TRANSACTIONAL_ID,
                           op->req->transactional_id);
}

bool transaction_op_admit(struct transaction_op *op, enum acl_operation operation)
{
    op->operation = operation;
    if (!transactional_id_is_valid(op->req->transactional_id)) {
        transaction_op_fail(op, ERR_INVALID_ARGUMENT, "a transactional id has 1 to 1024 bytes");
        return false;
    }
    if (operation == ACL_WRITE && transactional_id_is_own(op->req->transactional_id)) {
        transaction_op_fail(op, ERR_TRANSACTIONAL_ID_DENIED,
                            "ids that begin with " OWN_TRANSACTIONAL_ID_PREFIX " are reserved for the nodes");
        return false;
    }
    int denial = authorize_id(op);
    if (denial != 0)
        transaction_op_fail(op, denial, NULL);
    return denial == 0;
}

static int authorize_call(struct partition_call *call)
{
    return authorize_id(container_of(call, struct transaction_op, call));
}

/* ---- routing ---- */

static void run_on_leader(struct partition_call *call, struct partition *partition)
{
    struct transaction_op *op = container_of(call, struct transaction_op, call);
    /* The client may have repeated the request on another coordinator, and begun its next transaction. */
    if (op->session->is_leaving)
        partition_router_finish_later(call, ERR_CANCELED);
    else
        op->run(op, partition);
}

static const struct partition_call_ops routed_ops = {
    .authorize = authorize_call, .ordered = true, .run = run_on_leader, .done = transaction_op_done};

static void on_topic_poll(struct env_timer *timer);

static void route(struct transaction_op *op)
{
    struct service *s = op->service;
    int status = transaction_runtime_require_topic(s->transaction_runtime);
    if (status == ERR_LEADER_NOT_AVAILABLE && !s->draining && env_now_ns(s->env) < op->topic_deadline_ns) {
        env_timer_start(s->env, &op->topic_poll, TRANSACTIONS_TOPIC_POLL_MS * NS_PER_MS, on_topic_poll);
        return;
    }
    if (status != 0) {
        transaction_op_fail(op, status, "the cluster has not created " TRANSACTIONS_TOPIC " yet");
        return;
    }
    uint32_t index = transaction_runtime_partition(s->transaction_runtime, op->req->transactional_id)->index;
    partition_call_init(&op->call,
                        partition_id_of(transaction_runtime_topic(s->transaction_runtime)->id, index));
    op->is_routed = true;
    partition_router_start(&op->call, op->session, &routed_ops);
}

static void on_topic_poll(struct env_timer *timer)
{
    route(container_of(timer, struct transaction_op, topic_poll));
}

void transaction_op_route(struct transaction_op *op,
                          void (*run)(struct transaction_op *op, struct partition *partition))
{
    op->run = run;
    op->topic_deadline_ns = env_now_ns(op->service->env) + TRANSACTIONS_TOPIC_WAIT_MS * NS_PER_MS;
    route(op);
    async_submitted(&op->req->async);
}

/* ---- requests to the coordinator ---- */

static void on_result(struct coordinator_req *request, int status)
{
    struct transaction_op *op = container_of(request, struct transaction_op, request);
    enum transaction_event_kind kind = request->event.kind;
    async_explain_text(&op->req->async, request->result.message);
    if (status == ERR_NOT_PRIMARY && !op->service->is_stopped) {
        async_explain_text(&op->req->async, cluster_write_rejection(op->service->cluster));
        status = cluster_consumer_error(op->service->cluster, status);
    }
    if (status == 0 && (kind == TRANSACTION_EVENT_INIT || kind == TRANSACTION_EVENT_END)) {
        op->req->producer_id = request->result.producer.id;
        op->req->producer_epoch = request->result.producer.epoch;
    }
    partition_router_retry_or_finish(&op->call, status);
}

static void on_not_started(struct env_task *task)
{
    struct transaction_op *op = container_of(task, struct transaction_op, retry);
    partition_router_retry_or_finish(&op->call, ERR_LEADER_NOT_AVAILABLE);
}

static bool id_exists(const void *coordinator, const void *id, size_t size)
{
    struct transaction_view view;
    (void)size;
    return transaction_coordinator_view(coordinator, id, &view);
}

static double owned_ids(const void *coordinator, const char *user)
{
    return transaction_coordinator_created_ids(coordinator, user_tag(user));
}

static bool is_within_share(const struct transaction_op *op, const struct transaction_coordinator *c)
{
    const char *id = op->req->transactional_id;
    if (op->request.event.kind != TRANSACTION_EVENT_INIT || op->session == NULL || id_exists(c, id, 0))
        return true;
    const struct charged_creation creation = {.kind = CREATES_TRANSACTIONAL_ID,
                                              .limit = LIMIT_TRANSACTIONAL_IDS,
                                              .table = op->call.raft_group_id,
                                              .key = id,
                                              .key_size = strlen(id) + 1,
                                              .cost = transaction_coordinator_id_cost(c, id),
                                              .used = transaction_coordinator_fullness(c),
                                              .exists = id_exists,
                                              .owned = owned_ids,
                                              .context = c};
    return creators_admit(op->session, &creation);
}

static bool is_open(const void *coordinator, const void *id, size_t size)
{
    struct transaction_view view;
    (void)size;
    return transaction_coordinator_view(coordinator, id, &view) && view.state == TRANSACTION_ONGOING;
}

static double owned_open(const void *coordinator, const char *user)
{
    return transaction_coordinator_created_open(coordinator, user_tag(user));
}

/* Transactions are frequent, so they are only attributed to users while many are open. */
static bool may_begin(const struct transaction_op *op, const struct transaction_coordinator *c)
{
    const char *id = op->req->transactional_id;
    double cost = 1.0 / op->service->config->max_open_transactions;
    double used = cost * (double)transaction_coordinator_open_count(c);
    if (used < 0.25 || op->request.event.kind != TRANSACTION_EVENT_ADD || op->session == NULL ||
        is_open(c, id, 0))
        return true;
    const struct charged_creation creation = {CREATES_TRANSACTION,
                                              op->call.raft_group_id,
                                              id,
                                              strlen(id) + 1,
                                              cost,
                                              used,
                                              .exists = is_open,
                                              .owned = owned_open,
                                              .limit = LIMIT_OPEN_TRANSACTIONS,
                                              .context = c};
    return creators_admit(op->session, &creation);
}

void transaction_op_submit(struct transaction_op *op, struct partition *partition)
{
    struct transaction_coordinator *c = transaction_coordinator_of(partition);
    if (c != NULL && !(is_within_share(op, c) && may_begin(op, c))) {
        async_explain_text(&op->req->async,
                           op->request.event.kind == TRANSACTION_EVENT_ADD
                               ? "the user has its share of the limit open_transactions; end some, or raise "
                                 "max-open-transactions"
                               : "the user has its share of the limit transactional_ids; reuse ids, or raise "
                                 "max-transactional-ids");
        partition_router_finish_later(&op->call, ERR_TOO_MANY_TRANSACTIONS);
        return;
    }
    if (c != NULL)
        transaction_coordinator_submit(c, op->req->transactional_id, &op->request, ENDING_WAIT_MS, on_result);
    else /* The coordinator starts at the end of the loop iteration in which the leader becomes ready. */
        env_defer(op->service->env, &op->retry, on_not_started);
}
