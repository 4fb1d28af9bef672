/* Tests the reader and the filler against archives that a model writes. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/archive/catalog/history.h"
#include "node/consensus/raft_group.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/error.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/archive/helper_model.h"
#include "tests/unit/seed.h"
#include <stdio.h>
#include <stdlib.h>

enum { GROUPS_MAX = 200, SEGMENT_BYTES = 4096, NODE_ID = 1 };

static uint64_t seed;
static struct model m;
static struct model_node node;
static struct sim_host *host;
static struct fill_target targets[GROUPS_MAX];
static uint64_t segment_bytes;

static void open_node(void)
{
    model_node_open(&node, &m, host, "/restore", NODE_ID, 0);
}

static void begin(unsigned groups)
{
    struct sim *sim = sim_create(seed++);
    model_open(&m, sim, groups);
    host = sim_host_create(sim, "node");
    segment_bytes = SEGMENT_BYTES;
    open_node();
}

static void end(void)
{
    model_node_close(&node);
    assert_int_equal(sim_host_open_files(host), 0);
    model_stop(&m);
    sim_destroy(m.sim);
    model_free(&m);
}

static void start(void (*operation)(struct filler *, const struct fill_target *, size_t, filler_cb, void *),
                  const struct catalog *catalog, unsigned count)
{
    for (unsigned id = 0; id < count; id++)
        targets[id] = (struct fill_target){.group = catalog_group(catalog, id),
                                           .segment_bytes = segment_bytes,
                                           .voters = {{NODE_ID, 2, 3}, 3}};
    operation(node.filler, targets, count, model_node_done, &node);
}

/* Returns the number of bytes that it has downloaded. */
static uint64_t fill(void)
{
    uint64_t before = sim_bucket_counts(m.store).get_bytes;
    start(filler_fill, &m.catalog, m.group_count);
    if (model_node_await(&node) != 0)
        fail_msg("%s", node.result.error.message);
    assert_int_equal(filler_progress(node.filler).done_bytes, filler_progress(node.filler).total_bytes);
    return sim_bucket_counts(m.store).get_bytes - before;
}

static void crash(void)
{
    sim_host_crash(host);
    sim_host_restart(host);
    open_node();
}

/* ---- reading the result ---- */

struct found {
    const struct model_group *group;
    struct log *log;
    bool is_done;
    uint64_t first_index, last_index, last_term, removed, size_bytes;
    struct journal_group state;
};

static void on_open(struct log_open_req *req, int status, struct log *log,
                    const struct log_recovery *recovery)
{
    struct found *f = req->data;
    assert_int_equal(status, 0);
    if (recovery->corrupt)
        fail_msg("%s", error_describe(recovery->error));
    f->log = log;
    f->is_done = true;
}

static void on_closed(void *flag)
{
    *(bool *)flag = true;
}

static int check_entry(void *data, const struct log_entry *entry)
{
    struct found *f = data;
    struct slice bytes = entry->bytes;
    for (uint64_t i = entry->index; i < log_entry_end_index(entry); i++) {
        const struct model_entry *expected = &f->group->entries[i];
        assert_int_equal(entry->term, expected->term);
        assert_true(entry->kind != LOG_GAP || expected->is_removed);
        f->removed += entry->kind == LOG_GAP;
        if (entry->kind == LOG_DATA) {
            assert_int_equal(bytes.size, expected->batch.size);
            assert_memory_equal(bytes.data, expected->batch.data, bytes.size);
        }
    }
    slice_unref(&bytes);
    return 0;
}

static uint64_t snapshot_index(struct slice packed)
{
    if (packed.size == 0)
        return 0;
    Flotilla__SnapshotRecord *record = flotilla__snapshot_record__unpack(NULL, packed.size, packed.data);
    uint64_t index = record->index;
    flotilla__snapshot_record__free_unpacked(record, NULL);
    return index;
}

static void close_filler(void)
{
    bool is_closed = false;
    if (node.filler == NULL)
        return;
    filler_close(node.filler, on_closed, &is_closed);
    model_await(&m, &is_closed);
    node.filler = NULL;
}

