#include "node/frontend/common/connection.h"
#include "node/base/assert.h"
#include "node/base/memory.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    /* Once a loop turn has lasted this long, further input waits for the next one, so that heartbeats are not
     * late. */
    INPUT_TURN_MS = 10,
    /* A connection that has sent only this little is served until the turn has lasted INPUT_LITTLE_TURN_MS:
     * it need not queue behind heavy senders. */
    INPUT_LITTLE_BYTES = 4096,
    INPUT_LITTLE_TURN_MS = 100,
    /* A connection trickles when so many reads in a row end within a frame and bring less than any network
     * carries in one segment. A read costs the same whatever it brings, and everybody waits for it: so all
     * who trickle share a few reads per millisecond, and their bytes gather in the kernel meanwhile. */
    TRICKLE_READS = 8,
    TRICKLE_BYTES = 512,
    TRICKLERS_PER_MS = 4,
};

static void on_alloc(void *data, unsigned char **into, size_t *size);
static void on_read(void *data, ssize_t n);
static const struct env_stream_callbacks stream_callbacks = {on_alloc, on_read};

/* ---- open and close ---- */

struct connection *connection_create(struct listener *listener, struct env_stream *stream)
{
    struct server *s = listener->server;
    const struct connection_protocol *protocol = listener->protocol;
    struct connection *c = memory_zalloc(protocol->size);
    c->protocol = protocol;
    c->server = s;
    c->listener = listener;
    c->stream = stream;
    session_init(&c->session, s->service, listener->config->advertised.name, env_stream_peer(stream));
    queue_init(&c->writes);
    queue_init(&c->input_turn);
    queue_init(&c->overflow_node);
    queue_push(&s->connections, &c->node);
    s->admitted[c->admission]++;
    listener->connection_count++;
    protocol->open(c);
    env_stream_read_start(stream, &stream_callbacks, c);
    return c;
}

static void on_stream_closed(void *data)
{
    struct connection *c = data;
    struct server *s = c->server;
    ASSERT(queue_empty(&c->writes));
    free(c->out);
    free(c);
    server_connection_closed(s);
}

void connection_close(struct connection *c)
{
    if (c->state == CONNECTION_CLOSED)
        return;
    struct server *s = c->server;
    c->state = CONNECTION_CLOSED;
    env_timer_stop(s->env, &c->timer);
    env_task_cancel(s->env, &c->flush);
    env_task_cancel(s->env, &c->resume);
    queue_remove(&c->input_turn);
    c->protocol->detach(c);
    connection_drop_output(c);
    if (!c->parsing)
        frame_reader_close(&c->input);
    queue_remove(&c->node);
    queue_remove(&c->overflow_node);
    s->admitted[c->admission]--;
    c->listener->connection_count--;
    env_stream_close(c->stream, on_stream_closed, c);
}

static void on_finish_timeout(struct env_timer *timer)
{
    connection_close(container_of(timer, struct connection, timer));
}

void connection_finish(struct connection *c)
{
    if (!connection_is_open(c))
        return;
    c->state = CONNECTION_FINISHING;
    if (c->paused && !c->input_ended)
        env_stream_read_resume(c->stream);
    env_timer_start(c->server->env, &c->timer, CONNECTION_FINISH_TIMEOUT_MS * NS_PER_MS, on_finish_timeout);
    connection_flush_later(c); /* notices when there is nothing to send */
}

void connection_fail(struct connection *c, int error, const char *message)
{
    if (!connection_is_open(c))
        return;
    c->server->counters.protocol_errors++;
    c->protocol->say_why(c, error, message);
    connection_finish(c);
}

static void finish_when_drained(struct connection *c)
{
    if (!c->server->draining || !connection_is_open(c) || c->request_count > 0)
        return;
    c->protocol->say_why(c, ERR_SHUTTING_DOWN, "this node is stopping; connect to another one");
    connection_finish(c);
}

void connection_drain(struct connection *c)
{
    c->protocol->end_streams(c, ERR_SHUTTING_DOWN);
    finish_when_drained(c);
}

/* ---- a leaving client ---- */

static void restart_stall_timer(struct connection *c)
{
    env_timer_start(c->server->env, &c->timer, CONNECTION_STALL_TIMEOUT_MS * NS_PER_MS, on_finish_timeout);
}

static void report_input_error(struct connection *c)
{
    char message[96];
    if (c->input_error == ERR_OVERLOADED)
        snprintf(message, sizeof(message),
                 "this node's memory for requests (clients-bytes) is used up; try again later");
    else if (c->input_error == ERR_TOO_LARGE)
        snprintf(message, sizeof(message), "the frame is longer than this node accepts");
    else
        snprintf(message, sizeof(message), "these bytes are not a frame of the %s protocol",
                 c->protocol->name);
    connection_fail(c, c->input_error, message);
}

