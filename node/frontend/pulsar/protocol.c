/* The connection_protocol callbacks of Pulsar: frames, and the dispatch of commands. */
#include "node/frontend/pulsar/call.h"
#include "node/frontend/pulsar/consumers/consumers.h"
#include "node/frontend/pulsar/handshake.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { COMMAND_MAX_BYTES = 1024 * 1024 };

/* ---- the end of a connection ---- */

static void end_consumers(struct connection *base)
{
    pulsar_consumers_close(pulsar_connection_of(base));
}

static void send_error(struct connection *base, int error, const char *message)
{
    if (base->state == CONNECTION_NEW)
        pulsar_send_error(pulsar_connection_of(base), UINT64_MAX, pulsar_code_of(error),
                          message != NULL ? message : error_text(error));
    end_consumers(base);
}

static void end_streams(struct connection *base, int error)
{
    (void)error;
    end_consumers(base);
}

static void detach(struct connection *base)
{
    struct pulsar_connection *c = pulsar_connection_of(base);
    pulsar_consumers_close(c);
    pulsar_producers_detach(c);
    pulsar_watchers_detach(c);
    pulsar_call_detach(c);
    pulsar_charge_command(c, 0);
    if (c->waits & PULSAR_WAIT_METADATA)
        discovery_stop(&c->metadata_wait);
    env_timer_stop(base->server->env, &c->keep_alive);
    env_timer_stop(base->server->env, &c->refresh);
}

/* ---- commands ---- */

/* The response to COORDINATOR_CONNECT has the next type, and the fields of ERROR. */
static void reject_transactions(struct pulsar_connection *c, const Pulsar__Command *command)
{
    static const char text[] = "Pulsar's transactions are not supported; disable them in the client";
    Pulsar__Error error = PULSAR__ERROR__INIT;
    error.code = PULSAR__CODE__NOT_ALLOWED;
    error.text = pulsar_error_text(error.code, text);
    if (command->type == PULSAR__COMMAND__TYPE__NEW_TRANSACTION) {
        pulsar_send_error(c, command->new_transaction->request_id, error.code, text);
        return;
    }
    error.request_id = command->coordinator_connect->request_id;
    pulsar_note_rejection(c, error.code, text);
    pulsar_send(c, PULSAR__COMMAND__TYPE__COORDINATOR_CONNECT + 1, &error);
}

static void execute(struct pulsar_connection *c, const Pulsar__Command *command, const unsigned char *bytes,
                    size_t size, struct reader rest)
{
    switch (command->type) {
    case PULSAR__COMMAND__TYPE__SEND:
        pulsar_producer_send(c, command->send, rest);
        break;
    case PULSAR__COMMAND__TYPE__FLOW:
    case PULSAR__COMMAND__TYPE__ACK:
    case PULSAR__COMMAND__TYPE__REDELIVER:
    case PULSAR__COMMAND__TYPE__SEEK:
    case PULSAR__COMMAND__TYPE__UNSUBSCRIBE:
    case PULSAR__COMMAND__TYPE__CLOSE_CONSUMER:
    case PULSAR__COMMAND__TYPE__LAST_ID:
    case PULSAR__COMMAND__TYPE__STATS:
        pulsar_consumers_execute(c, command);
        break;
    case PULSAR__COMMAND__TYPE__PARTITIONS:
    case PULSAR__COMMAND__TYPE__PRODUCER:
    case PULSAR__COMMAND__TYPE__SUBSCRIBE:
    case PULSAR__COMMAND__TYPE__GET_SCHEMA:
    case PULSAR__COMMAND__TYPE__ADD_SCHEMA:
    case PULSAR__COMMAND__TYPE__LIST_TOPICS:
    case PULSAR__COMMAND__TYPE__WATCH_TOPICS:
        pulsar_call_start(c, bytes, size);
        break;
    case PULSAR__COMMAND__TYPE__CONNECT:
        pulsar_connect(c, command->connect);
        break;
    case PULSAR__COMMAND__TYPE__AUTH_RESPONSE:
        pulsar_renew_login(c, command->auth_response);
        break;
    case PULSAR__COMMAND__TYPE__CLOSE_PRODUCER:
        pulsar_producer_close(c, command->close_producer);
        break;
    case PULSAR__COMMAND__TYPE__LOOKUP:
        pulsar_lookup(c, command->lookup);
        break;
    case PULSAR__COMMAND__TYPE__PING:
        pulsar_send(c, PULSAR__COMMAND__TYPE__PONG, &(Pulsar__Empty)PULSAR__EMPTY__INIT);
        break;
    case PULSAR__COMMAND__TYPE__PONG:
        c->pongs++;
        break;
    case PULSAR__COMMAND__TYPE__NEW_TRANSACTION:
    case PULSAR__COMMAND__TYPE__COORDINATOR_CONNECT:
        reject_transactions(c, command);
        break;
    case PULSAR__COMMAND__TYPE__CLOSE_WATCHER:
        pulsar_watcher_close(c, command->close_watcher);
        break;
    default:
        pulsar_fail(c, "the client sent a command that only a broker sends");
    }
}

