/* The life cycle of a client connection, and its input: parsing, backpressure, and fair scheduling among
 * connections. */
#include "node/frontend/common/connection.h"
#include "node/base/assert.h"
#include "node/env/activity.h"
#include "node/env/half_close.h"
#include "node/env/limit_table.h"
#include "node/env/sabotage.h"
#include "node/frontend/common/user_stop.h"
#include "node/security/keyring.h"
#include "proto/error.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PUBLISH_RETRY_MS = 20,
    /* Once a loop iteration has lasted this long, further input is deferred to the next one, so Raft
     * heartbeats are not delayed. */
    INPUT_SLICE_MS = 10,
    /* Reads up to this size get the longer time limit INPUT_SMALL_SLICE_MS, so light clients do not queue
     * behind heavy senders. */
    INPUT_SMALL_BYTES = 4096,
    INPUT_SMALL_SLICE_MS = 100,
    /* A connection is a slow sender after SLOW_SENDER_READS consecutive reads that return fewer than
     * SLOW_SENDER_BYTES (less than a TCP segment) and end in the middle of a frame. A read costs about the
     * same CPU time at any size, and delays all other clients. Slow senders therefore share a few reads
     * per millisecond, and their bytes accumulate in the kernel meanwhile. */
    SLOW_SENDER_READS = 8,
    SLOW_SENDER_BYTES = 512,
    SLOW_SENDER_READS_PER_MS = 4,
    TLS_STATE_BYTES = 32 * 1024, /* OpenSSL's state, with the buffer of a partly received record. */
    SHORTAGE_SHARE_MIN_BYTES = 1024,
};

static void on_alloc(void *data, unsigned char **into, size_t *size);
static void on_read(void *data, ssize_t n);
static const struct env_stream_callbacks stream_callbacks = {on_alloc, on_read};

/* ---- open and close ---- */

/* Starts TLS if the listener uses it. The connection exists, and counts against the limits, from before the
 * handshake. */
static struct env_stream *secure_stream(const struct listener *listener, struct env_stream *stream)
{
    enum listener_security security = listener->config->advertised.security;
    if (security == LISTENER_PLAINTEXT)
        return stream;
    struct tls_context *context = keyring_listener_context(listener->server->keyring, security);
    ASSERT(context != NULL);
    return tls_stream_wrap(context, TLS_ACCEPT, stream, NULL, 0);
}

static void on_greeting_written(struct env_write *req, int status)
{
    (void)status; /* The next read reports a broken stream. */
    free(req);
}

static void send_greeting(struct connection *c, struct env_stream *stream)
{
    struct slice greeting = c->protocol->greeting(c);
    struct env_write *req = memory_zalloc(sizeof(*req));
    c->server->counters.sent_bytes += greeting.size;
    c->entry.bytes_out += greeting.size;
    if (env_stream_write(stream, req, &greeting, 1, on_greeting_written) != 0) {
        slice_unref(&greeting);
        free(req);
    }
}

static void disconnect(struct client_entry *entry, const char *reason)
{
    struct connection *c = container_of(entry, struct connection, entry);
    if (connection_is_open(c))
        c->protocol->send_error(c, ERR_CLOSED, reason);
    connection_finish(c);
}

/* The new hold opens first. After a repeated login the user is the same, and its account must stay alive,
 * because the connection may wait in that account's queue. */
static void move_hold(struct fair_hold *hold, struct fair_pool *pool, const char *user)
{
    struct fair_hold moved = {0};
    fair_hold_open(&moved, pool, user);
    fair_hold_set(&moved, hold->amount);
    fair_hold_close(hold);
    *hold = moved;
}

void connection_set_pool_user(struct connection *c, const char *user)
{
    move_hold(&c->input_hold, &c->server->input_pool, user);
    move_hold(&c->output_hold, &c->server->output_pool, user);
    move_hold(&c->request_hold, &c->server->request_pool, user);
    if (strcmp(user, FAIR_EVERYONE) == 0)
        return;
    fair_table_open(&c->state_hold, c->server->env, LIMIT_USER_BYTES, NULL, user);
    fair_hold_set(&c->state_hold,
                  c->listener->connection_size + (tls_stream_is_encrypted(c->stream) ? TLS_STATE_BYTES : 0));
}

