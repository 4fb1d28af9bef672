#include "node/queue/leader/leader.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/env/activity.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/fence.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/life_cycle.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/offset_acks.h"
#include "node/queue/leader/prepared.h"
#include "node/queue/leader/reader.h"
#include "node/queue/leader/recorder.h"
#include "node/queue/leader/relocation.h"
#include "node/queue/leader/removals.h"
#include "node/queue/leader/requests.h"
#include "node/queue/leader/retention.h"
#include "node/queue/leader/search.h"
#include "node/queue/leader/stats.h"
#include "node/queue/leader/takes.h"
#include "node/queue/leader/timings.h"
#include "node/queue/leader/totals.h"
#include "node/queue/log/time_search.h"
#include "node/queue/stream/stream_index.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    LAZY_COMMIT_MS =
        2, /* Time for which an acknowledgement that is not awaited waits for other operations. */
    DEFERRED_COMMIT_MS = 1000, /* The same for the progress of a reader. */
    PROPOSE_RETRY_MS = 20,
    CLOCK_CHECK_MS = 1000, /* Limit on a wait for the log's clock, which slews. */
    /* Limits on the records that one step of a pass reads: for all queues together, and for each at least. */
    STEP_RECORDS = 4096,
    STEP_RECORDS_PER_QUEUE = 64,
    QUEUE_PLAN_COST = 1000, /* As in pace.h. */
    QUEUE_SKIP_COST = 100,
};

/* Returns the queue that owns the log, or NULL. */
static struct served_queue *private_queue(const struct leader *l)
{
    return l->log->is_private && l->queues.count > 0 ? l->queues.items[0] : NULL;
}

bool leader_has_queues(const struct leader *l)
{
    return l->queues.count > 0;
}

bool leader_serves(const struct leader *l, uint64_t queue_id)
{
    return leader_find_queue(l, queue_id) != NULL;
}

struct message_fate leader_fate(const struct leader *l, uint64_t queue_id, const struct record *record)
{
    const struct served_queue *q = leader_find_queue(l, queue_id);
    return q != NULL ? backlog_fate(q, record) : (struct message_fate){0};
}

/* While no transaction is undecided, the queues include the proposed records, so that a lease can commit
 * together with its message. */
static void advance_end(struct leader *l)
{
    int64_t stable = l->log->ops->stable_offset(l->log);
    l->end = max_i64(l->end, stable);
    if (stable >= l->replica->undecided_end)
        l->end = max_i64(l->end, l->replica->proposed_end);
}

int64_t leader_log_end(const struct leader *l)
{
    int64_t end = max_i64(l->end, l->replica->proposed_end);
    return l->log->ops->high_watermark != NULL ? max_i64(end, l->log->ops->high_watermark(l->log)) : end;
}

static bool reads_uncommitted(const struct leader *l, const struct queue_settings *s)
{
    return s->reads_uncommitted && !l->log->is_private;
}

int64_t leader_end_for(const struct leader *l, const struct queue_settings *s)
{
    return reads_uncommitted(l, s) ? l->log->ops->high_watermark(l->log) : l->end;
}

int64_t leader_limit_offset(const struct leader *l, const struct queue_settings *s, int64_t offset)
{
    return max_i64(min_i64(offset, leader_end_for(l, s)), l->log->ops->start_offset(l->log));
}

/* A stale queue may still have the limits of a policy that is gone. */
static bool has_stale_queue(const struct leader *l)
{
    const struct metadata *m = l->replica->runtime->metadata(l->replica->runtime->data);
    for (size_t i = 0; metadata_needs_refresh(m) && i < l->queues.count; i++)
        if (metadata_queue_is_stale(m, ((const struct served_queue *)l->queues.items[i])->id))
            return true;
    return false;
}

