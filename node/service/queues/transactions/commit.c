/* One task advances a commit through its stages. The callbacks only record their results and schedule it.
 *
 *    INITIALIZING -> WRITING -> ENDING -> AWAITING_MARKERS -> FOLLOWING -> REPORTED
 *
 * A commit with a single write needs no coordinator, and goes from WRITING to FOLLOWING. FOLLOWING stores the
 * messages that cannot be part of a transaction, and has the declined ones counted. */
#include "node/service/queues/transactions/commit.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/env/limit_usage.h"
#include "node/partition/producers/own_id.h"
#include "node/service/queues/transactions/commit_internal.h"
#include "node/service/queues/transactions/events.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    SMALL_BYTES = 4 * 1024 * 1024,
    /* The coordinator's timeouts. They limit how long a dead node's commit holds up its queues. */
    SMALL_TIMEOUT_MS = 10000,
    LARGE_TIMEOUT_MS = 60000,
    STAGE_TIMEOUT_MS = 30000,
    RETRY_MS = 20,
    ALONE_RANGES_MAX = 8192, /* The limit of a QueuePrepare without a transactional id. */
};

static void on_task(struct env_task *task);

void commit_wake(struct commit *c)
{
    env_defer(c->router->env, &c->task, on_task);
}

void commit_fail(struct commit *c, int status, const char *text)
{
    if (c->status == 0 && status != 0) {
        if (c->cause == NULL)
            c->cause = memory_alloc(sizeof *c->cause);
        c->status = error_set(c->cause, status, "%s", text);
    }

    commit_wake(c);
}

static void on_deadline(struct env_timer *timer)
{
    struct commit *c = container_of(timer, struct commit, deadline);
    c->is_late = true;
    commit_wake(c);
}

static int32_t timeout_ms(const struct commit *c)
{
    return (int32_t)min_u64(c->bytes <= SMALL_BYTES ? SMALL_TIMEOUT_MS : LARGE_TIMEOUT_MS,
                            c->router->service->config->transaction_max_timeout_ms);
}

static void enter(struct commit *c, enum commit_stage stage)
{
    int32_t limit_ms = stage == WRITING && !c->is_single ? timeout_ms(c) : STAGE_TIMEOUT_MS;
    c->stage = stage;
    c->is_late = c->has_result = false;
    c->call.attempts = 0;
    env_timer_stop(c->router->env, &c->retry);
    env_timer_start(c->router->env, &c->deadline, (uint64_t)limit_ms * NS_PER_MS, on_deadline);
    commit_wake(c);
}

/* ---- the coordinator ---- */

static void on_called(struct transaction_question *question, int status)
{
    struct commit *c = container_of(question, struct commit, call.question);
    c->is_calling = false;
    c->has_result = true;
    c->result = status;
    if (status == 0)
        c->producer->claim = question->claim;
    commit_wake(c);
}

static void on_retry(struct env_timer *timer)
{
    commit_wake(container_of(timer, struct commit, retry));
}

/* Makes the stage's call. Returns true once `result` is set. That is ERR_TRANSACTION_UNVERIFIED if no
 * coordinator has responded to one call or, with `repeats`, until the deadline. */
static bool call(struct commit *c, enum own_call_kind kind, bool repeats)
{
    struct transaction_runtime *host = c->router->service->transaction_runtime;
    if (c->is_calling || env_timer_running(&c->retry))
        return false;
    if (!c->has_result && transaction_runtime_is_stopped(host)) {
        c->result = ERR_TRANSACTION_UNVERIFIED;
        return true;
    }
    if (c->has_result && (c->result != ERR_TRANSACTION_UNVERIFIED || !repeats || c->is_late))
        return true;
    if (c->has_result) {
        c->has_result = false;
        env_timer_start(c->router->env, &c->retry, RETRY_MS * NS_PER_MS, on_retry);
        return false;
    }
    c->call.question = (struct transaction_question){.claim = c->producer->claim, .done = on_called};
    c->call.kind = kind;
    c->call.timeout_ms = timeout_ms(c);
    c->is_calling = true;
    own_call_start(host, &c->call);
    return false;
}

