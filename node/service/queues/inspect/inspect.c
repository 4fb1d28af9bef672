/* Each call sends one request to the leader of each partition that it concerns, and adds up the results. */
#include "node/service/queues/inspect/inspect.h"
#include "node/cluster/clock/timestamps.h"
#include "node/service/queue_router/filter_user.h"
#include "node/service/queues/inspect/events.h"

#include "node/cluster/routing/routing_lease.h"
#include "node/service/data/partition_query.h"
#include "node/service/queue_access.h"
#include "node/service/queue_router/log_client.h"
#include "node/service/queue_router/queue_logs.h"
#include "node/service/queues/inspect/redrive_check.h"
#include "node/service/removal/removal.h"
#include "node/service/removal/survey.h"
#include "proto/queue/edit.h"
#include "proto/queue/position.h"
#include "proto/queue/timings.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum { HOLDS_MAX = 20000 }; /* Limits the time that one call takes on the event loop. */
#define NS_PER_MS UINT64_C(1000000)

enum inspect_kind { INSPECT_DESCRIBE, INSPECT_REMOVE, INSPECT_SCAN, INSPECT_SEEK };

struct part {
    struct inspect_op *op;
    struct log_client client;
    struct log_request request;
    struct queue_log_ref log;
    bool awaits_bucket; /* According to the last response, the leader cannot find the queue's start. */
};

struct inspect_op {
    struct queue_router *router;
    struct list node;
    const struct session *session;
    struct inspect_req *req;
    inspect_cb cb;
    enum inspect_kind kind;
    uint64_t queue_id;
    enum acl_operation right;
    struct access_decision access;
    bool counts_as_use, is_declaration, evicts, unsubscribes;
    void (*each_hold)(struct inspect_req *req, const struct queue_hold *hold); /* May be NULL. */
    size_t holds; /* The holders that were reported, or in a scan those of the result that were passed. */
    struct scan scan;
    struct scan_cursor target; /* Of a seek. */
    /* A redrive to a target with a contract lists and checks its messages first. It then moves only the range
     * that has passed. */
    struct redrive_check *check; /* NULL once the range is known. */
    bool is_checked;
    struct scan_cursor after_range; /* Where the caller's scan continues if the entire range moves. */

    struct part *parts;
    struct queue_stats *partitions; /* For a describe. */
    struct queue_timings *timings;  /* Owned; may be NULL. */
    uint32_t partition_count, part_count, open_parts;
    struct partition_query stream_range;
    struct routing_wait lease_wait;
    struct env_timer timeout;
    struct removal_spec spec;
    struct removal *removal; /* NULL unless it is pending. */
    struct cluster_op removed;
    struct audited_change *audit;
    struct log_selection selection;
};

static void ask_leader(struct part *part);

/* ---- completion ---- */

static void deliver(struct async *a)
{
    struct inspect_req *req = container_of(a, struct inspect_req, async);
    struct inspect_op *op = req->op;
    inspect_cb cb = op->cb;
    int status = a->status;
    struct queue_stats *partitions = op->partitions;
    struct queue_timings *timings = op->timings;
    if (status == 0 && partitions != NULL) {
        req->partitions = partitions;
        req->partition_count = op->partition_count;
        req->timings = timings;
    }
    list_remove(&op->node);
    free(op->parts);
    free(op);
    req->op = NULL;
    cb(req, status);
    free(partitions);
    free(timings);
}

static void stop_waiting(struct inspect_op *op)
{
    env_timer_stop(op->router->env, &op->timeout);
    routing_wait_stop(&op->lease_wait);
    async_cancel(&op->stream_range.async);
    redrive_check_destroy(op->check);
    op->check = NULL;
    for (uint32_t i = 0; i < op->part_count; i++)
        log_client_close(&op->parts[i].client);
}

/* Has no effect on a call that is finished, or that waits for its removal. */
__attribute__((format(printf, 3, 4))) static void finish(struct inspect_op *op, int status,
                                                         const char *format, ...)
{
    if (async_is_completing(&op->req->async) || op->removal != NULL)
        return;
    va_list arguments;
    va_start(arguments, format);
    async_vexplain(&op->req->async, format, arguments);
    va_end(arguments);
    stop_waiting(op);
    async_complete_later(&op->req->async, status); /* It follows the callback of a canceled `stream_range`. */
}

static void succeed(struct inspect_op *op)
{
    finish(op, 0, "%s", "");
}

/* Returns the queue. If there is none, it finishes the call and returns NULL. */
static const struct queue_meta *find_queue(struct inspect_op *op, uint64_t queue_id)
{
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(op->router), queue_id);
    if (q == NULL)
        finish(op, ERR_UNKNOWN_QUEUE, "the queue has been deleted");
    return q;
}

