/* Implements the public sender, with requests and replies, on top of the send buffer and the core sender. */
#include "client/api/client.h"
#include "client/core/queues/message.h"
#include "client/core/queues/send_buffer.h"
#include "proto/util/memory.h"

struct flotilla_sender {
    struct flotilla_client *client;
    struct client_settings settings;
    flotilla_confirmation_cb cb;
    void *data;
    struct send_buffer *buffer;
    struct core_sender *core; /* Used only on the background thread. */
    struct driver_source source;
};

/* ---- life cycle ---- */

static void wake(void *data)
{
    struct flotilla_sender *sender = data;

    driver_wake(sender->client->driver, &sender->source);
}

static void on_woken(void *data)
{
    core_sender_wake(((struct flotilla_sender *)data)->core);
}

static void start(struct core *core, void *data)
{
    struct flotilla_sender *sender = data;

    sender->core = core_sender_create(core, &sender->settings, sender->buffer);
}

static void stop(struct core *core, void *data)
{
    struct flotilla_sender *sender = data;

    (void)core;
    core_sender_destroy(sender->core);
    driver_cancel_wake(sender->client->driver, &sender->source);
}

int flotilla_sender_create(struct flotilla_sender **out, struct flotilla_client *client,
                           const struct flotilla_options *options, flotilla_confirmation_cb cb, void *data,
                           char *error, size_t error_size)
{
    int rc = client_check_may_block(client, error, error_size);

    *out = NULL;
    if (rc != 0)
        return rc;
    struct flotilla_sender *sender = memory_zalloc(sizeof(*sender));
    sender->client = client;
    sender->settings = client->settings;
    if (options != NULL)
        client_settings_from(&sender->settings, options);
    sender->cb = cb;
    sender->data = data;
    sender->source = (struct driver_source){.run = on_woken, .data = sender};
    sender->buffer =
        send_buffer_create(&sender->settings, &(struct queue_hooks){sender, wake, client_hook_now_ns});
    driver_call(client->driver, start, sender);
    *out = sender;
    return client_error(error, error_size, 0, "%s", "");
}

void flotilla_sender_destroy(struct flotilla_sender *sender)
{
    if (sender == NULL || client_check_process(sender->client, NULL, 0) != 0)
        return;
    driver_call(sender->client->driver, stop, sender);
    send_buffer_destroy(sender->buffer);
    free(sender);
}

/* ---- sending ---- */

/* A message for a queue is always mandatory, so that a missing queue is an error. */
static struct send_message address(const char *exchange, const char *routing_key,
                                   const struct flotilla_outgoing *content)
{
    bool is_for_queue = exchange == NULL || exchange[0] == '\0';

    return (struct send_message){
        .exchange = is_for_queue ? "" : exchange,
        .routing_key = routing_key != NULL ? routing_key : "",
        .content = content,
        .timestamp_ms = client_wall_clock_ms(),
        .is_mandatory = is_for_queue,
    };
}

static int submit(struct flotilla_sender *sender, struct send_message message, char *error, size_t error_size)
{
    const char *reason;
    struct flotilla_outgoing content;
    int rc = client_check_may_block(sender->client, error, error_size);

    if (rc == 0)
        rc = client_copy_struct(&content, sizeof(content), message.content, error, error_size);
    if (rc != 0)
        return rc;
    message.content = &content;
    message.is_mandatory |= content.mandatory != FLOTILLA_ALLOW_UNROUTABLE && message.exchange[0] != '\0';
    rc = send_buffer_add(sender->buffer, &message, sender->settings.block_ms, &reason);
    if (rc != 0)
        return client_error(error, error_size, rc, "%s", reason);
    if (error != NULL && error_size > 0)
        error[0] = '\0';
    return 0;
}

static void on_confirmed(void *data, const struct flotilla_confirmation *confirmation)
{
    client_waiter_done(data, confirmation->status, confirmation->message);
}

static int submit_and_wait(struct flotilla_sender *sender, struct send_message message, char *error,
                           size_t error_size)
{
    struct client_waiter waiter;

    client_waiter_init(&waiter);
    message.confirmed = on_confirmed;
    message.data = &waiter;
    int rc = submit(sender, message, error, error_size);
    if (rc == 0)
        rc = client_waiter_wait(&waiter, error, error_size);
    client_waiter_close(&waiter);
    return rc;
}

int flotilla_publish(struct flotilla_sender *sender, const char *exchange, const char *routing_key,
                     const struct flotilla_outgoing *message, char *error, size_t error_size)
{
    return submit_and_wait(sender, address(exchange, routing_key, message), error, error_size);
}

