/* The TLS stream. OpenSSL reads and writes memory through our own BIO, and never sees the socket.
 *
 *   inner stream -> tls->input -> SSL_read -> the owner's buffer
 *   the owner's slices -> SSL_write -> `output` -> inner stream
 *
 * Invariants:
 * - Between callbacks no stream refers to the shared buffers. Unprocessed input moves to `saved_input`, and
 *   the inner stream does not read until that is used up. An idle stream holds no buffer.
 * - At most one chunk of ciphertext is in flight, so data is encrypted only as fast as the socket drains.
 * - The owner's callbacks never run from inside a call that the owner makes. */
#include "node/base/assert.h"
#include "node/env/env_ops.h"
#include "node/env/half_close.h"
#include "node/env/tls/internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <openssl/err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    RECORD_OVERHEAD = 32,            /* At least the header, nonce and tag of any allowed suite. */
    CHUNK_SIZE = 256 * 1024,         /* The most plaintext in one write to the inner stream. */
    HANDSHAKE_READ_SIZE = 4096,      /* Limits the input that a waiting handshake holds. */
    HANDSHAKE_MAX_BYTES = 32 * 1024, /* Limit on the bytes received before the handshake ends. */
    HANDSHAKE_TIMEOUT_MS = 10000,
    /* The time that the handshakes of one kind may use in one loop iteration. A handshake takes up to a few
     * milliseconds, so thousands of reconnecting clients would otherwise delay Raft's heartbeats. */
    HANDSHAKE_BUDGET_MS = 5,
    /* Limit on key updates, renegotiation requests and alerts. They cost CPU time and may cause output, but
     * the owner never sees them and cannot apply back-pressure. */
    CONTROL_MESSAGES_PER_S = 16,
    CONTROL_OUTPUT_MAX_BYTES = 64 * 1024,
    PREFIX_SIZE = SSL3_RT_HEADER_LENGTH + SSL3_HM_HEADER_LENGTH,
};

struct tls_stream {
    struct env_stream base;
    struct env *env;
    struct tls_context *context;
    struct env_stream *inner;
    SSL *ssl;
    bool established; /* The handshake has succeeded. */
    bool closing;
    char failure[160]; /* Not empty after a TLS failure. OpenSSL is then not called again. */

    struct env_stream_callbacks callbacks;
    void *data;
    bool reading;               /* The owner wants read callbacks. */
    bool read_ended;            /* The owner has received its last read callback. */
    int inner_status;           /* The error with which the inner stream's input ended, or 0. */
    const unsigned char *input; /* Ciphertext that OpenSSL has not read yet. */
    size_t input_size;
    unsigned char *saved_input; /* The allocation that contains `input`, unless that is tls->input. */
    struct env_task read_task;
    struct list handshake_node;
    bool was_expedited; /* True once the stream has jumped that queue. */
    struct env_timer handshake_deadline;
    size_t handshake_bytes;
    unsigned char prefix[PREFIX_SIZE]; /* The first bytes received. */
    uint64_t control_second;
    unsigned control_messages; /* Received during `control_second`. */

    /* The owner's writes, oldest first and linked by `private_`. All before `unencrypted` are in the chunk in
     * flight. Slices shrink as they are encrypted. */
    struct env_write *writes, **writes_tail;
    struct env_write *unencrypted;
    unsigned next_slice; /* Index in `unencrypted`. */
    size_t unencrypted_bytes;
    struct slice output; /* Ciphertext that has not been passed to the inner stream. */
    struct env_write chunk_write, final_write;
    bool chunk_in_flight;
    int write_status; /* Once this is an error, all writes fail with it. */
    struct env_task write_task;

    void (*close_cb)(void *data);
    void *close_data;
};

static const struct env_stream_ops stream_ops;
static void on_read_task(struct env_task *task);
static void on_write_task(struct env_task *task);

static struct tls_stream *stream_of(struct env_stream *stream)
{
    return (struct tls_stream *)stream;
}