static void read_clock(struct leader *l)
{
    int64_t now_ms = l->log->ops->time_ms(l->log);
    l->now_ms =
        now_ms > 0 ? now_ms : 1; /* A time of 0 means none, and operations have no negative numbers. */
    const struct archive_meta *archive =
        metadata_archive(l->replica->runtime->metadata(l->replica->runtime->data));
    l->is_primary = l->replica->runtime->role(l->replica->runtime->data) == ROLE_PRIMARY;
    bool is_active = l->is_primary && !archive->is_paused;
    for (size_t i = 0; !l->is_active && is_active && i < l->queues.count; i++)
        inactivity_resume(l->queues.items[i]);
    l->is_active = is_active;
    l->has_current_settings =
        l->replica->runtime->may_route(l->replica->runtime->data) && !has_stale_queue(l);
}

static void on_time_wait(struct env_timer *timer)
{
    leader_read_definitions(container_of(timer, struct leader, time_wait));
}

/* Returns true until the node knows the cluster time. The leader serves no queue meanwhile, as if it lacked
 * their definitions, so no code of a queue ever sees a guessed time. */
static bool awaits_time(struct leader *l)
{
    enum { RECHECK_MS = 50 };
    if (!env_timer_running(&l->time_wait) && !l->log->ops->clock_trusted(l->log))
        env_timer_start(l->log->env, &l->time_wait, RECHECK_MS * NS_PER_MS, on_time_wait);
    return env_timer_running(&l->time_wait);
}

bool leader_may_discard(struct leader *l)
{
    enum { RECHECK_MS = 100 };
    if (!l->has_current_settings)
        leader_wake_in(l, RECHECK_MS * NS_PER_MS);
    return l->has_current_settings && l->is_active;
}

/* ---- passes ---- */

static void on_task(struct env_task *task)
{
    leader_plan(container_of(task, struct leader, task));
}

static void on_timer(struct env_timer *timer)
{
    leader_plan(container_of(timer, struct leader, timer));
}

static void run_pass(struct leader *l, const struct served_queue *only);

/* The records may be evicted before a turn. */
static void on_records_loaded(void *data)
{
    run_pass(data, NULL);
}

/* An aborted batch is a hole in one cache and has records in the other. */
struct record_cache *leader_records_for(struct leader *l, const struct queue_settings *s)
{
    if (!reads_uncommitted(l, s))
        return l->records;
    if (l->uncommitted == NULL) {
        l->uncommitted = record_cache_create(l->log, l->replica->runtime->records, on_records_loaded, l);
        record_cache_show_uncommitted(l->uncommitted);
    }
    return l->uncommitted;
}

void leader_wake(struct leader *l)
{
    env_defer(l->log->env, &l->task, on_task);
}

void leader_wake_in(struct leader *l, uint64_t delay_ns)
{
    if (delay_ns < l->wake_in_ns)
        l->wake_in_ns = delay_ns;
}

void leader_wake_at(struct leader *l, int64_t time_ms)
{
    if (time_ms == INT64_MAX)
        return;
    bool is_soon = time_ms > l->now_ms && time_ms - l->now_ms < CLOCK_CHECK_MS;
    leader_wake_in(l, (uint64_t)(is_soon ? time_ms - l->now_ms : CLOCK_CHECK_MS) * NS_PER_MS);
}

static unsigned records_per_step(const struct leader *l)
{
    unsigned share = l->awake.count > 0 ? STEP_RECORDS / (unsigned)l->awake.count : 0;
    return share > STEP_RECORDS_PER_QUEUE ? share : STEP_RECORDS_PER_QUEUE;
}

static void plan_queues(struct leader *l, const struct served_queue *only)
{
    int64_t needed = l->end;
    if (only == NULL)
        life_cycle_check_dormancy(l);
    removals_plan(l);
    for (size_t i = 0; i < l->awake.count; i++) {
        struct served_queue *q = l->awake.items[i];
        if (only == NULL || q == only)
            served_queue_plan(q, records_per_step(l));
        removals_plan(l); /* The queue may have removed records. */
        limits_store_count(q);
        const struct range *oldest = range_set_from_record(&q->state->open, 0);
        needed = min_i64(needed, queue_state_lowest_cursor(q->state));
        needed = min_i64(needed, relocation_next_offset(q));
        needed = min_i64(needed, requests_next_offset(q));
        needed = min_i64(needed, offset_acks_next_offset(q));
        if (oldest != NULL)
            needed = min_i64(needed, range_first_record(oldest));
    }
    record_cache_release_below(l->records, needed);
    if (l->uncommitted != NULL)
        record_cache_release_below(l->uncommitted, needed);
}

