/* Implements the public calls that begin, commit and abort a producer's transactions. */
#include "client/api/consumer.h"
#include "client/api/producer.h"
#include "client/include/flotilla_transactions.h"

struct step_run {
    struct flotilla_producer *producer;
    struct core_transaction_step step;
};

static void start_step(struct core *core, void *data)
{
    const struct step_run *run = data;

    (void)core;
    core_transaction_step(run->producer->core, &run->step);
}

static void on_step_end(void *data, int status, const char *message)
{
    client_waiter_done(data, status, message);
}

static int run_step(struct flotilla_producer *producer, enum core_step_kind kind,
                    struct core_consumer *consumer, int timeout_ms, char *error, size_t error_size)
{
    struct client_waiter waiter;
    struct step_run run = {producer, {kind, consumer, client_timeout_ns(timeout_ms), on_step_end, &waiter}};
    int rc = client_check_may_block(producer->client, error, error_size);

    if (rc != 0)
        return rc;
    if (producer->settings.transactional_id[0] == '\0')
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "to use transactions, set the producer's transactional.id option");
    client_waiter_init(&waiter);
    driver_post(producer->client->driver, start_step, &run);
    rc = client_waiter_wait(&waiter, error, error_size);
    client_waiter_close(&waiter);
    accumulator_poll(producer->accumulator, 0);
    return rc;
}

int flotilla_transaction_begin(struct flotilla_producer *producer, struct flotilla_consumer *consumer,
                               int timeout_ms, char *error, size_t error_size)
{
    if (consumer != NULL && consumer->client != producer->client)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the consumer and the producer of a transaction must belong to the same client");
    if (consumer != NULL && consumer->settings.processing != EXACTLY_ONCE)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the consumer of a transaction needs the option processing=exactly-once");
    return run_step(producer, CORE_BEGIN, consumer != NULL ? consumer->core : NULL, timeout_ms, error,
                    error_size);
}

int flotilla_transaction_commit(struct flotilla_producer *producer, int timeout_ms, char *error,
                                size_t error_size)
{
    return run_step(producer, CORE_COMMIT, NULL, timeout_ms, error, error_size);
}

int flotilla_transaction_abort(struct flotilla_producer *producer, int timeout_ms, char *error,
                               size_t error_size)
{
    return run_step(producer, CORE_ABORT, NULL, timeout_ms, error, error_size);
}

struct error_query {
    struct flotilla_producer *producer;
    struct client_waiter waiter;
};

static void query_error(struct core *core, void *data)
{
    struct error_query *query = data;

    (void)core;
    int status = core_transaction_permanent_error(query->producer->core);
    client_waiter_done(&query->waiter, status, error_text(status));
}

int flotilla_transaction_permanent_error(struct flotilla_producer *producer, char *error, size_t error_size)
{
    struct error_query query = {.producer = producer};
    int rc = client_check_may_block(producer->client, error, error_size);

    if (rc != 0 || producer->settings.transactional_id[0] == '\0')
        return rc;
    client_waiter_init(&query.waiter);
    driver_post(producer->client->driver, query_error, &query);
    rc = client_waiter_wait(&query.waiter, error, error_size);
    client_waiter_close(&query.waiter);
    return rc;
}
