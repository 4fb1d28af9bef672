/* A task consists of ranges of offsets: one for each partition, or one for each listed message. It first
 * counts the selected messages in them. It then drains one range after the other, in *passes*. A pass
 * redrives to one target. A task without a target of its own first searches for the oldest waiting message,
 * and the pass then takes the next messages that died in the same queue. */
#include "node/service/queues/move_tasks/runner.h"
#include "node/base/hash.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "node/queue/routing/held_copies.h"
#include "node/queue/runtime.h"
#include "node/selector/selector.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/move_tasks/releases.h"
#include "node/session/access.h"
#include "node/session/author.h"
#include "proto/queue/death.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

enum {
    REVIEW_DELAY_MS = 50, /* A review visits every queue, so a burst of elections shares one. */
    RETRY_DELAY_MS = 100,
    ARRIVAL_POLL_MS = 10, /* The first wait for moving messages. It doubles up to RETRY_DELAY_MS. */
    STEP_MESSAGES = 1024,
    STEPS_PER_S = 10, /* With a rate limit. */
    SEARCH_MESSAGES = 64,
    /* The length of a pass to an origin. The messages of other origins separate skipped ranges, of which a
     * queue has a limited number. */
    PASS_OFFSETS = 8192,
};

struct move_task_runner {
    struct service *service;
    struct session session; /* Reads the final counts, even if the user has lost the right. */
    struct task_run *runs;  /* By queue id. */
    struct releases *releases;
    struct env_timer review;
    uint64_t messages, failures;
    struct metric runs_metric, messages_metric, failures_metric;
};

/* A run always waits for exactly one of `timer`, `inspection` and `change`. */
enum { STORED_MESSAGE_MAX = 511 }; /* The bytes of a failed task's message that the metadata keeps. */

struct task_run {
    struct move_task_runner
        *runner; /* NULL once that is destroyed. The pending callback then frees the run. */
    uint64_t queue_id, task_id;
    uint32_t rate;
    bool returns_to_origins;
    struct session session;
    struct env_timer timer;
    struct inspect_req inspection;
    struct cluster_op change;
    UT_hash_handle hh;

    char selector[SELECTOR_TEXT_MAX + 1], source[QUEUE_NAME_MAX + 1]; /* Copies that outlive a scan. */
    bool is_counting;
    uint64_t total, arrival_poll_ms;
    size_t range; /* An index into the task's messages if it lists any, and otherwise into its end offsets. */
    int64_t search_offset, pass_offset;
    int64_t horizon;                 /* For the scans of that range. */
    char origin[QUEUE_NAME_MAX + 1]; /* The result of the search. Empty between passes. */
    uint64_t target_id;              /* Of the last pass. */
    /* The run has moved messages to an attached queue, which returns those whose records are gone. It then
     * scans its ranges again, and fails at the first such message. */
    bool may_have_returns;
    uint64_t step_started_ns;
    struct error error; /* Why the task fails. Its code is 0 until then. */
};

static void on_step(struct env_timer *timer);

uint64_t move_task_progress(const Flotilla__MoveTaskRecord *task, const struct queue_stats *stats)
{
    if (task->state > MOVE_TASK_CANCELING || task->is_counting)
        return task->moved;
    return stats->redriven > task->redriven ? stats->redriven - task->redriven : 0;
}

static bool runs_here(const struct service *s, const struct queue_meta *q)
{
    if (q == NULL || queue_active_move_task(q) == NULL || cluster_role(s->cluster) != ROLE_PRIMARY)
        return false;
    uint64_t log_id = queue_log_id(view_metadata(s), q, 0);
    return queue_runtime_leader(s->queue_runtime, log_id).node_id == cluster_self(s->cluster);
}

/* Returns the run's queue, or NULL if the run is over. */
static const struct queue_meta *queue_of(const struct task_run *r)
{
    if (r->runner == NULL)
        return NULL;
    const struct queue_meta *q = metadata_queue_by_id(view_metadata(r->runner->service), r->queue_id);
    return runs_here(r->runner->service, q) && queue_active_move_task(q)->id == r->task_id ? q : NULL;
}

