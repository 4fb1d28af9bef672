/* Tests node registration and the administrative operations, sent through any node. */
#include "tests/unit/cluster/fixture.h"

#include "node/cluster/controller/producer_ids.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

TEST_FIXTURE(fixture_open, fixture_close);

TEST(test_new_cluster_registers_nodes_and_creates_offsets_topic_once)
{
    struct fixture *f = *state;
    for (uint32_t id = 1; id <= NODES; id++) {
        const struct metadata *m = cluster_metadata(cluster_of(f, id));
        assert_int_equal(metadata_node_count(m), NODES);
        assert_int_equal(metadata_node(m, 3)->listeners[0]->port, 9192);
        const struct topic_meta *topic = metadata_topic(m, OFFSETS_TOPIC);
        assert_true(topic->internal);
        assert_int_equal(topic->partition_count, OFFSETS_PARTITIONS);
        assert_int_equal(topic->partitions[0].replica_count, 3);
        assert_int_equal(f->nodes[id - 1].running_count, OFFSETS_PARTITIONS);
    }
    uint64_t entries = f->world.last;
    fake_world_elect(&f->world, METADATA_GROUP_ID, 1);
    fake_world_run(&f->world, 10000);
    assert_int_equal(f->world.last, entries);
}

TEST(test_topic_created_through_any_node_appears_on_all_nodes)
{
    struct fixture *f = *state;
    for (uint32_t id = 1; id <= NODES; id++) {
        char name[16];
        struct operation o = {0};
        (void)snprintf(name, sizeof name, "topic-%u", id);
        cluster_create_topic(cluster_of(f, id), &o.op, name, 6, 0, NULL, 0, on_done);
        RUN_UNTIL(f, o.is_done);
        assert_int_equal(o.op.status, 0);
        assert_int_equal(o.op.partitions, 6);
        assert_int_equal(o.op.replicas, 3);
        /* The node that received the request must already know the topic and its leaders. */
        const struct topic_meta *topic = topic_on(f, id, name);
        assert_memory_equal(topic->id, o.op.topic_id, TOPIC_ID_SIZE);
        unsigned led[NODES + 1] = {0};
        for (uint32_t i = 0; i < 6; i++) {
            led[cluster_leader(cluster_of(f, id), topic->partitions[i].raft_group_id, NULL)]++;
        }
        assert_int_equal(led[1], 2);
        assert_int_equal(led[2], 2);
        assert_int_equal(led[3], 2);
        RUN_UNTIL(f, everywhere(f, name));
    }
    assert_int_equal(create_on(f, 1, "topic-2", 1, 1), ERR_TOPIC_EXISTS);
}

/* A script may create topics as soon as a new cluster responds, while the nodes are still being added to the
 * metadata. */
TEST_WITH(test_topic_created_during_bootstrap_gets_all_replicas, fixture_begin, fixture_close)
{
    struct fixture *f = *state;
    struct operation many[20] = {0};
    for (unsigned i = 0; i < 20; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "topic-%u", i);
        cluster_create_topic(cluster_of(f, 2), &many[i].op, name, 1, 0, NULL, 0, on_done);
        fake_world_step(&f->world);
    }
    for (unsigned i = 0; i < 20; i++) {
        RUN_UNTIL(f, many[i].is_done);
        assert_int_equal(many[i].op.status, 0);
        assert_int_equal(many[i].op.replicas, 3);
    }
}

TEST(test_operation_completes_only_after_local_apply)
{
    struct fixture *f = *state;
    struct operation o = {0};
    f->world.held_node = 3;
    cluster_create_topic(cluster_of(f, 3), &o.op, "t", 3, 3, NULL, 0, on_done);
    fake_world_run(&f->world, 1000);
    assert_non_null(topic_on(f, 1, "t"));
    assert_false(o.is_done);
    f->world.held_node = 0;
    fake_world_commit(&f->world);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    assert_non_null(topic_on(f, 3, "t"));
    f->world.held_node = 3;
    o = (struct operation){0};
    cluster_delete_topic(cluster_of(f, 3), &o.op, "t", on_done);
    fake_world_run(&f->world, 1000);
    assert_false(o.is_done);
    f->world.held_node = 0;
    fake_world_commit(&f->world);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    assert_null(topic_on(f, 3, "t"));
}

