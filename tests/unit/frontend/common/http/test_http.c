/* Tests the HTTP server in isolation: responses from the event loop, invalid requests, connection and memory
 * limits, and shutdown with open connections. */
#include "node/env/activity.h"
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/env/linux/production.h"
#include "node/frontend/http/endpoints.h"
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

struct fixture {
    struct env *env;
    struct http *http;
    unsigned requests;
    bool stopped;
    struct http_response *waiting; /* That of the last request for /wait. */
    char path[HTTP_PATH_SIZE];
    size_t available_bytes;
    char users[64]; /* The initials, in the order in which work_as_user has served them. */
    struct metrics metrics;
    struct fair_pool responses;
};

enum { LARGE = 40 * 1024 * 1024, TOTAL_BODY_BYTES = 64 * 1024 * 1024 };

static bool work_as_user(struct fixture *f, const struct http_request *request, struct http_response *out)
{
    const char *user = request->path + strlen("/as/");
    http_set_user(request, out, user, false);
    if (!http_take_turn(request, out)) {
        http_wait(out);
        return false;
    }
    f->users[f->requests++] = user[0];
    if (user[0] == 'h')
        usleep(20 * 1000);
    return true;
}

static bool handle_request(void *data, const struct http_request *request, struct http_response *out)
{
    const char *path = request->path;
    struct fixture *f = data;
    /* The watchdog must be able to name the request. */
    assert_non_null(f->env->activity);
    assert_string_equal(f->env->activity->name, path);
    if (strncmp(path, "/as/", 4) == 0)
        return work_as_user(f, request, out);
    f->requests++;
    f->available_bytes = out->max_body_bytes;
    if (strcmp(path, "/long") == 0 && f->requests < 3) {
        bytes_append(&out->body, "oh, ", 4);
        return false;
    }
    if (strcmp(path, "/wait") == 0 && out->state == NULL) {
        out->state = f;
        f->waiting = out;
        out->cancel = http_resume;
        http_wait(out);
        return false;
    }
    if (strcmp(path, "/large") == 0)
        memset(bytes_extend(&out->body, LARGE), 'x', LARGE);
    snprintf(f->path, sizeof(f->path), "%s", path);
    out->status = strcmp(path, "/missing") == 0 ? 404 : 200;
    bytes_append(&out->body, "hello\n", 6);
    return true;
}

static void start_with_limits(struct fixture *f, unsigned connections_max, unsigned request_timeout_ms)
{
    memset(f, 0, sizeof(*f));
    f->env = env_uv_create(1);
    metrics_init(&f->metrics);
    fair_pool_init(&f->responses, f->env, &f->metrics, LIMIT_HTTP_RESPONSE_BYTES);
    fair_pool_resize(&f->responses, TOTAL_BODY_BYTES);
    const struct http_options options = {.env = f->env,
                                         .responses = &f->responses,
                                         .host = "127.0.0.1",
                                         .handler = handle_request,
                                         .reject = endpoints_reject,
                                         .data = f,
                                         .connections_max = connections_max,
                                         .request_timeout_ms = request_timeout_ms};
    assert_int_equal(http_start(&options, &f->http), 0);
    assert_int_not_equal(http_port(f->http), 0);
}

static void start(struct fixture *f)
{
    start_with_limits(f, 128, 0);
}

static void on_stopped(void *data)
{
    ((struct fixture *)data)->stopped = true;
}

static void await_stop(struct fixture *f)
{
    while (!f->stopped)
        env_run_once(f->env, true);
    fair_pool_close(&f->responses);
    metrics_close(&f->metrics);
    env_destroy(f->env);
}

static void stop(struct fixture *f)
{
    http_stop(f->http, on_stopped, f);
    await_stop(f);
}

/* ---- a client that sends a text and reads until the server closes the connection ---- */

struct client {
    struct env_stream *stream;
    struct env_write write;
    const char *text;
    char input[8192];
    size_t size;
    bool ended;
};

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct client *c = data;
    *into = (unsigned char *)c->input + c->size;
    *size = sizeof(c->input) - c->size - 1;
}

