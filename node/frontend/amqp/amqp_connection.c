/* The connection_protocol callbacks of AMQP: frames, heartbeats, flow control and the end of a connection. */
#include "node/frontend/amqp/amqp_connection.h"
#include "node/env/limit_usage.h"
#include "node/frontend/amqp/channel.h"
#include "node/frontend/amqp/source.h"
#include "node/frontend/common/error_message.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    /* The specification ends a connection after two intervals without input. A tick is half an interval, and
     * the first one can directly follow the input. */
    SILENT_TICKS_TO_CLOSE = 5,
};

/* `ch` must not be freed inside the loop, except by the last statement. */
#define FOR_EACH_CHANNEL(ch, c)                                                                              \
    for (unsigned number = 0; number < (c)->channel_slots; number++)                                         \
        for (struct amqp_channel *ch = (c)->channels[number]; ch != NULL; ch = NULL)

/* ---- flow control ---- */

static void pause_deliveries(struct amqp_connection *c, bool paused)
{
    if (c->deliveries_paused == paused)
        return;
    c->deliveries_paused = paused;
    FOR_EACH_CHANNEL (ch, c) {
        amqp_sources_update_flow(ch);
    }
}

void amqp_connection_update_flow(struct amqp_connection *c)
{
    pause_deliveries(c, !connection_admits_deliveries(&c->base, 0) || c->phase != AMQP_RUNNING ||
                            !limit_admits(c->base.server->env, LIMIT_AMQP_UNACKED,
                                          c->unacked_count - c->planned_count + 1));
}

static void output_ready(struct connection *base)
{
    struct amqp_connection *c = amqp_connection_of(base);
    amqp_connection_update_flow(c);
    amqp_gets_resume(c);
    if (!c->has_stalled_channels || connection_output_full(base))
        return;
    c->has_stalled_channels = false;
    FOR_EACH_CHANNEL (ch, c) {
        amqp_channel_wake(ch);
    }
}

bool amqp_connection_buffer(struct amqp_connection *c, size_t bytes)
{
    struct server *s = c->base.server;
    size_t total = c->buffered_bytes + bytes;
    if (!limit_admits(s->env, LIMIT_AMQP_BUFFERED_BYTES, total)) {
        amqp_connection_fail(c, AMQP_RESOURCE_ERROR, AMQP_BASIC_PUBLISH, "%s",
                             limit_message(s->env, LIMIT_AMQP_BUFFERED_BYTES));
        return false;
    }
    if (!connection_may_wait(&c->base, total)) {
        amqp_connection_fail(c, AMQP_RESOURCE_ERROR, AMQP_BASIC_PUBLISH,
                             "this node's memory for requests (memory-bytes) is used up; try again later");
        return false;
    }
    c->buffered_bytes = total;
    s->requests_bytes += bytes;
    fair_hold_set(&c->base.request_hold, c->buffered_bytes);
    return true;
}

void amqp_connection_unbuffer(struct amqp_connection *c, size_t bytes)
{
    c->buffered_bytes -= bytes;
    c->base.server->requests_bytes -= bytes;
    fair_hold_set(&c->base.request_hold, c->buffered_bytes);
}

/* ---- heartbeats ---- */

/* Returns the interval by which the client's silence is judged. The short proposal only serves the client to
 * detect a silent node: its application may still block for as long as the usual proposal allows. */
static unsigned tolerated_interval_s(const struct amqp_connection *c)
{
    bool accepted_short = (c->quirks & AMQP_GETS_SHORT_HEARTBEAT) && c->heartbeat_s == AMQP_SHORT_HEARTBEAT_S;
    return accepted_short ? AMQP_HEARTBEAT_S : c->heartbeat_s;
}

