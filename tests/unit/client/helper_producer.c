/* Implements the test producer; see helper_producer.h. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_producer.h"
#include <stdlib.h>
#include <string.h>

static void on_delivery(void *data, const struct flotilla_delivery *d)
{
    struct reports *r = data;
    int number = (int)(intptr_t)d->opaque;

    assert_int_equal(r->status[number], 1); /* Each record must be reported only once. */
    r->status[number] = d->status;
    r->offset[number] = d->offset;
    r->count++;
    if (d->status != 0) {
        char path[16];
        snprintf(path, sizeof(path), "$[%d]", number);
        r->named += strstr(d->message, path) != NULL;
        r->failed++;
        r->last_error = d->status;
        strncpy(r->message, d->message, sizeof(r->message) - 1);
    }
}

struct producer *producer_create(uint32_t partitions, const char *const *options)
{
    struct producer *p = calloc(1, sizeof(*p));

    for (int i = 0; i < PRODUCER_MAX_RECORDS; i++)
        p->r.status[i] = 1;
    network_init(&p->n, partitions, options);
    return p;
}

void producer_open(struct producer *p)
{
    network_open_producer(&p->n, on_delivery, &p->r);
}

struct producer *producer_start(uint32_t partitions, const char *const *options)
{
    struct producer *p = producer_create(partitions, options);

    producer_open(p);
    return p;
}

void producer_stop(struct producer *p)
{
    network_close(&p->n);
    free(p);
}

void producer_send(struct producer *p, int number)
{
    int rc = network_produce(&p->n, 0, number);

    if (rc != 0)
        fail_msg("record %d: %d %s", number, rc, p->n.produce_error.message);
}

void producer_send_range(struct producer *p, int first, int end)
{
    for (int i = first; i < end; i++)
        producer_send(p, i);
}

struct expected_count {
    struct reports *reports;
    int count;
};

static bool has_count(struct network *n, void *data)
{
    const struct expected_count *e = data;

    accumulator_poll(n->accumulator, 0);
    return e->reports->count >= e->count;
}

void producer_await(struct producer *p, int count, uint64_t limit_ms)
{
    struct expected_count e = {&p->r, count};

    network_run_until(&p->n, has_count, &e, limit_ms * MS);
}

void producer_check_log(struct producer *p, uint32_t partition, int first, int count)
{
    const struct broker_partition *log = &p->n.broker.partitions[partition];
    struct batch_reader reader;
    struct record record;
    int at = 0;

    for (size_t i = 0; i < log->batch_count; i++) {
        assert_int_equal(
            batch_reader_init(&reader, log->batches[i].bytes.data, log->batches[i].bytes.size, 1 << 20), 0);
        while (batch_reader_next(&reader, &record) > 0) {
            char text[16] = "";
            memcpy(text, record.value, record.value_size);
            assert_int_equal(atoi(text), first + at);
            at++;
        }
        batch_reader_close(&reader);
    }
    assert_int_equal(at, count);
}
