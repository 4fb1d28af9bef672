#include "node/queue/leader/served_queue.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/env/limit_table.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/dispatch.h"
#include "node/queue/leader/filter.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/life_cycle.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/listing.h"
#include "node/queue/leader/marks.h"
#include "node/queue/leader/offset_acks.h"
#include "node/queue/leader/periods.h"
#include "node/queue/leader/prepared.h"
#include "node/queue/leader/rate.h"
#include "node/queue/leader/reader.h"
#include "node/queue/leader/recorder.h"
#include "node/queue/leader/relocation.h"
#include "node/queue/leader/removals.h"
#include "node/queue/leader/replay.h"
#include "node/queue/leader/requests.h"
#include "node/queue/leader/retention.h"
#include "node/queue/leader/search.h"
#include "node/queue/leader/takes.h"
#include "node/queue/leader/timer.h"
#include "node/queue/leader/timings.h"
#include "node/queue/leader/totals.h"
#include "node/queue/leader/undecodable.h"
#include "node/queue/leader/unreadable.h"
#include "node/queue/leader/unused.h"
#include "node/queue/log/time_search.h"
#include "node/queue/stream/stream_index.h"
#include "proto/queue/edit.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

/* Costs as in pace.h. A step that reads only a few ordinary records never waits for a turn. */
enum { READ_COST = 100, READ_COST_MAX = 10000, FREE_COST_PER_RECORD = 16 };

/* Returns -1 while the search for `start-time` is pending. */
static int64_t find_start(struct leader *l, const struct queue_settings *s)
{
    int64_t offset = l->log->is_private ? 0 : queue_settings_start_offset(s, l->log->partition);
    if (offset >= 0)
        return offset;
    if (s->start == QUEUE_START_EARLIEST)
        return 0;
    return s->start_time_ms != QUEUE_NO_LIMIT ? time_search_find(l->start_search, s->start_time_ms)
                                              : leader_end_for(l, s);
}

/* In a quorum queue, the priorities up to the default share a level, as in RabbitMQ 4.2. Some libraries send
 * 0 if the application sets none, and others 4 or nothing, so one of them would starve the other. */
static int64_t count_levels(const struct queue_settings *s)
{
    enum { QUORUM_NORMAL_PRIORITY = 4 };
    const bool shares = s->amqp_type == AMQP_TYPE_QUORUM && s->default_priority == QUORUM_NORMAL_PRIORITY;
    return s->priorities - (shares ? s->default_priority : 0);
}

static const struct queue_state *create_state(struct leader *l, const struct queue_meta *meta)
{
    const bool is_added =
        meta->unsubscribed_partitions > 0 && l->log->partition >= meta->unsubscribed_partitions;
    int64_t offset = is_added ? 0 : find_start(l, &meta->settings);
    if (offset < 0)
        return NULL;
    /* The entry that created the queue may be lost, and the end of the log has moved on since. */
    if (l->doubt.is_raised && meta->created_ms <= queue_log_losses(l->log)->reported_ms)
        offset = min_i64(offset, l->doubt.offset);
    /* Clients see the start as a sequence. */
    if ((meta->management.rules & RULE_NUMBERS_DELIVERIES) != 0 && l->log->has_removals)
        offset = max_i64(offset, l->log->ops->skip_removed(l->log, 0));
    offset = leader_limit_offset(l, &meta->settings, offset);
    plan_add(&l->plan, &(struct operation){OPERATION_CREATE, meta->id,
                                           .create = {count_levels(&meta->settings), offset}});
    plan_add(&l->plan, &(struct operation){OPERATION_COUNT, meta->id, .count = {TOTAL_IGNORED, offset}});
    if (!l->log->is_private && offset > 0)
        plan_add(&l->plan, &(struct operation){OPERATION_COUNT, meta->id, .count = {TOTAL_START, offset}});
    if (!l->log->is_private && l->log->partition < meta->unsubscribed_partitions)
        plan_add(&l->plan, &(struct operation){OPERATION_FLAGS, meta->id, .flags = QUEUE_UNSUBSCRIBED});
    return queue_table_find(&l->plan.ahead, meta->id);
}

