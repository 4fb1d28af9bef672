#include "client/cli/pipe/run/aggregation.h"

#include "client/cli/pipe/aggregator_format.h"
#include "client/cli/util/interrupt.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    RESTORE_POLL_MS = 20,
    /* A tick ends a limited number of aggregates, so the number of ticks must grow with that of parts. */
    PARTS_PER_TICK = 100,
};

struct pipe_shard {
    bool is_assigned;
    struct aggregator *aggregator; /* NULL until the state is restored. */
    bool is_changed;               /* The open transaction has applied a record. */
    bool awaits_tick;              /* A tick was written and has not been consumed. */
    size_t parts_since_tick;
};

static void shard_reset(struct pipe_shard *shard, bool is_assigned)
{
    aggregator_destroy(shard->aggregator);
    *shard = (struct pipe_shard){.is_assigned = is_assigned};
}

static void on_rebalance(void *data, struct flotilla_consumer *consumer, enum flotilla_rebalance event,
                         const struct flotilla_partition *const *partitions, size_t count)
{
    struct pipe_aggregation *a = data;
    struct pipe_instance *p = a->stage.pipe;
    (void)consumer;
    for (size_t i = 0; i < count; i++) {
        if ((size_t)partitions[i]->partition < p->state_partitions)
            shard_reset(&a->shards[partitions[i]->partition], event == FLOTILLA_ASSIGNED);
    }
}

/* ---- the aggregators' sink ---- */

static void on_store(void *data, const struct pipe_message *record)
{
    struct pipe_aggregation *a = data;
    struct pipe_message stamped = *record;
    stamped.timestamp_ms = FLOTILLA_TIMESTAMP_NOW;
    pipe_writer_produce(&a->stage.writer, a->stage.pipe->state_topic, a->input.partition, &stamped);
}

static void on_emit(void *data, const struct pipe_message *aggregate)
{
    struct pipe_aggregation *a = data;
    pipe_stage_process(&a->stage, aggregate, a->input.origin);
}

static void on_reject(void *data, const struct pipe_message *part, const char *error)
{
    struct pipe_aggregation *a = data;
    pipe_stage_dead_letter(&a->stage, part, a->input.origin, error);
}

/* ---- restoring ---- */

/* The pipe continues, because partitions cannot be removed, and the timeouts still deliver every part. */
static void warn_if_moved(struct pipe_instance *p, const struct flotilla_record *r)
{
    struct pipe_part part;
    if (p->has_moved_groups || !part_key_decode(r->key, r->key_size, &part) ||
        pipe_partition_of_group(p, part.group) == r->partition)
        return;
    p->has_moved_groups = true;
    cli_progress_end(&p->progress);
    cli_error(p->command,
              "partitions were added to both %s and %s, so aggregates from before that can end incomplete or "
              "be repeated",
              p->parts_topic, p->state_topic);
}

static void load_batch(struct pipe_instance *p, struct aggregator *aggregator, struct flotilla_batch *batch)
{
    const struct flotilla_record *r;
    while ((r = flotilla_batch_next(batch)) != NULL) {
        struct pipe_message record = pipe_message_of_record(r);
        warn_if_moved(p, r);
        if (!aggregator_restore(aggregator, &record))
            pipe_fail(p, FLOTILLA_ERR_CORRUPT,
                      "the record %s/%" PRId32 "/%" PRId64
                      " is not the state of an aggregate; only the pipe may write to that topic",
                      r->topic, r->partition, r->offset);
    }
    flotilla_batch_release(batch);
}

/* Reads the committed records below the high watermark. The last stable offset would not do: a transaction
 * can have committed its offsets while it, or an older one, still appears open in this partition. */
