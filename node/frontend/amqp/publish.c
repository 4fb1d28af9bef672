/* Assembles published messages from their frames, passes them to the service, and reports their outcomes as
 * confirms and returns. A body that fits into one frame is passed on from the input buffer. */
#include "node/frontend/amqp/publish.h"
#include "node/frontend/amqp/dispatch.h"
#include "node/frontend/amqp/source.h"
#include "node/service/queues/publish/publisher.h"
#include "proto/amqp/arguments.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    KEPT_BUFFER_MAX_BYTES = 1024,
    PUBLISHER_BYTES = 2048,
    SILENT_PAUSE_MS = 5000, /* Covers an election, because some clients fail their publishes while blocked. */
};

struct amqp_publishing {
    struct amqp_connection *connection;

    /* The message that is being received. */
    enum { EXPECTS_METHOD, EXPECTS_HEADER, EXPECTS_BODY } expects;
    char exchange[QUEUE_NAME_MAX + 1], routing_key[QUEUE_NAME_MAX + 1];
    bool is_mandatory;
    struct bytes header, body; /* Their sizes are counted with amqp_connection_buffer. */
    struct amqp_content content;
    struct fair_hold memory;

    struct publisher *publisher; /* NULL before the first message, and after an error. */
    bool is_full;
    struct env_timer pause;
    bool is_blocked, is_in_long_pause; /* Each counts in the connection's `blocked_publishers`. */
    /* Numbers of messages since confirm.select: those with an outcome, and those that the client knows of. */
    uint64_t completed, confirmed;
};

bool amqp_publish_is_incomplete(const struct amqp_channel *ch)
{
    return ch->publishing != NULL && ch->publishing->expects != EXPECTS_METHOD;
}

bool amqp_publish_is_pending(const struct amqp_channel *ch)
{
    const struct amqp_publishing *p = ch->publishing;
    return p != NULL && p->publisher != NULL && publisher_pending(p->publisher) > 0;
}

uint64_t amqp_publish_unconfirmed(const struct amqp_channel *ch)
{
    bool has_any = ch->mode == AMQP_MODE_CONFIRM && amqp_publish_is_pending(ch);
    return has_any ? publisher_pending(ch->publishing->publisher) : 0;
}

/* ---- backpressure ---- */

/* Sets one cause for which the connection is blocked, or clears it if `reason` is NULL. */
static void set_blocked(struct amqp_connection *c, bool *cause, const char *reason)
{
    bool is_blocked = reason != NULL;
    if (*cause == is_blocked)
        return;
    *cause = is_blocked;
    bool is_change = is_blocked ? c->blocked_publishers++ == 0 : --c->blocked_publishers == 0;
    if (is_change && c->accepts_blocked)
        amqp_send_method(
            c, 0,
            &(struct amqp_method){.kind = is_blocked ? AMQP_CONNECTION_BLOCKED : AMQP_CONNECTION_UNBLOCKED,
                                  .text = {reason, is_blocked ? strnlen(reason, UINT8_MAX) : 0}});
}

static void on_long_pause(struct env_timer *timer)
{
    struct amqp_publishing *p = container_of(timer, struct amqp_publishing, pause);
    set_blocked(p->connection, &p->is_in_long_pause,
                "earlier messages wait for a queue's leader or a quota; check the cluster's health");
}

static void set_full(struct amqp_channel *ch, bool is_full)
{
    struct amqp_connection *c = ch->connection;
    if (ch->publishing->is_full == is_full)
        return;
    ch->publishing->is_full = is_full;
    if (is_full) {
        env_timer_start(c->base.server->env, &ch->publishing->pause, SILENT_PAUSE_MS * NS_PER_MS,
                        on_long_pause);
    } else {
        env_timer_stop(c->base.server->env, &ch->publishing->pause);
        set_blocked(c, &ch->publishing->is_in_long_pause, NULL);
    }
    if (is_full && c->full_publishers++ == 0)
        connection_hold(&c->base);
    else if (!is_full && --c->full_publishers == 0)
        connection_release(&c->base);
}

static void on_writable(void *data)
{
    set_full(data, false);
}