static void write_later(struct tls_stream *s)
{
    if (!s->closing)
        env_defer(s->env, &s->write_task, on_write_task);
}

/* ---- failures ---- */

static bool has_failed(const struct tls_stream *s)
{
    return s->failure[0] != '\0';
}

/* Records the first failure, whose text is `reason` followed by `detail`. */
static void fail(struct tls_stream *s, const char *reason, const char *detail)
{
    if (has_failed(s))
        return;
    snprintf(s->failure, sizeof(s->failure), "%s%s", reason, detail);
    if (!s->established)
        s->context->tls->counters[s->context->kind].failed_handshakes++;
}

static bool received_plain_text(const struct tls_stream *s)
{
    bool is_record = s->prefix[0] == SSL3_RT_HANDSHAKE || s->prefix[0] == SSL3_RT_ALERT;
    return s->handshake_bytes >= 2 && !(is_record && s->prefix[1] == SSL3_VERSION_MAJOR);
}

static void fail_on_plain_text(struct tls_stream *s)
{
    /* OpenSSL closes silently. Without an alert, a client cannot distinguish this from a restart and retries
     * until its timeout. */
    static const unsigned char alert[] = {SSL3_RT_ALERT, 3, 3, 0, 2, SSL3_AL_FATAL, SSL_AD_PROTOCOL_VERSION};
    if (SSL_is_server(s->ssl) && s->context->kind == TLS_FOR_CLIENTS && !has_failed(s) && s->output.size == 0)
        BIO_write(SSL_get_wbio(s->ssl), alert, sizeof(alert));
    if (SSL_is_server(s->ssl))
        fail(s, "the client sent plain text to a TLS port; enable TLS in the client", "");
    else
        fail(s, "the other side responded in plain text; it does not use TLS on this port", "");
}

/* Explains the error that an OpenSSL call has just returned. */
static void fail_on_ssl_error(struct tls_stream *s)
{
    int code = ERR_GET_REASON(ERR_peek_error());
    const char *reason = tls_take_error();
    long verification = SSL_get_verify_result(s->ssl);
    if (received_plain_text(s))
        fail_on_plain_text(s);
    else if (code == SSL_R_CERTIFICATE_VERIFY_FAILED)
        fail(s, "the other side's certificate is invalid: ", X509_verify_cert_error_string(verification));
    else if (code == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE)
        fail(s, "the client sent no certificate, but this port requires one", "");
    else if (!s->context->has_certificate && !s->established)
        fail(s, "the other side may not have the same secret: ", reason);
    else if (code > SSL_AD_REASON_OFFSET && code <= SSL_AD_REASON_OFFSET + UINT8_MAX)
        fail(s, "the other side rejected the connection: ", reason);
    else
        fail(s, reason, "");
}

/* ---- the BIO ---- */

/* Returns true unless the handshake exceeds its limit. OpenSSL allocates the size that a ClientHello
 * announces, so that size is checked too. */
static bool admit_handshake_input(struct tls_stream *s, size_t size)
{
    if (s->handshake_bytes < PREFIX_SIZE)
        memcpy(s->prefix + s->handshake_bytes, s->input, min_size(size, PREFIX_SIZE - s->handshake_bytes));
    s->handshake_bytes += size;
    const unsigned char *length = s->prefix + SSL3_RT_HEADER_LENGTH + 1;
    int announced = s->prefix[0] == SSL3_RT_HANDSHAKE ? length[0] << 16 | length[1] << 8 | length[2] : 0;
    if (s->handshake_bytes > HANDSHAKE_MAX_BYTES || announced > HANDSHAKE_MAX_BYTES)
        fail(s, "the handshake is larger than 32 KiB", "");
    return !has_failed(s);
}

/* Never reports the end of the input, because OpenSSL would then reject further writes. */
static int bio_read(BIO *bio, char *into, size_t capacity, size_t *size)
{
    struct tls_stream *s = BIO_get_data(bio);
    size_t n = min_size(capacity, s->input_size);
    if (n == 0 || has_failed(s) || (!s->established && !admit_handshake_input(s, n))) {
        BIO_set_retry_read(bio);
        return 0;
    }
    BIO_clear_retry_flags(bio);
    memcpy(into, s->input, n);
    s->input += n;
    s->input_size -= n;
    *size = n;
    return 1;
}