static void apply_settings(struct served_queue *q, const struct queue_meta *meta)
{
    q->changed = meta->changed;
    q->profile = queue_profile_of(&meta->management, &meta->settings);
    q->created_ms = meta->created_ms;
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    q->pace.owner = turn_owner_of(metadata_account(runtime->metadata(runtime->data), meta->user));
    fair_table_open(&q->core_ranges, q->leader->log->env, LIMIT_OPEN_RANGES, NULL, meta->user);
    fair_table_open(&q->log_ranges, q->leader->log->env, LIMIT_PARTITION_RANGES, q->leader, meta->user);
    if (q->leader->log->turn_owner == 0)
        q->leader->log->turn_owner = q->pace.owner;

    if (q->settings.delay_ms != meta->settings.delay_ms) {
        q->timer.reapplied_end = 0;
        for (unsigned level = 0; level < q->state->levels; level++)
            q->heads[level].cursor.offset = -1; /* It may no longer be ready. */
    }
    q->settings = meta->settings;
    q->settings.topic = q->settings.filter = q->settings.start_offsets = q->settings.dead_letter_queue = NULL;
    q->settings.dead_letter_exchange = q->settings.dead_letter_routing_key = NULL;
    q->settings.webhook_url = q->settings.webhook_secret = q->settings.callback_secret = NULL;
    q->settings.subjects = q->settings.deliver_subject = q->settings.subscription_of = NULL;
    q->settings.access_policy = q->settings.redrive_allow_policy = NULL;

    q->records = leader_records_for(q->leader, &q->settings);
    periods_configure(q, meta);
    if (!q->leader->log->is_private) {
        filter_set_subjects(&q->filter, meta->settings.subjects, meta->settings.topic);
        listing_reset(q);
        marks_apply_subjects(q, meta->settings.subjects);
        removals_mark_known(q);
    }
    q->settings.counts_backlog |= (q->state->flags & QUEUE_HAS_MARKERS) != 0;
    q->min_end = queue_state_highest_cursor(q->state);
    served_queue_set_flag(q, QUEUE_HOLDS_LOG, q->settings.hold || q->leader->log->is_private);
    limits_configure(q);
    searches_restart(q);
    holders_configure(q);
}

void served_queue_reset_position(struct served_queue *q)
{
    q->unparsable_end = q->oldest_open.offset = -1;
    q->min_end = queue_state_highest_cursor(q->state);
    for (unsigned level = 0; level < q->state->levels; level++)
        q->heads[level].ready.offset = q->heads[level].cursor.offset = -1;
    q->replay.timestamp_ms = 0;
    timer_start(q);
    limits_recount(q);
}

/* The side index reads the whole backlog on every replica, including the records that a filter excludes.
 * Until the queue meets a delayed record, only its statistics would gain from that. */
static bool needs_index(const struct served_queue *q)
{
    const struct queue_state *s = q->state;
    if (q->leader->log->is_private || s->levels > 1 || s->span_count > 0)
        return true;
    if (!served_queue_is_subscribed(q) || timer_is_bypassed(q))
        return false;
    if (q->settings.counts_backlog)
        return limits_counted_backlog(q) + s->open.messages_in[MESSAGE_READY] > limits_counted_ready(q);
    return served_queue_index(q) != NULL ||
           side_index_scan_is_short(q->leader->log, queue_state_backlog_offset(s));
}

void served_queue_choose_index(struct served_queue *q)
{
    served_queue_set_flag(q, QUEUE_UNINDEXED, !needs_index(q));
}

struct served_queue *served_queue_create(struct leader *l, const struct queue_meta *meta, uint32_t partitions)
{
    struct filter *filter;
    struct error error;
    char quoted[200];
    const char *text = l->log->is_private ? NULL : meta->settings.filter;
    if (filter_create(SELECTOR_FILTER, text, &filter, &error) != 0) {
        LOG(l->replica->runtime->logger, LOG_ERROR, "cannot serve a queue whose filter is invalid",
            "partition=%s queue_id=%" PRIu64 " error=%s", l->log->name, meta->id,
            logger_quote(quoted, sizeof(quoted), error_describe(&error)));
        return NULL;
    }
    const struct queue_state *state = queue_table_find(&l->plan.ahead, meta->id);
    const bool is_new = state == NULL;
    if (is_new)
        state = create_state(l, meta);
    if (state == NULL) {
        filter_destroy(filter);
        return NULL;
    }

