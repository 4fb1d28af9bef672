/* Handles QUEUE_STATS, which describes several queues concurrently. */
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/queues/queue_call.h"
#include "node/service/queues/move_tasks.h"
#include "proto/queue/wire_limits.h"
#include "proto/schema/client_queues.pb-c.h"
#include <stdio.h>

struct stats_entry {
    struct queue_call call;
    uint64_t queue_id;
    Flotilla__Queues__Stats wire;
};

/* The strings are copies, because the metadata may change while the request waits for other queues. */
struct task_description {
    Flotilla__Queues__MoveTask wire;
    char target[QUEUE_NAME_MAX + 1], error[512];
};

struct stats_request {
    size_t count;
    size_t pending;
    struct task_description task; /* Of the first queue. */
    struct stats_entry entries[];
};

static void respond(struct request *r)
{
    struct stats_request *state = r->state;
    Flotilla__Queues__Stats *stats[QUEUE_STATS_MAX_QUEUES];
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__Queues__StatsResponse response = FLOTILLA__QUEUES__STATS_RESPONSE__INIT;
    for (size_t i = 0; i < state->count; i++)
        stats[i] = &state->entries[i].wire;
    response.status = &status;
    response.stats = stats;
    response.n_stats = state->count;
    request_respond(r, &response.base);
}

static void finish_entry(struct request *r, struct stats_entry *entry, int status)
{
    struct stats_request *state = r->state;
    entry->call.pending = CALL_IDLE;
    entry->wire.error = status;
    if (--state->pending == 0)
        respond(r);
}

static void encode(Flotilla__Queues__Stats *wire, struct queue_stats *stats)
{
    wire->ready = stats->ready;
    wire->in_flight = stats->in_flight;
    wire->delayed = stats->delayed;
    wire->moving = stats->moving;
    wire->is_estimate = stats->is_estimate;
    wire->oldest_age_ms = stats->oldest_age_ms;
    wire->consumers = stats->consumers;
    wire->acknowledged = stats->acknowledged;
    wire->retried = stats->retried;
    wire->dead_lettered = stats->dead_lettered;
    wire->expired = stats->expired;
    wire->dropped = stats->dropped;
    wire->purged = stats->purged;
    wire->lost = stats->lost;
    wire->delivered = stats->delivered;
    wire->is_state_full = stats->is_state_full;
    wire->hot_key = stats->hot_key;
}

/* Returns 0, or ERR_TOO_LARGE if the request's memory is exhausted. */
static int encode_positions(struct request *r, Flotilla__Queues__Stats *wire, const struct inspect_req *req)
{
    Flotilla__Queues__Position *items = request_array(r, req->partition_count, sizeof(*items));
    wire->positions = request_array(r, req->partition_count, sizeof(*wire->positions));
    if (items == NULL || wire->positions == NULL)
        return ERR_TOO_LARGE;
    for (uint32_t i = 0; i < req->partition_count; i++) {
        const struct queue_position *position = &req->partitions[i].position;
        flotilla__queues__position__init(&items[i]);
        items[i].ack_floor = position->ack_floor;
        items[i].next_offset = position->next_offset;
        items[i].end_offset = position->end_offset;
        wire->positions[wire->n_positions++] = &items[i];
    }
    return 0;
}

/* Returns the queue's newest move task, or NULL. `q` is NULL if the queue has been deleted. */
static Flotilla__Queues__MoveTask *encode_move_task(struct task_description *d, const struct queue_meta *q,
                                                    const struct queue_stats *stats)
{
    static const char *const states[] = {[MOVE_TASK_RUNNING] = "running",
                                         [MOVE_TASK_CANCELING] = "canceling",
                                         [MOVE_TASK_COMPLETED] = "completed",
                                         [MOVE_TASK_CANCELED] = "canceled",
                                         [MOVE_TASK_FAILED] = "failed"};
    if (q == NULL || q->move_task_count == 0)
        return NULL;
    const Flotilla__MoveTaskRecord *task = q->move_tasks[0];
    snprintf(d->target, sizeof(d->target), "%s", task->target);
    snprintf(d->error, sizeof(d->error), "%s", task->error_message);
    flotilla__queues__move_task__init(&d->wire);
    d->wire.state = (char *)states[task->state <= MOVE_TASK_FAILED ? task->state : MOVE_TASK_FAILED];
    d->wire.target = d->target;
    d->wire.started_ms = task->started_ms;
    d->wire.moved = task == queue_active_move_task(q) ? move_task_progress(task, stats) : task->moved;
    d->wire.total = task->total;
    d->wire.error = d->error;
    return &d->wire;
}

static void on_described(struct inspect_req *req, int status)
{
    struct stats_entry *entry = container_of(req, struct stats_entry, call.inspect);
    struct request *r = req->data;
    struct stats_request *state = r->state;
    if (status == 0) {
        entry->wire.leader_id = req->leader_id;
        encode(&entry->wire, &req->stats);
        if (entry == &state->entries[0] && r->connection != NULL) {
            const struct queue_meta *q = view_queue(request_session(r), entry->queue_id);
            entry->wire.move_task = encode_move_task(&state->task, q, &req->stats);
            status = encode_positions(r, &entry->wire, req);
        }
    }
    finish_entry(r, entry, status);
}

static void on_found(struct definition_req *req, int status)
{
    struct stats_entry *entry = container_of(req, struct stats_entry, call.definition);
    struct request *r = req->data;
    entry->queue_id = req->queue_id;
    if (status != 0 || r->connection == NULL)
        finish_entry(r, entry, status);
    else
        queue_describe(request_session(r), queue_call_inspect(&entry->call), req->queue_id, false,
                       on_described);
}

static void cancel(struct request *r)
{
    struct stats_request *state = r->state;
    for (size_t i = 0; i < state->count; i++)
        queue_call_cancel(&state->entries[i].call);
}

void native_queue_stats(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Queues__StatsRequest *m = (const Flotilla__Queues__StatsRequest *)message;
    if (m->n_queues == 0 || m->n_queues > QUEUE_STATS_MAX_QUEUES) {
        request_fail(r, ERR_INVALID_ARGUMENT, "a request for statistics names 1 to 256 queues");
        return;
    }
    struct stats_request *state = request_state(r, sizeof(*state) + m->n_queues * sizeof(state->entries[0]));
    state->count = state->pending = m->n_queues;
    r->cancel = cancel;
    for (size_t i = 0; i < state->count; i++) {
        struct stats_entry *entry = &state->entries[i];
        flotilla__queues__stats__init(&entry->wire);
        queue_call_init(&entry->call, r, m->timeout_ms);
        queue_find(request_session(r), queue_call_definition(&entry->call), m->vhost, m->queues[i],
                   ACL_DESCRIBE, on_found);
    }
}
