/* The life cycle of a channel, and the order in which its frames run; see channel.h. */
#include "node/frontend/amqp/dispatch.h"
#include "node/frontend/amqp/publish.h"
#include "node/frontend/amqp/source.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

static struct env *env_of(const struct amqp_channel *ch)
{
    return ch->connection->base.server->env;
}

/* ---- waits ---- */

struct source_req *amqp_channel_wait(struct amqp_channel *ch,
                                     void (*done)(struct amqp_channel *ch, const struct source_req *req,
                                                  int status))
{
    struct amqp_wait *wait = memory_zalloc(sizeof(*wait));
    wait->channel = ch;
    wait->done = done;
    list_push(&ch->waits, &wait->node);
    return &wait->req;
}

void amqp_channel_on_wait(struct source_req *req, int status)
{
    struct amqp_wait *wait = container_of(req, struct amqp_wait, req);
    list_remove(&wait->node);
    if (wait->channel != NULL) {
        if (wait->done != NULL)
            wait->done(wait->channel, req, status);
        amqp_channel_wake(wait->channel);
    }
    free(wait);
}

/* ---- opening and closing ---- */

struct amqp_channel *amqp_channel_create(struct amqp_connection *c, uint16_t number)
{
    struct amqp_channel *ch = memory_zalloc(sizeof(*ch));
    ch->connection = c;
    ch->number = number;
    list_init(&ch->backlog);
    list_init(&ch->waits);
    list_init(&ch->sources);
    return ch;
}

static void set_state(struct amqp_channel *ch, enum amqp_channel_state state)
{
    ch->connection->frontend->channels -= ch->state == AMQP_CHANNEL_IS_OPEN;
    ch->connection->frontend->channels += state == AMQP_CHANNEL_IS_OPEN;
    ch->connection->frontend->opened_channels += state == AMQP_CHANNEL_IS_OPEN && ch->state != state;
    ch->state = state;
}

static void open_channel(struct amqp_channel *ch)
{
    set_state(ch, AMQP_CHANNEL_IS_OPEN);
    ch->is_closing = false;
    ch->mode = AMQP_MODE_PLAIN;
    ch->prefetch = ch->stream_prefetch = 0;
    ch->has_global_prefetch = false;
    ch->last_delivery_tag = 0;
    amqp_channel_send(ch, &(struct amqp_method){.kind = AMQP_CHANNEL_OPEN_OK});
}

static void release_resources(struct amqp_channel *ch)
{
    amqp_transaction_close(ch);
    amqp_publishing_close(ch);
    amqp_reply_consumer_close(ch);
    amqp_sources_close(ch);
    free(ch->last_queue);
    ch->last_queue = NULL;
}

static void clear_error(struct amqp_channel *ch)
{
    free(ch->error_text);
    ch->error_text = NULL;
    ch->error_code = 0;
}

void amqp_channel_destroy(struct amqp_channel *ch)
{
    if (ch->call != NULL)
        amqp_call_detach(ch->call);
    while (!list_empty(&ch->backlog))
        request_finish(LIST_ITEM(list_first(&ch->backlog), struct request, node));
    release_resources(ch);
    while (!list_empty(&ch->waits)) {
        struct amqp_wait *wait = LIST_ITEM(list_first(&ch->waits), struct amqp_wait, node);
        wait->channel = NULL;
        list_remove(&wait->node);
    }
    clear_error(ch);
    set_state(ch, AMQP_CHANNEL_IS_CLOSED);
    fair_hold_close(&ch->memory);
    env_task_stop(env_of(ch), &ch->task);
    env_timer_stop(env_of(ch), &ch->yield);
    amqp_connection_remove_channel(ch->connection, ch->number);
    free(ch);
}

/* An error is reported even if the client's channel.close has overtaken it, because the client would
 * otherwise believe that its last publishes succeeded. */
static void report_close(struct amqp_call *call)
{
    struct amqp_channel *ch = call->channel;
    bool reports_error = ch->error_code != 0 && !ch->connection->client_is_closing;
    if (reports_error)
        amqp_send_close(ch->connection, ch->number, ch->error_code, ch->error_cause, ch->error_text);
    if (call->method.kind == AMQP_CHANNEL_CLOSE)
        amqp_channel_send(ch, &(struct amqp_method){.kind = AMQP_CHANNEL_CLOSE_OK});
    set_state(ch, reports_error ? AMQP_CHANNEL_AWAITS_CLOSE_OK : AMQP_CHANNEL_IS_CLOSED);
    clear_error(ch);
    amqp_call_end(call);
}

