/* Tests changes of definitions: batching, retries, private topics, transient queues, limits and snapshots. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/nodes/leave.h"
#include "node/cluster/routing/lease_state.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "tests/unit/cluster/fixture.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SETTINGS(...)                                                                                        \
    (const struct queue_setting[]){__VA_ARGS__},                                                             \
        sizeof((const struct queue_setting[]){__VA_ARGS__}) / sizeof(struct queue_setting)

static struct fixture *f;
static struct operation o;

static int set_up(void **state)
{
    fixture_open(state);
    f = *state;
    return 0;
}

TEST_FIXTURE(set_up, fixture_close);

static const struct metadata *metadata_on(uint32_t id)
{
    return cluster_metadata(cluster_of(f, id));
}

static const struct queue_meta *queue_on(uint32_t id, const char *name)
{
    return metadata_queue(metadata_on(id), "/", name);
}

static int create(const char *name, const struct queue_setting *settings, size_t count)
{
    cluster_create_queue(cluster_of(f, 1), &o.op,
                         &(struct queue_spec){"/", name, settings, .setting_count = count}, on_done);
    return await_operation(f, &o);
}

static void start_transient(struct operation *op, uint32_t id, const char *name, uint64_t session_id)
{
    const struct queue_spec spec = {"/", name,
                                    .owner = {id, rpc_session(&fake_node(&f->world, id)->rpc), session_id}};
    cluster_create_queue(cluster_of(f, id), &op->op, &spec, on_done);
}

static void create_transient(uint32_t id, const char *name, uint64_t session_id)
{
    start_transient(&o, id, name, session_id);
    assert_int_equal(await_operation(f, &o), 0);
}

/* ---- storage ---- */

