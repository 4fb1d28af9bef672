#include "node/queue/leader/outputs.h"
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/queue/timings.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { FRAME_TARGET_BYTES = 1024 * 1024, FRAME_RUNS_MAX = 1024, FRAME_HOLDERS_MAX = 16384 };
enum {
    LOG_BYTES_MAX = 32 * 1024 * 1024, /* Limit on the messages of one log that wait for a commit. */
    LIGHT_LOG_DIVISOR = 64,
    CLAIM_MS = 3 * OUTPUTS_RETRY_MS,
};

/* Views a `struct bytes` as an array. */
#define COUNT_OF(bytes, type) ((bytes).size / sizeof(type))
#define LAST_OF(bytes, type)  ((bytes).size > 0 ? (type *)((bytes).data + (bytes).size) - 1 : NULL)

void recipient_send(const struct recipient *to, const struct queue_engine_runtime *runtime, uint64_t log_id,
                    Flotilla__QueueFrame *frame, const struct slice *payload, unsigned payload_count)
{
    frame->log_id = log_id;
    frame->term = to->term;
    frame->queue_id = to->queue_id;
    frame->request_id = to->request_id;
    frame->holder = to->holder;
    frame->attachment = to->attachment;
    runtime->send(runtime->data, to->peer, frame, payload, payload_count);
}

struct output *output_create(const struct recipient *to, Flotilla__QueueFrame__BodyCase kind)
{
    struct output *o = memory_alloc(sizeof(*o));
    *o = (struct output){.to = *to, .kind = kind, .result = FLOTILLA__QUEUE_RESULT__INIT};
    return o;
}

void output_destroy(struct output *o)
{
    if (o == NULL)
        return;
    for (size_t i = 0; i < COUNT_OF(o->slices, struct slice); i++)
        slice_unref((struct slice *)o->slices.data + i);
    bytes_close(&o->verdicts);
    bytes_close(&o->held_ms);
    bytes_close(&o->ranges);
    bytes_close(&o->runs);
    bytes_close(&o->slices);
    bytes_close(&o->holders);
    free(o->message);
    free(o->stats);
    free(o->timings);
    free(o);
}

void output_add_lost(struct output *o, int64_t first, int64_t end, uint32_t delivery)
{
    Flotilla__LeaseRange range = FLOTILLA__LEASE_RANGE__INIT;
    range.first = first;
    range.count = (uint32_t)(end - first);
    range.delivery = delivery;
    bytes_append(&o->ranges, &range, sizeof(range));
}

static bool continues_run(const Flotilla__RecordRun *last, const Flotilla__RecordRun *next)
{
    return last->first + last->count == next->first && last->deliveries == next->deliveries &&
           last->failures == next->failures && last->is_failure_reported == next->is_failure_reported &&
           last->state == next->state && last->due_ms == next->due_ms &&
           last->deadline_ms == next->deadline_ms && last->base_timestamp_ms == next->base_timestamp_ms &&
           last->is_log_append_time == next->is_log_append_time &&
           last->first_timestamp_ms == next->first_timestamp_ms;
}

void output_add_record(struct output *o, const struct cached_record *record, const struct range *range)
{
    Flotilla__RecordRun run = FLOTILLA__RECORD_RUN__INIT;
    run.first = record->run.first_offset;
    run.count = 1;
    run.size = (uint32_t)record->encoded.size;
    run.base_timestamp_ms = record->run.base_timestamp_ms;
    run.is_log_append_time = record->run.is_log_append_time;
    run.time_fraction = record->run.time_fraction;
    run.first_timestamp_ms = record->is_reopened ? record->first_timestamp_ms : 0;
    run.deliveries = range->deliveries;
    run.failures = range->failures;
    run.is_failure_reported = range->is_failure_reported;
    if (o->kind == FLOTILLA__QUEUE_FRAME__BODY_RESULT) {
        run.state = range->state;
        run.due_ms = range->state == MESSAGE_DELAYED || range->state == MESSAGE_READY ? range->time_ms : 0;
        run.deadline_ms = range->state == MESSAGE_LEASED ? range->time_ms : 0;
    }
    o->payload_bytes += run.size;

    /* Records of different batches are never adjacent in memory, because a header lies between them. */
    Flotilla__RecordRun *last = LAST_OF(o->runs, Flotilla__RecordRun);
    struct slice *tail = LAST_OF(o->slices, struct slice);
    if (last != NULL && continues_run(last, &run) && tail->owner == record->encoded.owner &&
        tail->data + tail->size == record->encoded.data) {
        last->count++;
        last->size += run.size;
        tail->size += run.size;
        return;
    }
    struct slice reference = slice_ref(record->encoded);
    bytes_append(&o->runs, &run, sizeof(run));
    bytes_append(&o->slices, &reference, sizeof(reference));
}