static void reserve_output(struct tls_stream *s, size_t size)
{
    if (s->output.owner != NULL && s->output.owner->capacity - s->output.size >= size)
        return;
    struct buf *larger = buf_create(2 * s->output.size + size);
    if (s->output.size > 0)
        memcpy(larger->data, s->output.data, s->output.size);
    buf_unref(s->output.owner);
    s->output = (struct slice){larger, larger->data, s->output.size};
}

static int bio_write(BIO *bio, const char *bytes, size_t size, size_t *written)
{
    struct tls_stream *s = BIO_get_data(bio);
    reserve_output(s, size);
    memcpy(s->output.data + s->output.size, bytes, size);
    s->output.size += size;
    *written = size;
    return 1;
}

static long bio_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

/* ---- write ---- */

static void release_slices(struct env_write *req)
{
    for (unsigned i = 0; i < req->n; i++)
        slice_unref(&req->slices[i]);
    free(req->slices);
    req->slices = NULL;
    req->n = 0;
}

/* Completes the writes before `end`, or all current writes if `end` is NULL. The callbacks may add writes. */
static void complete_writes(struct tls_stream *s, struct env_write *end, int status)
{
    struct env_write *req = s->writes;
    s->writes = end;
    if (end == NULL) {
        s->writes_tail = &s->writes;
        s->unencrypted = NULL;
        s->next_slice = 0;
        s->unencrypted_bytes = 0;
    }
    while (req != end) {
        struct env_write *next = req->private_;
        release_slices(req);
        req->cb(req, status);
        req = next;
    }
}

/* Moves past used-up slices and releases them. Returns the next slice with unencrypted bytes, or NULL. */
static struct slice *next_plaintext(struct tls_stream *s)
{
    for (; s->unencrypted != NULL; s->unencrypted = s->unencrypted->private_, s->next_slice = 0) {
        for (; s->next_slice < s->unencrypted->n; s->next_slice++) {
            struct slice *slice = &s->unencrypted->slices[s->next_slice];
            if (slice->size > 0)
                return slice;
            slice_unref(slice);
        }
    }
    return NULL;
}

/* Consumes `size` bytes of plaintext. Returns them in contiguous memory that is valid until the next call of
 * next_plaintext. They are copied only if they span several slices. */
static const unsigned char *take_plaintext(struct tls_stream *s, size_t size)
{
    unsigned char *record = s->context->tls->record;
    s->unencrypted_bytes -= size;
    for (size_t taken = 0; taken < size;) {
        struct slice *slice = next_plaintext(s);
        const unsigned char *bytes = slice->data;
        size_t n = min_size(slice->size, size - taken);
        slice->data += n;
        slice->size -= n;
        if (n == size)
            return bytes;
        memcpy(record + taken, bytes, n);
        taken += n;
    }
    return record;
}

static bool can_encrypt(const struct tls_stream *s)
{
    return s->established && !has_failed(s) && s->write_status == 0;
}

static void encrypt_chunk(struct tls_stream *s)
{
    size_t left = min_size(s->unencrypted_bytes, CHUNK_SIZE);
    if (left > 0)
        reserve_output(s, left + (left / TLS_RECORD_SIZE + 1) * RECORD_OVERHEAD);
    ERR_clear_error();
    while (left > 0) {
        size_t size = min_size(left, TLS_RECORD_SIZE), written;
        if (SSL_write_ex(s->ssl, take_plaintext(s, size), size, &written) != 1) {
            fail_on_ssl_error(s);
            return;
        }
        left -= size;
    }
    (void)next_plaintext(s);
}