static void continue_in(struct task_run *r, uint64_t delay_ns)
{
    if (r->runner != NULL)
        env_timer_start(r->runner->service->env, &r->timer, delay_ns, on_step);
    else
        free(r);
}

/* The messages on their way to a deleted target return to the queue, where the task has passed them. */
static bool check_last_target(struct task_run *r)
{
    if (r->error.code == 0 && r->target_id != 0 &&
        metadata_queue_was_deleted(view_metadata(r->runner->service), r->target_id))
        (void)error_set(&r->error, ERR_UNKNOWN_QUEUE, "the target has been deleted");
    return r->error.code == 0;
}

static void scan_again(struct task_run *r)
{
    r->may_have_returns = false;
    r->range = 0;
    r->search_offset = r->pass_offset = 0;
    r->origin[0] = '\0';
}

/* ---- storing the counts and the result ---- */

/* The next step either finds the change, or tries again. */
static void on_stored(struct cluster_op *change)
{
    struct task_run *r = container_of(change, struct task_run, change);
    if (r->runner != NULL && change->status == 0 && r->error.code != 0)
        r->runner->failures++;
    continue_in(r, change->status == 0 ? 0 : RETRY_DELAY_MS * NS_PER_MS);
}

static bool is_selective(const Flotilla__MoveTaskRecord *task)
{
    return task->selector[0] != '\0' || task->source[0] != '\0' || task->n_offsets > 0;
}

/* The queue has no other task now and this one has moved nothing, so all growth of the total will be its own.
 */
static void store_counts(struct task_run *r, Flotilla__MoveTaskRecord *task)
{
    task->is_counting = false;
    task->total = is_selective(task) ? r->total : task->total;
    task->redriven = r->inspection.stats.redriven;
    cluster_submit(r->runner->service->cluster, &r->change,
                   METADATA_COMMAND(PUT_MOVE_TASK, .put_move_task = task), on_stored);
}

static void store_result(struct task_run *r, Flotilla__MoveTaskRecord *task)
{
    check_last_target(r);
    /* The count is final when the moving messages have arrived, or have returned from a deleted target. */
    if (r->inspection.stats.moving > r->inspection.stats.waiting && task->state == MOVE_TASK_RUNNING &&
        (r->error.code == 0 || r->error.code == ERR_UNKNOWN_QUEUE)) {
        r->arrival_poll_ms = backoff_next(ARRIVAL_POLL_MS, RETRY_DELAY_MS, r->arrival_poll_ms);
        continue_in(r, r->arrival_poll_ms * NS_PER_MS);
        return;
    }
    if (r->may_have_returns && r->error.code == 0 && task->state == MOVE_TASK_RUNNING) {
        scan_again(r);
        continue_in(r, 0);
        return;
    }
    task->moved = move_task_progress(task, &r->inspection.stats);
    if (r->error.code != 0)
        task->state = MOVE_TASK_FAILED;
    else if (task->state == MOVE_TASK_CANCELING)
        task->state = MOVE_TASK_CANCELED;
    else
        task->state = MOVE_TASK_COMPLETED;
    task->n_end_offsets = task->n_partitions = task->n_offsets = 0; /* The metadata keeps ten ended tasks. */
    task->error = r->error.code;
    r->error.message[STORED_MESSAGE_MAX] = '\0';
    task->error_message = r->error.message;

    cluster_submit(r->runner->service->cluster, &r->change,
                   METADATA_COMMAND(PUT_MOVE_TASK, .put_move_task = task), on_stored);
}

static void on_described(struct inspect_req *inspection, int status)
{
    struct task_run *r = container_of(inspection, struct task_run, inspection);
    const struct queue_meta *q = queue_of(r);
    if (q == NULL || status != 0) {
        continue_in(r, RETRY_DELAY_MS * NS_PER_MS);
        return;
    }
    Flotilla__MoveTaskRecord task = *queue_active_move_task(q);
    if (r->error.code != 0 || task.state == MOVE_TASK_CANCELING || !r->is_counting)
        store_result(r, &task);
    else if (task.is_counting)
        store_counts(r, &task);
    else /* An earlier runner's counts have been stored meanwhile. */
        continue_in(r, 0);
}

/* ---- scans ---- */

