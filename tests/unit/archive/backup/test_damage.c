/* Tests how a backup finds and handles lost or corrupt cuts. */
#include "node/archive/backup/damage.h"
#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "tests/unit/archive/backup/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_damaged_earlier_cut_makes_next_controller_start_over)
{
    char name[BUCKET_NAME_SIZE];
    do {
        produce_to("t", topic_id, 0);
        run_ms(INTERVAL_MS);
        assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    } while (history.newest->full_cut == history.newest->number);
    uint64_t damaged = history.newest->full_cut;
    assert_true(sim_bucket_corrupt(store, archive_cut_name(damaged, name), 100));
    catalog_clear(&catalog);
    assert_int_equal(load_restore_point(INT64_MAX, false), ERR_CORRUPT);
    assert_int_equal(history.bad_cut, damaged);
    assert_non_null(strstr(history.error.message, name));
    restart_nodes();
    assert_true(archived_records(INT64_MAX, false) > 0);
}

TEST(test_emptied_bucket_stops_backup_until_restart)
{
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    lose_all_cuts();
    restart_nodes();
    assert_awaits_restart("has disappeared");
    assert_int_equal(archived_records(INT64_MAX, false), 1);
}

static void expect_verification(const char *state)
{
    json_t *report;
    assert_int_equal(client_run(&client, NULL, "startVerification", "{}"), 0);
    run_ms(SETTLE_MS);
    assert_int_equal(client_run(&client, &report, "getVerification", "{}"), 0);
    assert_string_equal(json_string_value(json_object_get(report, "state")), state);
    json_decref(report);
}

enum { LONG_WINDOW_MS = 8 * WINDOW_MS };

static void lengthen_window(void)
{
    for (unsigned i = 0; i < NODES; i++) {
        cluster->configs[i].archive.window_ms = LONG_WINDOW_MS;
        cluster->configs[i].archive.verify_interval_ms = SETTLE_MS;
        cluster->configs[i].archive.verify_bytes_per_s = 1 << 30; /* A long pass stores its position. */
    }
    restart_nodes();
}

static void expect_passes_without_cuts(void)
{
    uint64_t restore_point = status()->restore_point;
    int64_t began_ms = now_ms();
    run_ms(4 * SETTLE_MS);
    assert_true(status()->verified_ms > began_ms);
    assert_int_equal(status()->restore_point, restore_point);
}

