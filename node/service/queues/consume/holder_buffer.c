/* Keeps the bytes of a holder's buffered messages, and decodes them when the receiver takes them. */
#include "node/env/sabotage.h"
#include "node/service/queues/consume/holder_internal.h"
#include "proto/queue/attempts.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct buffered_run {
    struct list node;
    struct record_run run;
    uint32_t delivery, failures;
    bool is_alone;
    struct slice bytes;
    size_t buffer_bytes; /* Of consecutive runs in one buffer, the last one counts it. */
};

static struct buffered_run *first_run(const struct receiver_holder *h)
{
    return LIST_ITEM(list_first(&h->runs), struct buffered_run, node);
}

static struct lease_range leases_of_run(const struct buffered_run *run)
{
    return (struct lease_range){run->run.first_offset, run->run.count, run->delivery};
}

static void drop_first_run(struct receiver_holder *h)
{
    struct buffered_run *run = first_run(h);
    h->buffered_bytes -= run->bytes.size;
    h->pinned_bytes -= sizeof *run + run->buffer_bytes;
    h->owner->router->buffered_bytes -= run->bytes.size;
    h->last_attempt_runs -= run->is_alone;
    h->is_reading = false;
    run_reader_close(&h->reader); /* Its array of headers can be far larger than the run. */
    list_remove(&run->node);
    slice_unref(&run->bytes);
    free(run);
}

void holder_drop_runs(struct receiver_holder *h)
{
    while (!list_empty(&h->runs))
        drop_first_run(h);
    lease_set_clear(&h->buffered);
}

void holder_shed(struct receiver_holder *h)
{
    h->is_shedding = true;
    while (!list_empty(&h->runs))
        drop_first_run(h);
}

static void count_pinned(struct receiver_holder *h, struct buffered_run *run)
{
    struct buffered_run *last =
        list_empty(&h->runs) ? NULL : LIST_ITEM(list_last(&h->runs), struct buffered_run, node);
    run->buffer_bytes = run->bytes.owner != NULL ? run->bytes.owner->capacity : 0;
    h->pinned_bytes += sizeof *run;
    if (last != NULL && last->bytes.owner == run->bytes.owner)
        last->buffer_bytes = 0;
    else
        h->pinned_bytes += run->buffer_bytes;
}

void holder_buffer_run(struct receiver_holder *h, const Flotilla__RecordRun *wire, struct lease_range range,
                       struct slice bytes)
{
    struct buffered_run *run = memory_alloc(sizeof *run);
    *run = (struct buffered_run){
        .run = {range.first, range.count, wire->base_timestamp_ms, wire->is_log_append_time,
                (uint8_t)wire->time_fraction},
        .delivery = range.delivery,
        .failures = wire->failures,
        .is_alone = h->owner->isolates_attempts &&
                    attempt_is_alone(h->owner->max_attempts, wire->failures, wire->is_failure_reported) &&
                    !env_sabotaged(h->owner->router->env, SABOTAGE_LAST_ATTEMPT_SHARED),
        .bytes = bytes};
    h->last_attempt_runs += run->is_alone;
    count_pinned(h, run);
    list_push(&h->runs, &run->node);
    delivery_times_add(&h->times, range, env_now_ms(h->owner->router->env), &h->held, &h->buffered);
    lease_set_add(&h->buffered, range);
    h->buffered_bytes += bytes.size;
    h->owner->router->buffered_bytes += bytes.size;
    if (h->is_shedding)
        drop_first_run(h);
}

/* Counts a failure for the messages that cannot be decoded, so that they end as dead letters. */
static void fail_rest_of_run(struct receiver_holder *h, const struct buffered_run *run)
{
    struct lease_range taken;
    while (lease_set_take(&h->buffered, leases_of_run(run), &taken))
        holder_add_settlement(h, taken, OUTCOME_RETRY, -1, "the record cannot be decoded");
}

static bool is_waiting(const struct receiver_holder *h, const struct buffered_run *run)
{
    return lease_set_overlaps(&h->buffered, leases_of_run(run));
}