void connection_count_input(struct connection *c)
{
    fair_hold_set(&c->input_hold, frame_reader_held(&c->input));
}

static void discard_input(struct connection *c)
{
    frame_reader_close(&c->input);
    connection_count_input(c);
}

struct connection *connection_create(struct listener *listener, struct env_stream *stream)
{
    struct server *s = listener->server;
    const struct connection_protocol *protocol = listener->protocol;
    struct connection *c = memory_zalloc(listener->connection_size);
    c->protocol = protocol;
    c->server = s;
    c->listener = listener;
    connection_set_pool_user(c, FAIR_EVERYONE);
    session_init(&c->session, &s->service->sessions, &listener->config->advertised, env_stream_peer(stream));
    if (env_stream_is_loopback(stream))
        session_set_local(&c->session);
    c->entry = (struct client_entry){.session = &c->session, .disconnect = disconnect};
    clients_add(&c->entry);
    if (protocol->greeting != NULL)
        send_greeting(c, stream);
    c->stream = secure_stream(listener, stream);
    list_init(&c->writes);
    list_init(&c->input_node);
    list_init(&c->overflow_node);
    list_push(&s->connections, &c->node);
    s->admitted[c->admission]++;
    listener->connection_count++;
    protocol->open(c);
    connection_login_init(c);
    return c;
}

void connection_start_reading(struct connection *c)
{
    env_stream_read_start(c->stream, &stream_callbacks, c);
}

static void on_stream_closed(void *data)
{
    struct connection *c = data;
    struct server *s = c->server;
    ASSERT(list_empty(&c->writes));
    fair_hold_close(&c->input_hold);
    fair_hold_close(&c->output_hold);
    fair_hold_close(&c->request_hold);
    fair_hold_close(&c->state_hold);
    free(c->out);
    free(c);
    server_connection_closed(s);
}

/* Counts the writes in flight as written, except for their bytes that have certainly not reached the kernel.
 * The stream's figure includes the overhead of TLS. */
static void abandon_output(struct connection *c)
{
    enum { TLS_SLACK_BYTES = 4096 };
    if (c->session.is_output_dropped)
        return;
    const uint64_t in_flight = c->entry.bytes_out - c->session.written_bytes;
    const uint64_t pending = in_flight > 0 ? env_stream_pending(c->stream) : 0;
    const uint64_t slack = pending / 8 + TLS_SLACK_BYTES;
    c->session.written_bytes += in_flight - min_u64(in_flight, pending - min_u64(pending, slack));
    c->session.is_output_dropped = true;
}

void connection_close(struct connection *c)
{
    if (c->state == CONNECTION_CLOSED)
        return;
    struct server *s = c->server;
    c->state = CONNECTION_CLOSED;
    env_timer_stop(s->env, &c->timer);
    env_timer_stop(s->env, &c->quota_timer);
    env_task_stop(s->env, &c->flush);
    env_task_stop(s->env, &c->resume);
    pace_stop(s->env, &c->pace);
    name_wait_stop(&c->names);
    list_remove(&c->input_node);
    large_frames_note_closed(c);
    login_close(&c->login);
    prelogin_remove(c);
    c->session.is_lost = true; /* An orderly end has released the queues before. */
    abandon_output(c);
    c->protocol->detach(c);
    connection_drop_output(c);
    if (!c->parsing)
        discard_input(c);
    list_remove(&c->node);
    clients_remove(&c->entry);
    list_remove(&c->overflow_node);
    s->admitted[c->admission]--;
    fair_hold_close(&c->slot);
    host_limits_release(host_limits_of(s->config), &c->host_slot);
    c->listener->connection_count--;
    server_report_connections(c->listener);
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
    if (!c->parsing)
        discard_input(c); /* A parked reader has no space for the input to discard. */
    if (c->paused && !c->input_ended)
        env_stream_read_resume(c->stream);
    env_timer_start(c->server->env, &c->timer, CONNECTION_FINISH_TIMEOUT_MS * NS_PER_MS, on_finish_timeout);
    connection_flush_later(c); /* The flush also detects that no output is left. */
}

