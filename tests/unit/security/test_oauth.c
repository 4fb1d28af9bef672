/* Tests how the issuer's keys are fetched, against a small HTTP server on the test's own event loop. */
#include "node/env/linux/production.h"
#include "node/security/oauth.h"
#include "proto/util/memory.h"
#include "tests/unit/run_until.h"
#include "tests/unit/security/helper_issuer.h"
#include <stdio.h>
#include <stdlib.h>

#define CLAIMS "{'iss':'issuer','aud':'flotilla','sub':'alice','exp':99999999999}"

enum { PENDING = 1, FORGED_TOKENS = 50 };

struct fixture {
    struct env *env;
    struct metrics metrics;
    struct node_config config;
    struct oauth *oauth;
    struct error error;
    cjose_jwk_t *old_key, *new_key;

    struct env_listener *listener;
    struct env_stream *stream;
    struct env_write write;
    unsigned char input[1024];
    int http_status; /* 0 means that the server never responds. */
    char key_set[ISSUER_TEXT_SIZE];
    unsigned requests;
};

struct login {
    struct oauth_check check;
    int status;
};

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct fixture *f = data;
    *into = f->input;
    *size = sizeof(f->input);
}

static void on_written(struct env_write *req, int status)
{
    (void)req, (void)status;
}

static void on_read(void *data, ssize_t n)
{
    struct fixture *f = data;
    if (n <= 0 || memcmp(f->input, "GET /keys ", 10) != 0)
        return;
    f->requests++;
    if (f->http_status == 0)
        return;
    char text[ISSUER_TEXT_SIZE + 128];
    int size =
        snprintf(text, sizeof(text), "HTTP/1.1 %d X\r\nLocation: /keys\r\nContent-Length: %zu\r\n\r\n%s",
                 f->http_status, strlen(f->key_set), f->key_set);
    struct slice response = slice_copy(text, (size_t)size);
    assert_int_equal(env_stream_write(f->stream, &f->write, &response, 1, on_written), 0);
}

static void on_accepted(void *data, struct env_stream *stream)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    struct fixture *f = data;
    if (f->stream != NULL)
        env_stream_close(f->stream, NULL, NULL);
    f->stream = stream;
    env_stream_read_start(stream, &callbacks, f);
}

static int set_up(void **state)
{
    struct fixture *f = *state = memory_zalloc(sizeof(*f));
    struct security_config *c = &f->config.security;
    f->env = env_uv_create(0);
    metrics_init(&f->metrics);
    assert_int_equal(env_listen(f->env, "127.0.0.1", 0, &f->listener, on_accepted, f), 0);
    static const struct protocol_list protocols;
    config_defaults(&f->config, &protocols);
    strcpy(c->oauth_issuer, "issuer");
    strcpy(c->oauth_audience, "flotilla");
    snprintf(c->oauth_jwks_url, sizeof(c->oauth_jwks_url), "http://127.0.0.1:%u/keys",
             env_listener_port(f->listener));
    f->old_key = issuer_key("old", 0);
    f->new_key = issuer_key("new", 0);
    issuer_key_set(f->key_set, f->old_key, NULL);
    f->http_status = 200;
    return 0;
}