static void on_heartbeat(struct env_timer *timer)
{
    static const unsigned char frame[AMQP_FRAME_OVERHEAD] = {AMQP_FRAME_HEARTBEAT, [AMQP_FRAME_HEAD_SIZE] =
                                                                                       AMQP_FRAME_END};
    struct amqp_connection *c = container_of(timer, struct amqp_connection, heartbeat);
    if (!connection_is_open(&c->base) || connection_is_leaving(&c->base))
        return;
    if (!c->base.paused &&
        ++c->silent_ticks * c->heartbeat_s >= SILENT_TICKS_TO_CLOSE * tolerated_interval_s(c)) {
        LOG_REJECTION(&c->base, "closed an AMQP connection that missed its heartbeats",
                      "peer=%s heartbeat_s=%u", c->base.session.peer, c->heartbeat_s);
        c->frontend->connection_errors++;
        connection_close(&c->base);
        return;
    }
    if (c->base.unsent_bytes == 0)
        amqp_send_bytes(c, frame, sizeof(frame));
    amqp_connection_start_heartbeats(c);
}

void amqp_connection_start_heartbeats(struct amqp_connection *c)
{
    if (c->heartbeat_s > 0)
        env_timer_start(c->base.server->env, &c->heartbeat, c->heartbeat_s * NS_PER_S / 2, on_heartbeat);
}

/* ---- the end of a connection ---- */

void amqp_connection_fail(struct amqp_connection *c, enum amqp_reply code, enum amqp_method_kind cause,
                          const char *format, ...)
{
    char text[AMQP_ERROR_TEXT_SIZE], quoted[AMQP_ERROR_TEXT_SIZE];
    va_list arguments;
    if (!connection_is_open(&c->base))
        return;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (code != AMQP_CONNECTION_FORCED) {
        c->frontend->connection_errors++;
        c->base.server->counters.protocol_errors += code >= AMQP_FRAME_ERROR && code <= AMQP_UNEXPECTED_FRAME;
        LOG_REJECTION(&c->base, "closed an AMQP connection because of an error",
                      "peer=%s code=%d method=%s detail=%s", c->base.session.peer, code,
                      amqp_method_info(cause)->name, logger_quote(quoted, sizeof(quoted), text));
    }
    amqp_send_close(c, 0, code, cause, text);
    connection_finish(&c->base);
    pause_deliveries(c, true);
}

static void send_error(struct connection *base, int error, const char *message)
{
    struct amqp_connection *c = amqp_connection_of(base);
    enum amqp_reply code = AMQP_CONNECTION_FORCED;
    if (error == ERR_PROTOCOL || error == ERR_TOO_LARGE)
        code = AMQP_FRAME_ERROR;
    else if (error == ERR_OVERLOADED)
        code = AMQP_RESOURCE_ERROR;

    if (c->phase != AMQP_AWAITS_HEADER)
        amqp_send_close(c, 0, code, AMQP_NO_METHOD, error_message_or_text(error, message));
    else if (error == ERR_TLS)
        amqp_send_bytes(c, AMQP_PROTOCOL_HEADER, AMQP_PROTOCOL_HEADER_SIZE);
    c->frontend->connection_errors += code != AMQP_CONNECTION_FORCED;
    pause_deliveries(c, true);
}

static void delete_exclusive_queues(struct amqp_connection *c)
{
    if (c->may_own_queues)
        queues_end_session(&c->base.session);
    c->may_own_queues = false;
}

static void complete_close_if_ready(struct amqp_connection *c)
{
    struct request *r = c->closing;
    if (r == NULL || c->channel_count > 0)
        return;
    delete_exclusive_queues(c);
    if (c->client_is_closing) {
        amqp_send_method(c, 0, &(struct amqp_method){.kind = AMQP_CONNECTION_CLOSE_OK});
        connection_finish(&c->base);
    }
    c->closing = NULL;
    request_finish(r); /* While the node stops, the end of the last request sends connection.close. */
}