void connection_fail(struct connection *c, int error, const char *message)
{
    if (!connection_is_open(c))
        return;
    c->server->counters.protocol_errors++;
    c->protocol->send_error(c, error, message);
    connection_finish(c);
}

static void finish_when_drained(struct connection *c)
{
    if (!(c->server->draining || c->ends_when_idle) || !connection_is_open(c) || c->request_count > 0)
        return;
    if (c->server->draining)
        c->protocol->send_error(c, ERR_SHUTTING_DOWN, "this node is stopping; connect to another one");
    connection_finish(c);
}

void connection_drain(struct connection *c)
{
    if (env_timer_running(&c->quota_timer)) {
        env_timer_stop(c->server->env, &c->quota_timer);
        connection_resume_later(c);
    }
    c->protocol->end_streams(c, ERR_SHUTTING_DOWN);
    finish_when_drained(c);
}

/* ---- clients whose input has ended or whose output has failed ---- */

static void on_stalled(struct env_timer *timer)
{
    struct connection *c = container_of(timer, struct connection, timer);
    if (c->request_count > 0 || !c->input_ended)
        LOG_REJECTION(c, "abandoned the stalled requests of a client that has disconnected",
                      "peer=%s requests=%u", env_stream_peer(c->stream), c->request_count);
    connection_close(c);
}

static void restart_stall_timer(struct connection *c)
{
    ASSERT(c->state != CONNECTION_CLOSED); /* The timer would outlive the connection. */
    env_timer_start(c->server->env, &c->timer, CONNECTION_STALL_TIMEOUT_MS * NS_PER_MS, on_stalled);
}

void connection_keep_alive(struct connection *c)
{
    if (connection_is_open(c) && connection_is_leaving(c))
        restart_stall_timer(c);
}

static void report_input_error(struct connection *c)
{
    struct error error;
    if (c->input_error == ERR_OVERLOADED)
        error_set(&error, c->input_error,
                  "this node's memory for requests (memory-bytes) is used up; try again later");
    else if (c->input_error == ERR_TOO_LARGE)
        error_set(&error, c->input_error, "the frame is longer than this node accepts");
    else if (c->input_error == ERR_UNSUPPORTED_VERSION)
        error_set(&error, c->input_error,
                  "this node does not support the client's version of the %s protocol", c->protocol->name);
    else
        error_set(&error, c->input_error, "these bytes are not a frame of the %s protocol",
                  c->protocol->name);
    connection_fail(c, error.code, error_describe(&error));
}

static void begin_leaving(struct connection *c)
{
    c->session.is_leaving = true;
    restart_stall_timer(c);
    connection_flush_later(c); /* The flush closes the connection if nothing is pending. */
    c->protocol->end_waits(c);
}

/* The input is discarded from here on, so the client must learn of the end now. Not every protocol has a
 * frame for that, and a client would keep sending on a connection that looks open. */
static void linger(struct connection *c)
{
    if (!c->output_failed && !env_sabotaged(c->server->env, SABOTAGE_CLOSING_DISCARDS))
        env_stream_half_close(c->stream);
    c->output_failed = c->session.is_output_dropped = true;
    env_timer_start(c->server->env, &c->timer, CONNECTION_LINGER_MS * NS_PER_MS, on_finish_timeout);
}

void connection_output_drained(struct connection *c)
{
    if (c->state == CONNECTION_FINISHING) {
        if (c->input_ended)
            connection_close(c);
        else
            linger(c);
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
        c->output_failed = c->session.is_output_dropped = true;
        begin_leaving(c);
    }
}

/* The reason is part of the rate limit's key, so one noisy client on a host does not hide the different fault
 * of another. */
static void log_tls_failure(struct connection *c)
{
    struct server *s = c->server;
    const char *reason = tls_stream_failure(c->stream), *peer = env_stream_peer(c->stream);
    char quoted[200];
    int64_t suppressed = log_limit_pass(&s->rejection_log, env_now_ms(s->env), reason, peer);
    if (suppressed >= 0)
        LOG(s->logger, LOG_WARN, "a TLS connection failed",
            "peer=%s listener=%s port=%u reason=%s suppressed=%lld", peer, c->session.listener,
            c->listener->config->bind.port, logger_quote(quoted, sizeof(quoted), reason),
            (long long)suppressed);
}

