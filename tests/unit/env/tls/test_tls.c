/* Tests the TLS stream over loopback sockets. A bare OpenSSL object plays the misbehaving clients. */
#include "node/env/half_close.h"
#include "node/env/linux/production.h"
#include "node/env/tls/tls.h"
#include "proto/util/memory.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/certificates.h"
#include <openssl/ssl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

enum { KIB = 1024, MIB = 1024 * KIB, WRITES_MAX = 64, CROWD = 40 };

/* One end of a connection. Plaintext must follow the sequence of pattern_at, unless `is_raw` is set. */
struct end {
    struct env_stream *socket, *stream;
    bool is_raw;
    unsigned char buffer[64 * KIB];
    size_t read_size;
    size_t received, sent;
    int status;
    bool stops_after_read, closes_after_read, closed;
    struct env_write writes[WRITES_MAX];
    int write_statuses[WRITES_MAX];
    unsigned write_count, completed;
};

struct fixture {
    struct env *env;
    struct tls *tls;
    struct env_listener *listener;
    struct certificate ca, server_certificate, client_certificate;
    struct tls_options server_options, client_options;
    struct end server, client;
    struct end *accepting;
    SSL *bare;
    enum tls_verify bare_verify; /* The server's policy for the bare client, which has no certificate. */
};

static unsigned char pattern_at(size_t position)
{
    return (unsigned char)(position % 251);
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct end *e = data;
    *into = e->buffer + (e->is_raw ? e->received : 0);
    *size = e->read_size != 0 ? e->read_size : sizeof(e->buffer) - (e->is_raw ? e->received : 0);
}

static void on_closed(void *data)
{
    struct end *e = data;
    assert_int_equal(e->completed, e->write_count);
    e->closed = true;
}

static void start_close(struct end *e)
{
    if (e->stream != NULL)
        env_stream_close(e->stream, on_closed, e);
    e->stream = NULL;
}

static void on_read(void *data, ssize_t n)
{
    struct end *e = data;
    assert_non_null(e->stream);
    assert_int_equal(e->status, 0);
    for (ssize_t i = 0; !e->is_raw && i < n; i++)
        if (e->buffer[i] != pattern_at(e->received + (size_t)i))
            fail_msg("wrong byte at %zu", e->received + (size_t)i);
    if (n < 0)
        e->status = (int)n;
    else
        e->received += (size_t)n;
    if (e->stops_after_read)
        env_stream_read_stop(e->stream);
    if (e->closes_after_read)
        start_close(e);
}

static const struct env_stream_callbacks callbacks = {on_alloc, on_read};

static void on_written(struct env_write *req, int status)
{
    struct end *e = req->data;
    assert_ptr_equal(req, &e->writes[e->completed]);
    e->write_statuses[e->completed++] = status;
}

static void write_slices(struct end *e, const struct slice *slices, unsigned n)
{
    assert_true(e->write_count < WRITES_MAX);
    struct env_write *req = &e->writes[e->write_count++];
    req->data = e;
    assert_int_equal(env_stream_write(e->stream, req, slices, n, on_written), 0);
}

/* Sends the next `n` times `size` bytes of the pattern in one write. */
static void send_pattern(struct end *e, unsigned n, size_t size)
{
    struct slice *slices = memory_alloc(n * sizeof(*slices));
    for (unsigned i = 0; i < n; i++) {
        struct buf *b = buf_create(size);
        for (size_t j = 0; j < size; j++)
            b->data[j] = pattern_at(e->sent++);
        slices[i] = (struct slice){b, b->data, size};
    }
    write_slices(e, slices, n);
    free(slices);
}

static void send_raw(struct end *e, const void *bytes, size_t size)
{
    struct slice slice = slice_copy(bytes, size);
    write_slices(e, &slice, 1);
}

static void on_accept(void *data, struct env_stream *stream)
{
    struct fixture *f = data;
    f->accepting->socket = f->accepting->stream = stream;
}

static void on_connect(void *data, struct env_stream *stream, int status)
{
    struct end *e = data;
    assert_int_equal(status, 0);
    e->socket = stream;
}

static void connect_sockets(struct fixture *f, struct end *client, struct end *server)
{
    f->accepting = server;
    assert_int_equal(env_connect(f->env, "127.0.0.1", env_listener_port(f->listener), 60000 * MS,
                                 &client->stream, on_connect, client),
                     0);
    RUN_UNTIL(f->env, client->socket != NULL && server->socket != NULL);
}