static void begin_leaving(struct connection *c)
{
    restart_stall_timer(c);
    connection_flush_later(c); /* closes it if nothing is pending */
    c->protocol->end_waits(c);
}

void connection_output_drained(struct connection *c)
{
    if (c->state == CONNECTION_FINISHING) {
        if (c->input_ended)
            connection_close(c);
        else
            env_timer_start(c->server->env, &c->timer, CONNECTION_LINGER_MS * NS_PER_MS, on_finish_timeout);
    } else if (c->request_count == 0) {
        if (c->input_ended)
            connection_close(c);
        else if (c->input_error != 0)
            report_input_error(c);
    }
}

void connection_output_failed(struct connection *c)
{
    if (c->state == CONNECTION_FINISHING) {
        connection_close(c);
    } else if (!c->output_failed) {
        c->output_failed = true;
        begin_leaving(c);
    }
}

/* Reading stops while complete frames are unparsed, so the input holds at most a part of one by now. */
static void end_input(struct connection *c, int reason)
{
    LOG(c->server->logger, LOG_DEBUG, "client connection ended", "peer=%s reason=%s",
        env_stream_peer(c->stream), error_name(reason));
    c->input_ended = true;
    frame_reader_close(&c->input);
    if (connection_is_open(c))
        begin_leaving(c);
    else
        connection_flush_later(c);
}

/* ---- input ---- */

static size_t load(const struct connection *c)
{
    return c->charged_bytes > c->unsent_bytes ? c->charged_bytes : c->unsent_bytes;
}

static size_t limit(const struct connection *c)
{
    size_t own = c->server->config->connection_bytes;
    size_t share = server_fair_share(c->server);
    return own > share && (server_is_full(c->server) || server_is_busy(c->server)) ? share : own;
}

bool connection_output_full(const struct connection *c)
{
    return c->unsent_bytes > limit(c);
}

size_t connection_room(const struct connection *c, size_t wanted)
{
    size_t part = server_fair_share(c->server) / (c->request_count > 0 ? c->request_count : 1);
    return server_is_full(c->server) && wanted > part ? part : wanted;
}

static bool must_wait(const struct connection *c)
{
    return c->held || c->input_error != 0 || load(c) > limit(c);
}

/* The loop's clock stands still during a turn. */
static bool turn_is_over(const struct connection *c, size_t received)
{
    struct env *env = c->server->env;
    bool is_little = received <= INPUT_LITTLE_BYTES && frame_reader_held(&c->input) == 0;
    return env_clock_ns(env) >
           env_now_ns(env) + (is_little ? INPUT_LITTLE_TURN_MS : INPUT_TURN_MS) * NS_PER_MS;
}

static void pause_reading(struct connection *c)
{
    if (c->paused)
        return;
    c->paused = true;
    c->server->counters.pauses++;
    env_stream_read_stop(c->stream);
}

static void refuse_foreign(struct connection *c, const char *protocol)
{
    LOG_REFUSAL(c, "closed a connection that speaks another protocol",
                "peer=%s listener=%s port=%u protocol=%s", env_stream_peer(c->stream), c->session.listener,
                c->listener->config->bind.port, protocol);
    c->server->counters.protocol_errors++;
    connection_close(c);
}

static void stop_parsing(struct connection *c, int error)
{
    c->input_error = error;
    frame_reader_close(&c->input);
    pause_reading(c);
    begin_leaving(c);
}

static void refuse_bytes(struct connection *c, int error)
{
    LOG_REFUSAL(c, "closed a connection that sent a bad frame", "peer=%s listener=%s port=%u error=%s",
                env_stream_peer(c->stream), c->session.listener, c->listener->config->bind.port,
                error_name(error));
    stop_parsing(c, error);
}

/* Waiting would not help: everybody's half frames would wait for each other. */
static void refuse_large_frame(struct connection *c)
{
    LOG_REFUSAL(c, "closed a connection with a large frame: clients-bytes is used up", "peer=%s",
                env_stream_peer(c->stream));
    stop_parsing(c, ERR_OVERLOADED);
}

/* False: it has had its share of the turn, and there may be more. */
static bool parse_frames(struct connection *c)
{
    struct env *env = c->server->env;
    uint64_t end_ns = env_clock_ns(env) + CONNECTION_SHARE_MS * NS_PER_MS;
    while (connection_is_open(c) && !must_wait(c)) {
        int rv = c->protocol->next_frame(c);
        if (rv == 0)
            return true;
        if (rv < 0)
            refuse_bytes(c, rv);
        else if (env_clock_ns(env) > end_ns)
            return false;
    }
    return true;
}

static const char *speaks_another(const struct connection *c)
{
    const void *first = frame_reader_first(&c->input);
    return first != NULL ? c->protocol->foreign(first) : NULL;
}