static void on_blocked(void *data, const char *reason)
{
    struct amqp_channel *ch = data;
    set_blocked(ch->connection, &ch->publishing->is_blocked, reason);
}

static void destroy_publisher(struct amqp_channel *ch)
{
    if (ch->publishing->publisher != NULL)
        publisher_destroy(ch->publishing->publisher);
    ch->publishing->publisher = NULL;
    set_full(ch, false);
    on_blocked(ch, NULL);
}

/* ---- outcomes ---- */

void amqp_publish_send_confirms(struct amqp_channel *ch)
{
    struct amqp_publishing *p = ch->publishing;
    if (p == NULL || p->confirmed == p->completed)
        return;
    amqp_channel_send(ch, &(struct amqp_method){.kind = AMQP_BASIC_ACK,
                                                .delivery_tag = p->completed,
                                                .multiple = p->completed > p->confirmed + 1});
    p->confirmed = p->completed;
}

void amqp_publish_send_return(struct amqp_channel *ch, const struct publication *returned)
{
    const struct amqp_method m = {.kind = AMQP_BASIC_RETURN,
                                  .code = AMQP_NO_ROUTE,
                                  .text = amqp_text_of(amqp_reply_name(AMQP_NO_ROUTE)),
                                  .exchange = amqp_text_of(returned->exchange),
                                  .routing_key = amqp_text_of(returned->routing_key)};
    amqp_send_record(ch->connection, ch->number, &m, &returned->record, NULL, (struct amqp_counts){0});
}

/* Reports a message that was valid, but that may not have reached all its queues. */
static void report_not_stored(struct amqp_channel *ch)
{
    struct amqp_publishing *p = ch->publishing;
    if (ch->mode == AMQP_MODE_CONFIRM) {
        amqp_publish_send_confirms(ch);
        p->confirmed = ++p->completed;
        amqp_channel_send(ch, &(struct amqp_method){.kind = AMQP_BASIC_NACK, .delivery_tag = p->completed});
    }
}

/* Returns true if the channel stays open after a message has failed with `status`. */
static bool fails_alone(const struct amqp_channel *ch, int status)
{
    /* The user has set the length limit or deleted the queue, and RabbitMQ drops these messages too. */
    if (status == ERR_QUEUE_FULL || status == ERR_UNKNOWN_QUEUE)
        return true;
    /* Without confirms, only closing tells the client. */
    if (ch->mode != AMQP_MODE_CONFIRM || status == ERR_READ_ONLY)
        return false;
    return error_class_of(status) != ERROR_BAD_ARGUMENT || status == ERR_INVALID_TRANSACTION_STATE;
}

static void on_completed(void *data, const struct publish_result *result)
{
    struct amqp_channel *ch = data;
    if (result->status == ERR_NO_ROUTE)
        amqp_publish_send_return(ch, result->returned);
    if (result->status == 0 || result->status == ERR_NO_ROUTE) {
        ch->publishing->completed += ch->mode == AMQP_MODE_CONFIRM;
    } else if (fails_alone(ch, result->status)) {
        report_not_stored(ch);
    } else {
        /* The connection closes without another flush. */
        if (result->status == ERR_NOT_PRIMARY || result->status == ERR_READ_ONLY)
            amqp_publish_send_confirms(ch);
        amqp_channel_fail(ch, amqp_reply_of(result->status), AMQP_BASIC_PUBLISH, "%s", result->message);
        destroy_publisher(ch); /* It has discarded the later messages. */
    }
    amqp_channel_wake(ch);
}

void amqp_handle_confirm_select(struct amqp_call *call)
{
    if (call->channel->mode == AMQP_MODE_TRANSACTION) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "cannot switch from tx to confirm mode");
        return;
    }
    /* The mode decides whether a publisher may block. This call has waited for the earlier messages. */
    if (call->channel->publishing != NULL)
        destroy_publisher(call->channel);
    call->channel->mode = AMQP_MODE_CONFIRM;
    amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_CONFIRM_SELECT_OK});
}

/* ---- complete messages ---- */

struct amqp_message {
    const char *exchange, *routing_key;
    bool is_mandatory;
    struct amqp_text header; /* The payload of the header frame, of which `content` is the decoded form. */
    const struct amqp_content *content;
    struct amqp_text body;
};

