/* Tests that complete nodes record the losses of an only replica, and raise the alert for corruption. */
#include "node/app/node_internal.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/corruption.h"
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/storage/journal/journal_doubt.h"
#include "node/storage/journal/journal_reports.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, VICTIM = 2, SETTLE_MS = 8000, BATCH_RECORDS = 5 };

static struct local_nodes cluster;
static uint8_t topic_id[16];
static enum sabotage sabotage; /* For the victim's next start. */
static char last_result[16384];

static void run_for(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

/* Calls node 1, and stores the result with single quotes. */
static int call(const char *operation, const char *arguments)
{
    struct client c;
    json_t *result = NULL;
    local_nodes_connect(&cluster, 0, &c);
    int status = client_run(&c, &result, operation, "%s", arguments);
    client_close(&c);
    memset(last_result, 0, sizeof last_result);
    assert_true(json_dumpb(result, last_result, sizeof last_result, JSON_COMPACT) < sizeof last_result);
    for (char *at = last_result; (at = strchr(at, '"')) != NULL;)
        *at = '\'';
    json_decref(result);
    return status;
}

static void check_result(const char *operation, const char *text, bool is_expected)
{
    assert_int_equal(call(operation, "{}"), 0);
    if ((strstr(last_result, text) != NULL) != is_expected)
        fail_msg("%s %s \"%s\": %s", operation, is_expected ? "lacks" : "has", text, last_result);
}

#define expect(operation, text)    check_result(operation, text, true)
#define expect_no(operation, text) check_result(operation, text, false)

static void scrub_often(struct node_config *config)
{
    config->scrub_interval_ms = 2000;
    config->wal_checkpoint_ms = 100;
}

static const struct raft_group *victim_group(void)
{
    const struct topic_meta *t = metadata_topic(cluster_metadata(cluster.nodes[VICTIM]->cluster), "t");
    return consensus_group(cluster.nodes[VICTIM]->consensus, t->partitions[0].raft_group_id);
}

static void produce_batch(void)
{
    struct client c;
    local_nodes_connect(&cluster, VICTIM, &c);
    assert_int_equal(produce(&c, topic_id, 0, "r", BATCH_RECORDS, -1, NULL), 0);
    client_close(&c);
    run_for(1000);
}

/* Creates the topic t, whose only partition the victim leads, with one batch. */
static void create(const char *arguments)
{
    assert_int_equal(call("createTopic", arguments), 0);
    run_for(SETTLE_MS);
    memcpy(topic_id, metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "t")->id, sizeof topic_id);
    produce_batch();
}

#define CREATE(replicas) create("{'name': 't', 'assignment': [{'replicas': " replicas "}]}")

static void start_victim(void)
{
    sim_host_restart(cluster.hosts[VICTIM])->sabotage = sabotage;
    local_nodes_start_node(&cluster, VICTIM);
    run_for(SETTLE_MS);
}

static void restart_victim(void)
{
    local_nodes_kill_node(&cluster, VICTIM);
    start_victim();
}

static void replace_disk(void)
{
    local_nodes_kill_node(&cluster, VICTIM);
    sim_disk_wipe(cluster.hosts[VICTIM]);
    struct env *env = sim_host_restart(cluster.hosts[VICTIM]);
    assert_int_equal(env_dir_create(env, cluster.directory), 0);
    assert_int_equal(env_dir_sync(env, "/"), 0);
    sim_host_kill(cluster.hosts[VICTIM]);
    start_victim();
}

/* Appends two batches, and flips a bit in the first of them. */
static void corrupt_second_batch(void)
{
    char path[512];
    const struct raft_group *g = victim_group();
    uint64_t position = log_size_bytes(g->log) + 100;
    produce_batch();
    produce_batch();
    snprintf(path, sizeof path, "%s/%020" PRIu64 ".log", g->life.directory, log_first_index(g->log));
    assert_int_equal(sim_disk_flip(cluster.hosts[VICTIM], path, position), 0);
    run_for(2 * SETTLE_MS);
}