/* The node can never apply the change, so it fails the operation early and the client can use another
 * node. */
TEST(test_operation_fails_early_when_metadata_replica_has_failed)
{
    struct fixture *f = *state;
    struct operation before = {0}, after = {0};
    f->world.held_node = 3;
    cluster_create_topic(cluster_of(f, 3), &before.op, "t", 1, 3, NULL, 0, on_done);
    fake_world_run(&f->world, 1000);
    assert_false(before.is_done);
    fake_world_fail(&f->world, 3, ERR_IO);
    cluster_create_topic(cluster_of(f, 3), &after.op, "u", 1, 3, NULL, 0, on_done);
    fake_world_run(&f->world, 100);
    assert_true(before.is_done);
    assert_int_equal(before.op.status, ERR_TIMED_OUT);
    assert_true(after.is_done);
    assert_int_equal(after.op.status, ERR_TIMED_OUT);
    assert_non_null(topic_on(f, 1, "t"));
    assert_non_null(topic_on(f, 1, "u"));
}

TEST(test_invalid_requests_fail_with_specific_errors)
{
    struct fixture *f = *state;
    struct operation o = {0};
    const struct topic_config_entry config = {.name = "retention.mss", .value = "1"};
    cluster_create_topic(cluster_of(f, 1), &o.op, "t", 1, 1, &config, 1, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, ERR_INVALID_CONFIG);
    assert_non_null(strstr(o.error.message, "did you mean retention.ms?"));
    assert_int_equal(create_on(f, 1, "no/slash", 1, 1), ERR_INVALID_TOPIC);
    assert_int_equal(create_on(f, 3, OFFSETS_TOPIC, 1, 1), ERR_INVALID_TOPIC);
    assert_int_equal(create_on(f, 2, "t", 1, 4), ERR_INVALID_REPLICATION);
    assert_int_equal(create_on(f, 2, "t", 10001, 1), ERR_INVALID_PARTITIONS);
    o = (struct operation){0};
    cluster_delete_topic(cluster_of(f, 3), &o.op, "nowhere", on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, ERR_UNKNOWN_TOPIC);
    o = (struct operation){0};
    cluster_delete_topic(cluster_of(f, 3), &o.op, OFFSETS_TOPIC, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, ERR_INVALID_ARGUMENT);
    o = (struct operation){0};
    cluster_drain_node(cluster_of(f, 3), &o.op, 9, true, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, ERR_NOT_FOUND);
}

/* Asserts that node 1, which is not the controller, rejects the settings without forwarding them, both for a
 * new topic and for a change of topic "t". */
static void assert_rejected_locally(struct fixture *f, const struct topic_config_entry *config, size_t count,
                                    const char *expected_text)
{
    struct operation o[2] = {0};
    uint64_t forwarded = f->world.next_ticket;
    cluster_create_topic(cluster_of(f, 1), &o[0].op, "new", 1, 1, config, count, on_done);
    cluster_alter_topic(cluster_of(f, 1), &o[1].op, "t", 0, config, count, on_done);
    assert_false(o[0].is_done || o[1].is_done);
    RUN_UNTIL(f, o[0].is_done && o[1].is_done);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(o[i].op.status, ERR_INVALID_CONFIG);
        assert_non_null(strstr(o[i].error.message, expected_text));
    }
    assert_int_equal(f->world.next_ticket, forwarded);
}

