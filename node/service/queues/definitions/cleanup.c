/* Orders a declaration and the cleanup of the object's former users. A client that repeats its declarations
 * after a cancellation, a crash or a stall must not get an object that is about to be deleted. */
#include "node/env/sabotage.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/service/removal/removal.h"
#include "proto/error.h"
#include "proto/util/memory.h"

/* Several times TRANSIENT_OWNER_DOWN_MS, after which the queue of an unreachable owner is deleted. */
enum { PROBE_TIMEOUT_MS = 30000 };

/* ---- queues ---- */

static void on_queue_deleted(struct cluster_op *change)
{
    if (change->status == ERR_UNKNOWN_QUEUE)
        change->status = 0;
    op_on_step(change);
}

/* The queue's leader has reported that its end is certain. */
static void delete_ended(struct definition_op *op, const struct queue_meta *q)
{
    struct removal_spec spec = {REMOVE_QUEUE, q->id, .cause = REMOVAL_NODE_ENDED};
    if (q->owner.session_id != 0)
        spec.cause = REMOVAL_CONNECTION_ENDED;
    else if (q->storage != QUEUE_TRANSIENT)
        spec.cause = q->settings.auto_delete ? REMOVAL_AUTO_DELETE : REMOVAL_EXPIRES;
    removal_start(op->service, &op->change, &spec, on_queue_deleted);
}

static void on_probed(struct inspect_req *req, int status)
{
    struct definition_op *op = container_of(req, struct definition_op, probe.req);
    const struct queue_meta *q = metadata_queue_by_id(op_metadata(op), op->probe.queue_id);
    op->probe.count++;
    if (status == 0 || op->session == NULL)
        op_evaluate_again(op);
    else if (status == ERR_TIMED_OUT && q != NULL && q->settings.auto_delete)
        op_finish(op, op_fail(op, status,
                              "auto-delete queue '%s' in vhost '%s' has no leader, or has ended and is still "
                              "moving dead letters; check the cluster's health and their target",
                              op->name, op->vhost));
    else if (status != ERR_UNKNOWN_QUEUE)
        op_finish(op, op_fail(op, status, "queue '%s' in vhost '%s': %s", op->name, op->vhost,
                              req->error->message));
    else if (q == NULL)
        op_evaluate_again(op);
    else
        delete_ended(op, q);
}

/* The owner of an exclusive queue is asked twice. After a stall, it may read the first request before the end
 * of the former connection. */
static unsigned probes_needed(const struct definition_op *op, const struct queue_meta *q)
{
    if (q->storage == QUEUE_TRANSIENT && q->owner.node_id != cluster_self(op->service->cluster))
        return q->owner.session_id != 0 ? 2 : 1;
    return q->settings.auto_delete || q->settings.expires_ms != QUEUE_NO_LIMIT;
}

int op_check_queue_lasts(struct definition_op *op, const struct queue_meta *q, bool is_equivalent)
{
    if (op->probe.queue_id != q->id)
        op->probe.count = 0;
    if (op->probe.count >= probes_needed(op, q) || env_sabotaged(op->service->env, SABOTAGE_CLEANUP_UNFENCED))
        return 0;
    op->probe.queue_id = q->id;
    op->probe.req.timeout_ms = PROBE_TIMEOUT_MS;
    queue_redeclare(op->session, &op->probe.req, q->id, is_equivalent, on_probed);
    return OP_PENDING;
}

/* ---- exchanges ---- */

struct binding_survey {
    const struct definition_op *op;
    bool has_binding, has_lasting_binding;
};

static void survey_binding(void *data, const struct binding_meta *b)
{
    struct binding_survey *survey = data;
    const struct queue_meta *q =
        b->to_exchange ? NULL : metadata_queue(op_metadata(survey->op), survey->op->vhost, b->destination);
    survey->has_binding = true;
    survey->has_lasting_binding |= q != NULL && q->storage != QUEUE_TRANSIENT && !q->settings.auto_delete &&
                                   q->settings.expires_ms == QUEUE_NO_LIMIT;
}

static void on_renewed(struct cluster_op *change)
{
    struct definition_op *op = change->data;
    if (change->status == ERR_UNKNOWN_EXCHANGE)
        op_evaluate_again(op);
    else if (change->status != 0)
        op_on_step(change);
    else
        op_finish(op, 0);
}

int op_keep_exchange(struct definition_op *op, const struct exchange_meta *e)
{
    struct binding_survey survey = {.op = op};
    if (e->auto_delete && !env_sabotaged(op->service->env, SABOTAGE_CLEANUP_UNFENCED))
        metadata_each_binding(op_metadata(op), e, survey_binding, &survey);
    if (!survey.has_binding || survey.has_lasting_binding)
        return op_unchanged(op);
    cluster_renew_exchange(op->service->cluster, &op->change, op->vhost, op->name, on_renewed);
    return OP_PENDING;
}
