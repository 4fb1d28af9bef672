/* Publishes and consumes with rabbitmq-c, and records each event in the verifier. */
#include "tests/torture/queues/amqp_client.h"

#include <amqp_ssl_socket.h>
#include <amqp_tcp_socket.h>
#include <stdlib.h>

enum {
    CHANNEL = 1,
    HEARTBEAT_S = 3,
    CALL_TIMEOUT_S = 10,
    RECONNECT_MS = 100,
    POLL_US = 10000,
    UNCONFIRMED_MAX = 500,
    PREFETCH = 50,
    /* The periods have no common factor with each other or with WORK_QUEUES, so all combinations occur. */
    REQUEUE_PERIOD = 7,
    REJECT_PERIOD = 10
};

const char *const work_queues[WORK_QUEUES] = {QUEUE_PREFIX "-1", QUEUE_PREFIX "-2", QUEUE_PREFIX "-3"};

/* ---- errors ---- */

static void record_failure(struct amqp_client *client, amqp_method_number_t method, unsigned code,
                           amqp_bytes_t text)
{
    if (!client->has_failed) {
        snprintf(client->error, sizeof(client->error), "node %u sent %s %u %.*s", client->node + 1,
                 amqp_method_name(method), code, (int)text.len, (const char *)text.bytes);
        client->has_failed = true;
    }
}

/* Checks a method that the client did not ask for. A fault may cause a pause or close a connection, but must
 * not cause an error. Returns true if the connection remains usable. */
static bool check_method(struct amqp_client *client, amqp_method_t method)
{
    const amqp_connection_close_t *connection_close = method.decoded;
    const amqp_channel_close_t *channel_close = method.decoded;
    switch (method.id) {
    case AMQP_CONNECTION_BLOCKED_METHOD:
    case AMQP_CONNECTION_UNBLOCKED_METHOD:
        return true;
    case AMQP_CONNECTION_CLOSE_METHOD:
        if (connection_close->reply_code != AMQP_CONNECTION_FORCED) {
            record_failure(client, method.id, connection_close->reply_code, connection_close->reply_text);
        }
        return false;
    case AMQP_CHANNEL_CLOSE_METHOD:
        record_failure(client, method.id, channel_close->reply_code, channel_close->reply_text);
        return false;
    default:
        record_failure(client, method.id, 0, amqp_cstring_bytes("unexpectedly"));
        return false;
    }
}

static bool check_reply(struct amqp_client *client, amqp_rpc_reply_t reply)
{
    if (reply.reply_type == AMQP_RESPONSE_SERVER_EXCEPTION) {
        check_method(client, reply.reply);
    }
    return reply.reply_type == AMQP_RESPONSE_NORMAL;
}

static bool call_succeeded(struct amqp_client *client)
{
    return check_reply(client, amqp_get_rpc_reply(client->connection));
}

/* ---- connections ---- */

/* Without the capability connection.blocked, a full disk would close the connection with an error. */
static bool log_in(struct amqp_client *client)
{
    const struct amqp_workload *w = client->workload;
    amqp_table_entry_t blocked = {amqp_cstring_bytes("connection.blocked"),
                                  {.kind = AMQP_FIELD_KIND_BOOLEAN, .value.boolean = true}};
    amqp_table_entry_t capabilities = {amqp_cstring_bytes("capabilities"),
                                       {.kind = AMQP_FIELD_KIND_TABLE, .value.table = {1, &blocked}}};
    return check_reply(client, amqp_login_with_properties(client->connection, "/", 0, AMQP_DEFAULT_FRAME_SIZE,
                                                          HEARTBEAT_S, &(amqp_table_t){1, &capabilities},
                                                          AMQP_SASL_METHOD_PLAIN,
                                                          w->cluster->secure ? w->user.user : "guest",
                                                          w->cluster->secure ? w->password : "guest"));
}

/* Opens a connection with one channel. The caller destroys the connection, also after a failure. */
static bool open_channel(struct amqp_client *client)
{
    const struct amqp_workload *w = client->workload;
    const struct local_node *node = &w->cluster->nodes[client->node];
    const struct timeval timeout = {.tv_sec = CALL_TIMEOUT_S};
    amqp_connection_state_t connection = client->connection = amqp_new_connection();
    amqp_socket_t *socket =
        w->cluster->secure ? amqp_ssl_socket_new(connection) : amqp_tcp_socket_new(connection);
    if (w->cluster->secure) {
        amqp_ssl_socket_set_cacert(socket, w->user.ca_file);
        /* rabbitmq-c 0.11 does not match IP addresses against a certificate. It still verifies the issuer. */
        amqp_ssl_socket_set_verify_hostname(socket, false);
    }
    amqp_set_handshake_timeout(connection, &timeout);
    amqp_set_rpc_timeout(connection, &timeout);
    if (amqp_socket_open_noblock(socket, node->host, local_port(node, "amqp"), &timeout) != AMQP_STATUS_OK ||
        !log_in(client)) {
        return false;
    }
    amqp_channel_open(connection, CHANNEL);
    return call_succeeded(client);
}