    struct served_queue *q = memory_zalloc(sizeof(*q) + state->levels * sizeof(q->heads[0]));
    life_cycle_init(q);
    q->leader = l;
    q->id = meta->id;
    q->state = state;
    q->inherited_dead_lettered = state->totals[TOTAL_DEAD_LETTERED];
    q->filter = filter;
    filter_bind(filter, l, meta->id, NULL);
    recorder_start(q);
    q->is_inbox = l->log->is_private && meta->storage == QUEUE_ATTACHED;
    q->partitions = partitions > 0 ? partitions : 1;
    q->last_pass_ms = l->now_ms;
    q->outdated_from = leader_log_end(l);
    q->fresh_end =
        is_new ? l->end : queue_state_lowest_cursor(state); /* An election may have undone leases. */
    list_init(&q->requests);
    list_init(&q->takes);
    list_init(&q->responded_takes);

    q->line = line_create(q);
    q->limits = limits_create();
    q->searches = searches_create();
    q->rate = rate_create(q);
    q->holders = holders_create(q);

    if (is_new)
        totals_begin_backlog(q);
    else
        removals_count_missed(q);
    served_queue_reset_position(q);
    leases_limit_waits(q);
    apply_settings(q, meta);
    if (is_new)
        served_queue_choose_index(q);
    replay_start(q, meta);
    holders_inherit_trip(q);
    removals_inherit(q);
    queue_reader_inherit(q);
    return q;
}

void served_queue_configure(struct served_queue *q, const struct queue_meta *meta, uint32_t partitions)
{
    q->partitions = partitions > 0 ? partitions : 1;
    if (meta->changed == q->changed)
        return;
    /* A new or lower expires, such as a policy's, must not delete the queues that have been idle until now.
     */
    if (meta->settings.expires_ms != QUEUE_NO_LIMIT &&
        (q->settings.expires_ms == QUEUE_NO_LIMIT || meta->settings.expires_ms < q->settings.expires_ms))
        inactivity_note_use(q);
    int64_t subjects_hash = q->state->marks.subjects_hash;
    apply_settings(q, meta);
    if (q->state->marks.subjects_hash != subjects_hash)
        retention_check_all(q->leader);
    else
        retention_check_again(q->leader);
    /* The pause and the resume can arrive as one change. */
    if (q->settings.paused == QUEUE_RUNNING)
        served_queue_set_flag(q, QUEUE_TRIPPED, false);
}

void served_queue_destroy(struct served_queue *q, int error)
{
    totals_report_rest(q);
    served_queue_withdraw_usage(q);
    fair_hold_close(&q->core_ranges);
    fair_hold_close(&q->log_ranges);
    requests_fail(q, error);
    takes_fail(q, error);
    offset_acks_end(q, error);
    holders_destroy(q, error);
    life_cycle_close(q);

    line_destroy(q->line);
    searches_destroy(q);
    rate_destroy(q->rate);
    timings_destroy(q);
    relocation_close(q);
    limits_destroy(q->limits);
    listing_reset(q);
    filter_destroy(q->filter);
    pace_stop(q->leader->log->env, &q->pace);
    served_queue_release_edits(q);
    free(q->last_failure);
    free(q);
}

void served_queue_set_flag(struct served_queue *q, enum queue_flag flag, bool value)
{
    unsigned flags = value ? q->state->flags | flag : q->state->flags & ~(unsigned)flag;
    if (flags != q->state->flags)
        PLAN(q, OPERATION_FLAGS, .flags = flags);
}

void served_queue_count_deliveries(struct served_queue *q, enum queue_total total, uint64_t count)
{
    PLAN(q, OPERATION_COUNT, .count = {total, (int64_t)count});
    q->stalled_since_ns = 0;
}

void served_queue_begin_step(struct served_queue *q, unsigned records)
{
    q->reads_left = records;
    q->free_cost = env_threshold(q->leader->log->env, THRESHOLD_LOOP_WORK, FREE_COST_PER_RECORD * records, 0);
    q->is_waiting = false;
}

/* Returns true if the step has more to do. */
static bool run_step(struct served_queue *q, unsigned records, void (*step)(struct served_queue *q))
{
    served_queue_begin_step(q, records);
    step(q);
    plan_checkpoint(&q->leader->plan);
    return q->is_waiting;
}

bool served_queue_may_await_bucket(const struct served_queue *q)
{
    const struct queue_log *log = q->leader->log;
    return env_now_ns(log->env) < log->stalled_until_ns && !pace_is_waiting(&q->pace);
}

/* Returns true if the queue waits for the bucket. The log's queues share its reads, so one that is merely
 * busy differs only in that it soon makes progress. A pass without requests proves nothing. */