static void on_read(void *data, ssize_t n)
{
    struct client *c = data;
    if (n > 0)
        c->size += (size_t)n;
    else
        c->ended = true;
}

static void on_written(struct env_write *req, int status)
{
    (void)req;
    (void)status;
}

static const struct env_stream_callbacks callbacks = {on_alloc, on_read};

static void on_connected(void *data, struct env_stream *stream, int status)
{
    struct client *c = data;
    assert_int_equal(status, 0);
    struct slice slice = slice_copy(c->text, strlen(c->text));
    assert_int_equal(env_stream_write(stream, &c->write, &slice, 1, on_written), 0);
    env_stream_read_start(stream, &callbacks, c);
}

static void client_open(struct client *c, struct fixture *f, const char *text)
{
    memset(c, 0, sizeof(*c));
    c->text = text;
    assert_int_equal(env_connect(f->env, "127.0.0.1", http_port(f->http), (uint64_t)5000000000, &c->stream,
                                 on_connected, c),
                     0);
}

static void exchange(struct client *c, struct fixture *f, const char *text)
{
    client_open(c, f, text);
    while (!c->ended)
        env_run_once(f->env, true);
    env_stream_close(c->stream, NULL, NULL);
}

#define CLOSE "Host: x\r\nConnection: close\r\n\r\n"