static bool declare_queue(struct amqp_client *client, const char *name, amqp_table_t arguments)
{
    const bool passive = false, durable = true, exclusive = false, auto_delete = false;
    amqp_queue_declare(client->connection, CHANNEL, amqp_cstring_bytes(name), passive, durable, exclusive,
                       auto_delete, arguments);
    return call_succeeded(client);
}

static amqp_table_entry_t text_argument(const char *name, const char *text)
{
    return (amqp_table_entry_t){amqp_cstring_bytes(name),
                                {.kind = AMQP_FIELD_KIND_UTF8, .value.bytes = amqp_cstring_bytes(text)}};
}

bool amqp_client_declare(struct amqp_client *client)
{
    amqp_table_entry_t arguments[] = {text_argument("x-dead-letter-exchange", ""),
                                      text_argument("x-dead-letter-routing-key", DEAD_LETTER_QUEUE)};
    bool ok = open_channel(client) && declare_queue(client, DEAD_LETTER_QUEUE, amqp_empty_table);
    for (unsigned i = 0; ok && i < WORK_QUEUES; i++) {
        ok = declare_queue(client, work_queues[i], (amqp_table_t){CLI_COUNT(arguments), arguments});
    }
    amqp_destroy_connection(client->connection);
    return ok;
}

/* ---- publishing ---- */

/* The delivery tags from `oldest` to `next` - 1. Each slot is at its tag modulo UNCONFIRMED_MAX. */
struct window {
    uint64_t oldest, next;
    struct {
        uint64_t number;
        bool is_pending;
    } slots[UNCONFIRMED_MAX];
};

static bool publish_next(struct amqp_client *client, struct window *window)
{
    struct queue_verifier *verifier = &client->workload->verifier;
    const amqp_basic_properties_t properties = {._flags = AMQP_BASIC_DELIVERY_MODE_FLAG,
                                                .delivery_mode = AMQP_DELIVERY_PERSISTENT};
    const bool mandatory = true, immediate = false;
    char body[QUEUE_BODY_SIZE];
    uint64_t number = client->workload->next_number++, slot = window->next++ % UNCONFIRMED_MAX;
    if (number >= verifier->capacity) {
        return false;
    }
    window->slots[slot].number = number;
    window->slots[slot].is_pending = true;
    queue_body(number, body);
    queue_verifier_record(verifier, number, QUEUE_SENT);
    return amqp_basic_publish(client->connection, CHANNEL, amqp_empty_bytes,
                              amqp_cstring_bytes(work_queues[number % WORK_QUEUES]), mandatory, immediate,
                              &properties, (amqp_bytes_t){sizeof(body), body}) == AMQP_STATUS_OK;
}

static void resolve(struct amqp_client *client, struct window *window, uint64_t last, bool multiple,
                    bool is_confirmed)
{
    if (last < window->oldest || last >= window->next) {
        record_failure(client, AMQP_BASIC_ACK_METHOD, 0, amqp_cstring_bytes("for a tag that is not pending"));
        return;
    }
    for (uint64_t tag = multiple ? window->oldest : last; tag <= last; tag++) {
        uint64_t slot = tag % UNCONFIRMED_MAX;
        if (window->slots[slot].is_pending && is_confirmed) {
            queue_verifier_record(&client->workload->verifier, window->slots[slot].number, QUEUE_CONFIRMED);
            client->progress++;
        }
        window->slots[slot].is_pending = false;
    }
    while (window->oldest < window->next && !window->slots[window->oldest % UNCONFIRMED_MAX].is_pending) {
        window->oldest++;
    }
}

/* Waits briefly for one frame. Returns false if the connection has failed. */
static bool read_confirmation(struct amqp_client *client, struct window *window)
{
    amqp_frame_t frame;
    int status = amqp_simple_wait_frame_noblock(client->connection, &frame, &(struct timeval){0, POLL_US});
    if (status != AMQP_STATUS_OK) {
        return status == AMQP_STATUS_TIMEOUT;
    }
    if (frame.payload.method.id == AMQP_BASIC_ACK_METHOD) {
        const amqp_basic_ack_t *ack = frame.payload.method.decoded;
        resolve(client, window, ack->delivery_tag, ack->multiple, true);
    } else if (frame.payload.method.id == AMQP_BASIC_NACK_METHOD) {
        const amqp_basic_nack_t *nack = frame.payload.method.decoded;
        resolve(client, window, nack->delivery_tag, nack->multiple, false);
    } else {
        return check_method(client, frame.payload.method);
    }
    return true;
}

