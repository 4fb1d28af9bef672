/* Tests how a connection handles invalid input and unresponsive nodes. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "client/core/base/state.h"
#include "tests/unit/client/helper_network.h"
#include <string.h>

struct logged {
    char text[20000];
    size_t size;
};

static void on_log(void *data, enum flotilla_log_level level, const char *message)
{
    struct logged *l = data;

    (void)level;
    if (l->size + strlen(message) + 2 < sizeof(l->text))
        l->size += (size_t)sprintf(l->text + l->size, "%s\n", message);
}

struct fixture {
    struct network n;
    struct logged log;
    int delivered;
    int failed;
};

static void on_delivery(void *data, const struct flotilla_delivery *d)
{
    struct fixture *f = data;

    f->delivered++;
    f->failed += d->status != 0;
}

static struct fixture *setup(void)
{
    struct fixture *f = calloc(1, sizeof(*f));

    network_init(&f->n, 1, NULL);
    /* The core has its own copy of the settings, so the log callback is set there. */
    struct client_settings *settings = (struct client_settings *)(uintptr_t)core_settings(f->n.core);
    settings->log_cb = on_log;
    settings->log_data = &f->log;
    network_open_producer(&f->n, on_delivery, f);
    return f;
}

static void teardown(struct fixture *f)
{
    network_close(&f->n);
    free(f);
}

static bool all_delivered(struct network *n, void *data)
{
    struct fixture *f = data;

    accumulator_poll(n->accumulator, 0);
    return f->delivered == 1;
}

/* Injects invalid bytes. Asserts that the connection closes with `reason` and that the client recovers on a
 * new one. */
static void inject(const void *data, size_t size, const char *reason)
{
    struct fixture *f = setup();

    assert_true(network_inject(&f->n, data, size));
    network_run(&f->n, 10 * MS);
    if (strstr(f->log.text, reason) == NULL)
        fail_msg("'%s' is not in: %s", reason, f->log.text);
    assert_int_equal(network_produce(&f->n, 0, 0), 0);
    network_run_until(&f->n, all_delivered, f, 1000 * MS);
    assert_int_equal(f->failed, 0);
    teardown(f);
}

static size_t frame(unsigned char *out, uint16_t type, uint16_t flags, uint64_t correlation, size_t header,
                    size_t payload)
{
    memset(out, 0xff, FRAME_HEAD_SIZE + header + payload);
    frame_head_encode(out, type, flags, correlation, header, payload);
    return FRAME_HEAD_SIZE + header + payload;
}

TEST(test_connection_is_closed_on_invalid_frame)
{
    unsigned char data[1000];
    char zeros[100] = {0};

    memset(data, 0xff, sizeof(data));
    inject(data, sizeof(data), "bad frame: too large");
    inject(zeros, sizeof(zeros), "bad frame");
    inject(data, frame(data, FRAME_PRODUCE, FRAME_RESPONSE, 1000000, 3, 0), "never made");
    inject(data, frame(data, FRAME_PRODUCE, 0, 1, 3, 0), "unexpected produce frame");
    inject(data, frame(data, FRAME_PUSH, 0, 0, 30, 10), "malformed push");
    inject(data, frame(data, FRAME_ERROR, 0, 0, 5, 0), "malformed response");
}

TEST(test_client_logs_reason_from_error_frame)
{
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    Flotilla__PingResponse error = FLOTILLA__PING_RESPONSE__INIT;
    struct broker_session session;
    struct broker broker;

    status.error = ERR_OVERLOADED;
    status.message = "too many connections here";
    broker_init(&broker, 1);
    broker_session_init(&session, &broker, 1);
    error.status = &status;
    broker_session_send(&session, FRAME_ERROR, FRAME_RESPONSE, 0, &error.base, NULL, 0);
    inject(session.output.data, session.output.size, "too many connections here");
    broker_session_close(&session);
    broker_close(&broker);
}

/* Frames with random contents must not crash or block the client. This test is most useful under the
 * sanitizers. */
TEST(test_client_still_produces_after_receiving_random_frames)
{
    uint64_t random = 20240607;
    unsigned char data[300];

    for (int round = 0; round < 300; round++) {
        struct fixture *f = setup();
        for (int i = 0; i < 5; i++) {
            random = random * 6364136223846793005u + 1442695040888963407u;
            size_t size = frame(data, (uint16_t)(random >> 40) % 24, (random >> 33) & 1, (random >> 50) % 8,
                                (random >> 20) % 100, (random >> 27) % 100);
            for (size_t at = FRAME_HEAD_SIZE; at < size; at++) {
                random = random * 6364136223846793005u + 1442695040888963407u;
                data[at] = (unsigned char)(random >> 56) % 40;
            }
            network_inject(&f->n, data, size);
            network_run(&f->n, 20 * MS);
        }
        assert_int_equal(network_produce(&f->n, 0, 0), 0);
        network_run_until(&f->n, all_delivered, f, 2000 * MS);
        teardown(f);
    }
}

TEST(test_idle_connection_is_not_pinged)
{
    struct fixture *f = setup();

    unsigned connects = f->n.connects;
    network_run(&f->n, 20000 * MS);
    assert_int_equal(f->n.broker.pings, 0);
    assert_int_equal(f->n.connects, connects);
    teardown(f);
}

TEST(test_connection_to_frozen_node_times_out)
{
    struct fixture *f = setup();

    f->n.frozen[1] = true;
    network_produce(&f->n, 0, 0);
    network_run(&f->n, 900 * MS);
    assert_null(strstr(f->log.text, "no data received"));
    network_run(&f->n, 200 * MS);
    if (strstr(f->log.text, "no data received for") == NULL)
        fail_msg("the connection did not time out: %s", f->log.text);
    f->n.frozen[1] = false;
    network_run_until(&f->n, all_delivered, f, 3000 * MS);
    teardown(f);
}