/* The number of messages that match such a scan reveals their content. */
static bool filters_by_content(const struct scan *scan)
{
    return (scan->selector != NULL && scan->selector[0] != '\0') || scan->dead_queue != NULL;
}

/* Works like find_queue for the call's queue, and also checks the session's rights. */
static const struct queue_meta *access_queue(struct inspect_op *op)
{
    const struct queue_meta *q = find_queue(op, op->queue_id);
    if (q == NULL || op->is_declaration)
        return q;
    int status = authorize_queue(op->session, &op->access, op->right, q->vhost, q->name);
    if (status != 0)
        finish(op, status, "user '%s' may not %s queue '%s' in vhost '%s'", op->session->user,
               acl_operation_name(op->right), q->name, q->vhost);
    else if (op->right != ACL_READ && filters_by_content(&op->scan) &&
             (status = authorize_queue(op->session, NULL, ACL_READ, q->vhost, q->name)) != 0)
        finish(op, status, "user '%s' may not read queue '%s' in vhost '%s', which a filter needs",
               op->session->user, q->name, q->vhost);
    else if (queue_check_owner(op->session, q) != 0)
        finish(op, ERR_QUEUE_LOCKED, "queue '%s' in vhost '%s' is exclusive to another connection", q->name,
               q->vhost);
    return async_is_completing(&op->req->async) ? NULL : q;
}

/* ---- deleting and purging ---- */

static void on_removed(struct cluster_op *removed)
{
    struct inspect_op *op = container_of(removed, struct inspect_op, removed);
    op->removal = NULL;
    access_change_end(op->audit, removed->status);
    finish(op, removed->status, "%s", removed->error->message);
}

static void start_removal(struct inspect_op *op, const struct queue_meta *q)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    stop_waiting(op);
    acl_scoped_name(q->vhost, q->name, scoped);
    if (op->spec.action == REMOVE_QUEUE)
        op->audit = access_change_begin(op->session, "delete-queue", "queue", scoped, "");
    op->spec.id = q->id;
    op->spec.session = op->session;
    op->spec.timeout_ms = op->req->timeout_ms;
    op->spec.count = &op->req->count;
    op->spec.details = &op->req->purge;
    op->removal = removal_start(op->router->service, &op->removed, &op->spec, on_removed);
}

/* ---- results ---- */

static void add_stats(struct queue_stats *sum, const Flotilla__QueueStats *part)
{
    sum->ready += part->ready;
    sum->in_flight += part->in_flight;
    sum->delayed += part->delayed;
    sum->moving += part->moving;
    sum->waiting += part->waiting;
    sum->is_estimate |= part->is_estimate != 0;
    if (part->oldest_age_ms > sum->oldest_age_ms)
        sum->oldest_age_ms = part->oldest_age_ms;
    /* Each consumer is attached to every partition. */
    if (part->consumers > sum->consumers)
        sum->consumers = part->consumers;
    sum->acknowledged += part->acknowledged;
    sum->retried += part->retried;
    sum->dead_lettered += part->dead_lettered;
    sum->expired += part->expired;
    sum->dropped += part->dropped;
    sum->purged += part->purged;
    sum->lost += part->lost;
    sum->published += part->published;
    for (size_t rule = 0; rule < part->n_removed && rule < QUEUE_RULES; rule++)
        sum->removed[rule] += part->removed[rule];
    sum->has_estimated_totals |= part->has_estimated_totals != 0;
    sum->returned += part->returned;
    sum->attempted += part->attempted;
    sum->redelivered += part->redelivered;
    sum->delivered += part->delivered;
    sum->redriven += part->redriven;
    sum->duplicates += part->duplicates;
    sum->is_state_full |= part->is_state_full != 0;
    sum->awaits_bucket |= part->awaits_bucket != 0;
    if (sum->obstacles.move == OBSTACLE_NONE && part->move_obstacle < QUEUE_OBSTACLES) {
        sum->obstacles.move = part->move_obstacle;
        sum->obstacles.target_queue_id = part->move_target_queue_id;
    }
    if (sum->obstacles.transaction == OBSTACLE_NONE && part->transaction_obstacle < QUEUE_OBSTACLES)
        sum->obstacles.transaction = part->transaction_obstacle;
}

static void add_timings(struct inspect_op *op, const Flotilla__QueueStats *part)
{
    if (part->n_timings > 0 && op->timings == NULL)
        op->timings = memory_zalloc(sizeof *op->timings);
    for (size_t timing = 0; timing < part->n_timings && timing < QUEUE_TIMINGS; timing++) {
        const Flotilla__Durations *m = part->timings[timing];
        struct durations decoded = {.max_ms = m->max_ms};
        for (size_t i = 0; i < m->n_counts && i < DURATION_BUCKETS; i++)
            decoded.counts[i] = m->counts[i];
        durations_add(&op->timings->of[timing], &decoded);
    }
}