static void on_scan_failed(struct task_run *r, int status)
{
    if (status != ERR_QUEUE_STATE_FULL && status != ERR_CANCELED && status != ERR_NOT_ENOUGH_REPLICAS &&
        status != ERR_SHUTTING_DOWN && status != ERR_NOT_PRIMARY)
        (void)error_set(&r->error, status, "%s", r->inspection.error->message);
    if (status == ERR_QUEUE_STATE_FULL && r->may_have_returns) /* Returned messages are open. */
        scan_again(r);
    continue_in(r, RETRY_DELAY_MS * NS_PER_MS);
}

static void next_range(struct task_run *r)
{
    r->range++;
    r->search_offset = r->pass_offset = 0;
}

/* The last end offset can be that of an inbox. */
static struct scan_cursor range_of_log(const Flotilla__MoveTaskRecord *task, size_t index)
{
    int64_t end_offset = index < task->n_end_offsets ? task->end_offsets[index] : 0;
    return end_offset > INBOX_FIRST_OFFSET ? (struct scan_cursor){0, INBOX_FIRST_OFFSET, end_offset}
                                           : (struct scan_cursor){(uint32_t)index, 0, end_offset};
}

/* The range is empty if the queue had no such offset when the task started. */
static struct scan_cursor range_of_message(const Flotilla__MoveTaskRecord *task, size_t index)
{
    uint32_t partition = task->partitions[index];
    int64_t offset = task->offsets[index];
    struct scan_cursor log =
        range_of_log(task, offset >= INBOX_FIRST_OFFSET ? task->n_end_offsets - 1 : partition);
    bool exists = log.partition == partition && offset >= log.offset && offset < log.end_offset;
    return (struct scan_cursor){partition, offset, exists ? offset + 1 : 0};
}

/* Skips empty ranges, because a scan takes the end offset 0 for the present end. Returns false after the last
 * range. */
static bool find_range(struct task_run *r, const Flotilla__MoveTaskRecord *task, struct scan_cursor *range)
{
    size_t listed = MIN(task->n_partitions, task->n_offsets);
    for (; r->range < (listed > 0 ? listed : task->n_end_offsets); next_range(r)) {
        *range = listed > 0 ? range_of_message(task, r->range) : range_of_log(task, r->range);
        r->horizon = listed > 0 ? 0 : range->end_offset;
        if (range->end_offset > 0)
            return true;
    }
    return false;
}

static struct scan scan_of(const struct task_run *r, enum scan_action action, struct scan_cursor range,
                           int64_t from)
{
    range.offset = MAX(range.offset, from);
    return (struct scan){action, range, r->selector,
                         .dead_queue = r->origin[0] != '\0' ? r->origin : r->source, .horizon = r->horizon};
}

static void on_counted(struct inspect_req *inspection, int status)
{
    struct task_run *r = container_of(inspection, struct task_run, inspection);
    if (status != 0) {
        on_scan_failed(r, status);
        return;
    }
    r->total += inspection->count;
    r->pass_offset = inspection->cursor.offset;
    if (inspection->cursor.end_offset == 0)
        next_range(r);
    continue_in(r, 0);
}

static void count(struct task_run *r, struct scan_cursor range)
{
    const struct scan scan = scan_of(r, SCAN_COUNT, range, r->pass_offset);
    queue_scan(&r->session, &r->inspection, r->queue_id, &scan, on_counted);
}

static void on_message(struct inspect_req *inspection, const struct scanned_message *m)
{
    struct task_run *r = container_of(inspection, struct task_run, inspection);
    if (r->origin[0] != '\0' || r->error.code != 0 || m->state == MESSAGE_LEASED ||
        m->state == MESSAGE_MOVING)
        return;
    r->search_offset = r->pass_offset = m->ref.offset;
    const struct record_header *h = message_header(&m->record, HEADER_DEAD_QUEUE);
    if (h == NULL || h->value_size == 0 || h->value_size > QUEUE_NAME_MAX ||
        memchr(h->value, 0, h->value_size) != NULL)
        (void)error_set(&r->error, ERR_NO_ROUTE,
                        "a message is not a dead letter; start a task with a target");
    else
        snprintf(r->origin, sizeof(r->origin), "%.*s", (int)h->value_size, (const char *)h->value);
}