bool output_add_holder(struct output *o, const struct range *range, bool merges)
{
    Flotilla__QueueHolder h = FLOTILLA__QUEUE_HOLDER__INIT,
                          *last = LAST_OF(o->holders, Flotilla__QueueHolder);
    h.count = range_count(range);
    h.first = range->first;
    h.time_ms = range->time_ms;
    h.is_moving = range->state == MESSAGE_MOVING;
    h.target_queue_id = range->target_queue_id;
    if (!h.is_moving) {
        h.node_id = range->holder.node_id;
        h.boot = range->holder.boot;
        h.number = range->holder.number;
    }
    if (merges && last != NULL && last->is_moving == h.is_moving && last->node_id == h.node_id &&
        last->boot == h.boot && last->number == h.number && last->target_queue_id == h.target_queue_id) {
        last->count += h.count;
        if (h.is_moving && h.time_ms < last->time_ms)
            last->time_ms = h.time_ms;
    } else if (COUNT_OF(o->holders, Flotilla__QueueHolder) < FRAME_HOLDERS_MAX) {
        bytes_append(&o->holders, &h, sizeof(h));
    } else {
        o->result.has_more_holders = true;
    }
    return !o->result.has_more_holders;
}

bool output_is_full(const struct output *o)
{
    return o->payload_bytes >= FRAME_TARGET_BYTES || COUNT_OF(o->runs, Flotilla__RecordRun) >= FRAME_RUNS_MAX;
}

/* Returns the array of pointers that protobuf-c needs for a repeated field. The caller frees it. */
static void *pointers_to(const struct bytes *array, size_t item_size)
{
    if (array->size == 0)
        return NULL;
    void **pointers = memory_alloc(array->size / item_size * sizeof(*pointers));
    for (size_t i = 0; i < array->size / item_size; i++)
        pointers[i] = array->data + i * item_size;
    return pointers;
}

static void encode_stats(struct queue_stats *stats, Flotilla__QueueStats *out)
{
    out->ready = stats->ready;
    out->in_flight = stats->in_flight;
    out->delayed = stats->delayed;
    out->moving = stats->moving;
    out->waiting = stats->waiting;
    out->is_estimate = stats->is_estimate;
    out->oldest_age_ms = stats->oldest_age_ms;
    out->consumers = stats->consumers;
    out->acknowledged = stats->acknowledged;
    out->retried = stats->retried;
    out->dead_lettered = stats->dead_lettered;
    out->expired = stats->expired;
    out->dropped = stats->dropped;
    out->purged = stats->purged;
    out->lost = stats->lost;
    out->published = stats->published;
    out->n_removed = QUEUE_RULES;
    out->removed = stats->removed;
    out->has_estimated_totals = stats->has_estimated_totals;
    out->is_state_full = stats->is_state_full;
    out->awaits_bucket = stats->awaits_bucket;
    out->move_obstacle = stats->obstacles.move;
    out->move_target_queue_id = stats->obstacles.target_queue_id;
    out->transaction_obstacle = stats->obstacles.transaction;
    out->hot_key = stats->hot_key;
    out->last_error_ms = stats->last_failure.time_ms;
    out->last_error = stats->last_failure.error;
    out->returned = stats->returned;
    out->attempted = stats->attempted;
    out->redelivered = stats->redelivered;
    out->redriven = stats->redriven;
    out->duplicates = stats->duplicates;
    out->delivered = stats->delivered;
    out->delivered_end = stats->delivered_end;
    out->settled_end = stats->settled_end;
    out->settled_deliveries = stats->settled_deliveries;
    out->ack_floor = stats->position.ack_floor;
    out->next_offset = stats->position.next_offset;
    out->end_offset = stats->position.end_offset;
}

struct encoded_timings {
    Flotilla__Durations messages[QUEUE_TIMINGS], *pointers[QUEUE_TIMINGS];
};

/* `out` then refers to `timings` and `storage`. */
static void encode_timings(struct queue_timings *timings, struct encoded_timings *storage,
                           Flotilla__QueueStats *out)
{
    for (enum queue_timing timing = 0; timing < QUEUE_TIMINGS; timing++) {
        Flotilla__Durations *m = storage->pointers[timing] = &storage->messages[timing];
        flotilla__durations__init(m);
        m->counts = timings->of[timing].counts;
        m->max_ms = timings->of[timing].max_ms;
        m->n_counts = durations_bucket_of(m->max_ms) + 1;
    }
    out->timings = storage->pointers;
    out->n_timings = QUEUE_TIMINGS;
}