static int propose(struct leader *l)
{
    uint64_t now_ns = env_now_ns(l->log->env);
    if (!l->plan.is_urgent && plan_is_pending(&l->plan)) {
        const uint64_t wait_ms = plan_is_deferrable(&l->plan) ? DEFERRED_COMMIT_MS : LAZY_COMMIT_MS;
        if (l->lazy_until_ns == 0 || l->lazy_until_ns > now_ns + wait_ms * NS_PER_MS)
            l->lazy_until_ns = now_ns + wait_ms * NS_PER_MS;
        if (now_ns < l->lazy_until_ns) {
            leader_wake_in(l, l->lazy_until_ns - now_ns);
            return 0;
        }
    }
    l->lazy_until_ns = 0;
    return plan_propose(&l->plan);
}

static void inspect_queues(struct leader *l)
{
    for (size_t i = 0; i < l->queues.count; i++)
        requests_plan(l->queues.items[i], false, STEP_RECORDS);
}

static void note_stats_changed(struct leader *l)
{
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    if (!l->has_new_stats && runtime->stats_changed != NULL)
        runtime->stats_changed(runtime->data, l->log->id);
    l->has_new_stats = true;
}

/* Plans all queues if `only` is NULL. */
static void run_pass(struct leader *l, const struct served_queue *only)
{
    if (awaits_time(l))
        return;
    if (l->is_planning) {
        leader_wake(l);
        return;
    }

    struct env *env = l->log->env;
    uint64_t now_ns = env_now_ns(env), due_before_ns = l->timer_due_ns;
    if (only == NULL)
        env_task_stop(env, &l->task);
    struct activity activity = {"queues of", .name = l->log->name};
    activity_begin(env, &activity);
    note_stats_changed(l);
    l->is_planning = true;
    l->wake_in_ns = UINT64_MAX;
    if (only != NULL && env_timer_running(&l->timer))
        l->wake_in_ns = l->timer_due_ns > now_ns ? l->timer_due_ns - now_ns : 0;
    read_clock(l);
    advance_end(l);

    /* The plan does not grow while the log rejects it. */
    int status = l->is_primary ? plan_propose_sealed(&l->plan) : 0;
    if (!l->is_primary) {
        inspect_queues(l);
    } else if (status == 0) {
        plan_queues(l, only);
        fences_plan(l);
        retention_plan(l, records_per_step(l));
        plan_checkpoint(&l->plan);
        mover_plan(l->replica->mover);
        status = propose(l);
        removals_note_proposal(l);
    }
    if (status != 0)
        leader_wake_in(l, PROPOSE_RETRY_MS * NS_PER_MS);
    outputs_flush(&l->outputs);
    l->is_planning = false;
    activity_end(env);

    l->timer_due_ns = now_ns + l->wake_in_ns;
    if (l->wake_in_ns == UINT64_MAX)
        env_timer_stop(env, &l->timer);
    else if (only == NULL || !env_timer_running(&l->timer) || l->timer_due_ns < due_before_ns)
        env_timer_start(env, &l->timer, l->wake_in_ns, on_timer);
}

static bool has_many_queues(const struct leader *l)
{
    return l->awake.count > env_threshold(l->log->env, THRESHOLD_LOOP_WORK, FEW_QUEUES, 1);
}

static void on_turn(struct pace *pace)
{
    leader_plan(container_of(pace, struct leader, pace));
}

