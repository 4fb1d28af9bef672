/* Tests requests that an older node does not support. Such a request must fail immediately, and other
 * requests must continue on the same connection. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_network.h"
#include <string.h>

enum { SOON_MS = 500 };

struct fixture {
    struct network n;
    int ends;
    int status;
    char message[CORE_MESSAGE_SIZE];
};

static struct fixture *setup(uint16_t unknown_type)
{
    static const char *const options[] = {"group", "g1", NULL};
    struct fixture *f = calloc(1, sizeof(*f));

    network_init(&f->n, 1, options);
    f->n.broker.unknown_type = unknown_type;
    network_open_consumer(&f->n);
    return f;
}

static void teardown(struct fixture *f)
{
    network_close(&f->n);
    free(f);
}

static void ended(struct fixture *f, int status, const char *message)
{
    f->ends++;
    f->status = status;
    snprintf(f->message, sizeof(f->message), "%s", message);
}

static bool has_ended(struct network *n, void *data)
{
    struct fixture *f = data;
    struct flotilla_batch *batch = inbox_poll(n->inbox, 0);

    if (n->accumulator != NULL)
        accumulator_poll(n->accumulator, 0);
    if (batch != NULL) {
        if (batch->kind == INBOX_ERROR)
            ended(f, batch->status, batch->message);
        flotilla_batch_release(batch);
    }
    return f->ends > 0;
}

static void expect_unsupported(struct fixture *f, const char *request)
{
    network_run_until(&f->n, has_ended, f, SOON_MS * MS);
    assert_int_equal(f->status, ERR_UNSUPPORTED);
    if (strstr(f->message, request) == NULL || strstr(f->message, "older") == NULL)
        fail_msg("\"%s\" does not report that an older node lacks %s", f->message, request);
}

static void join(struct fixture *f)
{
    static const char *const topics[] = {"orders"};
    const struct core_join join = {.topics = topics, .topic_count = 1};

    core_consumer_join(f->n.consumer, &join);
}

TEST(test_join_fails_as_unsupported_on_older_node)
{
    struct fixture *f = setup(FRAME_JOIN_GROUP);

    join(f);
    expect_unsupported(f, "join_group");
    teardown(f);
}

TEST(test_heartbeat_fails_as_unsupported_on_older_node)
{
    struct fixture *f = setup(FRAME_GROUP_HEARTBEAT);

    join(f);
    expect_unsupported(f, "group_heartbeat");
    teardown(f);
}

static void on_committed(void *data, int status, const char *message)
{
    ended(data, status, message);
}

TEST(test_commit_fails_as_unsupported_on_older_node)
{
    struct fixture *f = setup(FRAME_COMMIT_OFFSETS);
    struct core_commit commit = {.topic = "orders", .timeout_ns = 60000 * MS, .cb = on_committed, .data = f};

    core_consumer_commit(f->n.consumer, &commit);
    expect_unsupported(f, "commit_offsets");
    teardown(f);
}

TEST(test_subscribe_fails_as_unsupported_on_older_node)
{
    struct fixture *f = setup(FRAME_SUBSCRIBE);

    core_consumer_subscribe(f->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    expect_unsupported(f, "subscribe");
    teardown(f);
}

static void on_delivery(void *data, const struct flotilla_delivery *d)
{
    ended(data, d->status, d->message);
}

TEST(test_produce_fails_as_unsupported_on_older_node)
{
    struct fixture *f = setup(FRAME_PRODUCE);

    network_open_producer(&f->n, on_delivery, f);
    assert_int_equal(network_produce(&f->n, 0, 1), 0);
    expect_unsupported(f, "produce");
    teardown(f);
}

/* The connection stays open after the rejection. */
TEST(test_connection_stays_usable_after_unsupported_request)
{
    struct fixture *f = setup(FRAME_JOIN_GROUP);

    join(f);
    expect_unsupported(f, "join_group");
    unsigned connects = f->n.connects;
    f->ends = 0;
    network_open_producer(&f->n, on_delivery, f);
    assert_int_equal(network_produce(&f->n, 0, 1), 0);
    network_run_until(&f->n, has_ended, f, SOON_MS * MS);
    assert_int_equal(f->status, 0);
    assert_int_equal(f->n.connects, connects);
    teardown(f);
}