/* Returns the first commit in `waiting` whose user may take another transactional id, or NULL. */
static struct commit *next_to_serve(struct list *waiting)
{
    LIST_FOR_EACH (node, waiting) {
        struct commit *c = LIST_ITEM(node, struct commit, waiting_node);
        if (fair_table_admits(&c->id_share, 1))
            return c;
    }
    return NULL;
}

static void return_producer(struct commit *c, bool is_clean)
{
    struct list *waiting = &c->router->transactions.waiting;
    if (c->is_calling)
        own_call_stop(&c->call);
    c->is_calling = false;
    list_remove(&c->waiting_node);
    if (c->producer != NULL)
        own_producer_return(c->router, c->producer, is_clean);
    c->producer = NULL;
    fair_hold_set(&c->id_share, 0);
    struct commit *next = next_to_serve(waiting);
    if (next != NULL)
        commit_wake(next);
}

/* The commits get their ids in the order of their arrival. */
static bool take_producer(struct commit *c)
{
    struct list *waiting = &c->router->transactions.waiting;
    if (list_empty(&c->waiting_node))
        list_push(waiting, &c->waiting_node);
    if (next_to_serve(waiting) != c || (c->producer = own_producer_take(c->router)) == NULL)
        return false;
    list_remove(&c->waiting_node);
    fair_hold_set(&c->id_share, 1);
    struct commit *next = next_to_serve(waiting);
    if (next != NULL)
        commit_wake(next);
    return true;
}

/* ---- the stages ---- */

static void report(struct commit *c)
{
    struct router_counters *counters = &c->router->counters;
    commit_stop_writing(c);
    return_producer(c, false);
    env_timer_stop(c->router->env, &c->deadline);
    env_timer_stop(c->router->env, &c->retry);
    async_watch_end(c->router->env, c);
    c->stage = REPORTED;
    c->append.is_abandoned = c->required_append.is_abandoned = true;
    for (struct declinable *m = c->declinables; m != NULL; m = m->next)
        m->append.is_abandoned = true;
    for (struct unique_append *u = c->unique_appends; u != NULL; u = u->next)
        u->append.is_abandoned = true;
    counters->unknown_commits += c->status == ERR_OUTCOME_UNKNOWN;
    commit_wake(c);
    if (c->done != NULL)
        c->done(c->data, c->status, c->cause != NULL ? c->cause->message : "", c->is_decided);
}

static void report_unknown(struct commit *c, const char *text)
{
    c->status = 0;
    commit_fail(c, ERR_OUTCOME_UNKNOWN, text);
    report(c);
}

static void begin_writing(struct commit *c)
{
    commit_start_writing(c);
    enter(c, WRITING);
    commit_skip_deleted_logs(c);
}

/* An id that has been idle may have expired, or have been fenced by a restore. The writes would notice that
 * too late. */
static bool is_usable(const struct commit *c)
{
    const struct own_producer *p = c->producer;
    const struct metadata *m = router_metadata(c->router);
    uint64_t idle_ms = (env_now_ns(c->router->env) - p->used_ns) / NS_PER_MS;
    return producer_serial(p->claim.producer_id) >=
               max_i64(metadata_recovered_producer_id(m), metadata_restored_producer_id(m)) &&
           p->timeout_ms == timeout_ms(c) &&
           idle_ms < c->router->service->config->transactional_id_expiry_ms / 2;
}

static void initialize(struct commit *c)
{
    if (c->is_late) {
        commit_fail(c, ERR_TRANSACTION_FAILED,
                    "no transaction coordinator has responded; check the cluster's health");
        report(c);
        return;
    }
    if (c->producer == NULL) {
        if (!take_producer(c))
            return;
        if (is_usable(c)) {
            begin_writing(c);
            return;
        }
        c->producer->claim.producer_id = c->producer->claim.producer_epoch = -1;
    }
    if (!call(c, OWN_CALL_INIT, false))
        return;
    if (c->result == 0) {
        c->producer->timeout_ms = timeout_ms(c);
        begin_writing(c);
        return;
    }
    if (c->result == ERR_TOO_MANY_TRANSACTIONS) {
        commit_fail(
            c, ERR_LIMIT_REACHED,
            "the commit needs a transactional id, but max-transactional-ids or their share of memory-bytes "
            "is reached; raise that");
        report(c);
        return;
    }
    /* Another id may have another coordinator, and no marker to wait for. */
    enum { INIT_RETRY_MS = 500 };
    c->has_result = false;
    return_producer(c, false);
    env_timer_start(c->router->env, &c->retry, INIT_RETRY_MS * NS_PER_MS, on_retry);
}