TEST(test_request_with_too_many_settings_is_rejected_locally)
{
    struct fixture *f = *state;
    struct topic_config_entry config[65];
    for (size_t i = 0; i < 65; i++) {
        config[i] = (struct topic_config_entry){.name = "retention.ms",
                                                .value = i % 2 == 0 ? "9223372036854775807" : NULL};
    }
    assert_int_equal(create_on(f, 1, "t", 1, 1), 0);
    struct operation o = {0};
    cluster_alter_topic(cluster_of(f, 1), &o.op, "t", 0, config, 64, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    for (size_t i = 0; i < 65; i++) {
        config[i].value = "1";
    }
    assert_rejected_locally(f, config, 65, "at most 64");
}

TEST(test_request_with_oversized_string_is_not_forwarded)
{
    struct fixture *f = *state;
    char zeros[1000] = {0};
    memset(zeros, '0', sizeof zeros - 1);
    assert_int_equal(create_on(f, 1, "t", 1, 1), 0);
    assert_rejected_locally(f, &(struct topic_config_entry){.name = "retention.ms", .value = zeros}, 1,
                            "retention.ms");
    assert_rejected_locally(f, &(struct topic_config_entry){.name = zeros, .value = "1"}, 1,
                            "unknown setting");

    struct operation o[3] = {0};
    const struct topic_config_entry reset = {.name = zeros, .value = NULL};
    uint64_t forwarded = f->world.next_ticket;
    assert_int_equal(create_on(f, 1, zeros, 1, 1), ERR_INVALID_TOPIC);
    cluster_alter_topic(cluster_of(f, 1), &o[0].op, "t", 0, &reset, 1, on_done);
    cluster_alter_topic(cluster_of(f, 1), &o[1].op, zeros, 2, NULL, 0, on_done);
    cluster_delete_topic(cluster_of(f, 1), &o[2].op, zeros, on_done);
    RUN_UNTIL(f, o[0].is_done && o[1].is_done && o[2].is_done);
    assert_int_equal(o[0].op.status, ERR_INVALID_CONFIG);
    assert_int_equal(o[1].op.status, ERR_UNKNOWN_TOPIC);
    assert_int_equal(o[2].op.status, ERR_UNKNOWN_TOPIC);
    assert_int_equal(f->world.next_ticket, forwarded);
}

struct raw_forward {
    struct rpc_request req;
    bool is_done;
    int status; /* The transport error, or else the error in the controller's response. */
};

static void on_raw_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct raw_forward *raw = container_of(req, struct raw_forward, req);
    raw->is_done = true;
    raw->status = status;
    if (status == 0) {
        Flotilla__ControllerResponse *reply =
            flotilla__controller_response__unpack(NULL, response->header_size, response->header);
        raw->status = reply->error;
        flotilla__controller_response__free_unpacked(reply, NULL);
    }
}

/* Sets retention.ms of topic "t" the way an older node would, without checking the request size. */
static void forward_retention(struct fixture *f, struct raw_forward *raw, char *value)
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__AlterTopicPlan plan = FLOTILLA__ALTER_TOPIC_PLAN__INIT;
    Flotilla__TopicConfigRecord record = FLOTILLA__TOPIC_CONFIG_RECORD__INIT, *set = &record;
    uint8_t packed[256];
    record.name = (char *)"retention.ms";
    record.value = value;
    plan.name = (char *)"t";
    plan.n_set = 1;
    plan.set = &set;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_ALTER_TOPIC;
    request.alter_topic = &plan;
    size_t size = flotilla__controller_request__pack(&request, packed);
    const struct rpc_body body = {.packed_header = packed, .packed_header_size = size};
    assert_int_equal(rpc_request_send(&fake_node(&f->world, 1)->rpc, &raw->req, 2, RPC_REQUEST_CONTROLLER,
                                      &body, 2000, on_raw_response),
                     0);
}

TEST(test_controller_rejects_oversized_value)
{
    struct fixture *f = *state;
    struct raw_forward raw = {0};
    char zeros[100] = {0};
    memset(zeros, '0', sizeof zeros - 1);
    assert_int_equal(create_on(f, 1, "t", 1, 1), 0);
    forward_retention(f, &raw, zeros);
    RUN_UNTIL(f, raw.is_done);
    assert_int_equal(raw.status, ERR_INVALID_CONFIG);
}

