/* Tests the check of a whole archive. Each test has nine restore points, of which 1, 4 and 7 are full cuts.
 */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/archive/verify.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/archive/helper_model.h"
#include "tests/unit/seed.h"

enum { CUTS = 9 };

static uint64_t seed;
static struct model m;
static struct archive_verify *verify;
static bool is_done;

/* Cut 4 replaces the objects before it, and cut 6 those of the cuts 4 and 5. */
static int set_up(void **)
{
    model_open(&m, sim_create(seed), 2);
    for (unsigned cut = 1; cut <= CUTS; cut++) {
        for (unsigned id = 0; id < 2; id++) {
            model_append(&m, id, 3);
            model_snapshot(&m, id);
            if (cut == 4 || cut == 6)
                model_rewrite(&m, id, 1, m.groups[id].last_index);
        }
        model_cut(&m, cut % 3 == 1);
    }
    return 0;
}

static int tear_down(void **)
{
    archive_verify_destroy(verify);
    verify = NULL;
    sim_run_for(m.sim, NS_PER_S);
    model_stop(&m);
    sim_destroy(m.sim);
    model_free(&m);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void on_done(void *data)
{
    (void)data;
    is_done = true;
}

static const struct verify_report *start(void)
{
    archive_verify_destroy(verify);
    verify = archive_verify_start(m.env, m.bucket, on_done, NULL);
    return archive_verify_report(verify);
}

static const struct verify_report *run(void)
{
    const struct verify_report *r = start();
    model_await(&m, &is_done);
    return r;
}

static void lose_cut(uint64_t number)
{
    char name[BUCKET_NAME_SIZE];
    assert_true(sim_bucket_lose(m.store, archive_cut_name(number, name)));
}

TEST(test_intact_archive_is_read_once)
{
    const struct verify_report *r = run();
    assert_int_equal(r->error.code, 0);
    assert_int_equal(r->damage_count, 0);
    assert_int_equal(r->cuts, CUTS);
    assert_int_equal(r->total_cuts, CUTS);
    assert_int_equal(r->objects, CUTS);
    assert_int_equal(r->whole_restore_points, CUTS);
    assert_int_equal(r->newest_whole_restore_point_ms, 1000 * CUTS);
    assert_int_equal(sim_bucket_counts(m.store).gets, 2 * CUTS + 1);
}

TEST(test_bad_objects_spoil_only_the_restore_points_that_need_them)
{
    sim_bucket_corrupt(m.store, m.object_names[2], 200);
    sim_bucket_lose(m.store, m.object_names[8]);
    const struct verify_report *r = run();
    assert_int_equal(r->error.code, 0);
    assert_int_equal(r->damage_count, 2);
    assert_string_equal(r->damage[0].name, m.object_names[2]);
    assert_int_equal(r->damage[0].error.code, ERR_CORRUPT);
    assert_string_equal(r->damage[1].name, m.object_names[8]);
    assert_int_equal(r->damage[1].error.code, ERR_NOT_FOUND);
    assert_int_equal(r->restore_points, CUTS);
    assert_int_equal(r->whole_restore_points, 5);
    assert_int_equal(r->newest_whole_restore_point, 7);
}

TEST(test_missing_cut_spoils_its_chain)
{
    char name[BUCKET_NAME_SIZE];
    lose_cut(5);
    sim_bucket_lose(m.store, m.object_names[6]);
    const struct verify_report *r = run();
    assert_int_equal(r->damage_count, 2);
    assert_string_equal(r->damage[0].name, archive_cut_name(5, name));
    assert_string_equal(r->damage[1].name, m.object_names[6]);
    assert_int_equal(r->newest_whole_restore_point, 4);
}

TEST(test_missing_base_of_the_newest_chain_is_damage)
{
    char name[BUCKET_NAME_SIZE];
    for (uint64_t cut = 1; cut <= 7; cut++)
        lose_cut(cut);
    const struct verify_report *r = run();
    assert_int_equal(r->damage_count, 1);
    assert_string_equal(r->damage[0].name, archive_cut_name(7, name));
    assert_int_equal(r->newest_whole_restore_point, 0);
}

TEST(test_invalid_batch_in_an_intact_object_is_damage)
{
    model_append(&m, 1, 1);
    m.groups[1].entries[m.groups[1].last_index].batch.data[70] ^= 1;
    model_cut(&m, false);
    const struct verify_report *r = run();
    assert_int_equal(r->damage_count, 1);
    assert_string_equal(r->damage[0].name, m.object_names[CUTS + 1]);
}

TEST(test_restore_point_with_a_hole_before_its_log_is_damage)
{
    model_append(&m, 1, 5);
    m.groups[1].first_index = m.groups[1].last_index;
    model_cut(&m, false);
    const struct verify_report *r = run();
    assert_int_equal(r->damage_count, 1);
    assert_int_equal(r->newest_whole_restore_point, CUTS);
}

TEST(test_long_list_of_damage_is_cut_short)
{
    for (unsigned cut = CUTS + 1; cut <= CUTS + VERIFY_DAMAGE_MAX + 5; cut++) {
        model_append(&m, 0, 1);
        model_cut(&m, false);
        sim_bucket_lose(m.store, m.object_names[cut]);
    }
    const struct verify_report *r = run();
    assert_int_equal(r->damage_count, VERIFY_DAMAGE_MAX + 5);
    assert_string_equal(r->damage[VERIFY_DAMAGE_MAX - 1].name, m.object_names[CUTS + VERIFY_DAMAGE_MAX]);
}

static bool has_made_gets(void *gets)
{
    return is_done || sim_bucket_counts(m.store).gets >= *(uint64_t *)gets;
}

TEST(test_sweep_at_any_point_is_no_damage)
{
    for (uint64_t deletions = 1; deletions <= 11; deletions += 2) {
        for (uint64_t gets = 0; gets < 2 * CUTS; gets++) {
            const struct verify_report *r = start();
            sim_run_until(m.sim, NS_PER_S, has_made_gets, &gets);
            for (uint64_t i = 1; i <= deletions; i++) {
                if (i < 7)
                    lose_cut(i);
                else
                    sim_bucket_lose(m.store, m.object_names[i - 6]);
            }
            model_await(&m, &is_done);
            assert_int_equal(r->error.code, 0);
            assert_int_equal(r->damage_count, 0);
            assert_int_equal(r->newest_whole_restore_point, CUTS);
            assert_int_equal(r->cuts, r->total_cuts);
            tear_down(state);
            set_up(state);
        }
    }
}

/* The sweep overtakes the check in cut 6, whose object the next chain needs too. */
static void sweep_at_first_suspect(void *witness_cut, const Flotilla__Archive__Damage *damage)
{
    for (uint64_t cut = 1; damage->witness_cut == 6 && cut <= 6; cut++)
        lose_cut(cut);
    *(uint64_t *)witness_cut = damage->witness_cut;
}

TEST(test_paced_check_finds_a_loss_although_the_sweep_overtakes_it)
{
    uint64_t witness_cut = 0;
    Flotilla__Archive__Position position = FLOTILLA__ARCHIVE__POSITION__INIT;
    assert_true(sim_bucket_lose(m.store, m.object_names[6]));
    verify = archive_verify_start(m.env, m.bucket, on_done, &witness_cut);
    archive_verify_watch(verify, sweep_at_first_suspect);
    archive_verify_pace(verify, 1 << 30, &position);
    model_await(&m, &is_done);
    assert_int_equal(witness_cut, 7);
    assert_int_equal(archive_verify_report(verify)->damage_count, 1);
}

TEST(test_outage_is_a_failure_and_no_damage)
{
    uint64_t gets = 4;
    const struct verify_report *r = start();
    sim_run_until(m.sim, NS_PER_S, has_made_gets, &gets);
    sim_bucket_set_faults(m.store, (struct sim_bucket_faults){.is_down = true});
    model_await(&m, &is_done);
    assert_int_equal(r->error.code, ERR_UNREACHABLE);
    assert_int_equal(r->damage_count, 0);
}

TEST(test_canceled_check_makes_no_more_requests)
{
    uint64_t gets = 5;
    start();
    sim_run_until(m.sim, NS_PER_S, has_made_gets, &gets);
    archive_verify_destroy(verify);
    verify = NULL;
    sim_run_for(m.sim, NS_PER_S);
    assert_false(is_done);
    assert_int_equal(sim_bucket_counts(m.store).gets, gets);
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