static void publish(struct amqp_client *client)
{
    struct window window = {.oldest = 1, .next = 1};
    uint64_t start_ns = cli_now_ns();
    amqp_confirm_select(client->connection, CHANNEL);
    for (bool ok = call_succeeded(client); ok && !client->is_stopping;) {
        bool is_due = window.next <= (cli_now_ns() - start_ns) / (1000000000 / client->workload->rate);
        ok = is_due && window.next - window.oldest < UNCONFIRMED_MAX ? publish_next(client, &window)
                                                                     : read_confirmation(client, &window);
        amqp_maybe_release_buffers(client->connection);
    }
}

/* ---- consuming ---- */

/* A message's last settlement depends only on its number, so an acknowledgement that the broker never
 * received cannot hide a missing dead letter. Returns the status of rabbitmq-c. */
static int settle(struct amqp_client *client, const amqp_envelope_t *delivery)
{
    struct queue_verifier *verifier = &client->workload->verifier;
    const bool multiple = false, requeue = true;
    uint64_t number, tag = delivery->delivery_tag;
    if (!queue_verifier_identify(verifier, delivery->message.body.bytes, delivery->message.body.len,
                                 &number)) {
        return amqp_basic_ack(client->connection, CHANNEL, tag, multiple);
    }
    queue_verifier_record(verifier, number, delivery->redelivered ? QUEUE_REDELIVERY : QUEUE_FIRST_DELIVERY);
    if (number % REQUEUE_PERIOD == 0 && !delivery->redelivered) {
        return amqp_basic_nack(client->connection, CHANNEL, tag, multiple, requeue);
    }
    if (number % REJECT_PERIOD == 0) {
        queue_verifier_record(verifier, number, QUEUE_REJECTED);
        return amqp_basic_reject(client->connection, CHANNEL, tag, !requeue);
    }
    queue_verifier_record(verifier, number, QUEUE_ACKNOWLEDGED);
    return amqp_basic_ack(client->connection, CHANNEL, tag, multiple);
}

/* Waits briefly for one delivery. Returns false if the connection has failed. */
static bool read_delivery(struct amqp_client *client)
{
    amqp_envelope_t delivery;
    amqp_frame_t frame;
    amqp_rpc_reply_t reply =
        amqp_consume_message(client->connection, &delivery, &(struct timeval){0, POLL_US}, 0);
    if (check_reply(client, reply)) {
        int status = settle(client, &delivery);
        amqp_destroy_envelope(&delivery);
        client->progress++;
        return status == AMQP_STATUS_OK;
    }
    if (reply.library_error == AMQP_STATUS_UNEXPECTED_STATE) { /* The next frame is not a delivery. */
        return amqp_simple_wait_frame(client->connection, &frame) == AMQP_STATUS_OK &&
               check_method(client, frame.payload.method);
    }
    return reply.library_error == AMQP_STATUS_TIMEOUT;
}

static void consume(struct amqp_client *client)
{
    const bool global = false, no_local = false, no_ack = false, exclusive = false;
    amqp_basic_qos(client->connection, CHANNEL, 0, PREFETCH, global);
    bool ok = call_succeeded(client);
    for (unsigned i = 0; ok && i < WORK_QUEUES; i++) {
        amqp_basic_consume(client->connection, CHANNEL, amqp_cstring_bytes(work_queues[i]), amqp_empty_bytes,
                           no_local, no_ack, exclusive, amqp_empty_table);
        ok = call_succeeded(client);
    }
    while (ok && !client->is_stopping) {
        ok = read_delivery(client);
        amqp_maybe_release_buffers(client->connection);
    }
}

/* ---- the thread ---- */

static void *client_main(void *argument)
{
    struct amqp_client *client = argument;
    while (!client->is_stopping) {
        if (open_channel(client)) {
            client->connections++;
            (client->role == AMQP_PUBLISHER ? publish : consume)(client);
        }
        amqp_destroy_connection(client->connection);
        client->node = (client->node + 1) % client->workload->cluster->count;
        cli_sleep_ms(RECONNECT_MS);
    }
    return NULL;
}

void amqp_client_start(struct amqp_client *client)
{
    if (pthread_create(&client->thread, NULL, client_main, client) != 0) {
        abort();
    }
}

void amqp_client_stop(struct amqp_client *client)
{
    client->is_stopping = true;
    pthread_join(client->thread, NULL);
}
