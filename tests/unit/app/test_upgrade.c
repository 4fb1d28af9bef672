/* Tests feature levels on three simulated nodes: the upgrade, the exclusion of older binaries, unknown
 * metadata commands and the trimming of the metadata log. The program is the next version (tests/next), whose
 * nodes can also run as the current one. */
#include "node/app/node_internal.h"
#include "node/base/features.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/upgrade/upgrade.h"
#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "proto/util/units.h"
#include "tests/next/next.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, OLD = 2 /* Index of the node with the older binary. */, WAIT_MAX_MS = 30000 };
enum { CURRENT = FEATURE_LEVEL_MAX, NEXT = FEATURE_LEVEL_MAX + 1 };

#undef AWAIT
#define AWAIT(cluster, condition)                                                                            \
    for (unsigned waited_ms_ = 0; !(condition); waited_ms_++) {                                              \
        assert_true(waited_ms_ < WAIT_MAX_MS);                                                               \
        sim_run_for((cluster)->sim, NS_PER_MS);                                                              \
    }

static struct cluster *cluster_of(const struct local_nodes *cluster, unsigned index)
{
    return cluster->nodes[index]->cluster;
}

static const struct metadata *metadata_of(const struct local_nodes *cluster, unsigned index)
{
    return cluster_metadata(cluster_of(cluster, index));
}

static const struct log *metadata_log_of(const struct local_nodes *cluster, unsigned index)
{
    return raft_group_log(cluster_of(cluster, index)->metadata_log.group);
}

/* Returns true if all nodes are ready and connected, and have the same version of the metadata. */
static bool is_settled(const struct local_nodes *cluster)
{
    char reason[256];
    for (unsigned i = 0; i < NODES; i++) {
        if (!cluster_ready(cluster_of(cluster, i), reason, sizeof reason) ||
            metadata_version(metadata_of(cluster, i)) != metadata_version(metadata_of(cluster, 0)))
            return false;
        for (uint32_t id = 1; id <= NODES; id++)
            if (!cluster_node_alive(cluster_of(cluster, i), id))
                return false;
    }
    return true;
}

static void restart_with_max_level(struct local_nodes *cluster, unsigned index, uint32_t max_level)
{
    local_nodes_stop_node(cluster, index, true);
    local_nodes_env(cluster, index)->max_feature_level = max_level;
    local_nodes_start_node(cluster, index);
    AWAIT(cluster, is_settled(cluster));
}

static void replace_disk(struct local_nodes *cluster, unsigned index)
{
    strcat(cluster->configs[index].data_dir, "-new");
}

static struct error last_failure;

static void on_done(struct cluster_op *op)
{
    if (op->status != 0)
        error_copy(&last_failure, op->error);
    *(bool *)op->data = true;
}

static struct cluster_op upgrade(struct local_nodes *cluster, bool only_check)
{
    bool done = false;
    struct cluster_op op = {.data = &done, .only_check = only_check};
    op.timeout_ms = 5000;
    cluster_upgrade(cluster_of(cluster, 0), &op, on_done);
    AWAIT(cluster, done);
    return op;
}

static void append_commands(struct local_nodes *cluster, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        bool done = false;
        struct cluster_op op = {.data = &done};
        cluster_drain_node(cluster_of(cluster, 0), &op, 1, false, on_done);
        AWAIT(cluster, done);
        assert_int_equal(op.status, 0);
    }
}

static void assert_levels(const struct local_nodes *cluster, uint32_t level)
{
    for (unsigned i = 0; i < NODES; i++) {
        assert_int_equal(metadata_feature_level(metadata_of(cluster, i)), level);
        assert_int_equal(data_dir_feature_level(cluster->nodes[i]->data_dir), level);
    }
}

static bool reports_incomplete_upgrade(const struct local_nodes *cluster, unsigned index)
{
    struct problem_list list;
    cluster_problems(cluster_of(cluster, index), &list);
    for (unsigned i = 0; i < list.count; i++)
        if (strcmp(list.items[i].code, "upgrade_incomplete") == 0)
            return true;
    return false;
}

/* Starts empty nodes, of which the first `next_count` run the next version. */
static struct local_nodes *start_founders(unsigned next_count)
{
    static struct local_nodes cluster;
    local_nodes_start_simulated(&cluster, unit_seed(), NODES);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_stop_node(&cluster, i, false);
    for (unsigned i = 0; i < NODES; i++) {
        replace_disk(&cluster, i);
        local_nodes_env(&cluster, i)->max_feature_level = i < next_count ? NEXT : CURRENT;
        local_nodes_start_node(&cluster, i);
    }
    return &cluster;
}