static void add_message_details(struct inspect_op *op, const Flotilla__QueueStats *part)
{
    struct queue_stats *sum = &op->req->stats;
    if (part->hot_key[0] == '\0' && part->last_error_ms == 0)
        return;
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(op->router), op->queue_id);
    if (q == NULL || !queue_shows_message_texts(op->session, q))
        return;
    if (sum->hot_key[0] == '\0')
        snprintf(sum->hot_key, sizeof sum->hot_key, "%s", part->hot_key);
    if (part->last_error_ms > sum->last_failure.time_ms) {
        sum->last_failure.time_ms = part->last_error_ms;
        snprintf(sum->last_failure.error, sizeof sum->last_failure.error, "%s", part->last_error);
    }
}

static void store_partition(struct inspect_op *op, struct queue_log_ref log, const Flotilla__QueueStats *part)
{
    struct queue_stats *stats = &op->partitions[log.partition];
    add_stats(stats, part);
    if (log.first_offset == 0) {
        stats->position = (struct queue_position){part->ack_floor, part->next_offset, part->end_offset};
        stats->delivered_end = part->delivered_end;
        stats->settled_end = part->settled_end;
        stats->settled_deliveries = part->settled_deliveries;
    } else if (part->end_offset > 0) {
        op->req->end_offset = log.first_offset + part->end_offset;
    }
}

static struct queue_hold decode_hold(struct queue_log_ref log, const Flotilla__QueueHolder *h)
{
    int64_t offset = h->first >= 0 && h->first < INBOX_FIRST_OFFSET ? log.first_offset + h->first : -1;
    return (struct queue_hold){h->node_id, h->boot,    h->number,    h->count,          log.partition,
                               offset,     h->time_ms, h->is_moving, h->target_queue_id};
}

static void report_holds(struct inspect_op *op, struct queue_log_ref log, const Flotilla__QueueResult *result)
{
    op->req->has_more_holds |= result->has_more_holders || op->holds + result->n_holders > HOLDS_MAX;
    for (size_t i = 0; i < result->n_holders && op->holds < HOLDS_MAX; i++, op->holds++) {
        struct queue_hold hold = decode_hold(log, result->holders[i]);
        op->each_hold(op->req, &hold);
    }
}

static int list_run(struct inspect_op *op, const Flotilla__QueueResult *result,
                    const Flotilla__RecordRun *wire, const unsigned char *bytes)
{
    struct record_run run = {op->parts[0].log.first_offset + wire->first, wire->count,
                             wire->base_timestamp_ms, wire->is_log_append_time, (uint8_t)wire->time_fraction};
    struct scanned_message message = {.ref = {op->scan.cursor.partition, wire->deliveries, 0},
                                      .failures = wire->failures,
                                      .state = (enum message_state)wire->state,
                                      .due_ms =
                                          timestamp_of_time(op->router->service->cluster, wire->due_ms)};
    struct run_reader reader = {0};
    run_reader_start(&reader, &run, bytes, wire->size);
    int status = 0;
    while (!async_is_completing(&op->req->async) &&
           (status = run_reader_next(&reader, &message.record)) == 1) {
        message.ref.offset = message.record.offset;
        struct queue_hold hold = {.offset = -1};
        if (op->holds < result->n_holders)
            hold = decode_hold(op->parts[0].log, result->holders[op->holds]);
        message.hold = hold.offset == message.ref.offset ? hold : (struct queue_hold){0};
        op->holds += message.hold.count > 0;
        if (op->scan.edited != NULL)
            message.record = *op->scan.edited;
        if (op->check != NULL)
            redrive_check_add(op->check, &message);
        else
            op->scan.each(op->req, &message);
    }
    run_reader_close(&reader);
    return status;
}

static void list_messages(struct inspect_op *op, const Flotilla__QueueResult *result,
                          const struct slice *payload)
{
    size_t at = 0;
    for (size_t i = 0; i < result->n_runs && !async_is_completing(&op->req->async); i++) {
        const Flotilla__RecordRun *run = result->runs[i];
        if (run->size > payload->size - at || list_run(op, result, run, payload->data + at) < 0)
            finish(op, ERR_CORRUPT, "the queue's leader sent a message that cannot be decoded");
        at += run->size;
    }
}

static bool is_in_inbox(struct scan_cursor cursor)
{
    return cursor.partition == 0 && cursor.offset >= INBOX_FIRST_OFFSET;
}

/* Sets the cursor to the start of the partition or, after the last one, of the inbox. */
static void continue_scan_at(struct inspect_op *op, const struct queue_meta *q, uint32_t partition)
{
    bool is_past_last = partition >= queue_partition_count(router_metadata(op->router), q);
    bool has_inbox_left = q->inbox != NULL && !is_in_inbox(op->scan.cursor);
    op->req->cursor = is_past_last && has_inbox_left ? (struct scan_cursor){.offset = INBOX_FIRST_OFFSET}
                                                     : (struct scan_cursor){.partition = partition};
    op->req->is_complete = is_past_last && !has_inbox_left;
}