static void on_searched(struct inspect_req *inspection, int status)
{
    struct task_run *r = container_of(inspection, struct task_run, inspection);
    if (status != 0) {
        on_scan_failed(r, status);
        return;
    }
    if (r->origin[0] == '\0' && inspection->cursor.end_offset == 0)
        next_range(r);
    else if (r->origin[0] == '\0')
        r->search_offset = inspection->cursor.offset;
    continue_in(r, 0);
}

static void search(struct task_run *r, struct scan_cursor range)
{
    struct scan scan = scan_of(r, SCAN_LIST, range, r->search_offset);
    scan.max_messages = SEARCH_MESSAGES;
    scan.each = on_message;
    queue_scan(&r->session, &r->inspection, r->queue_id, &scan, on_searched);
}

static void on_redriven(struct inspect_req *inspection, int status)
{
    struct task_run *r = container_of(inspection, struct task_run, inspection);
    if (status != 0) {
        on_scan_failed(r, status);
        return;
    }
    if (r->runner != NULL) {
        const struct queue_meta *target =
            metadata_queue_by_id(view_metadata(r->runner->service), r->target_id);
        r->may_have_returns |= inspection->count > 0 && target != NULL && target->storage == QUEUE_ATTACHED;
        r->runner->messages += inspection->count;
    }
    r->pass_offset = inspection->cursor.end_offset != 0 ? inspection->cursor.offset : 0;
    if (inspection->cursor.end_offset == 0 ||
        env_sabotaged(r->session.service->env, SABOTAGE_MOVE_TASK_ENDS_EARLY)) {
        r->origin[0] = '\0';
        if (!r->returns_to_origins)
            next_range(r);
    }
    uint64_t share_ns = r->rate > 0 ? inspection->count * 1000 * NS_PER_MS / r->rate : 0;
    uint64_t spent_ns = env_now_ns(r->session.service->env) - r->step_started_ns;
    continue_in(r, share_ns > spent_ns ? share_ns - spent_ns : 0);
}

static void redrive(struct task_run *r, const char *vhost, const char *name, struct scan_cursor range)
{
    struct service *s = r->runner->service;
    const struct queue_meta *target = metadata_queue(view_metadata(s), vhost, name);
    if (check_last_target(r) && target == NULL)
        (void)error_set(&r->error, ERR_UNKNOWN_QUEUE, "the target '%s' does not exist", name);
    if (r->error.code != 0) {
        continue_in(r, 0);
        return;
    }
    if (r->returns_to_origins && range.end_offset - r->search_offset > PASS_OFFSETS)
        range.end_offset = r->search_offset + PASS_OFFSETS;
    struct scan scan = scan_of(r, SCAN_REDRIVE, range, r->pass_offset);
    scan.max_messages = r->rate > 0 ? (r->rate - 1) / STEPS_PER_S + 1 : STEP_MESSAGES;
    scan.target_queue_id = target->id;
    r->target_id = target->id;
    r->step_started_ns = env_now_ns(s->env);
    queue_scan(&r->session, &r->inspection, r->queue_id, &scan, on_redriven);
}

static void on_step(struct env_timer *timer)
{
    struct task_run *r = container_of(timer, struct task_run, timer);
    struct move_task_runner *runner = r->runner;
    const struct queue_meta *q = queue_of(r);
    if (q == NULL) {
        HASH_DEL(runner->runs, r);
        free(r);
        move_task_runner_review(runner); /* The queue may have a new task. */
        return;
    }
    const Flotilla__MoveTaskRecord *task = queue_active_move_task(q);
    if (r->is_counting && !task->is_counting) {
        r->is_counting = false;
        r->range = 0;
        r->pass_offset = 0;
    }
    if (author_is_deleted(&runner->service->sessions, task->author))
        r->session.is_authenticated = false; /* The next step fails with a denial. */
    struct scan_cursor range = {0};
    bool has_range = (!r->is_counting || is_selective(task)) && find_range(r, task, &range);
    /* A node with stale metadata could miss a cancellation, or a right. */
    if (!view_is_current(runner->service) || !access_is_ready(&runner->service->sessions))
        continue_in(r, RETRY_DELAY_MS * NS_PER_MS);
    else if (r->error.code != 0 || task->state == MOVE_TASK_CANCELING || !has_range)
        queue_describe(&runner->session, &r->inspection, r->queue_id, false, on_described);
    else if (r->is_counting)
        count(r, range);
    else if (r->returns_to_origins && r->origin[0] == '\0')
        search(r, range);
    else
        redrive(r, q->vhost, r->returns_to_origins ? r->origin : task->target, range);
}

