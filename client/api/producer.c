/* Implements the public producer, which copies records into the accumulator and manages the core producer. */
#include "client/api/producer.h"
#include "client/core/base/content.h"
#include "client/include/flotilla_transactions.h"

enum { HEADERS_ON_STACK = 16, CLOSE_TIMEOUT_MS = 3000 };

static void wake(void *data)
{
    struct flotilla_producer *producer = data;

    driver_wake(producer->client->driver, &producer->source);
}

static void on_woken(void *data)
{
    struct flotilla_producer *producer = data;

    core_producer_wake(producer->core);
}

static void start(struct core *core, void *data)
{
    struct flotilla_producer *producer = data;

    producer->core = core_producer_create(core, &producer->settings, producer->accumulator);
}

static void stop(struct core *core, void *data)
{
    struct flotilla_producer *producer = data;

    (void)core;
    driver_cancel_wake(producer->client->driver, &producer->source);
    core_producer_destroy(producer->core);
}

static void report_delivery(void *data, const struct flotilla_delivery *delivery)
{
    const struct flotilla_producer *producer = data;
    struct flotilla_delivery report = *delivery;

    report.status = client_public_error(report.status);
    producer->cb(producer->data, &report);
}

int flotilla_producer_create(struct flotilla_producer **out, struct flotilla_client *client,
                             const struct flotilla_options *options, flotilla_delivery_cb cb, void *data,
                             char *error, size_t error_size)
{
    struct flotilla_producer *producer = calloc(1, sizeof(*producer));
    struct accumulator_hooks hooks = {.data = producer, .wake = wake, .now_ns = client_hook_now_ns};

    *out = NULL;
    int forked = client_check_process(client, error, error_size);
    if (forked != 0) {
        free(producer);
        return forked;
    }
    if (producer == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    producer->client = client;
    producer->settings = client->settings;
    if (options != NULL)
        client_settings_from(&producer->settings, options);
    if (producer->settings.transactional_id[0] != '\0' &&
        (producer->settings.acks != ACKS_OPTION_ALL || !producer->settings.idempotence)) {
        free(producer);
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "a producer with a transactional.id needs acks=all and idempotence=true");
    }
    producer->cb = cb;
    producer->data = data;
    producer->source.run = on_woken;
    producer->source.data = producer;
    producer->accumulator = accumulator_create(
        &producer->settings, &hooks, cb != NULL ? report_delivery : NULL, producer, client_now_ns());
    driver_call(client->driver, start, producer);
    *out = producer;
    return client_error(error, error_size, 0, "%s", "");
}

void flotilla_producer_destroy(struct flotilla_producer *producer)
{
    if (producer == NULL || client_check_process(producer->client, NULL, 0) != 0)
        return;
    /* An open transaction would hold back the partitions' readers until its timeout. */
    if (producer->settings.transactional_id[0] != '\0')
        flotilla_transaction_abort(producer, CLOSE_TIMEOUT_MS, NULL, 0);
    driver_call(producer->client->driver, stop, producer);
    accumulator_poll(producer->accumulator, 0);
    accumulator_destroy(producer->accumulator);
    free(producer);
}

static int check_record(const char *topic, const struct flotilla_new_record *r, char *error,
                        size_t error_size)
{
    if (r->timestamp_ms < FLOTILLA_TIMESTAMP_NOW && r->timestamp_ms != FLOTILLA_TIMESTAMP_ZERO)
        return client_return(ERR_INVALID_TIMESTAMP, error, error_size);
    const char *reason =
        content_check(r->key, r->key_size, r->value, r->value_size, r->headers, r->header_count);
    if (reason != NULL)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "%s", reason);
    return client_check_topic(topic, error, error_size);
}

/* Validates the application's record and completes `record` from it. The header structs are copied to
 * `on_stack`, or to the heap if they do not fit; record_free releases them. Returns 0 or an error. */