/* Passes `output` to the inner stream. Returns 0 if `cb` will be called. */
static int send_output(struct tls_stream *s, struct env_write *req, void (*cb)(struct env_write *, int))
{
    struct slice output = s->output;
    s->output = slice_none();
    int rv = env_stream_write(s->inner, req, &output, 1, cb);
    if (rv != 0)
        slice_unref(&output);
    return rv;
}

static void on_chunk_written(struct env_write *req, int status)
{
    struct tls_stream *s = container_of(req, struct tls_stream, chunk_write);
    s->chunk_in_flight = false;
    if (s->closing)
        return;
    if (s->write_status == 0)
        s->write_status = has_failed(s) ? ERR_TLS : status;
    if (s->write_status == 0)
        complete_writes(s, s->unencrypted, 0);
    if (s->writes != NULL || s->output.size > 0)
        write_later(s);
}

static void on_write_task(struct env_task *task)
{
    struct tls_stream *s = container_of(task, struct tls_stream, write_task);
    if (s->chunk_in_flight)
        return;
    if (can_encrypt(s)) {
        encrypt_chunk(s);
        if (has_failed(s))
            env_defer(s->env, &s->read_task, on_read_task);
    }
    if (s->write_status != 0)
        slice_unref(&s->output);
    if (s->output.size > 0) {
        s->write_status = send_output(s, &s->chunk_write, on_chunk_written);
        s->chunk_in_flight = s->write_status == 0;
        if (s->chunk_in_flight)
            return;
    }
    if (s->write_status == 0 && has_failed(s))
        s->write_status = ERR_TLS;
    /* Without an error, only empty writes can remain here. */
    if (s->write_status != 0 || s->established)
        complete_writes(s, NULL, s->write_status);
}

static int stream_write(struct env_stream *stream, struct env_write *req, const struct slice *slices,
                        unsigned n, void (*cb)(struct env_write *req, int status))
{
    struct tls_stream *s = stream_of(stream);
    if (s->closing)
        return ERR_CLOSED;
    req->cb = cb;
    req->slices = memory_dup(slices, n * sizeof(*slices));
    req->n = n;
    req->private_ = NULL;
    for (unsigned i = 0; i < n; i++)
        s->unencrypted_bytes += slices[i].size;
    *s->writes_tail = req;
    s->writes_tail = (struct env_write **)&req->private_;
    if (s->unencrypted == NULL)
        s->unencrypted = req;
    write_later(s);
    return 0;
}

static size_t stream_pending(const struct env_stream *stream)
{
    const struct tls_stream *s = (const struct tls_stream *)stream;
    return s->unencrypted_bytes + s->output.size + env_stream_pending(s->inner);
}

/* ---- handshake ---- */

static void on_message(int is_sent, int version, int type, const void *bytes, size_t size, SSL *ssl,
                       void *data)
{
    struct tls_stream *s = data;
    (void)version;
    (void)bytes;
    (void)size;
    (void)ssl;
    /* OpenSSL rejects a renegotiation before it reports the request, so the alert that it sends is counted.
     */
    if (type != SSL3_RT_ALERT && (type != SSL3_RT_HANDSHAKE || is_sent))
        return;
    uint64_t second = env_now_ns(s->env) / NS_PER_S;
    if (second != s->control_second)
        s->control_messages = 0;
    s->control_second = second;
    if (++s->control_messages > CONTROL_MESSAGES_PER_S ||
        s->output.size > CHUNK_SIZE + CONTROL_OUTPUT_MAX_BYTES)
        fail(s, "the other side sent too many key updates or renegotiation requests", "");
}

static struct handshake_queue *queue_of(const struct tls_stream *s)
{
    return &s->context->tls->handshakes[s->context->kind];
}

static bool has_budget(struct handshake_queue *q)
{
    if (q->iteration_ns != env_now_ns(q->env))
        q->used_ns = 0;
    q->iteration_ns = env_now_ns(q->env);
    return q->used_ns < HANDSHAKE_BUDGET_MS * NS_PER_MS;
}

