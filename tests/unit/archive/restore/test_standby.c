/* Tests how a standby follows an archive and is promoted. */
#include "node/archive/backup/backup.h"
#include "node/archive/catalog/catalog.h"
#include "node/env/env_ops.h"
#include "tests/unit/archive/restore/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_standby_lag_is_low_while_idle_and_grows_with_missing_object)
{
    char name[BUCKET_NAME_SIZE];
    open_standby(&host, 3);
    run_ms(&host, 20000);
    assert_in_range(status_of(&host).lag_ms, 0, 2 * INTERVAL_MS);
    int64_t restore_point_ms = status_of(&host).restore_point_ms;

    archive_batch("second", RECORDS);
    struct sim_bucket *replica = sim_bucket_clone(store);
    assert_true(sim_bucket_lose(replica, newest_object(ARCHIVE_DATA, name)));
    sim_bucket_attach(replica, host.hosts[1]);
    run_ms(&host, 40000);
    assert_int_equal(status_of(&host).restore_point_ms, restore_point_ms);
    assert_true(local_nodes_metric(&host, 0, "flotilla_standby_lag_seconds") >= 40);
    assert_true(status_of(&host).is_stuck);
    assert_non_null(strstr(status_of(&host).obstacle, name));

    sim_bucket_attach(store, host.hosts[1]);
    run_ms(&host, 10000);
    assert_true(status_of(&host).restore_point_ms > restore_point_ms);
    assert_string_equal(status_of(&host).obstacle, "");

    assert_int_equal(restore_at(restore_point_ms), 0);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
    close_cluster(&host);
    sim_bucket_destroy(replica);
}

static bool has_newer_cut(void *known)
{
    char name[BUCKET_NAME_SIZE];
    return strcmp(newest_object(ARCHIVE_CUTS, name), known) != 0;
}

TEST(test_planned_switchover_loses_nothing_and_continues_archive)
{
    open_standby(&host, 3);
    succeed(&host, "promoteStandby", "{'planned': true}");
    await_phase(&host, RESTORE_FOLLOWING);
    assert_non_null(strstr(status_of(&host).promotion_failure, "not demoted"));

    succeed(&primary, "demotePrimary", "{}");
    run_ms(&primary, SETTLE_MS);
    succeed(&primary, "cancelDemotion", "{}");
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(append(&primary, "second", RECORDS), 0);
    succeed(&primary, "demotePrimary", "{}");
    assert_false(status_of(&primary).is_final);
    run_ms(&primary, SETTLE_MS);
    assert_true(status_of(&primary).is_final);

    /* The controller dies after it has taken over the archive, and before it can record that. */
    char name[BUCKET_NAME_SIZE];
    newest_object(ARCHIVE_CUTS, name);
    succeed(&host, "promoteStandby", "{'planned': true}");
    assert_true(sim_run_until(host.sim, PATIENCE_MS * ms, has_newer_cut, name));
    assert_int_equal(status_of(&host).phase, RESTORE_CLAIMING);
    unsigned controller = cluster_controller(host.nodes[0]->cluster) - 1;
    local_nodes_kill_node(&host, controller);
    run_ms(&host, SETTLE_MS);
    start_again(&host, controller);
    disturb_until_switched(&host);
    assert_true(status_of(&host).is_final);
    assert_false(status_of(&host).is_paused);
    expect_last_batch(&host, "second", RECORDS);
    (void)call(&primary, "cancelDemotion", "{}");
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(status_of(&primary).role, ROLE_SUPERSEDED);

    run_ms(&host, SETTLE_MS);
    open_standby(&other, 1);
    succeed(&other, "promoteStandby", "{}");
    await_switch(&other);
    assert_false(status_of(&other).is_final);
    expect_last_batch(&other, "next", 2 * RECORDS);
}

