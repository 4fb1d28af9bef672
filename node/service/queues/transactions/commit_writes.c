/* Sends the copies and acknowledgements of a commit to their logs, and records the results. */
#include "node/service/queue_router/declines.h"
#include "node/service/queues/transactions/commit_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { STEP_COPIES = 4096, STEP_BYTES = 4 * 1024 * 1024 };

struct commit_writer {
    uint64_t log_id;
    struct appender *appender;
    UT_hash_handle hh;
};

/* ---- acknowledgements ---- */

static void finish_acknowledgements(struct acknowledgements *a)
{
    a->is_done = true;
    a->commit->pending_acknowledgements--;
    commit_wake(a->commit);
}

static void on_prepared(struct log_request *req, const Flotilla__QueueResult *result,
                        const struct slice *payload)
{
    (void)payload;
    struct acknowledgements *a = container_of(req, struct acknowledgements, request);
    if (retry_can_help(result->error)) {
        log_client_retry(&a->client);
        return;
    }
    a->commit->has_written |= result->error == 0;
    if (result->error == ERR_LEASE_LOST)
        commit_fail(a->commit, ERR_LEASE_LOST,
                    "a settled message has returned to its queue before the commit");
    else if (result->error == ERR_TOO_LARGE) /* The limit is no fault of the acknowledged messages. */
        commit_fail(a->commit, ERR_LIMIT_REACHED,
                    "the limit transaction_partitions is reached; commit more often");
    else if (result->error != 0 && result->error != ERR_UNKNOWN_QUEUE)
        commit_fail(a->commit, result->error, log_result_text(result));
    finish_acknowledgements(a);
}

static void send_prepare(struct log_client *client)
{
    struct acknowledgements *a = container_of(client, struct acknowledgements, client);
    const struct own_producer *producer = a->commit->producer;
    if (a->is_done)
        return;
    Flotilla__QueuePrepare prepare = FLOTILLA__QUEUE_PREPARE__INIT;
    prepare.ranges = lease_set_encode(&a->leases, 0);
    prepare.n_ranges = a->leases.range_count;
    prepare.is_repeated = a->was_sent;
    prepare.rejects = a->rejects;
    if (producer != NULL) {
        prepare.transactional_id = (char *)(uintptr_t)producer->claim.transactional_id;
        prepare.producer_id = producer->claim.producer_id;
        prepare.producer_epoch = producer->claim.producer_epoch;
    }
    Flotilla__QueueSettle settle = FLOTILLA__QUEUE_SETTLE__INIT;
    settle.prepare = &prepare;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.queue_id = a->queue_id;
    frame.holder = a->holder_id;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_SETTLE;
    frame.settle = &settle;
    a->was_sent = true;
    log_client_request(client, &a->request, &frame, NULL, on_prepared);
    free(prepare.ranges);
}

/* ---- messages ---- */

static void on_appended(struct append_req *req, const struct append_outcome *outcome)
{
    struct commit *c = container_of(req, struct commit, append);
    c->has_written |= outcome->status == 0 && outcome->offset >= 0 && !outcome->is_duplicate;
    /* Only a write outside the coordinator's transaction can end like this. No rollback could undo it. */
    if (outcome->is_dead_letter)
        commit_fail(c, ERR_OUTCOME_UNKNOWN,
                    "the queue has reached its length limit, and has dead-lettered the message");
    else if (outcome->status != 0 && outcome->status != ERR_CANCELED)
        commit_fail(c, outcome->status, outcome->text);
    if (--c->pending_appends == 0)
        commit_wake(c);
}

/* The queue may have been deleted as empty, which cannot have followed the commit. */
static void fail_for_deleted_queue(struct commit *c)
{
    commit_fail(c, ERR_UNKNOWN_QUEUE, "the queue of a message was deleted during the commit");
}

static void on_required_appended(struct append_req *req, const struct append_outcome *outcome)
{
    struct commit *c = container_of(req, struct commit, required_append);
    if (outcome->is_log_deleted)
        fail_for_deleted_queue(c);
    on_appended(&c->append, outcome);
}

static void on_subscriber_appended(struct append_req *req, const struct append_outcome *outcome)
{
    struct declinable *m = container_of(req, struct declinable, append);
    struct commit *c = m->commit;
    bool is_declined =
        outcome->declined_by != 0 && m->declines_left > 0 &&
        declines_may_hide(c->router, outcome, fair_hold_user(&c->memory), m->is_publish_subscribe);
    if (is_declined) {
        m->declines_left--;
        declines_log(c->router, outcome->declined_by, outcome->text);
        commit_note_declined(c, outcome->declined_by, false);
    }
    on_appended(&c->append, is_declined ? &(struct append_outcome){.offset = -1} : outcome);
}

