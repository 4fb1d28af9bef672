/* The HTTP port by itself: answers come from the loop, errors are plain text, and it stops with requests
 * under way. */
#include "node/frontend/http/endpoints.h"
#include <errno.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

struct fixture {
    struct env *env;
    struct http *http;
    unsigned asked;
    bool stopped;
    char path[256];
    size_t room;
};

enum { LARGE = 40 * 1024 * 1024, ROOM_OF_ALL = 64 * 1024 * 1024 };

static bool answer(void *data, const char *path, struct http_answer *out)
{
    struct fixture *f = data;
    f->asked++;
    f->room = out->max_body_bytes;
    if (strcmp(path, "/long") == 0 && f->asked < 3) {
        bytes_append(&out->body, "oh, ", 4);
        return false;
    }
    if (strcmp(path, "/large") == 0)
        memset(bytes_extend(&out->body, LARGE), 'x', LARGE);
    snprintf(f->path, sizeof(f->path), "%s", path);
    out->status = strcmp(path, "/missing") == 0 ? 404 : 200;
    bytes_append(&out->body, "hello\n", 6);
    return true;
}

static void start_with_limit(struct fixture *f, unsigned connections_max)
{
    memset(f, 0, sizeof(*f));
    f->env = env_uv_create(1);
    const struct http_options options = {f->env, "127.0.0.1", 0, answer, f, connections_max};
    assert_int_equal(http_start(&options, &f->http), 0);
    assert_int_not_equal(http_port(f->http), 0);
}

static void start(struct fixture *f)
{
    start_with_limit(f, 128);
}

static void on_stopped(void *data)
{
    ((struct fixture *)data)->stopped = true;
}

static void stop(struct fixture *f)
{
    http_stop(f->http, on_stopped, f);
    while (!f->stopped)
        env_run_once(f->env, true);
    env_destroy(f->env);
}

/* ---- a client: sends a text, gathers what comes until the other side closes ---- */

struct client {
    struct env_stream *stream;
    struct env_write write;
    const char *text;
    char got[8192];
    size_t size;
    bool ended;
};

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct client *c = data;
    *into = (unsigned char *)c->got + c->size;
    *size = sizeof(c->got) - c->size - 1;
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