static struct tls_context *create_context(struct fixture *f, const struct tls_options *options)
{
    struct tls_context *context;
    struct error error;
    if (tls_context_create(f->tls, options, &context, &error) != 0)
        fail_msg("%s", error.message);
    return context;
}

static void wrap(struct fixture *f, struct end *e, const struct tls_options *options, enum tls_role role)
{
    struct tls_context *context = create_context(f, options);
    e->stream = tls_stream_wrap(context, role, e->socket, e->buffer, e->received);
    e->is_raw = false;
    e->received = 0;
    tls_context_unref(context); /* The stream keeps its own reference. */
    env_stream_read_start(e->stream, &callbacks, e);
}

static void read_raw(struct end *e)
{
    e->is_raw = true;
    env_stream_read_start(e->stream, &callbacks, e);
}

static void connect_tls(struct fixture *f)
{
    connect_sockets(f, &f->client, &f->server);
    wrap(f, &f->server, &f->server_options, TLS_ACCEPT);
    wrap(f, &f->client, &f->client_options, TLS_CONNECT);
}

static void connect_raw_client(struct fixture *f)
{
    connect_sockets(f, &f->client, &f->server);
    wrap(f, &f->server, &f->server_options, TLS_ACCEPT);
    read_raw(&f->client);
}

static void close_end(struct fixture *f, struct end *e)
{
    start_close(e);
    RUN_UNTIL(f->env, e->socket == NULL || e->closed);
}

static void disconnect(struct fixture *f)
{
    close_end(f, &f->client);
    close_end(f, &f->server);
    memset(&f->client, 0, sizeof(f->client));
    memset(&f->server, 0, sizeof(f->server));
    SSL_free(f->bare);
    f->bare = NULL;
}

static void exchange(struct fixture *f)
{
    send_pattern(&f->client, 1, 10);
    send_pattern(&f->server, 1, 10);
    RUN_UNTIL(f->env, (f->server.received == f->client.sent || f->server.status != 0) &&
                          (f->client.received == f->server.sent || f->client.status != 0));
}

static void assert_connects(struct fixture *f)
{
    connect_tls(f);
    exchange(f);
    assert_int_equal(f->server.status, 0);
    assert_int_equal(f->client.status, 0);
}