static struct local_nodes *found_cluster(unsigned next_count)
{
    struct local_nodes *cluster = start_founders(next_count);
    AWAIT(cluster, is_settled(cluster));
    return cluster;
}

static int set_up_new(void **state)
{
    *state = found_cluster(0);
    return 0;
}

static int set_up_mixed(void **state)
{
    *state = found_cluster(OLD);
    return 0;
}

TEST_FIXTURE(set_up_mixed, local_nodes_tear_down);

/* ---- a new cluster ---- */

TEST_WITH(test_new_cluster_has_queues_although_one_node_stops_at_the_first_election, NULL,
          local_nodes_tear_down)
{
    static struct local_nodes cluster;
    static struct test_publisher publisher;
    static struct visitor visitor;
    local_nodes_start_simulated(*state = &cluster, unit_seed(), NODES);
    assert_levels(&cluster, FEATURE_LEVEL_MIN);
    while (cluster_controller(cluster_of(&cluster, 0)) == 0)
        sim_run_for(cluster.sim, NS_PER_MS / 100);
    assert_int_equal(metadata_version(metadata_of(&cluster, 0)), 0);
    local_nodes_stop_node(&cluster, 2, false);
    visitor_init(&visitor, &cluster, 0, NULL);
    visitor_declare(&visitor, "jobs", "");
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    test_publish(&publisher, "jobs", 3);
    test_publisher_confirm(&publisher);
    publisher_destroy(publisher.publisher);
}

TEST_WITH(test_new_cluster_is_ready_at_the_level_that_all_founders_support, NULL, local_nodes_tear_down)
{
    assert_levels(*state = found_cluster(NODES), NEXT);
}

static unsigned founders_cores;

static void set_cores(struct node_config *config)
{
    config->cores = founders_cores;
}

TEST_WITH(test_new_cluster_has_the_highest_level_with_any_number_of_nodes_and_cores, NULL, NULL)
{
    static struct local_nodes cluster;
    for (unsigned count = 1; count <= NODES; count++) {
        for (founders_cores = 1; founders_cores <= 2; founders_cores++) {
            local_nodes_open_simulated(&cluster, unit_seed(), count, set_cores);
            assert_int_equal(metadata_feature_level(metadata_of(&cluster, 0)), NEXT);
            local_nodes_close(&cluster);
        }
    }
}

/* Returns a cluster that has become ready without its last founder. That one has the older version, and has
 * died at the first election, before it could register. */
static struct local_nodes *found_without_last_node(unsigned next_count)
{
    struct local_nodes *cluster = start_founders(next_count);
    char reason[256];
    while (cluster_controller(cluster_of(cluster, 0)) == 0)
        sim_run_for(cluster->sim, NS_PER_MS / 100);
    local_nodes_kill_node(cluster, OLD);
    AWAIT(cluster, cluster_ready(cluster_of(cluster, 0), reason, sizeof reason));
    return cluster;
}

TEST_WITH(test_new_cluster_rises_without_a_late_founder_and_rejects_its_older_version, NULL,
          local_nodes_tear_down)
{
    struct local_nodes *cluster = *state = found_without_last_node(OLD);
    char reason[256];
    assert_int_equal(metadata_feature_level(metadata_of(cluster, 0)), NEXT);
    sim_host_restart(cluster->hosts[OLD])->max_feature_level = CURRENT;
    local_nodes_start_node(cluster, OLD);
    sim_run_for(cluster->sim, 3 * NS_PER_S);
    assert_false(cluster_ready(cluster_of(cluster, OLD), reason, sizeof reason));
    assert_non_null(strstr(reason, "needs feature level"));
    restart_with_max_level(cluster, OLD, NEXT);
    assert_levels(cluster, NEXT);
}

TEST_WITH(test_new_cluster_keeps_the_level_of_an_older_founder_while_another_is_late, NULL,
          local_nodes_tear_down)
{
    struct local_nodes *cluster = *state = found_without_last_node(1);
    assert_int_equal(metadata_feature_level(metadata_of(cluster, 0)), CURRENT);
}

