/* Tests that the sends and acknowledgements of a queue transaction take effect together or not at all. */
#include "node/cluster/metadata/metadata_tables.h"
#include "node/env/limit_usage.h"
#include "node/monitor/monitor.h"
#include "node/partition/producers/own_id.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "node/service/transactions/transactions.h"
#include "node/transaction/coordinator.h"
#include "node/transaction/markers.h"
#include "node/transaction/runtime.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { SEED = 5, PENDING = 1, MINUTE_MS = 60000 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0], *const second = &f.receivers[1];
static struct queue_transaction *t;
static struct visitor *client;
static int result;
static char error[400];
static size_t padding;

static void on_committed(void *data, int status, const char *message)
{
    (void)data;
    snprintf(error, sizeof error, "%s", message);
    assert_int_equal(result, PENDING);
    result = status;
}

static void limit_timeouts(struct node_config *config)
{
    config->transaction_max_timeout_ms = 2 * MINUTE_MS;
}

static void open_cluster(uint64_t seed)
{
    memset(&f, 0, sizeof f);
    local_nodes_open_simulated(cluster, seed, LOCAL_NODES_MAX, limit_timeouts);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        visitor_init(&f.at[i], cluster, i, NULL);
    router_fixture_declare(&f, "");
    client = &f.at[f.follower];
    t = queue_transaction_create(&client->session,
                                 &(struct queue_transaction_options){"/", .committed = on_committed});
    padding = 0;
}

static int set_up(void **)
{
    open_cluster(SEED);
    return 0;
}