/* A request with only_check gets the same result as a real request, but does not change the metadata. */
TEST(test_validate_only_request_leaves_metadata_unchanged)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "there", 2, 3), 0);
    uint64_t entries = f->world.last;
    struct operation o = {.op = {.only_check = true}};
    cluster_create_topic(cluster_of(f, 3), &o.op, "t", 5, 2, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    assert_int_equal(o.op.partitions, 5);
    assert_int_equal(o.op.replicas, 3);
    o = (struct operation){.op = {.only_check = true}};
    cluster_create_topic(cluster_of(f, 3), &o.op, "there", 5, 2, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, ERR_TOPIC_EXISTS);
    o = (struct operation){.op = {.only_check = true}};
    cluster_alter_topic(cluster_of(f, 1), &o.op, "there", 4, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    o = (struct operation){.op = {.only_check = true}};
    cluster_alter_topic(cluster_of(f, 1), &o.op, "there", 1, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, ERR_INVALID_PARTITIONS);
    fake_world_run(&f->world, 1000);
    assert_int_equal(f->world.last, entries);
    assert_null(topic_on(f, 1, "t"));
    assert_int_equal(topic_on(f, 1, "there")->partition_count, 2);
}

TEST(test_request_is_retried_after_response_is_lost)
{
    struct fixture *f = *state;
    f->world.lose_responses = 2;
    assert_int_equal(create_on(f, 1, "once", 2, 3), 0);
    assert_int_equal(f->world.lose_responses, 0);
    assert_int_equal(topic_on(f, 1, "once")->partition_count, 2);
    f->world.lose_requests = 1;
    assert_int_equal(create_on(f, 3, "again", 1, 3), 0);
    f->world.lose_responses = 1;
    struct operation o = {0};
    cluster_delete_topic(cluster_of(f, 1), &o.op, "once", on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    assert_null(topic_on(f, 1, "once"));
}

/* Node 3 is cut off with a pending deletion. In the meantime, the topic is deleted and recreated through node
 * 1. */
TEST(test_delayed_delete_keeps_recreated_topic)
{
    struct fixture *f = *state;
    struct operation late = {0}, o = {0};
    assert_int_equal(create_on(f, 1, "t", 1, 2), 0);
    RUN_UNTIL(f, everywhere(f, "t"));
    fake_world_set_up(&f->world, 3, false);
    cluster_delete_topic(cluster_of(f, 3), &late.op, "t", on_done);
    fake_world_run(&f->world, 1000);
    cluster_delete_topic(cluster_of(f, 1), &o.op, "t", on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    assert_int_equal(create_on(f, 1, "t", 1, 2), 0);
    assert_false(late.is_done);
    fake_world_set_up(&f->world, 3, true);
    RUN_UNTIL(f, late.is_done);
    fake_world_run(&f->world, 1000);
    assert_non_null(topic_on(f, 1, "t"));
}

TEST(test_topic_deletion_times_out_if_it_is_not_committed)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 1, 3), 0);
    f->world.hold_commits = true;
    struct operation o = {0};
    o.op.timeout_ms = 500;
    cluster_delete_topic(cluster_of(f, 3), &o.op, "t", on_done);
    fake_world_run(&f->world, 400);
    assert_false(o.is_done);
    fake_world_run(&f->world, 200);
    assert_true(o.is_done);
    assert_int_equal(o.op.status, ERR_TIMED_OUT);
    assert_non_null(strstr(o.error.message, "may or may not have been made"));
}

/* Starts `count` concurrent changes of topic "t" on each node. Returns the operations, which the caller
 * frees. */
static struct operation *alter_many(struct fixture *f, unsigned count)
{
    static const struct topic_config_entry set = {.name = "retention.ms", .value = "1000"};
    struct operation *many = memory_zalloc(NODES * count * sizeof *many);
    for (unsigned i = 0; i < NODES * count; i++) {
        many[i].op.timeout_ms = 600000;
        cluster_alter_topic(cluster_of(f, i % NODES + 1), &many[i].op, "t", 0, &set, 1, on_done);
    }
    return many;
}