/* Compares a log with the model up to the group's end. This closes the filler. */
static struct found check_log(const struct catalog_group *g)
{
    char path[64];
    struct found f = {.group = &m.groups[g->id]};
    struct log_open_req req = {.data = &f};
    close_filler();
    snprintf(path, sizeof path, "/restore/groups/%016llx", (unsigned long long)g->id);
    const struct log_options options = {.env = sim_host_env(host),
                                        .logger = m.logger,
                                        .flusher = node.flusher,
                                        .journal = node.journal,
                                        .raft_group_id = g->id,
                                        .name = "check",
                                        .directory = path,
                                        .segment_bytes = segment_bytes};
    assert_int_equal(log_open(&options, &req, on_open), 0);
    model_await(&m, &f.is_done);
    f.first_index = log_first_index(f.log);
    f.last_index = log_last_index(f.log);
    f.last_term = log_last_term(f.log);
    f.size_bytes = log_size_bytes(f.log);
    assert_in_range(f.first_index, 1, g->first_index);
    assert_int_equal(log_end_offset(f.log), g->end_offset);
    assert_int_equal(log_load(f.log, f.first_index, g->last_index, check_entry, &f), 0);
    log_close(f.log, true, on_closed, &f.is_done);
    model_await(&m, &f.is_done);
    journal_get(node.journal, g->id, &f.state);
    assert_false(f.state.corrupt || f.state.wiped || f.state.fetched_from != 0);
    assert_int_equal(snapshot_index(f.state.snapshot), g->snapshot.last_index);
    assert_true(f.state.cleaning.horizon_offset <= f.state.cleaning.cleaned_offset);
    return f;
}

static void reopen(void)
{
    model_node_close(&node);
    open_node();
}

/* Checks all logs, and returns what it has found in the first. */
static struct found check(bool is_sealed)
{
    struct found f = {0};
    for (unsigned id = m.group_count; id-- > 0;) {
        const struct catalog_group *g = catalog_group(&m.catalog, id);
        f = check_log(g);
        assert_int_equal(f.last_index, g->last_index + is_sealed);
        assert_int_equal(f.last_term, g->last_term + (is_sealed ? RAFT_GROUP_TAKEOVER_TERM_GAP : 0));
        if (!is_sealed)
            continue;
        assert_int_equal(f.state.term, f.last_term);
        assert_int_equal(f.state.members.index, f.last_index);
    }
    reopen();
    return f;
}

static void append_and_cut(unsigned cuts, unsigned batches)
{
    for (; cuts > 0; cuts--) {
        for (unsigned id = 0; id < m.group_count; id++)
            model_append(&m, id, batches);
        model_cut(&m, false);
    }
}

/* ---- tests ---- */

TEST(test_many_groups_share_requests_syncs_and_files)
{
    enum { CUTS = 30 };
    begin(GROUPS_MAX);
    segment_bytes = 1 << 20;
    append_and_cut(CUTS - 1, 1);
    for (unsigned id = 0; id < GROUPS_MAX; id += 2) {
        model_rewrite(&m, id, 1, 3);
        model_snapshot(&m, id);
    }
    model_cut(&m, false);
    uint64_t gets = sim_bucket_counts(m.store).gets;
    fill();
    assert_in_range(sim_bucket_counts(m.store).gets - gets, CUTS, CUTS + 1);
    assert_in_range(flusher_stats(node.flusher)->flushes, GROUPS_MAX, GROUPS_MAX * CUTS / 4);
    assert_in_range(sim_host_open_files(host), 0, 20);
    uint64_t syncs = sim_disk_sync_count(host);
    start(filler_seal, &m.catalog, GROUPS_MAX);
    assert_int_equal(model_node_await(&node), 0);
    assert_in_range(sim_disk_sync_count(host) - syncs, GROUPS_MAX, GROUPS_MAX + 10);
    check(true);
    end();
}