void outputs_send_now(struct outputs *outputs, struct output *o)
{
    Flotilla__QueueResult *result = &o->result;
    result->n_lost = COUNT_OF(o->ranges, Flotilla__LeaseRange);
    result->lost = pointers_to(&o->ranges, sizeof(Flotilla__LeaseRange));
    result->n_runs = COUNT_OF(o->runs, Flotilla__RecordRun);
    result->runs = pointers_to(&o->runs, sizeof(Flotilla__RecordRun));
    result->n_holders = COUNT_OF(o->holders, Flotilla__QueueHolder);
    result->holders = pointers_to(&o->holders, sizeof(Flotilla__QueueHolder));

    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    Flotilla__QueueStats stats = FLOTILLA__QUEUE_STATS__INIT;
    Flotilla__QueueDeliver deliver = FLOTILLA__QUEUE_DELIVER__INIT;
    Flotilla__QueueLeasesLost lost = FLOTILLA__QUEUE_LEASES_LOST__INIT;
    Flotilla__QueueOffer offer = FLOTILLA__QUEUE_OFFER__INIT;
    Flotilla__QueueDetached detached = FLOTILLA__QUEUE_DETACHED__INIT;
    Flotilla__QueueAdvisory advisory = FLOTILLA__QUEUE_ADVISORY__INIT;
    Flotilla__QueueActive active = FLOTILLA__QUEUE_ACTIVE__INIT;
    struct encoded_timings timings;
    frame.body_case = o->kind;
    switch (o->kind) {
    case FLOTILLA__QUEUE_FRAME__BODY_DELIVER:
        deliver.n_runs = result->n_runs;
        deliver.runs = result->runs;
        deliver.is_repeated = o->is_repeated;
        frame.deliver = &deliver;
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_LEASES_LOST:
        lost.n_ranges = result->n_lost;
        lost.ranges = result->lost;
        frame.leases_lost = &lost;
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_OFFER:
        offer.rank = result->rank;
        frame.offer = &offer;
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_ACTIVE:
        active.is_active = o->is_active;
        frame.active = &active;
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_DETACHED:
        detached.error = result->error;
        frame.detached = &detached;
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_ADVISORY:
        advisory.subject = o->message;
        advisory.body = (ProtobufCBinaryData){o->verdicts.size, o->verdicts.data};
        frame.advisory = &advisory;
        break;
    default:
        if (o->message != NULL)
            result->message = o->message;
        if (o->stats != NULL) {
            encode_stats(o->stats, &stats);
            result->stats = &stats;
        }
        if (o->timings != NULL)
            encode_timings(o->timings, &timings, &stats);
        result->verdicts = (ProtobufCBinaryData){o->verdicts.size, o->verdicts.data};
        result->held_ms = (int64_t *)o->held_ms.data;
        result->n_held_ms = COUNT_OF(o->held_ms, int64_t);
        frame.result = result;
    }
    recipient_send(&o->to, outputs->runtime, outputs->log->id, &frame, (struct slice *)o->slices.data,
                   (unsigned)COUNT_OF(o->slices, struct slice));
    free(result->lost);
    free(result->runs);
    free(result->holders);
    output_destroy(o);
}

void outputs_init(struct outputs *outputs, struct queue_plan *plan, struct queue_log *log,
                  const struct queue_engine_runtime *runtime)
{
    *outputs = (struct outputs){.plan = plan, .log = log, .runtime = runtime};
    list_init(&outputs->waiting);
    list_init(&outputs->early);
}

static struct output *oldest_output(const struct outputs *outputs)
{
    return LIST_ITEM(list_first(&outputs->waiting), struct output, node);
}

/* The last frame can exceed the limit by one message. Logs with little output get room beyond that, so that
 * they do not wait for those with large messages. */
static bool is_light(const struct outputs *outputs)
{
    return outputs->payload_bytes + outputs->last_bytes <=
           limit_value(outputs->log->env, LIMIT_TRANSIT_BYTES) / LIGHT_LOG_DIVISOR;
}

static bool admits(const struct outputs *outputs, size_t used_bytes)
{
    size_t exempt = is_light(outputs) ? MESSAGE_BODY_MAX + 2 * FRAME_TARGET_BYTES : 0;
    return used_bytes <= exempt || limit_admits(outputs->log->env, LIMIT_TRANSIT_BYTES, used_bytes - exempt);
}

bool outputs_have_room(struct outputs *outputs)
{
    struct queue_transit *t = outputs->runtime->transit;
    if (outputs->payload_bytes >= LOG_BYTES_MAX)
        return false;
    uint64_t now_ns = env_now_ns(outputs->log->env);
    uint64_t since_ns = outputs->denied_since_ns != 0 ? outputs->denied_since_ns : now_ns;
    bool is_next = now_ns >= t->claim_until_ns || since_ns <= t->claim_since_ns;
    if ((is_next || is_light(outputs)) && admits(outputs, t->bytes))
        return true;
    outputs->denied_since_ns = since_ns;
    if (is_next) {
        t->claim_since_ns = since_ns;
        t->claim_until_ns = now_ns + CLAIM_MS * NS_PER_MS;
    }
    return false;
}

