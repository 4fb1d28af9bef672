/* The connection_protocol callbacks of STOMP: the execution of frames, errors, and the end of a connection.
 */
#include "node/frontend/stomp/stomp_connection.h"
#include "node/frontend/common/error_message.h"
#include "node/frontend/stomp/stomp_frontend.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "proto/util/utf8.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    /* Shorter than the limit before a login, which would close the connection without an error. */
    HANDSHAKE_TIMEOUT_MS = PRELOGIN_TIMEOUT_MS - 500,
    REFERENCE_MIN_BYTES = 16 * 1024, /* A smaller body is copied, and does not keep its batch in memory. */
    ERROR_SIZE = 640,
};

/* ---- output ---- */

void stomp_begin_frame(struct stomp_connection *c, const char *command)
{
    struct bytes *out = &c->frontend->output;
    bytes_clear(out);
    bytes_append(out, command, strlen(command));
    bytes_put_u8(out, '\n');
}

void stomp_put(struct stomp_connection *c, const char *name, const char *value)
{
    if (value != NULL)
        (void)stomp_put_header(&c->frontend->output, c->version, name, strlen(name), value, strlen(value));
}

void stomp_end_frame(struct stomp_connection *c, struct slice body)
{
    struct bytes *head = &c->frontend->output;
    if (!connection_is_open(&c->base))
        return;
    bytes_put_u8(head, '\n');
    memcpy(connection_reserve_output(&c->base, head->size), head->data, head->size);
    if (body.owner != NULL && body.size >= REFERENCE_MIN_BYTES)
        connection_queue_output(&c->base, slice_ref(body));
    else if (body.size > 0)
        memcpy(connection_reserve_output(&c->base, body.size), body.data, body.size);
    memcpy(connection_reserve_output(&c->base, 2), "\0\n", 2);
    connection_flush_later(&c->base);
}

/* ---- errors ---- */

void stomp_set_wait(struct stomp_connection *c, enum stomp_wait wait, bool is_waiting)
{
    c->waits = is_waiting ? c->waits | wait : c->waits & ~(unsigned)wait;
    if (c->waits != 0)
        connection_hold(&c->base);
    else
        connection_release(&c->base);
}

static void stop_deliveries(struct stomp_connection *c)
{
    stomp_set_wait(c, STOMP_WAIT_CLOSE, true);
    stomp_update_flow(&c->base);
}

static void release_destinations(struct stomp_connection *c)
{
    stomp_transactions_close(c);
    stomp_subscriptions_close(c, NULL);
    if (c->destinations != NULL)
        destinations_close(c->destinations);
    c->destinations = NULL;
}

/* The connection lingers after an error, but its client may connect again immediately. */
static void on_failed(struct env_task *task)
{
    release_destinations(container_of(task, struct stomp_connection, release));
}

static void send_error_frame(struct stomp_connection *c, const char *receipt, const char *message)
{
    char line[ERROR_SIZE];
    snprintf(line, sizeof line, "%s", message);
    line[utf8_span(line, strcspn(line, "\n"))] = '\0'; /* It may quote the client. */
    const char *text = error_message_or_text(ERR_UNKNOWN, line);

    stomp_begin_frame(c, "ERROR");
    stomp_put(c, "message", text);
    stomp_put(c, "receipt-id", receipt);
    stomp_put(c, "version", c->base.state == CONNECTION_NEW ? "1.0,1.1,1.2" : NULL);
    stomp_put(c, "content-type", "text/plain");
    stomp_end_frame(c, (struct slice){NULL, (unsigned char *)(uintptr_t)text, strlen(text)});

    stop_deliveries(c);
    env_defer(c->base.server->env, &c->release, on_failed);
}

void stomp_fail(struct stomp_connection *c, const char *receipt, const char *message)
{
    char quoted[ERROR_SIZE];
    if (!connection_is_open(&c->base))
        return;
    c->frontend->errors++;
    LOG_REJECTION(&c->base, "closed a STOMP connection because of an error", "peer=%s detail=%s",
                  c->base.session.peer, logger_quote(quoted, sizeof quoted, message));
    send_error_frame(c, receipt, message);
    connection_finish(&c->base);
}

bool stomp_reject(struct stomp_connection *c, const char *format, ...)
{
    char text[ERROR_SIZE];
    va_list arguments;
    if (!list_empty(&c->receipts)) { /* The handler rejects the frame again afterwards. */
        stomp_await_earlier(c, c->stage);
        return false;
    }
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    stomp_fail(c, stomp_header(&c->frontend->frame, "receipt"), text);
    return false;
}