void leader_plan(struct leader *l)
{
    l->pace.owner = l->log->turn_owner;
    if (!has_many_queues(l) || pace_spend(l->log->env, &l->pace, QUEUE_PLAN_COST * l->awake.count, on_turn))
        run_pass(l, NULL);
}

void leader_plan_in_turn(struct leader *l, struct served_queue *q)
{
    pace_charge(l->log->env, QUEUE_PLAN_COST + QUEUE_SKIP_COST * l->awake.count);
    run_pass(l, q);
}

int leader_propose_tied(struct leader *l, const struct state_entry *tied, const struct slice *batch)
{
    /* The log calls `plan` for the batch, and a pass must not enter the caller again. */
    bool was_planning = l->is_planning;
    l->is_planning = l->proposes_own_batch = true;
    int status = plan_propose_tied(&l->plan, tied, batch);
    l->is_planning = was_planning;
    l->proposes_own_batch = false;
    if (status == 0 || !was_planning)
        leader_wake(l);
    return status;
}

/* ---- life cycle and definitions ---- */

static void on_start_searched(void *data)
{
    leader_read_definitions(data);
}

static bool on_operation(void *data, const struct operation *op)
{
    retention_note_operation(data, op);
    struct served_queue *q = leader_find_queue(data, op->queue_id);
    if (q == NULL)
        return false;
    timings_note_operation(q, op);
    searches_note_operation(q, op);
    recorder_note_operation(q, op);
    return queue_reader_note_operation(q, op);
}

struct leader *leader_create(struct queue_replica *replica, uint64_t term, const struct queue_table *table)
{
    struct leader *l = memory_zalloc(sizeof(*l));
    l->replica = replica;
    l->log = replica->log;
    l->term = term;
    advance_end(l);
    /* A cursor can be beyond the stable offset if retention has deleted the start of an open transaction. In
     * a shared log, that concerns only its own queue (`min_end`). */
    for (size_t i = 0; l->log->is_private && i < table->queues.count; i++)
        l->end = max_i64(l->end, queue_state_highest_cursor(table->queues.items[i]));
    for (size_t i = 0; i < table->queues.count; i++)
        l->has_prepared |= prepared_exist(table->queues.items[i]);
    l->may_have_fences = true;
    retention_inherit(l);

    plan_init(&l->plan, l->log, table);
    l->doubt = table->doubt;
    if (l->doubt.is_raised)
        plan_add(&l->plan, &(struct operation){OPERATION_DOUBT, .doubt.offset = l->doubt.offset});
    l->plan.observer = on_operation;
    l->plan.observer_data = l;

    outputs_init(&l->outputs, &l->plan, l->log, replica->runtime);
    l->records = record_cache_create(l->log, replica->runtime->records, on_records_loaded, l);
    l->start_search = time_search_create(l->log, on_start_searched, l);
    return l;
}

static void destroy_queue(void *q)
{
    served_queue_destroy(q, ERR_NOT_LEADER);
}

void leader_destroy(struct leader *l)
{
    ASSERT(!l->is_planning); /* The log never reports a stop from inside a proposal. */

    note_stats_changed(l);
    env_timer_stop(l->log->env, &l->time_wait);
    l->plan.observer = NULL; /* It searches the queues. */
    sorted_set_clear(&l->awake, NULL);
    sorted_set_clear(&l->queues, destroy_queue);
    outputs_close(&l->outputs);
    record_cache_destroy(l->records);
    if (l->uncommitted != NULL)
        record_cache_destroy(l->uncommitted);
    time_search_destroy(l->start_search);
    plan_close(&l->plan);
    bytes_close(&l->event);
    offset_set_clear(&l->removed);
    offset_set_clear(&l->purged);
    bytes_close(&l->removed_subjects);
    offset_set_clear(&l->unchecked);
    env_task_stop(l->log->env, &l->task);
    env_timer_stop(l->log->env, &l->timer);
    pace_stop(l->log->env, &l->pace);
    free(l);
}

struct definition_visit {
    struct leader *leader;
    uint64_t lowest_uncreated; /* The id of a queue whose state must still be created, or UINT64_MAX. */
};