TEST(test_get_and_head_return_the_handler_response)
{
    struct fixture f;
    struct client c;
    start(&f);
    exchange(&c, &f, "GET /metrics?x=1 HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.input, "HTTP/1.1 200"));
    assert_non_null(strstr(c.input, "\r\n\r\nhello\n"));
    assert_string_equal(f.path, "/metrics");
    exchange(&c, &f, "GET /missing HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.input, "HTTP/1.1 404"));
    exchange(&c, &f, "HEAD / HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.input, "HTTP/1.1 200"));
    assert_null(strstr(c.input, "hello"));
    assert_int_equal(f.requests, 3);
    stop(&f);
}

TEST(test_invalid_requests_do_not_reach_the_handler)
{
    struct fixture f;
    struct client c;
    start(&f);
    exchange(&c, &f, "POST /metrics HTTP/1.1\r\nContent-Length: 3\r\n" CLOSE "abc");
    assert_non_null(strstr(c.input, "HTTP/1.1 405"));
    exchange(&c, &f, "\x01\x02nonsense\r\n\r\n");
    assert_int_equal(f.requests, 0);
    stop(&f);
}

/* Lesson: an HTTP API read request bodies of any size. */
TEST(test_large_body_or_header_is_rejected)
{
    static char text[40000];
    struct fixture f;
    struct client c;
    start(&f);
    exchange(&c, &f, "GET /metrics HTTP/1.1\r\nContent-Length: 1000000000\r\n" CLOSE);
    assert_non_null(strstr(c.input, "HTTP/1.1 413"));
    snprintf(text, sizeof(text),
             "GET / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n" CLOSE "2000\r\n%08192d\r\n0\r\n\r\n", 0);
    exchange(&c, &f, text);
    snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nAuthorization: %032768d\r\n" CLOSE, 0);
    exchange(&c, &f, text);
    assert_int_equal(f.requests, 0);
    stop(&f);
}

static void ignore_cancellation(struct http_response *response)
{
    (void)response;
}

static void assert_rejected(struct fixture *f, const char *path, const char *head, const char *status,
                            const char *type)
{
    char text[2 * HTTP_PATH_SIZE];
    struct client c;
    snprintf(text, sizeof(text), "GET %s%s" CLOSE, path, head);
    exchange(&c, f, text);
    assert_non_null(strstr(c.input, status));
    assert_non_null(strstr(c.input, type));
    assert_true((strstr(c.input, "Retry-After") != NULL) == (strstr(c.input, " 503 ") != NULL));
}

/* Lesson: a stopping node sent plain text to the clients of the API, which failed to parse it. */
TEST(test_rejection_without_the_handler_has_the_format_of_its_path)
{
    static const char *const formats[][2] = {{"/v1/queues", "application/problem+json"},
                                             {"/subjects", "\"error_code\""},
                                             {"/livez", "text/plain"}};
    char long_path[HTTP_PATH_SIZE + 16];
    struct fixture f;
    struct client waiting;
    snprintf(long_path, sizeof(long_path), "/v1/%0*d", HTTP_PATH_SIZE, 0);
    start(&f);
    assert_rejected(&f, long_path, " HTTP/1.1\r\n", " 414 ", formats[0][1]);
    for (size_t i = 0; i < 3; i++)
        assert_rejected(&f, formats[i][0], " HTTP/1.1\r\nContent-Length: 1000000000\r\n", " 413 ",
                        formats[i][1]);

    client_open(&waiting, &f, "GET /wait HTTP/1.1\r\n" CLOSE);
    while (f.waiting == NULL)
        env_run_once(f.env, true);
    f.waiting->cancel = ignore_cancellation; /* The request then keeps the stopping server open. */
    http_stop(f.http, on_stopped, &f);
    for (size_t i = 0; i < 3; i++)
        assert_rejected(&f, formats[i][0], " HTTP/1.1\r\n", " 503 ", formats[i][1]);
    http_resume(f.waiting);
    while (!waiting.ended)
        env_run_once(f.env, true);
    env_stream_close(waiting.stream, NULL, NULL);
    await_stop(&f);
}

TEST(test_readyz_gives_no_reason_when_access_control_is_enforced)
{
    struct endpoints e = {.access_control = ACCESS_ENFORCE, .api = &(struct api){0}};
    struct http_response response = {0};
    assert_true(endpoints_handle(&e, &(struct http_request){.path = "/readyz"}, &response));
    assert_int_equal(response.status, 503);
    assert_int_equal(response.body.size, strlen("not ready\n"));
    bytes_close(&response.body);
}

static struct sockaddr_in address_of(const struct fixture *f)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_port = htons(http_port(f->http)),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

/* Opens more connections than the limit, from the address of the health check. Each sends `text`. */
static void assert_health_check_passes_after(const char *text, bool is_request)
{
    enum { COUNT = 200 };
    struct fixture f;
    struct client c;
    int sockets[COUNT];
    char byte;
    start(&f);
    struct sockaddr_in to = address_of(&f);
    for (unsigned i = 0; i < COUNT; i++) {
        sockets[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        assert_int_equal(connect(sockets[i], (struct sockaddr *)&to, sizeof(to)), 0);
        assert_int_equal(send(sockets[i], text, strlen(text), MSG_NOSIGNAL), strlen(text));
        while (is_request && f.requests <= i)
            env_run_once(f.env, true);
    }
    exchange(&c, &f, "GET /livez HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.input, "hello"));
    /* This early connection is still open, which proves that the health check did not wait for idle
     * connections to time out. */
    ssize_t received;
    while ((received = recv(sockets[120], &byte, 1, MSG_DONTWAIT)) > 0)
        continue;
    assert_true(received < 0 && errno == EAGAIN);
    for (unsigned i = 0; i < COUNT; i++)
        close(sockets[i]);
    stop(&f);
}

TEST(test_health_check_passes_despite_idle_connections)
{
    assert_health_check_passes_after("", false);
    assert_health_check_passes_after("GET / HTTP/1.1\r\nHo", false);
    assert_health_check_passes_after("GET / HTTP/1.1\r\nHost: x\r\n\r\n", true);
}

TEST(test_health_check_passes_despite_unread_responses)
{
    static const char request[] = "GET /large HTTP/1.1\r\n" CLOSE;
    struct fixture f;
    struct client c;
    int sockets[2];
    start_with_limits(&f, 2, 0);
    struct sockaddr_in to = address_of(&f);
    for (unsigned i = 0; i < 2; i++) {
        sockets[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        assert_int_equal(connect(sockets[i], (struct sockaddr *)&to, sizeof(to)), 0);
        assert_int_equal(send(sockets[i], request, strlen(request), MSG_NOSIGNAL), strlen(request));
        while (f.requests <= i)
            env_run_once(f.env, true);
    }
    assert_int_equal(recv(sockets[1], c.input, 1, MSG_PEEK), 1);
    size_t total = 0;
    for (ssize_t n; (n = read(sockets[0], c.input, sizeof(c.input))) > 0;)
        total += (size_t)n;
    assert_true(total < LARGE); /* The second connection evicted the first. */
    exchange(&c, &f, "GET /livez HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.input, "hello"));
    close(sockets[0]);
    close(sockets[1]);
    stop(&f);
}

/* A waiting connection cannot give up its slot, so the last slot must be freed after each of its responses.
 */
TEST(test_health_check_passes_despite_waiting_requests)
{
    enum { WAITING = 2, BELOW_IDLE_TIMEOUT_S = 20 };
    struct fixture f;
    struct client waiting[WAITING], probe;
    alarm(BELOW_IDLE_TIMEOUT_S);
    start_with_limits(&f, WAITING + 1, 0);
    for (unsigned i = 0; i < WAITING; i++)
        client_open(&waiting[i], &f, "GET /wait HTTP/1.1\r\nHost: a\r\n\r\n");
    while (f.requests < WAITING)
        env_run_once(f.env, true);
    for (unsigned i = 0; i < 3; i++) {
        exchange(&probe, &f, "GET /livez HTTP/1.1\r\nHost: a\r\n\r\n");
        assert_non_null(strstr(probe.input, "200 OK"));
    }
    unsigned requests = f.requests;
    for (unsigned i = 0; i < WAITING; i++) {
        assert_false(waiting[i].ended);
        env_stream_close(waiting[i].stream, NULL, NULL);
    }
    while (f.requests < requests + WAITING) /* Each hangup resumes its request. */
        env_run_once(f.env, true);
    stop(&f);
    alarm(0);
}

TEST(test_response_built_in_steps_is_complete)
{
    struct fixture f;
    struct client c;
    start(&f);
    exchange(&c, &f, "GET /long HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.input, "\r\n\r\noh, oh, hello\n"));
    assert_int_equal(f.requests, 3);
    stop(&f);
}

/* An unread response counts against the memory limit until its client disconnects. */
TEST(test_unread_response_counts_against_memory_limit)
{
    static const char request[] = "GET /large HTTP/1.1\r\n" CLOSE;
    struct fixture f;
    struct client c;
    start(&f);
    int stalled = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr_in to = address_of(&f);
    assert_int_equal(connect(stalled, (struct sockaddr *)&to, sizeof(to)), 0);
    assert_int_equal(write(stalled, request, strlen(request)), strlen(request));
    while (f.requests == 0)
        env_run_once(f.env, true);
    exchange(&c, &f, "GET / HTTP/1.1\r\n" CLOSE);
    assert_in_range(f.available_bytes, 0, TOTAL_BODY_BYTES - LARGE);
    close(stalled);
    while (f.available_bytes <= TOTAL_BODY_BYTES)
        exchange(&c, &f, "GET / HTTP/1.1\r\n" CLOSE);
    stop(&f);
}

/* Thousands of metrics are printed in several steps. The endpoint returns 503 if no memory is available for
 * them. */
TEST(test_metrics_endpoint_returns_503_when_memory_limit_is_reached)
{
    enum { MANY = 2000 };
    static struct metric metric[MANY];
    struct metrics metrics;
    struct endpoints endpoints = {.metrics = &metrics};
    uint64_t value = 1;
    metrics_init(&metrics);
    for (unsigned i = 0; i < MANY; i++)
        metrics_add_counter(&metrics, &metric[i], "many", "Many.", NULL, &value);
    for (size_t available_bytes = 0; available_bytes <= SIZE_MAX / 2; available_bytes += SIZE_MAX / 2) {
        struct http_response response = {.status = 200, .max_body_bytes = available_bytes};
        unsigned steps = 1;
        while (!endpoints_handle(&endpoints, &(struct http_request){.path = "/metrics"}, &response))
            steps++;
        assert_int_equal(response.status, available_bytes == 0 ? 503 : 200);
        assert_true(available_bytes == 0 ? steps == 1 : steps > 1);
        bytes_close(&response.body);
    }
    for (unsigned i = 0; i < MANY; i++)
        metrics_remove(&metric[i]);
    metrics_close(&metrics);
}

TEST(test_start_fails_on_used_port_or_unknown_host)
{
    struct fixture f;
    struct http *second;
    start(&f);
    const struct http_options options = {.env = f.env,
                                         .host = "127.0.0.1",
                                         .port = http_port(f.http),
                                         .handler = handle_request,
                                         .connections_max = 128};
    assert_int_equal(http_start(&options, &second), ERR_ADDRESS_IN_USE);
    const struct http_options nowhere = {
        .env = f.env, .host = "no.such.host.invalid", .handler = handle_request, .connections_max = 128};
    assert_int_equal(http_start(&nowhere, &second), ERR_UNREACHABLE);
    stop(&f);
}

/* Clients that are idle or never finish their request do not delay the shutdown. */
TEST(test_stop_closes_open_connections)
{
    struct fixture f;
    struct client half, idle;
    start(&f);
    client_open(&half, &f, "GET / HTTP/1.1\r\nHo");
    client_open(&idle, &f, "GET / HTTP/1.1\r\nHost: x\r\n\r\n");
    while (f.requests == 0)
        env_run_once(f.env, true);
    http_stop(f.http, on_stopped, &f);
    while (!f.stopped || !half.ended || !idle.ended)
        env_run_once(f.env, true);
    env_stream_close(half.stream, NULL, NULL);
    env_stream_close(idle.stream, NULL, NULL);
    fair_pool_close(&f.responses);
    metrics_close(&f.metrics);
    env_destroy(f.env);
}

static void on_pause(struct env_timer *timer)
{
    (void)timer;
}

/* Each byte restarts libmicrohttpd's inactivity timeout, so only the deadline can end this connection. */
TEST(test_connection_is_closed_if_its_request_never_ends)
{
    enum { BYTES_MAX = 200 };
    struct fixture f;
    struct client c;
    struct env_write writes[BYTES_MAX];
    struct env_timer pause = {0};
    start_with_limits(&f, 128, 100);
    client_open(&c, &f, "GET / HTTP/1.1\r\nX: ");
    while (c.write.cb == NULL)
        env_run_once(f.env, true);
    for (size_t sent = 0; !c.ended; sent++) {
        struct slice byte = slice_copy("x", 1);
        assert_true(sent < BYTES_MAX);
        if (env_stream_write(c.stream, &writes[sent], &byte, 1, on_written) != 0)
            slice_unref(&byte);
        env_timer_start(f.env, &pause, UINT64_C(100000000), on_pause);
        while (env_timer_running(&pause))
            env_run_once(f.env, true);
    }
    assert_int_equal(c.size, 0);
    env_stream_close(c.stream, NULL, NULL);
    stop(&f);
}

TEST(test_user_with_many_costly_requests_does_not_delay_another)
{
    enum { COUNT = 16 };
    static struct client clients[COUNT];
    struct fixture f;
    start(&f);
    for (unsigned i = 0; i < COUNT - 1; i++)
        client_open(&clients[i], &f, "GET /as/heavy HTTP/1.1\r\n" CLOSE);
    while (f.requests == 0)
        env_run_once(f.env, true);
    client_open(&clients[COUNT - 1], &f, "GET /as/light HTTP/1.1\r\n" CLOSE);
    for (unsigned i = 0; i < COUNT; i++) {
        while (!clients[i].ended)
            env_run_once(f.env, true);
        assert_non_null(strstr(clients[i].input, "HTTP/1.1 200"));
        env_stream_close(clients[i].stream, NULL, NULL);
    }
    assert_non_null(strstr(f.users, "lh"));
    stop(&f);
}
