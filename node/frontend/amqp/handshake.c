/* The methods of the class `connection`:
 *
 *      protocol header -> start -> start-ok (sasl.c) -> tune -> tune-ok -> open -> open-ok */
#include "node/frontend/amqp/call.h"
#include "node/frontend/common/admission.h"
#include "proto/error.h"

static void put_server_properties(struct bytes *out)
{
    static const char *const capabilities[] = {
        "publisher_confirms",           "exchange_exchange_bindings", "basic.nack",
        "consumer_cancel_notify",       "connection.blocked",         "consumer_priorities",
        "authentication_failure_close", "per_consumer_qos",           "direct_reply_to"};
    size_t table = amqp_nested_begin(out, "capabilities", AMQP_TABLE);
    for (size_t i = 0; i < sizeof(capabilities) / sizeof(capabilities[0]); i++)
        amqp_put_boolean_field(out, capabilities[i], true);
    amqp_nested_end(out, table);
    amqp_put_string_field(out, "product", "Flotilla");
    amqp_put_string_field(out, "version", AMQP_RABBITMQ_VERSION);
    amqp_put_string_field(out, "platform", "C");
}

/* OpenWire starts with a size, the type of its first command, and "ActiveMQ". */
static void log_foreign_header(struct connection *c, const char *header)
{
    bool is_openwire = memcmp(header + 4, "\1Act", 4) == 0;
    if (is_openwire || memcmp(header, "ARTEMIS", 7) == 0)
        LOG_REJECTION(c,
                      "closed the connection of an ActiveMQ client; use Qpid JMS with an amqp:// URL instead",
                      "peer=%s listener=%s protocol=%s", c->session.peer, c->session.listener,
                      is_openwire ? "OpenWire" : "Core");
    else
        LOG_REJECTION(c, "closed a connection that does not use AMQP 0-9-1 or 1.0", "peer=%s listener=%s",
                      c->session.peer, c->session.listener);
}

void amqp_handshake_start(struct amqp_connection *c, const void *protocol_header)
{
    if (memcmp(protocol_header, AMQP_PROTOCOL_HEADER, AMQP_PROTOCOL_HEADER_SIZE) != 0) {
        log_foreign_header(&c->base, protocol_header);
        amqp_send_bytes(c, AMQP_PROTOCOL_HEADER, AMQP_PROTOCOL_HEADER_SIZE);
        connection_fail(&c->base, ERR_PROTOCOL, NULL);
        return;
    }
    struct bytes *properties = &c->frontend->table;
    bytes_clear(properties);
    put_server_properties(properties);
    c->phase = AMQP_AWAITS_START_OK;
    amqp_send_method(c, 0,
                     &(struct amqp_method){.kind = AMQP_CONNECTION_START,
                                           .version_minor = 9,
                                           .properties = {(const char *)properties->data, properties->size},
                                           .mechanism = amqp_text_of(amqp_sasl_mechanisms(c)),
                                           .locale = amqp_text_of("en_US")});
}

/* ---- start-ok ---- */

/* Returns the content of a field of this type, or an empty text. */
static struct amqp_text field_of(struct amqp_text table, const char *name, enum amqp_type type)
{
    struct amqp_value value;
    return amqp_table_find(table, name, &value) && value.type == type ? value.bytes : (struct amqp_text){0};
}

static bool has_capability(struct amqp_text properties, const char *name)
{
    struct amqp_value value;
    return amqp_table_find(field_of(properties, "capabilities", AMQP_TABLE), name, &value) &&
           amqp_value_is_true(value);
}

static const struct known_client {
    const char *property, *value, *version_prefix;
    unsigned quirks;
} known_clients[] = {
    /* Celery raises its prefetch for each scheduled task that it holds, and expects that to apply to its
     * running consumers. It sets the flag `global` only for a server that is named RabbitMQ. */
    {"product", "py-amqp", "", AMQP_QOS_IS_GLOBAL},
    /* Its applications cannot clear the flag, and expect their own messages. */
    {"client_api", "EasyNetQ", "", AMQP_ALWAYS_SETS_NO_LOCAL},
    /* It returns the application's heartbeat unchanged, where most libraries return the lower of that and
     * the proposal. After a long callback, it reads before it checks for the node's heartbeats. */
    {"product", "Pika Python Client Library", "1.", AMQP_GETS_SHORT_HEARTBEAT},
};

static unsigned quirks_of(struct amqp_text properties)
{
    struct amqp_text version = field_of(properties, "version", AMQP_STRING);
    unsigned quirks = 0;
    for (size_t i = 0; i < sizeof(known_clients) / sizeof(known_clients[0]); i++) {
        const struct known_client *k = &known_clients[i];
        size_t size = strlen(k->version_prefix);
        if (amqp_text_is(field_of(properties, k->property, AMQP_STRING), k->value) && version.size >= size &&
            (size == 0 || memcmp(version.data, k->version_prefix, size) == 0))
            quirks |= k->quirks;
    }
    return quirks;
}

static void handle_start_ok(struct amqp_connection *c, const struct amqp_method *m)
{
    struct amqp_text product = field_of(m->properties, "product", AMQP_STRING);
    struct amqp_text name = field_of(m->properties, "connection_name", AMQP_STRING);
    struct amqp_text client_id = name.size > 0 ? name : product;
    session_set_client_id(&c->base.session, client_id.data, client_id.size);
    c->accepts_cancel = has_capability(m->properties, "consumer_cancel_notify");
    c->accepts_blocked = has_capability(m->properties, "connection.blocked");
    c->quirks = quirks_of(m->properties);
    amqp_sasl_log_in(c, m->mechanism, m->secret);
}