static void define_queue(void *data, const struct queue_meta *meta, uint32_t partitions)
{
    struct definition_visit *visit = data;
    struct leader *l = visit->leader;
    /* This node's metadata is behind that of an earlier leader. A new state would deliver the settled
     * messages again. */
    if (queue_table_has_deleted(&l->plan.ahead, meta->id))
        return;
    struct served_queue *q = leader_find_queue(l, meta->id);
    if (q != NULL) {
        served_queue_configure(meta->changed != q->changed ? life_cycle_awaken(q) : q, meta, partitions);
    } else if ((q = served_queue_create(l, meta, partitions)) != NULL) {
        life_cycle_open(q);
    } else if (queue_table_find(&l->plan.ahead, meta->id) == NULL && meta->id < visit->lowest_uncreated) {
        visit->lowest_uncreated = meta->id;
    }
}

/* The state of a queue above `lowest_uncreated` stays, because its drop would mark that queue as deleted. */
static void drop_deleted_queues(struct leader *l, uint64_t lowest_uncreated)
{
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    const struct queue_state *state;
    for (uint64_t id = 0; (state = queue_table_from(&l->plan.ahead, id)) != NULL; id++) {
        id = state->id;
        if (!runtime->queue_was_deleted(runtime->data, id))
            continue;
        struct served_queue *q = leader_find_queue(l, id);
        if (q != NULL) {
            life_cycle_withdraw(q);
            served_queue_destroy(q, ERR_UNKNOWN_QUEUE);
        }
        if (id < lowest_uncreated)
            plan_add(&l->plan, &(struct operation){.type = OPERATION_DROP, .queue_id = id});
    }
}

void leader_read_definitions(struct leader *l)
{
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    struct definition_visit visit = {l, UINT64_MAX};
    if (awaits_time(l))
        return;
    read_clock(l);
    runtime->each_queue(runtime->data, l->log->id, define_queue, &visit);
    drop_deleted_queues(l, visit.lowest_uncreated);
    leader_wake(l);
}

void leader_define_queue(struct leader *l, const struct queue_meta *meta, uint32_t partitions)
{
    if (awaits_time(l))
        return;
    read_clock(l);
    define_queue(&(struct definition_visit){l, UINT64_MAX}, meta, partitions);
    leader_wake(l);
}

/* ---- events ---- */

void leader_receive(struct leader *l, struct queue_peer from, const Flotilla__QueueFrame *frame)
{
    struct served_queue *q = life_cycle_awaken(leader_find_queue(l, frame->queue_id));
    struct recipient sender = recipient_of(from, frame);
    read_clock(l);
    int status = fence_admit(q, frame);
    if (status != 0) {
        outputs_push_result(&l->outputs, &sender, status, NULL);
        leader_wake(l);
        return;
    }

    switch (frame->body_case) {
    case FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE:
    case FLOTILLA__QUEUE_FRAME__BODY_CHECK:
    case FLOTILLA__QUEUE_FRAME__BODY_PURGE:
    case FLOTILLA__QUEUE_FRAME__BODY_SEEK:
    case FLOTILLA__QUEUE_FRAME__BODY_SCAN:
        requests_receive(q, &sender, frame);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_DECLINE:
        if (l->is_primary)
            totals_count_declined(q, frame->decline->count, frame->decline->kept,
                                  frame->decline->is_repeated);
        outputs_push_result(&l->outputs, &sender, l->is_primary ? 0 : ERR_NOT_PRIMARY, NULL);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_TAKE:
    case FLOTILLA__QUEUE_FRAME__BODY_SETTLE_DETACHED:
        takes_receive(q, &sender, frame);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_WAIT:
        (frame->wait->is_receive ? takes_receive : holders_receive)(q, &sender, frame);
        break;
    default:
        holders_receive(q, &sender, frame);
    }
    leader_wake(l);
}

