/* A call has the leadership confirmed (ReadIndex) while it waits for the catalog and works. It then waits
 * until the state that it has seen is committed, and reads its record. That read ignores removals, because a
 * subject that changes all the time would otherwise never yield its last message. */
#include "node/queue/stream/index_internal.h"

#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { POLL_MS = 100, STEPS_PER_TURN = 256 };

struct index_operation {
    struct list node;
    struct stream_index *index;
    struct stream_call *call; /* NULL after the callback or the cancellation. */
    struct index_search search;
    int64_t awaited_offset;   /* The end of the proposed batches when the call began. */
    int64_t needed_offset;    /* The catalog must reach it, even if a transaction has to end for that. */
    int64_t plain_end_offset; /* That of the index when the call began. */
    uint64_t deadline_ms;     /* For the end of a transaction. */
    bool is_parked;           /* It waits for that end among the finishing calls. */
    struct index_version version;
    int failure;
    unsigned steps;
    bool is_confirming, is_reading; /* The operation must outlive these requests. */
    struct read_index_req read_index;
    struct log_read_req read;
    char filters[];
};

static struct index_operation *operation_of(struct list *node)
{
    return LIST_ITEM(node, struct index_operation, node);
}

static void move_to(struct list *list, struct index_operation *op)
{
    list_remove(&op->node);
    list_push(list, &op->node);
}

static void fail(struct index_operation *op, int status)
{
    if (op->failure == 0)
        op->failure = op->search.has_removed ? ERR_OUTCOME_UNKNOWN : status;
    move_to(&op->index->finishing, op);
    index_wake(op->index);
}

void calls_fail(struct stream_index *x, int status)
{
    struct list failed;
    list_move(&x->finishing, &failed);
    while (!list_empty(&failed))
        fail(operation_of(list_first(&failed)), status);
    while (!list_empty(&x->working))
        fail(operation_of(list_first(&x->working)), status);
}

/* ---- working ---- */

static int check_changeable(const struct stream_index *x, enum stream_action action)
{
    if (action != STREAM_DELETE && action != STREAM_PURGE)
        return 0;
    if (cluster_write_rejection(partition_cluster(x->partition)) != NULL)
        return ERR_NOT_PRIMARY;
    return x->config->is_migrating ? ERR_MIGRATING : 0;
}

static void reset_search(struct index_search *s)
{
    const struct stream_request request = s->request;
    index_search_close(s);
    *s = (struct index_search){.request = request};
}

enum step calls_step(struct stream_index *x)
{
    if (list_empty(&x->working))
        return STEP_IDLE;
    struct index_operation *op = operation_of(list_first(&x->working));
    struct index_search *s = &op->search;
    int status = check_changeable(x, s->request.action);
    /* The catalog cannot pass a hole, and an incomplete one would return outdated messages. */
    if (status == 0 && x->is_loaded &&
        offset_set_has(&queue_log_losses(x->log)->unreadable, x->intake.end_offset))
        status = ERR_CORRUPT;
    if (status != 0) {
        fail(op, status);
        return STEP_TAKEN;
    }
    if (!index_has_reached(x, op->awaited_offset))
        return STEP_IDLE;
    if ((op->is_parked = x->end_offset < op->needed_offset)) {
        move_to(&x->finishing, op);
        return STEP_TAKEN;
    }
    enum step step = index_search_step(x, s);
    if (step == STEP_IDLE && s->request.action == STREAM_NEXT && s->status == ERR_NOT_FOUND &&
        max_i64(x->end_offset, s->request.offset) < op->plain_end_offset) {
        op->needed_offset = op->plain_end_offset;
        reset_search(s);
    } else if (step == STEP_IDLE) {
        op->version = index_version(x);
        move_to(&x->finishing, op);
    } else if (step == STEP_TAKEN && ++op->steps % STEPS_PER_TURN == 0) {
        move_to(&x->working, op);
    }
    return step == STEP_BLOCKED ? STEP_BLOCKED : STEP_TAKEN;
}

/* ---- finishing ---- */

static void on_confirmed(struct read_index_req *req, int status)
{
    struct index_operation *op = container_of(req, struct index_operation, read_index);
    op->is_confirming = false;
    if (status != 0 && op->failure == 0)
        op->failure = ERR_NOT_LEADER;
    index_wake(op->index);
}

static void on_read(struct log_read_req *req, int status)
{
    struct index_operation *op = container_of(req, struct index_operation, read);
    struct stream_index *x = op->index;
    struct index_search *s = &op->search;
    op->is_reading = false;
    if (status == 0 && req->n > 0) {
        s->result.batch = slice_ref(req->slices[0]);
    } else if (status == ERR_OFFSET_OUT_OF_RANGE &&
               op->failure == 0) { /* Retention has deleted the record. */
        reset_search(s);
        move_to(&x->working, op);
    } else if (op->failure == 0) {
        const bool is_lost = partition_read_error(x->partition, s->result.offset, status) == ERR_CORRUPT;
        op->failure = is_lost ? ERR_CORRUPT : ERR_NOT_LEADER;
    }
    for (unsigned i = 0; status == 0 && i < req->n; i++)
        slice_unref(&req->slices[i]);
    index_wake(x);
}

static bool lacks_record(const struct index_search *s)
{
    enum stream_action action = s->request.action;
    return s->status == 0 && s->result.batch.size == 0 &&
           (action == STREAM_GET || action == STREAM_LAST || action == STREAM_NEXT);
}

static void start_read(struct index_operation *op, int64_t end_offset)
{
    op->is_reading = true;
    op->read = (struct log_read_req){.owner = op->index->log->turn_owner};
    int status = log_read(partition_storage(op->index->partition), &op->read, op->search.result.offset,
                          end_offset, 1, on_read);
    if (status != 0)
        on_read(&op->read, status == 1 ? 0 : status);
}