static void assert_all_succeed(struct fixture *f, struct operation *many, unsigned count)
{
    f->world.hold_commits = false;
    fake_world_commit(&f->world);
    for (unsigned i = 0; i < NODES * count; i++) {
        RUN_UNTIL(f, many[i].is_done);
        assert_int_equal(many[i].op.status, 0);
    }
    free(many);
}

TEST(test_requests_to_stalled_controller_are_not_duplicated)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 1, 1), 0);
    uint64_t before = f->world.last;
    f->world.hold_commits = true;
    struct operation *many = alter_many(f, 100);
    fake_world_run(&f->world, 21000);
    assert_all_succeed(f, many, 100);
    /* One request was already proposed when commits stalled. It is retried, so it may be committed twice. */
    assert_in_range(f->world.last - before, NODES * 100, NODES * 100 + 1);
}

/* Commits are so slow here that some requests time out in the controller's queue and are retried. */
TEST(test_requests_are_committed_once_when_commits_are_slow)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 1, 1), 0);
    uint64_t before = f->world.last;
    uint64_t forwarded = f->world.next_ticket;
    f->world.hold_commits = true;
    struct operation *many = alter_many(f, 100);
    for (unsigned i = 0; i < NODES * 100; i++) {
        fake_world_run(&f->world, 150);
        f->world.committed = f->world.last;
        fake_world_commit(&f->world);
    }
    assert_all_succeed(f, many, 100);
    assert_int_equal(f->world.last - before, NODES * 100);
    /* The number of retries is limited too. */
    assert_in_range(f->world.next_ticket - forwarded, 200, 2000);
}

TEST(test_request_is_not_executed_after_timing_out_in_queue)
{
    struct fixture *f = *state;
    struct operation first = {0}, local = {0}, remote = {0};
    f->world.hold_commits = true;
    cluster_create_topic(cluster_of(f, 1), &first.op, "first", 1, 3, NULL, 0, on_done);
    fake_world_run(&f->world, 10);
    local.op.timeout_ms = 500;
    cluster_create_topic(cluster_of(f, 2), &local.op, "local", 1, 3, NULL, 0, on_done);
    remote.op.timeout_ms = 500;
    cluster_create_topic(cluster_of(f, 3), &remote.op, "remote", 1, 3, NULL, 0, on_done);
    fake_world_run(&f->world, 5000);
    assert_true(local.is_done && remote.is_done);
    f->world.hold_commits = false;
    fake_world_commit(&f->world);
    RUN_UNTIL(f, first.is_done);
    /* The first attempt created the topic, and a retry received the response. */
    assert_int_equal(first.op.status, 0);
    fake_world_run(&f->world, 1000);
    assert_null(topic_on(f, 2, "local"));
    assert_null(topic_on(f, 2, "remote"));
}

TEST(test_controller_returns_overloaded_when_its_queue_is_full)
{
    struct fixture *f = *state;
    static struct raw_forward raw[1000];
    assert_int_equal(create_on(f, 1, "t", 1, 1), 0);
    f->world.hold_commits = true;
    for (unsigned i = 0; i < 1000; i++) {
        forward_retention(f, &raw[i], (char *)"1000");
    }
    RUN_UNTIL(f, raw[999].is_done);
    assert_int_equal(raw[999].status, ERR_OVERLOADED);
    f->world.hold_commits = false;
    fake_world_commit(&f->world);
    RUN_UNTIL(f, raw[100].is_done);
    assert_int_equal(raw[100].status, 0);
}