static void send_error(struct connection *base, int error, const char *message)
{
    send_error_frame(stomp_connection_of(base), NULL, error_message_or_text(error, message));
}

/* ---- the end of a connection ---- */

/* The receipt tells the client that it can connect again, and finds its subscriptions and its id free. */
static bool handle_disconnect(struct stomp_connection *c, const struct stomp_frame *f)
{
    if (c->stage == 0) {
        stop_deliveries(c);
        stomp_await_earlier(c, 1);
    } else if (c->stage == 1) {
        stomp_transactions_close(c);
        stomp_subscriptions_close(c, stomp_await_earlier(c, 2));
    } else {
        release_destinations(c);
        if (stomp_header(f, "receipt") != NULL)
            stomp_queue_receipt(c, stomp_header(f, "receipt"));
        stomp_send_receipts(c);
        connection_finish(&c->base);
    }
    return false;
}

static void end_streams(struct connection *base, int error)
{
    struct stomp_connection *c = stomp_connection_of(base);
    (void)error;
    if (base->state != CONNECTION_OPEN)
        return;
    stop_deliveries(c);
    if (c->stored < c->sent || !list_empty(&c->unflushed))
        stomp_queue_receipt(c, NULL);
}

static void detach(struct connection *base)
{
    struct stomp_connection *c = stomp_connection_of(base);
    env_timer_stop(base->server->env, &c->send_timer);
    env_timer_stop(base->server->env, &c->receive_timer);
    env_task_stop(base->server->env, &c->release);
    release_destinations(c);
    if (c->publisher != NULL)
        publisher_destroy(c->publisher);
    stomp_receipts_close(c);
    stomp_aliases_close(c);
    if (c->suspended != NULL && c->suspended->cancel != NULL)
        c->suspended->cancel(c->suspended);
    else if (c->suspended != NULL)
        request_finish(c->suspended);
    c->suspended = NULL;
}

/* ---- frames ---- */

const char *stomp_first_header(const struct stomp_frame *f, const char *const *names)
{
    const char *value = NULL;
    while (value == NULL && *names != NULL)
        value = stomp_header(f, *names++);
    return value;
}

static const struct {
    const char *command;
    stomp_handler *handler;
} handlers[] = {
    {"SEND", stomp_handle_send},           {"ACK", stomp_handle_settlement},
    {"NACK", stomp_handle_settlement},     {"BEGIN", stomp_handle_begin},
    {"COMMIT", stomp_handle_commit},       {"ABORT", stomp_handle_abort},
    {"SUBSCRIBE", stomp_handle_subscribe}, {"UNSUBSCRIBE", stomp_handle_unsubscribe},
    {"DISCONNECT", handle_disconnect},
};

const char *stomp_command_name(size_t index)
{
    return index < sizeof handlers / sizeof handlers[0] ? handlers[index].command : NULL;
}

static bool dispatch(struct stomp_connection *c, const struct stomp_frame *f)
{

    if (f->command[0] == '\0')
        return true;
    if (c->base.state == CONNECTION_NEW)
        return strcmp(f->command, "CONNECT") == 0 || strcmp(f->command, "STOMP") == 0
                   ? stomp_handle_connect(c, f)
                   : stomp_reject(c, "the first frame must be CONNECT or STOMP");
    for (size_t i = 0; i < sizeof handlers / sizeof handlers[0]; i++)
        if (strcmp(f->command, handlers[i].command) == 0)
            return handlers[i].handler(c, f);
    return stomp_reject(c, "'%.40s' is not a command of a connected STOMP client", f->command);
}

static void execute(struct stomp_connection *c, int status, const char *message)
{
    struct stomp_frame *f = &c->frontend->frame;
    const char *fault = stomp_frame_parse(f, c->frame_data, c->frame_size, c->version);
    c->is_waiting = false;
    if (status != 0) {
        stomp_fail(c, stomp_header(f, "receipt"), error_message_or_text(status, message));
    } else if (fault != NULL) {
        c->base.server->counters.protocol_errors += list_empty(&c->receipts);
        stomp_reject(c, "%s", fault);
    } else if (dispatch(c, f) && stomp_header(f, "receipt") != NULL) {
        stomp_queue_receipt(c, stomp_header(f, "receipt"));
    }
    if (!c->is_waiting && c->suspended != NULL) {
        struct request *r = c->suspended;
        c->suspended = NULL;
        stomp_set_wait(c, STOMP_WAIT_FRAME, false);
        request_finish(r);
    }
}