static void load_state(struct pipe_instance *p, struct aggregator *aggregator, int32_t partition)
{
    int64_t end = 0;
    while (
        pipe_should_repeat(p, flotilla_offset_list(p->client, p->state_topic, partition, FLOTILLA_OFFSET_END,
                                                   p->timeout_ms, &end, PIPE_ERROR(p))))
        continue;
    if (p->error.code != 0 || end == 0)
        return;
    struct flotilla_consumer *reader = NULL;
    struct flotilla_options *options = pipe_options("isolation", "read-committed", NULL);
    if (pipe_check(p, flotilla_consumer_create(&reader, p->client, options, PIPE_ERROR(p))))
        pipe_check(p, flotilla_consumer_subscribe(reader, p->state_topic, partition, FLOTILLA_START_BEGINNING,
                                                  0, PIPE_ERROR(p)));
    while (p->error.code == 0 && flotilla_consumer_position(reader, p->state_topic, partition) < end) {
        struct flotilla_batch *batch;
        int status = flotilla_consumer_poll(reader, RESTORE_POLL_MS, &batch, PIPE_ERROR(p));
        if (status != FLOTILLA_ERR_TIMED_OUT && pipe_check(p, status))
            load_batch(p, aggregator, batch);
        if (interrupt_count() > 0)
            pipe_fail(p, ERR_INTERRUPTED, "interrupted");
    }
    flotilla_consumer_destroy(reader);
    flotilla_options_destroy(options);
}

/* Restores a shard. The consumer must know its position in the partition. The group reports that only when no
 * transaction has an offset pending, so the previous owner can then commit nothing more. */
static void restore(struct pipe_aggregation *a, int32_t partition)
{
    struct pipe_instance *p = a->stage.pipe;
    struct aggregator_sink sink = {.data = a, .store = on_store, .emit = on_emit, .reject = on_reject};
    struct aggregator *aggregator = aggregator_create(&p->plan->aggregate, &sink);
    load_state(p, aggregator, partition);
    if (p->error.code == 0)
        a->shards[partition].aggregator = aggregator;
    else
        aggregator_destroy(aggregator);
}

static bool needs_restore(const struct pipe_shard *shard)
{
    return shard->is_assigned && shard->aggregator == NULL;
}

/* ---- transactions ---- */

static bool is_any_due(const struct pipe_aggregation *a, int64_t time_ms)
{
    for (size_t i = 0; i < a->stage.pipe->state_partitions; i++)
        if (a->shards[i].aggregator != NULL && aggregator_next_tick_ms(a->shards[i].aggregator) <= time_ms)
            return true;
    return false;
}

static void tick_if_due(struct pipe_aggregation *a, int32_t partition)
{
    struct pipe_shard *shard = &a->shards[partition];
    if (shard->aggregator == NULL)
        return;
    int64_t now_ms = cli_wall_ms();
    int64_t tick_ms = aggregator_can_wait(shard->aggregator) ? a->watermark.time_ms : now_ms;
    if (aggregator_next_tick_ms(shard->aggregator) > tick_ms)
        return;
    aggregator_encode_tick(&a->tick, tick_ms);
    struct pipe_message tick = {.value = a->tick.data, .value_size = a->tick.size, .timestamp_ms = now_ms};
    pipe_writer_produce(&a->stage.writer, a->stage.pipe->parts_topic, partition, &tick);
    shard->awaits_tick = true;
    shard->parts_since_tick = 0;
}

static void apply_input(struct pipe_aggregation *a)
{
    const struct pipe_input *input = &a->input;
    struct pipe_instance *p = a->stage.pipe;
    if ((size_t)input->partition >= p->state_partitions) {
        pipe_fail(p, FLOTILLA_ERR_INVALID_PARTITIONS,
                  "the topic %s has records in a partition that was added; restart the pipe when %s has as "
                  "many partitions",
                  p->parts_topic, p->state_topic);
        return;
    }
    struct pipe_shard *shard = &a->shards[input->partition];
    if (shard->aggregator == NULL)
        restore(a, input->partition);
    if (shard->aggregator == NULL)
        return;
    shard->is_changed = true;
    aggregator_apply(shard->aggregator, input->message.value, input->message.value_size);
    if (input->message.key == NULL) /* Only ticks have no key. */
        shard->awaits_tick = false;
    else if (++shard->parts_since_tick >= PARTS_PER_TICK)
        tick_if_due(a, input->partition);
}