static void finish_scan(struct inspect_op *op, struct scan_cursor next)
{
    const struct queue_meta *q = find_queue(op, op->queue_id);
    if (q == NULL)
        return;
    struct inspect_req *req = op->req;
    req->end_offset = next.end_offset;
    if (next.offset < next.end_offset)
        req->cursor = next;
    else if (is_in_inbox(op->scan.cursor))
        continue_scan_at(op, q, queue_partition_count(router_metadata(op->router), q));
    else
        continue_scan_at(op, q, next.partition + 1);
    succeed(op);
}

static void redrive_range(struct inspect_op *op, int64_t end_offset)
{
    if (find_queue(op, op->queue_id) == NULL)
        return;
    redrive_check_destroy(op->check);
    op->check = NULL;
    op->is_checked = true;
    op->scan.cursor.end_offset = end_offset;
    ask_leader(&op->parts[0]);
}

static void on_redrive_checked(void *data, const struct redrive_verdict *v)
{
    char id[MESSAGE_POSITION_SIZE];
    struct inspect_op *op = data;
    /* A redrive skips a message that is leased or moving, so its violation is no obstacle. */
    bool is_skipped = v->state == MESSAGE_LEASED || v->state == MESSAGE_MOVING;
    if (v->status != 0)
        op->after_range.offset = v->offset + is_skipped;
    if (v->accepted_end > 0)
        redrive_range(op, v->accepted_end);
    else if (is_skipped)
        finish_scan(op, op->after_range);
    else if (op->scan.edited != NULL)
        finish(op, v->status, "the edited message is invalid: %s", v->error);
    else
        finish(op, v->status, "the redrive stopped at message %s: %s",
               message_position_format(id, op->scan.cursor.partition, v->offset), v->error);
}

static void check_redrive(struct inspect_op *op, const Flotilla__QueueResult *result,
                          const struct slice *payload)
{
    op->req->count = 0;
    list_messages(op, result, payload);
    if (!async_is_completing(&op->req->async))
        redrive_check_start(op->check, op->session, on_redrive_checked, op);
}

static void on_scanned(struct inspect_op *op, const Flotilla__QueueResult *result,
                       const struct slice *payload)
{
    int64_t first = op->parts[0].log.first_offset;
    if (result->message[0] != '\0')
        snprintf(op->req->warning, sizeof op->req->warning, "%s", result->message);
    struct scan_cursor next = {op->scan.cursor.partition, first + result->next_offset,
                               first + result->end_offset};
    if (op->check != NULL && result->n_runs > 0) {
        op->after_range = next;
        check_redrive(op, result, payload);
        return;
    }
    op->req->oldest_offset = first + result->oldest_offset;
    op->req->missed = result->missed;
    op->req->skipped_before = result->skipped_before;
    if (op->scan.edited != NULL)
        op->router->counters.edits += result->count;
    if (op->is_checked) {
        if (next.offset >= next.end_offset)
            next.offset = op->after_range.offset;
        next.end_offset = op->after_range.end_offset;
    } else if (op->scan.action == SCAN_LIST) {
        if (access_queue(op) == NULL) /* The right to read may have been revoked while the call waited. */
            return;
        session_charge(op->session, QUOTA_FETCH, payload->size);
        list_messages(op, result, payload);
    }
    finish_scan(op, next);
}

static void on_result(struct log_request *request, const Flotilla__QueueResult *result,
                      const struct slice *payload)
{
    struct part *part = container_of(request, struct part, request);
    struct inspect_op *op = part->op;
    part->awaits_bucket = result->error == ERR_REMOTE_UNAVAILABLE;
    if (retry_can_help(result->error)) {
        log_client_retry(&part->client);
        return;
    }
    if (result->error == ERR_UNKNOWN_QUEUE) {
        finish(op, ERR_UNKNOWN_QUEUE, "the queue has been deleted");
        return;
    }
    if (result->error != 0) {
        finish(op, result->error, "%s", log_result_text(result));
        return;
    }
    if (part->log.partition == 0 && part->log.first_offset == 0)
        op->req->leader_id = part->client.leader.node_id;
    log_client_close(&part->client);
    op->req->count += result->count;
    if (result->stats != NULL) {
        add_stats(&op->req->stats, result->stats);
        add_timings(op, result->stats);
        add_message_details(op, result->stats);
    }
    if (result->stats != NULL && op->partitions != NULL)
        store_partition(op, part->log, result->stats);
    if (op->each_hold != NULL)
        report_holds(op, part->log, result);
    if (--op->open_parts > 0)
        return;
    if (op->kind == INSPECT_SCAN)
        on_scanned(op, result, payload);
    else
        succeed(op);
}

/* ---- requests ---- */

