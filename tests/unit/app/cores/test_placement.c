/* Tests moves, recoveries and restores on simulated hosts that have several cores (decision 16). */
#include "node/app/node_internal.h"
#include "node/archive/restore/restore.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/moves/reassign.h"
#include "node/cluster/recovery/recovery.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "proto/util/units.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { RECORDS = 20, PATIENCE_MS = 120000, BACKUP_INTERVAL_MS = 500 };

static struct local_nodes nodes, second;
static uint8_t topic_id[16];
static unsigned wanted_cores, max_replicas;

static void adjust(struct node_config *config)
{
    config->cores = wanted_cores;
    config->max_replicas = max_replicas != 0 ? max_replicas : config->max_replicas;
    config->log_level = getenv("LOCAL_NODES_LOG") != NULL ? LOG_INFO : LOG_ERROR + 1;
}

static void open_cluster(struct local_nodes *c, unsigned hosts, unsigned cores)
{
    wanted_cores = cores;
    local_nodes_open_simulated(c, unit_seed() + (c == &second), hosts, adjust);
}

static int tear_down(void **)
{
    local_nodes_close(&nodes);
    max_replicas = 0;
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

static void await(struct local_nodes *c, bool (*condition)(void *c))
{
    assert_true(sim_run_until(c->sim, PATIENCE_MS * NS_PER_MS, condition, c));
}

static int call(struct local_nodes *c, const char *operation, const char *arguments)
{
    struct client client;
    local_nodes_connect(c, 0, &client);
    int error = client_run(&client, NULL, operation, "%s", arguments);
    client_close(&client);
    return error;
}

/* ---- the topic "t" ---- */

static const struct metadata *metadata(const struct local_nodes *c)
{
    return cluster_metadata(c->nodes[0]->cluster);
}

static const struct topic_meta *topic(const struct local_nodes *c)
{
    return metadata_topic(metadata(c), "t");
}

static void assert_target(const char *expected)
{
    char text[NODE_SET_TEXT_SIZE];
    struct node_set target = partition_target(&topic(&nodes)->partitions[0]);
    assert_string_equal(node_set_format(&target, text), expected);
}

static struct raft_group *replica(const struct local_nodes *c, uint32_t node_id, uint32_t index)
{
    const struct node *n = core_of_node(node_id) == 0
                               ? c->nodes[node_id - 1]
                               : c->cores[host_of_node(node_id) - 1][core_of_node(node_id)];
    const struct cluster_options *o = n != NULL && n->cluster != NULL ? &n->cluster->options : NULL;
    return o != NULL ? o->replicas->group(o->replicas_data, topic(c)->partitions[index].raft_group_id) : NULL;
}

/* Returns true if nothing moves, and the preferred leaders lead. */
static bool is_settled(void *data)
{
    const struct local_nodes *c = data;
    for (uint32_t i = 0; topic(c) != NULL && i < topic(c)->partition_count; i++) {
        const struct partition_meta *p = &topic(c)->partitions[i];
        const struct raft_group *g = replica(c, p->replicas[0], i);
        if (partition_is_moving(metadata(c), p) || g == NULL || !raft_group_is_ready_leader(g))
            return false;
    }
    return topic(c) != NULL;
}

static void connect_to_leader(struct local_nodes *c, uint32_t index, struct client *client)
{
    await(c, is_settled);
    uint32_t leader = topic(c)->partitions[index].replicas[0];
    local_nodes_connect_core(c, host_of_node(leader) - 1, core_of_node(leader), client);
}

static void fill(struct local_nodes *c, const char *arguments)
{
    assert_int_equal(call(c, "createTopic", arguments), 0);
    memcpy(topic_id, topic(c)->id, sizeof topic_id);
    for (uint32_t i = 0; i < topic(c)->partition_count; i++) {
        struct client client;
        connect_to_leader(c, i, &client);
        assert_int_equal(produce(&client, topic_id, i, "a", RECORDS, -1, NULL), 0);
        client_close(&client);
    }
}

static void expect_records(struct local_nodes *c)
{
    await(c, is_settled);
    for (uint32_t i = 0; i < topic(c)->partition_count; i++) {
        struct client client;
        connect_to_leader(c, i, &client);
        assert_int_equal(read_back(&client, topic_id, i, 0, "a"), RECORDS);
        client_close(&client);
    }
}

/* Returns true if the partitions are settled, and each wanted core has the same number of them. */
static bool is_even(void *data)
{
    const struct local_nodes *c = data;
    unsigned cores = c->configs[0].cores;
    if (!is_settled(data))
        return false;
    for (uint32_t host = 1; host <= c->count; host++) {
        for (uint32_t core = 0; core < cores; core++) {
            unsigned count = 0;
            for (uint32_t i = 0; i < topic(c)->partition_count; i++)
                count += partition_has_replica(&topic(c)->partitions[i], node_id_of(host, core));
            if (count != topic(c)->partition_count / cores)
                return false;
        }
    }
    return true;
}

static void await_balance(struct local_nodes *c)
{
    await(c, is_even);
    sim_run_for(c->sim, 10000 * NS_PER_MS); /* The preferred leaders may still change. */
    assert_true(is_even(c));
}

/* ---- moves ---- */

static int move(const char *replicas)
{
    char arguments[128];
    snprintf(arguments, sizeof arguments, "{'topic': 't', 'partition': 0, 'replicas': [%s]}", replicas);
    return call(&nodes, "movePartition", arguments);
}

static void on_done(struct cluster_op *op)
{
    *(bool *)op->data = true;
}

static bool is_true(void *flag)
{
    return *(bool *)flag;
}

/* Sets a target that names cores, as Kafka's tools do. */
static int move_to_nodes(const uint32_t *ids, unsigned count)
{
    bool is_done = false;
    struct cluster_op op = {.data = &is_done};
    struct partition_change change = {.target = {ids, count, .names_cores = true}};
    memcpy(change.topic_id, topic_id, sizeof topic_id);
    cluster_move_partitions(nodes.nodes[0]->cluster, &op, &(struct partition_changes){&change, 1, false},
                            on_done);
    assert_true(sim_run_until(nodes.sim, PATIENCE_MS * NS_PER_MS, is_true, &is_done));
    assert_int_equal(op.status, 0);
    return change.status;
}

static int move_to_cores(uint32_t first, uint32_t other)
{
    return move_to_nodes((const uint32_t[]){first, other}, 2);
}

/* Leaves one partition on core 0 of two hosts. */
static void open_pair(void)
{
    open_cluster(&nodes, 2, 2);
    assert_int_equal(call(&nodes, "pauseBalancer", "{}"), 0);
    fill(&nodes, "{'name': 't', 'assignment': [{'replicas': [1, 2]}]}");
    assert_target("1,2");
}

TEST(test_request_names_each_host_once_and_keeps_its_core)
{
    open_pair();
    assert_int_equal(call(&nodes, "createTopic", "{'name': 'u', 'replicas': 3}"), ERR_INVALID_REPLICATION);
    assert_int_equal(move_to_nodes((const uint32_t[]){1, 100001, 2}, 3), ERR_INVALID_ARGUMENT);
    assert_int_equal(move_to_cores(100001, 2), 0);
    expect_records(&nodes);
    assert_int_equal(move("2, 1"), 0);
    assert_target("2,100001");
}

TEST(test_every_list_of_cores_ends_on_different_hosts)
{
    static const uint32_t brokers[] = {1, 100001, 2, 100002, 3, 100003};
    open_cluster(&nodes, 3, 2);
    assert_int_equal(call(&nodes, "pauseBalancer", "{}"), 0);
    fill(&nodes, "{'name': 't', 'assignment': [{'replicas': [1, 2, 3]}]}");
    for (unsigned n = 0; n < 2 * 6 * 6; n++) { /* By symmetry, host 1 suffices as the first. */
        const uint32_t ids[] = {brokers[n / 36], brokers[n / 6 % 6], brokers[n % 6]};
        struct node_set requested;
        bool is_distinct = node_set_parse(&requested, ids, 3);
        assert_int_equal(move_to_nodes(ids, 3), is_distinct ? 0 : ERR_INVALID_ARGUMENT);
        if (!is_distinct)
            continue;
        const struct node_set target = partition_target(&topic(&nodes)->partitions[0]);
        assert_int_equal(node_set_host_count(&target), 3);
        assert_memory_equal(target.ids, ids,
                            node_set_host_count(&requested) == 3 ? sizeof(ids) : sizeof(ids[0]));
        await(&nodes, is_settled);
        assert_int_equal(move_to_nodes(ids, 3), 0);
        assert_true(is_settled(&nodes));
    }
    expect_records(&nodes);
}

TEST(test_limit_on_replicas_is_reported_for_the_host)
{
    struct client client;
    max_replicas = 40;
    open_cluster(&nodes, 1, 4);
    local_nodes_connect(&nodes, 0, &client);
    assert_int_equal(client_run(&client, NULL, "createTopic", "{'name': 'u', 'partitions': 41}"),
                     ERR_INVALID_PARTITIONS);
    assert_non_null(strstr(client.message, "node 1 holds"));
    assert_non_null(strstr(client.message, "of at most 40 replicas"));
    client_close(&client);
}

static bool both_cores_vote(uint32_t host_id, uint32_t seen_by)
{
    const struct raft_group *g = replica(&nodes, seen_by, 0);
    return g != NULL && raft_group_has_voter(g, host_id) && raft_group_has_voter(g, node_id_of(host_id, 1));
}

static bool has_voting_siblings(void *c)
{
    for (uint32_t id = 1; id <= ((const struct local_nodes *)c)->count; id++)
        if (both_cores_vote(1, id))
            return true;
    return false;
}

/* Freezes host 2 while both cores of host 1 vote. Returns true if a record is acknowledged. */
static bool commits_alone(enum sabotage sabotage)
{
    struct client client;
    open_pair();
    nodes.nodes[0]->env->sabotage = sabotage;
    connect_to_leader(&nodes, 0, &client);
    assert_int_equal(move_to_cores(100001, 2), 0);
    await(&nodes, has_voting_siblings);
    sim_host_freeze(nodes.hosts[1]);
    uint64_t commit_index = raft_group_commit_index(replica(&nodes, 1, 0));
    bool is_acknowledged = produce(&client, topic_id, 0, "b", 1, -1, NULL) == 0;
    assert_int_equal(raft_group_commit_index(replica(&nodes, 1, 0)) > commit_index, is_acknowledged);
    client_close(&client);
    sim_host_thaw(nodes.hosts[1]);
    await(&nodes, is_settled);
    assert_target("100001,2");
    local_nodes_close(&nodes);
    return is_acknowledged;
}

TEST_WITH(test_two_cores_of_a_host_do_not_commit_alone, NULL, NULL)
{
    assert_false(commits_alone(SABOTAGE_NONE));
    assert_true(commits_alone(SABOTAGE_HOST_VOTES_TWICE));
}

TEST(test_producer_continues_through_moves_between_cores)
{
    static const uint32_t targets[][2] = {{1, 100002}, {100001, 100002}, {100001, 2}};
    int64_t next = RECORDS, offset;
    open_pair();
    for (size_t i = 0; i < sizeof targets / sizeof targets[0]; i++) {
        struct client client;
        connect_to_leader(&nodes, 0, &client);
        assert_int_equal(move_to_cores(targets[i][0], targets[i][1]), 0);
        for (unsigned batches = 0; !is_settled(&nodes); batches++) {
            assert_in_range(batches, 0, 5000);
            int error = produce(&client, topic_id, 0, "b", 1, -1, &offset);
            if (error == ERR_NOT_LEADER)
                break;
            assert_int_equal(error, 0);
            assert_int_equal(offset, next++);
        }
        client_close(&client);
    }
    await(&nodes, is_settled);
}

/* Fails if the time in which a host has two votes includes a leadership transfer or a report. */
static bool is_settled_without_delay(void *host)
{
    uint32_t host_id = *(const uint32_t *)host;
    assert_int_not_equal(partition_voters(&topic(&nodes)->partitions[0]).count, 4);
    if (both_cores_vote(host_id, host_id))
        assert_false(raft_group_is_ready_leader(replica(&nodes, host_id, 0)));
    return is_settled(&nodes);
}

TEST(test_old_core_is_removed_without_a_transfer_or_a_report)
{
    static const uint32_t targets[][3] = {{100001, 2, 3}, {100001, 100002, 3}};
    open_cluster(&nodes, 3, 2);
    assert_int_equal(call(&nodes, "pauseBalancer", "{}"), 0);
    fill(&nodes, "{'name': 't', 'assignment': [{'replicas': [1, 2, 3]}]}");
    assert_target("1,2,3");
    for (uint32_t host_id = 1; host_id <= 2; host_id++) { /* Host 1 leads, and host 2 follows. */
        assert_int_equal(move_to_nodes(targets[host_id - 1], 3), 0);
        assert_true(sim_run_until(nodes.sim, PATIENCE_MS * NS_PER_MS, is_settled_without_delay, &host_id));
    }
    expect_records(&nodes);
}

TEST_WITH(test_move_between_cores_continues_after_a_crash_of_their_host, NULL, NULL)
{
    static const char *const hosts[] = {"1", "1, 2", "1, 2, 3"};
    for (unsigned count = 1; count <= 3; count++) {
        char arguments[128];
        snprintf(arguments, sizeof arguments, "{'name': 't', 'assignment': [{'replicas': [%s]}]}",
                 hosts[count - 1]);
        open_cluster(&nodes, count, 2);
        assert_int_equal(call(&nodes, "pauseBalancer", "{}"), 0);
        fill(&nodes, arguments);
        assert_int_equal(move_to_nodes((const uint32_t[]){100001, 2, 3}, count), 0);
        await(&nodes, has_voting_siblings);
        local_nodes_kill_node(&nodes, 0);
        sim_run_for(nodes.sim, 3000 * NS_PER_MS);
        sim_host_restart(nodes.hosts[0]);
        nodes.env = local_nodes_env(&nodes, 0);
        local_nodes_start_node(&nodes, 0);
        local_nodes_await_cores(&nodes);
        expect_records(&nodes);
        assert_int_equal(topic(&nodes)->partitions[0].replicas[0], 100001);
        local_nodes_close(&nodes);
    }
}

static void set_cores(unsigned cores)
{
    for (unsigned i = 0; i < nodes.count; i++) {
        local_nodes_stop_node(&nodes, i, true);
        nodes.configs[i].cores = cores;
        local_nodes_start_node(&nodes, i);
    }
    local_nodes_await_cores(&nodes);
}

static bool is_even_within_move_limit(void *c)
{
    assert_in_range(metadata_move_count(metadata(c)), 0, nodes.configs[0].balancer_moves_per_node);
    return is_even(c);
}

TEST(test_only_copies_follow_the_setting_on_a_single_host)
{
    open_cluster(&nodes, 1, 2);
    fill(&nodes, "{'name': 't', 'partitions': 8}");
    assert_true(is_even(&nodes));
    set_cores(4);
    await(&nodes, is_even_within_move_limit);
    await_balance(&nodes);
    expect_records(&nodes);
    assert_int_equal(call(&nodes, "pauseBalancer", "{}"), 0);
    set_cores(1);
    expect_records(&nodes);
}

/* ---- recoveries and restores ---- */

static int recover(const uint32_t *lost, size_t count, struct recovery_report *report)
{
    bool is_done = false;
    struct cluster_op op = {.data = &is_done};
    op.timeout_ms = PATIENCE_MS / 2;
    cluster_recover(nodes.nodes[0]->cluster, &op, lost, count, report, on_done);
    assert_true(sim_run_until(nodes.sim, PATIENCE_MS * NS_PER_MS, is_true, &is_done));
    return op.status;
}

static bool has_leaders(void *data)
{
    if (topic(data) == NULL)
        return false;
    for (uint32_t i = 0; i < topic(data)->partition_count; i++) {
        struct node_set target = partition_target(&topic(data)->partitions[i]);
        const struct raft_group *g = replica(data, node_set_on_host(&target, 1), i);
        if (g == NULL || !raft_group_is_ready_leader(g))
            return false;
    }
    return cluster_controller(nodes.nodes[0]->cluster) == 1;
}

TEST(test_recovery_takes_hosts_and_covers_all_cores)
{
    static const uint32_t lost[] = {2, 3};
    struct recovery_report report = {0};
    open_cluster(&nodes, 3, 2);
    fill(&nodes, "{'name': 't', 'partitions': 4}");
    sim_run_for(nodes.sim, 1000 * NS_PER_MS);
    assert_int_equal(recover(lost, 2, &report), ERR_UNSAFE);
    local_nodes_kill_node(&nodes, 1);
    local_nodes_kill_node(&nodes, 2);
    sim_run_for(nodes.sim, 5000 * NS_PER_MS);
    assert_int_equal(recover(lost, 2, &report), 0);
    for (size_t i = 0; i < report.count; i++) {
        assert_int_equal(report.logs[i].chosen, 1);
        assert_int_equal(report.logs[i].survivor_count, 1);
    }
    recovery_report_clear(&report);
    await(&nodes, has_leaders);
    assert_int_equal(metadata_node_count(metadata(&nodes)), 2);
    for (uint32_t i = 0; i < 4; i++) {
        struct client client;
        struct node_set target = partition_target(&topic(&nodes)->partitions[i]);
        local_nodes_connect_core(&nodes, 0, core_of_node(node_set_on_host(&target, 1)), &client);
        assert_int_equal(read_back(&client, topic_id, i, 0, "a"), RECORDS);
        client_close(&client);
    }
}

/* The two cores are a majority of the voters, but cannot commit. */
TEST(test_recovery_ends_a_move_between_cores_that_lost_the_other_host)
{
    struct recovery_report report = {0};
    struct client client;
    open_pair();
    assert_int_equal(move_to_cores(100001, 2), 0);
    await(&nodes, has_voting_siblings);
    local_nodes_kill_node(&nodes, 1);
    sim_run_for(nodes.sim, 5000 * NS_PER_MS);
    assert_int_equal(recover((const uint32_t[]){2}, 1, &report), 0);
    recovery_report_clear(&report);
    expect_records(&nodes);
    connect_to_leader(&nodes, 0, &client);
    assert_int_equal(produce(&client, topic_id, 0, "b", 1, -1, NULL), 0);
    client_close(&client);
}

static bool second_core_knows_topic(void *c)
{
    return metadata_topic(cluster_metadata(((struct local_nodes *)c)->cores[0][1]->cluster), "u") != NULL;
}

static bool has_controller_elsewhere(void *c)
{
    return cluster_controller(((struct local_nodes *)c)->nodes[1]->cluster) > 1;
}

TEST(test_recovery_keeps_metadata_that_only_a_further_core_has)
{
    struct recovery_report report = {0};
    struct client client;
    open_cluster(&nodes, 3, 2);
    fill(&nodes, "{'name': 't', 'partitions': 4}");
    sim_loop_freeze(nodes.nodes[0]->env);
    await(&nodes, has_controller_elsewhere);
    local_nodes_connect(&nodes, 1, &client);
    assert_int_equal(client_run(&client, NULL, "createTopic", "{'name': 'u'}"), 0);
    client_close(&client);
    await(&nodes, second_core_knows_topic);
    sim_run_for(nodes.sim, 100 * NS_PER_MS);
    for (unsigned i = 0; i < 3; i++)
        local_nodes_kill_node(&nodes, i);
    sim_host_restart(nodes.hosts[0]);
    nodes.env = local_nodes_env(&nodes, 0);
    local_nodes_start_node(&nodes, 0);
    sim_run_for(nodes.sim, 5000 * NS_PER_MS);
    assert_int_equal(recover((const uint32_t[]){2, 3}, 2, &report), 0);
    recovery_report_clear(&report);
    await(&nodes, has_leaders);
    assert_non_null(metadata_topic(metadata(&nodes), "u"));
}

static void attach(struct local_nodes *c, struct sim_bucket *bucket)
{
    for (unsigned i = 0; i < c->count; i++) {
        local_nodes_stop_node(c, i, false);
        sim_bucket_attach(bucket, c->hosts[i]);
        sim_bucket_configure(&c->configs[i].archive);
        c->configs[i].archive.interval_ms = BACKUP_INTERVAL_MS;
        local_nodes_start_node(c, i);
    }
    sim_run_for(c->sim, 10 * BACKUP_INTERVAL_MS * NS_PER_MS);
}

static bool has_switched(void *data)
{
    const struct local_nodes *c = data;
    for (unsigned i = 0; i < c->count; i++) {
        for (unsigned core = 0; core < c->configs[i].cores; core++) {
            const struct node *n = core == 0 ? c->nodes[i] : c->cores[i][core];
            if (n == NULL || n->staging.completed.id == 0 || n->stopping ||
                !cluster_metadata_loaded(n->cluster))
                return false;
        }
    }
    return true;
}

static void check_restore(unsigned hosts, unsigned cores, bool is_standby)
{
    struct sim_bucket *bucket = sim_bucket_create();
    open_cluster(&nodes, 3, 2);
    attach(&nodes, bucket);
    fill(&nodes, "{'name': 't', 'partitions': 6}");
    sim_run_for(nodes.sim, 10 * BACKUP_INTERVAL_MS * NS_PER_MS);
    open_cluster(&second, hosts, cores);
    attach(&second, bucket);
    assert_int_equal(call(&second, is_standby ? "startStandby" : "startRestore", "{}"), 0);
    assert_true(!is_standby || call(&second, "promoteStandby", "{}") == 0);
    await(&second, has_switched);
    assert_true(is_standby || call(&second, "finishRestore", "{}") == 0);
    await_balance(&second);
    expect_records(&second);
    local_nodes_close(&second);
    local_nodes_close(&nodes);
    sim_bucket_destroy(bucket);
}

TEST_WITH(test_restore_and_standby_work_with_other_numbers_of_cores, NULL, NULL)
{
    check_restore(2, 3, false);
    check_restore(3, 1, false);
    check_restore(1, 3, true);
}
