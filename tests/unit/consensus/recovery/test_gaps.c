/* Replicas whose logs are compacted restart, catch up and are repaired. Each entry has one record, so a
 * thinned batch is empty. These tests use simulated disks. */
#include "node/consensus/libraft_instance.h"
#include "node/storage/format.h"
#include "node/storage/log/log_rewrite.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, GROUP_ID = 1, BUDGET = 64 * 1024, PAYLOAD = 20000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static unsigned leader, behind, third; /* Node indexes. */

static struct raft_group *group(unsigned node)
{
    return cluster->nodes[node].groups[0].group;
}

static void bring_up(unsigned nodes)
{
    simulated_init(&simulated, nodes, 1);
    cluster->entry_memory_bytes = BUDGET;
    simulated_bring_up(&simulated);
    simulated_propose(&simulated, 20, 1000);
    simulated_settle(&simulated);
    leader = simulated_leader(&simulated);
    behind = (leader + 1) % nodes;
    third = (leader + 2) % nodes;
}

static int set_up(void **state)
{
    *state = &simulated;
    bring_up(NODES);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static int set_up_alone(void **state)
{
    *state = &simulated;
    bring_up(1);
    return 0;
}

/* ---- compacting ---- */

struct compaction {
    struct log_rewrite_req req;
    int64_t keep_every; /* Keeps the offsets that are multiples of this, unless it is 0. */
    int64_t thin_every;
    bool is_done;
};

static enum log_verdict filter(void *data, const struct batch_header *header, const void *batch,
                               struct bytes *replacement)
{
    const struct compaction *c = data;
    struct batch_header empty = *header;
    (void)batch;
    if (c->keep_every != 0 && header->base_offset % c->keep_every == 0)
        return LOG_KEEP;
    if (c->thin_every == 0 || header->base_offset % c->thin_every != 0)
        return LOG_DROP;
    empty.size = BATCH_HEADER_SIZE;
    empty.record_count = 0;
    batch_seal(bytes_extend(replacement, empty.size), &empty);
    return LOG_REPLACE;
}

static void on_compacted(struct log_rewrite_req *req, int status)
{
    assert_int_equal(status, 0);
    ((struct compaction *)req->data)->is_done = true;
}

static bool is_compacted(void *data)
{
    return ((struct compaction *)data)->is_done;
}

static void compact(unsigned node, int64_t keep_every, int64_t thin_every)
{
    struct compaction c = {.keep_every = keep_every, .thin_every = thin_every};
    /* Snapshots are written lazily, and this record takes them along. */
    journal_put_corrupt(cluster->nodes[node].journal, GROUP_ID, false);
    sim_run_for(simulated.sim, 10 * MS);
    c.req = (struct log_rewrite_req){.data = &c,
                                     .below_offset = INT64_MAX,
                                     .limit_index = libraft_durable_snapshot_index(group(node)->libraft),
                                     .filter = filter};
    log_rewrite(group(node)->log, &c.req, on_compacted);
    assert_true(simulated_run_until(&simulated, 5000, is_compacted, &c));
    assert_true(c.req.written_bytes > 0);
}

/* ---- checks ---- */

static int take_entry(void *data, const struct log_entry *entry)
{
    struct log_entry *out = data;
    *out = *entry;
    return 0;
}

struct span {
    enum log_entry_kind kind;
    uint64_t index, end_index;
};

/* Returns the entry or gap of the node's log that contains `index`. */
static struct span span_at(unsigned node, uint64_t index)
{
    struct log_entry entry;
    assert_int_equal(log_load(group(node)->log, index, index, take_entry, &entry), 0);
    struct span span = {entry.kind, entry.index, log_entry_end_index(&entry)};
    slice_unref(&entry.bytes);
    return span;
}

static void assert_libraft_has_only_originals(unsigned node)
{
    struct log_entry entry;
    for (uint64_t index = libraft_last_index(group(node)->libraft);
         index > 0 && libraft_entry_at(group(node)->libraft, index, &entry); index--)
        assert_false(log_entry_is_rewritten(&entry));
}

static void restart(unsigned node)
{
    simulated_crash(&simulated, node);
    simulated_start(&simulated, node);
    simulated_await_open(&simulated, node);
    assert_false(cluster->nodes[node].groups[0].failed);
    assert_libraft_has_only_originals(node);
}

/* Checks that the replica ends like the leader, also after more appends and a restart. */
static void assert_recovers(unsigned node)
{
    for (unsigned round = 0; round < 2; round++) {
        simulated_propose(&simulated, 3, 1000);
        simulated_settle(&simulated);
        assert_int_equal(log_end_offset(group(node)->log),
                         log_end_offset(group(simulated_leader(&simulated))->log));
        assert_false(simulated_is_corrupt(&simulated, node));
        assert_int_equal(group(node)->consensus->peers.counts.messages_corrupt, 0);
        restart(node);
    }
}

static void fall_behind(unsigned batches)
{
    simulated_kill(&simulated, behind);
    simulated_propose(&simulated, batches, PAYLOAD);
}

static bool is_fetching(void *data)
{
    (void)data;
    return node_is_open(&cluster->nodes[behind]) && group(behind)->catchup != NULL;
}

static bool has_fetched(void *data)
{
    return is_fetching(NULL) && log_durable_index(group(behind)->log) >= *(uint64_t *)data;
}

static void fetch_up_to(uint64_t index)
{
    assert_true(simulated_run_until(&simulated, 5000, has_fetched, &index));
}

/* A catch-up waits while its journal record is not durable. */
static void pause_catchup(void)
{
    group(behind)->fetched.sequence = UINT64_MAX;
}

static void resume_catchup(void)
{
    group(behind)->fetched.sequence = 0;
    catchup_journal_durable(group(behind));
}

/* ---- tests ---- */

TEST(test_catchup_that_begins_inside_gap_shortens_it)
{
    uint64_t last = log_last_index(group(behind)->log);
    fall_behind(60);
    compact(leader, 0, 0);
    assert_true(span_at(leader, last + 1).index < last);
    simulated_start(&simulated, behind);
    simulated_settle(&simulated);
    assert_int_equal(span_at(behind, last).kind, LOG_DATA);
    assert_int_equal(span_at(behind, last + 1).kind, LOG_GAP);
    assert_recovers(behind);
}

TEST(test_catchup_that_ends_inside_gap_shortens_it)
{
    fall_behind(60);
    simulated_start(&simulated, behind);
    assert_true(simulated_run_until(&simulated, 5000, is_fetching, NULL));
    pause_catchup();
    simulated_propose(&simulated, 40, PAYLOAD);
    compact(leader, 0, 0);
    uint64_t target = group(behind)->catchup->install.install_snapshot.last_index;
    assert_true(span_at(leader, target).end_index > target + 1);
    resume_catchup();
    simulated_settle(&simulated);
    assert_int_equal(span_at(behind, target).end_index, target + 1);
    assert_recovers(behind);
}

TEST(test_thinned_batches_do_not_contradict_originals)
{
    fall_behind(60);
    compact(leader, 0, 1);
    simulated_start(&simulated, behind);
    simulated_settle(&simulated);
    assert_int_equal(group(behind)->consensus->counts.catchups_done, 1);
    assert_recovers(behind);
}

TEST(test_catchup_continues_after_leader_compacts_between_chunks)
{
    simulated_propose(&simulated, 40, PAYLOAD);
    compact(behind, 4, 3);
    fall_behind(300);
    simulated_start(&simulated, behind);
    fetch_up_to(100);
    pause_catchup();
    compact(leader, 50, 70);
    resume_catchup();
    simulated_settle(&simulated);
    assert_int_equal(span_at(behind, 99).kind, LOG_DATA);
    assert_int_equal(span_at(behind, 290).kind, LOG_GAP);
    assert_recovers(behind);
}

static void fetch_some_gaps(void)
{
    fall_behind(400);
    compact(leader, 2, 3);
    compact(third, 2, 5);
    simulated_start(&simulated, behind);
    fetch_up_to(100);
}

TEST(test_catchup_resumes_after_power_loss_with_gaps_above_snapshot)
{
    fetch_some_gaps();
    restart(behind);
    assert_true(log_last_index(group(behind)->log) >= 100);
    simulated_kill(&simulated, leader);
    assert_recovers(behind);
}

/* An ordinary append clears the mark and truncates the fetched entries. Only the former became durable. */
TEST(test_fetched_gaps_that_lost_their_mark_are_not_loaded)
{
    fetch_some_gaps();
    pause_catchup();
    journal_put_fetched(cluster->nodes[behind].journal, GROUP_ID, 0, 0);
    sim_run_for(simulated.sim, 20 * MS);
    restart(behind);
    assert_true(libraft_last_index(group(behind)->libraft) < 30);
    assert_recovers(behind);
}

TEST(test_restarted_leader_serves_rewritten_entries_only_by_catchup)
{
    simulated_kill(&simulated, behind);
    simulated_propose(&simulated, 600, 1000);
    for (unsigned node = 0; node < NODES; node++) {
        if (node == behind)
            continue;
        compact(node, 3, 2);
        cluster->entry_memory_bytes = 1 << 30; /* The entire log would fit. */
        restart(node);
    }
    simulated_start(&simulated, behind);
    simulated_settle(&simulated);
    assert_int_equal(group(behind)->consensus->counts.catchups_done, 1);
    assert_recovers(behind);
}

/* Gaps lower the average size of an entry, from which the number of entries to load is estimated. */
TEST_WITH(test_restart_after_many_removed_entries_keeps_memory_budget, set_up_alone, simulated_tear_down)
{
    simulated_propose(&simulated, 8000, 10);
    compact(leader, 0, 0);
    uint64_t from = log_last_index(group(leader)->log);
    simulated_propose(&simulated, 100, PAYLOAD);
    sim_run_for(simulated.sim, 3000ull * MS);
    restart(leader);
    assert_true(libraft_compacted_index(group(leader)->libraft) > from + 90);
}

static void corrupt_first_segment(unsigned node)
{
    sim_run_for(simulated.sim, 3000ull * MS);
    simulated_kill(&simulated, node);
    cluster->entry_memory_bytes = 0; /* Selects the oldest segment. */
    simulated_corrupt(&simulated, node, 30000);
    cluster->entry_memory_bytes = BUDGET;
    simulated_start(&simulated, node);
    simulated_await_open(&simulated, node);
}

TEST(test_corrupt_compacted_replica_is_repaired_from_differently_compacted_one)
{
    simulated_propose(&simulated, 100, PAYLOAD);
    compact(behind, 4, 3);
    compact(leader, 50, 0);
    corrupt_first_segment(behind);
    assert_int_equal(simulated_scrub(&simulated, behind), 0);
    assert_int_equal(cluster->nodes[behind].consensus->counts.patches, 1);
    assert_libraft_has_only_originals(behind);
    simulated_await_repair(&simulated, behind);
    assert_recovers(behind);
}

static bool has_complete_snapshot(void *group)
{
    return raft_group_secure_snapshot(group, raft_group_applied_index(group));
}

static bool is_patched(void *data)
{
    struct log_hole hole;
    (void)data;
    return node_is_open(&cluster->nodes[behind]) && !log_next_hole(group(behind)->log, 0, &hole);
}

/* Zeroes a running node's only segment from `position` on, except for its last `kept` bytes. */
static void zero_segment(unsigned node, uint64_t position, uint64_t kept)
{
    char directory[300], path[FORMAT_PATH_MAX];
    struct env_file *file;
    const uint64_t size = log_size_bytes(group(node)->log) - kept - position;
    snprintf(directory, sizeof directory, "%s/g0", cluster->nodes[node].dir);
    format_segment_path(path, directory, 1, ".log");
    assert_int_equal(sim_disk_overwrite(simulated.hosts[node], path, position, size, NULL, 0), 0);
    assert_int_equal(env_file_open(cluster->nodes[node].env, path, ENV_READ, &file), 0);
    env_file_drop_cache(file, 0, ENV_TO_THE_END);
    env_file_close(cluster->nodes[node].env, file);
}

/* A restart would take a gap after the snapshot, and all later entries, for the committed ones of a catch-up.
 */
TEST(test_running_replica_takes_a_gap_as_patch_only_after_its_snapshot_covers_it)
{
    simulated_propose(&simulated, 10, PAYLOAD);
    simulated_settle(&simulated);
    assert_true(simulated_run_until(&simulated, 5000, has_complete_snapshot, group(behind)));
    simulated_propose(&simulated, 10, 1000);
    simulated_settle(&simulated);
    restart(behind); /* Recovery moves the entries from the WAL to the segment. */
    simulated_settle(&simulated);
    for (unsigned node = 0; node < NODES; node++) {
        if (node == behind)
            continue;
        assert_true(simulated_run_until(&simulated, 5000, has_complete_snapshot, group(node)));
        log_seal_below(group(node)->log, INT64_MAX);
        compact(node, 0, 0);
    }
    const uint64_t last = log_last_index(group(behind)->log);
    assert_in_range(raft_group_snapshot_index(group(behind)), 1, last - 6);

    zero_segment(behind, 30000, 3000);
    assert_int_equal(simulated_scrub(&simulated, behind), 1);
    assert_true(simulated_run_until(&simulated, 5000, is_patched, NULL));

    simulated_kill_all(&simulated);
    restart(behind);
    assert_int_equal(span_at(behind, last - 5).kind, LOG_GAP);
    assert_int_equal(libraft_last_index(group(behind)->libraft), last);
    assert_false(simulated_is_corrupt(&simulated, behind));
}

TEST_WITH(test_only_replica_restarts_with_compacted_log, set_up_alone, simulated_tear_down)
{
    simulated_propose(&simulated, 100, PAYLOAD);
    compact(leader, 4, 3);
    restart(leader);
    assert_recovers(leader);
}

/* Restarts the only replica with `snapshot` in place of its newest one, and expects all of its records. */
static void restart_with_snapshot(struct slice snapshot)
{
    const int64_t start = log_start_offset(group(leader)->log), end = log_end_offset(group(leader)->log);
    journal_put_snapshot(cluster->nodes[leader].journal, GROUP_ID, snapshot);
    sim_run_for(simulated.sim, 10 * MS);
    simulated_kill(&simulated, leader);
    cluster->committed = 0; /* The oracle's hashes include the effect of the skipped entries. */
    memset(cluster->hashes, 0, ORACLE_SIZE * sizeof *cluster->hashes);
    simulated_start(&simulated, leader);

    assert_true(simulated_run_until(&simulated, 5000, simulated_has_leader, &simulated));
    assert_true(log_start_offset(group(leader)->log) <= start);
    assert_int_equal(log_end_offset(group(leader)->log), end);
    cluster->nodes[leader].groups[0].applied = 0;
    simulated_propose(&simulated, 5, 1000);
    assert_int_equal(cluster->nodes[leader].groups[0].next_offset, end + 5);
}

static struct slice copy_snapshot(void)
{
    struct journal_group state;
    journal_get(cluster->nodes[leader].journal, GROUP_ID, &state);
    return slice_copy(state.snapshot.data, state.snapshot.size);
}

TEST_WITH(test_only_replica_with_too_old_snapshot_keeps_its_records, set_up_alone, simulated_tear_down)
{
    simulated_propose(&simulated, 10, PAYLOAD);
    struct slice snapshots[] = {copy_snapshot(), {0}};
    assert_true(snapshots[0].size > 0);

    for (unsigned i = 0; i < 4; i++) {
        simulated_propose(&simulated, 100, PAYLOAD);
        if (i < 2)
            compact(leader, 4, 3);
        else
            assert_true(raft_group_trim(group(leader), INT64_MAX) > 0);
        sim_run_for(simulated.sim, 2000ull * MS);
        restart_with_snapshot(snapshots[i % 2]);
    }
    slice_unref(&snapshots[0]);
}