static void continue_handshake(struct tls_stream *s)
{
    uint64_t start_ns = env_clock_ns(s->env);
    ERR_clear_error();
    int rv = SSL_do_handshake(s->ssl);
    queue_of(s)->used_ns += env_clock_ns(s->env) - start_ns;
    if (rv != 1) {
        if (SSL_get_error(s->ssl, rv) != SSL_ERROR_WANT_READ)
            fail_on_ssl_error(s);
    } else if (!s->context->has_certificate && !SSL_session_reused(s->ssl)) {
        /* A server may ignore the offered key and present any certificate instead. */
        fail(s, "the other side presented a certificate instead of using the secret", "");
    } else {
        s->established = true;
        env_timer_stop(s->env, &s->handshake_deadline);
        s->context->tls->counters[s->context->kind].handshakes++;
        SSL_set_msg_callback(s->ssl, on_message);
        SSL_set_msg_callback_arg(s->ssl, s);
        write_later(s);
    }
}

static void process_input(struct tls_stream *s, bool is_first_in_queue);

static void on_handshake_timer(struct env_timer *timer)
{
    struct handshake_queue *q = container_of(timer, struct handshake_queue, timer);
    while (!list_empty(&q->waiting) && has_budget(q)) {
        struct tls_stream *s = LIST_ITEM(list_first(&q->waiting), struct tls_stream, handshake_node);
        list_remove(&s->handshake_node);
        process_input(s, true);
    }
    if (!list_empty(&q->waiting))
        env_timer_start(q->env, timer, 0, on_handshake_timer);
}

/* Continues the handshake now, or queues it for a later loop iteration. Our own connection attempts never
 * wait, because remote hosts do not control their number. */
static void schedule_handshake(struct tls_stream *s, bool is_first_in_queue)
{
    struct handshake_queue *q = queue_of(s);
    bool is_server = SSL_is_server(s->ssl);
    if ((is_server && s->input_size == 0) || !list_empty(&s->handshake_node))
        return;
    if (!is_server || is_first_in_queue || (list_empty(&q->waiting) && has_budget(q))) {
        continue_handshake(s);
        return;
    }
    /* The client's second flight goes first. Behind the first flights of a large burst, every handshake could
     * miss its deadline. This happens once, so a slow sender cannot stay at the front. */
    if (!s->was_expedited && BIO_number_written(SSL_get_wbio(s->ssl)) > 0) {
        s->was_expedited = true;
        list_push_front(&q->waiting, &s->handshake_node);
    } else {
        list_push(&q->waiting, &s->handshake_node);
    }
    if (!env_timer_running(&q->timer))
        env_timer_start(s->env, &q->timer, 0, on_handshake_timer);
}

/* ---- read ---- */

static bool has_buffered_input(const struct tls_stream *s)
{
    return s->input_size > 0 || SSL_pending(s->ssl) > 0;
}

static bool can_decrypt(const struct tls_stream *s)
{
    return has_buffered_input(s) && !has_failed(s) && !(SSL_get_shutdown(s->ssl) & SSL_RECEIVED_SHUTDOWN);
}

/* Fills one buffer of the owner with as many records as are available. */
static void deliver_plaintext(struct tls_stream *s)
{
    unsigned char *into;
    size_t capacity, filled = 0;
    s->callbacks.alloc(s->data, &into, &capacity);
    ERR_clear_error();
    while (filled < capacity && can_decrypt(s)) {
        size_t size;
        if (SSL_read_ex(s->ssl, into + filled, capacity - filled, &size) == 1) {
            filled += size;
            continue;
        }
        int error = SSL_get_error(s->ssl, 0);
        if (error != SSL_ERROR_WANT_READ && error != SSL_ERROR_ZERO_RETURN)
            fail_on_ssl_error(s);
    }
    if (filled > 0)
        s->callbacks.read(s->data, (ssize_t)filled);
}

/* Returns the status for the owner's last read callback, or 0 if more input can follow.
 *
 * A missing close_notify is not an error. Many clients omit it, and every protocol above frames its messages,
 * so a truncated message is never mistaken for a complete one. */
