#include "node/queue/move/mover_internal.h"

#include "node/base/assert.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/queue/edit.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    /* No event reports a new leader of a target, or a new definition, so the mover polls while it has work.
     */
    POLL_INTERVAL_MS = 25,
    /* A source is removed at the second check that finds its log deleted. By then every node has applied the
     * deletion, so no frame of that source can arrive at a leader that would take it for new. */
    CLEANUP_INTERVAL_MS = 60 * 1000,
    FINISHES_PER_PLAN = 2048,
    /* Removing a target that has legs visits the entire table. */
    TARGET_REMOVALS_PER_PLAN = 16,
};

struct mover *mover_create(struct queue_log *log, const struct queue_engine_runtime *runtime,
                           const struct mover_engine *engine)
{
    struct mover *m = memory_zalloc(sizeof(*m));
    m->log = log;
    m->runtime = runtime;
    m->engine = *engine;
    move_table_init(&m->committed);
    move_table_init(&m->ahead);
    list_init(&m->waiting_sources);
    list_init(&m->reopenings);
    return m;
}

void mover_destroy(struct mover *m)
{
    mover_stop(m);
    move_table_clear(&m->committed);
    free(m);
}

static void report_usage(struct mover *m)
{
    limit_report(m->log->env, LIMIT_WAITING_RUNS, m, m->ahead.waiting_runs);
    limit_report(m->log->env, LIMIT_MOVE_LEGS, m, m->ahead.leg_count);
}

/* ---- on every replica ---- */

int mover_apply_arrivals(struct mover *m, const void *operations, size_t size)
{
    struct move_table all;
    struct bytes arrivals = {0};
    move_table_init(&all);
    int status = move_table_apply(&all, operations, size);
    for (const struct move_source *s = all.sources; s != NULL; s = s->hh.next)
        move_put_source(&arrivals, s->log_id, s->sequence, s->is_rejected);
    if (status == 0 && arrivals.size > 0)
        status = mover_apply(m, arrivals.data, arrivals.size);
    bytes_close(&arrivals);
    move_table_clear(&all);
    return status;
}

int mover_apply(struct mover *m, const void *operations, size_t size)
{
    int status = move_table_apply(&m->committed, operations, size);
    if (status != 0 || m->records == NULL)
        return status;
    move_receive_committed(m);
    if (!list_empty(&m->ahead.busy_targets))
        mover_wake(m);
    return 0;
}

void mover_queue_dropped(struct mover *m, uint64_t queue_id)
{
    move_table_drop_queue(&m->committed, queue_id);
    move_table_drop_queue(&m->ahead, queue_id);
    report_usage(m);
}

void mover_snapshot(const struct mover *m, struct bytes *out)
{
    move_table_snapshot(&m->committed, out);
}

int mover_restore(struct mover *m, const void *state, size_t size)
{
    move_table_clear(&m->committed);
    return move_table_apply(&m->committed, state, size);
}

/* ---- on the leader ---- */

void mover_apply_ahead(struct mover *m)
{
    if (m->operations.size == m->operations_applied)
        return;
    int status = move_table_apply(&m->ahead, m->operations.data + m->operations_applied,
                                  m->operations.size - m->operations_applied);
    ASSERT(status == 0);
    m->operations_applied = m->operations.size;
}

static void clear_operations(struct mover *m)
{
    bytes_close(&m->operations);
    m->operations_applied = m->marked_bytes = 0;
}

static enum move_result result_of(const struct mover *m, const struct move *move)
{
    if (move->is_rejected)
        return MOVE_REJECTED;
    if (move->has_lost_record)
        return MOVE_DROPPED;
    for (const struct leg *leg = move->legs; leg != NULL; leg = leg->next)
        if (!leg->is_advisory)
            return MOVE_COMPLETED;
    return move_table_has_delivered(&m->ahead, move->key, DELIVERED_COPY) ? MOVE_COMPLETED : MOVE_DISCARDED;
}

bool mover_is_at_run_limit(const struct mover *m)
{
    return m->ahead.waiting_runs >= limit_value(m->log->env, LIMIT_WAITING_RUNS);
}