/* Returns true if the command has the field that its type names. An empty message may be left out. */
static bool is_complete(const Pulsar__Command *command)
{
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field(&pulsar__command__descriptor, (unsigned)command->type);
    return field != NULL && field->type == PROTOBUF_C_TYPE_MESSAGE &&
           (field->descriptor == &pulsar__empty__descriptor ||
            *(void *const *)((const char *)command + field->offset) != NULL);
}

/* ---- frames ---- */

static bool is_http(const unsigned char *data)
{
    return memcmp(data, "GET ", 4) == 0 || memcmp(data, "PUT ", 4) == 0 || memcmp(data, "POST", 4) == 0 ||
           memcmp(data, "DELE", 4) == 0;
}

static void reject_http(struct pulsar_connection *c)
{
    static const char response[] =
        "HTTP/1.1 501 Not Implemented\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n"
        "{\"reason\":\"" PULSAR_ADMIN_REJECTION "\"}\n";
    memcpy(connection_reserve_output(&c->base, strlen(response)), response, strlen(response));
    pulsar_fail(c, PULSAR_ADMIN_REJECTION);
}

static int next_frame(struct connection *base)
{
    struct pulsar_connection *c = pulsar_connection_of(base);
    const unsigned char *next = frame_reader_peek(&base->input);
    c->silent_intervals = 0;
    if (next != NULL && !is_http(next) && load_be32(next) >= 6 && next[9] == PULSAR__COMMAND__TYPE__SEND &&
        connection_awaits_quota(base))
        return 0;
    unsigned char *data;
    size_t size;
    int rv = frame_reader_next(&base->input, &data, &size);
    if (rv != 1)
        return rv;
    if (is_http(data)) {
        reject_http(c);
        return 1;
    }
    struct reader rest;
    reader_init(&rest, data + 4, size - 4);
    size = reader_u32(&rest);
    const unsigned char *bytes = reader_bytes(&rest, size);
    struct arena *arena = &c->frontend->arena;
    const Pulsar__Command *command = rest.failed || size > COMMAND_MAX_BYTES
                                         ? NULL
                                         : pulsar__command__unpack(arena_allocator(arena), size, bytes);
    c->frontend->counters[PULSAR_COMMANDS]++;
    /* A SEND that does not begin with its type would have escaped the quota. */
    if (command == NULL || !is_complete(command) ||
        (command->type == PULSAR__COMMAND__TYPE__SEND && bytes[1] != PULSAR__COMMAND__TYPE__SEND))
        pulsar_fail(c, "a command is malformed, too large or not supported");
    else if ((base->state == CONNECTION_NEW) != (command->type == PULSAR__COMMAND__TYPE__CONNECT))
        pulsar_fail(c, "CONNECT must be the first command, and only the first");
    else
        execute(c, command, bytes, size, rest);
    arena_reset(arena);
    return 1;
}