static bool is_uncertain(int status)
{
    return error_class_of(status) == ERROR_OUTCOME_UNKNOWN || status == ERR_SHUTTING_DOWN;
}

static void write_parts(struct commit *c)
{
    if (c->is_late)
        commit_fail(c, ERR_TIMED_OUT, commit_cause_of_delay(c));
    if (c->status == 0 && !(commit_store(c, &c->copies) && c->pending_acknowledgements == 0))
        return;
    if (c->is_single && c->status != 0) {
        c->status = is_uncertain(c->status) ? ERR_OUTCOME_UNKNOWN : c->status;
        report(c);
        return;
    }
    commit_stop_writing(c);
    if (c->status != 0 && (is_uncertain(c->status) || error_class_of(c->status) == ERROR_FENCED))
        c->status = ERR_TRANSACTION_FAILED;
    c->is_decided = c->is_single;
    enter(c, c->is_single ? FOLLOWING : ENDING);
}

/* A transaction that has written nothing has not begun at the coordinator, which would reject its commit. */
static void end(struct commit *c)
{
    bool commits = c->status == 0 && c->has_written;
    if (!call(c, commits ? OWN_CALL_COMMIT : OWN_CALL_ABORT, commits))
        return;
    /* After a lost response, a rejection does not prove that the first attempt has failed. */
    if (commits && c->result != 0 && (c->call.attempts > 1 || c->result == ERR_TRANSACTION_UNVERIFIED)) {
        report_unknown(c, "the transaction coordinator has not confirmed the commit, which takes effect "
                          "completely or not at all");
        return;
    }
    if (commits && c->result != 0)
        commit_fail(c, ERR_TRANSACTION_FAILED,
                    "the coordinator has aborted the transaction before its commit");
    c->is_decided = c->status == 0;
    if (c->result != 0)
        return_producer(c, false);
    enter(c, c->result == 0 ? AWAITING_MARKERS : FOLLOWING);
}

/* The outcome is final. The wait only lets the client's next request see it. */
static void await_markers(struct commit *c)
{
    if (!call(c, OWN_CALL_AWAIT_MARKERS, false))
        return;
    c->producer->used_ns = env_now_ns(c->router->env);
    return_producer(c, c->result == ERR_INVALID_TRANSACTION_STATE);
    enter(c, FOLLOWING);
}

static void follow(struct commit *c)
{
    if (c->is_late)
        commit_fail(c, ERR_TIMED_OUT, "it has not responded in time");
    if (c->status == 0 && !(commit_store(c, &c->followers) && commit_take_declines(c, true)))
        return;
    if (c->status == 0 || !c->is_decided) {
        report(c);
        return;
    }

    error_wrap(
        c->cause,
        "the transaction is committed, but a transient queue may lack a message, or a declined one may "
        "be uncounted");
    report_unknown(c, c->cause->message);
}

static void destroy(struct commit *c)
{
    commit_free_contents(c);
    list_remove(&c->waiting_node);
    async_watch_end(c->router->env, c);
    fair_hold_close(&c->memory);
    fair_hold_close(&c->id_share);
    commits_admit_waiting(c->router);
    env_task_stop(c->router->env, &c->task);
    list_remove(&c->node);
    free(c->cause);
    free(c);
}