static bool is_stalled(struct served_queue *q, bool is_waiting)
{
    enum { PATIENCE_MS = 200 };
    const struct queue_log *log = q->leader->log;
    if (!is_waiting && !list_empty(&q->line->claiming))
        q->stalled_since_ns = 0;
    if (!is_waiting || !served_queue_may_await_bucket(q))
        return false;
    if (q->stalled_since_ns == 0)
        q->stalled_since_ns = env_now_ns(log->env);
    return env_now_ns(log->env) - q->stalled_since_ns >= PATIENCE_MS * NS_PER_MS;
}

/* Deals the ready messages, and returns the state in which that leaves the queue. */
static enum served_state plan_deliveries(struct served_queue *q, unsigned records)
{
    if (offset_acks_block_deliveries(q) || run_step(q, records, queue_reader_resume) ||
        run_step(q, records, dispatch_messages))
        return SERVED_DISPATCHING;

    const bool has_messages = served_queue_backlog(q) + q->state->open.messages_in[MESSAGE_READY] > 0;
    if (q->line->set_aside > 0 || (has_messages && (line_is_in_grace(q) || searches_are_waiting(q))))
        return SERVED_AWAITING_CLAIMS;
    return SERVED_CAUGHT_UP;
}

/* Consumers come before expiry and the length limit, so that a new message which a waiter can take
 * immediately is never subject to them. */
void served_queue_plan(struct served_queue *q, unsigned records)
{
    undecodable_follow_metadata(q);
    limits_note_markers(q);
    periods_check_settings(q);
    prepared_release_orphans(q);
    holders_end_grace(q);
    line_advance(q);
    listing_finish(q);
    (void)unreadable_end_wait(q);

    bool is_waiting = run_step(q, records, backlog_note_losses);
    is_waiting |= run_step(q, records, timer_reapply_delay);
    is_waiting |= run_step(q, records, leases_expire);
    is_waiting |= run_step(q, records, timer_advance);
    is_waiting |= run_step(q, records, limits_count);
    is_waiting |= run_step(q, records, offset_acks_plan);
    is_waiting |= run_step(q, records, limits_drop_requeued);

    life_cycle_note_pass(q, plan_deliveries(q, records));
    const bool is_dispatching = sm_is(&q->life, SERVED_DISPATCHING);
    if (sm_is(&q->life, SERVED_CAUGHT_UP)) {
        q->fresh_end = served_queue_end(q);
        q->last_pass_ms = q->leader->now_ms;
    }

    if (!unused_is_awaited(q) && !rate_is_pending(q)) {
        if (!inactivity_ends_with_returned(q))
            is_waiting |= run_step(q, records, backlog_expire);
        is_waiting |= run_step(q, records, limits_enforce);
    }

    const bool had_moves = q->has_moves;
    q->has_moves = q->state->open.messages_in[MESSAGE_MOVING] > 0 || (had_moves && is_waiting);
    if (had_moves && !q->has_moves) /* A deletion that they have prevented can succeed now. */
        q->unused.since_ns = q->unused.next_report_ns = 0;
    if ((q->state->flags & QUEUE_UNINDEXED) != 0 && needs_index(q)) {
        served_queue_set_flag(q, QUEUE_UNINDEXED, false);
        is_waiting = true;
    }
    /* The cursors may have deferred records that are due already. */
    if (timer_has_work(q)) {
        leader_wake_in(q->leader, 0);
        is_waiting = true;
    }

    served_queue_begin_step(q, records);
    const bool stalls = is_stalled(q, is_waiting || is_dispatching);
    if (stalls)
        takes_reject_stalled(q, ERR_REMOTE_UNAVAILABLE);
    unreadable_fail_consumers(q);
    dispatch_finish_polls(q, is_waiting || is_dispatching, stalls);
    takes_finish(q, is_waiting || is_dispatching);
    line_send_offers(q);

    run_step(q, records,
             relocation_plan); /* Before the scans, which could take all reads of the record cache. */
    requests_plan(q, is_waiting, records);
    totals_report(q);
    served_queue_report_usage(q);
    replay_check_end(q);
    inactivity_plan(q);
    unused_check(q);
}

/* ---- records ---- */

bool served_queue_spend(struct served_queue *q)
{
    if (q->reads_left > 0) {
        q->reads_left--;
        return true;
    }
    q->is_waiting = true;
    leader_wake_in(q->leader, 0);
    return false;
}