/* Handles the end of the stream. Reading stops while complete frames are unparsed, so the input holds at most
 * a partial frame here. */
static void end_input(struct connection *c, int reason)
{
    LOG(c->server->logger, LOG_DEBUG, "client connection ended", "peer=%s reason=%s",
        env_stream_peer(c->stream), error_name(reason));
    if (reason == ERR_TLS)
        log_tls_failure(c);
    c->input_ended = true;
    discard_input(c);
    if (connection_is_open(c))
        begin_leaving(c);
    else
        connection_flush_later(c);
}

/* ---- input ---- */

size_t connection_fair_share(const struct connection *c)
{
    const struct server *s = c->server;
    size_t share = server_fair_share(s);
    /* The usual minimum is too much for each of thousands of connections. */
    if (share == SERVER_SHARE_MIN_BYTES && fair_hold_lacks_memory(&c->state_hold))
        return max_size(s->config->clients_bytes / 2 / (s->connection_count + 1), SHORTAGE_SHARE_MIN_BYTES);
    return share;
}

bool connection_is_full(const struct connection *c)
{
    bool is_full = server_is_full(c->server);
    return fair_hold_must_wait(&c->output_hold, 0, is_full) ||
           fair_hold_must_wait(&c->input_hold, 0, is_full);
}

bool connection_is_busy(const struct connection *c)
{
    return fair_hold_must_wait(&c->request_hold, 0, server_is_busy(c->server));
}

bool connection_may_wait(const struct connection *c, size_t held_bytes)
{
    return !connection_is_busy(c) || held_bytes <= connection_fair_share(c);
}

size_t connection_fetch_bytes(const struct connection *c, size_t wanted)
{
    size_t share = connection_fair_share(c);
    return connection_is_full(c) && wanted > share ? share : wanted;
}

static size_t used_bytes(const struct connection *c)
{
    size_t exempt = connection_is_full(c) ? 0 : c->protocol->unrequested_bytes;
    size_t unsent = c->unsent_bytes > exempt ? c->unsent_bytes - exempt : 0;
    return c->charged_bytes > unsent ? c->charged_bytes : unsent;
}

static bool is_short_of_memory(const struct connection *c)
{
    return connection_is_full(c) || connection_is_busy(c);
}

static size_t limit_bytes(const struct connection *c)
{
    size_t configured = c->server->config->connection_bytes;
    size_t share = connection_fair_share(c);
    return configured > share && is_short_of_memory(c) ? share : configured;
}

bool connection_output_full(struct connection *c)
{
    return c->unsent_bytes > limit_bytes(c) || user_stop_applies(c);
}

size_t connection_read_limit(const struct connection *c, size_t wanted)
{
    size_t part = connection_fair_share(c) / (c->request_count > 0 ? c->request_count : 1);
    return connection_is_full(c) && wanted > part ? part : wanted;
}

static bool must_wait(struct connection *c)
{
    return c->held || c->input_error != 0 || c->login.state == LOGIN_CHECKING || pace_is_waiting(&c->pace) ||
           env_timer_running(&c->quota_timer) || name_wait_is_pending(&c->names) ||
           used_bytes(c) > limit_bytes(c) || user_stop_applies(c);
}

/* Returns true if this loop iteration has run too long to process more input. env_now_ns is the time at which
 * the iteration began, and env_clock_ns is the current time. */
static bool iteration_is_overdue(const struct connection *c, size_t received)
{
    struct env *env = c->server->env;
    bool is_small = received <= INPUT_SMALL_BYTES && frame_reader_held(&c->input) == 0;
    return env_clock_ns(env) >
           env_now_ns(env) + (is_small ? INPUT_SMALL_SLICE_MS : INPUT_SLICE_MS) * NS_PER_MS;
}

static void pause_reading(struct connection *c)
{
    if (c->paused)
        return;
    c->paused = true;
    c->server->counters.pauses += c->login.state != LOGIN_CHECKING && !name_wait_is_pending(&c->names);
    env_stream_read_stop(c->stream);
}