static int64_t integer_of(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

/* Checks that the result marks exactly the restore points that cannot be loaded, and that its window has none
 * of them. */
static void expect_true_window(const char *operation)
{
    json_t *result, *item;
    assert_int_equal(client_run(&client, &result, operation, "{}"), 0);
    for (size_t i = 0; (item = json_array_get(json_object_get(result, "items"), i)) != NULL; i++)
        assert_int_equal(load_restore_point(integer_of(item, "time_ms"), false) != 0,
                         json_is_true(json_object_get(item, "damaged")));
    for (int64_t at_ms = integer_of(result, "oldest_ms"); at_ms <= integer_of(result, "newest_ms");
         at_ms += INTERVAL_MS)
        assert_int_equal(load_restore_point(at_ms, false), 0);
    json_decref(result);
}

/* A lifecycle rule deletes in the same order as the sweep. */
static void check_loss_of_oldest_cuts(bool is_whole_chain)
{
    char name[BUCKET_NAME_SIZE];
    lengthen_window();
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    /* A restart resets the sweeper, which notices only what vanishes after its first listing. */
    run_ms(is_whole_chain ? LONG_WINDOW_MS / 4 : SETTLE_MS);
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    for (uint64_t number = 1; number < catalog.header->full_cut + !is_whole_chain; number++)
        sim_bucket_lose(store, archive_cut_name(number, name));
    run_ms(LONG_WINDOW_MS / 2);
    assert_non_null(damage_summarize(service(0)->backup).replaced);
    expect_true_window("getBackup");
    expect_true_window("listRestorePoints");
    restart_nodes();
    assert_non_null(damage_summarize(service(0)->backup).replaced);
    expect_verification("damaged");
    run_ms(2 * LONG_WINDOW_MS);
    assert_int_equal(damage_summarize(service(0)->backup).count, 0);
    expect_verification("passed");
}

/* Writes two chains, and returns the full cut of the first. */
static uint64_t write_two_chains(void)
{
    lengthen_window();
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    for (unsigned i = 0; i < 4; i++) {
        run_ms(2 * INTERVAL_MS);
        produce_to("t", topic_id, 0);
    }
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    uint64_t full_cut = catalog.header->full_cut;
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    run_ms(SETTLE_MS);
    return full_cut;
}

static void lose_cuts(uint64_t first, uint64_t last)
{
    char name[BUCKET_NAME_SIZE];
    for (uint64_t number = first; number <= last; number++)
        sim_bucket_lose(store, archive_cut_name(number, name));
}

static void check_loss_in_earlier_chain(void)
{
    expect_true_window("listRestorePoints");
    expect_verification("damaged");
    assert_int_not_equal(damage_summarize(service(0)->backup).count, 0);
    run_ms(LONG_WINDOW_MS / 4);
    expect_passes_without_cuts();
    expect_true_window("getBackup");
    expect_true_window("listRestorePoints");
}

TEST(test_lost_oldest_cuts_fail_verification_and_cause_no_cuts)
{
    lose_cuts(1, write_two_chains() + 1);
    check_loss_in_earlier_chain();
}

TEST(test_lost_adjacent_cuts_fail_verification_and_cause_no_cuts)
{
    uint64_t full_cut = write_two_chains();
    lose_cuts(full_cut + 1, full_cut + 2);
    check_loss_in_earlier_chain();
}

TEST(test_lost_cut_after_corrupt_oldest_cut_causes_no_cuts)
{
    char name[BUCKET_NAME_SIZE];
    write_two_chains();
    catalog_clear(&catalog);
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    sim_bucket_corrupt(store, archive_cut_name(history.oldest_cut, name), 100);
    lose_cuts(history.oldest_cut + 1, history.oldest_cut + 1);
    run_ms(LONG_WINDOW_MS / 4);
    assert_int_equal(damage_summarize(service(0)->backup).count, 2);
    expect_passes_without_cuts();
}

TEST(test_cuts_lost_before_first_listing_shorten_window)
{
    lose_cuts(1, write_two_chains() + 1);
    restart_nodes();
    expect_true_window("getBackup");
}

TEST(test_cuts_swept_under_shorter_window_pass_verification)
{
    produce_to("t", topic_id, 0);
    run_ms(2 * WINDOW_MS);
    lengthen_window();
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    assert_true(history.oldest_cut > 1);
    expect_verification("passed");
}

TEST(test_lost_start_of_newest_chain_is_damage_for_a_window)
{
    check_loss_of_oldest_cuts(false);
}

TEST(test_lost_oldest_chains_are_damage_for_a_window)
{
    check_loss_of_oldest_cuts(true);
}

TEST(test_lost_section_is_reported_and_replaced_by_a_full_cut)
{
    char name[BUCKET_NAME_SIZE];
    lengthen_window();
    for (unsigned i = 0; i < NODES; i++)
        cluster->nodes[i]->env->small_thresholds = 1u << THRESHOLD_ARCHIVE;
    create_topic(&client, "wide", 20, 1, (uint8_t[16]){0});
    produce_to("t", topic_id, 0);
    run_ms(2 * LONG_WINDOW_MS); /* The sweep reaches the newest cut. */
    catalog_clear(&catalog);
    assert_int_equal(archived_records(INT64_MAX, false), 1);
    assert_true(catalog.header->sections > 0 && damage_list(service(0)->backup)->n_damage == 0);
    assert_true(sim_bucket_lose(store, archive_section_name(catalog.header, 0, name)));
    catalog_clear(&catalog);
    assert_int_equal(load_restore_point(INT64_MAX, false), ERR_CORRUPT);
    assert_non_null(strstr(history.error.message, name));
    run_ms(3 * SETTLE_MS);
    const archive_integrity *list = damage_list(service(0)->backup);
    assert_true(list->n_damage == 1 && list->damage[0]->replaced_cut != 0);
    assert_string_equal(list->damage[0]->name, name);
    assert_int_equal(archived_records(INT64_MAX, false), 1);
}
