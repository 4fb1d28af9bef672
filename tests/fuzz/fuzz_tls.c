/* Fuzzes the TLS stream with bytes that arrive before, during and right after the handshake.
 *
 * Two real TLS streams are connected in memory. The input describes an attacker between them:
 *
 *   byte 0     bit 0: use a pre-shared key; bit 1: the victim is the client; bit 2: overwrite, not insert
 *   bytes 1-2  the position in the victim's input
 *   byte 3     the size of the victim's reads, minus 1
 *   the rest   the bytes to put there
 *
 * The victim must deliver only what the other side sent, and a TLS error must have a reason. */
#include "node/base/assert.h"
#include "node/env/env_ops.h"
#include "node/env/linux/production.h"
#include "proto/bytes.h"
#include "proto/util/memory.h"
#include "tests/unit/support/certificates.h"
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { HEADER_SIZE = 4, POSITIONS = 2048, ROUNDS = 12 };

static const char message[] = "plaintext";

/* One side: the TLS stream, and the in-memory stream below it. */
struct side {
    struct env_stream inner;
    struct env_stream *tls;
    struct side *other;
    struct bytes input; /* All ciphertext that the other side has written. */
    size_t consumed, read_size;
    struct env_stream_callbacks callbacks;
    void *data;
    bool reading;
    struct env_write *write; /* The TLS stream has at most one write in flight, until it closes. */
    void (*close_cb)(void *data);
    void *close_data;

    struct env_write own_write;
    unsigned char plaintext[sizeof(message) + 1];
    size_t received;
};

static struct env *env;
static struct tls_context *contexts[2];

/* ---- the in-memory stream ---- */

static void inner_read_start(struct env_stream *stream, const struct env_stream_callbacks *callbacks,
                             void *data)
{
    struct side *s = (struct side *)stream;
    s->callbacks = *callbacks;
    s->data = data;
    s->reading = true;
}

static void inner_read_stop(struct env_stream *stream)
{
    ((struct side *)stream)->reading = false;
}

static int inner_write(struct env_stream *stream, struct env_write *req, const struct slice *slices,
                       unsigned n, void (*cb)(struct env_write *req, int status))
{
    struct side *s = (struct side *)stream;
    ASSERT(s->write == NULL && n == 1);
    bytes_append(&s->other->input, slices[0].data, slices[0].size);
    buf_unref(slices[0].owner);
    req->cb = cb;
    s->write = req;
    return 0;
}

static size_t inner_pending(const struct env_stream *stream)
{
    return ((const struct side *)stream)->write != NULL;
}

static void inner_close(struct env_stream *stream, void (*cb)(void *data), void *data)
{
    struct side *s = (struct side *)stream;
    s->close_cb = cb;
    s->close_data = data;
}

static void complete_write(struct side *s)
{
    struct env_write *req = s->write;
    s->write = NULL;
    if (req != NULL)
        req->cb(req, 0);
}

static void feed(struct side *s, const uint8_t *bytes, size_t size, size_t *consumed)
{
    while (s->reading && *consumed < size) {
        unsigned char *into;
        size_t n;
        s->callbacks.alloc(s->data, &into, &n);
        n = n < s->read_size ? n : s->read_size;
        n = n < size - *consumed ? n : size - *consumed;
        memcpy(into, bytes + *consumed, n);
        *consumed += n;
        s->callbacks.read(s->data, (ssize_t)n);
    }
}

/* ---- the owner of the TLS stream ---- */

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct side *s = data;
    *into = s->plaintext + s->received;
    *size = sizeof(s->plaintext) - s->received;
}

static void on_read(void *data, ssize_t n)
{
    struct side *s = data;
    ASSERT((n == ERR_TLS) == (n < 0 && tls_stream_failure(s->tls)[0] != '\0'));
    s->received += n > 0 ? (size_t)n : 0;
    ASSERT(s->received <= sizeof(message) && memcmp(s->plaintext, message, s->received) == 0);
}

static void on_written(struct env_write *req, int status)
{
    (void)status;
    req->data = req;
}

static void side_open(struct side *s, struct side *other, struct tls_context *context, enum tls_role role)
{
    static const struct env_stream_ops ops = {.read_start = inner_read_start,
                                              .read_stop = inner_read_stop,
                                              .write = inner_write,
                                              .pending = inner_pending,
                                              .close = inner_close};
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    *s = (struct side){.inner = {&ops}, .other = other, .read_size = SIZE_MAX};
    bytes_init(&s->input);
    s->tls = tls_stream_wrap(context, role, &s->inner, NULL, 0);
    env_stream_read_start(s->tls, &callbacks, s);
    const struct slice slice = slice_copy(message, sizeof(message));
    int rv = env_stream_write(s->tls, &s->own_write, &slice, 1, on_written);
    ASSERT(rv == 0);
}

static void side_close(struct side *s)
{
    if (s->reading)
        s->callbacks.read(s->data, ERR_CLOSED);
    env_stream_close(s->tls, NULL, NULL);
    complete_write(s);
    s->close_cb(s->close_data);
    ASSERT(s->own_write.data != NULL);
}

/* ---- the attack ---- */

static void create_contexts(void)
{
    struct certificate ca, own;
    struct error error;
    env = env_uv_create(1);
    struct tls *tls = tls_create(env);
    certificate_create_authority(&ca, "ca");
    certificate_create(&own, &ca, &(struct certificate_options){0});
    const struct tls_options options[] = {certificate_tls_options(&own, &ca),
                                          {.psks = {{1}}, .psk_count = 1}};
    for (unsigned i = 0; i < 2; i++) {
        int rv = tls_context_create(tls, &options[i], &contexts[i], &error);
        ASSERT(rv == 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < HEADER_SIZE)
        return 0;
    if (env == NULL)
        create_contexts();
    struct side victim, honest;
    side_open(&victim, &honest, contexts[data[0] & 1], data[0] & 2 ? TLS_CONNECT : TLS_ACCEPT);
    side_open(&honest, &victim, contexts[data[0] & 1], data[0] & 2 ? TLS_ACCEPT : TLS_CONNECT);
    victim.read_size = data[3] + 1u;
    size_t position = (size_t)(data[1] << 8 | data[2]) % POSITIONS, injected = HEADER_SIZE;
    size_t resume_at = position + (data[0] & 4 ? size - HEADER_SIZE : 0);
    for (unsigned round = 0; round < ROUNDS; round++) {
        env_run_once(env, false);
        complete_write(&victim);
        complete_write(&honest);
        feed(&honest, honest.input.data, honest.input.size, &honest.consumed);
        feed(&victim, victim.input.data, victim.input.size < position ? victim.input.size : position,
             &victim.consumed);
        if (victim.consumed >= position)
            feed(&victim, data, size, &injected);
        if (victim.consumed >= position && injected == size) {
            victim.consumed = victim.consumed > resume_at ? victim.consumed : resume_at;
            feed(&victim, victim.input.data, victim.input.size, &victim.consumed);
        }
    }
    /* Without an attack the message must arrive, which proves that the inputs reach every state. */
    ASSERT(size > HEADER_SIZE || victim.received == sizeof(message));
    side_close(&victim);
    side_close(&honest);
    bytes_close(&victim.input);
    bytes_close(&honest.input);
    return 0;
}
