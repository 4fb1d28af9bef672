/* Tests which objects the sweep of remote/ deletes, with catalogs that have the Raft group GROUP or none. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/archive/remote/sweep.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "proto/util/units.h"
#include "tests/unit/archive/helper_model.h"
#include "tests/unit/seed.h"
#include <stdlib.h>

enum { GROUP = 5, TERM = 3, BOUNDARY = 1, NEWEST = 2 };

static uint64_t seed;
static struct model m;
static struct remote_log remote;
static Flotilla__Archive__Header header; /* For the next cut. */
static bool is_done;

static int set_up(void **)
{
    model_open(&m, sim_create(seed), 1);
    flotilla__archive__header__init(&header);
    header.format = ARCHIVE_FORMAT;
    header.consistency = FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT;
    header.settled_group_id = GROUP + 1;
    return 0;
}

static int tear_down(void **)
{
    remote_log_close(&remote);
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

static void on_put(struct bucket_req *req, int status)
{
    assert_int_equal(status, 0);
    on_done(req);
}

static void put(const char *name, struct slice content)
{
    struct bucket_req req = {0};
    bucket_put(m.bucket, &req, name, content, on_put);
    model_await(&m, &is_done);
}

static const char *name_of(uint64_t group, uint64_t term, uint64_t sequence, uint32_t nonce)
{
    static char name[BUCKET_NAME_SIZE];
    return remote_object_name(group, (struct remote_object){term, sequence, nonce}, name);
}

static void upload(const char *name)
{
    put(name, slice_copy("x", 1));
}

static void find(void *wanted, const char *name, const void *bytes, size_t size)
{
    (void)bytes;
    (void)size;
    if (*(const char **)wanted != NULL && strcmp(*(const char **)wanted, name) == 0)
        *(const char **)wanted = NULL;
}

static bool exists(const char *name)
{
    sim_bucket_each(m.store, find, &name);
    return name == NULL;
}

static bool has(uint64_t sequence)
{
    return exists(name_of(GROUP, TERM, sequence, 0));
}

static void apply(struct remote_change change)
{
    struct bytes entry = {0};
    change.sequence = remote.sequence + 1;
    if (change.kind != REMOTE_TRIM)
        change.part.object = (struct remote_object){TERM, change.sequence, 0};
    remote_change_encode(&change, &entry);
    assert_int_equal(remote_log_apply(&remote, entry.data, entry.size), 0);
    bytes_close(&entry);
}

/* Each chunk has one offset and one byte. */
static void add_chunks(unsigned count)
{
    for (; count > 0; count--) {
        int64_t at = remote_log_end_offset(&remote);
        apply((struct remote_change){.kind = REMOTE_ADD_CHUNK,
                                     .part = {.level = REMOTE_CHUNK,
                                              .size = 1,
                                              .first_offset = at,
                                              .end_offset = at + 1,
                                              .first_byte = (uint64_t)at,
                                              .end_byte = (uint64_t)at + 1}});
        upload(name_of(GROUP, TERM, remote.sequence, 0));
    }
}

/* Replaces all parts. */
static void add_page(void)
{
    struct bytes listing = {0};
    struct remote_part page = remote_parts_summarize(remote.parts, remote.count);
    remote_listing_encode(&(struct remote_listing){.parts = remote.parts, .count = remote.count}, &listing);
    page.size = (uint32_t)listing.size;
    apply((struct remote_change){.kind = REMOTE_ADD_PAGE, .part = page});
    put(name_of(GROUP, TERM, remote.sequence, 0), slice_copy(listing.data, listing.size));
    bytes_close(&listing);
}

static void trim(int64_t offset)
{
    apply(
        (struct remote_change){.kind = REMOTE_TRIM, .first_offset = offset, .first_byte = (uint64_t)offset});
}

/* Writes a full cut. With the term 0, it lacks the group. */
static void cut(uint64_t number, uint64_t leader_term)
{
    char name[BUCKET_NAME_SIZE];
    Flotilla__Archive__Group group = FLOTILLA__ARCHIVE__GROUP__INIT, *groups = &group;
    Flotilla__Archive__Cut message = FLOTILLA__ARCHIVE__CUT__INIT;
    header.number = header.full_cut = number;
    group.id = GROUP;
    group.first_index = 1;
    group.leader_term = leader_term;
    group.remote = catalog_pack_remote(&remote);
    message.header = &header;
    message.groups = &groups;
    message.n_groups = leader_term != 0;
    assert_int_equal(catalog_apply(&m.catalog, &message), 0);
    put(archive_cut_name(number, name), catalog_pack(&m.catalog, &header));
    free(group.remote.data);
}

static const char *allow(void *data, const char *name)
{
    (void)data, (void)name;
    return NULL;
}

static struct remote_sweep *start(uint64_t boundary)
{
    bucket_set_guard(m.bucket, allow, NULL);
    return remote_sweep_start(
        &(struct remote_sweep_options){m.env, m.logger, m.bucket, boundary, &m.catalog, on_done, NULL});
}

/* Returns the number of deleted objects. */
static uint64_t sweep(uint64_t boundary)
{
    uint64_t before = sim_bucket_counts(m.store).objects;
    struct remote_sweep *s = start(boundary);
    model_await(&m, &is_done);
    remote_sweep_destroy(s);
    return before - sim_bucket_counts(m.store).objects;
}

TEST(test_trimmed_chunks_stay_until_boundary_has_trimmed_them)
{
    add_chunks(4);
    add_page();
    trim(1);
    cut(BOUNDARY, TERM);
    trim(3);
    cut(NEWEST, TERM);
    assert_int_equal(sweep(BOUNDARY), 1);
    assert_false(has(1));
    m.env->sabotage = SABOTAGE_REMOTE_SWEPT_EARLY;
    assert_int_equal(sweep(BOUNDARY), 2);
    assert_true(has(4) && has(5));
}

TEST(test_orphans_are_deleted_unless_they_can_still_be_committed)
{
    add_chunks(2);
    cut(BOUNDARY, TERM);
    add_chunks(1);
    cut(NEWEST, TERM + 1);
    upload(name_of(GROUP, TERM, 2, 7));
    upload(name_of(GROUP, TERM - 1, 9, 0));
    upload(name_of(GROUP, TERM, 3, 7));
    upload(name_of(GROUP, TERM + 1, 4, 0));
    upload(name_of(GROUP, TERM + 2, 1, 0));
    upload(REMOTE_FOLDER "notes.txt");
    m.env->sabotage = SABOTAGE_REMOTE_ORPHANS_KEPT;
    assert_int_equal(sweep(BOUNDARY), 0);
    m.env->sabotage = SABOTAGE_NONE;
    assert_int_equal(sweep(BOUNDARY), 2);
    assert_false(exists(name_of(GROUP, TERM, 2, 7)) || exists(name_of(GROUP, TERM - 1, 9, 0)));
    assert_int_equal(sweep(NEWEST), 1);
    assert_false(exists(name_of(GROUP, TERM, 3, 7)));
}

TEST(test_deleted_group_is_swept_and_later_group_is_not)
{
    add_chunks(3);
    upload(name_of(GROUP + 1, 1, 1, 0));
    cut(BOUNDARY, TERM);
    cut(NEWEST, 0);
    assert_int_equal(sweep(BOUNDARY), 0);
    assert_int_equal(sweep(NEWEST), 3);
    assert_true(exists(name_of(GROUP + 1, 1, 1, 0)));
}

TEST(test_partition_that_went_back_keeps_its_chunks)
{
    struct remote_log survivor = {0};
    add_chunks(3);
    remote_log_copy(&survivor, &remote);
    trim(2);
    cut(BOUNDARY, TERM);
    remote_log_close(&remote);
    remote = survivor;
    cut(NEWEST, TERM + 1);
    assert_int_equal(sweep(BOUNDARY), 0);
}

TEST(test_partition_whose_term_went_back_keeps_chunks_of_window)
{
    cut(BOUNDARY, TERM + 1);
    add_chunks(2);
    cut(2, TERM);
    trim(1);
    cut(3, TERM);
    assert_int_equal(sweep(BOUNDARY), 0);
    assert_int_equal(sweep(3), 1);
}

TEST(test_only_restore_points_of_one_history_prove_anything)
{
    add_chunks(1);
    header.consistency = FLOTILLA__ARCHIVE__CONSISTENCY__STALE;
    header.stale_group_ids = (uint64_t[]){GROUP};
    header.n_stale_group_ids = 1;
    cut(1, 0);
    header.n_stale_group_ids = 0;
    header.consistency = FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT;
    cut(2, 0);
    assert_int_equal(sweep(1), 0);
    m.catalog.header->consistency = FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE;
    assert_int_equal(sweep(2), 0);
    header.consistency = FLOTILLA__ARCHIVE__CONSISTENCY__STALE; /* In other groups. */
    header.restarted_ms = 1;
    cut(3, 0);
    assert_int_equal(sweep(2), 0);
    assert_int_equal(sweep(9), 0);
    assert_int_equal(sweep(3), 1);
}

TEST(test_cut_without_settled_group_proves_nothing)
{
    header.settled_group_id = 0;
    cut(BOUNDARY, 0);
    add_chunks(1);
    header.settled_group_id = GROUP + 1;
    cut(NEWEST, 0);
    assert_int_equal(sweep(BOUNDARY), 0);
    assert_int_equal(sweep(NEWEST), 1);
}

TEST(test_unreadable_page_protects_only_its_group)
{
    add_chunks(3);
    add_page();
    trim(1);
    cut(BOUNDARY, TERM);
    upload(name_of(GROUP - 1, 1, 1, 0));
    assert_true(sim_bucket_corrupt(m.store, name_of(GROUP, TERM, 4, 0), 40));
    assert_int_equal(sweep(BOUNDARY), 1);
    assert_true(sim_bucket_lose(m.store, name_of(GROUP, TERM, 4, 0)));
    assert_int_equal(sweep(BOUNDARY), 0);
    assert_true(has(1) && has(2) && has(3));
}

TEST(test_long_log_is_swept_in_several_passes_and_can_be_abandoned)
{
    m.env->small_thresholds = 1u << THRESHOLD_REMOTE;
    add_chunks(1100);
    add_page();
    trim(1030);
    cut(BOUNDARY, TERM);
    for (uint64_t us = 0; us < 40000; us += 997) {
        struct remote_sweep *s = start(BOUNDARY);
        sim_run_for(m.sim, us * 1000);
        remote_sweep_destroy(s);
    }
    is_done = false;
    sweep(BOUNDARY);
    for (uint64_t sequence = 1; sequence <= 1101; sequence++)
        assert_int_equal(has(sequence), sequence > 1030);
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