/* The coordinator aborts an open transaction at its timeout, or when this node uses the id again. */
static void stop(struct commit *c)
{
    bool may_have_effect = c->status == 0 && (c->stage >= ENDING || (c->stage == WRITING && c->is_single));
    c->is_decided |= c->stage == AWAITING_MARKERS && c->status == 0;
    if (c->is_decided && c->status == 0 && list_empty(&c->followers) && c->declined == NULL &&
        c->pending_appends == 0) {
        report(c);
    } else if (may_have_effect || c->is_decided || (c->is_single && is_uncertain(c->status))) {
        report_unknown(c, "the node has stopped during the commit");
    } else {
        commit_fail(c, ERR_SHUTTING_DOWN, error_text(ERR_SHUTTING_DOWN));
        report(c);
    }
}

static void on_task(struct env_task *task)
{
    static void (*const stages[])(struct commit *) = {[INITIALIZING] = initialize,
                                                      [WRITING] = write_parts,
                                                      [ENDING] = end,
                                                      [AWAITING_MARKERS] = await_markers,
                                                      [FOLLOWING] = follow};
    struct commit *c = container_of(task, struct commit, task);
    if (c->stage == REPORTED) {
        if (c->pending_appends == 0)
            destroy(c);
    } else if (c->router->is_stopped) {
        stop(c);
    } else if (c->stage != INITIALIZING || !env_timer_running(&c->retry)) {
        stages[c->stage](c);
    }
}

/* ---- the interface ---- */

struct commit *commit_create(struct queue_router *r)
{
    struct commit *c = memory_zalloc(sizeof *c);
    c->router = r;
    async_watch_begin(r->env, c);
    list_init(&c->copies);
    list_init(&c->followers);
    list_init(&c->waiting_node);
    list_push(&r->transactions.commits, &c->node);
    return c;
}

/* A queue that screens its publishes may dead-letter a message that it rejects. Repeated acknowledgements
 * succeed even if another consumer has settled their messages, so no send may depend on them. A
 * repeated rejection could not tell its own effect from a lost lease, because a breaker can return messages.
 */
static bool is_single(const struct commit *c)
{
    const struct acknowledgements *a = c->acknowledgements;
    if (a != NULL)
        return c->copy_count == 0 && list_empty(&c->followers) && a->hh.next == NULL && !a->rejects &&
               a->leases.range_count <= ALONE_RANGES_MAX;
    return c->copy_count == 0 ||
           (c->copy_count == 1 &&
            !LIST_ITEM(list_first(&c->copies), struct commit_copy, node)->target.is_screened);
}

void commit_start(struct commit *c,
                  void (*done)(void *data, int status, const char *message, bool is_decided), void *data)
{
    c->done = done;
    c->data = data;
    commit_trim_logs(c);
    c->is_single = is_single(c);
    /* The only message of a transaction has an exact outcome, even in a transient queue. */
    if (c->is_single && c->acknowledgements == NULL && c->copy_count == 0 && !list_empty(&c->followers) &&
        list_first(&c->followers) == list_last(&c->followers))
        list_push(&c->copies, &commit_pop_copy(&c->followers)->node);
    c->router->counters.coordinated_commits += !c->is_single;
    if (c->is_single && !c->router->is_stopped)
        begin_writing(c);
    else
        enter(c, INITIALIZING);
}

void commit_release(struct commit *c)
{
    c->done = NULL;
    if (c->stage == COLLECTING)
        destroy(c);
}

void commits_check_logs(struct queue_router *r)
{
    LIST_FOR_EACH (node, &r->transactions.commits) {
        struct commit *c = LIST_ITEM(node, struct commit, node);
        if (c->stage == WRITING)
            commit_skip_deleted_logs(c);
    }
}

void commits_stop(struct queue_router *r)
{
    commits_admit_waiting(r);
    LIST_FOR_EACH (node, &r->transactions.commits) {
        struct commit *c = LIST_ITEM(node, struct commit, node);
        commit_stop_writing(c);
        return_producer(c, false);
        if (c->stage != COLLECTING)
            commit_wake(c);
    }
}

void commits_destroy(struct queue_router *r)
{
    while (!list_empty(&r->transactions.commits)) {
        struct commit *c = LIST_ITEM(list_first(&r->transactions.commits), struct commit, node);
        ASSERT(c->stage != COLLECTING && c->pending_appends == 0);
        on_task(&c->task);
    }
    own_producers_destroy(r);
    fair_pool_close(&r->transactions.pool);
}
