/* The connection_protocol callbacks of AMQP 1.0: Proton's input and output, memory, and heartbeats. */
#include "node/frontend/amqp1/connection.h"
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/frontend/common/error_message.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "proto/util/utf8.h"
#include <proton/logger.h>
#include <stdarg.h>
#include <stdio.h>

enum {
    SLOTS_PER_CHARGE = 16, /* A connection gets the first ones regardless of its user's share. */
    HEARTBEAT_MIN_MS = 50,
    /* Proton keeps its input and its output in several buffers, which grow by doubling. */
    BUFFER_FACTOR = 4,
    SMALL_BUFFER_BYTES = 3 * AMQP1_CHUNK_BYTES,
};

/* ---- errors ---- */

const char *amqp1_condition_of(int status)
{
    switch (status) {
    case ERR_UNKNOWN_QUEUE:
    case ERR_UNKNOWN_EXCHANGE:
    case ERR_UNKNOWN_VHOST:
    case ERR_UNKNOWN_TOPIC:
    case ERR_NO_ROUTE:
        return "amqp:not-found";
    case ERR_QUEUE_DENIED:
    case ERR_EXCHANGE_DENIED:
    case ERR_TOPIC_DENIED:
    case ERR_CLUSTER_DENIED:
    case ERR_RESERVED_NAME:
        return "amqp:unauthorized-access";
    case ERR_QUEUE_LOCKED:
    case ERR_EXCLUSIVE_CONSUMER:
    case ERR_IN_USE:
        return "amqp:resource-locked";
    case ERR_OVERLOADED:
    case ERR_NO_SPACE:
    case ERR_READ_ONLY:
    case ERR_QUEUE_FULL:
    case ERR_STORAGE_QUOTA_EXCEEDED:
    case ERR_LIMIT_REACHED:
        return "amqp:resource-limit-exceeded";
    case ERR_TOO_LARGE:
        return "amqp:link:message-size-exceeded";
    case ERR_PROTOCOL:
        return "amqp:decode-error";
    case ERR_CLUSTER_MISMATCH:
        return "amqp:precondition-failed";
    case ERR_INVALID_SELECTOR:
        return "amqp:invalid-field";
    case ERR_UNSUPPORTED:
        return "amqp:not-implemented";
    case ERR_SHUTTING_DOWN:
    case ERR_NOT_PRIMARY:
    case ERR_CLOSED:
        return "amqp:connection:forced";
    default:
        return error_class_of(status) == ERROR_BAD_ARGUMENT ? "amqp:precondition-failed"
                                                            : "amqp:internal-error";
    }
}

/* The description becomes ASCII, because a client's name or a truncation could make it invalid UTF-8. An
 * empty one is replaced by the name. */
void amqp1_set_condition(pn_condition_t *condition, const char *name, const char *description)
{
    char text[400]; /* The frame must fit the least max-frame-size. */
    snprintf(text, sizeof(text), "%s", description[0] != '\0' ? description : name);
    utf8_repair(text);
    pn_condition_set_name(condition, name);
    pn_condition_set_description(condition, text);
}

void amqp1_put_symbols(pn_data_t *data, const char *const *symbols, size_t count)
{
    pn_data_clear(data);
    pn_data_put_array(data, false, PN_SYMBOL);
    pn_data_enter(data);
    for (size_t i = 0; i < count; i++)
        pn_data_put_symbol(data, pn_bytes(strlen(symbols[i]), symbols[i]));
    pn_data_exit(data);
}

static void send_close(struct amqp1_connection *c, const char *condition, const char *text)
{
    pn_connection_t *pn = c->driver.connection;
    if (pn == NULL)
        return;
    if (pn_connection_state(pn) & PN_LOCAL_UNINIT) {
        /* This makes Qpid JMS wait for the error, instead of reporting a connection that is open. */
        pn_data_fill(pn_connection_properties(pn), "{so}", "amqp:connection-establishment-failed", true);
        pn_connection_open(pn);
    }
    amqp1_set_condition(pn_connection_condition(pn), condition, text);
    pn_connection_close(pn);
    amqp1_write(c);
}

void amqp1_fail(struct amqp1_connection *c, const char *condition, const char *format, ...)
{
    char text[512], quoted[512];
    va_list arguments;
    if (!connection_is_open(&c->base))
        return;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (strcmp(condition, "amqp:connection:forced") != 0) {
        c->frontend->errors[AMQP1_SCOPE_CONNECTION]++;
        LOG_REJECTION(&c->base, "closed an AMQP 1.0 connection because of an error",
                      "peer=%s condition=%s detail=%s", c->base.session.peer, condition,
                      logger_quote(quoted, sizeof(quoted), text));
    }
    send_close(c, condition, text);
    connection_finish(&c->base);
    amqp1_update_flow(c);
}