TEST(test_queue_with_own_storage_has_a_hidden_topic)
{
    uint64_t topics_version = metadata_version_without_queues(metadata_on(3));
    assert_int_equal(create("q", SETTINGS({"partitions", "3"})), 0);
    const struct metadata *m = metadata_on(3);
    const struct queue_meta *q = queue_on(3, "q");
    const struct topic_meta *topic = metadata_topic_by_id(m, q->topic_id);
    assert_true(q->id == o.op.queue_id && topic->queue_id == q->id && queue_partition_count(m, q) == 3);
    assert_true(topic->config.log_append_time && topic->config.retention_ms == -1);
    assert_string_equal(topic->name, "__queue.1");
    assert_null(metadata_topic(m, topic->name));
    assert_null(metadata_public_topic_by_id(m, topic->id));
    assert_int_equal(metadata_topic_count(m), 1);
    assert_int_equal(metadata_version_without_queues(m), topics_version);
    assert_int_equal(f->nodes[0].queues_version, metadata_queues_version(metadata_on(1)));
    assert_int_equal(create_on(f, 1, "__queue.2", 1, 1), ERR_INVALID_TOPIC);
    cluster_delete_topic(cluster_of(f, 1), &o.op, "__queue.1", on_done);
    assert_int_equal(await_operation(f, &o), ERR_UNKNOWN_TOPIC);

    uint64_t id = q->id, log_id = queue_log_id(m, q, 2);
    RUN_UNTIL(f, find_running(&f->nodes[2], log_id) != NULL);
    cluster_delete_queue(cluster_of(f, 1), &o.op, id, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_true(metadata_queue_was_deleted(m, id) && metadata_queue_log_was_deleted(m, log_id));
    assert_false(metadata_queue_was_deleted(m, id + 1));
    RUN_UNTIL(f, was_erased(&f->nodes[2], log_id));
}

TEST(test_attached_queue_follows_its_topic)
{
    assert_int_equal(create("q", SETTINGS({"topic", "t"})), ERR_UNKNOWN_TOPIC);
    assert_int_equal(create("q", SETTINGS({"topic", OFFSETS_TOPIC})), ERR_INVALID_TOPIC);
    assert_int_equal(create_on(f, 1, "t", 1, 3), 0);
    assert_int_equal(create("q", SETTINGS({"topic", "t"})), 0);
    uint64_t before = f->nodes[0].queues_version;
    cluster_alter_topic(cluster_of(f, 1), &o.op, "t", 2, NULL, 0, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_true(f->nodes[0].queues_version > before && queue_on(1, "q")->changed > before);
    before = f->nodes[0].queues_version;
    o.op.if_unused = true;
    cluster_delete_topic(cluster_of(f, 1), &o.op, "t", on_done);
    assert_int_equal(await_operation(f, &o), ERR_IN_USE);
    assert_non_null(queue_on(1, "q"));
    o.op.if_unused = false;
    cluster_delete_topic(cluster_of(f, 1), &o.op, "t", on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_true(f->nodes[0].queues_version > before && queue_on(1, "q") == NULL);
}

TEST(test_inbox_starts_with_fewer_replicas_than_its_topic_if_a_node_is_gone)
{
    assert_int_equal(create_on(f, 1, "t", 1, NODES), 0);
    assert_int_equal(create("q", SETTINGS({"topic", "t"})), 0);
    cluster_of(f, 1)->options.default_replicas = 1;
    fake_world_set_up(&f->world, 3, false);
    cluster_remove_dead_node(cluster_of(f, 1), &o.op, 3, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    cluster_add_inbox(cluster_of(f, 1), &o.op, queue_on(1, "q"), on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_int_equal(queue_on(1, "q")->inbox->wanted_replicas, NODES);
}

TEST(test_alter_with_an_invalid_result_changes_nothing)
{
    assert_int_equal(create("q", SETTINGS({"ttl", "1s"}, {"rate", "5"})), 0);
    uint64_t id = o.op.queue_id;
    cluster_alter_queue(cluster_of(f, 1), &o.op, id, SETTINGS({"rate", "6"}, {"backoff-min", "1h"}), on_done);
    assert_int_equal(await_operation(f, &o), ERR_INVALID_CONFIG);
    cluster_alter_queue(cluster_of(f, 1), &o.op, id, SETTINGS({"partitions", "2"}), on_done);
    assert_int_equal(await_operation(f, &o), ERR_INVALID_CONFIG);
    cluster_alter_queue(cluster_of(f, 1), &o.op, id, SETTINGS({"ttl", NULL}, {"paused", "true"}), on_done);
    assert_int_equal(await_operation(f, &o), 0);
    const struct queue_meta *q = queue_on(3, "q");
    assert_true(q->settings.rate == 5 && q->settings.ttl_ms == QUEUE_NO_LIMIT && q->set_count == 2);
    assert_string_equal(q->set[0].name, "paused");
}

/* ---- batches ---- */

TEST(test_burst_of_changes_shares_commands_and_spreads_leaders)
{
    enum { COUNT = 900, UNPLACEABLE = 7 };
    struct operation *ops = memory_zalloc(COUNT * sizeof *ops);
    unsigned leaders[NODES + 1] = {0};
    uint64_t entries = f->world.last;
    char name[16];
    for (unsigned i = 0; i < COUNT; i++) {
        const struct queue_spec spec = {"/", name, &(struct queue_setting){"replicas", "4"},
                                        .setting_count = i == UNPLACEABLE};
        snprintf(name, sizeof name, "q%u", i);
        cluster_create_queue(cluster_of(f, 1), &ops[i].op, &spec, on_done);
    }
    RUN_UNTIL(f, ops[COUNT - 1].is_done);
    assert_int_equal(f->world.last - entries, 2);
    assert_int_equal(ops[UNPLACEABLE].op.status, ERR_INVALID_REPLICATION);
    assert_non_null(strstr(ops[UNPLACEABLE].error.message, "1 to 3"));
    for (unsigned i = UNPLACEABLE + 1; i < COUNT; i++) {
        assert_int_equal(ops[i].op.queue_id, i);
        const struct queue_meta *q = metadata_queue_by_id(metadata_on(3), i);
        leaders[metadata_topic_by_id(metadata_on(3), q->topic_id)->partitions[0].replicas[0]]++;
    }
    for (unsigned id = 1; id <= NODES; id++)
        assert_in_range(leaders[id], COUNT / NODES - 5, COUNT / NODES);
    free(ops);
}

TEST(test_batch_with_a_lost_response_is_applied_once)
{
    struct operation created = {0}, again = {0};
    f->world.lose_responses = 1;
    start_transient(&created, 1, "q", 0);
    start_transient(&again, 1, "q", 0);
    cluster_delete_queue(cluster_of(f, 1), &o.op, 1, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_true(created.op.status == 0 && created.op.queue_id == 1);
    assert_true(again.op.status == ERR_EXISTS && again.op.queue_id == 1);
    assert_null(queue_on(1, "q"));
}

TEST(test_change_waits_for_a_slow_node_but_not_for_a_frozen_one)
{
    f->world.held_node = 3;
    start_transient(&o, 1, "q", 0);
    fake_world_run(&f->world, PEER_WAIT_MS / 2);
    assert_non_null(queue_on(1, "q"));
    assert_int_equal(await_operation(f, &o), 0);
    assert_null(queue_on(3, "q"));

    cluster_catch_up(cluster_of(f, 3), &o.op, on_done);
    fake_world_run(&f->world, 100);
    f->world.held_node = 0;
    fake_world_commit(&f->world);
    assert_int_equal(await_operation(f, &o), 0);
    assert_non_null(queue_on(3, "q"));
}

TEST(test_operations_without_a_controller_fail)
{
    fake_world_elect(&f->world, METADATA_GROUP_ID, 0);
    assert_int_equal(create("q", NULL, 0), ERR_LEADER_NOT_AVAILABLE);
    cluster_catch_up(cluster_of(f, 1), &o.op, on_done);
    assert_int_equal(await_operation(f, &o), ERR_TIMED_OUT);
}

TEST(test_close_completes_every_pending_operation)
{
    struct operation ops[3] = {0};
    f->world.held_node = 3;
    start_transient(&ops[0], 1, "committed", 0);
    fake_world_run(&f->world, 10);
    start_transient(&ops[1], 1, "waiting", 0);
    cluster_catch_up(cluster_of(f, 1), &ops[2].op, on_done);
    close_node(f, 1);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(ops[i].op.status, ERR_SHUTTING_DOWN);
}

/* ---- transient queues ---- */

TEST(test_transient_queues_end_with_their_session_or_process)
{
    create_transient(1, "shared", 0);
    create_transient(1, "seven", 7);
    create_transient(1, "eight", 8);
    create_transient(1, "nine", 9);
    create_transient(2, "controller's", 8);
    create_transient(3, "third", 8);
    cluster_delete_session_queues(cluster_of(f, 1), &o.op, 8, 0, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_null(queue_on(2, "eight"));
    assert_int_equal(metadata_definition_counts(metadata_on(2)).queues, 5);

    fake_node(&f->world, 1)->rpc.restarts++;
    RUN_UNTIL(f, metadata_definition_counts(metadata_on(2)).queues == 2);
    fake_world_set_up(&f->world, 3, false);
    fake_world_run(&f->world, TRANSIENT_OWNER_DOWN_MS - 100);
    assert_non_null(queue_on(2, "third"));
    RUN_UNTIL(f, queue_on(2, "third") == NULL);
    assert_non_null(queue_on(2, "controller's"));
}

/* ---- limits and snapshots ---- */

static void assert_snapshot_round_trips(void)
{
    struct bytes first, other, again;
    struct metadata *restored = metadata_create();
    bytes_init(&first);
    bytes_init(&other);
    bytes_init(&again);
    metadata_snapshot(metadata_on(1), &first);
    metadata_snapshot(metadata_on(3), &other);
    assert_int_equal(metadata_restore(restored, first.data, first.size), 0);
    metadata_snapshot(restored, &again);
    assert_true(first.size == other.size && first.size == again.size);
    assert_true(memcmp(first.data, other.data, first.size) == 0 &&
                memcmp(first.data, again.data, first.size) == 0);
    const struct definition_counts a = metadata_definition_counts(restored),
                                   b = metadata_definition_counts(metadata_on(1));
    assert_memory_equal(&a, &b, sizeof a);
    assert_int_equal(metadata_partition_count(restored), metadata_partition_count(metadata_on(1)));
    assert_int_equal(metadata_topic_count(restored), metadata_topic_count(metadata_on(1)));
    metadata_destroy(restored);
    bytes_close(&first);
    bytes_close(&other);
    bytes_close(&again);
}

TEST(test_snapshot_restores_every_kind_of_definition)
{
    struct cluster *c = cluster_of(f, 1);
    const struct exchange_meta exchange = {
        "v", "e", EXCHANGE_TOPIC, true, true, "", .declaration = {(const unsigned char *)"d", 1}};
    const struct binding_meta binding = {
        "amq.topic", "e", true, "#", &(struct record_header){"", 0, NULL, 0}, 1};
    assert_int_equal(create_on(f, 1, "t", 1, 3), 0);
    assert_int_equal(create("own", SETTINGS({"partitions", "2"})), 0);
    assert_int_equal(create("attached", SETTINGS({"topic", "t"})), 0);
    create_transient(3, "transient", 1);
    cluster_create_exchange(c, &o.op, &exchange, on_done);
    assert_int_equal(await_operation(f, &o), ERR_UNKNOWN_VHOST);
    cluster_submit(c, &o.op, METADATA_COMMAND(CREATE_VHOST, .create_vhost = (char *)"v"), on_done);
    assert_int_equal(await_operation(f, &o), 0);
    cluster_create_exchange(c, &o.op, &exchange, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    cluster_add_binding(c, &o.op, "v", &binding, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    cluster_submit(c, &o.op, METADATA_COMMAND(DELETE_VHOST, .delete_vhost = (char *)"v"), on_done);
    assert_int_equal(await_operation(f, &o), ERR_IN_USE);
    assert_snapshot_round_trips();

    uint64_t before = f->nodes[2].queues_version;
    fake_world_reload(&f->world, 3);
    RUN_UNTIL(f, f->nodes[2].queues_version > before);
    assert_true(queue_on(3, "own")->changed > before);
}

TEST_WITH(test_snapshot_restores_group_settings, fixture_open, fixture_close)
{
    f = *state;
    cluster_alter_group(cluster_of(f, 1), &o.op, "g", &(struct queue_setting){"name", "value"}, 1,
                        on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_string_equal(metadata_group_setting(cluster_metadata(cluster_of(f, 3)), "g", "name"), "value");
    assert_snapshot_round_trips();
}

TEST(test_bindings_beyond_the_limit_are_rejected)
{
    enum { ROUND = 1000 };
    static struct operation ops[ROUND];
    char key[16];
    const struct binding_meta binding = {"amq.direct", "q", .routing_key = key};
    create_transient(1, "q", 0);
    for (unsigned i = 0; i < limit_value(NULL, LIMIT_BINDINGS); i++) {
        snprintf(key, sizeof key, "%06u", i);
        ops[i % ROUND].is_done = false;
        cluster_add_binding(cluster_of(f, 1), &ops[i % ROUND].op, "/", &binding, on_done);
        if (i % ROUND == ROUND - 1)
            assert_int_equal(await_operation(f, &ops[ROUND - 1]), 0);
    }
    cluster_add_binding(cluster_of(f, 1), &o.op, "/", &binding, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    strcpy(key, "another");
    cluster_add_binding(cluster_of(f, 1), &o.op, "/", &binding, on_done);
    assert_int_equal(await_operation(f, &o), ERR_TOO_LARGE);
    assert_non_null(strstr(o.error.message, "limit bindings is reached (200000"));
}

TEST(test_definitions_beyond_the_size_limits_are_rejected)
{
    static const unsigned char large[QUEUE_CHANGE_BYTES_MAX];
    char name[16] = "e";
    struct exchange_meta exchange = {"/", name, EXCHANGE_DIRECT, .declaration = {large, sizeof large}};
    cluster_create_exchange(cluster_of(f, 1), &o.op, &exchange, on_done);
    assert_int_equal(await_operation(f, &o), ERR_TOO_LARGE);
    exchange.declaration.size -= 100;
    unsigned count = 0;
    do {
        snprintf(name, sizeof name, "e%u", count++);
        cluster_create_exchange(cluster_of(f, 1), &o.op, &exchange, on_done);
    } while (await_operation(f, &o) == 0);
    assert_int_equal(o.op.status, ERR_TOO_LARGE);
    assert_int_equal(count - 1, limit_value(NULL, LIMIT_STORED_DEFINITION_BYTES) / sizeof large);
}