static bool is_waiting_last_attempt(const struct receiver_holder *h, const struct buffered_run *run)
{
    return run->is_alone && is_waiting(h, run);
}

bool holder_has_last_attempt(const struct receiver_holder *h)
{
    if (h->last_attempt_runs == 0)
        return false;
    LIST_FOR_EACH (node, &h->runs)
        if (is_waiting_last_attempt(h, LIST_ITEM(node, struct buffered_run, node)))
            return true;
    return false;
}

bool holder_take(struct receiver_holder *h, enum holder_selection selection, struct delivery *delivery)
{
    while (!list_empty(&h->runs)) {
        const struct buffered_run *run = first_run(h);
        if (selection != SELECT_ALL && is_waiting_last_attempt(h, run))
            return false;
        if (!h->is_reading)
            run_reader_start(&h->reader, &run->run, run->bytes.data, run->bytes.size);
        h->is_reading = true;
        int status = run_reader_next(&h->reader, &delivery->record);
        if (status < 0)
            fail_rest_of_run(h, run);
        if (status <= 0) {
            drop_first_run(h);
            continue;
        }
        struct lease_range range = {delivery->record.offset, 1, run->delivery};
        if (!lease_set_take(&h->buffered, range, NULL))
            continue; /* The lease has ended. */
        lease_set_add(&h->held, range);
        if (attempt_may_be_uncounted(h->owner->max_attempts, run->failures))
            lease_set_add(&h->uncounted, range);
        delivery->ref = (struct message_ref){h->partition, range.delivery, range.first};
        delivery->failures = run->failures;
        delivery->is_alone = run->is_alone;
        delivery->owner = run->bytes.owner;
        return true;
    }
    return false;
}

/* Stores a reference to the bytes of a part of the run. Returns false if the run is malformed. */
static bool slice_run(const struct buffered_run *run, struct lease_range part, struct slice *bytes)
{
    struct run_reader reader = {0};
    run_reader_start(&reader, &run->run, run->bytes.data, run->bytes.size);
    if (run_reader_skip(&reader, (uint32_t)(part.first - run->run.first_offset)) != 0)
        return false;
    const unsigned char *start = run_reader_position(&reader);
    if (run_reader_skip(&reader, part.count) != 0)
        return false;
    *bytes = slice_sub(run->bytes, (size_t)(start - run->bytes.data),
                       (size_t)(run_reader_position(&reader) - start));
    return true;
}

bool holder_take_run(struct receiver_holder *h, uint32_t max, struct delivered_run *out)
{
    for (; !list_empty(&h->runs); drop_first_run(h)) {
        const struct buffered_run *run = first_run(h);
        struct lease_range taken;
        if (!lease_set_take(&h->buffered, leases_of_run(run), &taken))
            continue;
        if (taken.count > max) {
            lease_set_add(&h->buffered,
                          (struct lease_range){taken.first + max, taken.count - max, taken.delivery});
            taken.count = max;
        }
        *out = (struct delivered_run){.partition = h->partition,
                                      .delivery = taken.delivery,
                                      .is_alone = run->is_alone,
                                      .run = run->run};
        out->run.first_offset = taken.first;
        out->run.count = taken.count;
        if (slice_run(run, taken, &out->bytes)) {
            lease_set_add(&h->held, taken);
            return true;
        }
        lease_set_add(&h->buffered, taken);
        fail_rest_of_run(h, run);
    }
    return false;
}

void holder_release_taken(struct receiver_holder *h)
{
    if (h->buffered.size == 0)
        while (!list_empty(&h->runs))
            drop_first_run(h);
}

void holder_return_buffered(struct receiver_holder *h)
{
    for (size_t i = 0; i < h->buffered.range_count; i++)
        holder_add_settlement(h, h->buffered.ranges[i], OUTCOME_UNSENT, -1, "");
    holder_drop_runs(h);
    if (h->is_shedding) /* A pending poll or drain must not take the partition for empty. */
        h->was_polled = h->is_drained = false;
    h->is_shedding = false;
}