/* Returns true if the result may be reported. */
static bool is_finished(struct stream_index *x, struct index_operation *op)
{
    bool skips_waits = env_sabotaged(x->log->env, SABOTAGE_STREAM_READ_UNCONFIRMED);
    if (op->is_parked && x->end_offset >= op->needed_offset) {
        move_to(&x->working, op);
        index_wake(x);
    }
    if (op->is_parked && x->end_offset < op->needed_offset) {
        if (env_now_ms(x->log->env) >= op->deadline_ms &&
            index_reachable(x, op->needed_offset) < op->needed_offset) {
            op->failure = ERR_INVALID_TRANSACTION_STATE;
            return true;
        }
        index_wake_within(x, POLL_MS);
    }
    if (op->is_parked || op->is_reading || (op->is_confirming && !skips_waits))
        return false;
    if (!skips_waits && !index_is_committed(x, op->version)) {
        index_wake_within(x, POLL_MS);
        return false;
    }
    if (!lacks_record(&op->search))
        return true;
    start_read(op, skips_waits ? partition_end_offset(x->partition) : partition_high_watermark(x->partition));
    return false;
}

/* A callback may start and cancel any call, so the list of this round is a separate one. */
void calls_continue(struct stream_index *x)
{
    for (struct list *node = list_first(&x->working), *next; node != &x->working; node = next) {
        next = node->next;
        if (operation_of(node)->failure != 0)
            move_to(&x->finishing, operation_of(node));
    }
    struct list round;
    list_move(&x->finishing, &round);
    while (!list_empty(&round)) {
        struct index_operation *op = operation_of(list_first(&round));
        struct stream_call *call = op->call;
        move_to(&x->finishing, op);
        if (call != NULL && (op->failure != 0 || is_finished(x, op))) {
            int status = op->failure;
            if (op->failure == 0)
                status = op->search.status;
            else if (op->search.has_removed)
                status = ERR_OUTCOME_UNKNOWN;
            op->call = call->private_ = NULL;
            call->cb(call, status, &op->search.result);
        }
        if (op->call == NULL && !op->is_confirming && !op->is_reading) {
            list_remove(&op->node);
            index_search_close(&op->search);
            free(op);
        }
    }
}

/* ---- the interface ---- */

static bool has_valid_filters(const struct stream_request *r)
{
    size_t count = 0;
    if (r->filters_size > 0 && r->filters[r->filters_size - 1] != '\0')
        return false;
    for (size_t at = 0; at < r->filters_size; at += strlen(r->filters + at) + 1)
        if (++count > STREAM_FILTERS_MAX || !subject_pattern_is_valid(r->filters + at))
            return false;
    return true;
}

/* A publish behind an open transaction is acknowledged before the catalog has it. These calls would deny that
 * it has happened. */
static int64_t needed_offset(const struct stream_index *x, const struct stream_request *r)
{
    if (r->action == STREAM_GET || r->action == STREAM_DELETE)
        return r->offset < x->plain_end_offset ? r->offset + 1 : 0;
    if (r->action == STREAM_PURGE || r->action == STREAM_LAST_OFFSETS ||
        (r->action == STREAM_STATE && r->limit > 0))
        return min_i64(r->end_offset, x->plain_end_offset);
    bool lists_keys = r->action == STREAM_SUBJECTS && enforcement_replaces(x);
    return r->action == STREAM_LAST || lists_keys ? x->plain_end_offset : 0;
}

int stream_index_call(struct stream_index *x, struct stream_call *call, const struct stream_request *request,
                      void (*cb)(struct stream_call *call, int status, const struct stream_result *result))
{
    uint32_t leader_id;
    int32_t leader_epoch;
    int status = partition_check_leader(x->partition, &leader_id, &leader_epoch);
    if (status != 0)
        return status;
    if (!x->is_open)
        return ERR_UNKNOWN_TOPIC;
    if (!has_valid_filters(request) || request->action > STREAM_OFFSETS)
        return ERR_INVALID_ARGUMENT;
    if ((status = check_changeable(x, request->action)) != 0)
        return status;
    index_follow_term(x);
    struct index_operation *op = memory_zalloc(sizeof *op + request->filters_size);
    if ((status = raft_group_read_index(partition_group(x->partition), &op->read_index, on_confirmed)) != 0) {
        free(op);
        return status;
    }
    if (request->filters_size > 0)
        memcpy(op->filters, request->filters, request->filters_size);
    op->index = x;
    op->call = call;
    op->search.request = *request;
    op->search.request.filters = op->filters;
    op->awaited_offset = raft_group_next_offset(partition_group(x->partition));
    op->needed_offset = needed_offset(x, request);
    op->plain_end_offset = x->plain_end_offset;
    op->deadline_ms = env_now_ms(x->log->env) + TRANSACTION_WAIT_MS_MAX;
    op->is_confirming = true;
    call->cb = cb;
    call->private_ = op;
    list_push(&x->working, &op->node);
    index_wake(x);
    return 0;
}

int stream_call_start(struct partition *p, struct stream_call *call, const struct stream_request *request,
                      void (*cb)(struct stream_call *call, int status, const struct stream_result *result))
{
    struct partition_gate *gate = partition_gate_of(p);
    if (gate == NULL)
        return ERR_UNKNOWN_TOPIC;
    return stream_index_call(container_of(gate, struct stream_index, gate), call, request, cb);
}

void stream_call_stop(struct stream_call *call)
{
    struct index_operation *op = call->private_;
    if (op == NULL)
        return;
    op->call = call->private_ = NULL;
    op->failure = ERR_CANCELED;
    index_wake(op->index);
}