void mover_start(struct mover *m, uint64_t term, struct record_cache *records)
{
    ASSERT(term > 0 && m->records == NULL && m->operations.size == 0);

    m->sequence_base = ((term < BASE_TERM_MAX ? term : BASE_TERM_MAX) - 1) << SEQUENCE_BITS_PER_TERM;
    m->records = records;
    move_table_snapshot(&m->committed, &m->operations);
    mover_apply_ahead(m);
    clear_operations(m);
    for (struct move_target *target = m->ahead.targets; target != NULL; target = target->hh.next) {
        target->progress.progress_ms = mover_now_ms(m);
        target->progress.exposed_sequence = target->last_sequence;
    }
    for (struct move *move = m->ahead.moves; move != NULL; move = move->hh.next)
        if (result_of(m, move) == MOVE_DISCARDED && env_sabotaged(m->log->env, SABOTAGE_ADVISORY_UNSTORED))
            move_table_confirm(&m->ahead, move->legs->target, move->legs->sequence);
    m->cleanup_ms = 0;
    m->owes_estimates = m->ahead.decliners.offsets > 0;
}

void mover_stop(struct mover *m)
{
    m->records = NULL;
    env_timer_stop(m->log->env, &m->timer);
    move_sweep_stop(m);
    move_targets_stop(m);
    bytes_close(&m->copies);
    bytes_close(&m->legs);
    move_reopen_stop(m);
    move_table_clear(&m->ahead);
    report_usage(m);
    env_task_stop(m->log->env, &m->release_letter);
    letter_close(&m->letter);
    bytes_close(&m->advised.text);
    bytes_close(&m->awaited_logs);
}

bool mover_has_capacity(const struct mover *m)
{
    if (m->operations.size + m->marked_bytes < MOVE_PLAN_BYTES)
        return true;
    mover_wake(m);
    return false;
}

bool mover_find_departure(const struct mover *m, struct move_key key, struct departure *departure)
{
    return m->engine.find_departure(m->engine.data, key.queue_id, key.offset, departure);
}

void mover_finish(struct mover *m, struct move_key key, enum move_result result)
{
    struct departure departure;
    const bool exists = mover_find_departure(m, key, &departure);
    if (exists)
        m->engine.finish(m->engine.data, key.queue_id, key.offset, result);
    if (move_table_move(&m->ahead, key) != NULL)
        move_put_remove(&m->operations, key);
    if (m->ahead.waiting != NULL && (!exists || departure.is_waiting))
        move_put_finished(&m->operations, key);
    mover_apply_ahead(m);
}

void mover_mark_waiting(struct mover *m, const struct departure *departure)
{
    enum { RANGE_BYTES = 48 };
    if (departure->is_waiting)
        return;
    m->marked_bytes += RANGE_BYTES + strlen(departure->error) + departure->edited_size;
    m->engine.mark_waiting(m->engine.data, departure->queue_id, departure->offset);
}

/* Applies an operation that adds the message to a wait list, and makes sure that the list visits it. */
static struct wait_list *apply_wait(struct mover *m, struct move_key key, struct wait_key wait)
{
    mover_apply_ahead(m);
    struct wait_list *list = move_table_wait_list(&m->ahead, key.queue_id, wait);
    if (sm_is(&list->state, WAIT_EXAMINED))
        sm_move(&list->state, WAIT_DRAINING);
    list->cursor = min_i64(list->cursor, key.offset);
    return list;
}

struct wait_list *mover_add_wait(struct mover *m, struct move_key key, struct wait_key wait)
{
    move_put_wait(&m->operations, key, wait);
    return apply_wait(m, key, wait);
}

void mover_count_dropped(struct mover *m, uint64_t queue_id, const char *reason)
{
    if (queue_id != 0 && !offset_set_has(&m->ahead.decliners, (int64_t)queue_id)) {
        move_put_decliner(&m->operations, queue_id, true);
        mover_apply_ahead(m);
    }
    if (m->runtime->declined != NULL)
        m->runtime->declined(m->runtime->data, queue_id, reason);
}