static void send_error(struct connection *base, int error, const char *message)
{
    struct amqp1_connection *c = amqp1_connection_of(base);
    bool is_framing = error == ERR_PROTOCOL || error == ERR_TOO_LARGE;
    c->frontend->errors[AMQP1_SCOPE_CONNECTION] += is_framing;
    send_close(c, is_framing ? "amqp:connection:framing-error" : amqp1_condition_of(error),
               error_message_or_text(error, message));
    amqp1_wake(c); /* Pauses the deliveries once the caller has ended the connection. */
}

/* ---- memory and back-pressure ---- */

bool amqp1_charge(struct amqp1_connection *c, size_t bytes)
{
    struct fair_hold more = {0};
    if (!session_take(&c->base.session, POOL_CLIENT_STATE_BYTES, bytes, &more))
        return false;
    fair_hold_set(&more, bytes + c->memory.amount);
    fair_hold_close(&c->memory);
    c->memory = more;
    return true;
}

bool amqp1_charge_endpoint(struct amqp1_connection *c, size_t bytes)
{
    bool is_most = c->session_count + c->link_count == c->most_endpoints;
    c->most_endpoints += is_most;
    return amqp1_charge(c, bytes + (is_most ? AMQP1_RESIDUE_BYTES : 0));
}

void amqp1_refund(struct amqp1_connection *c, size_t bytes)
{
    fair_hold_set(&c->memory, c->memory.amount - bytes);
}

static void set_slots(struct amqp1_connection *c, unsigned slots, size_t slot_bytes)
{
    fair_hold_set(&c->memory, c->memory.amount - c->slots * c->slot_bytes + slots * slot_bytes);
    c->slots = slots;
    c->slot_bytes = slot_bytes;
}

/* Any slot may get the largest chunk, so chunks stay small if the user cannot pay that for all slots. */
size_t amqp1_count_delivery(struct amqp1_connection *c, size_t size)
{
    size_t chunk = c->slot_bytes - AMQP1_DELIVERY_BYTES;
    if (++c->deliveries > c->slots)
        set_slots(c, c->deliveries, c->slot_bytes);
    while (chunk < size && chunk < AMQP1_CHUNK_BYTES && c->slots * chunk <= fair_hold_room(&c->memory) / 2) {
        chunk *= 2;
        set_slots(c, c->slots, AMQP1_DELIVERY_BYTES + chunk);
    }
    return chunk;
}

/* Charges the growth of Proton's buffers. Ordinary traffic always passes. Returns false if it has failed the
 * connection. */