TEST(test_fill_of_complete_logs_downloads_nothing_and_undoes_a_seal)
{
    begin(3);
    append_and_cut(3, 5);
    model_snapshot(&m, 1);
    model_snapshot(&m, 2);
    m.groups[2].first_index = m.groups[2].last_index + 1;
    model_cut(&m, false);
    assert_true(fill() > 0);
    start(filler_seal, &m.catalog, 3);
    assert_int_equal(model_node_await(&node), 0);
    check(true);
    assert_int_equal(fill(), 0);
    check(false);
    end();
}

static void count_name(void *count, const char *name)
{
    (void)name;
    ++*(unsigned *)count;
}

TEST(test_fill_erases_other_logs)
{
    unsigned directories = 0;
    struct journal_group left;
    begin(3);
    model_snapshot(&m, 2);
    append_and_cut(1, 5);
    fill();
    reopen();
    start(filler_fill, &m.catalog, 2);
    assert_int_equal(model_node_await(&node), 0);
    assert_int_equal(env_dir_list(sim_host_env(host), "/restore/groups", count_name, &directories), 0);
    assert_int_equal(directories, 2);
    journal_get(node.journal, 2, &left);
    assert_int_equal(left.snapshot.size, 0);
    end();
}

TEST(test_following_trims_the_log_and_downloads_only_new_entries)
{
    begin(1);
    m.record_bytes = 500;
    for (unsigned cut = 0; cut < 20; cut++) {
        model_append(&m, 0, 10);
        model_snapshot(&m, 0);
        m.groups[0].first_index = cut < 5 ? 1 : m.groups[0].last_index - 45;
        model_cut(&m, false);
        assert_in_range(fill(), 5000, 7000);
    }
    assert_in_range(check(false).first_index, m.groups[0].first_index - 10, m.groups[0].first_index);
    end();
}

TEST(test_log_that_ends_inside_a_gap_continues)
{
    begin(1);
    append_and_cut(1, 10);
    fill();
    model_append(&m, 0, 10);
    model_compact(&m, 0, 8, 17);
    m.groups[0].cleaning.cleaned_offset = 20;
    model_snapshot(&m, 0);
    model_rewrite(&m, 0, 1, 22);
    model_cut(&m, false);
    fill();
    struct found f = check(false);
    assert_int_equal(f.removed, 5);
    assert_int_equal(f.state.cleaning.cleaned_offset, 0);
    end();
}

TEST(test_log_that_would_miss_a_tombstone_starts_over)
{
    begin(1);
    append_and_cut(1, 10);
    fill();
    model_append(&m, 0, 10);
    model_compact(&m, 0, 8, 17);
    m.groups[0].cleaning = (struct log_cleaning){.cleaned_offset = 20, .horizon_offset = 15};
    model_snapshot(&m, 0);
    model_rewrite(&m, 0, 1, 22);
    model_cut(&m, false);
    fill();
    struct found f = check(false);
    assert_int_equal(f.removed, 10);
    assert_true(log_cleaning_equal(f.state.cleaning, m.groups[0].cleaning));
    end();
}

TEST(test_cleaned_offset_is_that_of_the_least_cleaned_extent)
{
    begin(1);
    append_and_cut(3, 10);
    model_compact(&m, 0, 4, 6);
    m.groups[0].cleaning = (struct log_cleaning){.cleaned_offset = 30, .horizon_offset = 25};
    model_snapshot(&m, 0);
    model_rewrite(&m, 0, 1, 12);
    model_cut(&m, false);
    fill();
    assert_true(log_cleaning_equal(check(false).state.cleaning, (struct log_cleaning){10, 10, 0}));
    end();
}

TEST(test_log_far_larger_than_the_archive_starts_over)
{
    begin(1);
    m.record_bytes = 1000;
    append_and_cut(1, 50);
    fill();
    model_compact(&m, 0, 3, 50);
    m.groups[0].cleaning.cleaned_offset = 50;
    model_snapshot(&m, 0);
    model_rewrite(&m, 0, 1, 52);
    model_cut(&m, false);
    fill();
    assert_in_range(check(false).size_bytes, 2000, 3000);
    end();
}

