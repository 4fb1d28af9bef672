/* Tests what an HTTPS handler learns about the client. tests/cluster/security/test_tls.py covers the TLS policy. */
#include "node/app/frontends.h"
#include "node/env/linux/production.h"
#include "node/frontend/common/http/http.h"
#include "proto/util/units.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/certificates.h"
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define EXPIRY_MS INT64_C(3000000000000)

struct exchange {
    struct tls_context *context;
    struct env_stream *stream;
    struct env_write write;
    struct http_request request;
    bool is_handled, is_closed, is_stopped;
};

static bool handle_request(void *data, const struct http_request *request, struct http_response *response)
{
    struct exchange *e = data;
    (void)response;
    e->request = *request;
    e->is_handled = true;
    return true;
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    static unsigned char discarded[1024];
    (void)data;
    *into = discarded;
    *size = sizeof(discarded);
}

static void on_read(void *data, ssize_t n)
{
    (void)data;
    assert_true(n > 0);
}

static void on_written(struct env_write *req, int status)
{
    (void)req;
    (void)status;
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    static const char text[] = "GET / HTTP/1.1\r\nHost: x\r\n\r\n";
    struct exchange *e = data;
    const struct slice slice = slice_copy(text, strlen(text));
    assert_int_equal(status, 0);
    e->stream = tls_stream_wrap(e->context, TLS_CONNECT, stream, NULL, 0);
    env_stream_read_start(e->stream, &callbacks, e);
    assert_int_equal(env_stream_write(e->stream, &e->write, &slice, 1, on_written), 0);
}

static void set_flag(void *flag)
{
    *(bool *)flag = true;
}

/* Sends one request with the certificate `client`, and returns it as the handler sees it. */
static struct http_request send_request(struct env *env, const struct keyring *keyring,
                                        const struct tls_options *client)
{
    struct exchange e = {0};
    struct http *http;
    struct tls *tls = tls_create(env);
    struct error error;
    const struct http_options options = {.env = env,
                                         .host = "127.0.0.1",
                                         .handler = handle_request,
                                         .data = &e,
                                         .connections_max = 8,
                                         .security = LISTENER_TLS,
                                         .keyring = keyring};
    assert_int_equal(http_start(&options, &http), 0);
    assert_int_equal(tls_context_create(tls, client, &e.context, &error), 0);
    assert_int_equal(
        env_connect(env, "127.0.0.1", http_port(http), 60 * NS_PER_S, &e.stream, on_connected, &e), 0);
    RUN_UNTIL(env, e.is_handled);
    env_stream_close(e.stream, set_flag, &e.is_closed);
    http_stop(http, set_flag, &e.is_stopped);
    RUN_UNTIL(env, e.is_closed && e.is_stopped);
    tls_context_unref(e.context);
    tls_destroy(tls);
    return e.request;
}

static void write_temporary(struct env *env, char path[CONFIG_PATH_SIZE], const char *text)
{
    snprintf(path, CONFIG_PATH_SIZE, "%s/https.XXXXXX", getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp");
    close(mkstemp(path));
    certificate_write_file(env, path, text);
}

TEST(test_handler_gets_same_name_as_other_listeners)
{
    static const struct {
        enum certificate_user user;
        const char *name;
    } cases[] = {{CERTIFICATE_SUBJECT, "CN=eve\\,CN=admin,O=Caf\xc3\xa9"},
                 {CERTIFICATE_SAN_DNS, "a.test"},
                 {CERTIFICATE_SAN_URI, "x://y"},
                 {CERTIFICATE_SAN_EMAIL, ""}};
    struct env *env = env_uv_create(1);
    struct certificate ca, server, client;
    struct node_config config;
    struct security_config *security = &config.security;
    struct metrics metrics;
    struct keyring *keyring;
    struct error error;
    certificate_create_authority(&ca, "ca");
    certificate_create(&server, &ca, &(struct certificate_options){0});
    certificate_create(&client, &ca,
                       &(struct certificate_options){.subject = "/O=Caf\xc3\xa9/CN=eve,CN=admin",
                                                     .names = "URI:x://y,DNS:a.test,DNS:b.test",
                                                     .not_after_ms = EXPIRY_MS});
    const struct tls_options options = certificate_tls_options(&client, &ca);
    metrics_init(&metrics);
    config_defaults(&config, &built_protocols);
    write_temporary(env, security->tls_cert_file, server.pem);
    write_temporary(env, security->tls_key_file, server.key_pem);
    write_temporary(env, security->tls_client_ca_file, ca.pem);
    assert_int_equal(keyring_open(env, NULL, &metrics, &config, &keyring, &error), 0);
    unlink(security->tls_cert_file);
    unlink(security->tls_key_file);
    unlink(security->tls_client_ca_file);
    for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        security->tls_client_user = cases[i].user;
        const struct http_request request = send_request(env, keyring, &options);
        assert_true(request.is_encrypted);
        assert_string_equal(request.certificate_name, cases[i].name);
        assert_int_equal(request.certificate_expiry_ms, EXPIRY_MS);
        assert_memory_equal(request.peer, "127.0.0.1:", 10);
    }
    keyring_close(keyring);
    metrics_close(&metrics);
    env_destroy(env);
}

int main(int argc, char **argv)
{
    signal(SIGPIPE, SIG_IGN);
    return test_main(argc, argv);
}