/* Converts the message into the frontend's `import`. Returns false if it has failed the channel. */
static bool import_message(struct amqp_channel *ch, const struct amqp_message *message)
{
    struct amqp_connection *c = ch->connection;
    struct amqp_content content = *message->content;
    struct amqp_text user = content.properties[AMQP_USER_ID], *reply_to = &content.properties[AMQP_REPLY_TO];
    if (user.data != NULL && !amqp_text_is(user, c->user)) {
        amqp_channel_fail(ch, AMQP_PRECONDITION_FAILED, AMQP_BASIC_PUBLISH,
                          "user_id property set to '%.*s' but authenticated user was '%s'", (int)user.size,
                          user.data, c->user);
        return false;
    }
    if (amqp_text_is(*reply_to, AMQP_REPLY_QUEUE)) {
        if (ch->reply_consumer == NULL) {
            amqp_channel_fail(ch, AMQP_PRECONDITION_FAILED, AMQP_BASIC_PUBLISH,
                              "fast reply consumer does not exist");
            return false;
        }
        *reply_to = amqp_text_of(amqp_reply_consumer_address(ch->reply_consumer));
    }

    struct error error;
    if (amqp_import_message(&c->frontend->import, &content, message->body, &error) == 0)
        return true;
    amqp_channel_fail(ch, AMQP_PRECONDITION_FAILED, AMQP_BASIC_PUBLISH, "%s", error_describe(&error));
    return false;
}

static struct publisher *publisher_of(struct amqp_channel *ch)
{
    if (ch->publishing->publisher == NULL) {
        /* A client that awaits confirms must learn why none arrive. */
        bool may_block = ch->connection->accepts_blocked || ch->mode != AMQP_MODE_CONFIRM;
        const struct publisher_options options = {.vhost = ch->connection->vhost,
                                                  .stops_at_error = true,
                                                  .data = ch,
                                                  .completed = on_completed,
                                                  .writable = on_writable,
                                                  .blocked = may_block ? on_blocked : NULL};
        ch->publishing->publisher = publisher_create(amqp_channel_session(ch), &options);
    }
    return ch->publishing->publisher;
}

static void publish_message(struct amqp_channel *ch, const struct amqp_message *message)
{
    const struct amqp_import *import = &ch->connection->frontend->import;
    if (!import_message(ch, message))
        return;
    const struct publication publication = {.exchange = message->exchange,
                                            .routing_key = message->routing_key,
                                            .hidden_keys = import->hidden_keys,
                                            .hidden_key_count = import->hidden_key_count,
                                            .record = import->record,
                                            .has_user_property = true,
                                            .is_mandatory = message->is_mandatory,
                                            .keeps_copy = true};
    if (ch->mode == AMQP_MODE_TRANSACTION) {
        amqp_transaction_add(ch, &publication, sizeof *message + message->header.size + message->body.size);
        return;
    }
    struct publisher *publisher = publisher_of(ch);
    publisher_send(publisher, &publication);
    if (publisher_is_full(publisher))
        set_full(ch, true);
}

/* ---- frames ---- */

static bool append(struct amqp_channel *ch, struct bytes *buffer, struct amqp_text payload)
{
    if (!amqp_connection_buffer(ch->connection, payload.size))
        return false;
    bytes_append(buffer, payload.data, payload.size);
    return true;
}

static void clear(struct amqp_channel *ch, struct bytes *buffer)
{
    amqp_connection_unbuffer(ch->connection, buffer->size);
    bytes_clear(buffer);
    if (buffer->capacity > KEPT_BUFFER_MAX_BYTES)
        bytes_close(buffer);
}

static void complete_message(struct amqp_channel *ch, struct amqp_text body)
{
    struct amqp_publishing *p = ch->publishing;
    const struct amqp_message message = {p->exchange,     p->routing_key,
                                         p->is_mandatory, {(const char *)p->header.data, p->header.size},
                                         &p->content,     body};
    publish_message(ch, &message);
    p->expects = EXPECTS_METHOD;
    clear(ch, &p->header);
    clear(ch, &p->body);
}