static int end_status(struct tls_stream *s)
{
    bool has_ended = s->inner_status != 0 && !has_buffered_input(s);
    /* A port scan or a TCP health check sends nothing, and does not count as a failed handshake. */
    if (has_ended && !s->established && (s->handshake_bytes > 0 || !SSL_is_server(s->ssl))) {
        if (received_plain_text(s))
            fail_on_plain_text(s);
        fail(s, "the other side closed the connection during the handshake; ",
             SSL_is_server(s->ssl) ? "it may not trust this node's certificate"
                                   : "it may not use TLS on this port");
    }
    if (has_failed(s))
        return ERR_TLS;
    if (SSL_get_shutdown(s->ssl) & SSL_RECEIVED_SHUTDOWN)
        return ERR_CLOSED;
    return has_ended ? s->inner_status : 0;
}

static void end_reading(struct tls_stream *s, int status)
{
    s->reading = false;
    s->read_ended = true;
    env_timer_stop(s->env, &s->handshake_deadline);
    s->input_size = 0;
    if (!s->established && !has_failed(s))
        s->write_status = status;
    write_later(s);
    s->callbacks.read(s->data, status);
}

/* Moves unprocessed input out of the shared buffer, or frees the private one if it is used up. */
static void settle_input(struct tls_stream *s)
{
    if (s->input_size == 0) {
        free(s->saved_input);
        s->saved_input = NULL;
    } else if (s->saved_input == NULL) {
        s->input = s->saved_input = memory_dup(s->input, s->input_size);
    }
}

static void on_inner_alloc(void *data, unsigned char **into, size_t *size)
{
    struct tls_stream *s = data;
    *size = HANDSHAKE_READ_SIZE;
    if (s->established) {
        /* Reading little more than the owner can take keeps the input small that remains if it stops. */
        s->callbacks.alloc(s->data, into, size);
        *size = min_size(min_size(*size, TLS_INPUT_SIZE) + TLS_RECORD_SIZE, TLS_INPUT_SIZE);
    }
    *into = s->context->tls->input;
}

static void on_inner_read(void *data, ssize_t n)
{
    struct tls_stream *s = data;
    ASSERT(s->input_size == 0);
    if (n < 0) {
        s->inner_status = (int)n;
    } else {
        s->input = s->context->tls->input;
        s->input_size = (size_t)n;
    }
    process_input(s, false);
}

static void process_input(struct tls_stream *s, bool is_first_in_queue)
{
    static const struct env_stream_callbacks inner_callbacks = {on_inner_alloc, on_inner_read};
    if (s->reading && !s->established && !has_failed(s))
        schedule_handshake(s, is_first_in_queue);
    while (s->reading && s->established && can_decrypt(s))
        deliver_plaintext(s);
    int status = s->reading ? end_status(s) : 0;
    if (status != 0)
        end_reading(s, status);
    if (s->closing)
        return;
    settle_input(s);
    if (s->output.size > 0)
        write_later(s);
    if (s->reading && s->input_size == 0)
        env_stream_read_start(s->inner, &inner_callbacks, s);
    else
        env_stream_read_stop(s->inner);
}

static void on_read_task(struct env_task *task)
{
    process_input(container_of(task, struct tls_stream, read_task), false);
}

static void on_handshake_deadline(struct env_timer *timer)
{
    struct tls_stream *s = container_of(timer, struct tls_stream, handshake_deadline);
    fail(s, "the handshake did not finish within 10 s", "");
    process_input(s, false);
}

/* Input may be waiting in this stream or inside OpenSSL, and no socket event would report it. */
static void stream_read_resume(struct env_stream *stream)
{
    struct tls_stream *s = stream_of(stream);
    ASSERT(s->callbacks.read != NULL);
    if (s->closing || s->reading || s->read_ended)
        return;
    s->reading = true;
    env_defer(s->env, &s->read_task, on_read_task);
}