TEST(test_connection_stays_open_after_keepalive)
{
    struct fixture *f = setup();
    unsigned char ping[FRAME_HEAD_SIZE];

    assert_true(network_inject(&f->n, ping, frame(ping, FRAME_PING, 0, 0, 0, 0)));
    network_run(&f->n, 10 * MS);
    assert_null(strstr(f->log.text, "unexpected"));
    teardown(f);
}

static int fail_once_with_later_code(struct broker *broker, uint32_t partition,
                                     const struct batch_header *header)
{
    enum { LATER_RETRIABLE_CODE = -299 };

    (void)partition, (void)header;
    broker->on_produce = NULL;
    return LATER_RETRIABLE_CODE;
}

TEST(test_client_tolerates_frames_flags_and_errors_of_later_version)
{
    struct fixture *f = setup();
    unsigned char notice[FRAME_HEAD_SIZE + 10];

    assert_true(network_inject(&f->n, notice, frame(notice, 999, 0x8000, 0, 5, 5)));
    broker_on_produce(&f->n.broker, fail_once_with_later_code, NULL);
    assert_int_equal(network_produce(&f->n, 0, 0), 0);
    network_run_until(&f->n, all_delivered, f, 1000 * MS);
    assert_int_equal(f->n.broker.produce_requests, 2);
    assert_int_equal(f->failed, 0);
    assert_null(strstr(f->log.text, "connection lost"));
    teardown(f);
}

/* A client that was suspended must not conclude that its nodes are down. */
TEST(test_connection_stays_open_after_client_is_suspended)
{
    struct fixture *f = setup();

    f->n.latency_ns = 50 * MS;
    network_produce(&f->n, 0, 0);
    network_step(&f->n, f->n.now);
    f->n.now += 60000 * MS;
    core_advance(f->n.core, f->n.now);
    assert_null(strstr(f->log.text, "no data received"));
    network_run_until(&f->n, all_delivered, f, 1000 * MS);
    teardown(f);
}

TEST(test_reconnects_to_dead_nodes_are_rate_limited)
{
    struct fixture *f = setup();

    network_kill_all(&f->n);
    network_produce(&f->n, 0, 0);
    network_run(&f->n, 1000 * MS);
    unsigned connects = f->n.connects;
    network_run(&f->n, 10000 * MS);
    /* Each node is retried about every 100 ms. */
    assert_in_range(f->n.connects - connects, 3 * 90, 3 * 125);
    teardown(f);
}

static bool reaches_all_nodes(struct network *n)
{
    core_metadata_need(n->core);
    for (uint32_t node = 1; node <= BROKER_NODES; node++) {
        const struct core_endpoint *e = core_node_endpoint(n->core, n->broker.id_offset + node);
        if (e == NULL || e->state != ENDPOINT_READY)
            return false;
    }
    return true;
}

/* Each round replaces every node by one with the same address, until more nodes have existed than the client
 * has endpoints. */
TEST(test_client_follows_cluster_whose_nodes_are_all_replaced)
{
    struct fixture *f = setup();

    for (unsigned round = 0; round < NETWORK_CONNECTIONS; round++) {
        for (unsigned i = 0; i < 300 && !reaches_all_nodes(&f->n); i++)
            network_run(&f->n, 100 * MS);
        assert_true(reaches_all_nodes(&f->n));
        network_kill_all(&f->n);
        f->n.broker.id_offset += BROKER_NODES;
        network_revive_all(&f->n);
    }
    teardown(f);
}

TEST(test_learned_address_is_never_ready_while_it_leads_to_another_cluster_of_the_same_name)
{
    struct fixture *f = setup();

    for (unsigned i = 0; i < 300 && !reaches_all_nodes(&f->n); i++)
        network_run(&f->n, 100 * MS);
    struct core_endpoint *learned = core_node_endpoint(f->n.core, 2);
    const uint64_t last_ready = learned->connection;
    learned->is_bootstrap = false;
    f->n.core->metadata.founding_id = 7;
    network_kill_all(&f->n);
    for (unsigned i = 0; i < BROKER_NODES; i++)
        f->n.broker.founding_ids[i] = i == 1 ? 8 : 7;
    network_revive_all(&f->n);
    for (unsigned i = 0; i < 100; i++) {
        core_metadata_need(f->n.core);
        network_run(&f->n, 100 * MS);
    }
    assert_int_equal(learned->connection, last_ready);
    assert_non_null(strstr(learned->reason, "belongs to another cluster"));

    f->n.broker.founding_ids[1] = 7;
    for (unsigned i = 0; i < 300 && !reaches_all_nodes(&f->n); i++) {
        core_metadata_need(f->n.core);
        network_run(&f->n, 100 * MS);
    }
    assert_true(reaches_all_nodes(&f->n));
    teardown(f);
}

TEST(test_client_knows_2048_nodes_but_contacts_one_core_of_each_host)
{
    struct fixture *f = setup();
    unsigned contacted = 0;

    f->n.broker.further_cores = 2048 - BROKER_NODES;
    f->n.down[0] = true;
    for (unsigned i = 0; i < 50; i++) {
        core_metadata_need(f->n.core);
        network_run(&f->n, 100 * MS);
    }
    for (uint32_t i = 0; i < f->n.broker.further_cores; i++) {
        uint32_t id = node_id_of(i / 63 + 1, i % 63 + 1);
        const struct core_endpoint *e = core_node_endpoint(f->n.core, id);
        assert_non_null(e);
        assert_int_equal(e->node_id, id);
        contacted += e->connection != 0 || e->failing_since_ns != 0;
    }
    assert_in_range(contacted, 1, BROKER_NODES);
    teardown(f);
}