/* ---- the runner ---- */

static void start_if_missing(void *data, const struct queue_meta *q)
{
    struct move_task_runner *runner = data;
    struct task_run *r;
    if (!runs_here(runner->service, q))
        return;
    HASH_FIND(hh, runner->runs, &q->id, sizeof(q->id), r);
    if (r != NULL)
        return;
    const Flotilla__MoveTaskRecord *task = queue_active_move_task(q);
    r = memory_alloc(sizeof(*r));
    *r = (struct task_run){runner,
                           q->id,
                           task->id,
                           task->rate,
                           .returns_to_origins = task->target[0] == '\0',
                           .is_counting = task->is_counting};
    snprintf(r->selector, sizeof(r->selector), "%s", task->selector);
    snprintf(r->source, sizeof(r->source), "%s", task->source);
    if (task->author == NULL && queue_holds_copies(q)) /* The task of a release has no client. */
        session_init_internal(&r->session, &runner->service->sessions);
    else
        session_init_author(&r->session, &runner->service->sessions, task->author);
    HASH_ADD(hh, runner->runs, queue_id, sizeof(r->queue_id), r);
    continue_in(r, 0);
}

static void on_review(struct env_timer *timer)
{
    struct move_task_runner *runner = container_of(timer, struct move_task_runner, review);
    /* A scan can wait indefinitely for a full target. */
    for (struct task_run *r = runner->runs; r != NULL; r = r->hh.next) {
        const struct queue_meta *q = queue_of(r);
        if (q == NULL || queue_active_move_task(q)->state == MOVE_TASK_CANCELING)
            async_cancel(&r->inspection.async);
    }
    metadata_each_queue_with_job(view_metadata(runner->service), start_if_missing, runner);
    releases_review(runner->releases);
}

void move_task_runner_review(struct move_task_runner *runner)
{
    if (!env_timer_running(&runner->review))
        env_timer_start(runner->service->env, &runner->review, REVIEW_DELAY_MS * NS_PER_MS, on_review);
}

static double count_runs(void *data)
{
    return HASH_COUNT(((const struct move_task_runner *)data)->runs);
}

struct move_task_runner *move_task_runner_create(struct service *s)
{
    struct move_task_runner *runner = memory_zalloc(sizeof(*runner));
    runner->service = s;
    session_init_internal(&runner->session, &s->sessions);
    runner->releases = releases_create(s);
    metrics_add_gauge(s->metrics, &runner->runs_metric, "flotilla_queue_move_tasks",
                      "Move tasks that this node runs.", "", count_runs, runner);
    metrics_add_counter(s->metrics, &runner->messages_metric, "flotilla_queue_move_task_messages_total",
                        "Messages that this node's move tasks have taken from their queues.", "",
                        &runner->messages);
    metrics_add_counter(s->metrics, &runner->failures_metric, "flotilla_queue_move_task_failures_total",
                        "Move tasks that have failed on this node.", "", &runner->failures);
    return runner;
}

void move_task_runner_destroy(struct move_task_runner *runner)
{
    struct env *env = runner->service->env;
    while (runner->runs != NULL) {
        struct task_run *r = runner->runs;
        HASH_DEL(runner->runs, r);
        r->runner = NULL;
        async_cancel(&r->inspection.async);
        if (env_timer_running(&r->timer)) {
            env_timer_stop(env, &r->timer);
            free(r);
        }
    }
    releases_destroy(runner->releases);
    env_timer_stop(env, &runner->review);
    metrics_remove(&runner->runs_metric);
    metrics_remove(&runner->messages_metric);
    metrics_remove(&runner->failures_metric);
    free(runner);
}