static void on_unique_appended(struct append_req *req, const struct append_outcome *outcome)
{
    static const struct append_outcome duplicate = {
        .status = ERR_EXISTS,
        .text = "a message has the duplicate id of an earlier one; do not repeat this transaction",
        .offset = -1};
    struct append_req *inner = container_of(req, struct unique_append, append)->inner;
    inner->done(inner, outcome->is_duplicate ? &duplicate : outcome);
}

static struct append_req *request_for(struct commit *c, const struct commit_copy *copy)
{
    struct append_req *req = copy->is_required       ? &c->required_append
                             : copy->message != NULL ? &copy->message->append
                                                     : &c->append;
    if (!copy->must_be_new)
        return req;
    const struct unique_append u = {{.done = on_unique_appended}, req, c->unique_appends};
    c->unique_appends = memory_dup(&u, sizeof u);
    return &c->unique_appends->append;
}

static struct appender *appender_of(struct commit *c, uint64_t log_id)
{
    struct commit_writer *w;
    HASH_FIND(hh, c->writers, &log_id, sizeof log_id, w);
    if (w == NULL) {
        w = memory_alloc(sizeof *w);
        *w =
            (struct commit_writer){log_id, .appender = appender_open(c->router, log_id, &c->producer->claim)};
        HASH_ADD(hh, c->writers, log_id, sizeof w->log_id, w);
    }
    return w->appender;
}

bool commit_store(struct commit *c, struct list *copies)
{
    struct queue_router *r = c->router;
    size_t bytes = 0;
    struct commit_copy *copy;
    for (unsigned n = 0; n < STEP_COPIES && bytes < STEP_BYTES && (copy = commit_pop_copy(copies)) != NULL;
         n++) {
        const struct append_target *target = &copy->target;
        bytes += copy->size;
        if (copy->reply_address != NULL) {
            replies_send(r, fair_hold_user(&c->memory), copy->reply_address, &copy->record);
        } else if (!metadata_queue_log_was_deleted(router_metadata(r), target->log_id)) {
            struct append_req *req = request_for(c, copy);
            c->pending_appends++;
            if (c->producer != NULL)
                appender_add_to(appender_of(c, target->log_id), target, &copy->record, copy->size, req);
            else
                appender_add(r, target, &copy->record, copy->size, req);
        } else if (copy->is_required) {
            fail_for_deleted_queue(c);
        }
        free(copy);
    }
    if (!list_empty(copies))
        commit_wake(c);
    return list_empty(copies) && c->pending_appends == 0;
}

static void close_writer(struct commit *c, struct commit_writer *w, int status)
{
    HASH_DEL(c->writers, w);
    appender_close(w->appender, status);
    free(w);
}

/* ---- all logs ---- */

void commit_start_writing(struct commit *c)
{
    static const struct log_client_callbacks callbacks = {.connected = send_prepare};
    c->append.done = on_appended;
    c->required_append.done = on_required_appended;
    for (struct declinable *m = c->declinables; m != NULL; m = m->next)
        m->append.done = on_subscriber_appended;
    for (struct acknowledgements *a = c->acknowledgements; a != NULL; a = a->hh.next) {
        log_client_open(&a->client, c->router, a->log_id, &callbacks);
        c->pending_acknowledgements++;
    }
}

void commit_stop_writing(struct commit *c)
{
    while (c->writers != NULL)
        close_writer(c, c->writers, ERR_CANCELED);
    for (struct acknowledgements *a = c->acknowledgements; a != NULL; a = a->hh.next)
        log_client_close(&a->client);
}

void commit_skip_deleted_logs(struct commit *c)
{
    const struct metadata *m = router_metadata(c->router);
    struct commit_writer *w, *next;
    HASH_ITER (hh, c->writers, w, next) {
        if (metadata_queue_log_was_deleted(m, w->log_id))
            close_writer(c, w, 0);
    }
    for (struct acknowledgements *a = c->acknowledgements; a != NULL; a = a->hh.next) {
        if (!a->is_done && metadata_queue_log_was_deleted(m, a->log_id)) {
            log_client_close(&a->client);
            finish_acknowledgements(a);
        }
    }
}

const char *commit_cause_of_delay(const struct commit *c)
{
    for (const struct commit_writer *w = c->writers; w != NULL; w = w->hh.next)
        if (appender_rejection(w->appender) != NULL)
            return appender_rejection(w->appender);
    for (const struct acknowledgements *a = c->acknowledgements; a != NULL; a = a->hh.next)
        if (a->client.rejection != NULL)
            return a->client.rejection;
    return "a queue has not responded in time; check the cluster's health";
}