static void reject_foreign_protocol(struct connection *c, const char *protocol)
{
    if (strcmp(protocol, "TLS") == 0 && !tls_stream_is_encrypted(c->stream)) {
        LOG_REJECTION(
            c, "a client sent TLS to a plain text port; disable TLS in the client or use a TLS listener",
            "peer=%s listener=%s port=%u", env_stream_peer(c->stream), c->session.listener,
            c->listener->config->bind.port);
        /* A response that is not TLS lets the client distinguish this from a restart. */
        connection_fail(c, ERR_TLS, "this port does not use TLS");
        return;
    }
    LOG_REJECTION(c, "closed a connection that uses another protocol",
                  "peer=%s listener=%s port=%u protocol=%s", env_stream_peer(c->stream), c->session.listener,
                  c->listener->config->bind.port, protocol);
    c->server->counters.protocol_errors++;
    connection_close(c);
}

static void stop_parsing(struct connection *c, int error)
{
    c->input_error = error;
    discard_input(c);
    pause_reading(c);
    begin_leaving(c);
}

static void reject_bad_frame(struct connection *c, int error)
{
    LOG_REJECTION(c, "closed a connection that sent a bad frame", "peer=%s listener=%s port=%u error=%s",
                  env_stream_peer(c->stream), c->session.listener, c->listener->config->bind.port,
                  error_name(error));
    stop_parsing(c, error);
}

void connection_reject_slow_frame(struct connection *c)
{
    if (!connection_is_open(c) || c->input_ended || c->input_error != 0)
        return;
    LOG_REJECTION(c, "closed a connection that sent a large frame slowly while others waited for memory",
                  "peer=%s", env_stream_peer(c->stream));
    stop_parsing(c, ERR_OVERLOADED);
}

static void note_costly(struct connection *c)
{
    enum { COSTLY_MS = 5000 };
    c->costly_until_ms = env_now_ms(c->server->env) + COSTLY_MS;
}

static void on_turn(struct pace *pace)
{
    struct connection *c = container_of(pace, struct connection, pace);
    note_costly(c);
    if (pace_spend(c->server->env, pace, c->unpaid_ns, on_turn))
        connection_resume_later(c);
}

/* A frame cannot be interrupted. Connections with costly frames therefore take turns, or the costs of many
 * would add up in one loop iteration. A single overrun may be the kernel's preemption of the process, and
 * the wait would be that time multiplied by the number of waiting activities. */
static void pay_for_overrun(struct connection *c, uint64_t overrun_ns)
{
    c->unpaid_ns = overrun_ns;
    if (overrun_ns <= CONNECTION_TIME_SLICE_MS * NS_PER_MS || !connection_is_open(c))
        return;
    c->pace.owner = turn_owner_of(c->session.account);
    if (env_now_ms(c->server->env) < c->costly_until_ms)
        (void)pace_spend(c->server->env, &c->pace, overrun_ns, on_turn);
    else
        pace_charge(c->server->env, overrun_ns);
    note_costly(c);
}

/* Handles the buffered frames. Returns false if the connection's time slice has expired and frames may
 * remain. */
static bool parse_frames(struct connection *c)
{
    struct env *env = c->server->env;
    uint64_t end_ns = env_clock_ns(env) + CONNECTION_TIME_SLICE_MS * NS_PER_MS;
    while (connection_is_open(c) && !must_wait(c)) {
        int rv = c->protocol->next_frame(c);
        if (rv == 0)
            return true;
        if (rv < 0) {
            reject_bad_frame(c, rv);
            return true;
        }
        large_frames_note_frame(c);
        connection_keep_alive(c);
        if (prelogin_applies(&c->prelogin))
            prelogin_count_frame(c);
        uint64_t now_ns = env_clock_ns(env);
        if (now_ns > end_ns) {
            pay_for_overrun(c, now_ns - end_ns);
            return false;
        }
    }
    return true;
}

static const char *detect_foreign_protocol(const struct connection *c)
{
    const void *first = frame_reader_first(&c->input);
    return first != NULL ? c->protocol->foreign(first) : NULL;
}

static void on_input_timer(struct env_timer *timer);
static void on_slow_sender_timer(struct env_timer *timer);