static void on_closed(void *data)
{
    *(bool *)data = true;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    bool closed = false;
    oauth_close(f->oauth, on_closed, &closed);
    RUN_UNTIL(f->env, closed);
    if (f->stream != NULL)
        env_stream_close(f->stream, NULL, NULL);
    env_listener_close(f->listener);
    env_destroy(f->env);
    metrics_close(&f->metrics);
    cjose_jwk_release(f->old_key);
    cjose_jwk_release(f->new_key);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static int open_oauth(struct fixture *f)
{
    return oauth_open(f->env, NULL, &f->metrics, &f->config, &f->oauth, &f->error);
}

static void on_checked(struct oauth_check *check, int status)
{
    container_of(check, struct login, check)->status = status;
}

static void start_login(struct fixture *f, struct login *login, const cjose_jwk_t *key)
{
    char header[64], token[ISSUER_TEXT_SIZE];
    snprintf(header, sizeof(header), "{'alg':'ES256','kid':'%s'}", cjose_jwk_get_kid(key, NULL));
    issuer_sign(token, key, header, CLAIMS);
    *login = (struct login){.status = PENDING};
    oauth_check_token(f->oauth, &login->check, token, strlen(token), on_checked);
}

static int log_in(struct fixture *f, const cjose_jwk_t *key)
{
    struct login login;
    start_login(f, &login, key);
    RUN_UNTIL(f->env, login.status != PENDING);
    assert_string_equal(login.check.user, login.status == 0 ? "alice" : "");
    return login.status;
}

TEST(test_new_key_is_accepted_and_forged_key_ids_share_one_download)
{
    struct fixture *f = *state;
    struct login forged[FORGED_TOKENS];
    assert_int_equal(open_oauth(f), 0);
    assert_int_equal(log_in(f, f->old_key), 0);
    assert_int_equal(f->requests, 1);

    issuer_key_set(f->key_set, f->new_key, NULL);
    cjose_jwk_t *unknown = issuer_key("unknown", 0);
    for (size_t i = 0; i < FORGED_TOKENS; i++)
        start_login(f, &forged[i], unknown);
    cjose_jwk_release(unknown);
    assert_int_equal(log_in(f, f->new_key), 0);
    for (size_t i = 0; i < FORGED_TOKENS; i++)
        assert_int_equal(forged[i].status, ERR_AUTHENTICATION_FAILED);
    assert_in_range(f->requests, 2, 3);
}

TEST(test_known_key_stays_valid_while_the_issuer_fails)
{
    struct fixture *f = *state;
    assert_int_equal(open_oauth(f), 0);
    assert_int_equal(log_in(f, f->old_key), 0);
    issuer_key_set(f->key_set, f->new_key, NULL);
    f->http_status = 302;
    assert_int_equal(log_in(f, f->new_key), ERR_NOT_READY);
    assert_int_equal(log_in(f, f->old_key), 0);
    assert_int_equal(f->requests, 2);
}

TEST(test_close_completes_during_a_stalled_download)
{
    struct fixture *f = *state;
    struct login login;
    f->http_status = 0;
    assert_int_equal(open_oauth(f), 0);
    start_login(f, &login, f->old_key);
    RUN_UNTIL(f->env, f->requests == 1);
    oauth_check_stop(&login.check);
    assert_int_equal(login.status, PENDING);
}

static int redeem(struct fixture *f, struct login *login, const char *host)
{
    static const struct oidc_grant grant = {.code = "c", .state = "s", .redirect_uri = "https://node/"};
    *login = (struct login){.status = PENDING};
    return oauth_check_grant(f->oauth, &login->check, &grant, host, on_checked);
}

TEST(test_waiting_grants_are_limited_for_each_address)
{
    struct fixture *f = *state;
    enum { OAUTH_GRANTS_PER_HOST = 8 };
    struct login flood[1 + OAUTH_GRANTS_PER_HOST], further, other; /* The first one does not wait. */
    strcpy(f->config.security.oauth_issuer, "http://127.0.0.1:1");
    strcpy(f->config.security.oauth_client_id, "console");
    assert_int_equal(open_oauth(f), 0);
    struct oidc_client *client = (struct oidc_client *)(uintptr_t)oauth_client(f->oauth);
    strcpy(client->provider.token_url, "http://127.0.0.1:1/token");
    client->has_provider = true;

    for (size_t i = 0; i <= OAUTH_GRANTS_PER_HOST; i++)
        assert_int_equal(redeem(f, &flood[i], "10.0.0.1"), 0);
    assert_int_equal(redeem(f, &further, "10.0.0.1"), ERR_OVERLOADED);
    assert_int_equal(redeem(f, &other, "10.0.0.2"), 0);
    oauth_check_stop(&flood[1].check);
    assert_int_equal(redeem(f, &further, "10.0.0.1"), 0);

    RUN_UNTIL(f->env, further.status != PENDING);
    assert_int_equal(other.status, ERR_NOT_READY);
    for (size_t i = 0; i <= OAUTH_GRANTS_PER_HOST; i++)
        assert_int_equal(flood[i].status, i == 1 ? PENDING : ERR_NOT_READY);
}

TEST(test_start_fails_with_an_unsafe_or_unreadable_key_source)
{
    static const char *const cases[][2] = {
        {"http://issuer.test/keys", "use https://"},
        {"http://127.0.0.1.issuer.test/keys", "use https://"},
        {"http://localhost.issuer.test/keys", "use https://"},
        {"http://[::2]/keys", "use https://"},
        {"ftp://127.0.0.1/keys", "must begin with"},
        {"keys.json", "must begin with"},
        {"https://user:hunter2@issuer.test/keys", "must not contain"},
        {"file:///nonexistent/keys.json", "/nonexistent/keys.json"},
        {"file:///dev/zero", "larger than"},
        {"file:///dev/null", "not a JWK set"},
    };
    struct fixture *f = *state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        strcpy(f->config.security.oauth_jwks_url, cases[i][0]);
        assert_int_equal(open_oauth(f), ERR_INVALID_CONFIG);
        if (strstr(f->error.message, cases[i][1]) == NULL || strstr(f->error.message, "hunter2") != NULL)
            fail_msg("%s: %s", cases[i][0], f->error.message);
    }
    strcpy(f->config.security.oauth_jwks_url, "https://issuer.test/keys");
    strcpy(f->config.security.oauth_ca_file, "/dev/null");
    assert_int_equal(open_oauth(f), ERR_INVALID_CONFIG);
    assert_non_null(strstr(f->error.message, "oauth-ca-file /dev/null"));
}