static void test_answers(void **state)
{
    (void)state;
    struct fixture f;
    struct client c;
    start(&f);
    exchange(&c, &f, "GET /metrics?x=1 HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.got, "HTTP/1.1 200"));
    assert_non_null(strstr(c.got, "\r\n\r\nhello\n"));
    assert_string_equal(f.path, "/metrics");
    exchange(&c, &f, "GET /missing HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.got, "HTTP/1.1 404"));
    exchange(&c, &f, "HEAD / HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.got, "HTTP/1.1 200"));
    assert_null(strstr(c.got, "hello"));
    assert_int_equal(f.asked, 3);
    stop(&f);
}

static void test_wrong_requests(void **state)
{
    (void)state;
    struct fixture f;
    struct client c;
    start(&f);
    exchange(&c, &f, "POST /metrics HTTP/1.1\r\nContent-Length: 3\r\n" CLOSE "abc");
    assert_non_null(strstr(c.got, "HTTP/1.1 405"));
    exchange(&c, &f, "\x01\x02nonsense\r\n\r\n");
    assert_int_equal(f.asked, 0);
    stop(&f);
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
        while (is_request && f.asked <= i)
            env_run_once(f.env, true);
    }
    exchange(&c, &f, "GET /livez HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.got, "hello"));
    /* This connection is among the first 128 and still open, so the check did not wait for their timeout. */
    ssize_t received;
    while ((received = recv(sockets[120], &byte, 1, MSG_DONTWAIT)) > 0)
        continue;
    assert_true(received < 0 && errno == EAGAIN);
    for (unsigned i = 0; i < COUNT; i++)
        close(sockets[i]);
    stop(&f);
}

static void test_health_check_with_idle_connections_passes(void **state)
{
    (void)state;
    assert_health_check_passes_after("", false);
    assert_health_check_passes_after("GET / HTTP/1.1\r\nHo", false);
    assert_health_check_passes_after("GET / HTTP/1.1\r\nHost: x\r\n\r\n", true);
}

static void test_health_check_with_unread_responses_passes(void **state)
{
    static const char request[] = "GET /large HTTP/1.1\r\n" CLOSE;
    struct fixture f;
    struct client c;
    int sockets[2];
    (void)state;
    start_with_limit(&f, 2);
    struct sockaddr_in to = address_of(&f);
    for (unsigned i = 0; i < 2; i++) {
        sockets[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        assert_int_equal(connect(sockets[i], (struct sockaddr *)&to, sizeof(to)), 0);
        assert_int_equal(send(sockets[i], request, strlen(request), MSG_NOSIGNAL), strlen(request));
        while (f.asked <= i)
            env_run_once(f.env, true);
    }
    size_t total = 0;
    for (ssize_t n; (n = read(sockets[0], c.got, sizeof(c.got))) > 0;)
        total += (size_t)n;
    assert_true(total < LARGE); /* the second connection evicted the first */
    exchange(&c, &f, "GET /livez HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.got, "hello"));
    close(sockets[0]);
    close(sockets[1]);
    stop(&f);
}

static void test_answer_in_steps(void **state)
{
    (void)state;
    struct fixture f;
    struct client c;
    start(&f);
    exchange(&c, &f, "GET /long HTTP/1.1\r\n" CLOSE);
    assert_non_null(strstr(c.got, "\r\n\r\noh, oh, hello\n"));
    assert_int_equal(f.asked, 3);
    stop(&f);
}

/* What nobody reads takes room, until its reader is gone. */
static void test_unread_answers_leave_less_room(void **state)
{
    (void)state;
    static const char request[] = "GET /large HTTP/1.1\r\n" CLOSE;
    struct fixture f;
    struct client c;
    start(&f);
    int lazy = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr_in to = address_of(&f);
    assert_int_equal(connect(lazy, (struct sockaddr *)&to, sizeof(to)), 0);
    assert_int_equal(write(lazy, request, strlen(request)), strlen(request));
    while (f.asked == 0)
        env_run_once(f.env, true);
    exchange(&c, &f, "GET / HTTP/1.1\r\n" CLOSE);
    assert_in_range(f.room, 0, ROOM_OF_ALL - LARGE);
    close(lazy);
    while (f.room <= ROOM_OF_ALL)
        exchange(&c, &f, "GET / HTTP/1.1\r\n" CLOSE);
    stop(&f);
}

/* Thousands of metrics are printed in steps, and given up when there is no room for them. */
static void test_metrics_without_room(void **state)
{
    (void)state;
    enum { MANY = 2000 };
    static struct metric metric[MANY];
    struct metrics metrics;
    struct endpoints endpoints = {.metrics = &metrics};
    uint64_t value = 1;
    metrics_init(&metrics);
    for (unsigned i = 0; i < MANY; i++)
        metrics_add_counter(&metrics, &metric[i], "many", "Many.", NULL, &value);
    for (size_t room = 0; room <= SIZE_MAX / 2; room += SIZE_MAX / 2) {
        struct http_answer answer = {.status = 200, .max_body_bytes = room};
        unsigned steps = 1;
        while (!endpoints_answer(&endpoints, "/metrics", &answer))
            steps++;
        assert_int_equal(answer.status, room == 0 ? 503 : 200);
        assert_true(room == 0 ? steps == 1 : steps > 1);
        bytes_close(&answer.body);
    }
    for (unsigned i = 0; i < MANY; i++)
        metrics_remove(&metric[i]);
    metrics_close(&metrics);
}

static void test_port_in_use(void **state)
{
    (void)state;
    struct fixture f;
    struct http *second;
    start(&f);
    const struct http_options options = {f.env, "127.0.0.1", http_port(f.http), answer, &f, 128};
    assert_int_equal(http_start(&options, &second), ERR_ADDRESS_IN_USE);
    const struct http_options nowhere = {f.env, "no.such.host.invalid", 0, answer, &f, 128};
    assert_int_equal(http_start(&nowhere, &second), ERR_UNREACHABLE);
    stop(&f);
}

/* Clients that never finish their request do not hold the end up. */
static void test_stops_with_open_clients(void **state)
{
    (void)state;
    struct fixture f;
    struct client half, idle;
    start(&f);
    client_open(&half, &f, "GET / HTTP/1.1\r\nHo");
    client_open(&idle, &f, "GET / HTTP/1.1\r\nHost: x\r\n\r\n");
    while (f.asked == 0)
        env_run_once(f.env, true);
    http_stop(f.http, on_stopped, &f);
    while (!f.stopped || !half.ended || !idle.ended)
        env_run_once(f.env, true);
    env_stream_close(half.stream, NULL, NULL);
    env_stream_close(idle.stream, NULL, NULL);
    env_destroy(f.env);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_answers),
        cmocka_unit_test(test_wrong_requests),
        cmocka_unit_test(test_health_check_with_idle_connections_passes),
        cmocka_unit_test(test_health_check_with_unread_responses_passes),
        cmocka_unit_test(test_answer_in_steps),
        cmocka_unit_test(test_unread_answers_leave_less_room),
        cmocka_unit_test(test_metrics_without_room),
        cmocka_unit_test(test_port_in_use),
        cmocka_unit_test(test_stops_with_open_clients),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