/* A message that was taken up under `read-uncommitted` stays readable while its transaction is open. */
static struct record_cache *records_at(const struct served_queue *q, int64_t offset)
{
    static const struct queue_settings uncommitted = {.reads_uncommitted = true};
    bool is_undecided = offset >= q->leader->end && range_set_at(&q->state->open, offset) != NULL;
    return is_undecided ? leader_records_for(q->leader, &uncommitted) : q->records;
}

void served_queue_release_edits(struct served_queue *q)
{
    size_t cursor = 0;
    for (struct slice *copy; (copy = id_map_next(&q->edits, &cursor)) != NULL; free(copy))
        slice_unref(copy);
    id_map_close(&q->edits);
    q->edits = (struct id_map){0};
}

static void apply_edit(struct served_queue *q, int64_t offset, struct cached_record *record)
{
    const struct range *edit = range_set_at(&q->state->edits, offset);
    struct run_reader reader = {0};
    struct record edited;
    if (edit != NULL && edited_decode(&reader, edit->detail, edit->detail_size, &edited)) {
        struct slice *copy = id_map_find(&q->edits, (uint64_t)offset + 1);
        if (copy == NULL) {
            copy = memory_alloc(sizeof(*copy));
            *copy = slice_copy(edit->detail, edit->detail_size);
            id_map_add(&q->edits, (uint64_t)offset + 1, copy);
        }
        record->encoded = *copy;
        record->facts.body_size = (uint32_t)edited.value_size;
    }
    run_reader_close(&reader);
}

/* Like a redriven copy, a reopened message has the time of its redrive, and no lifetime of its own. */
static void apply_redrive(struct served_queue *q, int64_t offset, struct cached_record *record)
{
    const struct range *open = q->leader->log->is_private ? NULL : range_set_at(&q->state->open, offset);
    record->is_reopened = open != NULL && open->reopened_ms != 0;
    if (!record->is_reopened)
        return;
    const struct queue_log *log = q->leader->log;
    record->run = (struct record_run){offset, 1, log->ops->timestamp_of(log, open->reopened_ms),
                                      .is_log_append_time = true};
    record->facts.timestamp_ms = open->reopened_ms;
    record->facts.ttl_ms = MESSAGE_NO_TTL;
    apply_edit(q, offset, record);
}

static enum read_result read_record(struct served_queue *q, int64_t offset, struct cached_record *record)
{
    struct leader *l = q->leader;
    if (!served_queue_spend(q))
        return READ_LATER;
    const struct range *open = offset < q->state->floor ? range_set_at(&q->state->open, offset) : NULL;
    int64_t relocated_by = open != NULL ? open->relocated_by : 0;
    int status = record_cache_get(records_at(q, offset), offset + relocated_by, record);
    if (status == 0) { /* The leader schedules by the cluster time. */
        record->first_timestamp_ms = record->facts.timestamp_ms;
        record->facts.timestamp_ms = l->log->ops->time_of(l->log, record->facts.timestamp_ms);
    }
    if (status == 0 && l->log->index != NULL &&
        stream_index_may_expire(l->log->index, offset, l->now_ms - max_i64(record->facts.timestamp_ms, 0))) {
        enum { RECHECK_MS = 10 };
        q->is_waiting = true;
        leader_wake_at(l, l->now_ms + RECHECK_MS);
        return READ_LATER;
    }
    if (status == 0) {
        record->run.first_offset = offset;
        apply_redrive(q, offset, record);
        return READ_DONE;
    }
    if (status == ERR_NOT_FOUND) {
        record->hole_end = relocated_by != 0 ? offset + 1 : record->hole_end;
        if (l->log->has_removals) /* Removed offsets can reach into an open transaction. */
            record->hole_end = min_i64(record->hole_end, max_i64(offset + 1, served_queue_end(q)));
        return READ_HOLE;
    }
    if (status == ERR_OFFSET_OUT_OF_RANGE && offset + relocated_by < l->log->ops->start_offset(l->log))
        return READ_DELETED;
    if (status != ERR_CORRUPT) {
        unreadable_note_wait(q, offset + relocated_by);
        q->is_waiting = true;
        return READ_LATER;
    }
    if (offset > q->unparsable_end)
        LOG(l->replica->runtime->logger, LOG_ERROR, "a queue skips records that it cannot parse",
            "partition=%s queue_id=%" PRIu64 " offset=%" PRId64, l->log->name, q->id, offset);
    q->unparsable_end = max_i64(q->unparsable_end, offset + 1);
    return READ_UNPARSABLE;
}