TEST_WITH(test_cluster_of_the_first_level_keeps_its_topics_in_an_upgrade, NULL, local_nodes_tear_down)
{
    static struct local_nodes cluster;
    struct client c;
    uint8_t id[16];
    founders_cores = 2;
    local_nodes_open_at_level(*state = &cluster, unit_seed(), NODES, FEATURE_LEVEL_MIN, set_cores);
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "orders", 1, NODES, id);
    client_close(&c);
    assert_levels(&cluster, FEATURE_LEVEL_MIN);
    local_nodes_upgrade(&cluster);
    assert_levels(&cluster, CURRENT);
    assert_non_null(metadata_topic(metadata_of(&cluster, 0), "orders"));
}

/* ---- the upgrade ---- */

TEST(test_mixed_version_cluster_keeps_its_level_and_registers_each_node_once)
{
    struct local_nodes *cluster = *state;
    sim_run_for(cluster->sim, NS_PER_S);
    uint64_t version = metadata_version(metadata_of(cluster, 0));
    sim_run_for(cluster->sim, 10 * NS_PER_S);
    assert_int_equal(metadata_version(metadata_of(cluster, 0)), version);
    assert_levels(cluster, CURRENT);
}

TEST(test_upgrade_changes_nothing_and_names_nodes_that_are_old_or_stopped)
{
    struct local_nodes *cluster = *state;
    local_nodes_stop_node(cluster, 1, true);
    AWAIT(cluster, !cluster_node_alive(cluster_of(cluster, 0), 2));
    struct cluster_op op = upgrade(cluster, false);
    assert_int_equal(op.status, ERR_UPGRADE_BLOCKED);
    assert_non_null(strstr(last_failure.message, ": node 2 is down, node 3 is too old"));
    local_nodes_start_node(cluster, 1);
    AWAIT(cluster, is_settled(cluster));
    assert_levels(cluster, CURRENT);
}

TEST(test_dry_run_reports_level_and_still_allows_rollback)
{
    struct local_nodes *cluster = *state;
    restart_with_max_level(cluster, OLD, NEXT);
    sim_run_for(cluster->sim, 10 * NS_PER_S); /* The level must not rise automatically. */
    struct cluster_op op = upgrade(cluster, true);
    assert_int_equal(op.status, 0);
    assert_int_equal(op.previous_feature_level, CURRENT);
    assert_int_equal(op.feature_level, NEXT);
    restart_with_max_level(cluster, OLD, CURRENT);
    assert_levels(cluster, CURRENT);
}

TEST(test_upgrade_makes_every_data_directory_reject_old_binary)
{
    struct local_nodes *cluster = *state;
    struct error error;
    restart_with_max_level(cluster, OLD, NEXT);
    assert_int_equal(upgrade(cluster, false).status, 0);
    assert_int_equal(metadata_feature_level(metadata_of(cluster, 0)), NEXT);
    for (unsigned i = 0; i < NODES; i++) {
        /* Make the data directory's entry in its parent survive the crash. */
        assert_int_equal(env_dir_sync(local_nodes_env(cluster, i), "/"), 0);
        sim_host_crash(cluster->hosts[i]);
        cluster->nodes[i] = NULL;
    }
    for (unsigned i = 0; i < NODES; i++) {
        struct env *env = sim_host_restart(cluster->hosts[i]);
        env->max_feature_level = CURRENT;
        assert_int_equal(node_start(env, &cluster->configs[i], &cluster->nodes[i], &error),
                         ERR_UNSUPPORTED_VERSION);
    }
}

TEST(test_upgrade_right_after_node_freezes_changes_nothing)
{
    struct local_nodes *cluster = *state;
    restart_with_max_level(cluster, OLD, NEXT);
    sim_host_freeze(cluster->hosts[OLD]);
    struct cluster_op op = upgrade(cluster, false);
    sim_host_thaw(cluster->hosts[OLD]);
    assert_int_equal(op.status, ERR_UPGRADE_BLOCKED);
    assert_non_null(strstr(last_failure.message, ": node 3 is down; this attempt changed nothing"));
    AWAIT(cluster, is_settled(cluster));
    assert_levels(cluster, CURRENT);
    assert_false(reports_incomplete_upgrade(cluster, 0));
}