int flotilla_send(struct flotilla_sender *sender, const char *queue, const struct flotilla_outgoing *message,
                  char *error, size_t error_size)
{
    return flotilla_publish(sender, NULL, queue, message, error, error_size);
}

static void report_confirmation(void *data, const struct flotilla_confirmation *confirmation)
{
    const struct flotilla_sender *sender = data;
    struct flotilla_confirmation report = *confirmation;

    report.status = client_public_error(report.status);
    sender->cb(sender->data, &report);
}

int flotilla_publish_async(struct flotilla_sender *sender, const char *exchange, const char *routing_key,
                           const struct flotilla_outgoing *message, void *opaque, char *error,
                           size_t error_size)
{
    struct send_message m = address(exchange, routing_key, message);

    m.confirmed = sender->cb != NULL ? report_confirmation : NULL;
    m.data = sender;
    m.opaque = opaque;
    return submit(sender, m, error, error_size);
}

int flotilla_send_async(struct flotilla_sender *sender, const char *queue,
                        const struct flotilla_outgoing *message, void *opaque, char *error, size_t error_size)
{
    return flotilla_publish_async(sender, NULL, queue, message, opaque, error, error_size);
}

int flotilla_sender_flush(struct flotilla_sender *sender, int timeout_ms, char *error, size_t error_size)
{
    struct error cause;
    int rc = client_check_may_block(sender->client, error, error_size);

    if (rc != 0)
        return rc;
    rc = send_buffer_flush(sender->buffer, timeout_ms, &cause);
    return client_report(rc, &cause, error, error_size);
}

/* ---- request-reply ---- */

struct reply_report {
    flotilla_reply_cb cb;
    void *data;
};

static void report_reply(void *data, int status, const char *message, const struct flotilla_message *reply)
{
    struct reply_report *report = data;

    report->cb(report->data, client_public_error(status), message, reply);
    free(report);
}

int flotilla_request_async(struct flotilla_sender *sender, const char *exchange, const char *routing_key,
                           const struct flotilla_outgoing *request, int timeout_ms, flotilla_reply_cb cb,
                           void *data, char *error, size_t error_size)
{
    struct send_message m = address(exchange, routing_key, request);

    if (cb == NULL)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "a request needs a callback");
    struct reply_report *report = memory_alloc(sizeof(*report));
    *report = (struct reply_report){cb, data};
    m.is_mandatory = true;
    m.replied = report_reply;
    m.reply_timeout_ns = client_timeout_ns(timeout_ms);
    m.data = report;
    int rc = submit(sender, m, error, error_size);
    if (rc != 0)
        free(report);
    return rc;
}

struct reply_wait {
    struct client_waiter waiter;
    struct flotilla_message *reply;
};

static void on_replied(void *data, int status, const char *error, const struct flotilla_message *reply)
{
    struct reply_wait *wait = data;

    if (status == 0) {
        wait->reply = client_result_create(sizeof(*reply) + message_data_size(reply));
        if (wait->reply == NULL) {
            client_waiter_done(&wait->waiter, ERR_OUT_OF_MEMORY, "no memory for the reply");
            return;
        }
        *wait->reply = *reply;
        message_relocate(wait->reply, wait->reply + 1);
    }
    client_waiter_done(&wait->waiter, status, error);
}

int flotilla_request(struct flotilla_sender *sender, const char *exchange, const char *routing_key,
                     const struct flotilla_outgoing *request, int timeout_ms,
                     const struct flotilla_message **reply, char *error, size_t error_size)
{
    struct reply_wait wait = {.reply = NULL};

    client_waiter_init(&wait.waiter);
    int rc = flotilla_request_async(sender, exchange, routing_key, request, timeout_ms, on_replied, &wait,
                                    error, error_size);
    if (rc == 0)
        rc = client_waiter_wait(&wait.waiter, error, error_size);
    client_waiter_close(&wait.waiter);
    *reply = wait.reply;
    return rc;
}

int flotilla_reply(struct flotilla_sender *sender, const struct flotilla_message *request,
                   const struct flotilla_outgoing *reply, char *error, size_t error_size)
{
    const struct flotilla_header *to = flotilla_message_header(request, HEADER_REPLY_TO);
    char destination[QUEUE_NAME_MAX + 1] = "";

    if (to == NULL || to->value_size == 0 || to->value_size > QUEUE_NAME_MAX)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the message is not a request: it has no valid reply-to header");
    memcpy(destination, to->value, to->value_size);
    struct send_message m = address(NULL, destination, reply);
    m.is_mandatory = false;
    m.correlation = flotilla_message_header(request, HEADER_CORRELATION_ID);
    return submit_and_wait(sender, m, error, error_size);
}