void amqp_handle_channel_close(struct amqp_call *call)
{
    release_resources(call->channel);
    amqp_call_continue(call, report_close);
}

/* `payload` is the client's channel.close, or empty. */
static void begin_close(struct amqp_channel *ch, struct amqp_text payload)
{
    ch->is_closing = true;
    amqp_sources_update_flow(ch);
    amqp_call_begin(ch, payload, amqp_handle_channel_close);
}

void amqp_channel_fail(struct amqp_channel *ch, enum amqp_reply code, enum amqp_method_kind cause,
                       const char *format, ...)
{
    struct amqp_connection *c = ch->connection;
    char text[AMQP_ERROR_TEXT_SIZE], quoted[AMQP_ERROR_TEXT_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (amqp_reply_closes_connection(code)) {
        amqp_connection_fail(c, code, cause, "%s", text);
        return;
    }
    if (ch->error_code != 0)
        return;
    ch->error_code = code;
    ch->error_cause = cause;
    ch->error_text = memory_strdup(text);
    c->frontend->channel_errors++;
    /* A passive declaration is the usual way to test whether something exists. */
    if (ch->call == NULL || !ch->call->method.passive)
        LOG_REJECTION(&c->base, "closed an AMQP channel because of an error",
                      "peer=%s channel=%u code=%d method=%s detail=%s", c->base.session.peer, ch->number,
                      code, amqp_method_info(cause)->name, logger_quote(quoted, sizeof(quoted), text));
    amqp_sources_update_flow(ch);
    amqp_channel_wake(ch);
}

/* ---- frames ---- */

bool amqp_decode_or_fail(struct amqp_connection *c, struct amqp_text payload, struct amqp_method *m)
{
    int rv = amqp_method_decode(payload, m);
    if (rv == ERR_UNSUPPORTED)
        amqp_connection_fail(c, AMQP_COMMAND_INVALID, AMQP_NO_METHOD, "unknown method %u of class %u",
                             load_be16(payload.data + 2), load_be16(payload.data));
    else if (rv != 0)
        amqp_connection_fail(c, AMQP_FRAME_ERROR, m->kind, "a method frame is malformed");
    return rv == 0;
}

static void run_method(struct amqp_channel *ch, const struct amqp_method *m, struct amqp_text payload)
{
    const struct amqp_handler *handler = amqp_handler_of(m->kind);
    ch->connection->frontend->methods[m->kind]++;
    if (amqp_publish_is_incomplete(ch)) {
        amqp_channel_fail(ch, AMQP_UNEXPECTED_FRAME, m->kind,
                          "expected the content of basic.publish, but got %s",
                          amqp_method_info(m->kind)->name);
    } else if (m->kind == AMQP_CHANNEL_OPEN) {
        amqp_channel_fail(ch, AMQP_CHANNEL_ERROR, m->kind, "channel %u is already open", ch->number);
    } else if (m->kind == AMQP_CHANNEL_CLOSE) {
        begin_close(ch, payload);
    } else if (handler == NULL) {
        amqp_channel_fail(ch, AMQP_COMMAND_INVALID, m->kind, "unexpected %s on channel %u",
                          amqp_method_info(m->kind)->name, ch->number);
    } else if (handler->run != NULL) {
        handler->run(ch, m);
    } else {
        if (handler->reads_queue)
            amqp_sources_flush(ch, m);
        amqp_call_begin(ch, payload, handler->call);
    }
}

static void run_on_open_channel(struct amqp_channel *ch, enum amqp_frame_type type, struct amqp_text payload)
{
    struct amqp_method m;
    if (type == AMQP_FRAME_HEADER)
        amqp_publish_header(ch, payload);
    else if (type == AMQP_FRAME_BODY)
        amqp_publish_body(ch, payload);
    else if (amqp_decode_or_fail(ch->connection, payload, &m))
        run_method(ch, &m, payload);
}

static void run_frame(struct amqp_channel *ch, enum amqp_frame_type type, struct amqp_text payload)
{
    struct amqp_method m;
    if (ch->state == AMQP_CHANNEL_IS_OPEN) {
        run_on_open_channel(ch, type, payload);
        return;
    }
    if (type != AMQP_FRAME_METHOD || amqp_method_decode(payload, &m) != 0)
        m.kind = AMQP_NO_METHOD;
    if (m.kind == AMQP_CHANNEL_CLOSE_OK)
        set_state(ch, AMQP_CHANNEL_IS_CLOSED);
    else if (ch->state == AMQP_CHANNEL_AWAITS_CLOSE_OK && m.kind == AMQP_CHANNEL_CLOSE)
        amqp_channel_send(ch, &(struct amqp_method){.kind = AMQP_CHANNEL_CLOSE_OK});
    else if (ch->state == AMQP_CHANNEL_IS_CLOSED && m.kind == AMQP_CHANNEL_OPEN)
        open_channel(ch);
    else if (ch->state == AMQP_CHANNEL_IS_CLOSED)
        amqp_channel_fail(ch, AMQP_CHANNEL_ERROR, m.kind, "expected 'channel.open' on channel %u",
                          ch->number);
}

/* ---- the order of execution ---- */

static bool run_call(struct amqp_channel *ch)
{
    struct amqp_call *call = ch->call;
    if (call->next == NULL || !list_empty(&ch->waits) || amqp_publish_is_pending(ch))
        return false;
    amqp_call_step next = call->next;
    call->next = NULL;
    if (ch->error_code != 0 && !ch->is_closing)
        amqp_call_end(call);
    else
        next(call);
    return true;
}

static bool run_backlog(struct amqp_channel *ch)
{
    if (connection_output_full(&ch->connection->base)) {
        ch->connection->has_stalled_channels = true;
        return false;
    }
    struct request *r = LIST_ITEM(list_first(&ch->backlog), struct request, node);
    run_frame(ch, r->type, (struct amqp_text){(const char *)r->payload.data, r->payload.size});
    request_finish(r);
    return true;
}

/* Does the channel's next piece of work. Returns false if there is none, or if it must wait. */
static bool step(struct amqp_channel *ch)
{
    if (ch->call != NULL)
        return run_call(ch);
    if (ch->error_code == 0 && !list_empty(&ch->backlog))
        return run_backlog(ch);
    if (ch->error_code == 0 && (ch->state != AMQP_CHANNEL_IS_OPEN || ch->connection->phase != AMQP_CLOSING))
        return false;
    begin_close(ch, (struct amqp_text){0});
    return true;
}

static bool is_finished(const struct amqp_channel *ch)
{
    bool is_closed = ch->state == AMQP_CHANNEL_IS_CLOSED ||
                     (ch->state == AMQP_CHANNEL_AWAITS_CLOSE_OK && ch->connection->phase == AMQP_CLOSING);
    return is_closed && ch->call == NULL && list_empty(&ch->backlog);
}

static void on_yield(struct env_timer *timer)
{
    amqp_channel_wake(container_of(timer, struct amqp_channel, yield));
}

static void advance(struct amqp_channel *ch)
{
    uint64_t end_ns = env_clock_ns(env_of(ch)) + CONNECTION_TIME_SLICE_MS * NS_PER_MS;
    amqp_publish_send_confirms(ch); /* They precede the response of a call that waited for them. */
    while (!env_timer_running(&ch->yield) && connection_is_open(&ch->connection->base) && step(ch))
        if (env_clock_ns(env_of(ch)) > end_ns)
            env_timer_start(env_of(ch), &ch->yield, 0, on_yield);
    if (is_finished(ch))
        amqp_channel_destroy(ch);
}

static void on_task(struct env_task *task)
{
    advance(container_of(task, struct amqp_channel, task));
}

void amqp_channel_wake(struct amqp_channel *ch)
{
    env_defer(env_of(ch), &ch->task, on_task);
}

void amqp_channel_receive(struct amqp_channel *ch, const struct amqp_frame *frame)
{
    struct amqp_text payload = frame->payload;
    if (ch->call != NULL || ch->error_code != 0 || !list_empty(&ch->backlog)) {
        struct slice copy = payload.size > 0 ? slice_copy(payload.data, payload.size) : slice_none();
        request_create(&ch->connection->base, &ch->backlog, copy, sizeof(struct request) + payload.size)
            ->type = (uint16_t)frame->type;
        return;
    }
    run_frame(ch, frame->type, payload);
    if (ch->call != NULL || ch->state != AMQP_CHANNEL_IS_OPEN)
        advance(ch);
}