static void on_turn(struct pace *pace)
{
    struct served_queue *q = container_of(pace, struct served_queue, pace);
    leader_plan_in_turn(q->leader, q);
}

/* Returns READ_DONE if the step may use the record, and spend `cost` more on it. */
static enum read_result pay(struct served_queue *q, const struct cached_record *record, uint64_t cost)
{
    cost += (uint64_t)min_i64(READ_COST + (int64_t)(record->encoded.size - record->facts.body_size),
                              READ_COST_MAX);
    if (cost <= q->free_cost) {
        q->free_cost -= cost;
    } else if (!pace_spend(q->leader->log->env, &q->pace, cost, on_turn)) {
        q->is_waiting = true;
        return READ_LATER;
    }
    return READ_DONE;
}

enum read_result served_queue_read(struct served_queue *q, int64_t offset, struct cached_record *record)
{
    enum read_result result = read_record(q, offset, record);
    return result == READ_DONE ? pay(q, record, 0) : result;
}

enum read_result served_queue_examine(struct served_queue *q, int64_t offset, struct filter *extra,
                                      struct cached_record *record)
{
    enum read_result result = listing_check(q, offset, &record->hole_end);
    uint64_t cost = 0;
    if (result == READ_DONE)
        result = read_record(q, offset, record);
    if (result != READ_DONE)
        return result;
    if (timer_prepare(q, offset, &record->facts) &&
        filter_prepare(q->filter, q->leader, q->pace.owner, record, &cost) &&
        filter_prepare(extra, q->leader, q->pace.owner, record, &cost) && pay(q, record, cost) == READ_DONE &&
        filter_decide(q->filter, q->leader, q->pace.owner, record) &&
        filter_decide(extra, q->leader, q->pace.owner, record))
        return READ_DONE;
    q->is_waiting = true;
    return READ_LATER;
}

bool served_queue_matches(struct served_queue *q, const struct cached_record *record)
{
    const struct selector_verdict verdict = filter_verdict(q->filter, q->leader, record);
    return verdict.matches || verdict.problem.fault != CONTENT_READABLE;
}

/* The cursors depend on the levels, so the stored state decides, and not the present settings. */
static unsigned highest_in_first_level(const struct served_queue *q)
{
    return q->settings.priorities > q->state->levels ? q->settings.priorities - q->state->levels : 0;
}

uint64_t served_queue_priorities(const struct served_queue *q, unsigned level)
{
    const int16_t highest = (int16_t)(level + highest_in_first_level(q));
    uint64_t bits = level == q->state->levels - 1 ? priority_bits_from(highest) : priority_bit(highest);
    for (int16_t lower = 0; level == 0 && lower < highest; lower++)
        bits |= priority_bit(lower);
    return bits |
           (served_queue_level(q, MESSAGE_NO_PRIORITY) == level ? priority_bit(MESSAGE_NO_PRIORITY) : 0);
}

unsigned served_queue_level(const struct served_queue *q, int16_t priority)
{
    unsigned level = priority == MESSAGE_NO_PRIORITY ? q->settings.default_priority : (unsigned)priority;
    level = level > highest_in_first_level(q) ? level - highest_in_first_level(q) : 0;
    if (level >= PRIORITY_OWN_BITS && env_sabotaged(q->leader->log->env, SABOTAGE_HIGH_PRIORITIES_EQUAL))
        level = PRIORITY_OWN_BITS - 1;
    return level < q->state->levels ? level : q->state->levels - 1;
}

struct range served_queue_new_range(const struct served_queue *q, int64_t offset,
                                    const struct message_facts *facts)
{
    return (struct range){.first = offset,
                          .end = offset + 1,
                          .state = MESSAGE_READY,
                          .level = (uint8_t)served_queue_level(q, facts->priority),
                          .body_size = q->settings.max_bytes != QUEUE_NO_LIMIT ? facts->body_size : 0,
                          .key_hash = q->settings.ordered_by_key ? facts->key_hash : 0};
}

struct side_index *served_queue_index(const struct served_queue *q)
{
    const struct queue_replica *replica = q->leader->replica;
    int64_t needed =
        max_i64(queue_state_backlog_offset(q->state), replica->log->ops->start_offset(replica->log));
    return replica->index_start <= needed ? replica->index : NULL;
}