bool outputs_may_reach(const struct outputs *outputs, uint32_t node_id)
{
    const struct queue_engine_runtime *runtime = outputs->runtime;
    size_t bytes = runtime->backlog_bytes != NULL ? runtime->backlog_bytes(runtime->data, node_id) : 0;
    return bytes == 0 || admits(outputs, bytes);
}

static void count_payload(struct outputs *outputs, size_t bytes)
{
    struct queue_transit *t = outputs->runtime->transit;
    outputs->payload_bytes += bytes;
    t->bytes += bytes;
    outputs->last_bytes = bytes;
    if (outputs->denied_since_ns == t->claim_since_ns)
        t->claim_until_ns = 0;
    outputs->denied_since_ns = 0;
}

static void fail_all(struct outputs *outputs, struct list *list)
{
    while (!list_empty(list)) {
        struct output *o = LIST_ITEM(list_first(list), struct output, node);
        list_remove(&o->node);
        if (o->kind == FLOTILLA__QUEUE_FRAME__BODY_RESULT ||
            o->kind == FLOTILLA__QUEUE_FRAME__BODY_DETACHED) {
            struct output *failure = output_create(&o->to, o->kind);
            failure->result.error =
                o->kind == FLOTILLA__QUEUE_FRAME__BODY_RESULT ? ERR_OUTCOME_UNKNOWN : o->result.error;
            outputs_send_now(outputs, failure);
        }
        output_destroy(o);
    }
}

void outputs_close(struct outputs *outputs)
{
    outputs->runtime->transit->bytes -= outputs->payload_bytes;
    outputs->payload_bytes = 0;
    fail_all(outputs, &outputs->early);
    fail_all(outputs, &outputs->waiting);
}

/* Copies the records that are a small part of their buffer. They count only with their own size, and would
 * keep a decompressed batch in memory after the cache has evicted it. */
static void release_large_buffers(struct output *o)
{
    enum { LARGE_BYTES = 64 * 1024, PIN_FACTOR = 8 };
    struct slice *slices = (struct slice *)o->slices.data;
    for (size_t i = 0; i < COUNT_OF(o->slices, struct slice); i++) {
        size_t capacity = slices[i].owner != NULL ? slices[i].owner->capacity : 0;
        if (capacity < LARGE_BYTES || slices[i].size >= capacity / PIN_FACTOR)
            continue;
        struct slice copy = slice_copy(slices[i].data, slices[i].size);
        slice_unref(&slices[i]);
        slices[i] = copy;
    }
}

static void enqueue(struct outputs *outputs, struct list *list, struct output *o)
{
    release_large_buffers(o);
    if (o->payload_bytes > 0)
        count_payload(outputs, o->payload_bytes);
    list_push(list, &o->node);
}

void outputs_push_early(struct outputs *outputs, struct output *o, int64_t records_end)
{
    o->records_end = records_end;
    enqueue(outputs, &outputs->early, o);
}

void outputs_push(struct outputs *outputs, struct output *o)
{
    o->entry = plan_position(outputs->plan);
    if (o->kind == FLOTILLA__QUEUE_FRAME__BODY_DELIVER &&
        env_sabotaged(outputs->log->env, SABOTAGE_LEASE_UNCOMMITTED))
        o->entry = 0;
    plan_require(outputs->plan);
    enqueue(outputs, &outputs->waiting, o);
}

void outputs_push_result(struct outputs *outputs, const struct recipient *to, int error, const char *message)
{
    struct output *o = output_create(to, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->result.error = error;
    o->message = message != NULL ? memory_strdup(message) : NULL;
    outputs_push(outputs, o);
}

static void send_queued(struct outputs *outputs, struct output *o)
{
    ASSERT(o->payload_bytes <= outputs->payload_bytes &&
           outputs->payload_bytes <= outputs->runtime->transit->bytes);

    list_remove(&o->node);
    outputs->payload_bytes -= o->payload_bytes;
    outputs->runtime->transit->bytes -= o->payload_bytes;
    outputs_send_now(outputs, o);
}

void outputs_flush(struct outputs *outputs)
{
    while (!list_empty(&outputs->waiting) && oldest_output(outputs)->entry <= outputs->plan->committed)
        send_queued(outputs, oldest_output(outputs));
    for (struct list *node = list_first(&outputs->early), *next; node != &outputs->early; node = next) {
        next = node->next;
        struct output *o = LIST_ITEM(node, struct output, node);
        if (o->records_end <= outputs->log->ops->stable_offset(outputs->log))
            send_queued(outputs, o);
    }
}