static bool charge_buffers(struct amqp1_connection *c, size_t *largest, size_t size)
{
    if (size <= *largest)
        return true;
    size_t bytes = BUFFER_FACTOR * (size - *largest);
    *largest = size;
    if (size <= SMALL_BUFFER_BYTES) {
        fair_hold_set(&c->memory, c->memory.amount + bytes);
    } else if (!amqp1_charge(c, bytes)) {
        amqp1_fail(c, "amqp:resource-limit-exceeded", "%s",
                   session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
        return false;
    }
    return true;
}

/* Half of the user's remaining share stays for endpoints, which cannot wait. */
bool amqp1_has_free_slot(struct amqp1_connection *c)
{
    if (c->deliveries < c->slots)
        return true;
    if (!limit_admits(c->base.server->env, LIMIT_AMQP1_DELIVERIES, c->slots + 1) ||
        (c->slots >= SLOTS_PER_CHARGE && fair_hold_room(&c->memory) < c->memory.amount))
        return false;
    set_slots(c, c->slots + SLOTS_PER_CHARGE, c->slot_bytes);
    return true;
}

static void count_buffered(struct amqp1_link *l, size_t before, size_t after)
{
    struct amqp1_connection *c = l->connection;
    if (l->kind == AMQP1_OUTGOING) /* It counts as output. */
        return;
    c->buffered_bytes += after - before;
    c->base.server->requests_bytes += after - before;
    fair_hold_set(&c->base.request_hold, c->buffered_bytes);
}

void amqp1_buffer(struct amqp1_link *l, const void *data, size_t size)
{
    size_t before = l->buffer.capacity;
    bytes_append(&l->buffer, data, size);
    count_buffered(l, before, l->buffer.capacity);
}

void amqp1_unbuffer(struct amqp1_link *l)
{
    count_buffered(l, l->buffer.capacity, 0);
    bytes_close(&l->buffer);
    bytes_init(&l->buffer);
}

void amqp1_hold_input(struct amqp1_connection *c, bool *is_held, bool holds)
{
    if (*is_held == holds)
        return;
    *is_held = holds;
    if (holds && c->holds++ == 0)
        connection_hold(&c->base);
    else if (!holds && --c->holds == 0)
        connection_release(&c->base);
}

void amqp1_update_flow(struct amqp1_connection *c)
{
    const struct connection *base = &c->base;
    bool is_running = c->phase == AMQP1_RUNNING && connection_is_open(base) && !connection_is_leaving(base);
    if (c->unwritten_bytes != base->withheld_bytes && base->state != CONNECTION_CLOSED)
        connection_withhold_output(&c->base, c->unwritten_bytes);
    bool has_slot = is_running && amqp1_has_free_slot(c);
    bool paused = !connection_admits_deliveries(&c->base, c->unwritten_bytes) || !has_slot;
    /* Without pending messages, only further input can free a slot. */
    amqp1_hold_input(c, &c->is_throttled, is_running && !has_slot && c->pending_messages >= SLOTS_PER_CHARGE);
    if (paused == c->deliveries_paused)
        return;
    c->deliveries_paused = paused;
    LIST_FOR_EACH (node, &c->links)
        amqp1_outgoing_update(LIST_ITEM(node, struct amqp1_link, node));
}

static void update_flow(struct connection *base)
{
    amqp1_update_flow(amqp1_connection_of(base));
}

/* ---- output ---- */

void amqp1_send_bytes(struct amqp1_connection *c, const void *data, size_t size)
{
    if (!connection_is_open(&c->base))
        return;
    memcpy(connection_reserve_output(&c->base, size), data, size);
    connection_flush_later(&c->base);
}

void amqp1_write(struct amqp1_connection *c)
{
    size_t written = 0;
    c->settled_messages = 0;
    c->unflushed_bytes = 0;
    for (pn_bytes_t out; (out = pn_connection_driver_write_buffer(&c->driver)).size > 0;) {
        amqp1_send_bytes(c, out.start, out.size);
        pn_connection_driver_write_done(&c->driver, out.size);
        written += out.size;
    }
    if (written > c->largest_output && (pn_connection_state(c->driver.connection) & PN_LOCAL_CLOSED) == 0)
        (void)charge_buffers(c, &c->largest_output, written);
}

static void on_task(struct env_task *task)
{
    struct amqp1_connection *c = container_of(task, struct amqp1_connection, task);
    if (c->driver.connection != NULL && connection_is_open(&c->base)) {
        amqp1_links_advance(c);
        amqp1_sessions_advance(c);
        amqp1_outgoing_write(c);
        amqp1_next_event(c, PN_EVENT_NONE); /* Events keep their objects alive. */
    }
    amqp1_update_flow(c);
}

void amqp1_wake(struct amqp1_connection *c)
{
    if (c->base.state != CONNECTION_CLOSED)
        env_defer(c->base.server->env, &c->task, on_task);
}

static void on_heartbeat(struct env_timer *timer)
{
    static const unsigned char frame[AMQP1_HEADER_SIZE] = {0, 0, 0, AMQP1_HEADER_SIZE, 2};
    struct amqp1_connection *c = container_of(timer, struct amqp1_connection, heartbeat);
    struct env *env = c->base.server->env;
    if (!connection_is_open(&c->base) || connection_is_leaving(&c->base))
        return;
    if (c->base.paused)
        c->received_ms = env_now_ms(env);
    if (env_now_ms(env) - c->received_ms >= AMQP1_IDLE_TIMEOUT_MS) {
        amqp1_fail(c, "amqp:resource-limit-exceeded", "the client sent nothing for %d s (idle timeout)",
                   AMQP1_IDLE_TIMEOUT_MS / 1000);
        return;
    }
    if (c->base.unsent_bytes == 0)
        amqp1_send_bytes(c, frame, sizeof(frame));
    env_timer_start(env, timer, c->heartbeat_ms * NS_PER_MS, on_heartbeat);
}

void amqp1_start_heartbeats(struct amqp1_connection *c)
{
    uint32_t timeout_ms = pn_transport_get_remote_idle_timeout(c->driver.transport);
    if (timeout_ms == 0 || timeout_ms > AMQP1_IDLE_TIMEOUT_MS / 2)
        timeout_ms = AMQP1_IDLE_TIMEOUT_MS / 2;
    c->heartbeat_ms = timeout_ms / 2;
    if (c->heartbeat_ms < HEARTBEAT_MIN_MS)
        amqp1_fail(c, "amqp:not-allowed", "the idle timeout must be at least %d ms", 2 * HEARTBEAT_MIN_MS);
    else
        env_timer_start(c->base.server->env, &c->heartbeat, c->heartbeat_ms * NS_PER_MS, on_heartbeat);
}

/* ---- input ---- */

pn_event_t *amqp1_next_event(struct amqp1_connection *c, pn_event_type_t type)
{
    pn_event_t *event;
    while ((event = pn_connection_driver_next_event(&c->driver)) != NULL && pn_event_type(event) != type)
        continue;
    return event;
}

bool amqp1_feed(struct amqp1_connection *c, const void *frame, size_t size)
{
    pn_condition_t *error = pn_transport_condition(c->driver.transport);
    amqp1_next_event(c, PN_EVENT_NONE);
    amqp1_wake(c);
    if (!charge_buffers(c, &c->largest_input, size))
        return false;
    ssize_t taken = 0;
    for (size_t at = 0; at < size; at += (size_t)taken) {
        taken = pn_transport_push(c->driver.transport, (const char *)frame + at, size - at);
        if (taken <= 0 || pn_condition_is_set(error)) {
            const char *text = pn_condition_get_description(error);
            amqp1_fail(c, "amqp:connection:framing-error", "%s", text != NULL ? text : "a frame is invalid");
            return false;
        }
    }
    return true;
}

static ssize_t find_header_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                               size_t scanned)
{
    (void)reader;
    (void)data;
    (void)available;
    (void)scanned;
    return AMQP1_HEADER_SIZE;
}