static int set_up(void **state)
{
    *state = &cluster;
    sabotage = SABOTAGE_NONE;
    local_nodes_open_simulated(&cluster, unit_seed(), NODES, scrub_often);
    return 0;
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

static void check_error_lasts_until_acceptance(const char *loss, const char *acceptance)
{
    expect("listLosses", loss);
    restart_victim();
    expect("getCluster", "'healthy':false,'problems':[{'code':'data_loss'");
    expect("listAlerts", "'code':'data_loss'");
    assert_true(local_nodes_metric(&cluster, 1, "flotilla_losses_unaccepted") == 1);
    assert_int_equal(call("acceptLoss", acceptance), 0);
    run_for(SETTLE_MS);
    expect("getCluster", "'healthy':true");
    expect_no("listAlerts", "data_loss");
    expect_no("listLosses", "'state':'open'");
}

static void lose_tails(unsigned nodes)
{
    CREATE("[3, 1, 2]");
    for (unsigned i = 0; i < nodes; i++)
        journal_put_lost_tail(cluster.nodes[i]->journal, victim_group()->id);
    run_for(100);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_kill_node(&cluster, i);
    for (unsigned i = 0; i < NODES; i++) {
        sim_host_restart(cluster.hosts[i]);
        local_nodes_start_node(&cluster, i);
    }
    run_for(SETTLE_MS);
}

TEST(test_lost_tails_of_most_replicas_are_one_loss)
{
    lose_tails(NODES - 1);
    expect("listLosses", "'total':1");
    check_error_lasts_until_acceptance("'kind':'uncertain_tail'", "{'id': 1, 'revision': 1}");
}

TEST(test_lost_tails_of_all_replicas_are_not_reported_twice)
{
    lose_tails(NODES);
    expect("listLosses", "'kind':'tail'");
    assert_int_equal(call("acceptLoss", "{'id': 1, 'revision': 1}"), 0);
    run_for(2 * SETTLE_MS);
    expect("getCluster", "'healthy':true");
    expect("listLosses", "'total':1");
}

TEST(test_each_replaced_disk_of_an_only_replica_is_a_loss)
{
    CREATE("[3]");
    replace_disk();
    assert_int_equal(call("acceptLoss", "{'id': 1, 'revision': 2}"), ERR_CONFLICT);
    check_error_lasts_until_acceptance("partition t/0 lacks all its records", "{'id': 1, 'revision': 1}");
    produce_batch();
    replace_disk();
    check_error_lasts_until_acceptance("'total':2", "{'id': 2, 'revision': 1}");
}

/* Shows that the test above depends on the replica's report. */
TEST(test_replaced_disk_with_forgotten_loss_looks_healthy)
{
    CREATE("[3]");
    sabotage = SABOTAGE_LOSS_FORGOTTEN;
    replace_disk();
    expect("getCluster", "'healthy':true");
}

TEST(test_replaced_disk_of_one_of_three_replicas_is_no_loss)
{
    CREATE("[3, 1, 2]");
    replace_disk();
    expect("listLosses", "'total':0");
    expect_no("listAlerts", "corruption");
}

static void lose_end_of_log(void)
{
    struct raft_group *g = (struct raft_group *)victim_group();
    journal_put_corrupt(cluster.nodes[VICTIM]->journal, g->id, true);
    raft_group_fail(g, ERR_CORRUPT, "the journal is outdated");
    run_for(2 * SETTLE_MS);
}

TEST(test_only_replica_that_continues_with_an_unknown_end_is_a_loss)
{
    CREATE("[3]");
    lose_end_of_log();
    check_error_lasts_until_acceptance("t/0 has lost its records from offset 5 on",
                                       "{'id': 1, 'revision': 1}");
}

TEST(test_cut_whose_report_has_not_committed_is_reported_after_a_restart)
{
    CREATE("[3]");
    cluster.nodes[VICTIM]->env->sabotage = SABOTAGE_LOSS_FORGOTTEN;
    lose_end_of_log();
    produce_batch();
    expect("listLosses", "'total':0");

    restart_victim();
    check_error_lasts_until_acceptance("t/0 has lost its records from offset 5 on",
                                       "{'id': 1, 'revision': 1}");
    assert_int_equal(journal_get_cut(cluster.nodes[VICTIM]->journal, victim_group()->id).id, 0);
}

TEST(test_loss_that_does_not_fit_is_an_error_and_appears_later)
{
    for (int i = 0; i < NODES; i++)
        limit_override(cluster.nodes[i]->env, LIMIT_LOSSES, 1);
    CREATE("[3]");
    lose_end_of_log();
    produce_batch();
    lose_end_of_log();
    expect("listLosses", "'total':1");
    expect("getCluster", "the table of losses is full");

    assert_int_equal(call("acceptLoss", "{'id': 1, 'revision': 1}"), 0);
    run_for(SETTLE_MS);
    expect("listLosses", "'id':2,'revision':1,'state':'open'");
}

TEST(test_repaired_corruption_raises_an_alert)
{
    CREATE("[3, 1, 2]");
    corrupt_second_batch();
    run_for(60000);
    expect("listAlerts",
           "'subject':'node 3','message':'the node has found corruption in a log, now repaired (t/0)");
    expect("getCluster", "'healthy':true");
    expect("listLosses", "'total':0");
    assert_true(local_nodes_metric(&cluster, VICTIM, "flotilla_corruption_recent") == 1);
    assert_true(local_nodes_metric(&cluster, 0, "flotilla_corruptions_total") == 0);
}

TEST(test_corrupt_file_that_a_start_restores_raises_an_alert)
{
    static const char *const files[] = {"journal", "journal.copy", "identity", "identity.copy"};
    char path[512];
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        local_nodes_kill_node(&cluster, VICTIM);
        snprintf(path, sizeof path, "%.400s/%s", cluster.configs[VICTIM].data_dir, files[i]);
        assert_int_equal(sim_disk_flip(cluster.hosts[VICTIM], path, 30), 0);
        start_victim();
        expect("listAlerts", files[i][0] == 'j' ? "journal, now repaired" : "identity file, now repaired");
        restart_victim();
        assert_true(local_nodes_metric(&cluster, VICTIM, "flotilla_corruptions_total") == 0);
    }
}

TEST(test_alert_for_corruption_lasts_its_period_across_restarts)
{
    CREATE("[3, 1, 2]");
    corrupt_second_batch();
    restart_victim();
    journal_rewrite(cluster.nodes[VICTIM]->journal, victim_group()->id);
    run_for(SETTLE_MS);
    restart_victim();
    expect("listAlerts", "'subject':'node 3','message':'the node has found corruption in its files before");

    /* This saves simulating an hour. */
    const int64_t time_ms = journal_get_corruption_ms(cluster.nodes[VICTIM]->journal);
    journal_put_corruption_ms_lazy(cluster.nodes[VICTIM]->journal, time_ms - CORRUPTION_RECENT_MS + 90000);
    run_for(2000);
    restart_victim();
    assert_true(local_nodes_metric(&cluster, VICTIM, "flotilla_corruption_recent") == 1);
    run_for(60000);
    assert_true(local_nodes_metric(&cluster, VICTIM, "flotilla_corruption_recent") == 0);
}
