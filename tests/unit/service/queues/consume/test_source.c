/* Tests that every kind of source keeps the contract of source.h, on three simulated nodes. */
#include "node/frontend/common/destinations/browser.h"
#include "node/service/queue_router/log_client.h"
#include "node/service/queues/consume/stream_reader.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 12, MESSAGES = 10 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct message_source *source;
static unsigned delivered, drains;
static uint32_t credit_in_delivery;

static void on_opened(void *data)
{
    (void)data;
}

static bool on_record(void *data, const struct record *record, struct buf *owner)
{
    (void)data, (void)owner;
    assert_int_equal(record->offset, delivered++);
    credit_in_delivery = source->credit;
    return true;
}

static void on_delivery(void *data, const struct delivery *d)
{
    on_record(data, &d->record, d->owner);
}

static void on_ended(void *data, int status, const char *message)
{
    (void)data, (void)message;
    assert_int_equal(status, 0);
}

static void on_drained(void *data)
{
    (void)data;
    drains++;
}

static const struct session *fill_queue(void **state, const char *settings)
{
    *state = &f;
    delivered = drains = 0;
    router_fixture_open(&f, SEED, false);
    f.queue_id = visitor_declare(&f.at[0], "q", settings);
    test_publisher_open(&f.publishers[0], &f.at[0], (struct publisher_options){0});
    test_publish(&f.publishers[0], "q", MESSAGES);
    test_publisher_confirm(&f.publishers[0]);
    return &f.at[0].session;
}

static int open_receiver(void **state)
{
    const struct session *session = fill_queue(state, "");
    const struct receiver_options options = {f.queue_id, .is_consumer = true, .has_credit = true,
                                             .deliver = on_delivery, .ended = on_ended};
    source = receiver_source(receiver_open(session, &options));
    return 0;
}

static int open_stream_reader(void **state)
{
    const struct session *session = fill_queue(state, "stream=true");
    const struct stream_reader_options options = {.queue_id = f.queue_id,
                                                  .start = STREAM_START_OFFSET,
                                                  .has_credit = true,
                                                  .name = "",
                                                  .opened = on_opened,
                                                  .deliver = on_record,
                                                  .ended = on_ended};
    source = stream_reader_open(session, &options);
    return 0;
}

static int open_browser(void **state)
{
    const struct session *session = fill_queue(state, "");
    const struct browser_options options = {f.queue_id, .deliver = on_delivery, .ended = on_ended,
                                            .has_credit = true};
    source = browser_open(session, &options);
    return 0;
}

#define EXPECT(messages, completed_drains, credit_left)                                                      \
    do {                                                                                                     \
        router_fixture_run(&f, 1000);                                                                        \
        assert_int_equal(delivered, messages);                                                               \
        assert_int_equal(drains, completed_drains);                                                          \
        assert_int_equal(source->credit, credit_left);                                                       \
    } while (0)

#define TEST_ALL_SOURCES(name)                                                                               \
    TEST_CASE(#name " receiver", name, open_receiver, router_fixture_tear_down, NULL);                       \
    TEST_CASE(#name " stream_reader", name, open_stream_reader, router_fixture_tear_down, NULL);             \
    TEST_CASE(#name " browser", name, open_browser, router_fixture_tear_down, NULL);                         \
    TEST_FUNCTION(name)

TEST_FIXTURE(NULL, router_fixture_tear_down);

TEST_ALL_SOURCES(test_credit_is_replaced_and_survives_a_pause)
{
    EXPECT(0, 0, 0);
    source_set_credit(source, 5);
    source_set_credit(source, 2);
    EXPECT(2, 0, 0);
    assert_int_equal(credit_in_delivery, 0);
    assert_int_equal(source_settle(source, (struct message_ref){.delivery = 1}, OUTCOME_DONE), 0);
    EXPECT(2, 0, 0);
    source_set_credit(source, 3);
    source_pause(source, true);
    EXPECT(2, 0, 3);
    source_pause(source, false);
    EXPECT(5, 0, 0);
    source_close(source, NULL, NULL);
}

static void drain(uint32_t credit, void (*drained)(void *data))
{
    source_set_credit(source, credit);
    source_drain(source, drained);
}

static void close_when_drained(void *data)
{
    on_drained(data);
    source_close(source, NULL, NULL);
}

TEST_ALL_SOURCES(test_drain_ends_with_the_credit_or_the_messages)
{
    drain(3, on_drained);
    EXPECT(3, 1, 0);
    source_pause(source, true);
    drain(100, on_drained);
    EXPECT(3, 1, 100);
    source_pause(source, false);
    EXPECT(MESSAGES, 2, 0);
    drain(1, close_when_drained);
    AWAIT(drains == 3);
}

TEST_ALL_SOURCES(test_drain_that_is_stopped_or_closed_does_not_call_back)
{
    struct call_outcome outcome = {0};
    struct source_req req = {.data = &outcome};
    drain(100, on_drained);
    source_drain(source, NULL);
    EXPECT(MESSAGES, 0, 100 - MESSAGES);
    source_drain(source, on_drained);
    source_close(source, &req, on_receiver_done);
    assert_true(async_is_pending(&req.async));
    assert_int_equal(await_call(cluster, &outcome), 0);
    router_fixture_run(&f, 1000);
    assert_int_equal(drains, 0);
}

static void on_failed(void *data, int status, const char *message)
{
    (void)message;
    *(int *)data = status;
}

TEST(test_stream_reader_ends_after_an_error_that_does_not_pass)
{
    int status = 0;
    const struct session *session = fill_queue(state, "stream=true");
    const struct stream_reader_options options = {.queue_id = f.queue_id,
                                                  .partition = 7,
                                                  .name = "",
                                                  .data = &status,
                                                  .opened = on_opened,
                                                  .deliver = on_record,
                                                  .ended = on_failed};
    source = stream_reader_open(session, &options);
    router_fixture_run(&f, LOG_STALL_MS - 1000);
    assert_int_equal(status, 0);
    router_fixture_run(&f, 2000);
    assert_int_equal(status, ERR_UNKNOWN_PARTITION);
    source_close(source, NULL, NULL);
}