static ssize_t find_frame_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                              size_t scanned)
{
    (void)reader;
    (void)scanned;
    if (available < 4)
        return 0;
    return load_be32(data) >= AMQP1_HEADER_SIZE ? (ssize_t)load_be32(data) : ERR_PROTOCOL;
}

void amqp1_await_header(struct amqp1_connection *c)
{
    c->phase = AMQP1_AWAITS_HEADER;
    frame_reader_set_framing(&c->base.input, find_header_end);
}

static void discard_log(intptr_t context, pn_log_subsystem_t subsystem, pn_log_level_t level,
                        const char *text)
{
    (void)context;
    (void)subsystem;
    (void)level;
    (void)text;
}

static void start_proton(struct amqp1_connection *c)
{
    /* The transport is not marked as a server, because that would only add Proton's own SASL and TLS. */
    int rv = pn_connection_driver_init(&c->driver, NULL, NULL);
    ASSERT(rv == 0);
    pn_transport_t *t = c->driver.transport;
    pn_logger_reset_mask(pn_transport_logger(t), PN_SUBSYSTEM_ALL, PN_LEVEL_ALL);
    pn_logger_set_log_sink(pn_transport_logger(t), discard_log, 0);
    pn_transport_set_max_frame(t, AMQP1_FRAME_MAX);
    pn_transport_set_channel_max(t, AMQP1_SESSIONS_MAX - 1);
    pn_transport_set_idle_timeout(t, AMQP1_IDLE_TIMEOUT_MS);
    pn_connection_set_container(c->driver.connection, "flotilla");
    c->phase = AMQP1_AWAITS_OPEN;
    amqp1_feed(c, AMQP1_HEADER, AMQP1_HEADER_SIZE);
}

static void handle_header(struct amqp1_connection *c, const void *header)
{
    frame_reader_set_framing(&c->base.input, find_frame_end);
    if (memcmp(header, AMQP1_HEADER, AMQP1_HEADER_SIZE) != 0) {
        amqp1_send_bytes(c, AMQP1_HEADER, AMQP1_HEADER_SIZE);
        amqp1_fail(c, "amqp:connection:framing-error", "the header of AMQP 1.0 must follow the login");
    } else if (login_admit(&c->base.login) != 0) {
        amqp1_send_bytes(c, AMQP1_SASL_HEADER, AMQP1_HEADER_SIZE);
        amqp1_fail(c, "amqp:unauthorized-access", "the client must log in with SASL");
    } else {
        start_proton(c);
    }
}