TEST(test_upgrade_interrupted_while_preparing_reports_end_of_rollback)
{
    struct local_nodes *cluster = *state;
    bool done = false;
    struct cluster_op op = {.data = &done};
    restart_with_max_level(cluster, OLD, NEXT);
    op.timeout_ms = 5000;
    cluster_upgrade(cluster_of(cluster, 0), &op, on_done);
    while (!done && prepared_of(cluster_of(cluster, 0))->wanted < NEXT)
        sim_run_for(cluster->sim, NS_PER_MS / 10);
    sim_host_freeze(cluster->hosts[OLD]);
    AWAIT(cluster, done);
    assert_int_equal(op.status, ERR_TIMED_OUT);
    assert_non_null(strstr(last_failure.message, "rollback is no longer possible"));
    assert_non_null(strstr(last_failure.message, "node 3: "));
    assert_null(strstr(last_failure.message, "node 2"));
    assert_int_equal(metadata_feature_level(metadata_of(cluster, 0)), CURRENT);
    assert_true(reports_incomplete_upgrade(cluster, 1));

    op = upgrade(cluster, false);
    assert_int_equal(op.status, ERR_UPGRADE_BLOCKED);
    assert_non_null(strstr(last_failure.message, "rollback is no longer possible"));

    sim_host_thaw(cluster->hosts[OLD]);
    AWAIT(cluster, is_settled(cluster));
    assert_int_equal(upgrade(cluster, false).status, 0);
    AWAIT(cluster, is_settled(cluster));
    assert_levels(cluster, NEXT);
    assert_false(reports_incomplete_upgrade(cluster, 1));
}

TEST(test_upgrade_interrupted_while_raising_level_reports_end_of_rollback)
{
    struct local_nodes *cluster = *state;
    bool done = false;
    struct cluster_op op = {.data = &done};
    restart_with_max_level(cluster, OLD, NEXT);
    op.timeout_ms = 5000;
    cluster_upgrade(cluster_of(cluster, 0), &op, on_done);
    while (!list_empty(&upgrades_of(cluster_of(cluster, 0))->running))
        sim_run_for(cluster->sim, NS_PER_MS / 100);
    sim_host_freeze(cluster->hosts[1]);
    sim_host_freeze(cluster->hosts[2]);
    AWAIT(cluster, done);
    sim_host_thaw(cluster->hosts[1]);
    sim_host_thaw(cluster->hosts[2]);
    assert_int_equal(op.status, ERR_TIMED_OUT);
    assert_non_null(strstr(last_failure.message, "rollback is no longer possible"));
}

TEST(test_old_binary_on_empty_disk_is_rejected_as_peer)
{
    struct local_nodes *cluster = *state;
    restart_with_max_level(cluster, OLD, NEXT);
    assert_int_equal(upgrade(cluster, false).status, 0);
    local_nodes_stop_node(cluster, OLD, true);
    replace_disk(cluster, OLD);
    local_nodes_env(cluster, OLD)->max_feature_level = CURRENT;
    local_nodes_start_node(cluster, OLD);
    sim_run_for(cluster->sim, 10 * NS_PER_S);
    assert_false(cluster_node_alive(cluster_of(cluster, 0), OLD + 1));
    assert_int_equal(metadata_version(metadata_of(cluster, OLD)), 0);
    for (unsigned i = 0; i < 100; i++) { /* Both sides know the cause throughout their attempts to connect. */
        char reason[256];
        assert_false(cluster_ready(cluster_of(cluster, OLD), reason, sizeof reason));
        assert_non_null(strstr(reason, "needs feature level"));
        assert_non_null(strstr(reason, "but node 3 supports only level"));
        assert_int_equal(cluster_node_max_feature_level(cluster_of(cluster, 0), OLD + 1), CURRENT);
        sim_run_for(cluster->sim, 50 * NS_PER_MS);
    }
    restart_with_max_level(cluster, OLD, NEXT);
    AWAIT(cluster, data_dir_feature_level(cluster->nodes[OLD]->data_dir) == NEXT);
}

/* ---- what the next level adds ---- */

enum { NEXT_NUMBER = 200 /* That of the unused rows in tests/next/changes.cmake. */ };

static void on_proposal_done(struct proposal *p, int status)
{
    (void)p, (void)status;
}

TEST(test_additions_are_used_only_after_the_upgrade_and_survive_in_a_snapshot)
{
    struct local_nodes *cluster = *state;
    struct bytes snapshot = {0};
    restart_with_max_level(cluster, OLD, NEXT);
    sim_run_for(cluster->sim, 3 * NS_PER_S);
    assert_int_equal(next_usage_of(cluster->nodes[0]).marks, 0);
    assert_int_equal(next_usage_of(cluster->nodes[0]).greetings_received, 0);
    assert_int_equal(upgrade(cluster, false).status, 0);
    AWAIT(cluster, next_usage_of(cluster->nodes[0]).marks == NODES);
    AWAIT(cluster, next_usage_of(cluster->nodes[0]).greetings_received > 0);

    struct metadata *copy = metadata_create();
    metadata_snapshot(metadata_of(cluster, 0), &snapshot);
    assert_int_equal(metadata_restore(copy, snapshot.data, snapshot.size), 0);
    assert_int_equal(feature_check_message(&metadata_cluster(copy)->base, CURRENT, NULL), ERR_UNSUPPORTED);
    metadata_destroy(copy);
    bytes_close(&snapshot);
}