static void assert_fails(struct fixture *f, struct end *e, const char *reason)
{
    RUN_UNTIL(f->env, e->status != 0);
    assert_int_equal(e->status, ERR_TLS);
    if (strstr(tls_stream_failure(e->stream), reason) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", tls_stream_failure(e->stream), reason);
}

/* Checks that `e` fails the handshake, and that it neither delivers nor sends any plaintext. */
static void assert_handshake_fails(struct fixture *f, struct end *e, const char *reason)
{
    connect_tls(f);
    send_pattern(&f->client, 1, 10);
    send_pattern(&f->server, 1, 10);
    assert_fails(f, e, reason);
    assert_false(tls_stream_has_certificate(e->stream));
    RUN_UNTIL(f->env, e->completed == 1);
    assert_int_equal(e->write_statuses[0], ERR_TLS);
    close_end(f, e);
    RUN_UNTIL(f->env, f->client.status != 0 && f->server.status != 0);
    assert_int_equal(f->server.received + f->client.received, 0);
}

/* ---- the bare client ---- */

/* Sends the bare client's output except for its last `withheld` bytes, and gives it the bytes received. */
static void pump_bare(struct fixture *f, size_t withheld)
{
    char *bytes;
    size_t size = (size_t)BIO_get_mem_data(SSL_get_wbio(f->bare), &bytes);
    if (size > 0)
        send_raw(&f->client, bytes, size - withheld);
    (void)BIO_reset(SSL_get_wbio(f->bare));
    helper_run_once(f->env);
    BIO_write(SSL_get_rbio(f->bare), f->client.buffer, (int)f->client.received);
    f->client.received = 0;
}

static void create_bare(struct fixture *f, int version)
{
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    SSL_CTX_set_security_level(context, 0);
    SSL_CTX_set_min_proto_version(context, version);
    SSL_CTX_set_max_proto_version(context, version);
    f->bare = SSL_new(context);
    SSL_CTX_free(context);
    SSL_set_bio(f->bare, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_connect_state(f->bare);
    f->server_options.verify = f->bare_verify;
    connect_raw_client(f);
}

static void run_bare_handshake(struct fixture *f)
{
    RUN_UNTIL(f->env, (pump_bare(f, 0), SSL_do_handshake(f->bare) == 1 || f->server.status != 0));
}

static void connect_bare(struct fixture *f, int version)
{
    create_bare(f, version);
    run_bare_handshake(f);
    assert_int_equal(f->server.status, 0);
}

static void write_bare(struct fixture *f, size_t size)
{
    unsigned char bytes[KIB];
    for (size_t i = 0; i < size; i++)
        bytes[i] = pattern_at(f->client.sent++);
    assert_int_equal(SSL_write(f->bare, bytes, (int)size), size);
}

static int set_up(void **state)
{
    struct fixture *f = *state = memory_zalloc(sizeof(*f));
    f->env = env_uv_create(1);
    f->tls = tls_create(f->env);
    certificate_create_authority(&f->ca, "ca");
    certificate_create(&f->server_certificate, &f->ca, &(struct certificate_options){0});
    certificate_create(&f->client_certificate, &f->ca, &(struct certificate_options){0});
    f->server_options = certificate_tls_options(&f->server_certificate, &f->ca);
    f->client_options = certificate_tls_options(&f->client_certificate, &f->ca);
    return env_listen(f->env, "127.0.0.1", 0, &f->listener, on_accept, f);
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    disconnect(f);
    env_listener_close(f->listener);
    tls_destroy(f->tls);
    env_destroy(f->env);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* ---- data ---- */

TEST(test_writes_of_any_shape_arrive_in_order)
{
    static const size_t sizes[] = {0, 1, 100, 16 * KIB - 1, 16 * KIB, 16 * KIB + 1, 0, 300 * KIB, 0};
    struct fixture *f = *state;
    connect_tls(f); /* The writes below wait for the handshake. */
    f->client.read_size = 1000;
    for (unsigned i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        send_pattern(&f->client, 3, sizes[i]);
        send_pattern(&f->server, 1, sizes[i]);
    }
    assert_int_equal(f->client.completed, 0);
    assert_int_equal(env_stream_pending(f->client.stream), f->client.sent);
    RUN_UNTIL(f->env, f->server.received == f->client.sent && f->client.received == f->server.sent);
    send_pattern(&f->client, 1, 0);
    RUN_UNTIL(f->env, f->client.completed == f->client.write_count);
    for (unsigned i = 0; i < f->client.completed; i++)
        assert_int_equal(f->client.write_statuses[i], 0);
    assert_int_equal(env_stream_pending(f->client.stream), 0);
    assert_int_equal(tls_counters(f->tls, TLS_FOR_CLIENTS)->handshakes, 2);
    assert_true(tls_stream_is_encrypted(f->client.stream));
    assert_false(tls_stream_is_encrypted(f->client.socket));
}

TEST(test_small_writes_share_full_records)
{
    enum { TLS_1_3_OVERHEAD = 22 };
    struct fixture *f = *state;
    connect_bare(f, TLS1_3_VERSION);
    pump_bare(f, 0);
    for (unsigned i = 0; i < 20; i++)
        send_pattern(&f->server, 100, 10);
    RUN_UNTIL(f->env, f->client.received >= 20000 + 2 * TLS_1_3_OVERHEAD);
    assert_int_equal(f->client.received, 20000 + 2 * TLS_1_3_OVERHEAD);
    assert_int_equal(f->client.buffer[3] << 8 | f->client.buffer[4], 16 * KIB + TLS_1_3_OVERHEAD - 5);
}

static void fill_socket(struct fixture *f)
{
    env_stream_read_stop(f->server.stream);
    send_pattern(&f->client, 32, MIB);
    RUN_UNTIL(f->env, env_stream_pending(f->client.socket) > 0);
}

TEST(test_encryption_waits_while_socket_is_full)
{
    struct fixture *f = *state;
    assert_connects(f);
    fill_socket(f);
    for (unsigned i = 0; i < 20; i++)
        env_run_once(f->env, false);
    assert_in_range(env_stream_pending(f->client.socket), 0, 257 * KIB);
    assert_in_range(env_stream_pending(f->client.stream), 8 * MIB, 32 * MIB);
    assert_int_equal(f->client.completed, 1);
    assert_int_equal(f->server.received, 10);
    env_stream_read_resume(f->server.stream);
    RUN_UNTIL(f->env, f->server.received == f->client.sent && f->client.completed == 2);
}

TEST(test_buffered_input_is_delivered_on_resume)
{
    struct fixture *f = *state;
    assert_connects(f);
    f->server.read_size = 3000;
    f->server.stops_after_read = true;
    send_pattern(&f->client, 1, 40000);
    close_end(f, &f->client);
    RUN_UNTIL(f->env, f->server.received > 10);
    while (f->server.status == 0) {
        size_t before = f->server.received;
        env_run_once(f->env, false);
        env_stream_read_resume(f->server.stream);
        assert_int_equal(f->server.received, before);
        RUN_UNTIL(f->env, f->server.received > before || f->server.status != 0);
    }
    assert_int_equal(f->server.received, f->client.sent);
    assert_int_equal(f->server.status, ERR_CLOSED);
}

TEST(test_handshake_continues_from_bytes_already_read)
{
    struct fixture *f = *state;
    connect_sockets(f, &f->client, &f->server);
    f->server.read_size = 8;
    f->server.stops_after_read = true;
    read_raw(&f->server);
    wrap(f, &f->client, &f->client_options, TLS_CONNECT);
    RUN_UNTIL(f->env, f->server.received > 0);
    f->server.stops_after_read = false;
    wrap(f, &f->server, &f->server_options, TLS_ACCEPT);
    exchange(f);
    assert_int_equal(f->server.received, 10);
}

/* ---- closing ---- */

TEST(test_close_is_safe_after_any_number_of_iterations)
{
    struct fixture *f = *state;
    for (unsigned round = 0; round < 16; round++) {
        struct end *closing = round % 2 ? &f->server : &f->client,
                   *other = round % 2 ? &f->client : &f->server;
        connect_tls(f);
        send_pattern(&f->client, 2, 300 * KIB);
        send_pattern(&f->server, 2, 300 * KIB);
        for (unsigned i = 0; i < round / 2; i++)
            env_run_once(f->env, false);
        close_end(f, closing);
        RUN_UNTIL(f->env, other->status != 0 && other->completed == 1);
        disconnect(f);
    }
}

TEST(test_close_cancels_blocked_writes)
{
    struct fixture *f = *state;
    assert_connects(f);
    fill_socket(f);
    send_pattern(&f->client, 1, 1);
    close_end(f, &f->client);
    assert_int_equal(f->client.write_statuses[1], ERR_CANCELED);
    assert_int_equal(f->client.write_statuses[2], ERR_CANCELED);
}

TEST(test_close_in_read_callback_ends_delivery)
{
    struct fixture *f = *state;
    assert_connects(f);
    f->server.read_size = 5;
    f->server.closes_after_read = true;
    send_pattern(&f->client, 1, 100);
    RUN_UNTIL(f->env, f->server.closed);
    assert_int_equal(f->server.received, 15);
}

TEST(test_writing_continues_after_close_notify)
{
    struct fixture *f = *state;
    for (int version = TLS1_2_VERSION; version <= TLS1_3_VERSION; version++) {
        char response[100];
        connect_bare(f, version);
        write_bare(f, 100);
        SSL_shutdown(f->bare);
        RUN_UNTIL(f->env, (pump_bare(f, 0), f->server.status != 0));
        assert_int_equal(f->server.status, ERR_CLOSED);
        assert_int_equal(f->server.received, 100);
        send_pattern(&f->server, 1, 50);
        start_close(&f->server);
        RUN_UNTIL(f->env, f->client.status != 0);
        pump_bare(f, 0);
        assert_int_equal(SSL_read(f->bare, response, sizeof(response)), 50);
        assert_int_equal(SSL_get_error(f->bare, SSL_read(f->bare, response, 1)), SSL_ERROR_ZERO_RETURN);
        disconnect(f);
    }
}

TEST(test_reading_continues_after_half_close)
{
    struct fixture *f = *state;
    for (int version = TLS1_2_VERSION; version <= TLS1_3_VERSION; version++) {
        char response[100];
        connect_bare(f, version);
        send_pattern(&f->server, 1, 50);
        RUN_UNTIL(f->env, (pump_bare(f, 0), f->server.completed == f->server.write_count));
        env_stream_half_close(f->server.stream);
        RUN_UNTIL(f->env, f->client.status != 0);
        assert_int_equal(f->client.status, ERR_CLOSED);
        pump_bare(f, 0);
        write_bare(f, 100);
        RUN_UNTIL(f->env, (pump_bare(f, 0), f->server.received == 100));
        assert_int_equal(SSL_read(f->bare, response, sizeof(response)), 50);
        assert_int_equal(SSL_get_error(f->bare, SSL_read(f->bare, response, 1)), SSL_ERROR_ZERO_RETURN);
        disconnect(f);
    }
}

TEST(test_truncated_record_is_not_delivered)
{
    struct fixture *f = *state;
    connect_bare(f, TLS1_3_VERSION);
    write_bare(f, 100);
    write_bare(f, 100);
    pump_bare(f, 1);
    close_end(f, &f->client);
    RUN_UNTIL(f->env, f->server.status != 0);
    assert_int_equal(f->server.status, ERR_CLOSED);
    assert_int_equal(f->server.received, 100);
}

TEST(test_altered_record_fails_stream)
{
    struct fixture *f = *state;
    char *bytes;
    connect_bare(f, TLS1_3_VERSION);
    write_bare(f, 100);
    write_bare(f, 100);
    long size = BIO_get_mem_data(SSL_get_wbio(f->bare), &bytes);
    bytes[size - 50] ^= 1;
    pump_bare(f, 0);
    assert_fails(f, &f->server, "bad record mac");
    assert_int_equal(f->server.received, 100);
}

/* ---- certificates ---- */

TEST(test_certificate_of_other_authority_is_rejected)
{
    struct fixture *f = *state;
    struct certificate other_ca, stranger;
    certificate_create_authority(&other_ca, "ca"); /* The same name must not help. */
    certificate_create(&stranger, &other_ca, &(struct certificate_options){0});
    f->client_options = certificate_tls_options(&stranger, &f->ca);
    f->server_options.verify = TLS_VERIFY_OPTIONAL;
    assert_handshake_fails(f, &f->server, "certificate is invalid");
    assert_fails(f, &f->client, "the other side rejected the connection");
    disconnect(f);
    f->client_options = certificate_tls_options(&f->client_certificate, &other_ca);
    assert_handshake_fails(f, &f->client, "certificate is invalid");
}

TEST(test_certificate_outside_its_dates_or_purpose_is_rejected)
{
    struct fixture *f = *state;
    int64_t now_ms = env_wall_ms(f->env);
    const struct {
        struct certificate_options options;
        const char *reason;
    } cases[] = {{{.not_after_ms = now_ms - 5000}, "has expired"},
                 {{.not_before_ms = now_ms + 3600000}, "not yet valid"},
                 {{.usage = "serverAuth"}, "purpose"}};
    for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        certificate_create(&f->client_certificate, &f->ca, &cases[i].options);
        f->client_options = certificate_tls_options(&f->client_certificate, &f->ca);
        assert_handshake_fails(f, &f->server, cases[i].reason);
        disconnect(f);
    }
}

TEST(test_missing_certificate_is_accepted_only_if_optional)
{
    struct fixture *f = *state;
    for (enum tls_verify verify = TLS_VERIFY_OPTIONAL; verify <= TLS_VERIFY_REQUIRED; verify++) {
        f->bare_verify = verify;
        create_bare(f, TLS1_2_VERSION);
        run_bare_handshake(f);
        if (verify == TLS_VERIFY_REQUIRED)
            assert_fails(f, &f->server, "sent no certificate");
        else
            assert_int_equal(f->server.status, 0);
        assert_false(tls_stream_has_certificate(f->server.stream));
        disconnect(f);
    }
}

static void assert_name(struct fixture *f, enum tls_name type, unsigned index, const char *expected)
{
    char name[TLS_NAME_SIZE];
    assert_int_equal(tls_stream_certificate_name(f->server.stream, type, index, name), 0);
    assert_string_equal(name, expected);
}

/* Lesson: a broker that matched subjects loosely let one certificate pass as another user. A name must be
 * complete and escaped, and is never truncated. */
TEST(test_certificate_names_are_exact)
{
    struct fixture *f = *state;
    char names[600], name[TLS_NAME_SIZE];
    snprintf(names, sizeof(names), "DNS:a.test,URI:x://%0300d,email:a@b.test,DNS:b.test,URI:x://y", 0);
    const struct certificate_options options = {
        .subject = "/O=Caf\xc3\xa9/CN=eve,CN=admin", .names = names, .not_after_ms = INT64_C(3900000000000)};
    certificate_create(&f->client_certificate, &f->ca, &options);
    f->client_options = certificate_tls_options(&f->client_certificate, &f->ca);
    assert_connects(f);
    assert_name(f, TLS_NAME_SUBJECT, 0, "CN=eve\\,CN=admin,O=Caf\xc3\xa9");
    assert_name(f, TLS_NAME_DNS, 1, "b.test");
    assert_name(f, TLS_NAME_EMAIL, 0, "a@b.test");
    assert_name(f, TLS_NAME_URI, 1, "x://y");
    assert_int_equal(tls_stream_certificate_name(f->server.stream, TLS_NAME_URI, 0, name),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(tls_stream_certificate_name(f->server.stream, TLS_NAME_DNS, 2, name), ERR_NOT_FOUND);
    assert_int_equal(tls_stream_certificate_expiry_ms(f->server.stream), options.not_after_ms);
}

/* ---- pre-shared keys ---- */

TEST(test_any_accepted_psk_connects)
{
    struct fixture *f = *state;
    f->server_options = (struct tls_options){.psks = {{1}, {2}}, .psk_count = 2};
    for (uint8_t key = 1; key <= 2; key++) {
        f->client_options = (struct tls_options){.psks = {{key}, {3}}, .psk_count = 2};
        assert_connects(f);
        assert_false(tls_stream_has_certificate(f->server.stream));
        disconnect(f);
    }
}

TEST(test_wrong_psk_is_rejected)
{
    struct fixture *f = *state;
    f->server_options = (struct tls_options){.psks = {{1}}, .psk_count = 1};
    assert_handshake_fails(f, &f->server, "same secret"); /* This client has only a certificate. */
    disconnect(f);
    f->client_options = (struct tls_options){.psks = {{2}, {1}}, .psk_count = 2};
    assert_handshake_fails(f, &f->server, "same secret");
}

/* Lesson: a stranger could pass as a peer. A server that lacks the secret must not get by with a certificate.
 */
TEST(test_psk_client_rejects_server_with_certificate)
{
    struct fixture *f = *state;
    f->server_options.verify = TLS_VERIFY_NONE;
    f->client_options = (struct tls_options){.psks = {{1}}, .psk_count = 1};
    assert_handshake_fails(f, &f->client, "instead of using the secret");
}

/* ---- hostile and mistaken clients ---- */

TEST(test_plain_text_is_named)
{
    struct fixture *f = *state;
    connect_raw_client(f);
    send_raw(&f->client, "GET / HTTP/1.0\r\n\r\n", 18);
    assert_fails(f, &f->server, "plain text to a TLS port");
    RUN_UNTIL(f->env, f->client.received >= 7);
    assert_int_equal(f->client.buffer[0], SSL3_RT_ALERT);
    assert_int_equal(tls_counters(f->tls, TLS_FOR_CLIENTS)->failed_handshakes, 1);
    disconnect(f);
    connect_sockets(f, &f->client, &f->server);
    wrap(f, &f->client, &f->client_options, TLS_CONNECT);
    send_raw(&f->server, "HTTP/1.0 400\r\n\r\n", 16);
    assert_fails(f, &f->client, "responded in plain text");
}

TEST(test_connection_without_bytes_is_not_a_failure)
{
    struct fixture *f = *state;
    connect_raw_client(f);
    close_end(f, &f->client);
    RUN_UNTIL(f->env, f->server.status != 0);
    assert_int_equal(f->server.status, ERR_CLOSED);
    assert_int_equal(tls_counters(f->tls, TLS_FOR_CLIENTS)->failed_handshakes, 0);
}

TEST(test_old_versions_and_weak_suites_are_rejected)
{
    struct fixture *f = *state;
    create_bare(f, TLS1_1_VERSION);
    run_bare_handshake(f);
    assert_fails(f, &f->server, "unsupported protocol");
    disconnect(f);
    create_bare(f, TLS1_2_VERSION);
    SSL_set_cipher_list(f->bare, "ALL:!AESGCM:!CHACHA20");
    run_bare_handshake(f);
    assert_fails(f, &f->server, "no shared cipher");
    disconnect(f);
    f->server_options.only_tls_1_3 = true;
    create_bare(f, TLS1_2_VERSION);
    run_bare_handshake(f);
    assert_fails(f, &f->server, "unsupported protocol");
}

/* Lesson: brokers allocated whatever size an unauthenticated client announced. */
TEST(test_oversized_handshake_is_rejected)
{
    struct fixture *f = *state;
    connect_raw_client(f);
    send_raw(&f->client, "\x16\x03\x01\x00\x04\x01\x01\x00\x00", 9);
    assert_fails(f, &f->server, "larger than 32 KiB");
    disconnect(f);

    /* A ClientHello of permitted size, in records of one byte. */
    unsigned char records[6 * 6000];
    for (size_t at = 0; at < sizeof(records); at += 6)
        memcpy(records + at, "\x16\x03\x01\x00\x01\x00", 6);
    connect_raw_client(f);
    send_raw(&f->client, "\x16\x03\x01\x00\x04\x01\x00\x70\x00", 9);
    send_raw(&f->client, records, sizeof(records));
    assert_fails(f, &f->server, "larger than 32 KiB");
}

TEST(test_key_updates_are_limited)
{
    struct fixture *f = *state;
    connect_bare(f, TLS1_3_VERSION);
    SSL_key_update(f->bare, SSL_KEY_UPDATE_REQUESTED);
    write_bare(f, 10);
    RUN_UNTIL(f->env, (pump_bare(f, 0), f->server.received == 10));
    for (unsigned i = 0; i < 200; i++) {
        SSL_key_update(f->bare, SSL_KEY_UPDATE_REQUESTED);
        SSL_do_handshake(f->bare);
    }
    pump_bare(f, 0);
    assert_fails(f, &f->server, "too many key updates");
}

TEST(test_renegotiation_is_rejected)
{
    struct fixture *f = *state;
    connect_bare(f, TLS1_2_VERSION);
    assert_int_equal(SSL_renegotiate(f->bare), 1);
    int error;
    RUN_UNTIL(f->env, (pump_bare(f, 0), error = SSL_get_error(f->bare, SSL_do_handshake(f->bare)),
                       error != SSL_ERROR_WANT_READ));
    assert_int_equal(error, SSL_ERROR_SSL);
}

/* The crowd's handshakes need several time budgets on any machine: each signs with a 3072-bit RSA key. */
TEST(test_peer_handshake_overtakes_waiting_clients)
{
    struct fixture *f = *state;
    struct end *clients = memory_zalloc(2 * CROWD * sizeof(*clients)), *servers = clients + CROWD;
    char *hello;
    certificate_create(&f->server_certificate, &f->ca, &(struct certificate_options){.rsa_bits = 3072});
    f->server_options = certificate_tls_options(&f->server_certificate, NULL);
    create_bare(f, TLS1_3_VERSION);
    SSL_do_handshake(f->bare);
    size_t size = (size_t)BIO_get_mem_data(SSL_get_wbio(f->bare), &hello);
    for (unsigned i = 0; i < CROWD; i++) {
        connect_sockets(f, &clients[i], &servers[i]);
        read_raw(&clients[i]);
    }
    struct tls_context *for_clients = create_context(f, &f->server_options);
    f->server_options.kind = TLS_FOR_PEERS;
    struct tls_context *for_peers = create_context(f, &f->server_options);
    for (unsigned i = 0; i < CROWD; i++) {
        servers[i].stream = tls_stream_wrap(i == CROWD - 1 ? for_peers : for_clients, TLS_ACCEPT,
                                            servers[i].socket, hello, size);
        env_stream_read_start(servers[i].stream, &callbacks, &servers[i]);
    }
    RUN_UNTIL(f->env, clients[CROWD - 1].received > 0);
    assert_int_equal(clients[CROWD - 2].received, 0);
    close_end(f, &servers[CROWD - 3]); /* It is still in the queue. */
    RUN_UNTIL(f->env, clients[CROWD - 2].received > 0);
    for (unsigned i = 0; i < 2 * CROWD; i++)
        close_end(f, &clients[i]);
    tls_context_unref(for_clients);
    tls_context_unref(for_peers);
    free(clients);
}

int main(int argc, char **argv)
{
    signal(SIGPIPE, SIG_IGN);
    return test_main(argc, argv);
}