static void stream_read_start(struct env_stream *stream, const struct env_stream_callbacks *callbacks,
                              void *data)
{
    struct tls_stream *s = stream_of(stream);
    s->callbacks = *callbacks;
    s->data = data;
    stream_read_resume(stream);
}

static void stream_read_stop(struct env_stream *stream)
{
    struct tls_stream *s = stream_of(stream);
    s->reading = false;
    env_stream_read_stop(s->inner);
}

/* ---- close ---- */

static void on_final_written(struct env_write *req, int status)
{
    (void)req;
    (void)status;
}

/* A plain stream passes a write to the kernel immediately, so an owner may write a last message and close.
 * This function gives a TLS stream the same behavior. It also sends any alert, and close_notify if no data is
 * lost. */
static void send_final_output(struct tls_stream *s)
{
    if (s->write_status != 0 || env_stream_pending(s->inner) > 0)
        return;
    if (can_encrypt(s))
        encrypt_chunk(s);
    if (can_encrypt(s) && s->unencrypted_bytes == 0) {
        (void)SSL_shutdown(s->ssl);
        ERR_clear_error();
    }
    if (s->output.size > 0)
        (void)send_output(s, &s->final_write, on_final_written);
}

static void stream_half_close(struct env_stream *stream)
{
    struct tls_stream *s = stream_of(stream);
    if (!can_encrypt(s))
        return;
    send_final_output(s);
    s->write_status = ERR_CLOSED; /* Nothing may follow close_notify. */
    env_stream_half_close(s->inner);
}

static void on_inner_closed(void *data)
{
    struct tls_stream *s = data;
    complete_writes(s, NULL, ERR_CANCELED);
    /* The callback may destroy the shared state, so everything that refers to it is released first. */
    s->established = false;
    SSL_free(s->ssl);
    s->context->tls->stream_count--;
    tls_context_unref(s->context);
    if (s->close_cb != NULL)
        s->close_cb(s->close_data);
    slice_unref(&s->output);
    free(s->saved_input);
    free(s);
}

static void stream_close(struct env_stream *stream, void (*cb)(void *data), void *data)
{
    struct tls_stream *s = stream_of(stream);
    ASSERT(!s->closing);
    s->closing = true;
    s->reading = false;
    s->close_cb = cb;
    s->close_data = data;
    env_timer_stop(s->env, &s->handshake_deadline);
    env_task_stop(s->env, &s->read_task);
    env_task_stop(s->env, &s->write_task);
    list_remove(&s->handshake_node);
    send_final_output(s);
    env_stream_close(s->inner, on_inner_closed, s);
}

/* ---- create ---- */

struct tls *tls_create(struct env *env)
{
    struct tls *tls = memory_zalloc(sizeof(*tls));
    tls->env = env;
    tls->bio_method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "env_stream");
    ASSERT(tls->bio_method != NULL);
    BIO_meth_set_read_ex(tls->bio_method, bio_read);
    BIO_meth_set_write_ex(tls->bio_method, bio_write);
    BIO_meth_set_ctrl(tls->bio_method, bio_control);
    for (unsigned i = 0; i < TLS_KINDS; i++) {
        tls->handshakes[i].env = env;
        list_init(&tls->handshakes[i].waiting);
    }
    return tls;
}

void tls_destroy(struct tls *tls)
{
    ASSERT(tls->stream_count == 0);
    for (unsigned i = 0; i < TLS_KINDS; i++)
        env_timer_stop(tls->env, &tls->handshakes[i].timer);
    BIO_meth_free(tls->bio_method);
    free(tls);
}

const struct tls_counters *tls_counters(const struct tls *tls, enum tls_kind kind)
{
    return &tls->counters[kind];
}

static SSL *create_ssl(struct tls_stream *s, enum tls_role role)
{
    SSL *ssl = SSL_new(s->context->ssl);
    BIO *bio = BIO_new(s->context->tls->bio_method);
    ASSERT(ssl != NULL && bio != NULL);
    BIO_set_data(bio, s);
    BIO_set_init(bio, 1);
    SSL_set_bio(ssl, bio, bio);
    X509_VERIFY_PARAM_set_time(SSL_get0_param(ssl), (time_t)(env_wall_ms(s->env) / 1000));
    if (role == TLS_ACCEPT)
        SSL_set_accept_state(ssl);
    else
        SSL_set_connect_state(ssl);
    return ssl;
}