TEST(test_entries_and_requests_of_the_next_level_are_rejected)
{
    struct local_nodes *cluster = *state;
    struct cluster *c = cluster_of(cluster, cluster_controller(cluster_of(cluster, 0)) - 1);
    static struct metadata_log_proposal p;
    static struct rpc_request request;
    struct raft_group *g = c->metadata_log.group;
    Flotilla__SetNodeState body = FLOTILLA__SET_NODE_STATE__INIT;
    const Flotilla__MetadataEntry *entry =
        METADATA_ENTRY(METADATA_COMMAND(SET_NODE_STATE, .set_node_state = &body));
    body.state = NODE_LEAVING;
    assert_int_equal(feature_check_message(&entry->base, CURRENT, NULL), 0);
    body.state = NEXT_NUMBER;
    assert_int_equal(metadata_log_propose(&c->metadata_log, &p, entry, NULL), ERR_UNSUPPORTED);
    assert_int_equal(
        raft_group_propose_command(g, &p.proposal, (enum batch_control_type)NEXT_NUMBER, 0, on_proposal_done),
        ERR_UNSUPPORTED);
    assert_int_equal(raft_group_propose_state(g, &p.proposal, &(uint8_t){NEXT_NUMBER}, 1, on_proposal_done),
                     ERR_UNSUPPORTED);
    assert_int_equal(rpc_request_send(c->options.rpc, &request, c->self.id % NODES + 1,
                                      (enum rpc_request_type)NEXT_NUMBER, &(struct rpc_body){0}, 1000, NULL),
                     ERR_UNSUPPORTED);
}

TEST(test_setting_of_the_next_level_asks_for_the_upgrade_and_spares_its_batch)
{
    struct local_nodes *cluster = *state;
    bool done[2] = {false, false};
    struct cluster_op ops[2] = {{.data = &done[0]}, {.data = &done[1]}};
    Flotilla__QueueSettingRecord setting = FLOTILLA__QUEUE_SETTING_RECORD__INIT, *settings[] = {&setting};
    Flotilla__AlterQueue body = FLOTILLA__ALTER_QUEUE__INIT;
    body.settings = settings;
    body.n_settings = 1;
    for (unsigned i = 0; i < 2; i++) {
        setting.name = i == 0 ? "next-setting" : "max-length";
        cluster_submit(cluster_of(cluster, 0), &ops[i], METADATA_COMMAND(ALTER_QUEUE, .alter_queue = &body),
                       on_done);
    }
    AWAIT(cluster, done[0] && done[1]);
    assert_int_equal(ops[0].status, ERR_UNSUPPORTED);
    assert_non_null(strstr(last_failure.message, "next-setting needs feature level"));
    assert_int_equal(ops[1].status, ERR_UNKNOWN_QUEUE);
}

/* ---- unknown commands ---- */

/* Proposes, in one loop iteration, an unknown command and then enough valid commands to trigger a
 * snapshot. */
static void propose_unknown_command(struct local_nodes *cluster)
{
    enum { COMMANDS = 60 };
    static const uint8_t unknown[] = {0xfa, 0x07, 0x00}; /* Field 127 with an empty message. */
    Flotilla__AllocateProducerIds ids = FLOTILLA__ALLOCATE_PRODUCER_IDS__INIT;
    uint8_t valid[16];
    ids.count = 1;
    size_t valid_size = flotilla__metadata_entry__pack(
        METADATA_ENTRY(METADATA_COMMAND(ALLOCATE_PRODUCER_IDS, .allocate_producer_ids = &ids)), valid);
    static struct proposal proposals[COMMANDS];
    struct metadata_log *g =
        &cluster_of(cluster, cluster_controller(cluster_of(cluster, 0)) - 1)->metadata_log;
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    for (unsigned i = 0; i < COMMANDS; i++) {
        struct batch_builder builder;
        struct bytes batch;
        bytes_init(&batch);
        batch_builder_init(&builder);
        batch_builder_add(&builder, 0, NULL, 0, i == 0 ? unknown : valid,
                          i == 0 ? sizeof unknown : valid_size, NULL, 0);
        assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
        struct slice slice = slice_copy(batch.data, batch.size);
        assert_int_equal(raft_group_propose(g->group, &proposals[i], &slice, on_proposal_done), 0);
        slice_unref(&slice);
        batch_builder_close(&builder);
        bytes_close(&batch);
    }
}