static Flotilla__QueueScan encode_scan(const struct scan *scan, int64_t first_offset)
{
    static const Flotilla__ScanAction actions[] = {[SCAN_LIST] = FLOTILLA__SCAN_ACTION__SCAN_LIST,
                                                   [SCAN_COUNT] = FLOTILLA__SCAN_ACTION__SCAN_COUNT,

                                                   [SCAN_REDRIVE] = FLOTILLA__SCAN_ACTION__SCAN_REDRIVE};
    Flotilla__QueueScan wire = FLOTILLA__QUEUE_SCAN__INIT;
    wire.action = actions[scan->action];
    wire.from_offset = scan->cursor.offset - first_offset;
    wire.end_offset = scan->cursor.end_offset > 0 ? scan->cursor.end_offset - first_offset : 0;
    wire.horizon = scan->horizon > 0 ? scan->horizon - first_offset : 0;
    wire.max_messages = scan->max_messages;
    wire.includes_settled = scan->includes_settled;
    wire.target_queue_id = scan->target_queue_id;
    if (scan->selector != NULL)
        wire.selector = (char *)scan->selector;
    if (scan->dead_queue != NULL)
        wire.dead_queue = (char *)scan->dead_queue;
    return wire;
}

static void on_connected(struct log_client *c)
{
    struct part *part = container_of(c, struct part, client);
    const struct inspect_op *op = part->op;
    Flotilla__QueueDescribe describe = FLOTILLA__QUEUE_DESCRIBE__INIT;
    Flotilla__QueueScan scan = encode_scan(&op->scan, part->log.first_offset);
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    Flotilla__FilterUser user = filter_user_of(op->session);
    struct bytes edited = {0};
    frame.queue_id = op->queue_id;
    if (op->kind == INSPECT_SCAN) {
        if (op->check != NULL)
            scan.action = FLOTILLA__SCAN_ACTION__SCAN_LIST;
        else if (op->scan.edited != NULL)
            edited_encode(op->scan.edited, &edited);
        scan.edited = (ProtobufCBinaryData){edited.size, edited.data};
        op->req->changes_sent += scan.action == FLOTILLA__SCAN_ACTION__SCAN_REDRIVE;
        frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_SCAN;
        scan.filter_user = scan.selector[0] != '\0' ? &user : NULL;
        frame.scan = &scan;
    } else {
        describe.counts_as_use = op->counts_as_use;
        describe.is_declaration = op->is_declaration;
        describe.lists_holders = op->each_hold != NULL;
        frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE;
        frame.describe = &describe;
    }
    log_client_request(c, &part->request, &frame, NULL, on_result);
    bytes_close(&edited);
}

static void on_timeout(struct env_timer *timer)
{
    struct inspect_op *op = container_of(timer, struct inspect_op, timeout);
    op->req->stats.awaits_bucket = false;
    for (uint32_t i = 0; i < op->part_count; i++)
        op->req->stats.awaits_bucket |= op->parts[i].awaits_bucket;
    if (op->req->stats.awaits_bucket)
        finish(op, ERR_TIMED_OUT, "the queue waits for records in the bucket; check the cluster's health");
    else
        finish(op, ERR_TIMED_OUT, "the queue's leader did not respond in time; check the cluster's health");
}

static void restart_timeout(struct inspect_op *op)
{
    uint64_t timeout_ms = op->req->timeout_ms;
    if (timeout_ms > 0)
        env_timer_start(op->router->env, &op->timeout, timeout_ms * NS_PER_MS, on_timeout);
}

static void ask_leader(struct part *part)
{
    static const struct log_client_callbacks callbacks = {.connected = on_connected};
    part->op->open_parts++;
    log_client_open(&part->client, part->op->router, part->log.id, &callbacks);
}

static void on_selection_removed(struct cluster_op *removed)
{
    struct inspect_op *op = container_of(removed, struct inspect_op, removed);
    const Flotilla__QueueResult *response = &op->selection.response;
    struct part *part = &op->parts[0];
    op->removal = NULL;
    op->req->changes_sent += op->selection.requests_sent;
    part->awaits_bucket = response->error == ERR_REMOTE_UNAVAILABLE;
    if (part->log.partition == 0 && part->log.first_offset == 0)
        op->req->leader_id = op->selection.leader_id;
    if (removed->status == ERR_TIMED_OUT) {
        on_timeout(&op->timeout);
    } else if (removed->status == ERR_IN_USE) {
        finish(op, ERR_IN_USE, "the queue has consumers or leased messages; stop its consumers first");
    } else if (removed->status != 0) {
        finish(op, removed->status, "%s", removed->error->message);
    } else if (op->kind == INSPECT_SCAN) {
        on_scanned(op, response, &(struct slice){0});
    } else {
        op->req->cursor = (struct scan_cursor){part->log.partition, .offset = response->next_offset};
        succeed(op);
    }
}