TEST(test_pending_requests_reach_new_controller_after_failover)
{
    struct fixture *f = *state;
    struct operation a = {0};
    struct operation b = {0};
    f->world.hold_commits = true;
    cluster_create_topic(cluster_of(f, 2), &a.op, "local", 1, 3, NULL, 0, on_done);
    cluster_create_topic(cluster_of(f, 3), &b.op, "remote", 1, 3, NULL, 0, on_done);
    fake_world_run(&f->world, 100);
    fake_world_set_up(&f->world, 2, false);
    fake_world_run(&f->world, 300);
    assert_false(b.is_done);
    f->world.hold_commits = false;
    fake_world_elect(&f->world, METADATA_GROUP_ID, 3);
    RUN_UNTIL(f, b.is_done);
    assert_int_equal(b.op.status, 0);
    /* After it reconnects, the old controller forwards its request to the new one. */
    fake_world_set_up(&f->world, 2, true);
    RUN_UNTIL(f, a.is_done);
    assert_int_equal(a.op.status, 0);
    RUN_UNTIL(f, everywhere(f, "local") && everywhere(f, "remote"));
}

TEST(test_operation_fails_at_deadline_when_there_is_no_controller)
{
    struct fixture *f = *state;
    fake_world_elect(&f->world, METADATA_GROUP_ID, 0);
    struct operation o = {0};
    uint64_t begin = f->world.env.now_ns;
    o.op.timeout_ms = 700;
    cluster_create_topic(cluster_of(f, 1), &o.op, "t", 1, 1, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, ERR_LEADER_NOT_AVAILABLE);
    assert_in_range(f->world.env.now_ns - begin, 699000000, 701000000);
}

TEST(test_topic_creation_times_out_but_keeps_topic_if_no_leaders_are_elected)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < NODES; i++) {
        f->nodes[i].hold_starts = true;
    }
    struct operation o = {0};
    o.op.timeout_ms = 500;
    cluster_create_topic(cluster_of(f, 1), &o.op, "slow", 2, 3, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, ERR_TIMED_OUT);
    assert_non_null(strstr(o.error.message, "2 of its 2 partitions have no leader yet"));
    assert_non_null(topic_on(f, 1, "slow"));
    for (unsigned i = 0; i < NODES; i++) {
        for (unsigned k = 0; k < f->nodes[i].held_count; k++) {
            cluster_replica_started(f->nodes[i].cluster, f->nodes[i].held[k], 0);
        }
    }
}

TEST(test_delete_topic_stops_and_erases_replicas)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "gone", 3, 3), 0);
    uint64_t first = topic_on(f, 1, "gone")->partitions[0].raft_group_id;
    struct operation o = {0};
    cluster_delete_topic(cluster_of(f, 1), &o.op, "gone", on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    for (unsigned i = 0; i < NODES; i++) {
        RUN_UNTIL(f, f->nodes[i].running_count == OFFSETS_PARTITIONS);
        assert_int_equal(f->nodes[i].erased_count, 3);
        assert_true(was_erased(&f->nodes[i], first));
    }
}