static int tear_down(void **)
{
    if (t != NULL)
        queue_transaction_destroy(t);
    router_fixture_close(&f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void send_with_id(const char *queue, unsigned number, const char *id)
{
    static char body[256 * 1024];
    store_be32(body, number);
    struct record_header header = {HEADER_DEDUP_ID, strlen(HEADER_DEDUP_ID), (const unsigned char *)id,
                                   id != NULL ? strlen(id) : 0};
    const struct publication publication = {"", queue, .is_mandatory = true,
                                            .record = {.value = (unsigned char *)body,
                                                       .value_size = 4 + padding,
                                                       .headers = &header,
                                                       .header_count = id != NULL}};
    assert_int_equal(queue_transaction_send(t, &publication), 0);
}

static void send(const char *queue, unsigned number)
{
    send_with_id(queue, number, NULL);
}

static void acknowledge(unsigned index)
{
    assert_int_equal(queue_transaction_settle(t, r->receiver, r->messages[index].ref, OUTCOME_DONE), 0);
}

static void reject(unsigned index)
{
    assert_int_equal(queue_transaction_settle(t, r->receiver, r->messages[index].ref, OUTCOME_DEAD), 0);
}

static void start_commit(void)
{
    result = PENDING;
    queue_transaction_commit(t);
}

static int commit(void)
{
    start_commit();
    AWAIT(result != PENDING);
    return result;
}

static void receive(unsigned count)
{
    test_publish(p, "q", count);
    test_publisher_confirm(p);
    test_consume(r, client, f.queue_id, count);
    test_receiver_expect(r, count);
}

static uint64_t ready(uint64_t queue_id)
{
    return visitor_describe(client, queue_id).ready;
}

static uint64_t acknowledged(void)
{
    return visitor_describe(client, f.queue_id).acknowledged;
}

TEST(test_commit_takes_effect_in_all_queues_and_counts_no_marker)
{
    uint64_t a = visitor_declare(client, "a", ""), b = visitor_declare(client, "b", "priorities=3");
    receive(3);
    for (unsigned i = 0; i < 3; i++) {
        send("a", i);
        send("b", i);
        acknowledge(i);
        assert_true(ready(a) == i && acknowledged() == i);
        assert_int_equal(commit(), 0);
        assert_true(ready(a) == i + 1 && ready(b) == i + 1 && acknowledged() == i + 1);
    }
    assert_true(ready(f.queue_id) == 0 && receiver_unsettled(r->receiver) == 0);
    test_consume(second, client, b, 10);
    test_receiver_expect_in_order(second, 3);
}

TEST(test_rollback_keeps_the_deliveries)
{
    receive(1);
    send("q", 1);
    acknowledge(0);
    queue_transaction_rollback(t);
    assert_int_equal(commit(), 0);
    struct queue_stats stats = visitor_describe(client, f.queue_id);
    assert_true(stats.in_flight == 1 && stats.ready == 0 && stats.acknowledged == 0);
}

TEST(test_single_write_needs_no_coordinator)
{
    receive(2);
    acknowledge(0);
    acknowledge(1);
    assert_true(commit() == 0 && acknowledged() == 2);
    send("q", 2);
    assert_int_equal(commit(), 0);
    test_receiver_expect(r, 3);
    assert_true(local_nodes_metric(cluster, f.follower, "flotilla_queue_commits_coordinated_total") == 0);
}

TEST(test_acknowledgement_with_a_transient_send_is_no_single_write)
{
    uint64_t transient = visitor_declare_exclusive(client, "mine");
    receive(1);
    acknowledge(0);
    send("mine", 0);
    assert_true(commit() == 0 && acknowledged() == 1 && ready(transient) == 1);
    assert_true(local_nodes_metric(cluster, f.follower, "flotilla_queue_commits_coordinated_total") == 1);
}

TEST(test_full_queue_undoes_the_other_parts)
{
    uint64_t a = visitor_declare(client, "a", "");
    uint64_t full = visitor_declare(client, "full", "max-length=4 overflow=reject-publish-dlx");
    receive(1);
    padding = 200 * 1024; /* Each batch fits by itself. */
    for (unsigned i = 0; i < 5; i++)
        send("full", i);
    send("a", 7);
    acknowledge(0);
    assert_int_equal(commit(), ERR_QUEUE_FULL);
    struct queue_stats stats = visitor_describe(client, full);
    assert_true(ready(a) == 0 && stats.ready == 0 && stats.dead_lettered + stats.moving == 0);
    assert_true(acknowledged() == 0 && r->lost == 0);

    for (unsigned i = 0; i < 4; i++)
        send("full", i);
    send("a", 0);
    acknowledge(0);
    assert_true(commit() == 0 && ready(full) == 4 && acknowledged() == 1);
    test_consume(second, client, a, 10);
    test_receiver_expect_in_order(second, 1);
}

TEST(test_message_without_route_fails_before_any_write)
{
    send("q", 0);
    send("missing", 1);
    assert_true(commit() == ERR_NO_ROUTE && ready(f.queue_id) == 0);
}

TEST(test_lost_lease_fails_the_commit)
{
    uint64_t a = visitor_declare(client, "a", "");
    receive(1);
    send("a", 0);
    acknowledge(0);
    test_receiver_close(r);
    assert_true(commit() == ERR_LEASE_LOST && ready(a) == 0 && ready(f.queue_id) == 1);
}

TEST(test_failed_commit_rejects_nothing)
{
    uint64_t dead = visitor_declare(client, "q.dead", "");
    visitor_declare(client, "full", "max-length=0 overflow=reject-publish");
    receive(2);
    reject(0);
    reject(1);
    send("full", 0);
    assert_int_equal(commit(), ERR_QUEUE_FULL);
    acknowledge(0);
    reject(1);
    assert_int_equal(commit(), 0);
    router_fixture_run(&f, 2000);
    assert_true(ready(dead) == 1 && acknowledged() == 1 && r->lost == 0 &&
                receiver_unsettled(r->receiver) == 0);
}

TEST(test_lost_lease_of_a_rejection_fails_the_commit)
{
    uint64_t a = visitor_declare(client, "a", "");
    receive(1);
    send("a", 0);
    reject(0);
    test_receiver_close(r);
    assert_true(commit() == ERR_LEASE_LOST && ready(a) == 0 && ready(f.queue_id) == 1);
}

TEST(test_rejected_acknowledgement_fails_the_commit)
{
    receive(1);
    send("q", 1);
    struct message_ref ref = r->messages[0].ref;
    ref.delivery++;
    assert_int_equal(queue_transaction_settle(t, r->receiver, ref, OUTCOME_DONE), ERR_INVALID_ARGUMENT);
    assert_true(commit() == ERR_LEASE_LOST && ready(f.queue_id) == 0);
}

TEST(test_aborted_id_is_not_a_duplicate)
{
    uint64_t a = visitor_declare(client, "a", "dedup-window=1h");
    visitor_declare(client, "full", "max-length=0 overflow=reject-publish");
    send_with_id("a", 9, "x");
    send("full", 0);
    assert_int_equal(commit(), ERR_QUEUE_FULL);
    padding = 200 * 1024; /* The repetition is in a later batch. */
    for (unsigned round = 0; round < 2; round++) {
        const char *const ids[] = {"x", "y", "z", "x"};
        for (unsigned i = 0; i < 4; i++)
            send_with_id("a", i, ids[i]);
        assert_int_equal(commit(), 0);
    }
    test_consume(second, client, a, 10);
    test_receiver_expect_in_order(second, 3);
}

TEST(test_transient_queue_follows_the_decision)
{
    uint64_t transient = visitor_declare_exclusive(client, "mine");
    visitor_declare(client, "full", "max-length=0 overflow=reject-publish");
    send("mine", 0);
    send("full", 0);
    assert_true(commit() == ERR_QUEUE_FULL && ready(transient) == 0);
    send("mine", 0);
    send("q", 0);
    send("q", 1);
    assert_true(commit() == 0 && ready(transient) == 1 && ready(f.queue_id) == 2);
}

static void on_declared(struct definition_req *req, int status)
{
    (void)req;
    result = status;
}

static void declare_full_transient(const char *name, const char *overflow)
{
    const struct queue_setting settings[] = {
        {"max-length", "0"}, {"overflow", overflow}, {"dead-letter", "queue"}, {"dead-letter-queue", "q"}};
    struct definition_req req = {0};
    result = PENDING;
    queue_declare(&client->session, &req,
                  &(struct queue_declaration){.vhost = VHOST_DEFAULT,
                                              .name = name,
                                              .is_transient = true,
                                              .is_exclusive = true,
                                              .settings = settings,
                                              .setting_count = 4},
                  on_declared);
    AWAIT(result != PENDING);
    assert_int_equal(result, 0);
}

TEST(test_single_write_that_becomes_a_dead_letter_is_no_rollback)
{
    declare_full_transient("rejects", "reject-publish");
    declare_full_transient("forwards", "reject-publish-dlx");
    send("rejects", 0);
    assert_int_equal(commit(), ERR_QUEUE_FULL);
    send("forwards", 1);
    commit();
    router_fixture_run(&f, 2000);
    assert_int_equal(ready(f.queue_id), 1);
    assert_int_equal(result, ERR_OUTCOME_UNKNOWN);
}

TEST(test_attached_queue_takes_part_with_its_topic_and_its_inbox)
{
    struct client admin;
    uint8_t topic_id[16];
    local_nodes_connect(cluster, 0, &admin);
    create_topic(&admin, "t", 1, 3, topic_id);
    uint64_t id = visitor_declare(client, "attached", "topic=t");
    test_publish_to_topic(p, "t", 1);
    test_consume(r, client, id, 10);
    test_receiver_expect(r, 1);
    acknowledge(0);
    send("attached", 1);
    assert_int_equal(commit(), 0);
    test_publish_to_topic(p, "t", 1);
    test_receiver_expect(r, 3);
    assert_int_equal(visitor_describe(client, id).acknowledged, 1);
    client_close(&admin);
}

/* Sends to a new queue, and stops the node that has its only replica. */
static void lose_queue(const char *name)
{
    for (unsigned i = 0;; i++) {
        char other[16];
        snprintf(other, sizeof other, "%s%u", name, i);
        unsigned node = visitor_find_leader(client, visitor_declare(client, other, "replicas=1"));
        if (node == f.follower)
            continue;
        send(other, 0);
        local_nodes_stop_node(cluster, node, false);
        return;
    }
}

TEST(test_prepared_lease_outlasts_its_deadline_and_returns_after_the_abort)
{
    uint64_t id = visitor_declare(client, "a", "lease=4s");
    send("q", 0);
    send("q", 1);
    assert_int_equal(commit(), 0);
    test_publish(p, "a", 1);
    test_consume(r, client, id, 1);
    test_receiver_expect(r, 1);
    acknowledge(0);
    lose_queue("lost");
    start_commit();
    router_fixture_run(&f, 6000);
    assert_true(result == PENDING && r->lost == 0 && visitor_describe(client, id).in_flight == 1);
    AWAIT(result != PENDING);
    assert_int_equal(result, ERR_TRANSACTION_FAILED);
    acknowledge(0);
    assert_true(commit() == 0 && visitor_describe(client, id).acknowledged == 1);
}

TEST(test_open_commit_holds_its_place_but_no_publisher)
{
    uint64_t id = visitor_declare(client, "a", "max-length=1 overflow=reject-publish-dlx");
    send("a", 0);
    send("q", 0);
    assert_int_equal(commit(), 0);
    test_consume(r, client, id, 1);
    test_receiver_expect(r, 1);
    send("a", 1);
    lose_queue("lost");
    start_commit();
    router_fixture_run(&f, 4000);
    test_publish(p, "a", 1);
    router_fixture_run(&f, 1000);
    assert_true(result == PENDING && p->status[0] == ERR_INVALID_TRANSACTION_STATE);
    AWAIT(result != PENDING); /* The abort frees the place. */
    test_publish(p, "a", 1);
    assert_int_equal(test_publisher_await(p), 0);
    assert_int_equal(ready(id), 1);
}

static void override_limit(enum limit_id id, uint64_t value)
{
    for (unsigned i = 0; i < cluster->count; i++)
        limit_override(local_nodes_env(cluster, i), id, value);
}

static int commit_two_messages(void)
{
    send("q", 0);
    send("q", 1);
    return commit();
}

TEST(test_commit_at_a_limit_of_the_coordinator_names_it)
{
    override_limit(LIMIT_TRANSACTION_TABLE_BYTES, 1);
    assert_int_equal(commit_two_messages(), ERR_LIMIT_REACHED);
    assert_non_null(strstr(error, "max-transactional-ids"));
    override_limit(LIMIT_TRANSACTION_TABLE_BYTES, 0);
    assert_true(commit_two_messages() == 0 && ready(f.queue_id) == 2);

    uint64_t other = visitor_declare(client, "other", "");
    test_publish(p, "other", 1);
    test_consume(r, client, f.queue_id, 10);
    test_consume(second, client, other, 10);
    test_receiver_expect(r, 2);
    test_receiver_expect(second, 1);
    override_limit(LIMIT_TRANSACTION_PARTITIONS, 1);
    acknowledge(0);
    assert_int_equal(queue_transaction_settle(t, second->receiver, second->messages[0].ref, OUTCOME_DONE), 0);
    assert_int_equal(commit(), ERR_LIMIT_REACHED);
}

static void on_initialized(struct transaction_req *req, int status)
{
    (void)req;
    result = status;
}

TEST(test_client_cannot_fence_the_nodes_ids)
{
    struct transaction_req req = {.transactional_id = "__queues-1-0", .producer_id = -1};
    result = PENDING;
    transaction_init(&client->session, &req, 1000, on_initialized);
    AWAIT(result != PENDING);
    assert_int_equal(result, ERR_TRANSACTIONAL_ID_DENIED);
}

static struct service *service_at(unsigned node)
{
    return f.at[node].session.service;
}

/* The queue and the producer of a commit whose marker is withheld. */
static struct {
    uint64_t queue_id;
    unsigned leader;
    int64_t producer_id;
    char name[16];
} late;

static void pass_markers(bool passes)
{
    struct service *s = service_at(late.leader);
    rpc_set_request_handler(s->rpc, RPC_REQUEST_WRITE_MARKERS, passes ? markers_receive : NULL, s->broker);
}

/* Commits an acknowledgement that only its marker can settle, because the client is gone. */
static void commit_without_marker(void)
{
    send("q", 0);
    send("q", 1);
    assert_int_equal(commit(), 0);
    char id[32], settings[32];
    snprintf(id, sizeof id, OWN_TRANSACTIONAL_ID_PREFIX "%u-0", f.follower + 1);
    uint64_t group_id = transaction_runtime_partition(service_at(0)->transaction_runtime, id)->raft_group_id;
    unsigned coordinator = cluster_leader(service_at(f.follower)->cluster, group_id, NULL) - 1;
    struct transaction_view view;
    assert_true(transaction_coordinator_view(
        transaction_coordinator_of(broker_partition(service_at(coordinator)->broker, group_id)), id, &view));
    late.producer_id = view.producer_id;

    struct client admin;
    local_nodes_connect(cluster, 0, &admin);
    late.leader = coordinator;
    for (unsigned i = 0; late.leader == coordinator; i++) {
        uint8_t topic_id[16];
        snprintf(late.name, sizeof late.name, "t%u", i);
        snprintf(settings, sizeof settings, "topic=%s", late.name);
        create_topic(&admin, late.name, 1, 1, topic_id);
        late.queue_id = visitor_declare(client, late.name, settings);
        late.leader = visitor_find_leader(client, late.queue_id);
    }
    client_close(&admin);
    test_publish_to_topic(p, late.name, 1);
    test_consume(r, client, late.queue_id, 1);
    test_receiver_expect(r, 1);

    pass_markers(false);
    acknowledge(0);
    send("q", 2);
    start_commit();
    router_fixture_run(&f, 1000);
    assert_true(result == PENDING && ready(f.queue_id) == 3);
    queue_transaction_destroy(t);
    t = NULL;
    test_receiver_close(r);
}

static void expect_marker_to_settle(void)
{
    assert_int_equal(visitor_describe(client, late.queue_id).in_flight, 1);
    pass_markers(true);
    router_fixture_run(&f, 2000);
    struct queue_stats stats = visitor_describe(client, late.queue_id);
    assert_true(stats.acknowledged == 1 && stats.in_flight == 0);
}

static struct recovery_tables *late_recovery(void)
{
    return &((struct metadata *)(uintptr_t)cluster_metadata(service_at(late.leader)->cluster))->recovery;
}

TEST(test_restore_keeps_a_prepared_lease_until_its_marker)
{
    commit_without_marker();
    late_recovery()->restored_producer_id = producer_serial(late.producer_id) + 1;
    ready(late.queue_id);
    router_fixture_run(&f, 3 * MINUTE_MS + 5000);
    expect_marker_to_settle();
}

/* The sends of such a transaction are aborted after transaction-max-timeout and a minute. */
TEST(test_lost_majority_releases_a_prepared_lease_no_earlier_than_the_sends)
{
    commit_without_marker();
    late_recovery()->first_producer_id = producer_serial(late.producer_id) + 1;
    ready(late.queue_id);
    router_fixture_run(&f, 3 * MINUTE_MS - 5000);
    assert_int_equal(visitor_describe(client, late.queue_id).in_flight, 1);
    router_fixture_run(&f, 10000);
    assert_int_equal(visitor_describe(client, late.queue_id).in_flight, 0);
}

static void on_produced(struct produce_req *req, int status)
{
    (void)req;
    result = status;
}

/* Appends a batch with the node's producer id and a later epoch, and returns the result. */
static int raise_epoch(bool is_from_client)
{
    struct batch_builder builder;
    struct bytes bytes = {0};
    batch_builder_init(&builder);
    batch_builder_add(&builder, -1, NULL, 0, "1234", 4, NULL, 0);
    batch_builder_finish_into(
        &builder, &(struct batch_options){.producer_id = late.producer_id, .producer_epoch = 100}, &bytes);
    struct slice batch = slice_copy(bytes.data, bytes.size);
    const struct service *s = service_at(late.leader);
    uint64_t group_id = metadata_topic(cluster_metadata(s->cluster), late.name)->partitions[0].raft_group_id;
    struct produce_req req = {.is_from_client = is_from_client};
    partition_produce(broker_partition(s->broker, group_id), &req, &batch, ACKS_ALL, on_produced);
    AWAIT(result != PENDING);
    slice_unref(&batch);
    bytes_close(&bytes);
    batch_builder_close(&builder);
    return result;
}

TEST(test_client_cannot_write_with_the_nodes_producer_id)
{
    commit_without_marker();
    assert_int_equal(raise_epoch(true), ERR_INVALID_ARGUMENT);
    expect_marker_to_settle();
}

TEST(test_obsolete_marker_settles)
{
    commit_without_marker();
    assert_int_equal(raise_epoch(false), 0);
    expect_marker_to_settle();
}

TEST(test_abort_that_follows_the_consumers_end_spares_the_last_attempt)
{
    uint64_t id = visitor_declare(client, "a", "max-attempts=1");
    send("q", 0);
    send("q", 1);
    assert_int_equal(commit(), 0);
    test_publish(p, "a", 1);
    test_consume(r, client, id, 1);
    test_receiver_expect(r, 1);
    acknowledge(0);
    lose_queue("lost");
    start_commit();
    router_fixture_run(&f, 6000);
    test_receiver_close(r);
    AWAIT(result != PENDING);
    assert_true(result == ERR_TRANSACTION_FAILED && ready(id) == 1);
}

static bool has_logged(const char *text)
{
    char line[2048];
    bool is_found = false;
    FILE *file = tmpfile();
    logger_dump_recent(client->session.service->logger, fileno(file));
    rewind(file);
    while (fgets(line, sizeof line, file) != NULL)
        is_found |= strstr(line, text) != NULL;
    fclose(file);
    return is_found;
}

struct wanted_alert {
    const char *code, *queue, *message;
    bool is_found;
};

static void match_alert(void *data, const struct alert *a)
{
    struct wanted_alert *w = data;
    w->is_found |= strcmp(a->rule->code, w->code) == 0 && strcmp(a->name, w->queue) == 0 &&
                   strcmp(a->message, w->message) == 0;
}

static bool has_alert(const char *code, const char *queue, enum queue_obstacle obstacle, const char *target)
{
    char text[OBSTACLE_TEXT_SIZE];
    struct wanted_alert w = {code, queue, .message = queue_obstacle_text(obstacle, target, text)};
    assert_int_equal(monitor_each_alert(monitoring_of(client->session.service)->monitor, &client->session,
                                        match_alert, &w),
                     0);
    return w.is_found;
}

TEST(test_transaction_at_a_limit_is_reported_until_its_commit)
{
    static const struct {
        const char *settings;
        unsigned prefetch, received;
        enum queue_obstacle obstacle;
        const char *logged;
    } cases[] = {{"lease=1h", 10, 3, OBSTACLE_NONE, ""},
                 {"lease=1h", 1, 1, OBSTACLE_PREFETCH, "limit=prefetch"},
                 {"lease=1h max-in-flight=1", 10, 1, OBSTACLE_MAX_IN_FLIGHT, "limit=max-in-flight"},
                 {"lease=1h order=key", 10, 1, OBSTACLE_KEY_ORDER, ""}};
    for (unsigned i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char name[] = {(char)('a' + i), '\0'};
        uint64_t id = visitor_declare(client, name, cases[i].settings);
        for (unsigned k = 0; k < 3; k++)
            test_publish_one(p, (struct publication){
                                    "", name, .record = {.key = (const unsigned char *)"k", .key_size = 1}});
        test_consume(r, client, id, cases[i].prefetch);
        test_receiver_expect(r, cases[i].received);
        router_fixture_run(&f, 13000);
        assert_int_equal(visitor_describe(client, id).obstacles.transaction, cases[i].obstacle);
        assert_true(i == 0 ? !has_logged("idle transaction") : has_logged(cases[i].logged));
        AWAIT(i == 0 || has_alert("transaction_stuck", name, cases[i].obstacle, NULL));
        acknowledge(0);
        assert_int_equal(commit(), 0);
        /* The client has shown that its jobs take this long. */
        router_fixture_run(&f, i == 1 ? 13000 : 0);
        assert_int_equal(visitor_describe(client, id).obstacles.transaction, OBSTACLE_NONE);
        test_receiver_close(r);
    }
}

TEST(test_blocked_move_raises_an_alert_and_another_channel_does_not)
{
    visitor_declare(client, "full", "max-length=0 overflow=reject-publish");
    uint64_t id = visitor_declare(client, "a", "lease=1h dead-letter-queue=full");
    test_publish(p, "a", 3);
    test_receiver_open(r, client,
                       (struct receiver_options){id, .is_consumer = true, .prefetch = 1, .channel = r});
    test_receiver_expect(r, 1);
    test_settle(r, 1, OUTCOME_DEAD);
    router_fixture_run(&f, 13000);
    AWAIT(has_alert("move_blocked", "a", OBSTACLE_TARGET_FULL, "full"));
    assert_int_equal(visitor_describe(client, id).obstacles.transaction, OBSTACLE_NONE);
}

static void count_commit(void *data, int status, const char *message)
{
    (void)message;
    assert_int_equal(status, 0);
    ++*(unsigned *)data;
}

TEST(test_small_commits_wait_for_the_nodes_memory)
{
    enum { COUNT = 20, FITTING = 3 };
    struct queue_transaction *all[COUNT], *own = t;
    unsigned done = 0;
    padding = 100 * 1024;
    ((struct node_config *)(uintptr_t)client->session.service->config)->queue_publish_bytes =
        FITTING * 2 * padding;
    for (unsigned i = 0; i < COUNT; i++) {
        t = all[i] = queue_transaction_create(
            &client->session, &(struct queue_transaction_options){"/", &done, .committed = count_commit});
        send("q", 0);
        send("q", 1);
        queue_transaction_commit(t);
    }
    t = own;
    sim_run_for(cluster->sim, 100000);
    queue_transaction_destroy(all[COUNT - 1]); /* It is still waiting. */
    for (unsigned waited_ms = 0; done < COUNT - 1; waited_ms++) {
        double started = local_nodes_metric(cluster, f.follower, "flotilla_queue_commits_coordinated_total");
        assert_in_range((unsigned)started - done, 0, FITTING);
        await_step(cluster, waited_ms, "all have committed");
    }
    assert_int_equal(ready(f.queue_id), 2 * done);
    for (unsigned i = 0; i < done; i++)
        queue_transaction_destroy(all[i]);
}

/* Freezes the client's node at each step of a commit. */
TEST_WITH(test_frozen_node_holds_up_its_queues_briefly, NULL, NULL)
{
    unsigned aborted = 0;
    for (unsigned step = 0; step < 12; step++) {
        open_cluster(SEED + step);
        send("q", 0);
        send("q", 1);
        assert_int_equal(commit(), 0);
        send("q", 2);
        send("q", 3);
        start_commit();
        sim_run_for(cluster->sim, step * UINT64_C(600000));
        sim_host_freeze(cluster->hosts[f.follower]);
        client = &f.at[f.leader];
        test_publisher_open(&f.publishers[1], client, (struct publisher_options){0});
        sim_run_for(cluster->sim, UINT64_C(1000000000));
        test_publish(&f.publishers[1], "q", 1);
        sim_run_for(cluster->sim, UINT64_C(4000000000)); /* Half of the timeout has passed. */
        uint64_t count = ready(f.queue_id);
        assert_true(count == 3 || count == 5);
        sim_host_thaw(cluster->hosts[f.follower]);
        AWAIT(result != PENDING);
        if (result != ERR_OUTCOME_UNKNOWN)
            assert_int_equal(ready(f.queue_id), result == 0 ? 5 : 3);
        aborted += result != 0;
        tear_down(NULL);
    }
    assert_true(aborted > 0);
}

/* Kills a node at each step of a commit. Unless it is the client's, the commit must succeed. */
TEST_WITH(test_killed_node_leaves_all_or_nothing, NULL, NULL)
{
    unsigned outcomes[2] = {0};
    for (unsigned run = 0; run < 36; run++) {
        open_cluster(SEED + run / 3);
        uint64_t a = visitor_declare(client, "a", "");
        send("a", 0);
        send("a", 1);
        assert_int_equal(commit(), 0);
        receive(2);
        send("a", 2);
        acknowledge(0);
        reject(1);
        start_commit();
        sim_run_for(cluster->sim, run / 3 * UINT64_C(600000));
        unsigned victim = (f.follower + run) % 3;
        local_nodes_kill_node(cluster, victim);
        if (victim == f.follower) {
            t = NULL;
            r->receiver = NULL;
            p->publisher = NULL;
            client = &f.at[f.leader];
            router_fixture_run(&f, 3000); /* Far less than the timeout. */
        } else {
            AWAIT(result != PENDING);
            assert_int_equal(result, 0);
            router_fixture_run(&f, 3000);
        }
        struct queue_stats source = visitor_describe(client, f.queue_id);
        assert_int_equal(ready(a), 2 + source.acknowledged);
        assert_int_equal(source.dead_lettered + source.moving, source.acknowledged);
        assert_true(source.ready + 2 * source.acknowledged == 2 && source.in_flight == 0);
        assert_true(result != 0 || source.acknowledged == 1);
        outcomes[source.acknowledged] += victim == f.follower;
        tear_down(NULL);
    }
    assert_true(outcomes[0] > 0 && outcomes[1] > 0);
}