static void pause_and_enqueue(struct connection *c, struct list *queue)
{
    if (!c->paused)
        env_stream_read_stop(c->stream);
    c->paused = true;
    list_push(queue, &c->input_node);
}

static void defer_input(struct connection *c)
{
    struct server *s = c->server;
    pause_and_enqueue(c, &s->deferred_input);
    if (!env_timer_running(&s->input_timer))
        env_timer_start(s->env, &s->input_timer, 0, on_input_timer);
}

/* Moves the unparsed input to the connection's own buffer. Returns false if that closed the connection, or if
 * it must wait for memory. */
static bool settle_input(struct connection *c)
{
    size_t growth = frame_reader_growth(&c->input);
    bool is_admitted = growth == 0 || large_frames_admit(c, growth);
    if (is_admitted && growth == 0 && fair_hold_lacks_memory(&c->state_hold) && must_wait(c) &&
        frame_reader_has_frame(&c->input)) {
        frame_reader_park(&c->input); /* This leaves no space for reads, which the wait prevents. */
        pause_reading(c);
    } else if (is_admitted) {
        frame_reader_settle(&c->input);
    } else {
        frame_reader_park(&c->input);
        pause_reading(c);
        large_frames_wait(c);
    }
    connection_count_input(c);
    if (prelogin_applies(&c->prelogin))
        prelogin_set_held_bytes(c, frame_reader_held(&c->input) + c->charged_bytes + c->login_token_size);
    return is_admitted && connection_is_open(c);
}

static void process_input(struct connection *c)
{
    const char *foreign = detect_foreign_protocol(c);
    c->parsing = true;
    if (foreign != NULL)
        reject_foreign_protocol(c, foreign);
    struct activity activity = {c->protocol->name, c->session.peer, .user = c->session.user};
    activity_begin(c->server->env, &activity);
    bool is_done = parse_frames(c);
    activity_end(c->server->env);
    c->parsing = false;
    if (!connection_is_open(c)) {
        discard_input(c);
        return;
    }
    if (!settle_input(c))
        return;
    if (must_wait(c))
        pause_reading(c);
    else if (!is_done)
        defer_input(c);
}

static void throttle_slow_sender(struct connection *c, size_t received)
{
    struct server *s = c->server;
    if (received >= SLOW_SENDER_BYTES || frame_reader_held(&c->input) == 0) {
        c->small_reads = 0;
    } else if (++c->small_reads >= SLOW_SENDER_READS && !c->paused) {
        pause_and_enqueue(c, &s->slow_senders);
        if (!env_timer_running(&s->slow_sender_timer))
            env_timer_start(s->env, &s->slow_sender_timer, NS_PER_MS, on_slow_sender_timer);
    }
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct connection *c = data;
    frame_reader_space(&c->input, into, size);
    if (prelogin_applies(&c->prelogin) && *size > PRELOGIN_READ_SIZE)
        *size = PRELOGIN_READ_SIZE;
    /* Bytes in the shared chunk need new memory, whether they become a request or are parked. */
    if (frame_reader_held(&c->input) == 0 && is_short_of_memory(c) && *size > connection_fair_share(c))
        *size = connection_fair_share(c);
}

static void on_gate_passed(struct name_wait *wait, int status)
{
    struct connection *c = container_of(wait, struct connection, names);
    c->has_stale_names = status != 0;
    connection_resume_later(c);
}

/* One check covers all requests that have arrived, however long they wait for their turn. */
static void pass_gate(struct connection *c)
{
    enum name_need need = c->protocol->needs_routing ? NAMES_PREFERRED : NAMES_PREFERRED_BRIEFLY;
    name_wait_stop(&c->names);
    c->has_stale_names = names_await(c->server->service, &c->names, need, on_gate_passed) != 0;
    if (name_wait_is_pending(&c->names) && c->protocol->input_delayed != NULL)
        c->protocol->input_delayed(c);
}