TEST(test_promotion_wins_against_living_primary)
{
    int64_t offset = RECORDS;
    open_standby(&host, 2);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.latency_min_ns = 10 * ms,
                                                            .latency_max_ns = 100 * ms,
                                                            .errors = 50000,
                                                            .lost_responses = 20000});
    succeed(&host, "promoteStandby", "{'allow_stale': true}");
    for (unsigned waited_ms = 0; status_of(&primary).role == ROLE_PRIMARY; waited_ms += 250) {
        assert_true(waited_ms < 3 * PATIENCE_MS);
        offset += append(&primary, "more", offset) == 0 ? RECORDS : 0;
        run_ms(&primary, 250);
        run_ms(&host, 250);
    }
    assert_int_equal(status_of(&primary).role, ROLE_SUPERSEDED);
    await_switch(&host);
    assert_false(status_of(&host).is_final);
}

TEST(test_promotion_stops_for_later_state_that_appears_meanwhile)
{
    open_standby(&host, 3);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.is_down = true});
    succeed(&host, "promoteStandby", "{}");
    sim_bucket_set_faults(store, (struct sim_bucket_faults){0});
    archive_later_state();
    await_phase(&host, RESTORE_FOLLOWING);
    assert_non_null(strstr(status_of(&host).promotion_failure, "scratch/"));
    succeed(&host, "promoteStandby", "{'allow_stale': true}");
    await_switch(&host);
    assert_int_equal(status_of(&host).stale_groups, 1);
    expect_last_batch(&host, "second", RECORDS);
    assert_true(backup_is_current(host.nodes[0]->service.backup));
}

TEST(test_standby_follows_later_state_and_discards_it_only_on_request)
{
    archive_later_state();
    open_standby(&host, 2);
    assert_int_equal(status_of(&host).stale_groups, 1);
    assert_int_equal(call(&host, "promoteStandby", "{}"), ERR_CONFLICT);
    succeed(&host, "promoteStandby", "{'allow_stale': true, 'dry_run': true}");
    assert_int_equal(status_of(&host).phase, RESTORE_FOLLOWING);
    succeed(&host, "promoteStandby", "{'discard_later': true}");
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

TEST(test_restore_needs_choice_if_archive_has_later_state)
{
    archive_later_state();
    open_cluster(&host, 1);
    assert_int_equal(call(&host, "startRestore", "{}"), ERR_CONFLICT);
    assert_int_equal(call(&host, "startRestore", "{'allow_stale': true, 'discard_later': true}"),
                     ERR_INVALID_ARGUMENT);
    succeed(&host, "startRestore", "{'allow_stale': true}");
    await_switch(&host);
    expect_last_batch(&host, "second", RECORDS);
    open_cluster(&other, 1);
    succeed(&other, "startRestore", "{'discard_later': true}");
    await_switch(&other);
    expect_last_batch(&other, "first", 0);
}

TEST(test_standby_that_loses_race_follows_winner)
{
    open_standby(&host, 1);
    open_standby(&other, 1);
    sim_bucket_attach(NULL, other.hosts[0]);
    succeed(&other, "promoteStandby", "{}");
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
    run_ms(&host, SETTLE_MS);

    sim_bucket_attach(store, other.hosts[0]);
    await_phase(&other, RESTORE_FOLLOWING);
    assert_non_null(strstr(status_of(&other).promotion_failure, "another standby"));
    run_ms(&host, SETTLE_MS);
    assert_int_equal(status_of(&host).role, ROLE_PRIMARY);
    succeed(&other, "promoteStandby", "{}");
    await_switch(&other);
    expect_last_batch(&other, "next", RECORDS);
}

TEST(test_promotion_with_dead_node_waits_for_its_removal)
{
    open_standby(&host, 3);
    local_nodes_kill_node(&host, 2);
    run_ms(&host, 20000);
    succeed(&host, "promoteStandby", "{}");
    run_ms(&host, SETTLE_MS);
    assert_non_null(strstr(status_of(&host).obstacle, "cluster remove 3 --dead"));
    archive_batch("second", RECORDS);
    succeed(&host, "removeDeadNode", "{'node': 3}");
    await_switch(&host);
    expect_last_batch(&host, "second", RECORDS);
}

/* The pass that follows a refusal begins before the refusal is stored. */
TEST(test_refused_promotion_does_not_supersede_primary_later)
{
    open_standby(&host, 1);
    sim_bucket_set_faults(store,
                          (struct sim_bucket_faults){.latency_min_ns = 400 * ms, .latency_max_ns = 400 * ms});
    succeed(&host, "promoteStandby", "{'planned': true}");
    await_phase(&host, RESTORE_FOLLOWING);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){0});
    succeed(&primary, "demotePrimary", "{}");
    run_ms(&primary, SETTLE_MS);
    run_ms(&host, SETTLE_MS);
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(status_of(&primary).role, ROLE_DEMOTED);
}