void leader_prepare(struct leader *l, const struct recipient *from, const Flotilla__QueuePrepare *request)
{
    read_clock(l);
    l->has_prepared |= request->transactional_id[0] != '\0';
    outputs_push_result(&l->outputs, from, prepared_add(leader_find_queue(l, from->queue_id), from, request),
                        NULL);
    leader_wake(l);
}

/* The operations precede the marker in the log. If an election loses them, it loses the marker too, which the
 * coordinator then sends to the successor. */
int leader_before_marker(struct leader *l, const struct marker *marker)
{
    if (!l->has_prepared)
        return 0;
    read_clock(l);
    bool has_effect = false;
    for (size_t i = 0; i < l->plan.ahead.queues.count; i++) {
        const struct queue_state *state = l->plan.ahead.queues.items[i];
        const struct queue_state *committed = queue_table_find(&l->replica->committed, state->id);
        struct served_queue *q = leader_find_queue(l, state->id);
        const struct queue_engine_runtime *runtime = l->replica->runtime;
        if (q != NULL) {
            has_effect |=
                prepared_await(state, marker) || (committed != NULL && prepared_await(committed, marker));
            prepared_decide(q, marker);
        } else if (prepared_exist(state) && !runtime->queue_was_deleted(runtime->data, state->id)) {
            return ERR_QUEUE_LOADING;
        }
    }
    leader_wake(l);

    int status = 0;
    if (plan_is_pending(&l->plan))
        status = l->is_primary ? plan_propose(&l->plan) : ERR_NOT_PRIMARY;
    return status != 0 ? status : has_effect;
}

/* The loss of a node must not cost a pass of each of thousands of unused queues. */
static bool has_clients(const struct leader *l)
{
    for (size_t i = 0; i < l->queues.count; i++) {
        const struct served_queue *q = l->queues.items[i];
        if (q->holders->all.count > 0 || q->receives.count > 0 || !list_empty(&q->requests))
            return true;
    }
    return false;
}

void leader_link_reset(struct leader *l, uint32_t node_id)
{
    if (!has_clients(l))
        return;
    for (size_t i = 0; i < l->queues.count; i++) {
        holders_link_reset(l->queues.items[i], node_id);
        takes_link_reset(l->queues.items[i], node_id);
        requests_link_reset(l->queues.items[i], node_id);
    }
    leader_wake(l);
}

void leader_node_died(struct leader *l, uint32_t node_id)
{
    if (!has_clients(l))
        return;
    read_clock(l);
    for (size_t i = 0; i < l->queues.count; i++)
        holders_node_died(l->queues.items[i], node_id);
    leader_wake(l);
}

void leader_each_stats(struct leader *l,
                       void (*each)(void *data, uint64_t queue_id, const struct queue_stats *stats),
                       void *data)
{
    read_clock(l);
    l->has_new_stats = false;
    for (size_t i = 0; i < l->queues.count; i++) {
        struct served_queue *q = l->queues.items[i];
        struct queue_stats stats;
        served_queue_begin_step(q, STEP_RECORDS_PER_QUEUE);
        stats_collect(q, &stats);
        each(data, q->id, &stats);
        if (queue_state_lowest_cursor(q->state) < l->log->ops->start_offset(l->log))
            leader_wake(l); /* The log does not report retention. */
    }
}

int64_t leader_dedup_window_ms(const struct leader *l)
{
    const struct served_queue *q = private_queue(l);
    return q != NULL && q->settings.dedup_window_ms != QUEUE_NO_LIMIT ? q->settings.dedup_window_ms : 0;
}

void leader_note_duplicates(struct leader *l, const int64_t *originals, size_t count)
{
    if (!l->is_primary || env_sabotaged(l->log->env, SABOTAGE_DUPLICATE_UNCOUNTED))
        return;
    read_clock(l);
    for (size_t i = 0; i < l->queues.count; i++) {
        struct served_queue *q = life_cycle_awaken(l->queues.items[i]);
        PLAN(q, OPERATION_COUNT, .count = {TOTAL_DUPLICATES, (int64_t)count});
        recorder_note_duplicates(q, originals, count);
    }
    leader_wake(l);
}