/* The new history has the same offsets, and ends before, at and after the old one. */
TEST(test_diverged_log_starts_over)
{
    begin(4);
    for (unsigned id = 0; id < 4; id++) {
        model_append(&m, id, 5);
        model_elect(&m, id, 3);
    }
    append_and_cut(1, 5);
    fill();
    for (unsigned id = 0; id < 4; id++) {
        model_diverge(&m, id, 8);
        model_elect(&m, id, 4);
        model_append(&m, id, 4 + id);
    }
    model_rewrite(&m, 3, 1, 13);
    model_cut(&m, false);
    fill();
    check(false);
    end();
}

static void on_history(struct history_req *req, int status)
{
    assert_int_equal(status, 0);
    *(bool *)req->data = true;
}

TEST(test_earlier_restore_point_does_not_inherit_a_later_compaction)
{
    bool is_done = false;
    struct history_req req = {.data = &is_done};
    struct catalog earlier;
    begin(1);
    append_and_cut(3, 10);
    model_compact(&m, 0, 4, 6);
    m.groups[0].cleaning.cleaned_offset = 30;
    model_snapshot(&m, 0);
    model_rewrite(&m, 0, 1, 12);
    model_cut(&m, false);
    sim_bucket_lose(m.store, m.object_names[3]);
    start(filler_fill, &m.catalog, 1);
    assert_int_equal(model_node_await(&node), ERR_NOT_FOUND);
    catalog_init(&earlier);
    history_load(&req, m.bucket, (struct history_query){.target = HISTORY_CUT, .number = 2}, &earlier,
                 on_history);
    model_await(&m, &is_done);
    start(filler_fill, &earlier, 1);
    assert_int_equal(model_node_await(&node), 0);
    assert_int_equal(check_log(catalog_group(&earlier, 0)).removed, 0);
    history_close(&req);
    catalog_clear(&earlier);
    end();
}

TEST(test_bad_object_is_named)
{
    begin(2);
    append_and_cut(4, 5);
    sim_bucket_corrupt(m.store, m.object_names[3], 300);
    start(filler_fill, &m.catalog, 2);
    assert_int_equal(model_node_await(&node), ERR_CORRUPT);
    assert_int_equal(node.result.bad_cut, 3);
    assert_non_null(strstr(node.result.error.message, m.object_names[3]));
    sim_bucket_lose(m.store, m.object_names[3]);
    start(filler_fill, &m.catalog, 2);
    assert_int_equal(model_node_await(&node), ERR_NOT_FOUND);
    assert_int_equal(node.result.bad_cut, 3);
    assert_non_null(strstr(node.result.error.message, m.object_names[3]));
    end();
}

TEST(test_invalid_batch_in_an_intact_object_is_rejected)
{
    begin(1);
    model_append(&m, 0, 5);
    m.groups[0].entries[4].batch.data[70] ^= 1;
    model_cut(&m, false);
    start(filler_fill, &m.catalog, 1);
    assert_int_equal(model_node_await(&node), ERR_CORRUPT);
    assert_non_null(strstr(node.result.error.message, m.object_names[1]));
    end();
}

TEST(test_corrupt_local_log_starts_over)
{
    begin(1);
    append_and_cut(1, 5);
    fill();
    sim_run_for(m.sim, 5 * NS_PER_S);
    assert_int_equal(sim_disk_flip(host, "/restore/groups/0000000000000000/00000000000000000001.log", 300),
                     0);
    crash();
    assert_true(fill() > 0);
    check(false);
    end();
}

TEST(test_full_disk_fails_and_the_fill_can_be_repeated)
{
    begin(4);
    m.record_bytes = 20000;
    append_and_cut(3, 5);
    sim_disk_capacity(host, 600 << 10);
    start(filler_fill, &m.catalog, 4);
    assert_int_equal(model_node_await(&node), ERR_NO_SPACE);
    assert_non_null(strstr(node.result.error.message, "the disk is full"));
    assert_int_equal(node.result.bad_cut, 0);
    sim_disk_capacity(host, 1 << 30);
    sim_run_for(m.sim, NS_PER_S);
    fill();
    check(false);
    end();
}

