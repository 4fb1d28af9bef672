/* Plans cuts for a model of one partition, in which each entry has one record, and applies them to a catalog.
 */
#include "node/archive/backup/plan.h"
#include "node/cluster/metadata/metadata.h"
#include "proto/error.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { GROUP = 7, NODES = 3, ENTRY_BYTES = 100, FINAL_BYTES = 64000, MERGE_COUNT = 4, ALL = 1 << 30 };
enum {
    CONSISTENT = FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT,
    STALE = FLOTILLA__ARCHIVE__CONSISTENCY__STALE,
    INCOMPLETE = FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE,
};

static struct model {
    struct catalog catalog;
    struct rewrite_policy policy;
    Flotilla__Archive__Image metadata, partition; /* Node 1 leads both. */
    uint64_t terms[NODES];                        /* The partition's term on each node; 0 if it is silent. */
    uint64_t previous_term;                       /* What the leader's log has before an uploaded range. */
    uint32_t dead_bytes;                          /* What other groups add to each object. */
    uint64_t uploaded_bytes;
} m;

static void set_end(Flotilla__Archive__Image *image, uint64_t last_index)
{
    image->last_index = last_index;
    image->end_offset = (int64_t)last_index;
    image->size_bytes = (last_index + 1 - image->first_index) * ENTRY_BYTES;
}

static int set_up(void **)
{
    static uint32_t voters[NODES] = {1, 2, 3};
    m = (struct model){.policy = {.final_bytes = FINAL_BYTES, .merge_count = MERGE_COUNT},
                       .terms = {2, 2, 2},
                       .previous_term = 2};
    catalog_init(&m.catalog);
    flotilla__archive__image__init(&m.metadata);
    m.metadata.term = m.metadata.last_term = 2;
    m.metadata.voters = voters;
    m.metadata.n_voters = NODES;
    m.metadata.first_index = 1;
    set_end(&m.metadata, 10);
    m.partition = m.metadata;
    m.partition.id = GROUP;
    return 0;
}