/* No move waits for its count, so the previous leader may have failed before it had sent the last ones. */
static void mark_estimates(struct mover *m)
{
    if (!m->owes_estimates || !mover_check_lease(m))
        return;
    m->owes_estimates = false;
    OFFSET_SET_FOR_EACH (run, &m->ahead.decliners, 0, INT64_MAX)
        for (int64_t id = run.first; id < run.end && m->runtime->declined != NULL; id++)
            m->runtime->declined(m->runtime->data, (uint64_t)id, NULL);
}

static void on_release_letter(struct env_task *task)
{
    letter_close(&container_of(task, struct mover, release_letter)->letter);
}

enum letter_target mover_target_of(const struct mover *m, uint64_t log_id)
{
    const struct metadata *metadata = mover_metadata(m);
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(metadata, log_id, &partition);
    if (topic == NULL)
        return (log_id & QUEUE_LOG_TRANSIENT) != 0 ? LETTER_TO_QUEUE : LETTER_TO_UNKNOWN;
    if (topic->queue_id != 0)
        return LETTER_TO_QUEUE;
    bool has_rules = acl_table_count(metadata_acls(metadata)) > 0;
    return has_rules && topic_has_subjects(topic) ? LETTER_TO_GUARDED_SUBJECTS : LETTER_TO_TOPIC;
}

enum { HEADER_COST = 100, HISTORY_BYTE_COST = 10, ENVELOPE_BYTE_COST = 20 }; /* As in pace.h. */

const struct record *mover_notify(struct mover *m, const struct subscription *s, const struct queue_meta *q)
{
    const struct record *r = &m->letter.record;
    const bool had_envelope = m->has_envelope;
    if (m->runtime->notify == NULL)
        return NULL;
    const struct record *copy = m->runtime->notify(m->runtime->data, s, q, r, &m->has_envelope);
    m->unpaid_cost += HEADER_COST * r->header_count;
    if (m->has_envelope && !had_envelope)
        m->unpaid_cost += ENVELOPE_BYTE_COST * (copy != NULL ? copy->value_size : r->value_size);
    return copy;
}

/* The history in the reserved headers is decoded and encoded again. */
static uint64_t cost_of_letter(const struct record *r)
{
    uint64_t cost = HEADER_COST * r->header_count;
    for (const struct record_header *h = r->headers; h < r->headers + r->header_count; h++)
        cost += message_header_is_reserved(h) ? HISTORY_BYTE_COST * h->value_size : 0;
    return cost;
}

int mover_compose(struct mover *m, struct letter_input input)
{
    enum { KEPT_HEADERS_MAX = 256 }; /* Each log has a mover, so none may keep a large array. */
    struct cached_record cached;
    struct record_cache *records = input.departure->records != NULL ? input.departure->records : m->records;
    int status = record_cache_get(records, input.departure->offset + input.departure->relocated_by, &cached);
    if (status != 0)
        return status;
    cached.run.first_offset = input.departure->offset;
    struct record record, edited;
    struct run_reader reader = {0};
    const struct departure *d = input.departure;
    record_cache_decode(m->records, &cached, &record);
    input.bcc = record_cache_bcc(m->records);
    if (d->edited_size > 0 && !env_sabotaged(m->log->env, SABOTAGE_EDIT_IGNORED) &&
        edited_decode(&reader, d->edited, d->edited_size, &edited)) {
        edited.timestamp_ms = record.timestamp_ms;
        record = edited;
    }
    record.offset = d->offset;
    input.record = &record;
    input.timestamp_ms = m->log->ops->timestamp_of(m->log, d->time_ms);
    input.is_from_topic = !m->log->is_private;
    input.partition = m->log->partition;
    const struct metadata *metadata = mover_stale_metadata(m);
    const struct queue_meta *source = metadata_queue_by_id(metadata, d->queue_id);
    input.is_from_inbox = m->log->is_private && source != NULL && source->storage == QUEUE_ATTACHED;
    input.adds_first_position = metadata_feature_level(metadata) >= FEATURE_LEVEL_1_1;
    letter_compose(&m->letter, &input);
    m->has_envelope = false;
    m->letter_cost = cost_of_letter(&m->letter.record);
    m->unpaid_cost += m->letter_cost;
    run_reader_close(&reader);
    if (m->letter.capacity > KEPT_HEADERS_MAX)
        env_defer(m->log->env, &m->release_letter, on_release_letter);
    return 0;
}