/* Lets a new cluster write to the same URL. Its logs have the ids, indexes and terms of the old ones. */
static void replace_archive(const char *prefix)
{
    struct client client;
    struct sim_bucket *old = store;
    close_cluster(&primary);
    store = sim_bucket_create();
    sim_bucket_attach(store, host.hosts[0]);
    sim_bucket_destroy(old);
    open_cluster(&primary, 3);
    local_nodes_connect(&primary, 0, &client);
    create_topic(&client, "t", PARTITIONS, 3, topic_id);
    client_close(&client);
    archive_batch(prefix, 0);
    for (unsigned i = 0; i < 2; i++) { /* These add cuts. */
        succeed(&primary, i == 0 ? "putQueue" : "deleteQueue", "{'queue': 'q'}");
        run_ms(&primary, SETTLE_MS);
    }
}

TEST(test_standby_does_not_mix_archives_of_two_clusters)
{
    open_standby(&host, 1);
    replace_archive("other");
    run_ms(&host, SETTLE_MS);
    succeed(&host, "promoteStandby", "{}");
    run_ms(&host, 3 * SETTLE_MS);
    assert_int_equal(status_of(&host).phase, RESTORE_CLAIMING);
    assert_non_null(strstr(status_of(&host).obstacle, "another cluster"));
    assert_int_equal(restore_at(backup_status(primary.nodes[0]->service.backup)->restore_point_ms), 0);
    await_switch(&host);
    expect_last_batch(&host, "other", 0);
}

/* ---- feature levels ---- */

static void install(struct local_nodes *c, unsigned index, uint32_t max_level)
{
    local_nodes_stop_node(c, index, false);
    local_nodes_env(c, index)->max_feature_level = max_level;
    local_nodes_start_node(c, index);
    run_ms(c, SETTLE_MS);
}

static void install_next_version(struct local_nodes *c)
{
    for (unsigned i = 0; i < c->count; i++)
        install(c, i, local_nodes_env(c, i)->max_feature_level + 1);
}

static void upgrade(struct local_nodes *c)
{
    install_next_version(c);
    succeed(c, "upgradeCluster", "{}");
    run_ms(c, SETTLE_MS);
}

#define OLD_NODE "node 3 supports only"

static void install_on_two_nodes(void)
{
    install(&host, 0, FEATURE_LEVEL_MAX + 1);
    install(&host, 1, FEATURE_LEVEL_MAX + 1);
}

static void expect_rejection_by_all_nodes(const char *operation)
{
    for (unsigned i = 0; i < 2 * host.count; i++) {
        struct client client;
        local_nodes_connect(&host, i / 2, &client);
        int error = client_run(&client, NULL, operation, "{'dry_run': %s}", i % 2 == 0 ? "true" : "false");
        assert_int_equal(error, ERR_UNSUPPORTED_VERSION);
        assert_non_null(strstr(client.message, OLD_NODE));
        client_close(&client);
    }
}