static void on_next_turn(struct env_timer *timer);
static void on_tricklers_turn(struct env_timer *timer);

static void join_line(struct connection *c, struct queue *line)
{
    if (!c->paused)
        env_stream_read_stop(c->stream);
    c->paused = true;
    queue_push(line, &c->input_turn);
}

static void stand_in_line(struct connection *c)
{
    struct server *s = c->server;
    join_line(c, &s->input_line);
    if (!env_timer_running(&s->input_timer))
        env_timer_start(s->env, &s->input_timer, 0, on_next_turn);
}

static void process_input(struct connection *c)
{
    const char *foreign = speaks_another(c);
    c->parsing = true;
    if (foreign != NULL)
        refuse_foreign(c, foreign);
    bool is_done = parse_frames(c);
    c->parsing = false;
    if (!connection_is_open(c)) {
        frame_reader_close(&c->input);
        return;
    }
    frame_reader_settle(&c->input);
    if (server_is_full(c->server) && frame_reader_held(&c->input) > server_fair_share(c->server) &&
        !frame_reader_has_frame(&c->input))
        refuse_large_frame(c);
    else if (must_wait(c))
        pause_reading(c);
    else if (!is_done)
        stand_in_line(c);
}

static void slow_down_trickler(struct connection *c, size_t received)
{
    struct server *s = c->server;
    if (received >= TRICKLE_BYTES || frame_reader_held(&c->input) == 0) {
        c->small_reads = 0;
    } else if (++c->small_reads >= TRICKLE_READS && !c->paused) {
        join_line(c, &s->trickle_line);
        if (!env_timer_running(&s->trickle_timer))
            env_timer_start(s->env, &s->trickle_timer, NS_PER_MS, on_tricklers_turn);
    }
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct connection *c = data;
    frame_reader_space(&c->input, into, size);
}

static void on_read(void *data, ssize_t n)
{
    struct connection *c = data;
    if (n < 0) {
        end_input(c, (int)n);
        return;
    }
    c->server->counters.received_bytes += (uint64_t)n;
    frame_reader_filled(&c->input, (size_t)n);
    if (!connection_is_open(c)) {
        frame_reader_close(&c->input);
    } else if (turn_is_over(c, (size_t)n)) {
        frame_reader_settle(&c->input);
        stand_in_line(c);
    } else {
        process_input(c);
        if (connection_is_open(c))
            slow_down_trickler(c, (size_t)n);
    }
}

static void resume(struct connection *c)
{
    if (!connection_is_open(c) || c->input_ended || must_wait(c))
        return;
    c->paused = false;
    process_input(c); /* frames that came before the pause */
    if (connection_is_open(c) && !c->paused)
        env_stream_read_resume(c->stream);
}

static void on_resume(struct env_task *task)
{
    struct connection *c = container_of(task, struct connection, resume);
    if (queue_empty(&c->input_turn))
        resume(c);
}

static void resume_first(struct queue *line)
{
    struct connection *c = QUEUE_ENTRY(queue_first(line), struct connection, input_turn);
    queue_remove(&c->input_turn);
    resume(c);
}

/* First come, first served; who is not done stands at the end again. */
static void on_next_turn(struct env_timer *timer)
{
    struct server *s = container_of(timer, struct server, input_timer);
    uint64_t end_ns = env_clock_ns(s->env) + INPUT_TURN_MS * NS_PER_MS;
    while (!queue_empty(&s->input_line) && env_clock_ns(s->env) <= end_ns)
        resume_first(&s->input_line);
    if (!queue_empty(&s->input_line))
        env_timer_start(s->env, timer, 0, on_next_turn);
}

static void on_tricklers_turn(struct env_timer *timer)
{
    struct server *s = container_of(timer, struct server, trickle_timer);
    for (unsigned i = 0; i < TRICKLERS_PER_MS && !queue_empty(&s->trickle_line); i++)
        resume_first(&s->trickle_line);
    if (!queue_empty(&s->trickle_line))
        env_timer_start(s->env, timer, NS_PER_MS, on_tricklers_turn);
}

void connection_hold(struct connection *c)
{
    c->held = true;
    if (connection_is_open(c) && !c->parsing)
        pause_reading(c);
}

void connection_release(struct connection *c)
{
    c->held = false;
    if (c->paused && connection_is_open(c))
        env_defer(c->server->env, &c->resume, on_resume);
}

void connection_request_done(struct connection *c)
{
    /* Half the limit, so that reading does not stop and go with every answer. */
    if (c->paused && connection_is_open(c) && load(c) <= limit(c) / 2)
        env_defer(c->server->env, &c->resume, on_resume);
    if (connection_is_open(c) && connection_is_leaving(c)) {
        restart_stall_timer(c);
        connection_flush_later(c);
    }
    finish_when_drained(c);
}