void amqp_connection_begin_close(struct amqp_connection *c)
{
    if (c->phase == AMQP_CLOSING)
        return;
    c->phase = AMQP_CLOSING;
    c->base.session.is_lost = !c->client_is_closing;
    c->closing = request_create(&c->base, &c->requests, slice_none(), 0);
    pause_deliveries(c, true);
    FOR_EACH_CHANNEL (ch, c) {
        amqp_channel_wake(ch);
    }
    complete_close_if_ready(c);
}

void amqp_connection_remove_channel(struct amqp_connection *c, uint16_t number)
{
    c->channels[number] = NULL;
    c->channel_count--;
    complete_close_if_ready(c);
}

static void end_streams(struct connection *base, int error)
{
    (void)error;
    if (connection_is_open(base) && amqp_connection_of(base)->phase == AMQP_RUNNING)
        amqp_connection_begin_close(amqp_connection_of(base));
}

static void end_waits(struct connection *base)
{
    pause_deliveries(amqp_connection_of(base), true);
}

static void detach(struct connection *base)
{
    struct amqp_connection *c = amqp_connection_of(base);
    env_timer_stop(base->server->env, &c->heartbeat);
    if (c->opening != NULL)
        c->opening->cancel(c->opening);
    if (c->closing != NULL)
        request_finish(c->closing);
    c->closing = NULL;
    FOR_EACH_CHANNEL (ch, c) {
        amqp_channel_destroy(ch);
    }
    free(c->channels);
    c->channels = NULL;
    c->channel_slots = 0;
    delete_exclusive_queues(c);
}

/* ---- input ---- */

static ssize_t find_header_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                               size_t scanned)
{
    (void)reader;
    (void)data;
    (void)available;
    (void)scanned;
    return AMQP_PROTOCOL_HEADER_SIZE;
}

static ssize_t find_frame_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                              size_t scanned)
{
    (void)reader;
    (void)scanned;
    return (ssize_t)amqp_frame_size(data, available);
}

/* Any other protocol gets AMQP's header in response, as the specification requires. */
static const char *detect_tls(const void *first)
{
    const char *protocol = frame_sniff_foreign(first);
    return protocol != NULL && strcmp(protocol, "TLS") == 0 ? protocol : NULL;
}

enum {
    CHANNEL_BYTES = sizeof(struct amqp_channel) + 512
}; /* With its prefetch pool, error and transaction. */

/* Returns NULL if there is no memory for a new channel. */
static struct amqp_channel *channel_of(struct amqp_connection *c, uint16_t number)
{
    if (number >= c->channel_slots) {
        unsigned slots = number + 1u > 2 * c->channel_slots ? number + 1u : 2 * c->channel_slots;
        c->channels = memory_realloc(c->channels, slots * sizeof(c->channels[0]));
        while (c->channel_slots < slots)
            c->channels[c->channel_slots++] = NULL;
    }
    if (c->channels[number] == NULL) {
        struct fair_hold memory = {0};
        if (!session_take(&c->base.session, POOL_CLIENT_STATE_BYTES, CHANNEL_BYTES, &memory))
            return NULL;
        c->channels[number] = amqp_channel_create(c, number);
        c->channels[number]->memory = memory;
        c->channel_count++;
    }
    return c->channels[number];
}

static void handle_connection_frame(struct amqp_connection *c, const struct amqp_frame *frame)
{
    struct amqp_method m;
    if (frame->type == AMQP_FRAME_HEARTBEAT)
        return;
    if (frame->type != AMQP_FRAME_METHOD)
        amqp_connection_fail(c, AMQP_UNEXPECTED_FRAME, AMQP_NO_METHOD, "channel 0 cannot carry content");
    else if (amqp_decode_or_fail(c, frame->payload, &m))
        amqp_handshake_method(c, &m);
}

