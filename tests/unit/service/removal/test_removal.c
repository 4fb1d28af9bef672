/* Tests conditional deletions, their fences and the log lines of removals, on three simulated nodes. */
#include "node/service/removal/stream_query.h"
#include "tests/unit/support/router_fixture.h"
#include "tests/unit/support/transaction_producer.h"

#include "node/frontend/common/destinations/destination.h"
#include "node/queue/engine_probe.h"
#include "node/queue/runtime_internal.h"
#include "node/service/admin/admin.h"
#include "node/service/data/partition_query.h"
#include "node/service/queue_router/appender.h"
#include "node/service/queue_router/router.h"
#include "node/service/queues/consume/leases.h"
#include "node/service/queues/definitions/policies.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "proto/util/units.h"

#include "tests/runner/c_test.h"

enum { SEED = 31 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0];
static struct call_outcome deletion;
static struct inspect_req req = {.data = &deletion};

static int set_up(void **state)
{
    struct client c;
    uint8_t id[16];
    router_fixture_open(&f, SEED, false);
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "t", 1, LOCAL_NODES_MAX, id);
    client_close(&c);
    deletion.is_done = false;
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static const struct metadata *metadata(void)
{
    return cluster_metadata(f.at[f.follower].session.service->cluster);
}

static const struct queue_meta *queue(void)
{
    return metadata_queue_by_id(metadata(), f.queue_id);
}

static void start_deletion(unsigned conditions)
{
    deletion.is_done = false;
    queue_delete_under(&f.at[f.other_follower].session, &req, f.queue_id, conditions, on_inspected);
}

static int delete_queue(unsigned conditions)
{
    start_deletion(conditions);
    return await_call(cluster, &deletion);
}

static void on_done(void *outcome, int status)
{
    *(struct call_outcome *)outcome = (struct call_outcome){true, status};
}

static void on_topic_deleted(struct admin_req *admin, int status)
{
    on_done(admin->data, status);
}

static void start_topic_deletion(unsigned conditions)
{
    static struct admin_req admin;
    admin = (struct admin_req){.data = &deletion, .conditions = conditions};
    deletion.is_done = false;
    admin_delete_topic(&f.at[f.other_follower].session, &admin, "t", on_topic_deleted);
}

static bool is_fenced(void *log_id)
{
    const struct running_engine *h =
        runtime_find_engine(f.at[f.leader].session.service->queue_runtime, *(uint64_t *)log_id);
    const struct queue_table *table = queue_engine_probe(h->engine).ahead;
    const struct queue_state *q = queue_table_find(table, f.queue_id);
    return table->topic_fence.number != 0 || (q != NULL && q->fence.number != 0);
}

/* Freezes the deleting node just before the response that permits the deletion. */
static void freeze_at_fence(void)
{
    uint64_t log_id = queue() != NULL ? queue_log_id(metadata(), queue(), 0)
                                      : metadata_topic(metadata(), "t")->partitions[0].raft_group_id;
    assert_true(sim_run_until(cluster->sim, 5 * NS_PER_S, is_fenced, &log_id));
    sim_host_freeze(cluster->hosts[f.other_follower]);
}

static int thaw(void)
{
    sim_host_thaw(cluster->hosts[f.other_follower]);
    return await_call(cluster, &deletion);
}

static void fill(unsigned count)
{
    test_publish(p, "q", count);
    test_publisher_confirm(p);
}

static void assert_logged(const char *text)
{
    router_fixture_run(&f, SETTLE_MS);
    assert_true(local_nodes_has_logged(cluster, f.follower, text));
}

/* ---- conditions ---- */

static bool on_leased(void *data, const struct delivery *delivery)
{
    (void)data, (void)delivery;
    return true;
}

