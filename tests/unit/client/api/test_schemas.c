/* Tests the calls of flotilla_schemas.h against nodes that are old or faulty. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "client/include/flotilla_schemas.h"
#include "tests/unit/client/helper_server.h"
#include <string.h>

enum { TIMEOUT_MS = 20000 };

struct fixture {
    struct server *server;
    struct flotilla_client *client;
};

static struct fixture start(void (*prepare)(struct broker *b))
{
    struct fixture f = {.server = server_start_prepared(1, prepare)};

    assert_int_equal(flotilla_client_create(&f.client, server_bootstrap(f.server), NULL, NULL, 0), 0);
    return f;
}

static void stop(struct fixture *f)
{
    flotilla_client_destroy(f->client);
    server_stop(f->server);
}

static void prepare_old(struct broker *b)
{
    b->unknown_type = FRAME_CALL;
}

TEST(test_older_node_is_named_as_the_cause)
{
    struct fixture f = start(prepare_old);
    const struct flotilla_schema_version *version;
    char error[256];

    assert_int_equal(flotilla_schema_read_id(f.client, 1, TIMEOUT_MS, &version, error, sizeof(error)),
                     ERR_UNSUPPORTED);
    assert_null(version);
    assert_non_null(strstr(error, "call requests: it runs an older version"));
    stop(&f);
}

/* Responds first without a version, and then with an incomplete reference. */
static void on_read(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    static size_t responses;
    Flotilla__PingResponse m = FLOTILLA__PING_RESPONSE__INIT;
    const char *result = responses++ == 0
                             ? "{}"
                             : "{\"subject\": \"s\", \"version\": 1, \"id\": 1, \"deleted\": false, "
                               "\"format\": \"JSON\", \"schema\": \"{}\", \"references\": [{}]}";

    (void)data;
    broker_session_send(s, head->type, FRAME_RESPONSE, head->correlation, &m.base, (const uint8_t *)result,
                        strlen(result));
}

static void prepare_faulty(struct broker *b)
{
    b->on_call = on_read;
}

TEST(test_incomplete_response_is_a_protocol_error)
{
    struct fixture f = start(prepare_faulty);
    const struct flotilla_schema_version *version;

    for (int i = 0; i < 2; i++)
        assert_int_equal(flotilla_schema_read_id(f.client, 1, TIMEOUT_MS, &version, NULL, 0), ERR_PROTOCOL);
    stop(&f);
}