static void handle_frame(struct amqp_connection *c, const struct amqp_frame *frame)
{
    if (frame->channel == 0)
        handle_connection_frame(c, frame);
    else if (c->phase == AMQP_CLOSING)
        return;
    else if (frame->type == AMQP_FRAME_HEARTBEAT)
        amqp_connection_fail(c, AMQP_UNEXPECTED_FRAME, AMQP_NO_METHOD, "heartbeats belong on channel 0");
    else if (c->phase != AMQP_RUNNING)
        amqp_connection_fail(c, AMQP_CHANNEL_ERROR, AMQP_NO_METHOD, "the connection is not open yet");
    else if (frame->channel > c->channel_max)
        amqp_connection_fail(c, AMQP_CHANNEL_ERROR, AMQP_NO_METHOD,
                             "channel %u is above the negotiated channel_max of %u", frame->channel,
                             c->channel_max);
    else if (channel_of(c, frame->channel) == NULL)
        amqp_connection_fail(c, AMQP_RESOURCE_ERROR, AMQP_NO_METHOD, "%s",
                             session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
    else
        amqp_channel_receive(c->channels[frame->channel], frame);
}

/* Returns true if the next frame is complete, and may complete a message or commit a transaction. */
static bool may_publish_next(struct amqp_connection *c)
{
    const unsigned char *frame = frame_reader_peek(&c->base.input);
    return frame != NULL && c->phase == AMQP_RUNNING &&
           (frame[0] == AMQP_FRAME_HEADER || c->buffered_bytes > 0);
}

static int next_frame(struct connection *base)
{
    struct amqp_connection *c = amqp_connection_of(base);
    struct amqp_frame frame;
    unsigned char *data;
    size_t size;
    c->silent_ticks = 0; /* This function runs after every read, so a part of a frame counts too. */
    if (may_publish_next(c) && connection_awaits_quota(base))
        return 0;
    int rv = frame_reader_next(&base->input, &data, &size);
    if (rv != 1)
        return rv;
    if (c->phase == AMQP_AWAITS_HEADER) {
        if (server_hand_off(base, data))
            return 1;
        frame_reader_set_framing(&base->input, find_frame_end);
        amqp_handshake_start(c, data);
    } else if (amqp_frame_decode(data, size, &frame)) {
        handle_frame(c, &frame);
    } else {
        return ERR_PROTOCOL;
    }
    return 1;
}

static void on_handshake_timeout(struct env_timer *timer)
{
    struct connection *base = container_of(timer, struct connection, timer);
    LOG_REJECTION(base, "closed an AMQP connection that did not complete its handshake", "peer=%s",
                  base->session.peer);
    connection_fail(base, ERR_TIMED_OUT, "the client did not complete the handshake in time");
}

static void open(struct connection *base)
{
    struct amqp_connection *c = amqp_connection_of(base);
    struct server *s = base->server;
    base->state = CONNECTION_NEW;
    c->frontend = server_connection_state(s, &amqp_protocol);
    c->frame_max = AMQP_FRAME_MIN_SIZE;
    list_init(&c->requests);
    list_init(&c->waiting_gets);
    frame_reader_init(&base->input, &s->pool, find_header_end, AMQP_FRAME_MAX);
    env_timer_start(s->env, &base->timer, AMQP_HANDSHAKE_TIMEOUT_MS * NS_PER_MS, on_handshake_timeout);
}

const struct connection_protocol amqp_protocol = {
    .name = "AMQP",
    .size = sizeof(struct amqp_connection),
    .has_handshake = true,
    .needs_routing = true,
    .unrequested_bytes = DELIVERY_PAUSE_BYTES + MESSAGE_BODY_MAX,
    .start = amqp_frontend_start,
    .stop = amqp_frontend_stop,
    .open = open,
    .next_frame = next_frame,
    .foreign = detect_tls,
    .send_error = send_error,
    .send_login_result = amqp_sasl_result,
    .output_ready = output_ready,
    .end_streams = end_streams,
    .end_waits = end_waits,
    .detach = detach,
};
