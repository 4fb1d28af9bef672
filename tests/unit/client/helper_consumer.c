/* Implements the test consumer; see helper_consumer.h. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_consumer.h"
#include <stdlib.h>
#include <string.h>

struct consumer *consumer_start(uint32_t partitions, const char *const *options)
{
    struct consumer *c = calloc(1, sizeof(*c));

    network_init(&c->n, partitions, options);
    network_open_consumer(&c->n);
    return c;
}

void consumer_stop(struct consumer *c)
{
    network_close(&c->n);
    free(c);
}

void consumer_append(struct consumer *c, uint32_t partition, int count)
{
    broker_append(&c->n.broker, partition, (int)c->n.broker.partitions[partition].next_offset, count, 0);
}

static void take_records(struct consumer *c, struct flotilla_batch *batch)
{
    const struct flotilla_record *r;

    while ((r = flotilla_batch_next(batch)) != NULL) {
        char text[16] = "";
        memcpy(text, r->value, r->value_size < 15 ? r->value_size : 15);
        assert_int_equal(r->offset, c->next[r->partition]);
        assert_int_equal(atoi(text), r->offset); /* Each value equals its offset. */
        c->next[r->partition]++;
        c->count++;
    }
    assert_int_equal(batch->status, 0);
}

void consumer_take(struct consumer *c, struct flotilla_batch *batch)
{
    switch (batch->kind) {
    case INBOX_RECORDS:
        take_records(c, batch);
        break;
    case INBOX_END:
        assert_int_equal(flotilla_batch_offset(batch), c->next[flotilla_batch_partition(batch)]);
        c->ends++;
        break;
    case INBOX_ERROR:
        c->errors++;
        c->last_error = batch->status;
        strncpy(c->message, batch->message, sizeof(c->message) - 1);
        break;
    }
    flotilla_batch_release(batch);
}

void consumer_take_rebalances(struct consumer *c)
{
    struct inbox_rebalance *r;

    while ((r = inbox_take_rebalance(c->n.inbox, 0)) != NULL) {
        c->events[r->event]++;
        c->last[r->event] = 0;
        for (size_t i = 0; i < r->count; i++)
            c->last[r->event] |= 1u << inbox_partition_index(r->partitions[i]);
        inbox_end_rebalance(c->n.inbox, r);
    }
}

void consumer_take_all(struct consumer *c)
{
    struct flotilla_batch *batch;

    consumer_take_rebalances(c);
    while ((batch = inbox_poll(c->n.inbox, 0)) != NULL)
        consumer_take(c, batch);
}

struct expected {
    struct consumer *consumer;
    const int *value;
    int target;
};

static bool has_value(struct network *n, void *data)
{
    const struct expected *e = data;

    (void)n;
    consumer_take_all(e->consumer);
    return *e->value >= e->target;
}

void consumer_await(struct consumer *c, const int *value, int target)
{
    struct expected e = {c, value, target};

    network_run_until(&c->n, has_value, &e, 5000 * MS);
}

void consumer_commit(struct consumer *c)
{
    struct core_commit commit = {.timeout_ns = 1000 * MS};

    core_consumer_commit(c->n.consumer, &commit);
    network_run(&c->n, 100 * MS);
}