/* Starts a discard or a seek. */
static void remove_selection(struct inspect_op *op, struct queue_log_ref log)
{
    op->selection = (struct log_selection){log.id, encode_scan(&op->scan, log.first_offset),
                                           .seek = FLOTILLA__QUEUE_SEEK__INIT};
    op->selection.filter_user = filter_user_of(op->session);
    op->selection.scan.filter_user = &op->selection.filter_user;
    op->selection.seek.offset = op->target.offset;
    op->selection.seek.evicts = op->evicts;
    op->selection.seek.unsubscribes = op->unsubscribes;
    const struct removal_spec spec = {op->kind == INSPECT_SEEK ? REMOVE_SKIPPED : REMOVE_SELECTED,
                                      op->queue_id,
                                      .session = op->session,
                                      .timeout_ms =
                                          op->req->timeout_ms > 0 ? op->req->timeout_ms : UINT32_MAX,
                                      .count = &op->req->count,
                                      .selection = &op->selection};
    env_timer_stop(op->router->env, &op->timeout);
    op->removal = removal_start(op->router->service, &op->removed, &spec, on_selection_removed);
}

/* Asks the leader of the log that has the position `only`, or with NULL those of all logs. */
static void ask_leaders(struct inspect_op *op, const struct queue_meta *q, const struct scan_cursor *only)
{
    struct queue_router *r = op->router;
    struct queue_logs logs = {.has_partition = only != NULL, .partition = only != NULL ? only->partition : 0};
    op->partition_count = queue_partition_count(router_metadata(r), q);
    op->parts = memory_zalloc((only != NULL ? 1 : op->partition_count + 1) * sizeof *op->parts);
    if (op->kind == INSPECT_DESCRIBE)
        op->partitions = memory_zalloc(op->partition_count * sizeof *op->partitions);
    for (struct queue_log_ref log; queue_logs_add(&logs, router_metadata(r), q, &log);) {
        if (only != NULL && is_in_inbox(*only) != (log.first_offset > 0))
            continue;
        struct part *part = &op->parts[op->part_count++];
        part->op = op;
        part->log = log;
        if (op->kind == INSPECT_SEEK || op->scan.action == SCAN_DISCARD) {
            remove_selection(op, log);
            return;
        }
        ask_leader(part);
    }
    restart_timeout(op);
}

/* Returns false if it has failed the call. */
static bool prepare_redrive(struct inspect_op *op, uint64_t queue_id)
{
    const struct queue_meta *q = find_queue(op, queue_id);
    if (q == NULL)
        return false;
    int status = authorize_queue(op->session, NULL, ACL_WRITE, q->vhost, q->name);
    if (status != 0)
        finish(op, status, "user '%s' may not write to queue '%s' in vhost '%s'", op->session->user, q->name,
               q->vhost);
    struct contract_owner owner;
    if (status == 0 && op->scan.action == SCAN_REDRIVE &&
        contract_of_queue(router_metadata(op->router), q, &owner))
        op->check = redrive_check_create(owner);
    return status == 0;
}

static void start_scan(struct inspect_op *op, const struct queue_meta *q, uint32_t partitions)
{
    const struct scan_cursor *cursor = &op->scan.cursor;
    op->req->cursor = *cursor;
    bool has_target = op->scan.action == SCAN_REDRIVE || op->scan.target_queue_id != 0;
    if (has_target && !prepare_redrive(op, op->scan.target_queue_id))
        return;
    if (cursor->offset < 0 || cursor->end_offset < 0) {
        finish(op, ERR_INVALID_ARGUMENT, "the offsets of a scan must not be negative");
    } else if (cursor->partition >= partitions ||
               (is_in_inbox(*cursor) &&
                (q->inbox == NULL || (cursor->end_offset > 0 && cursor->end_offset <= cursor->offset)))) {
        op->req->cursor = (struct scan_cursor){.partition = partitions};
        op->req->is_complete = true;
        succeed(op);
    } else {
        ask_leaders(op, q, cursor);
    }
}

/* A seek exposes records from before the queue's start, so it needs the same right as attaching a queue. */
static void start_seek(struct inspect_op *op, const struct queue_meta *q, uint32_t partitions)
{
    int denial =
        q->storage == QUEUE_ATTACHED ? authorize(op->session, ACL_READ, ACL_TOPIC, q->settings.topic) : 0;
    if (denial != 0)
        finish(op, denial, "user '%s' may not read the topic of queue '%s'", op->session->user, q->name);
    else if (q->storage != QUEUE_ATTACHED)
        finish(op, ERR_INVALID_ARGUMENT, "queue '%s' cannot seek, because it is not attached to a topic",
               q->name);
    else if (op->target.offset < 0)
        finish(op, ERR_INVALID_ARGUMENT, "the offset of a seek must not be negative");
    else if (op->target.partition >= partitions)
        finish(op, ERR_UNKNOWN_PARTITION, "queue '%s' has the partitions 0 to %u", q->name, partitions - 1);
    else
        ask_leaders(op, q, &(struct scan_cursor){.partition = op->target.partition});
}

