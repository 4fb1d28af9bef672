/* The producer and reader threads of the test workload. */
#include "tests/cluster/support/workload.h"

#include "client/cli/base/cli.h"
#include "client/cli/base/connect_profile.h"
#include "flotilla.h"
#include <string.h>

enum { SCRATCH_SIZE = 1024, POLL_MS = 50 };

/* ---- producer ---- */

static void on_delivery(void *data, const struct flotilla_delivery *d)
{
    struct workload *f = data;
    uint64_t number = (uint64_t)(uintptr_t)d->opaque;
    verifier_acknowledge(&f->verifier, number, d);
    if (d->status != 0 && f->verifier.failed == 1) {
        snprintf(f->error, sizeof(f->error), "%s", d->message);
    }
}

static int send_one(struct workload *f, struct flotilla_producer *producer, uint64_t number)
{
    char scratch[SCRATCH_SIZE];
    unsigned char bytes[VERIFIER_HEADER_SIZE];
    struct flotilla_header header;
    const void *key, *value;
    size_t key_size, value_size;
    verifier_header(bytes, number, &header);
    f->source.message(f->source.data, number, &key, &key_size, &value, &value_size, scratch, sizeof(scratch));
    struct flotilla_new_record outgoing =
        FLOTILLA_NEW_RECORD(.key = key, .key_size = key_size, .value = value, .value_size = value_size,
                            .headers = &header, .header_count = 1, .opaque = (void *)(uintptr_t)number);
    return flotilla_produce(producer, f->topic, FLOTILLA_PARTITION_ANY, &outgoing, f->error,
                            sizeof(f->error));
}

static void wait_until_due(const struct workload *f, uint64_t started_ns, uint64_t number)
{
    if (f->rate == 0) {
        return;
    }
    uint64_t due = started_ns + (uint64_t)((double)number * 1e9 / (double)f->rate);
    uint64_t now = cli_now_ns();
    if (due > now + 1000000u) {
        cli_sleep_ms((int64_t)((due - now) / 1000000u));
    }
}

static void produce_all(struct workload *f, struct flotilla_producer *producer)
{
    uint64_t started = cli_now_ns();
    for (uint64_t number = 0; number < f->count && !f->stop; number++) {
        wait_until_due(f, started, number);
        if (f->stop_producing) {
            f->count = number;
            break;
        }
        int status = send_one(f, producer, number);
        if (status != 0) {
            f->stop = true;
            break;
        }
        f->sent = number + 1;
    }
    flotilla_producer_flush(producer, -1, NULL, 0);
}

static void *producer_main(void *argument)
{
    struct workload *f = argument;
    struct flotilla_client *client = NULL;
    struct flotilla_producer *producer = NULL;
    struct flotilla_options *options = flotilla_options_create();
    flotilla_options_set(options, "delivery.thread", "io", NULL, 0);
    flotilla_options_set(options, "client.id", "producer", NULL, 0);
    if (cli_connect_profile(&client, f->bootstrap, f->profile, options, f->error, sizeof(f->error)) == 0 &&
        flotilla_producer_create(&producer, client, options, on_delivery, f, f->error, sizeof(f->error)) ==
            0) {
        produce_all(f, producer);
    } else {
        f->stop = true;
    }
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    f->producing = false;
    return NULL;
}

/* ---- readers ---- */

struct expectation {
    struct workload *workload;
    char scratch[SCRATCH_SIZE];
};

static const void *expected_value(void *data, uint64_t number, size_t *size)
{
    struct expectation *e = data;
    const void *key, *value;
    size_t key_size;
    e->workload->source.message(e->workload->source.data, number, &key, &key_size, &value, size, e->scratch,
                                sizeof(e->scratch));
    return value;
}

/* Returns true if the producer has finished and the reader has read every acknowledged record, has timed out,
 * or was asked to stop. */
static bool reader_done(struct workload_reader *r, uint64_t last_progress_ns)
{
    struct workload *f = r->workload;
    if (f->producing) {
        return false;
    }
    return r->verifier.distinct >= f->verifier.acknowledged || f->stop ||
           cli_now_ns() - last_progress_ns > f->idle_timeout_ms * 1000000u;
}

static void read_batch(struct workload_reader *r, struct flotilla_batch *batch, struct expectation *e)
{
    const struct flotilla_record *record;
    while ((record = flotilla_batch_next(batch)) != NULL) {
        verifier_read(&r->verifier, record, expected_value, e);
    }
}

static void read_all(struct workload_reader *r, struct flotilla_consumer *consumer)
{
    struct expectation e = {.workload = r->workload};
    uint64_t progress = cli_now_ns();
    while (!reader_done(r, progress)) {
        struct flotilla_batch *batch;
        char error[sizeof(r->error)];
        int status = flotilla_consumer_poll(consumer, POLL_MS, &batch, error, sizeof(error));
        if (status != 0 && status != FLOTILLA_ERR_TIMED_OUT) {
            snprintf(r->error, sizeof(r->error), "%s", error);
            r->workload->stop = true;
        }
        if (r->workload->producing) {
            progress = cli_now_ns();
        }
        if (batch != NULL) {
            progress = cli_now_ns();
            read_batch(r, batch, &e);
            flotilla_batch_release(batch);
        }
    }
}

static void *reader_main(void *argument)
{
    struct workload_reader *r = argument;
    struct workload *f = r->workload;
    struct flotilla_client *client = NULL;
    struct flotilla_consumer *consumer = NULL;
    struct flotilla_options *options = flotilla_options_create();
    flotilla_options_set(options, "group", r->verifier.name, NULL, 0);
    flotilla_options_set(options, "client.id", r->verifier.name, NULL, 0);
    if (cli_connect_profile(&client, f->bootstrap, f->profile, options, r->error, sizeof(r->error)) == 0 &&
        flotilla_consumer_create(&consumer, client, options, r->error, sizeof(r->error)) == 0 &&
        flotilla_consumer_subscribe(consumer, f->topic, FLOTILLA_PARTITION_ALL, FLOTILLA_START_COMMITTED, 0,
                                    r->error, sizeof(r->error)) == 0) {
        read_all(r, consumer);
    } else {
        f->stop = true;
    }
    flotilla_consumer_destroy(consumer);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    r->done = true;
    return NULL;
}

/* ---- lifecycle ---- */

bool workload_start(struct workload *f)
{
    verifier_init(&f->verifier, f->count);
    f->producing = true;
    for (unsigned i = 0; i < f->reader_count; i++) {
        f->reader[i].workload = f;
        verifier_reader_init(&f->reader[i].verifier, f->readers[i], f->count);
        if (pthread_create(&f->reader[i].thread, NULL, reader_main, &f->reader[i]) != 0) {
            return false;
        }
    }
    return pthread_create(&f->producer_thread, NULL, producer_main, f) == 0;
}

void workload_stop_producing(struct workload *f)
{
    f->stop_producing = true;
}

bool workload_finished(const struct workload *f)
{
    for (unsigned i = 0; i < f->reader_count; i++) {
        if (!f->reader[i].done) {
            return false;
        }
    }
    return !f->producing;
}

void workload_join(struct workload *f)
{
    pthread_join(f->producer_thread, NULL);
    for (unsigned i = 0; i < f->reader_count; i++) {
        pthread_join(f->reader[i].thread, NULL);
    }
}

void workload_close(struct workload *f)
{
    for (unsigned i = 0; i < f->reader_count; i++) {
        verifier_reader_close(&f->reader[i].verifier);
    }
    verifier_close(&f->verifier);
}