static void on_read(void *data, ssize_t n)
{
    struct connection *c = data;
    if (n < 0) {
        end_input(c, (int)n);
        return;
    }
    c->server->counters.received_bytes += (uint64_t)n;
    c->entry.bytes_in += (uint64_t)n;
    frame_reader_filled(&c->input, (size_t)n);
    if (!c->has_received && connection_is_open(c))
        connection_login_start(c);
    c->has_received = true;
    if (!connection_is_open(c)) {
        discard_input(c);
        return;
    }
    pass_gate(c);
    if (iteration_is_overdue(c, (size_t)n)) {
        if (settle_input(c))
            defer_input(c);
    } else {
        process_input(c);
        if (connection_is_open(c))
            throttle_slow_sender(c, (size_t)n);
    }
}

static void resume(struct connection *c)
{
    if (!connection_is_open(c) || c->input_ended || must_wait(c))
        return;
    c->paused = false;
    process_input(c); /* Handle the frames that arrived before the pause. */
    if (connection_is_open(c) && !c->paused)
        env_stream_read_resume(c->stream);
}

static void on_resume(struct env_task *task)
{
    struct connection *c = container_of(task, struct connection, resume);
    if (list_empty(&c->input_node))
        resume(c);
}

static void resume_first(struct list *queue)
{
    struct connection *c = LIST_ITEM(list_first(queue), struct connection, input_node);
    list_remove(&c->input_node);
    resume(c);
}

/* Resumes deferred connections in FIFO order. A connection that exhausts its time slice rejoins the end of
 * the queue. */
static void on_input_timer(struct env_timer *timer)
{
    struct server *s = container_of(timer, struct server, input_timer);
    uint64_t end_ns = env_clock_ns(s->env) + INPUT_SLICE_MS * NS_PER_MS;
    while (!list_empty(&s->deferred_input) && env_clock_ns(s->env) <= end_ns)
        resume_first(&s->deferred_input);
    if (!list_empty(&s->deferred_input))
        env_timer_start(s->env, timer, 0, on_input_timer);
}

static void on_slow_sender_timer(struct env_timer *timer)
{
    struct server *s = container_of(timer, struct server, slow_sender_timer);
    for (unsigned i = 0; i < SLOW_SENDER_READS_PER_MS && !list_empty(&s->slow_senders); i++)
        resume_first(&s->slow_senders);
    if (!list_empty(&s->slow_senders))
        env_timer_start(s->env, timer, NS_PER_MS, on_slow_sender_timer);
}

void connection_hold(struct connection *c)
{
    c->held = true;
    if (connection_is_open(c) && !c->parsing)
        pause_reading(c);
}

void connection_resume_later(struct connection *c)
{
    if (c->paused && connection_is_open(c))
        env_defer(c->server->env, &c->resume, on_resume);
}

static void on_quota_timer(struct env_timer *timer)
{
    connection_resume_later(container_of(timer, struct connection, quota_timer));
}

/* Above the user's share, each publisher still sends one message. With many connections, that needs a
 * ceiling. */
static bool has_excessive_publishes(const struct connection *c)
{
    const struct fair_pool *pool = sessions_pool(c->session.sessions, POOL_PUBLISH_BYTES);
    return pool->used > 2 * pool->capacity + MESSAGE_BODY_MAX &&
           !session_overdraw(&c->session, POOL_PUBLISH_BYTES, 0, NULL);
}

bool connection_awaits_quota(struct connection *c)
{
    uint32_t delay_ms = session_turn_ms(&c->session, QUOTA_PRODUCE);
    if (delay_ms == 0 && has_excessive_publishes(c))
        delay_ms = PUBLISH_RETRY_MS;
    if (delay_ms == 0)
        return false;
    env_timer_start(c->server->env, &c->quota_timer, delay_ms * NS_PER_MS, on_quota_timer);
    connection_keep_alive(c);
    return true;
}

void connection_release(struct connection *c)
{
    c->held = false;
    connection_resume_later(c);
}

void connection_request_done(struct connection *c)
{
    /* Resume at half the limit, so reading does not stop and restart with every response. */
    if (c->paused && connection_is_open(c) && used_bytes(c) <= limit_bytes(c) / 2)
        env_defer(c->server->env, &c->resume, on_resume);
    if (connection_is_open(c) && connection_is_leaving(c)) {
        restart_stall_timer(c);
        connection_flush_later(c);
    }
    finish_when_drained(c);
}
