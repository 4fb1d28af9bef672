/* Framing, request ordering and muting of a Kafka connection. */
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/kafka_connection.h"
#include "node/frontend/kafka/share/share_call.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum { LENGTH_SIZE = 4, HEADER_MIN_SIZE = 8 };

static void mute_for(struct kafka_connection *c, uint64_t delay_ns);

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

/* ---- request ordering ---- */

static struct request *first(const struct list *q)
{
    return LIST_ITEM(list_first(q), struct request, node);
}

static bool may_begin(struct kafka_connection *c)
{
    if (list_empty(&c->waiting) || connection_output_full(&c->base) || env_timer_running(&c->muted))
        return false;
    if (list_empty(&c->running))
        return true;
    return c->running_others == 0 && kafka_request_is_produce(first(&c->waiting));
}

/* The time slice, within one loop iteration, for requests that queued up behind a slow request. */
struct time_slice {
    unsigned begun;
    uint64_t end_ns;
};

/* Counts a request and returns true if it may start within the time slice. The slice begins with the second
 * request, so the common case of a single request does not read the clock. */
static bool time_slice_admit(struct time_slice *time_slice, struct env *env)
{
    time_slice->begun++;
    if (time_slice->begun == 2)
        time_slice->end_ns = env_clock_ns(env) + CONNECTION_TIME_SLICE_MS * NS_PER_MS;
    return time_slice->begun <= 2 || env_clock_ns(env) <= time_slice->end_ns;
}

static void on_turn(struct env_timer *timer)
{
    struct kafka_connection *c = container_of(timer, struct kafka_connection, muted);
    kafka_connection_advance(c);
}

/* Delays a produce request while its budget is in debt, which other connections may have caused. The
 * connection keeps reading, to notice a client that gives up. If that client expects acknowledgements, it has
 * probably sent the request again, so it yields to the others and may reach the stall timeout. */
static bool awaits_quota(struct kafka_connection *c, const struct request *r)
{
    struct session *session = &c->base.session;
    struct kafka_request_header header = {0};
    size_t size;
    if (!kafka_request_is_produce(r) || login_is_required(&c->base.login) ||
        kafka_request_header_decode(r->payload.data, r->payload.size, &header, &size) != 0)
        return false;
    session_set_client_id(session, header.client_id.data,
                          header.client_id.size > 0 ? (size_t)header.client_id.size : 0);
    bool has_given_up = c->base.input_ended && !c->produces_without_acks;
    uint32_t delay_ms =
        has_given_up ? session_charge(session, QUOTA_PRODUCE, 0) : session_turn_ms(session, QUOTA_PRODUCE);
    if (delay_ms == 0)
        return false;
    env_timer_start(c->base.server->env, &c->muted, delay_ms * NS_PER_MS, on_turn);
    if (!has_given_up)
        connection_keep_alive(&c->base);
    return true;
}

static bool step(struct kafka_connection *c, struct time_slice *time_slice)
{
    if (!list_empty(&c->running) && first(&c->running)->responded) {
        kafka_request_send(first(&c->running));
        return true;
    }
    if (!may_begin(c) || awaits_quota(c, first(&c->waiting)))
        return false;
    if (!time_slice_admit(time_slice, c->base.server->env)) {
        mute_for(c, 0); /* Yield until the next loop iteration. */
        return false;
    }
    kafka_request_begin(first(&c->waiting));
    if (c->running_others > 0 && connection_is_leaving(&c->base))
        kafka_request_end_waits(c);
    return true;
}

void kafka_connection_advance(struct kafka_connection *c)
{
    if (c->advancing)
        return;
    struct time_slice time_slice = {0};
    c->advancing = true;
    while (connection_is_open(&c->base) && step(c, &time_slice))
        ;
    c->advancing = false;
}

static void on_later(struct env_task *task)
{
    kafka_connection_advance(container_of(task, struct kafka_connection, later));
}

void kafka_connection_advance_later(struct kafka_connection *c)
{
    if (!c->advancing)
        env_defer(c->base.server->env, &c->later, on_later);
}

/* ---- muting ---- */

static void unmute(struct kafka_connection *c)
{
    env_timer_stop(c->base.server->env, &c->muted);
    connection_release(&c->base);
    kafka_connection_advance(c);
}

static void on_unmute(struct env_timer *timer)
{
    unmute(container_of(timer, struct kafka_connection, muted));
}

static void mute_for(struct kafka_connection *c, uint64_t delay_ns)
{
    env_timer_start(c->base.server->env, &c->muted, delay_ns, on_unmute);
    connection_hold(&c->base);
}

void kafka_connection_mute(struct kafka_connection *c, uint32_t ms)
{
    struct env *env = c->base.server->env;
    uint64_t delay_ns = ms * NS_PER_MS;
    if (ms == 0 || c->muted_until_ns >= env_now_ns(env) + delay_ns)
        return;
    c->muted_until_ns = env_now_ns(env) + delay_ns;
    mute_for(c, delay_ns);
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
        unmute(c);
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