TEST(test_alter_topic_reconfigures_replicas_and_adds_partitions)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 3, "t", 2, 3), 0);
    const struct topic_config_entry set = {.name = "retention.ms", .value = "1234"};
    struct operation o = {0};
    cluster_alter_topic(cluster_of(f, 3), &o.op, "t", 5, &set, 1, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    assert_int_equal(o.op.partitions, 5);
    const struct topic_meta *topic = topic_on(f, 3, "t");
    assert_int_equal(topic->partition_count, 5);
    for (uint32_t i = 0; i < 5; i++) {
        assert_int_equal(find_running(&f->nodes[2], topic->partitions[i].raft_group_id)->retention_ms, 1234);
    }
    const struct topic_config_entry reset = {.name = "retention.ms", .value = NULL};
    o = (struct operation){0};
    cluster_alter_topic(cluster_of(f, 1), &o.op, "t", 0, &reset, 1, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    assert_int_equal(topic_on(f, 1, "t")->settings.count, 0);
    o = (struct operation){0};
    cluster_alter_topic(cluster_of(f, 1), &o.op, "t", 4, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, ERR_INVALID_PARTITIONS);
}

TEST(test_producer_ids_are_unique_across_nodes)
{
    struct fixture *f = *state;
    enum { COUNT = 1500 };
    static bool seen[NODES * (COUNT + 1000)];
    memset(seen, 0, sizeof seen);
    struct operation *operations = memory_zalloc(NODES * COUNT * sizeof *operations);
    for (unsigned i = 0; i < NODES * COUNT; i++) {
        cluster_new_producer_id(cluster_of(f, 1 + i % NODES), &operations[i].op, on_done);
        assert_false(operations[i].is_done);
    }
    for (unsigned i = 0; i < NODES * COUNT; i++) {
        RUN_UNTIL(f, operations[i].is_done);
        assert_int_equal(operations[i].op.status, 0);
        int64_t id = operations[i].op.producer_id;
        assert_in_range(id, 0, sizeof seen - 1);
        assert_false(seen[id]);
        seen[id] = true;
    }
    free(operations);
}

TEST(test_close_fails_pending_operations)
{
    struct fixture *f = *state;
    struct operation a = {0};
    struct operation b = {0};
    struct operation c = {0};
    f->world.hold_commits = true;
    cluster_create_topic(cluster_of(f, 2), &a.op, "local", 1, 3, NULL, 0, on_done);
    cluster_create_topic(cluster_of(f, 3), &b.op, "remote", 1, 3, NULL, 0, on_done);
    cluster_new_producer_id(cluster_of(f, 2), &c.op, on_done);
    fake_world_run(&f->world, 50);
    close_node(f, 2);
    assert_true(a.is_done && c.is_done);
    assert_int_equal(a.op.status, ERR_SHUTTING_DOWN);
    assert_int_equal(c.op.status, ERR_SHUTTING_DOWN);
    assert_false(b.is_done);
    close_node(f, 3);
    assert_int_equal(b.op.status, ERR_SHUTTING_DOWN);
}

static void begin_another(struct cluster_op *op)
{
    op->timeout_ms = 1000;
    cluster_create_topic(op->data, op, "another", 1, 3, NULL, 0, on_done);
}

/* A client request with many topics starts the next creation from the callback of the previous one. */
TEST(test_close_fails_operations_started_by_callbacks)
{
    struct fixture *f = *state;
    struct operation o = {.op.data = cluster_of(f, 3)};
    f->world.held_node = 3;
    cluster_create_topic(cluster_of(f, 3), &o.op, "t", 1, 3, NULL, 0, begin_another);
    RUN_UNTIL(f, topic_on(f, 1, "t") != NULL);
    fake_world_run(&f->world, 50);
    close_node(f, 3);
    assert_true(o.is_done);
    assert_int_equal(o.op.status, ERR_SHUTTING_DOWN);
    fake_world_run(&f->world, 2000); /* A leftover timer of the operation would fire here. */
}

TEST_WITH(test_start_fails_with_reason_when_peer_list_is_invalid, NULL, NULL)
{
    static const struct cluster_peer others[] = {{2, "b", 1}, {3, "c", 1}};
    static const struct cluster_peer twice[] = {{1, "a", 1}, {1, "b", 1}};
    static const struct cluster_peer many[] = {{1, "a", 1}, {2, "b", 1}, {3, "c", 1}, {4, "d", 1},
                                               {5, "e", 1}, {6, "f", 1}, {7, "g", 1}, {8, "h", 1}};
    static const struct {
        const struct cluster_peer *peers;
        unsigned count;
        const char *expected_text;
    } lists[] = {{others, 2, "not in its own list"}, {twice, 2, "node 1 twice"}, {many, 8, "at most 7"}};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        struct fixture *f = memory_zalloc(sizeof *f);
        fake_world_init(&f->world, 1);
        start_node_with(f, 1, lists[i].peers, lists[i].count);
        RUN_UNTIL(f, f->nodes[0].is_started);
        assert_int_equal(f->nodes[0].start_error.code, ERR_INVALID_ARGUMENT);
        assert_non_null(strstr(f->nodes[0].start_error.message, lists[i].expected_text));
        close_node(f, 1);
        fake_world_close(&f->world);
        free(f);
    }
}