bool stomp_suspend(struct stomp_connection *c, unsigned stage)
{
    c->stage = stage;
    c->is_waiting = true;
    if (c->suspended == NULL) {
        struct slice frame = frame_reader_take(&c->base.input, c->frame_data, c->frame_size);
        c->frame_data = frame.data;
        c->suspended = request_create(&c->base, &c->suspended_list, frame, frame.size);
        stomp_set_wait(c, STOMP_WAIT_FRAME, true);
    }
    return false;
}

void stomp_resume(struct stomp_connection *c, int status, const char *message)
{
    if (!connection_is_open(&c->base))
        return;
    execute(c, status, message);
    stomp_send_receipts(c);
}

struct destination_req *stomp_destination_req(struct stomp_connection *c)
{
    c->req.data = c;
    return &c->req;
}

void stomp_on_destination(struct destination_req *req, int status)
{
    stomp_resume(req->data, status, error_describe(req->error));
}

static int next_frame(struct connection *base)
{
    struct stomp_connection *c = stomp_connection_of(base);
    c->has_input = true; /* This function runs after every read, so a part of a frame counts too. */
    const unsigned char *next = frame_reader_peek(&base->input);
    if (next != NULL && next[0] == 'S' && next[1] == 'E' && connection_awaits_quota(base))
        return 0;
    int rv = frame_reader_next(&base->input, &c->frame_data, &c->frame_size);
    if (rv == 1) {
        c->stage = 0;
        stomp_resume(c, 0, NULL);
    }
    return rv;
}

/* ---- the start of a connection ---- */

static ssize_t find_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                        size_t scanned)
{
    (void)reader;
    return stomp_frame_size(data, available, scanned);
}

static const char *detect_foreign(const void *first)
{
    if (memcmp(first, "CONNECT", 7) == 0) /* This is also a method of HTTP. */
        return memcmp(first, "CONNECT {", 8) == 0 ? "NATS" : NULL;
    if (memcmp(first, "STOMP", 5) == 0)
        return NULL;
    return memcmp(first, "AMQP", 4) == 0 ? "AMQP" : frame_sniff_foreign_to_kafka(first);
}

static void on_handshake_timeout(struct env_timer *timer)
{
    stomp_fail(stomp_connection_of(container_of(timer, struct connection, timer)), NULL,
               "the connection was not established in time; try again or connect to another node");
}

static void open(struct connection *base)
{
    struct stomp_connection *c = stomp_connection_of(base);
    struct server *s = base->server;
    base->state = CONNECTION_NEW;
    c->frontend = server_connection_state(s, &stomp_protocol);
    list_init(&c->suspended_list);
    list_init(&c->aliases);
    list_init(&c->receipts);
    list_init(&c->transactions);
    list_init(&c->subscriptions);
    list_init(&c->unflushed);
    frame_reader_init(&base->input, &s->pool, find_end, STOMP_FRAME_MAX);
    env_timer_start(s->env, &base->timer, HANDSHAKE_TIMEOUT_MS * NS_PER_MS, on_handshake_timeout);
}

static void *start(struct server *s)
{
    struct stomp_frontend *f = memory_zalloc(sizeof *f);
    metrics_add_counter(s->metrics, &f->metrics[0], "flotilla_stomp_publishes_total",
                        "Messages that STOMP clients sent.", "", &f->publishes);
    metrics_add_counter(s->metrics, &f->metrics[1], "flotilla_stomp_deliveries_total",
                        "Messages delivered to STOMP clients.", "", &f->deliveries);
    metrics_add_counter(s->metrics, &f->metrics[2], "flotilla_stomp_errors_total",
                        "STOMP connections that the node closed because of an error.", "", &f->errors);
    return f;
}

static void stop(struct server *s, void *state)
{
    struct stomp_frontend *f = state;
    (void)s;
    for (unsigned i = 0; i < STOMP_METRICS; i++)
        metrics_remove(&f->metrics[i]);
    stomp_frame_close(&f->frame);
    bytes_close(&f->output);
    bytes_close(&f->headers);
    free(f);
}

const struct connection_protocol stomp_protocol = {
    .name = "STOMP",
    .size = sizeof(struct stomp_connection),
    .has_handshake = true,
    .needs_routing = true,
    .unrequested_bytes = DELIVERY_PAUSE_BYTES + STOMP_FRAME_MAX,
    .start = start,
    .stop = stop,
    .open = open,
    .next_frame = next_frame,
    .foreign = detect_foreign,
    .send_error = send_error,
    .send_login_result = stomp_login_result,
    .output_ready = stomp_update_flow,
    .end_streams = end_streams,
    .end_waits = stomp_update_flow,
    .detach = detach,
};