/* ---- streams. All offsets that they retain count as ready. ---- */

static void measure_stream(struct inspect_op *op, const struct queue_meta *q);

static void on_stream_measured(struct partition_query *query, int status)
{
    struct inspect_op *op = container_of(query, struct inspect_op, stream_range);
    if (query->async.is_canceled)
        return;
    const struct queue_meta *q = find_queue(op, op->queue_id);
    if (q == NULL)
        return;
    if (status == ERR_TIMED_OUT) { /* The call has its own timeout. */
        measure_stream(op, q);
        return;
    }
    if (status != 0) {
        status = status == ERR_UNKNOWN_TOPIC ? ERR_UNKNOWN_QUEUE : status;
        finish(op, status, "%s", error_text(status));
        return;
    }
    int64_t start = query->summary.start_offset, end = query->summary.end_offset;
    const struct topic_meta *topic = metadata_topic_by_id(router_metadata(op->router), q->topic_id);
    op->req->leader_id = query->leader_id;
    op->req->stats = (struct queue_stats){.ready = (uint64_t)query->summary.records,
                                          .published = (uint64_t)partition_query_count(query, 0, end),
                                          .is_estimate = topic_config_compacts(&topic->config),
                                          .position = {start, end, end}};
    op->partitions = memory_dup(&op->req->stats, sizeof op->req->stats);
    op->partition_count = 1;
    succeed(op);
}

static void measure_stream(struct inspect_op *op, const struct queue_meta *q)
{
    op->stream_range = (struct partition_query){.topic_id = q->topic_id};
    if (op->router->service->is_stopped)
        finish(op, ERR_SHUTTING_DOWN, "%s", error_text(ERR_SHUTTING_DOWN));
    else
        partition_query_locate(&op->router->own_session, &op->stream_range, LOCATE_END, on_stream_measured);
}

static void inspect_stream(struct inspect_op *op, const struct queue_meta *q)
{
    if (op->kind == INSPECT_REMOVE && op->spec.action != REMOVE_QUEUE) {
        finish(op, ERR_UNSUPPORTED,
               "queue '%s' in vhost '%s' is a stream, which cannot be purged; delete records of its topic",
               q->name, q->vhost);
    } else if (op->kind != INSPECT_DESCRIBE && op->kind != INSPECT_REMOVE) {
        finish(op, ERR_UNSUPPORTED, "queue '%s' in vhost '%s' is a stream; " STREAM_ADVICE, q->name,
               q->vhost);
    } else if (op->spec.conditions & IF_UNUSED) {
        finish(op, ERR_INVALID_ARGUMENT,
               "stream '%s' does not count its readers; delete it without if-unused", q->name);
    } else if (op->kind == INSPECT_REMOVE) {
        start_removal(op, q);
    } else {
        restart_timeout(op);
        measure_stream(op, q);
    }
}

/* ---- starting ---- */

static void dispatch(struct inspect_op *op, const struct queue_meta *q)
{
    uint32_t partitions = queue_partition_count(router_metadata(op->router), q);
    if (q->storage == QUEUE_STREAM)
        inspect_stream(op, q);
    else if (op->kind == INSPECT_REMOVE)
        start_removal(op, q);
    else if (op->kind == INSPECT_SCAN)
        start_scan(op, q, partitions);
    else if (op->kind == INSPECT_SEEK)
        start_seek(op, q, partitions);
    else
        ask_leaders(op, q, NULL);
}

static void on_leased(struct routing_wait *wait)
{
    struct inspect_op *op = container_of(wait, struct inspect_op, lease_wait);
    const struct queue_meta *q = access_queue(op);
    if (q != NULL)
        dispatch(op, q);
}

static void admit(struct inspect_op *op)
{
    if (op->router->is_stopped) {
        finish(op, ERR_SHUTTING_DOWN, "%s", error_text(ERR_SHUTTING_DOWN));
        return;
    }
    const struct queue_meta *q = access_queue(op);
    if (q == NULL)
        return;
    /* An attached queue gains partitions and an inbox. Older metadata would hide their messages. */
    if (q->storage == QUEUE_ATTACHED && !cluster_may_route(op->session->service->cluster)) {
        restart_timeout(op);
        cluster_await_routing(op->session->service->cluster, &op->lease_wait, on_leased);
    } else {
        dispatch(op, q);
    }
}

static void cancel(struct async *a)
{
    struct inspect_req *req = container_of(a, struct inspect_req, async);
    if (req->op->removal != NULL)
        removal_cancel(req->op->removal);
    finish(req->op, ERR_CANCELED, "%s", error_text(ERR_CANCELED));
}