TEST(test_failed_sync_is_reported_and_the_log_starts_over)
{
    begin(1);
    append_and_cut(1, 5);
    fill();
    append_and_cut(1, 5);
    sim_disk_fail_next_sync(host, "/restore/groups/0000000000000000/00000000000000000001.log");
    start(filler_fill, &m.catalog, 1);
    assert_int_equal(model_node_await(&node), ERR_IO);
    fill();
    crash();
    check(false);
    end();
}

TEST(test_slow_disk_limits_the_bytes_in_memory)
{
    enum { OBJECT_BYTES = 8 << 20, LIMIT_BYTES = (48 << 20) + (64 << 20) + OBJECT_BYTES };
    uint64_t most = 0;
    begin(2);
    segment_bytes = 1 << 30;
    m.record_bytes = 65000;
    append_and_cut(20, OBJECT_BYTES / 2 / 65536);
    sim_disk_latency(host, NS_PER_S, NS_PER_S);
    start(filler_fill, &m.catalog, 2);
    for (unsigned step = 0; step < 10000 && !node.is_done; step++) {
        sim_run_for(m.sim, 10 * NS_PER_MS);
        most = max_u64(most, sim_bucket_counts(m.store).get_bytes - filler_progress(node.filler).done_bytes);
    }
    assert_int_equal(model_node_await(&node), 0);
    assert_in_range(most, LIMIT_BYTES / 2, LIMIT_BYTES);
    end();
}

static void change_randomly(unsigned id)
{
    struct model_group *g = &m.groups[id];
    const struct catalog_group *a = catalog_group(&m.catalog, id);
    uint64_t term = g->entries[g->last_index].term, action = sim_random(m.sim, 10);
    model_append(&m, id, (unsigned)sim_random(m.sim, 12));
    if (action == 0) {
        model_elect(&m, id, term + 1);
    } else if (action == 1 && g->snapshot_index == 0 && g->last_index > 3) {
        model_diverge(&m, id, 3 + sim_random(m.sim, g->last_index - 3));
        model_elect(&m, id, term + 1);
    } else if (action == 2) {
        model_snapshot(&m, id);
        g->first_index += sim_random(m.sim, g->last_index + 2 - g->first_index);
    } else if (action == 3 && g->first_index < g->last_index) {
        model_snapshot(&m, id);
        model_compact(&m, id, g->first_index + sim_random(m.sim, 5), g->last_index - sim_random(m.sim, 2));
        g->cleaning.cleaned_offset = g->entries[g->last_index].end_offset;
        g->cleaning.horizon_offset = sim_random(m.sim, 2) ? g->cleaning.cleaned_offset : 0;
        model_rewrite(&m, id, g->first_index, g->last_index);
    } else if (action == 4 && a != NULL && a->extent_count > 2) {
        model_rewrite(&m, id, a->extents[0].first_index, a->extents[1].last_index);
    }
}

static bool is_done(void *data)
{
    (void)data;
    return node.is_done;
}

/* Interrupts fills and seals at random points, with a power failure or by closing the filler. */
static void follow_with_interruptions(void)
{
    begin(5);
    m.record_bytes = 300;
    for (unsigned cut = 0; cut < 25; cut++) {
        for (unsigned id = 0; id < m.group_count; id++)
            change_randomly(id);
        model_cut(&m, false);
        start(sim_random(m.sim, 4) == 0 ? filler_seal : filler_fill, &m.catalog, m.group_count);
        if (sim_run_until(m.sim, sim_random(m.sim, 20 * NS_PER_MS), is_done, NULL))
            assert_int_equal(model_node_await(&node), 0);
        else
            (sim_random(m.sim, 3) == 0 ? reopen : crash)();
        if (sim_random(m.sim, 5) == 0) {
            fill();
            check(false);
        }
    }
    fill();
    start(filler_seal, &m.catalog, m.group_count);
    assert_int_equal(model_node_await(&node), 0);
    crash();
    check(true);
    end();
}

TEST(test_random_histories_with_crashes_end_in_equal_logs)
{
    for (int runs = getenv("SEEDS") != NULL ? atoi(getenv("SEEDS")) : 10; runs > 0; runs--)
        follow_with_interruptions();
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
