/* Tests restores from a cluster whose machines have slept, so that its time is behind the clocks. */
#include "node/archive/catalog/timeline.h"
#include "node/cluster/clock/timestamps.h"
#include "tests/unit/archive/restore/fixture.h"

enum { HOUR_MS = 3600 * 1000, SLEEP_MS = 8 * HOUR_MS, MINUTE_MS = 60 * 1000 };

static int64_t wall_ms(const struct local_nodes *c)
{
    return cluster_wall_ms(c->nodes[0]->cluster);
}

static void step_clocks(struct local_nodes *c, int64_t by_ms)
{
    for (unsigned i = 0; i < c->count; i++)
        sim_host_step_wall_clock(c->hosts[i], by_ms);
    run_ms(c, SETTLE_MS);
}

/* The host's clocks begin like the primary's, and then make the same step. */
static void open_host(void)
{
    open_cluster(&host, 3);
    step_clocks(&host, wall_ms(&primary) - wall_ms(&host));
}

static int64_t primary_reports(const char *operation, const char *field)
{
    struct client client;
    json_t *result;
    local_nodes_connect(&primary, 0, &client);
    assert_int_equal(client_run(&client, &result, operation, "{}"), 0);
    const int64_t value = json_integer_value(json_object_get(result, field));
    json_decref(result);
    client_close(&client);
    return value;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_restore_points_are_shown_and_selected_by_wall_time)
{
    step_clocks(&primary, SLEEP_MS);
    const int64_t before_ms = wall_ms(&primary);
    archive_batch("second", RECORDS);
    const int64_t shown_ms = primary_reports("getBackup", "newest_ms");
    assert_in_range(shown_ms, before_ms - 1000, wall_ms(&primary));

    run_ms(&primary, MINUTE_MS);
    assert_int_equal(primary_reports("listRestorePoints", "newest_ms"),
                     primary_reports("getBackup", "newest_ms"));
    archive_batch("third", 2 * RECORDS);

    open_host();
    assert_int_equal(restore_at(shown_ms), 0);
    await_switch(&host);
    assert_int_equal(status_of(&host).restore_point_ms, shown_ms);
    expect_last_batch(&host, "second", RECORDS);
}

TEST(test_restored_records_have_not_aged_by_the_sleep)
{
    const int64_t written_ms = wall_ms(&primary);
    step_clocks(&primary, SLEEP_MS);
    archive_batch("second", RECORDS);

    /* This host starts after the sleep, and so has no step of its own. */
    local_nodes_start_simulated(&host, ++seed, 3);
    step_clocks(&host, wall_ms(&primary) - wall_ms(&host));
    for (unsigned i = 0; i < host.count; i++) {
        local_nodes_stop_node(&host, i, false);
        host.configs[i].reset_cluster_time = true;
    }
    for (unsigned i = 0; i < host.count; i++) {
        local_nodes_start_node(&host, i);
        host.configs[i].reset_cluster_time = false;
    }
    run_ms(&host, SETTLE_MS);
    attach(&host);
    assert_false(timestamps_differ(host.nodes[0]->cluster));

    succeed(&host, "startRestore", "{}");
    await_switch(&host);
    for (unsigned i = 0; i < host.count; i++) {
        const struct cluster *c = host.nodes[i]->cluster;
        assert_in_range(cluster_time_ms(c) - timestamp_to_time(c, written_ms, STAMPED_BY_CLUSTER), 0,
                        5 * MINUTE_MS);
        assert_true(timestamp_older_than(c, HOUR_MS, STAMPED_BY_PRODUCER) < written_ms);
    }
}

/* The cluster sleeps, catches up, and then has clocks that are a day ahead for ten cuts. */
TEST_WITH(test_timeline_gives_each_cut_its_wall_time_and_back, NULL, NULL)
{
    enum { CUTS = 3000, CUT_MS = 20 * MINUTE_MS };
    static int64_t times_ms[CUTS], walls_ms[CUTS];
    struct timeline storage;
    Flotilla__Archive__Header h = FLOTILLA__ARCHIVE__HEADER__INIT;
    int64_t time_ms = INT64_C(1800000000000), lag_ms = 0;
    for (int i = 0; i < CUTS; i++) {
        const int64_t slew_ms = lag_ms < CUT_MS / 100 ? lag_ms : CUT_MS / 100;
        time_ms += CUT_MS + slew_ms;
        lag_ms += (i == 5 ? SLEEP_MS : 0) + (i == 2900 ? 24 * HOUR_MS : 0) - slew_ms;
        lag_ms = i == 2910 ? 0 : lag_ms;
        times_ms[i] = h.time_ms = time_ms;
        walls_ms[i] = time_ms + lag_ms;
        timeline_extend(&storage, &h, time_ms - 1, -lag_ms);
    }

    assert_int_equal(h.timeline->n_times_ms, 3);
    for (int i = 0; i < CUTS; i++) {
        assert_int_equal(timeline_timestamp(h.timeline, times_ms[i]), walls_ms[i]);
        if (i < 2900 || i >= 2910)
            assert_in_range(timeline_time(h.timeline, walls_ms[i]), times_ms[i], times_ms[i] + 1);
    }
}

TEST_WITH(test_full_timeline_keeps_its_largest_correction, NULL, NULL)
{
    const int64_t start_ms = INT64_C(1800000000000);
    struct timeline storage;
    Flotilla__Archive__Header h = FLOTILLA__ARCHIVE__HEADER__INIT;
    for (int64_t i = 0; i < 3 * TIMELINE_MARKS_MAX; i++) {
        h.time_ms = start_ms + i * MINUTE_MS;
        timeline_extend(&storage, &h, h.time_ms - 1, -SLEEP_MS);
        assert_int_equal(timeline_timestamp(h.timeline, h.time_ms), h.time_ms + SLEEP_MS);
    }
    assert_int_equal(h.timeline->n_times_ms, TIMELINE_MARKS_MAX);
    assert_int_equal(timeline_timestamp(h.timeline, start_ms), start_ms + SLEEP_MS);
}