static int tear_down(void **)
{
    catalog_clear(&m.catalog);
    id_map_close(&m.policy.emptied);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static Flotilla__Archive__Extent upload_range(const Flotilla__Archive__Range *range, uint64_t entries_max)
{
    const Flotilla__Archive__Image *image = range->group_id == GROUP ? &m.partition : &m.metadata;
    Flotilla__Archive__Extent e = FLOTILLA__ARCHIVE__EXTENT__INIT;
    e.object_cut = catalog_number(&m.catalog) + 1;
    e.object_id = m.uploaded_bytes + 1;
    e.size = ENTRY_BYTES;
    e.last_index = image->snapshot_index;
    if (range->first_index != 0) {
        e.first_index = range->first_index;
        e.last_index = range->last_index < e.first_index + entries_max ? range->last_index
                                                                       : e.first_index + entries_max - 1;
        e.size *= (uint32_t)(e.last_index + 1 - e.first_index);
        e.first_offset = (int64_t)e.first_index - 1;
        e.end_offset = (int64_t)e.last_index;
        e.previous_term = m.previous_term;
        e.last_term = image->last_term;
        e.cleaned_offset = image->cleaned_offset;
        e.horizon_offset = image->horizon_offset;
        e.level = range->level;
    }
    e.object_size = e.size + m.dead_bytes;
    m.uploaded_bytes += e.size;
    return e;
}

/* Takes a cut in which each range gets at most this many entries, and returns its consistency. */
static int take_cut(uint64_t entries_max)
{
    Flotilla__Archive__Image *images[] = {&m.metadata, &m.partition};
    uint64_t ids[] = {METADATA_GROUP_ID, GROUP}, terms[NODES][2];
    Flotilla__Archive__Report reports[NODES];
    struct cut_plan *plan = cut_plan_create(&m.catalog);
    cut_plan_add_group(plan, METADATA_GROUP_ID);
    cut_plan_add_group(plan, GROUP);
    for (unsigned i = 0; i < NODES; i++) {
        flotilla__archive__report__init(&reports[i]);
        terms[i][0] = m.metadata.term;
        terms[i][1] = m.terms[i];
        reports[i].images = images;
        reports[i].n_images = i == 0 ? 2 : 0;
        reports[i].group_ids = ids;
        reports[i].terms = terms[i];
        reports[i].n_group_ids = reports[i].n_terms = m.terms[i] != 0 ? 2 : 1;
        cut_plan_add_report(plan, i + 1, &reports[i]);
    }
    cut_plan_accept_images(plan);
    cut_plan_choose_ranges(plan, &m.policy, ALL);

    Flotilla__Archive__Extent extents[6], *list[6];
    uint32_t positions[6];
    Flotilla__Archive__Uploaded uploaded = {.extents = list, .ranges = positions};
    const Flotilla__Archive__Upload *upload = cut_plan_upload(plan, 1);
    for (uint32_t i = 0; upload != NULL && i < upload->n_ranges; i++) {
        extents[i] = upload_range(upload->ranges[i], entries_max);
        list[uploaded.n_extents++] = &extents[i];
        positions[uploaded.n_ranges++] = i;
    }
    cut_plan_add_uploaded(plan, 1, &uploaded);

    struct cut_plan_result result = cut_plan_finish(plan);
    Flotilla__Archive__Header header = FLOTILLA__ARCHIVE__HEADER__INIT;
    header.number = catalog_number(&m.catalog) + 1;
    header.full_cut = 1;
    result.cut.header = &header;
    assert_int_equal(catalog_apply(&m.catalog, &result.cut), 0);
    cut_plan_destroy(plan);
    return (int)result.consistency;
}

static const struct catalog_group *archived(void)
{
    return catalog_group(&m.catalog, GROUP);
}

TEST(test_unchanged_groups_upload_nothing)
{
    assert_int_equal(take_cut(ALL), CONSISTENT);
    uint64_t before = m.uploaded_bytes;
    assert_int_equal(take_cut(ALL), CONSISTENT);
    assert_int_equal(m.uploaded_bytes, before);
}

TEST(test_leader_without_majority_in_its_term_leaves_group_stale)
{
    take_cut(ALL);
    set_end(&m.partition, 20);
    m.terms[1] = 3;
    m.terms[2] = 0;
    assert_int_equal(take_cut(ALL), STALE);
    assert_int_equal(archived()->last_index, 10);
    m.terms[2] = 1;
    assert_int_equal(take_cut(ALL), CONSISTENT);
    assert_int_equal(archived()->last_index, 20);
}

TEST(test_omitted_remote_log_is_the_catalogs_or_the_image_is_rejected)
{
    m.partition.remote_sequence = 5;
    assert_int_equal(take_cut(ALL), STALE);
    m.partition.remote = catalog_pack_remote(&(struct remote_log){.sequence = 5, .first_offset = 9});
    assert_int_equal(take_cut(ALL), CONSISTENT);
    free(m.partition.remote.data);
    m.partition.remote = (ProtobufCBinaryData){0};
    assert_int_equal(take_cut(ALL), CONSISTENT);
    m.partition.first_index = 50; /* The group starts over. */
    m.partition.snapshot_index = 55;
    set_end(&m.partition, 60);
    assert_int_equal(take_cut(ALL), CONSISTENT);
    assert_int_equal(archived()->remote.first_offset, 9);
    m.partition.remote_sequence++;
    assert_int_equal(take_cut(ALL), STALE);
    m.partition.remote_sequence--;
    m.partition.term++;
    assert_int_equal(take_cut(ALL), STALE);
}

TEST(test_interrupted_upload_continues_with_next_cut)
{
    set_end(&m.partition, 100);
    m.partition.snapshot_index = 70;
    assert_int_equal(take_cut(40), INCOMPLETE);
    assert_int_equal(take_cut(40), STALE);
    assert_int_equal(take_cut(40), CONSISTENT);
    assert_int_equal(m.uploaded_bytes, (10 + 100 + 1) * ENTRY_BYTES);
}

TEST(test_log_trimmed_past_archive_starts_over_from_snapshot)
{
    take_cut(ALL);
    m.partition.first_index = 50;
    m.partition.snapshot_index = 55;
    set_end(&m.partition, 60);
    assert_int_equal(take_cut(ALL), CONSISTENT);
    assert_int_equal(archived()->extent_count, 1);
    assert_int_equal(archived()->extents[0].first_index, 50);
    assert_int_equal(archived()->snapshot.last_index, 55);
}

TEST(test_diverged_log_is_not_appended_to_archive)
{
    take_cut(ALL);
    set_end(&m.partition, 15);
    m.previous_term = m.partition.last_term = 4098;
    assert_int_equal(take_cut(ALL), INCOMPLETE);
    assert_int_equal(take_cut(ALL), CONSISTENT);
    assert_int_equal(archived()->extent_count, 1);
    assert_int_equal(archived()->extents[0].last_term, 4098);
}

TEST(test_archive_that_would_miss_tombstone_starts_over)
{
    take_cut(ALL);
    set_end(&m.partition, 30);
    m.partition.snapshot_index = 30;
    m.partition.cleaned_offset = 25;
    m.partition.horizon_offset = 10; /* The archive has the tombstones below this. */
    take_cut(ALL);
    assert_int_equal(archived()->extents[0].cleaned_offset, 0);
    set_end(&m.partition, 50);
    m.partition.cleaned_offset = m.partition.horizon_offset = 31;
    take_cut(ALL);
    assert_int_equal(archived()->extent_count, 1);
}

TEST(test_compacted_log_is_refreshed_from_its_start)
{
    for (uint64_t last = 20000; last <= 60000; last += 20000) {
        set_end(&m.partition, last);
        take_cut(ALL);
    }
    m.partition.snapshot_index = 60000;
    m.partition.cleaned_offset = 60000;
    m.partition.horizon_offset = 50000;
    m.partition.size_bytes = ENTRY_BYTES;
    for (size_t refreshed = 1; refreshed <= 3; refreshed++) {
        take_cut(ALL);
        for (size_t i = 0; i < 3; i++)
            assert_int_equal(archived()->extents[i].cleaned_offset, i < refreshed ? 60000 : 0);
    }
}

TEST(test_log_with_removals_is_refreshed_from_its_oldest_upload)
{
    for (int64_t i = 0; i < 3; i++) {
        set_end(&m.partition, 20000 * (uint64_t)(i + 1));
        take_cut(ALL);
    }
    archived()->extents[0].object_ms = archived()->extents[2].object_ms = 1;
    take_cut(ALL);
    assert_int_equal(archived()->extents[1].object_cut, 2);
    m.partition.size_bytes = ENTRY_BYTES;
    take_cut(ALL);
    assert_int_equal(archived()->extents[0].object_cut, 1);
    assert_int_equal(archived()->extents[1].object_cut, catalog_number(&m.catalog));
}

TEST(test_small_extents_are_merged_at_limited_cost)
{
    enum { CUTS = 3000, LEVELS = 5 }; /* 4^5 entries exceed FINAL_BYTES. */
    for (uint64_t i = 1; i <= CUTS; i++) {
        set_end(&m.partition, 10 + i);
        assert_int_equal(take_cut(ALL), CONSISTENT);
        assert_in_range(archived()->extent_count, 1, LEVELS * MERGE_COUNT + i * ENTRY_BYTES / FINAL_BYTES);
    }
    assert_in_range(m.uploaded_bytes, CUTS * ENTRY_BYTES, (LEVELS + 1) * CUTS * ENTRY_BYTES);
}

static uint64_t object_after_cleaning(uint32_t dead_bytes, int64_t expired_ms)
{
    catalog_clear(&m.catalog);
    m.dead_bytes = dead_bytes;
    take_cut(ALL);
    rewrite_select_objects(&m.policy, &m.catalog, 0, expired_ms);
    take_cut(ALL);
    return archived()->extents[0].object_cut;
}

TEST(test_extents_leave_object_that_is_mostly_unused_or_old)
{
    assert_int_equal(object_after_cleaning(9 * ENTRY_BYTES, -1), 1);
    assert_int_equal(object_after_cleaning(11 * ENTRY_BYTES, -1), 2);
    assert_int_equal(object_after_cleaning(0, 0), 1);
    assert_int_equal(object_after_cleaning(1, 0), 2);
}

TEST(test_cut_with_hole_is_rejected)
{
    take_cut(ALL);
    struct slice packed = catalog_pack(&m.catalog, m.catalog.header);
    Flotilla__Archive__Cut *cut = flotilla__archive__cut__unpack(NULL, packed.size, packed.data);
    assert_int_equal(catalog_apply(&m.catalog, cut), 0);
    cut->groups[1]->last_index++;
    assert_int_equal(catalog_apply(&m.catalog, cut), ERR_CORRUPT);
    assert_int_equal(catalog_number(&m.catalog), 0);
    flotilla__archive__cut__free_unpacked(cut, NULL);
    slice_unref(&packed);
}

static void add_final_extents(unsigned count)
{
    while (count-- > 0) {
        set_end(&m.partition, m.partition.last_index + FINAL_BYTES / ENTRY_BYTES);
        take_cut(ALL);
    }
}

TEST(test_sections_of_any_size_give_the_same_catalog)
{
    add_final_extents(10);
    Flotilla__Archive__Header header = *m.catalog.header;
    header.full_cut = header.number;
    header.sections = 1;
    struct slice expected = catalog_pack(&m.catalog, &header);
    for (size_t limit = 1; limit < 15; limit++) {
        struct catalog sections, loaded;
        catalog_init(&sections);
        catalog_init(&loaded);
        for (struct catalog_cursor at = {0}; !at.is_done;) {
            struct slice part = catalog_pack_part(&m.catalog, &header, &at, limit);
            Flotilla__Archive__Cut *cut = flotilla__archive__cut__unpack(NULL, part.size, part.data);
            assert_in_range(part.size, 1, 100 + 50 * limit);
            assert_true(!at.is_done || catalog_apply(&loaded, cut) == ERR_CORRUPT);
            assert_true(at.is_done ? catalog_apply_with(&loaded, &sections, cut) == 0
                                   : catalog_add_section(&sections, cut));
            flotilla__archive__cut__free_unpacked(cut, NULL);
            slice_unref(&part);
        }
        struct slice actual = catalog_pack(&loaded, &header);
        assert_int_equal(actual.size, expected.size);
        assert_memory_equal(actual.data, expected.data, actual.size);
        slice_unref(&actual);
        catalog_clear(&loaded);
    }
    slice_unref(&expected);
}

TEST(test_long_log_is_examined_in_turns_that_reach_every_extent)
{
    add_final_extents(500);
    const struct catalog_group *g = catalog_group(&m.catalog, GROUP);
    assert_int_equal(g->unchanged_count, g->extent_count - 1);
    for (size_t i = 0; i < g->extent_count; i++) {
        Flotilla__Archive__Range range;
        unsigned found = 0;
        id_map_add(&m.policy.emptied, g->extents[i].object_id, &m);
        for (m.policy.round = 0; m.policy.round < 7; m.policy.round++)
            found += rewrite_choose(&m.policy, g, &m.partition, &range) > 0;
        assert_in_range(found, 1, 3);
        id_map_remove(&m.policy.emptied, g->extents[i].object_id);
    }
}