int leader_admit(struct leader *l, const struct batch_header *header, const struct slice *batch,
                 struct screening *screening)
{
    struct served_queue *q = private_queue(l);
    if (q != NULL && relocation_holds_back(q, header))
        return ERR_QUEUE_LOADING;
    return q != NULL ? limits_admit(q, header, batch, screening) : 0;
}

void leader_batch_proposed(struct leader *l, const struct batch_header *header, const struct slice *batch,
                           const struct bytes *verdicts)
{
    advance_end(l);
    if (private_queue(l) != NULL)
        relocation_batch_proposed(private_queue(l), header);
    if (l->queues.count == 0 || batch_is_marker(header) || batch_is_thinned(header))
        return;
    if (private_queue(l) != NULL)
        recorder_note_batch(private_queue(l), header, batch);
    if (!batch_is_transactional(header))
        record_cache_add(l->records, header, batch);
    if (!batch_is_transactional(header) && l->uncommitted != NULL)
        record_cache_add(l->uncommitted, header, batch);
    if (verdicts != NULL)
        read_clock(l);
    if (private_queue(l) != NULL)
        limits_batch_proposed(private_queue(l), header, batch, l->proposes_own_batch ? NULL : verdicts);
}

void leader_batch_committed(struct leader *l)
{
    advance_end(l);
    record_cache_committed(l->records);
    if (l->uncommitted != NULL)
        record_cache_committed(l->uncommitted);
    leader_wake(l);
}

void leader_compacted(struct leader *l)
{
    record_cache_invalidate(l->records);
    if (l->uncommitted != NULL)
        record_cache_invalidate(l->uncommitted);
}

void leader_removing(struct leader *l, int64_t first, int64_t end)
{
    if (l->queues.count == 0)
        return;
    offset_set_add(&l->removed, first, end);
    const char *subject = l->log->index != NULL ? stream_index_removed_subject(l->log->index, end - 1) : NULL;
    if (subject != NULL) {
        bytes_put_u64(&l->removed_subjects, (uint64_t)(end - 1));
        bytes_append(&l->removed_subjects, subject, strlen(subject) + 1);
    }
    if (l->log->index != NULL && stream_index_is_purging(l->log->index)) {
        offset_set_add(&l->purged, first, end);
        l->log->ops->note_silent(l->log, first, end);
    }
    leader_wake(l);
}

void leader_retention_changed(struct leader *l)
{
    retention_inherit(l);
}

void leader_entry_committed(struct leader *l)
{
    plan_note_commit(&l->plan);
    outputs_flush(&l->outputs);
    leader_wake(l);
}

/* ---- the mover's calls ---- */

void leader_record_move(struct leader *l, const void *operations, size_t size)
{
    plan_add_mover_operations(&l->plan, operations, size);
    if (!l->is_planning)
        leader_wake(l);
}

int32_t leader_count_fitting(struct leader *l, const struct batch_header *header, const struct slice *batch,
                             bool breaks_cycle)
{
    struct served_queue *q = private_queue(l);
    return q != NULL ? limits_count_fitting(q, header, batch, breaks_cycle) : header->record_count;
}

bool leader_awaits_moves(const struct leader *l)
{
    const struct served_queue *q = private_queue(l);
    return q != NULL && (q->settings.ordered_by_key || served_queue_capacity(q) == 0 ||
                         served_queue_is_at_waiting_limit(q));
}

int leader_record_tied(struct leader *l, const void *operations, size_t size, const struct slice *batch)
{
    if (fence_stops_appends(l))
        return ERR_QUEUE_LOADING;
    const struct state_entry entry = {true, NULL, 0, operations, size};
    struct served_queue *q = private_queue(l);
    read_clock(l);
    return q != NULL ? limits_propose_move(q, &entry, batch) : leader_propose_tied(l, &entry, batch);
}