/* Makes snapshots of the metadata frequent and its log short. */
static void use_small_limits(struct local_nodes *cluster)
{
    for (unsigned i = 0; i < NODES; i++) {
        local_nodes_env(cluster, i)->small_thresholds = 1u << THRESHOLD_METADATA_LOG;
        restart_with_max_level(cluster, i, CURRENT);
    }
    sim_run_for(cluster->sim, 10 * NS_PER_S); /* Wait until leadership is stable. */
}

static void await_stopped_replica(struct local_nodes *cluster, unsigned index, uint64_t version)
{
    const struct metadata_log *g = &cluster_of(cluster, index)->metadata_log;
    const char *reason;
    AWAIT(cluster, g->has_failed);
    assert_int_equal(raft_group_failure(g->group, &reason), ERR_UNSUPPORTED_VERSION);
    assert_non_null(strstr(reason, "is an unknown command"));
    assert_int_equal(metadata_version(g->metadata), version);
}

TEST_WITH(test_unknown_command_stops_metadata_replica_even_after_restart, set_up_new, local_nodes_tear_down)
{
    struct local_nodes *cluster = *state;
    use_small_limits(cluster);
    unsigned leader = cluster_controller(cluster_of(cluster, 0)) - 1;
    uint64_t version = metadata_version(metadata_of(cluster, leader));
    propose_unknown_command(cluster);
    await_stopped_replica(cluster, leader, version);
    sim_run_for(cluster->sim, 5 * NS_PER_S);
    /* No snapshot may include the unknown command, so the next leader must stop at it again. */
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_stop_node(cluster, i, false);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_start_node(cluster, i);
    sim_run_for(cluster->sim, 5 * NS_PER_S);
    unsigned stopped = 0;
    for (unsigned i = 0; i < NODES; i++) {
        assert_true(metadata_version(metadata_of(cluster, i)) <= version);
        stopped += cluster_of(cluster, i)->metadata_log.has_failed;
    }
    assert_true(stopped >= 2);
}

static void on_reply(void *data, int status, const Flotilla__ControllerResponse *reply, bool uncertain)
{
    (void)uncertain;
    *(int *)data = status != 0 ? status : reply->error;
}

TEST_WITH(test_controller_rejects_request_with_unknown_field, set_up_new, local_nodes_tear_down)
{
    struct local_nodes *cluster = *state;
    Flotilla__PauseBalancer body = FLOTILLA__PAUSE_BALANCER__INIT;
    ProtobufCMessageUnknownField later = {999, PROTOBUF_C_WIRE_TYPE_VARINT, 1, (uint8_t[]){1}};
    int status = 1;
    body.base.n_unknown_fields = 1;
    body.base.unknown_fields = &later;
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(PAUSE_BALANCER, .pause_balancer = &body));
    request_send(cluster_of(cluster, 0), &request, 5000, on_reply, &status);
    AWAIT(cluster, status != 1);
    assert_int_equal(status, ERR_UNSUPPORTED);
    AWAIT(cluster, is_settled(cluster));
}

/* ---- trimming ---- */

static void recover_from_trimmed_log(struct local_nodes *cluster, bool has_new_disk)
{
    use_small_limits(cluster);
    uint64_t last_index = log_last_index(metadata_log_of(cluster, 2));
    local_nodes_stop_node(cluster, 2, true);
    append_commands(cluster, 200);
    for (unsigned i = 0; i < 2; i++)
        AWAIT(cluster, log_first_index(metadata_log_of(cluster, i)) > last_index + 1);
    if (has_new_disk)
        replace_disk(cluster, 2);
    local_nodes_start_node(cluster, 2);
    AWAIT(cluster, is_settled(cluster));
    /* The recovered node is needed for a majority. */
    local_nodes_stop_node(cluster, 1, false);
    append_commands(cluster, 1);
}

TEST_WITH(test_node_behind_trimmed_log_recovers_from_snapshot, set_up_new, local_nodes_tear_down)
{
    recover_from_trimmed_log(*state, false);
}

TEST_WITH(test_wiped_node_recovers_from_snapshot_of_trimmed_log, set_up_new, local_nodes_tear_down)
{
    recover_from_trimmed_log(*state, true);
}