TEST(test_old_node_prevents_restore_until_it_is_upgraded)
{
    upgrade(&primary);
    open_cluster(&host, 3);
    install_on_two_nodes();
    expect_rejection_by_all_nodes("startRestore");
    install(&host, 2, FEATURE_LEVEL_MAX + 1);
    succeed(&host, "startRestore", "{}");
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

TEST(test_restore_waits_for_node_that_is_rolled_back)
{
    upgrade(&primary);
    open_cluster(&host, 3);
    install_next_version(&host);
    succeed(&host, "startRestore", "{}");
    install(&host, 2, FEATURE_LEVEL_MAX);
    run_ms(&host, SETTLE_MS);
    assert_int_equal(status_of(&host).phase, RESTORE_FILLING);
    assert_non_null(strstr(status_of(&host).obstacle, OLD_NODE));
    install(&host, 2, FEATURE_LEVEL_MAX + 1);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

TEST(test_old_node_prevents_promotion_and_none_happens_later)
{
    open_standby(&host, 3);
    install_on_two_nodes();
    upgrade(&primary);
    archive_batch("second", RECORDS);
    succeed(&host, "promoteStandby", "{}"); /* The standby has not seen the new level yet. */
    run_ms(&host, SETTLE_MS);
    assert_non_null(strstr(status_of(&host).promotion_failure, OLD_NODE));
    assert_non_null(strstr(status_of(&host).obstacle, OLD_NODE));
    expect_rejection_by_all_nodes("promoteStandby");

    install(&host, 2, FEATURE_LEVEL_MAX + 1);
    run_ms(&host, 5 * SETTLE_MS);
    assert_int_equal(status_of(&host).phase, RESTORE_FOLLOWING);
    assert_string_equal(status_of(&host).obstacle, "");
    assert_false(status_of(&host).raises_level);
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_last_batch(&host, "second", RECORDS);
}

TEST(test_standby_names_the_down_node_that_holds_back_its_level)
{
    open_standby(&host, 3);
    install_next_version(&host);
    local_nodes_stop_node(&host, 2, false);
    upgrade(&primary);
    run_ms(&host, 2 * SETTLE_MS);
    assert_non_null(strstr(status_of(&host).obstacle, "node 3 is down"));
}

TEST(test_standby_is_promoted_after_removing_lost_node_of_old_version)
{
    open_standby(&host, 3);
    install_on_two_nodes();
    local_nodes_stop_node(&host, 2, false);
    upgrade(&primary);
    archive_batch("second", RECORDS);
    run_ms(&host, 2 * SETTLE_MS);
    assert_non_null(strstr(status_of(&host).obstacle, OLD_NODE));
    assert_non_null(strstr(status_of(&host).obstacle, "--dead"));
    succeed(&host, "removeDeadNode", "{'node': 3}");
    run_ms(&host, 5 * SETTLE_MS);
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_last_batch(&host, "second", RECORDS);
}

TEST(test_standby_raises_its_level_to_that_of_the_archive_and_no_further)
{
    open_standby(&host, 1);
    install_next_version(&host);
    install_next_version(&host);
    assert_int_equal(data_dir_feature_level(host.nodes[0]->data_dir), FEATURE_LEVEL_MAX);
    upgrade(&primary);
    archive_batch("second", RECORDS);
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_last_batch(&host, "second", RECORDS);
    assert_int_equal(data_dir_feature_level(host.nodes[0]->data_dir), FEATURE_LEVEL_MAX + 1);
}

static void promote_standby_of_higher_level(void)
{
    open_standby(&host, 1);
    upgrade(&host);
    assert_true(status_of(&host).raises_level);
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
    run_ms(&host, SETTLE_MS);
}

TEST(test_promotion_at_higher_level_fences_running_primary)
{
    promote_standby_of_higher_level();
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(status_of(&primary).role, ROLE_SUPERSEDED);
}

TEST(test_clone_needs_the_level_of_its_restore_point)
{
    const char *arguments = "{'topic': 't', 'name': 'back'}";
    struct client client;
    uint8_t id[16];
    upgrade(&primary);
    local_nodes_open_simulated(&host, ++seed, 3, NULL);
    local_nodes_connect(&host, 0, &client);
    create_topic(&client, "own", 1, 1, id);
    client_close(&client);
    attach(&host);
    install_next_version(&host);
    assert_int_not_equal(call(&host, "startClone", arguments), 0);
    assert_non_null(strstr(message, "flotilla cluster upgrade"));
    succeed(&host, "upgradeCluster", "{}");
    succeed(&host, "startClone", arguments);
}

TEST(test_promotion_at_higher_level_fences_node_without_controller)
{
    for (unsigned i = 1; i < primary.count; i++)
        local_nodes_stop_node(&primary, i, false);
    run_ms(&primary, SETTLE_MS);
    promote_standby_of_higher_level();
    run_ms(&primary, 10 * SETTLE_MS);
    assert_int_equal(status_of(&primary).role, ROLE_SUPERSEDED);
}