/* Removes the move of a message that still waits for other targets. */
static void suspend(struct mover *m, const struct move *move)
{
    bool has[DELIVERED_KINDS] = {0};
    for (const struct leg *leg = move->legs; leg != NULL; leg = leg->next)
        has[leg->is_advisory ? DELIVERED_ADVISORY : DELIVERED_COPY] = true;
    has[DELIVERED_COPY] &= !move->has_lost_record;
    for (enum delivered kind = 0; kind < DELIVERED_KINDS; kind++)
        if (has[kind])
            move_put_delivered(&m->operations, move->key, kind);
    move_put_remove(&m->operations, move->key);
    mover_apply_ahead(m);
}

static void finish_ended_moves(struct mover *m)
{
    for (unsigned i = 0; i < FINISHES_PER_PLAN && !list_empty(&m->ahead.ended) && mover_has_capacity(m);
         i++) {
        const struct move *move = LIST_ITEM(list_first(&m->ahead.ended), struct move, node);
        if (move_table_next_wait(&m->ahead, move->key, NULL) != NULL)
            suspend(m, move);
        else
            mover_finish(m, move->key, result_of(m, move));
    }
    if (!list_empty(&m->ahead.ended))
        mover_wake(m);
}

/* No sweep visits a waiting message, so one that is about to lose a leg must wait for a route. Returns false
 * if the plan is too large for all of them. */
static bool prepare_removal(struct mover *m, const struct move_target *target)
{
    for (const struct move *move = m->ahead.moves; move != NULL; move = move->hh.next) {
        const struct leg *leg = move->legs;
        while (leg != NULL && leg->target != target)
            leg = leg->next;
        struct departure departure;
        if (leg == NULL || !mover_find_departure(m, move->key, &departure) || !departure.is_waiting)
            continue;
        const struct wait_list *list =
            move_table_wait_list(&m->ahead, move->key.queue_id, (struct wait_key){0});
        if (list != NULL && offset_set_has(&list->offsets, move->key.offset))
            continue;
        if (!mover_has_capacity(m))
            return false;
        mover_add_wait(m, move->key, (struct wait_key){0});
    }
    return true;
}

static void remove_deleted_busy_targets(struct mover *m)
{
    uint64_t deleted[TARGET_REMOVALS_PER_PLAN];
    unsigned count = 0;
    LIST_FOR_EACH (node, &m->ahead.busy_targets) {
        const struct move_target *target = LIST_ITEM(node, struct move_target, node);
        if (count < TARGET_REMOVALS_PER_PLAN && mover_log_was_deleted(m, target->log_id) &&
            mover_has_capacity(m) && prepare_removal(m, target))
            deleted[count++] = target->log_id;
    }
    for (unsigned i = 0; i < count; i++)
        move_put_remove_target(&m->operations, deleted[i]);
    if (count > 0) {
        mover_apply_ahead(m);
        move_sweep_restart(m);
    }
}

/* The copies for a deleted target join the messages that have lost their legs to it. New departures queue up
 * behind both, so a successor gets all in order. */
static void reroute_deleted_lists(struct mover *m)
{
    LIST_FOR_EACH (node, &m->ahead.wait_lists) {
        const struct wait_list *list = LIST_ITEM(node, struct wait_list, node);
        if (list->key.log_id == 0 || !mover_log_was_deleted(m, list->key.log_id))
            continue;
        const struct move_key first = {list->queue->queue_id, offset_set_from(&list->offsets, 0).first};
        if (!mover_has_capacity(m))
            return;
        for (struct offset_run run = offset_set_from(&list->offsets, 0);
             run.first < INT64_MAX && mover_has_capacity(m); run = offset_set_from(&list->offsets, run.end))
            move_put_reroute(&m->operations, list, run);
        apply_wait(m, first, (struct wait_key){0});
        mover_wake(m);
        return; /* The list may be freed. */
    }
}

/* Limits the table to the logs that exist. The table grows only while the log is active, so this needs no
 * timer. */
