/* Implements the public receiver on top of the leases and the core receiver. */
#include "client/api/queues/admin.h"
#include "client/core/queues/lease_buffer.h"
#include "proto/util/memory.h"

enum { CLOSE_TIMEOUT_MS = 5000 };

struct flotilla_receiver {
    struct flotilla_client *client;
    struct client_settings settings;
    uint64_t open_timeout_ns;
    struct lease_buffer *leases;
    struct core_receiver *core; /* Used only on the background thread. */
    struct driver_source source;
};

/* ---- life cycle ---- */

static void wake(void *data)
{
    struct flotilla_receiver *receiver = data;

    driver_wake(receiver->client->driver, &receiver->source);
}

static void on_woken(void *data)
{
    core_receiver_wake(((struct flotilla_receiver *)data)->core);
}

static void start(struct core *core, void *data)
{
    struct flotilla_receiver *receiver = data;

    receiver->core =
        core_receiver_create(core, &receiver->settings, receiver->leases, receiver->open_timeout_ns);
}

static void stop(struct core *core, void *data)
{
    struct flotilla_receiver *receiver = data;

    (void)core;
    core_receiver_destroy(receiver->core);
    driver_cancel_wake(receiver->client->driver, &receiver->source);
}

int flotilla_receiver_create(struct flotilla_receiver **out, struct flotilla_client *client,
                             const char *queue, const struct flotilla_options *options, int timeout_ms,
                             char *error, size_t error_size)
{
    struct error cause;
    int rc = client_check_may_block(client, error, error_size);

    *out = NULL;
    if (rc == 0)
        rc = queue_admin_check_name("queue", queue, error, error_size);
    if (rc != 0)
        return rc;
    struct flotilla_receiver *receiver = memory_zalloc(sizeof(*receiver));
    receiver->client = client;
    receiver->settings = client->settings;
    if (options != NULL)
        client_settings_from(&receiver->settings, options);
    receiver->open_timeout_ns = client_timeout_ns(timeout_ms);
    receiver->source = (struct driver_source){.run = on_woken, .data = receiver};
    receiver->leases = lease_buffer_create(queue, &receiver->settings,
                                           &(struct queue_hooks){receiver, wake, client_hook_now_ns});
    driver_call(client->driver, start, receiver);
    rc = lease_buffer_await_open(receiver->leases, &cause);
    if (rc == 0)
        *out = receiver;
    else
        flotilla_receiver_destroy(receiver);
    return client_report(rc, &cause, error, error_size);
}

static bool is_forked(const struct flotilla_receiver *receiver)
{
    return driver_is_forked(receiver->client->driver);
}

void flotilla_receiver_destroy(struct flotilla_receiver *receiver)
{
    if (receiver == NULL || is_forked(receiver))
        return;
    lease_buffer_close(receiver->leases, CLOSE_TIMEOUT_MS);
    driver_call(receiver->client->driver, stop, receiver);
    lease_buffer_destroy(receiver->leases);
    free(receiver);
}

/* ---- receiving ---- */

int flotilla_receive(struct flotilla_receiver *receiver, int timeout_ms,
                     const struct flotilla_message **message, char *error, size_t error_size)
{
    struct error cause;
    int rc = client_check_may_block(receiver->client, error, error_size);

    *message = NULL;
    if (rc != 0)
        return rc;
    rc = lease_buffer_take(receiver->leases, timeout_ms, message, &cause);
    return client_report(rc, &cause, error, error_size);
}

void flotilla_receiver_stop(struct flotilla_receiver *receiver)
{
    if (!is_forked(receiver))
        lease_buffer_stop(receiver->leases);
}

int flotilla_receiver_fd(struct flotilla_receiver *receiver, char *error, size_t error_size)
{
    int rc = client_check_process(receiver->client, error, error_size);

    return rc != 0 ? rc : client_return(lease_buffer_fd(receiver->leases), error, error_size);
}

/* ---- settling ---- */

static int settle(const struct flotilla_message *message, enum message_outcome outcome, int64_t delay_ms,
                  const char *reason, char *error, size_t error_size)
{
    const struct flotilla_receiver *receiver = lease_buffer_data_of(message);
    int rc = client_check_process(receiver->client, error, error_size);

    if (rc != 0)
        return rc;
    return client_return(lease_buffer_settle(message, outcome, delay_ms, reason), error, error_size);
}

int flotilla_ack(const struct flotilla_message *message, char *error, size_t error_size)
{
    return settle(message, OUTCOME_DONE, FLOTILLA_QUEUE_DEFAULT, NULL, error, error_size);
}

int flotilla_retry(const struct flotilla_message *message, int64_t delay_ms, const char *reason, char *error,
                   size_t error_size)
{
    return settle(message, OUTCOME_RETRY, delay_ms, reason, error, error_size);
}

int flotilla_release(const struct flotilla_message *message, char *error, size_t error_size)
{
    return settle(message, OUTCOME_RELEASE, FLOTILLA_QUEUE_DEFAULT, NULL, error, error_size);
}

int flotilla_put_back(const struct flotilla_message *message, char *error, size_t error_size)
{
    return settle(message, OUTCOME_UNSENT, FLOTILLA_QUEUE_DEFAULT, NULL, error, error_size);
}

int flotilla_reject(const struct flotilla_message *message, const char *reason, char *error,
                    size_t error_size)
{
    return settle(message, OUTCOME_DEAD, FLOTILLA_QUEUE_DEFAULT, reason, error, error_size);
}

int flotilla_extend(const struct flotilla_message *message, int64_t lease_ms, char *error, size_t error_size)
{
    return settle(message, OUTCOME_EXTEND, lease_ms, NULL, error, error_size);
}

int flotilla_receiver_flush(struct flotilla_receiver *receiver, int timeout_ms, char *error,
                            size_t error_size)
{
    struct error cause;
    int rc = client_check_may_block(receiver->client, error, error_size);

    if (rc != 0)
        return rc;
    rc = lease_buffer_flush(receiver->leases, timeout_ms, &cause);
    return client_report(rc, &cause, error, error_size);
}