static const struct async_type inspect_type = {.deliver = deliver, .cancel = cancel, .has_timeout = true};

static void start(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                  const struct inspect_op *arguments, inspect_cb cb)
{
    struct inspect_op *op = memory_dup(arguments, sizeof *arguments);
    op->router = session->service->queue_router;
    op->session = session;
    op->req = req;
    op->cb = cb;
    op->queue_id = queue_id;
    *req = (struct inspect_req){.async = req->async, .op = op};
    list_push(&op->router->inspections, &op->node);
    async_begin(&req->async, &inspect_type, session->service->env);
    admit(op);
    async_submitted(&req->async);
}

/* ---- the interface ---- */

void queue_describe(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                    bool counts_as_use, inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_DESCRIBE, .right = ACL_DESCRIBE, .counts_as_use = counts_as_use};
    start(session, req, queue_id, &op, cb);
}

void queue_list_holds(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                      void (*each)(struct inspect_req *req, const struct queue_hold *hold), inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_DESCRIBE, .right = ACL_DESCRIBE, .each_hold = each};
    start(session, req, queue_id, &op, cb);
}

void queue_redeclare(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                     bool is_equivalent, inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_DESCRIBE, .counts_as_use = is_equivalent, .is_declaration = true};
    start(session, req, queue_id, &op, cb);
}

void queue_purge(const struct session *session, struct inspect_req *req, uint64_t queue_id, inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_REMOVE, .right = ACL_DELETE, .spec.action = REMOVE_WAITING};
    start(session, req, queue_id, &op, cb);
}

void queue_purge_with_delayed(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                              inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_REMOVE, .right = ACL_DELETE, .spec.action = REMOVE_UNLEASED};
    start(session, req, queue_id, &op, cb);
}

void queue_purge_with_leases(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                             inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_REMOVE, .right = ACL_DELETE, .spec.action = REMOVE_UNHELD};
    start(session, req, queue_id, &op, cb);
}

void queue_purge_all(const struct session *session, struct inspect_req *req, uint64_t queue_id, inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_REMOVE, .right = ACL_DELETE, .spec.action = REMOVE_UNSETTLED};
    start(session, req, queue_id, &op, cb);
}

void queue_seek(const struct session *session, struct inspect_req *req, uint64_t queue_id, uint32_t partition,
                int64_t offset, inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_SEEK, .right = ACL_READ, .target = {partition, .offset = offset}};
    start(session, req, queue_id, &op, cb);
}

void queue_seek_evicting(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                         uint32_t partition, int64_t offset, inspect_cb cb)
{
    struct inspect_op op = {
        .kind = INSPECT_SEEK, .right = ACL_READ, .target = {partition, .offset = offset}, .evicts = true};
    start(session, req, queue_id, &op, cb);
}

void queue_unsubscribe(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                       uint32_t partition, inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_SEEK,
                            .right = ACL_DELETE,
                            .target = {partition, .offset = INT64_MAX},
                            .evicts = true,
                            .unsubscribes = true};
    start(session, req, queue_id, &op, cb);
}

void queue_resubscribe(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                       uint32_t partition, int64_t offset, inspect_cb cb)
{
    struct inspect_op op = {.kind = INSPECT_SEEK,
                            .right = ACL_READ,
                            .target = {partition, .offset = offset},
                            .unsubscribes = true};
    start(session, req, queue_id, &op, cb);
}

void queue_delete_under(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                        unsigned conditions, inspect_cb cb)
{
    struct inspect_op op = {
        .kind = INSPECT_REMOVE, .right = ACL_DELETE, .spec = {REMOVE_QUEUE, .conditions = conditions}};
    start(session, req, queue_id, &op, cb);
}

void queue_delete_if(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                     bool if_unused, bool if_empty, inspect_cb cb)
{
    queue_delete_under(session, req, queue_id, (if_unused ? IF_UNUSED : 0u) | (if_empty ? IF_EMPTY : 0u), cb);
}

void queue_scan(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                const struct scan *scan, inspect_cb cb)
{
    struct inspect_op op = {
        .kind = INSPECT_SCAN, .right = scan->action == SCAN_DISCARD ? ACL_DELETE : ACL_READ, .scan = *scan};
    start(session, req, queue_id, &op, cb);
}

void inspections_check_queues(struct queue_router *r)
{
    LIST_FOR_EACH (node, &r->inspections) {
        struct inspect_op *op = LIST_ITEM(node, struct inspect_op, node);
        find_queue(op, op->queue_id);
    }
}

void inspections_stop(struct queue_router *r)
{
    LIST_FOR_EACH (node, &r->inspections)
        finish(LIST_ITEM(node, struct inspect_op, node), ERR_SHUTTING_DOWN, "%s",
               error_text(ERR_SHUTTING_DOWN));
}
