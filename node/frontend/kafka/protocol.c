/* The framing and the connection_protocol callbacks of Kafka. */
#include "node/frontend/kafka/protocol.h"
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/share/share_call.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/util/memory.h"

enum { LENGTH_SIZE = 4, HEADER_MIN_SIZE = 8 };

/* ---- frames ---- */

static ssize_t find_frame_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                              size_t scanned)
{
    (void)reader;
    (void)scanned;
    if (available < LENGTH_SIZE)
        return 0;
    uint32_t length = load_be32(data);
    if (length > INT32_MAX || length < HEADER_MIN_SIZE)
        return ERR_PROTOCOL;
    return LENGTH_SIZE + (ssize_t)length;
}

/* Unlike a request, a bare token may be shorter than a header. */
static ssize_t find_token_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                              size_t scanned)
{
    (void)reader;
    (void)scanned;
    if (available < LENGTH_SIZE)
        return 0;
    uint32_t length = load_be32(data);
    return length > SASL_MESSAGE_MAX ? ERR_TOO_LARGE : LENGTH_SIZE + (ssize_t)length;
}

void kafka_connection_expect_bare_tokens(struct kafka_connection *c, bool are_expected)
{
    frame_reader_set_framing(&c->base.input, are_expected ? find_token_end : find_frame_end);
}

static void open(struct connection *base)
{
    struct kafka_connection *c = kafka_connection_of(base);
    base->state = CONNECTION_OPEN;
    frame_reader_init(&base->input, &base->server->pool, find_frame_end, LENGTH_SIZE + KAFKA_FRAME_MAX_SIZE);
    /* A Kafka client reconnects to the advertised address even if there is only one node. */
    if (base->listener->config->advertises_local_address)
        session_set_local_host(&base->session, env_stream_local_host(base->stream));
    list_init(&c->waiting);
    list_init(&c->running);
    list_init(&c->share_sessions);
    unacked_table_init(&c->unacked, &kafka_frontend(base->server)->unacked);
}

/* Reads `acks` without decoding the request. Only the transactional id precedes it, which must be null or
 * empty with acks=0. */
static bool is_produce_without_acks(struct slice frame)
{
    enum { FIRST_WITH_TRANSACTIONAL_ID = 3, FIRST_FLEXIBLE = 9 };
    struct kafka_request_header header = {0};
    struct reader reader;
    size_t size;
    if (load_be16(frame.data) != KAFKA_API_PRODUCE ||
        kafka_request_header_decode(frame.data, frame.size, &header, &size) != 0)
        return false;
    reader_init(&reader, frame.data + size, frame.size - size);
    bool has_id = header.api_version >= FIRST_FLEXIBLE
                      ? reader_u8(&reader) > 1
                      : header.api_version >= FIRST_WITH_TRANSACTIONAL_ID && (int16_t)reader_u16(&reader) > 0;
    return !has_id && reader_u16(&reader) == 0;
}

static int next_frame(struct connection *base)
{
    struct kafka_connection *c = kafka_connection_of(base);
    unsigned char *frame;
    size_t size;
    int rv = frame_reader_next(&base->input, &frame, &size);
    if (rv != 1)
        return rv;
    if (base->input.find_end == find_token_end) {
        connection_login_step(base, NULL,
                              (struct sasl_text){(char *)frame + LENGTH_SIZE, size - LENGTH_SIZE});
        return 1;
    }
    struct slice bytes = frame_reader_take(&base->input, frame + LENGTH_SIZE, size - LENGTH_SIZE);
    c->produces_without_acks = c->produces_without_acks || is_produce_without_acks(bytes);
    if (!refresh_admits(c, (int16_t)load_be16(bytes.data))) {
        slice_unref(&bytes);
        return 1;
    }
    kafka_request_create(c, bytes);
    kafka_connection_advance(c);
    return 1;
}

/* ---- connection_protocol callbacks ---- */

static void send_error(struct connection *base, int error, const char *message)
{
    /* Kafka has no message for connection errors. The node logs the reason, and the client only sees the
     * connection close. */
    (void)base;
    (void)error;
    (void)message;
}

static void output_ready(struct connection *base)
{
    kafka_connection_advance(kafka_connection_of(base));
}

static void end_streams(struct connection *base, int error)
{
    struct kafka_connection *c = kafka_connection_of(base);
    (void)error;
    kafka_request_end_waits(c);
    if (env_timer_running(&c->muted))
        kafka_connection_unmute(c);
}

static void end_waits(struct connection *base)
{
    kafka_request_end_waits(kafka_connection_of(base));
}

static void detach(struct connection *base)
{
    struct kafka_connection *c = kafka_connection_of(base);
    env_timer_stop(base->server->env, &c->muted);
    refresh_remove(c);
    kafka_request_detach_all(c);
    share_sessions_end(&c->share_sessions);
    unacked_table_close(&c->unacked);
    env_task_stop(base->server->env, &c->later);
}

const struct connection_protocol kafka_protocol = {
    .name = "Kafka",
    .size = sizeof(struct kafka_connection),
    .start = kafka_frontend_start,
    .stop = kafka_frontend_stop,
    .open = open,
    .next_frame = next_frame,
    .foreign = frame_sniff_foreign_to_kafka,
    .send_error = send_error,
    .send_login_result = kafka_send_login_result,
    .output_ready = output_ready,
    .end_streams = end_streams,
    .end_waits = end_waits,
    .detach = detach,
};