struct env_stream *tls_stream_wrap(struct tls_context *context, enum tls_role role, struct env_stream *inner,
                                   const void *received, size_t received_size)
{
    struct tls_stream *s = memory_zalloc(sizeof(*s));
    s->base.ops = &stream_ops;
    s->env = context->tls->env;
    s->context = tls_context_ref(context);
    s->inner = inner;
    s->ssl = create_ssl(s, role);
    s->input = received;
    s->input_size = received_size;
    s->writes_tail = &s->writes;
    list_init(&s->handshake_node);
    settle_input(s);
    env_timer_start(s->env, &s->handshake_deadline, HANDSHAKE_TIMEOUT_MS * NS_PER_MS, on_handshake_deadline);
    env_stream_read_stop(inner); /* The caller may have been reading it. */
    context->tls->stream_count++;
    return &s->base;
}

/* ---- properties ---- */

static const char *stream_peer(const struct env_stream *stream)
{
    return env_stream_peer(((const struct tls_stream *)stream)->inner);
}

static const char *stream_local_host(const struct env_stream *stream)
{
    return env_stream_local_host(((const struct tls_stream *)stream)->inner);
}

static bool stream_is_loopback(const struct env_stream *stream)
{
    return env_stream_is_loopback(((const struct tls_stream *)stream)->inner);
}

static const struct env_stream_ops stream_ops = {
    .read_start = stream_read_start,
    .read_stop = stream_read_stop,
    .read_resume = stream_read_resume,
    .write = stream_write,
    .pending = stream_pending,
    .peer = stream_peer,
    .local_host = stream_local_host,
    .is_loopback = stream_is_loopback,
    .half_close = stream_half_close,
    .close = stream_close,
};

bool tls_stream_is_encrypted(const struct env_stream *stream)
{
    return stream->ops == &stream_ops;
}

const char *tls_stream_failure(const struct env_stream *stream)
{
    return tls_stream_is_encrypted(stream) ? ((const struct tls_stream *)stream)->failure : "";
}

/* Returns the other side's chain, leaf first, or NULL unless the handshake has verified one. */
static STACK_OF(X509) * verified_chain(const struct env_stream *stream)
{
    const struct tls_stream *s = (const struct tls_stream *)stream;
    if (!tls_stream_is_encrypted(stream) || !s->established || SSL_get_verify_result(s->ssl) != X509_V_OK)
        return NULL;
    return SSL_get0_verified_chain(s->ssl);
}

/* Sessions are never resumed, so only a pre-shared key counts as a reused session. */
bool tls_stream_used_psk(const struct env_stream *stream)
{
    const struct tls_stream *s = (const struct tls_stream *)stream;
    return tls_stream_is_encrypted(stream) && s->established && SSL_session_reused(s->ssl);
}

bool tls_stream_has_certificate(const struct env_stream *stream)
{
    return verified_chain(stream) != NULL;
}

int64_t tls_stream_certificate_expiry_ms(const struct env_stream *stream)
{
    const STACK_OF(X509) *chain = verified_chain(stream);
    return chain != NULL ? certificates_expiry_ms(chain) : 0;
}

const char *tls_stream_recheck(const struct env_stream *stream, const struct tls_context *newer)
{
    const STACK_OF(X509) *chain = verified_chain(stream);
    return chain != NULL ? context_recheck_chain(newer, chain) : NULL;
}

int tls_stream_certificate_name(const struct env_stream *stream, enum tls_name type, unsigned index,
                                char name[TLS_NAME_SIZE])
{
    const STACK_OF(X509) *chain = verified_chain(stream);
    return chain != NULL ? certificate_name(sk_X509_value(chain, 0), type, index, name) : ERR_NOT_FOUND;
}