static void remove_deleted_idle_logs(struct mover *m)
{
    for (struct move_target *target = m->ahead.targets; target != NULL; target = target->hh.next)
        if (target->leg_count == 0 && mover_log_was_deleted(m, target->log_id) && mover_has_capacity(m))
            move_put_remove_target(&m->operations, target->log_id);
    for (struct move_source *source = m->ahead.sources; source != NULL; source = source->hh.next) {
        if (source->was_seen_deleted && mover_has_capacity(m))
            move_put_remove_source(&m->operations, source->log_id);
        source->was_seen_deleted = mover_log_was_deleted(m, source->log_id);
    }
    OFFSET_SET_FOR_EACH (run, &m->ahead.decliners, 0, INT64_MAX)
        for (uint64_t id = (uint64_t)run.first; id < (uint64_t)run.end; id++)
            if (metadata_queue_was_deleted(mover_stale_metadata(m), id) && mover_has_capacity(m))
                move_put_decliner(&m->operations, id, false);
    mover_apply_ahead(m);
    m->cleanup_ms = mover_now_ms(m) + CLEANUP_INTERVAL_MS;
}

static void record_operations(struct mover *m)
{
    if (m->operations.size > 0) {
        m->engine.record(m->engine.data, m->operations.data, m->operations.size);
        report_usage(m);
    }
    clear_operations(m);
}

static void on_timer(struct env_timer *timer)
{
    mover_wake(container_of(timer, struct mover, timer));
}

void mover_plan(struct mover *m)
{
    ASSERT(m->records != NULL); /* Only a leader plans. */
    const uint64_t earlier_cost = m->unpaid_cost;

    finish_ended_moves(m);
    remove_deleted_busy_targets(m);
    reroute_deleted_lists(m);
    if (mover_now_ms(m) >= m->cleanup_ms)
        remove_deleted_idle_logs(m);
    mark_estimates(m);
    move_reopen_plan(m);
    move_send_plan(m);
    move_sweep_plan(m);
    m->has_lease = m->has_turn = false;
    /* The plans of other logs in this iteration must know of work that still waits for its turn. */
    pace_charge(m->log->env, m->unpaid_cost > earlier_cost ? m->unpaid_cost - earlier_cost : 0);

    record_operations(m);
    if ((m->sweeps != NULL || m->ahead.moves != NULL || m->ahead.waiting != NULL || m->owes_estimates) &&
        !env_timer_running(&m->timer))
        env_timer_start(m->log->env, &m->timer, POLL_INTERVAL_MS * UINT64_C(1000000), on_timer);
}

static enum move_result result_of_purge(const struct mover *m, struct move_key key, const struct move *move)
{
    if (move != NULL && sm_is(&move->state, MOVE_ENDED) &&
        move_table_next_wait(&m->ahead, key, NULL) == NULL && result_of(m, move) == MOVE_COMPLETED)
        return MOVE_COMPLETED;

    /* A rejection proves nothing, because an earlier frame with the same letter may still be on its way. */
    for (const struct leg *leg = move != NULL ? move->legs : NULL; leg != NULL; leg = leg->next)
        if (!leg->is_advisory && leg->sequence <= leg->target->progress.exposed_sequence)
            return MOVE_PURGED_IN_DOUBT;
    return move_table_has_delivered(&m->ahead, key, DELIVERED_COPY) ? MOVE_PURGED_IN_DOUBT : MOVE_PURGED;
}

void mover_purge(struct mover *m, uint64_t queue_id, int64_t offset)
{
    ASSERT(m->records != NULL && m->operations.size == 0); /* On the leader, and outside mover_plan. */

    const struct move_key key = {queue_id, offset};
    const struct move *move = move_table_move(&m->ahead, key);
    for (const struct leg *leg = move != NULL ? move->legs : NULL; leg != NULL; leg = leg->next) {
        struct target_progress *p = &leg->target->progress;
        p->purged_sequence = max_u64(p->purged_sequence, leg->sequence);
    }

    mover_finish(m, key, result_of_purge(m, key, move));
    record_operations(m);
}

void mover_receive(struct mover *m, struct queue_peer from, const Flotilla__QueueFrame *frame,
                   const struct slice *payload)
{
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVE)
        move_receive_batch(m, from, frame, payload);
    else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVED)
        move_send_handle_response(m, frame->moved);
}