enum pipe_outcome pipe_aggregation_transact(struct pipe_aggregation *a)
{
    struct pipe_instance *p = a->stage.pipe;
    int32_t count = (int32_t)p->state_partitions;
    if (is_any_due(a, cli_wall_ms()))
        pipe_watermark_advance(&a->watermark, p);
    if (!pipe_stage_begin(&a->stage))
        return PIPE_FAILED;
    /* The transaction's timeout starts with its first write, so these restores may take any time. */
    for (int32_t i = 0; i < count && p->error.code == 0; i++)
        if (needs_restore(&a->shards[i]) &&
            flotilla_consumer_position(a->stage.source.consumer, p->parts_topic, i) >= 0)
            restore(a, i);
    while (pipe_stage_next(&a->stage, &a->input) && p->error.code == 0)
        apply_input(a);
    for (int32_t i = 0; i < count; i++)
        if (!a->shards[i].awaits_tick)
            tick_if_due(a, i);

    enum pipe_outcome outcome = pipe_stage_end(&a->stage);
    for (int32_t i = 0; i < count; i++) {
        struct pipe_shard *shard = &a->shards[i];
        if (outcome == PIPE_FAILED && shard->is_changed)
            shard_reset(shard, shard->is_assigned);
        else if (outcome == PIPE_FAILED)
            shard->awaits_tick = false;
        shard->is_changed = false;
    }
    return outcome;
}

bool pipe_aggregation_is_at_end(struct pipe_aggregation *a)
{
    const struct flotilla_membership *member;
    if (!pipe_source_is_at_end(&a->stage.source) ||
        flotilla_consumer_membership(a->stage.source.consumer, &member, NULL, 0) != 0)
        return false;
    /* The membership includes the partitions whose rebalance callback has not run yet. */
    size_t restored = 0, assigned = 0;
    for (size_t i = 0; i < member->partition_count; i++)
        assigned += (size_t)member->partitions[i]->partition < a->stage.pipe->state_partitions;
    flotilla_result_free(member);
    for (size_t i = 0; i < a->stage.pipe->state_partitions; i++)
        restored += a->shards[i].aggregator != NULL;
    if (restored != assigned)
        return false;
    if (a->drained_ms == 0)
        a->drained_ms = cli_wall_ms();
    return !is_any_due(a, a->drained_ms);
}

size_t pipe_aggregation_open_count(const struct pipe_aggregation *a)
{
    size_t count = 0;
    for (size_t i = 0; i < a->stage.pipe->state_partitions; i++)
        if (a->shards[i].aggregator != NULL)
            count += aggregator_open_count(a->shards[i].aggregator);
    return count;
}

struct pipe_aggregation *pipe_aggregation_create(struct pipe_instance *p)
{
    struct pipe_aggregation *a = pipe_allocate(1, sizeof(*a));
    a->shards = pipe_allocate(p->state_partitions, sizeof(*a->shards));
    bytes_init(&a->tick);
    pipe_stage_open(&a->stage, p, p->plan->final_steps);
    /* The consumer group has the name of its topic. */
    pipe_source_open(&a->stage.source, p, (struct pipe_endpoint){PIPE_TOPIC, p->parts_topic}, p->parts_topic,
                     on_rebalance, a);
    return a;
}

void pipe_aggregation_destroy(struct pipe_aggregation *a)
{
    if (a == NULL)
        return;
    pipe_stage_close(&a->stage);
    for (size_t i = 0; i < a->stage.pipe->state_partitions; i++)
        aggregator_destroy(a->shards[i].aggregator);
    pipe_watermark_close(&a->watermark);
    bytes_close(&a->tick);
    free(a->shards);
    free(a);
}