/* Returns true if the next frame is a transfer, or does not have the usual form that shows otherwise. */
static bool may_publish_next(struct amqp1_connection *c)
{
    const unsigned char *frame = frame_reader_peek(&c->base.input);
    if (frame == NULL || c->phase != AMQP1_RUNNING || load_be32(frame) < AMQP1_HEADER_SIZE + 3)
        return false;
    return frame[4] != 2 || frame[9] != 0x53 || frame[10] == AMQP1_TRANSFER;
}

static int next_frame(struct connection *base)
{
    struct amqp1_connection *c = amqp1_connection_of(base);
    struct amqp1_frame frame;
    unsigned char *data;
    size_t size;
    c->received_ms = env_now_ms(base->server->env);
    if (may_publish_next(c) && connection_awaits_quota(base))
        return 0;
    int rv = frame_reader_next(&base->input, &data, &size);
    if (rv != 1)
        return rv;
    if (c->phase == AMQP1_AWAITS_HEADER)
        handle_header(c, data);
    else if (!amqp1_frame_decode(data, size, &frame))
        return ERR_PROTOCOL;
    else if (c->phase < AMQP1_AWAITS_HEADER)
        amqp1_sasl_frame(c, &frame);
    else if (frame.kind != AMQP1_EMPTY && c->phase != AMQP1_CLOSING)
        amqp1_handle_frame(c, &frame);
    return 1;
}

/* ---- the start and the end ---- */

static void end_streams(struct connection *base, int error)
{
    (void)error;
    if (connection_is_open(base) && amqp1_connection_of(base)->phase == AMQP1_RUNNING)
        amqp1_begin_close(amqp1_connection_of(base), false);
}

static void detach(struct connection *base)
{
    struct amqp1_connection *c = amqp1_connection_of(base);
    env_timer_stop(base->server->env, &c->heartbeat);
    env_task_stop(base->server->env, &c->task);
    if (c->opening != NULL)
        c->opening->cancel(c->opening);
    destination_req_stop(&c->req);
    amqp1_transactions_destroy(c);
    amqp1_links_destroy(c);
    amqp1_sessions_destroy(c);
    if (c->destinations != NULL)
        destinations_close(c->destinations);
    if (c->closing != NULL)
        request_finish(c->closing);
    if (c->driver.connection != NULL)
        pn_connection_driver_destroy(&c->driver);
    connection_withhold_output(base, 0);
    fair_hold_close(&c->memory);
    c->frontend->connections--;
}

static const char *detect_nothing(const void *first)
{
    (void)first;
    return NULL;
}

static bool adopt(void *state, struct connection *base, const void *header)
{
    struct amqp1_frontend *f = state;
    struct amqp1_connection *c = amqp1_connection_of(base);
    bool has_sasl = memcmp(header, AMQP1_SASL_HEADER, AMQP1_HEADER_SIZE) == 0;
    if (!has_sasl && memcmp(header, AMQP1_HEADER, AMQP1_HEADER_SIZE) != 0)
        return false;
    memset((char *)c + sizeof(*base), 0, sizeof(*c) - sizeof(*base));
    base->protocol = &amqp1_protocol;
    base->session.frontend = "amqp-1.0";
    c->frontend = f;
    c->slot_bytes = AMQP1_DELIVERY_BYTES + AMQP1_CHUNK_MIN_BYTES;
    list_init(&c->requests);
    list_init(&c->sessions);
    list_init(&c->links);
    list_init(&c->transactions);
    list_init(&c->woken_links);
    list_init(&c->busy_links);
    f->connections++;
    connection_set_max_frame_size(base, AMQP1_FRAME_MAX);
    frame_reader_set_framing(&base->input, find_frame_end);
    if (has_sasl)
        amqp1_sasl_start(c);
    else
        handle_header(c, header);
    return true;
}

const struct connection_protocol amqp1_protocol = {
    .name = "AMQP 1.0",
    .size = sizeof(struct amqp1_connection),
    .has_handshake = true,
    .needs_routing = true,
    .unrequested_bytes = DELIVERY_PAUSE_BYTES + AMQP1_MESSAGE_MAX,
    .start = amqp1_frontend_start,
    .stop = amqp1_frontend_stop,
    .adopt = adopt,
    .next_frame = next_frame,
    .foreign = detect_nothing,
    .send_error = send_error,
    .send_login_result = amqp1_sasl_result,
    .output_ready = update_flow,
    .end_streams = end_streams,
    .end_waits = update_flow,
    .detach = detach,
};