static void take_one(void)
{
    struct call_outcome outcome = {0};
    struct lease_receive take = {
        f.queue_id, 1, 1024, .lease_ms = 1000, .data = &outcome, .deliver = on_leased, .done = on_done};
    assert_int_equal(lease_receive(&f.at[f.follower].session, &take), 0);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

TEST(test_leased_message_is_content_and_use)
{
    router_fixture_declare(&f, "partitions=3");
    fill(1);
    take_one();
    assert_int_equal(delete_queue(IF_EMPTY), ERR_QUEUE_NOT_EMPTY);
    assert_int_equal(delete_queue(IF_UNUSED), ERR_IN_USE);
}

TEST(test_delayed_message_in_the_inbox_is_content)
{
    router_fixture_declare(&f, "topic=t");
    test_publish_one(p, (struct publication){"", "q", .delay_ms = 60000});
    test_publisher_confirm(p);
    assert_int_equal(delete_queue(IF_EMPTY), ERR_QUEUE_NOT_EMPTY);
}

TEST(test_open_transaction_is_content_until_it_aborts)
{
    struct test_producer producer;
    router_fixture_declare(&f, "topic=t");
    test_producer_open(&producer, cluster, "shop", TRANSACTION_V2);
    assert_int_equal(test_producer_init(&producer, 600000), 0);
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    assert_int_equal(delete_queue(IF_EMPTY), ERR_QUEUE_NOT_EMPTY);
    assert_int_equal(test_producer_end(&producer, false), 0);
    assert_int_equal(delete_queue(IF_EMPTY), 0);
    test_publish_to_topic(p, "t", 1);
    test_publisher_confirm(p);
}

static void on_committed(void *outcome, int status, const char *message)
{
    (void)message;
    on_done(outcome, status);
}

static struct queue_transaction *send_in_transaction(struct call_outcome *outcome)
{
    struct queue_transaction *t = queue_transaction_create(
        &f.at[f.follower].session,
        &(struct queue_transaction_options){"/", .data = outcome, .committed = on_committed});
    assert_int_equal(queue_transaction_send(t, &(struct publication){"", "q", .is_mandatory = true}), 0);
    return t;
}

TEST(test_messages_behind_a_commit_are_counted)
{
    struct call_outcome commit = {0};
    unsigned down = visitor_find_leader(&f.at[0], visitor_declare(&f.at[0], "single", "replicas=1"));
    f.queue_id = visitor_declare(&f.at[0], "q", "");
    f.follower = f.other_follower = (down + 1) % LOCAL_NODES_MAX;
    test_publisher_open(p, &f.at[f.follower], (struct publisher_options){0});
    local_nodes_stop_node(cluster, down, false);
    struct queue_transaction *t = send_in_transaction(&commit);
    assert_int_equal(queue_transaction_send(t, &(struct publication){"", .routing_key = "single"}), 0);
    queue_transaction_commit(t);
    AWAIT(visitor_describe(&f.at[f.follower], f.queue_id).is_estimate);
    fill(5);
    assert_true(visitor_describe(&f.at[f.follower], f.queue_id).ready >= 5);
    assert_int_equal(delete_queue(IF_EMPTY), ERR_QUEUE_NOT_EMPTY);
    assert_false(commit.is_done);
    queue_transaction_destroy(t);
}

TEST(test_consumer_counts_before_it_returns_to_a_new_leader)
{
    router_fixture_declare(&f, "");
    test_consume(r, &f.at[f.follower], f.queue_id, 1);
    local_nodes_stop_node(cluster, f.leader, false);
    assert_int_equal(delete_queue(IF_UNUSED), ERR_IN_USE);
}

TEST(test_queue_expires_only_when_no_partition_is_used)
{
    router_fixture_declare(&f, "partitions=8 expires=3s");
    for (unsigned char key = 0; key < 80; key++)
        test_publish_one(p, (struct publication){"", "q", .record = {.key = &key, .key_size = 1}});
    test_publisher_confirm(p);
    for (unsigned i = 0; i < 10; i++) {
        take_one();
        router_fixture_run(&f, 1000);
    }
    AWAIT(queue() == NULL);
    assert_logged("queue=\"q\" messages=80 cause=expires");
}

TEST(test_auto_delete_waits_for_the_consumer_of_any_partition)
{
    router_fixture_declare(&f, "partitions=3 auto-delete=true");
    for (uint32_t i = 0; i < 2; i++)
        test_receiver_open(
            &f.receivers[i], &f.at[f.follower],
            (struct receiver_options){
                .queue_id = f.queue_id, .is_consumer = true, .has_partition = true, .partition = i});
    test_receiver_close(&f.receivers[0]);
    router_fixture_run(&f, 5000);
    assert_non_null(queue());
    test_receiver_close(&f.receivers[1]);
    AWAIT(queue() == NULL);
    assert_logged("queue=\"q\" messages=0 cause=auto-delete");
}

/* Returns the full queue for which all messages but one wait. */
static uint64_t abandon_with_moves(const char *settings, unsigned count)
{
    uint64_t target = visitor_declare(&f.at[0], "full", "max-length=1 overflow=reject-publish");
    router_fixture_declare(&f, settings);
    for (unsigned i = 0; i < count; i++)
        test_publish_one(p, (struct publication){"", "q", .record = {.key = (uint8_t *)"k", .key_size = 1}});
    test_publisher_confirm(p);
    AWAIT(visitor_describe(&f.at[0], f.queue_id).moving == count - 1);
    test_consume(r, &f.at[f.follower], f.queue_id, 1);
    test_receiver_close(r);
    router_fixture_run(&f, 6000);
    assert_non_null(queue());
    return target;
}

static void assert_deleted_after_moves(const char *settings)
{
    const unsigned count = 5;
    uint64_t target = abandon_with_moves(settings, count);
    test_consume(r, &f.at[f.follower], target, 0);
    AWAIT(queue() == NULL);
    assert_int_equal(visitor_describe(&f.at[0], target).in_flight, count);
}

TEST(test_expiry_waits_for_moves)
{
    assert_deleted_after_moves("ttl=100ms dead-letter-queue=full expires=3s");
}

TEST(test_auto_delete_waits_for_moves)
{
    assert_deleted_after_moves("ttl=100ms dead-letter-queue=full auto-delete=true");
}

TEST(test_auto_delete_waits_for_the_moves_of_any_partition)
{
    assert_deleted_after_moves("ttl=100ms dead-letter-queue=full auto-delete=true partitions=3");
}

static void on_consumer_ended(void *outcome, int status, const char *message)
{
    (void)message;
    on_done(outcome, status);
}

static void assert_no_revival_during_moves(const char *settings)
{
    const unsigned count = 5;
    uint64_t target = abandon_with_moves(settings, count);
    const struct session *session = &f.at[f.follower].session;
    struct call_outcome taken = {0}, consumed = {0};
    struct lease_receive take = {
        f.queue_id, 1, 1024, .lease_ms = 1000, .data = &taken, .deliver = on_leased, .done = on_done};
    local_nodes_stop_node(cluster, f.leader, false);
    queue_redeclare(session, &req, f.queue_id, true, on_inspected);
    router_fixture_run(&f, 4000);
    assert_false(deletion.is_done);
    struct receiver *consumer =
        receiver_open(session, &(struct receiver_options){f.queue_id, .is_consumer = true, .data = &consumed,
                                                          .ended = on_consumer_ended});
    fill(1); /* It must neither be delivered, nor prolong the wait as another dead letter. */
    assert_int_equal(lease_receive(session, &take), 0);
    router_fixture_run(&f, 500);
    struct queue_stats stats = visitor_describe(&f.at[f.follower], f.queue_id);
    assert_int_equal(stats.consumers + stats.in_flight, 0);
    test_consume(r, &f.at[f.follower], target, 0);
    assert_int_equal(await_call(cluster, &deletion), ERR_UNKNOWN_QUEUE);
    assert_int_equal(await_call(cluster, &consumed), ERR_UNKNOWN_QUEUE);
    AWAIT(queue() == NULL && taken.is_done);
    assert_int_equal(visitor_describe(&f.at[f.follower], target).in_flight, count);
    struct source_req close = {.data = &consumed};
    receiver_close(consumer, &close, on_receiver_done);
    await_call(cluster, &consumed);
}

TEST(test_auto_delete_queue_does_not_revive_during_moves)
{
    assert_no_revival_during_moves("ttl=100ms dead-letter-queue=full auto-delete=true");
}

TEST(test_partitioned_queue_does_not_revive_during_moves)
{
    assert_no_revival_during_moves("ttl=100ms dead-letter-queue=full auto-delete=true partitions=3");
}

static bool is_done(void *outcome)
{
    return ((struct call_outcome *)outcome)->is_done;
}

TEST(test_auto_delete_queue_does_not_revive_in_an_unused_partition)
{
    router_fixture_declare(&f, "partitions=2 auto-delete=true");
    struct receiver_options options = {f.queue_id, .is_consumer = true, .has_partition = true};
    test_receiver_open(r, &f.at[f.leader], options);
    struct source_req close = {.data = &deletion};
    receiver_close(r->receiver, &close, on_receiver_done);
    options.partition = 1;
    assert_true(sim_run_until(cluster->sim, NS_PER_S, is_done, &deletion));
    test_receiver_open(r, &f.at[f.leader], options);
    assert_false(r->is_opened);
    assert_int_equal(r->end_status, ERR_UNKNOWN_QUEUE);
    assert_int_equal(await_call(cluster, &deletion), 0);
}

static struct error destination_error;

static void on_destination(struct destination_req *call, int status)
{
    error_copy(&destination_error, call->error);
    on_done(call->data, status);
}

TEST(test_consumer_of_a_frozen_node_yields_only_to_its_own_client)
{
    struct destination_req call = {.data = &deletion};
    struct destinations *all = destinations_open(&f.at[0].session, "/");
    const struct destination topic = {DESTINATION_TOPIC, .name = "news"};
    destinations_set_client_id(all, &call, "ada", false, on_destination);
    assert_int_equal(await_call(cluster, &deletion), 0);
    for (unsigned i = 0; i < 2; i++) {
        const struct subscription_options options = {&topic, .name = "s", .is_durable = true, .is_global = i};
        subscription_open(all, &call, &options, on_destination);
        assert_int_equal(await_call(cluster, &deletion), 0);
        test_consume(&f.receivers[i], &f.at[1], call.subscription->queue_id, 1);
    }
    subscription_delete(all, &call, "s", false, false, on_destination);
    assert_int_equal(await_call(cluster, &deletion), ERR_IN_USE);
    sim_host_freeze(cluster->hosts[1]);
    router_fixture_run(&f, 6000);
    /* The id is not unique, so the consumer of a shared subscription may be another client. */
    subscription_delete(all, &call, "s", false, true, on_destination);
    assert_int_equal(await_call(cluster, &deletion), ERR_IN_USE);
    subscription_delete(all, &call, "s", false, false, on_destination);
    assert_int_equal(await_call(cluster, &deletion), 0);
    subscription_delete(all, &call, "s", true, false, on_destination);
    assert_int_equal(await_call(cluster, &deletion), ERR_IN_USE);
    assert_non_null(strstr(destination_error.message, "at node 2, which is unreachable; try again"));
    sim_host_thaw(cluster->hosts[1]);
    AWAIT(r->end_status == ERR_UNKNOWN_QUEUE);
    destinations_close(all);
}

/* ---- fences ---- */

/* The message starts later in each round, until it finds no queue. */
TEST(test_either_the_message_or_the_deletion_succeeds)
{
    router_fixture_declare(&f, "partitions=2");
    unsigned kept = 0;
    for (int round = 0, status = 0; status != ERR_NO_ROUTE; round++) {
        start_deletion(IF_EMPTY);
        sim_run_for(cluster->sim, (uint64_t)(round * round) * NS_PER_MS / 20);
        test_publish_one(p, (struct publication){"", "q", .is_mandatory = true});
        status = test_publisher_await(p);
        assert_int_equal(await_call(cluster, &deletion), status == 0 ? ERR_QUEUE_NOT_EMPTY : 0);
        kept += status == 0 && delete_queue(0) == 0;
        f.queue_id = visitor_declare(&f.at[0], "q", "partitions=2");
    }
    assert_true(kept > 0);
}

TEST(test_message_that_waits_at_the_fence_is_returned)
{
    router_fixture_declare(&f, "");
    start_deletion(IF_EMPTY);
    freeze_at_fence();
    test_publish_one(p, (struct publication){"", "q", .is_mandatory = true, .keeps_copy = true});
    router_fixture_run(&f, SETTLE_MS);
    assert_int_equal(thaw(), 0);
    assert_int_equal(test_publisher_await(p), ERR_NO_ROUTE);
}

TEST(test_message_that_a_deleted_queue_may_have_stored_is_not_returned)
{
    router_fixture_declare(&f, "");
    fill(1);
    struct queue_router *router = f.at[f.follower].session.service->queue_router;
    sim_host_freeze(cluster->hosts[f.leader]);
    test_publish_one(p, (struct publication){"", "q", .is_mandatory = true, .keeps_copy = true});
    router_fixture_run(&f, 5);
    appender_close(router->appenders, 0); /* As if the deletion had overtaken the response. */
    sim_host_thaw(cluster->hosts[f.leader]);
    assert_int_equal(test_publisher_await(p), ERR_UNKNOWN_QUEUE);
}

TEST(test_commit_that_waits_at_the_fence_fails)
{
    struct call_outcome commit = {0};
    router_fixture_declare(&f, "");
    start_deletion(IF_EMPTY);
    freeze_at_fence();
    struct queue_transaction *t = send_in_transaction(&commit);
    queue_transaction_commit(t);
    router_fixture_run(&f, SETTLE_MS);
    assert_int_equal(thaw(), 0);
    assert_int_not_equal(await_call(cluster, &commit), 0);
    queue_transaction_destroy(t);
}

TEST(test_frozen_node_neither_keeps_its_fence_nor_deletes_later)
{
    router_fixture_declare(&f, "");
    start_deletion(IF_EMPTY);
    freeze_at_fence();
    fill(3);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect_in_order(r, 3);
    assert_int_equal(thaw(), ERR_QUEUE_NOT_EMPTY);
}

TEST(test_topic_fence_outlasts_its_leader_and_is_lifted)
{
    router_fixture_declare(&f, "topic=t");
    assert_int_equal(delete_queue(0), 0);
    start_topic_deletion(IF_EMPTY);
    freeze_at_fence();
    router_fixture_run(&f, SETTLE_MS);
    local_nodes_stop_node(cluster, f.leader, false);
    local_nodes_start_node(cluster, f.leader);
    test_publish_to_topic(p, "t", 1);
    test_publisher_confirm(p);
    assert_int_equal(metadata_topic(metadata(), "t")->lifted_fence, 1);
    assert_int_equal(thaw(), ERR_QUEUE_NOT_EMPTY);
}

static void on_changed(struct cluster_op *op)
{
    on_done(op->data, op->status);
}

/* Submits the deletion of "t" as a node would that has fenced `logs` logs of the queue. */
static int submit_late(uint64_t fence, uint32_t logs)
{
    Flotilla__RemovedObject object = FLOTILLA__REMOVED_OBJECT__INIT, *objects[] = {&object};
    Flotilla__Removal removal = FLOTILLA__REMOVAL__INIT;
    object.queue_id = f.queue_id;
    object.fence = fence;
    object.logs = logs;
    removal.objects = objects;
    removal.n_objects = logs > 0;
    removal.is_conditional = true;
    struct cluster_op op = {.data = &deletion, .removal = &removal};
    cluster_delete_topic(f.at[f.follower].session.service->cluster, &op, "t", on_changed);
    return await_call(cluster, &deletion);
}

TEST(test_metadata_rejects_a_lifted_fence_and_a_missed_log)
{
    router_fixture_declare(&f, "topic=t");
    start_deletion(IF_EMPTY);
    freeze_at_fence();
    fill(1); /* It creates the inbox. */
    assert_int_equal(thaw(), ERR_QUEUE_NOT_EMPTY);
    assert_int_equal(submit_late(1, 2), ERR_CONFLICT);
    assert_int_equal(submit_late(2, 1), ERR_CONFLICT);
    assert_int_equal(submit_late(2, 0), ERR_CONFLICT);
    assert_int_equal(submit_late(2, 2), 0);
}

static void on_defined(struct definition_req *call, int status)
{
    on_done(call->data, status);
}

static void put_expiry_policy(const char *expires)
{
    struct definition_req call = {.data = &deletion};
    const struct queue_setting setting = {"expires", expires};
    const struct policy policy = {"/",      "p", .pattern = "^q$", .targets = POLICY_QUEUES,
                                  &setting, 1,   .rabbitmq = ""};
    policy_put(&f.at[f.follower].session, &call, &policy, on_defined);
    assert_int_equal(await_call(cluster, &deletion), 0);
}

/* The test submits the deletion for the frozen leader, before any fence is overdue. */
TEST(test_policy_change_after_the_fence_saves_an_expiring_queue)
{
    router_fixture_declare(&f, "topic=t");
    put_expiry_policy("3s");
    f.other_follower = f.leader;
    freeze_at_fence();
    put_expiry_policy("1h");
    assert_int_equal(submit_late(1, 1), ERR_CONFLICT);
    sim_host_thaw(cluster->hosts[f.leader]);
    router_fixture_run(&f, 5000);
    fill(1);
    assert_non_null(queue());
}

/* ---- traces ---- */

TEST(test_partition_that_is_down_permits_only_an_unconditional_deletion)
{
    router_fixture_declare(&f, "partitions=3 replicas=1");
    local_nodes_stop_node(cluster, f.leader, false);
    req.timeout_ms = 3000;
    assert_int_equal(delete_queue(IF_EMPTY), ERR_TIMED_OUT);
    req.timeout_ms = 0;
    assert_int_equal(delete_queue(0), 0);
    assert_logged("queue=\"q\" messages=unknown cause=request");
}

TEST(test_topic_with_queued_messages_needs_its_own_option)
{
    struct client c;
    router_fixture_declare(&f, "topic=t");
    test_publish_to_topic(p, "t", 50);
    fill(1);
    local_nodes_connect(cluster, f.leader, &c);
    assert_int_equal(client_run(&c, NULL, "deleteTopic", "{'topic': 't'}"), ERR_QUEUE_NOT_EMPTY);
    assert_int_equal(client_run(&c, NULL, "deleteTopic", "{'topic': 't', 'discard_messages': true}"), 0);
    client_close(&c);
    assert_logged("topic=t queues=1 messages=50 cause=request user=");
    assert_logged("queue=\"q\" messages=51 cause=request user=");
}

TEST(test_work_queue_topic_with_jobs_needs_that_option_too)
{
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    router_fixture_declare(&f, "");
    for (unsigned is_drained = 0; is_drained < 2; is_drained++) {
        create_configured_topic(&c, "w", 1, LOCAL_NODES_MAX, "'retention.policy': 'workqueue'", id);
        test_publish_to_topic(p, "w", 7);
        test_publisher_confirm(p);
        assert_int_equal(client_run(&c, NULL, "deleteTopic", "{'topic': 'w'}"), ERR_QUEUE_NOT_EMPTY);
        assert_int_equal(client_run(&c, NULL, "deleteTopic", "{'topic': 'w', 'if_unused': true}"),
                         ERR_QUEUE_NOT_EMPTY);
        if (is_drained)
            assert_int_equal(client_run(&c, NULL, "trimTopic", "{'topic': 'w', 'to': 'end'}"), 0);
        router_fixture_run(&f, SETTLE_MS);
        assert_int_equal(
            client_run(&c, NULL, "deleteTopic",
                       is_drained ? "{'topic': 'w'}" : "{'topic': 'w', 'discard_messages': true}"),
            0);
    }
    client_close(&c);
}

TEST(test_purge_and_end_of_connection_are_logged)
{
    router_fixture_declare(&f, "partitions=2");
    visitor_declare_exclusive(&f.at[f.leader], "own");
    test_publish(p, "own", 2);
    fill(5);
    queue_purge(&f.at[f.follower].session, &req, f.queue_id, on_inspected);
    assert_int_equal(await_call(cluster, &deletion), 0);
    assert_logged("queue=\"q\" action=purge messages=5 cause=request user=");
    queues_end_session(&f.at[f.leader].session);
    assert_logged("queue=\"own\" messages=2 cause=connection-ended");
}

TEST(test_discard_seek_and_trim_are_logged)
{
    struct client c;
    router_fixture_declare(&f, "topic=t");
    const struct session *session = &f.at[f.follower].session;
    test_publish_to_topic(p, "t", 9);
    test_publisher_confirm(p);
    queue_scan(session, &req, f.queue_id, &(struct scan){SCAN_DISCARD, .max_messages = 2}, on_inspected);
    assert_int_equal(await_call(cluster, &deletion), 0);
    assert_logged("queue=\"q\" action=discard messages=2 cause=request user=");
    queue_seek(session, &req, f.queue_id, 0, 5, on_inspected);
    assert_int_equal(await_call(cluster, &deletion), 0);
    assert_logged("queue=\"q\" action=seek messages=3 cause=request user=");
    queue_unsubscribe(session, &req, f.queue_id, 0, on_inspected);
    assert_int_equal(await_call(cluster, &deletion), 0);
    assert_logged("queue=\"q\" action=unsubscribe messages=4 cause=request user=");
    const struct queue_stats stats = visitor_describe(&f.at[f.follower], f.queue_id);
    assert_int_equal(stats.removed[QUEUE_RULE_SEEK], 3);
    assert_int_equal(stats.removed[QUEUE_RULE_PURGE], 2 + 4);
    local_nodes_connect(cluster, f.leader, &c);
    assert_int_equal(client_run(&c, NULL, "trimTopic", "{'topic': 't', 'to': 'end'}"), 0);
    client_close(&c);
    assert_true(local_nodes_has_logged(cluster, f.leader,
                                       "topic=t action=trim messages=9 estimate=true cause=request user="));
}

static void on_queried(struct partition_query *query, int status)
{
    assert_int_equal(status, query->async.is_canceled ? ERR_CANCELED : 0);
}

TEST(test_stream_purge_and_abandoned_requests_are_logged)
{
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_configured_topic(&c, "s", 1, LOCAL_NODES_MAX, "'retention.messages': '99'", id);
    client_close(&c);
    router_fixture_declare(&f, "topic=s");
    test_publish_to_topic(p, "s", 9);
    test_publisher_confirm(p);
    const struct session *session = &f.at[f.follower].session;
    struct partition_query query = {.topic_id = id};
    stream_query_start(session, &query, &(struct stream_request){STREAM_DELETE, .end_offset = INT64_MAX},
                       on_queried);
    assert_logged("topic=s action=discard messages=1 cause=request user=");
    stream_query_start(session, &query, &(struct stream_request){STREAM_PURGE, .end_offset = 4}, on_queried);
    assert_logged("topic=s action=purge messages=3 cause=request user=");

    query = (struct partition_query){.topic_id = id};
    stream_query_start(session, &query, &(struct stream_request){STREAM_PURGE, .end_offset = 6}, on_queried);
    while (query.state.end_offset == 0) /* The purge follows this lookup. */
        sim_run_for(cluster->sim, 1000);
    sim_host_freeze(cluster->hosts[f.leader]);
    queue_seek(session, &req, f.queue_id, 0, 9, on_inspected);
    struct call_outcome discarded = {0};
    struct inspect_req discard = {.data = &discarded, .timeout_ms = 5};
    queue_scan(session, &discard, f.queue_id, &(struct scan){.action = SCAN_DISCARD}, on_inspected);
    unsigned removals = 0;
    LIST_FOR_EACH (node, &session->service->queue_router->removals)
        removals++;
    assert_int_equal(removals, 3);
    router_fixture_run(&f, 10);
    assert_int_equal(discarded.status, ERR_TIMED_OUT);
    assert_int_equal(discard.changes_sent, 1);
    async_cancel(&query.async);
    async_cancel(&req.async);
    sim_host_thaw(cluster->hosts[f.leader]);
    assert_logged("topic=s action=purge messages=unknown");
    assert_logged("action=seek messages=unknown");
    assert_logged("action=discard messages=unknown");
}

TEST(test_purge_keeps_the_messages_in_flight)
{
    router_fixture_declare(&f, "");
    fill(5);
    test_consume(r, &f.at[f.follower], f.queue_id, 1);
    take_one();
    queue_purge(&f.at[f.follower].session, &req, f.queue_id, on_inspected);
    assert_int_equal(await_call(cluster, &deletion), 0);
    assert_int_equal(req.count, 3);
    assert_int_equal(visitor_describe(&f.at[0], f.queue_id).in_flight, 2);
}

TEST(test_deletion_ends_a_waiting_receive_of_the_api)
{
    struct client c;
    router_fixture_declare(&f, "partitions=2");
    local_nodes_connect(cluster, f.follower, &c);
    uint64_t call = client_send_operation(&c, "receiveMessages", "{'queue': 'q', 'wait_ms': 10000}");
    router_fixture_run(&f, SETTLE_MS);
    uint64_t start_ns = sim_now_ns(cluster->sim);
    assert_int_equal(delete_queue(0), 0);
    assert_int_equal(client_wait_operation(&c, call, NULL), ERR_UNKNOWN_QUEUE);
    assert_true(sim_now_ns(cluster->sim) - start_ns < NS_PER_S);
    client_close(&c);
}