static int record_fill(struct accumulator_record *record, struct record_header on_stack[HEADERS_ON_STACK],
                       const struct flotilla_new_record *given, char *error, size_t error_size)
{
    struct flotilla_new_record r;
    struct record_header *copies = on_stack;
    int rc = client_copy_struct(&r, sizeof(r), given, error, error_size);

    if (rc == 0)
        rc = check_record(record->topic, &r, error, error_size);
    if (rc != 0)
        return rc;
    if (r.header_count > HEADERS_ON_STACK && (copies = calloc(r.header_count, sizeof(*copies))) == NULL)
        return client_return(ERR_OUT_OF_MEMORY, error, error_size);
    for (size_t i = 0; i < r.header_count; i++)
        copies[i] = (struct record_header){r.headers[i].key, r.headers[i].key_size, r.headers[i].value,
                                           r.headers[i].value_size};
    record->key = r.key;
    record->key_size = r.key_size;
    record->value = r.value;
    record->value_size = r.value_size;
    record->headers = copies;
    record->header_count = r.header_count;
    record->opaque = r.opaque;
    if (r.timestamp_ms != FLOTILLA_TIMESTAMP_ZERO)
        record->timestamp_ms = r.timestamp_ms > 0 ? r.timestamp_ms : client_wall_clock_ms();
    return 0;
}

static void record_free(const struct accumulator_record *record, const struct record_header *on_stack)
{
    if (record->headers != on_stack)
        free((void *)(uintptr_t)record->headers);
}

int flotilla_produce(struct flotilla_producer *producer, const char *topic, int32_t partition,
                     const struct flotilla_new_record *record, char *error, size_t error_size)
{
    struct record_header on_stack[HEADERS_ON_STACK];
    struct error cause;
    struct accumulator_record r = {.topic = topic, .partition = partition, .error = &cause};
    int rc = client_check_process(producer->client, error, error_size);

    if (rc == 0)
        rc = record_fill(&r, on_stack, record, error, error_size);
    if (rc == 0 && (rc = accumulator_append(producer->accumulator, &r)) != 0)
        rc = client_report(rc, &cause, error, error_size);
    record_free(&r, on_stack);
    return client_public_error(rc);
}

int flotilla_produce_sync(struct flotilla_producer *producer, const char *topic, int32_t partition,
                          const struct flotilla_new_record *record, int64_t *offset, char *error,
                          size_t error_size)
{
    struct record_header on_stack[HEADERS_ON_STACK];
    struct error cause;
    struct accumulator_record r = {.topic = topic, .partition = partition, .error = &cause};
    int64_t written = -1;
    int rc = client_check_may_block(producer->client, error, error_size);

    if (rc == 0)
        rc = record_fill(&r, on_stack, record, error, error_size);
    if (rc == 0)
        rc = client_report(accumulator_append_and_wait(producer->accumulator, &r, &written), &cause, error,
                           error_size);
    record_free(&r, on_stack);
    if (offset != NULL)
        *offset = written;
    return client_public_error(rc);
}

int flotilla_producer_fd(struct flotilla_producer *producer, char *error, size_t error_size)
{
    int forked = client_check_process(producer->client, error, error_size);

    if (forked != 0)
        return forked;
    return client_return(accumulator_fd(producer->accumulator), error, error_size);
}

int flotilla_producer_poll(struct flotilla_producer *producer, int timeout_ms, char *error, size_t error_size)
{
    int forked = client_check_process(producer->client, error, error_size);

    if (forked != 0)
        return forked;
    return accumulator_poll(producer->accumulator, timeout_ms);
}

int flotilla_producer_flush(struct flotilla_producer *producer, int timeout_ms, char *error,
                            size_t error_size)
{
    int forked = client_check_process(producer->client, error, error_size);

    if (forked != 0)
        return forked;

    struct error cause;
    int rc = accumulator_flush(producer->accumulator, timeout_ms, &cause);
    return rc != 0 ? client_report(rc, &cause, error, error_size) : 0;
}

uint64_t flotilla_producer_pending(const struct flotilla_producer *producer)
{
    return accumulator_pending(producer->accumulator);
}