void amqp_handshake_logged_in(struct amqp_connection *c)
{
    uint16_t heartbeat_s = c->quirks & AMQP_GETS_SHORT_HEARTBEAT ? AMQP_SHORT_HEARTBEAT_S : AMQP_HEARTBEAT_S;
    c->phase = AMQP_AWAITS_TUNE_OK;
    amqp_send_method(c, 0,
                     &(struct amqp_method){.kind = AMQP_CONNECTION_TUNE,
                                           .channel_max = AMQP_CHANNEL_MAX,
                                           .frame_max = AMQP_FRAME_MAX,
                                           .heartbeat_s = heartbeat_s});
}

/* ---- tune-ok ---- */

static void handle_tune_ok(struct amqp_connection *c, const struct amqp_method *m)
{
    uint32_t frame_max = m->frame_max != 0 ? m->frame_max : AMQP_FRAME_MAX;
    if (frame_max < AMQP_FRAME_MIN_SIZE || frame_max > AMQP_FRAME_MAX) {
        amqp_connection_fail(c, AMQP_NOT_ALLOWED, m->kind, "frame_max %u is not between %d and %d", frame_max,
                             AMQP_FRAME_MIN_SIZE, AMQP_FRAME_MAX);
        return;
    }
    if (m->channel_max > AMQP_CHANNEL_MAX) {
        amqp_connection_fail(c, AMQP_NOT_ALLOWED, m->kind, "channel_max %u is above %d", m->channel_max,
                             AMQP_CHANNEL_MAX);
        return;
    }
    c->frame_max = frame_max;
    c->channel_max = m->channel_max != 0 ? m->channel_max : AMQP_CHANNEL_MAX;
    c->heartbeat_s = m->heartbeat_s;
    c->phase = AMQP_AWAITS_OPEN;
    /* Some clients apply frame_max to the payload alone, and RabbitMQ tolerates that. */
    connection_set_max_frame_size(&c->base, frame_max + AMQP_FRAME_OVERHEAD);
    amqp_connection_start_heartbeats(c);
}

/* ---- open ---- */

struct opening {
    struct definition_req req;
    char vhost[QUEUE_NAME_MAX + 1]; /* A copy, because the request can outlive the connection. */
};

static void complete_open(struct amqp_connection *c, const struct definition_req *req, int status)
{
    c->opening = NULL;
    connection_release(&c->base);
    if (status == ERR_UNKNOWN_VHOST) {
        amqp_connection_fail(c, AMQP_NOT_ALLOWED, AMQP_CONNECTION_OPEN, "vhost %s not found", c->vhost);
    } else if (status != 0) {
        enum amqp_reply code = amqp_reply_of(status);
        amqp_connection_fail(c, amqp_reply_closes_connection(code) ? code : AMQP_NOT_ALLOWED,
                             AMQP_CONNECTION_OPEN, "%s", req->error->message);
    } else if (admission_establish(&c->base)) {
        c->phase = AMQP_RUNNING;
        c->base.entry.describe = amqp_describe;
        c->frontend->opened_connections++;
        amqp_connection_update_flow(c);
        amqp_send_method(c, 0, &(struct amqp_method){.kind = AMQP_CONNECTION_OPEN_OK});
    }
}

static void on_vhost_found(struct definition_req *req, int status)
{
    struct request *r = req->data;
    if (r->connection != NULL)
        complete_open(amqp_connection_of(r->connection), req, status);
    request_finish(r);
}

static void cancel_open(struct request *r)
{
    struct opening *opening = r->state;
    async_cancel(&opening->req.async);
    request_detach(r);
}

static void handle_open(struct amqp_connection *c, const struct amqp_method *m)
{
    if (!amqp_text_to_string(m->vhost, c->vhost)) {
        amqp_connection_fail(c, AMQP_NOT_ALLOWED, m->kind, "the name of the vhost contains a zero byte");
        return;
    }
    struct request *r = c->opening = request_create(&c->base, &c->requests, slice_none(), 0);
    struct opening *opening = request_state(r, sizeof(*opening));
    strcpy(opening->vhost, c->vhost);
    opening->req.data = r;
    r->cancel = cancel_open;
    connection_hold(&c->base); /* A client may send channel.open without waiting. */
    vhost_find(&c->base.session, &opening->req, opening->vhost, on_vhost_found);
}

void amqp_handshake_method(struct amqp_connection *c, const struct amqp_method *m)
{
    if (m->kind == AMQP_CONNECTION_CLOSE) {
        c->client_is_closing = true;
        amqp_connection_begin_close(c);
    } else if (c->phase == AMQP_AWAITS_START_OK && m->kind == AMQP_CONNECTION_START_OK) {
        handle_start_ok(c, m);
    } else if (c->phase == AMQP_AWAITS_TUNE_OK && m->kind == AMQP_CONNECTION_TUNE_OK) {
        handle_tune_ok(c, m);
    } else if (c->phase == AMQP_AWAITS_OPEN && m->kind == AMQP_CONNECTION_OPEN) {
        handle_open(c, m);
    } else if (c->phase == AMQP_RUNNING && m->kind == AMQP_CONNECTION_UPDATE_SECRET) {
        amqp_sasl_update_secret(c, m->secret);
    } else if (c->phase != AMQP_CLOSING) {
        const struct amqp_method_info *info = amqp_method_info(m->kind);
        amqp_connection_fail(
            c, info->class_id == AMQP_CLASS_CONNECTION ? AMQP_COMMAND_INVALID : AMQP_CHANNEL_ERROR, m->kind,
            "unexpected %s on channel 0", info->name);
    }
}