static ssize_t find_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                        size_t scanned)
{
    (void)reader;
    (void)scanned;
    return available < 4 ? 0 : is_http(data) ? 4 : (ssize_t)load_be32(data) + 4;
}

static const char *detect_foreign(const void *first)
{
    if (load_be32(first) <= PULSAR_FRAME_MAX_BYTES || is_http(first))
        return NULL;
    return memcmp(first, "AMQP", 4) == 0 ? "AMQP" : frame_sniff_foreign(first);
}

/* ---- the start of a connection ---- */

static void on_handshake_timeout(struct env_timer *timer)
{
    pulsar_fail(pulsar_connection_of(container_of(timer, struct connection, timer)), "CONNECT has timed out");
}

static void open(struct connection *base)
{
    struct pulsar_connection *c = pulsar_connection_of(base);
    struct server *s = base->server;
    base->state = CONNECTION_NEW;
    c->frontend = server_connection_state(s, &pulsar_protocol);
    frame_reader_init(&base->input, &s->pool, find_end, PULSAR_FRAME_MAX_BYTES);
    env_timer_start(s->env, &base->timer, PRELOGIN_TIMEOUT_MS * NS_PER_MS, on_handshake_timeout);
    pulsar_start_keep_alive(c);
}

static void output_ready(struct connection *base)
{
    pulsar_watchers_output_ready(pulsar_connection_of(base));
    pulsar_consumers_output_ready(pulsar_connection_of(base));
}

static void *start(struct server *s)
{
    static const char *const metrics[PULSAR_COUNTERS][2] = {
        {"flotilla_pulsar_commands_total", "Commands that Pulsar clients sent."},
        {"flotilla_pulsar_sends_total", "Messages or batches of Pulsar producers that were stored."},
        {"flotilla_pulsar_duplicates_total", "Messages or batches of Pulsar producers that were duplicates."},
        {"flotilla_pulsar_deliveries_total", "Messages delivered to Pulsar clients."},
        {"flotilla_pulsar_rejections_total", "Pulsar commands that were denied, invalid or over a limit."},
        {"flotilla_pulsar_redelivery_requests_total",
         "Requests of Pulsar consumers to deliver messages again."},
        {"flotilla_pulsar_seeks_total", "Completed seeks of Pulsar consumers and readers."},
        {"flotilla_pulsar_consumer_disconnects_total",
         "Pulsar consumers and readers that the node told to subscribe again."}};
    struct pulsar_frontend *f = memory_zalloc(sizeof *f);
    /* An ACK of the largest size, whose ids take ten times their bytes, must fit. */
    arena_init(&f->arena, 16 * COMMAND_MAX_BYTES);
    for (unsigned i = 0; i < PULSAR_COUNTERS; i++)
        metrics_add_counter(s->metrics, &f->metrics[i], metrics[i][0], metrics[i][1], "", &f->counters[i]);
    return f;
}

static void stop(struct server *s, void *state)
{
    struct pulsar_frontend *f = state;
    (void)s;
    for (unsigned i = 0; i < PULSAR_COUNTERS; i++)
        metrics_remove(&f->metrics[i]);
    arena_close(&f->arena);
    free(f);
}

const struct connection_protocol pulsar_protocol = {
    .name = "Pulsar",
    .size = sizeof(struct pulsar_connection),
    .has_handshake = true,
    .needs_routing = true,
    .start = start,
    .stop = stop,
    .open = open,
    .next_frame = next_frame,
    .foreign = detect_foreign,
    .send_error = send_error,
    .send_login_result = pulsar_login_result,
    .output_ready = output_ready,
    .end_streams = end_streams,
    .end_waits = end_consumers,
    .detach = detach,
};