/* Returns false if it has failed the connection. */
static bool start_publishing(struct amqp_channel *ch)
{
    const struct session *session = amqp_channel_session(ch);
    struct fair_hold memory = {0};
    if (!session_take(session, POOL_CLIENT_STATE_BYTES,
                      sizeof(*ch->publishing) + PUBLISHER_BYTES + 2 * KEPT_BUFFER_MAX_BYTES, &memory)) {
        amqp_connection_fail(ch->connection, AMQP_RESOURCE_ERROR, AMQP_BASIC_PUBLISH, "%s",
                             session_pool_message(session, POOL_CLIENT_STATE_BYTES));
        return false;
    }
    ch->publishing = memory_zalloc(sizeof(*ch->publishing));
    ch->publishing->memory = memory;
    return true;
}

void amqp_handle_publish(struct amqp_channel *ch, const struct amqp_method *m)
{
    if (ch->publishing == NULL && !start_publishing(ch))
        return;
    struct amqp_publishing *p = ch->publishing;
    p->connection = ch->connection;
    p->expects = EXPECTS_HEADER;
    p->is_mandatory = m->mandatory;
    if (m->immediate)
        amqp_channel_fail(ch, AMQP_NOT_IMPLEMENTED, m->kind, "immediate=true");
    else if (!amqp_text_to_string(m->exchange, p->exchange) ||
             !amqp_text_to_string(m->routing_key, p->routing_key))
        amqp_channel_fail(ch, AMQP_PRECONDITION_FAILED, m->kind,
                          "an exchange or a routing key must not contain a zero byte");
    else if (ch->connection->uses_no_local)
        amqp_channel_fail(ch, AMQP_PRECONDITION_FAILED, m->kind, AMQP_NO_LOCAL_CONFLICT);
    else
        ch->connection->has_published = true;
}

void amqp_publish_header(struct amqp_channel *ch, struct amqp_text payload)
{
    struct amqp_publishing *p = ch->publishing;
    if (p == NULL || p->expects != EXPECTS_HEADER) {
        amqp_channel_fail(ch, AMQP_UNEXPECTED_FRAME, AMQP_NO_METHOD,
                          "a content header must follow basic.publish");
        return;
    }
    if (!append(ch, &p->header, payload))
        return;
    p->expects = EXPECTS_BODY;
    if (!amqp_content_decode((struct amqp_text){(const char *)p->header.data, p->header.size}, &p->content))
        amqp_channel_fail(ch, AMQP_FRAME_ERROR, AMQP_BASIC_PUBLISH, "a content header is malformed");
    else if (p->content.body_size > MESSAGE_BODY_MAX)
        amqp_channel_fail(ch, AMQP_PRECONDITION_FAILED, AMQP_BASIC_PUBLISH,
                          "message size %" PRIu64 " is larger than max size %d", p->content.body_size,
                          MESSAGE_BODY_MAX);
    else if (p->content.body_size == 0)
        complete_message(ch, (struct amqp_text){0});
}

void amqp_publish_body(struct amqp_channel *ch, struct amqp_text payload)
{
    struct amqp_publishing *p = ch->publishing;
    if (p == NULL || p->expects != EXPECTS_BODY)
        amqp_channel_fail(ch, AMQP_UNEXPECTED_FRAME, AMQP_NO_METHOD,
                          "a body frame must follow a content header");
    else if (payload.size > p->content.body_size - p->body.size)
        amqp_channel_fail(ch, AMQP_FRAME_ERROR, AMQP_BASIC_PUBLISH,
                          "the body is longer than its content header states");
    else if (payload.size == p->content.body_size)
        complete_message(ch, payload);
    else if (append(ch, &p->body, payload) && p->body.size == p->content.body_size)
        complete_message(ch, (struct amqp_text){(const char *)p->body.data, p->body.size});
}

void amqp_publishing_close(struct amqp_channel *ch)
{
    struct amqp_publishing *p = ch->publishing;
    if (p == NULL)
        return;
    destroy_publisher(ch);
    amqp_connection_unbuffer(ch->connection, p->header.size + p->body.size);
    bytes_close(&p->header);
    bytes_close(&p->body);
    fair_hold_close(&p->memory);
    free(p);
    ch->publishing = NULL;
}
