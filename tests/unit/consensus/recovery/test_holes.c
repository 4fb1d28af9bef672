/* Holes in the logs of three replicas, on simulated disks. Each test runs for every kind of damage, with and
 * without snapshots, and both on running and on stopped nodes. */
#include "node/consensus/raft_group_internal.h"
#include "node/storage/format.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/segment/walker.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, ENTRIES = 150, PAYLOAD = 1000, PAGE = 4096 };
enum damage { FLIPPED_BIT, LOST_WRITE, UNREADABLE_PAGE, DAMAGES };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static struct variant {
    enum damage damage;
    bool has_snapshots, is_stopped, lacks_index;
} variant;

static struct log *log_of(unsigned node)
{
    return raft_group_log(cluster->nodes[node].groups[0].group);
}

static void segment_path_of(unsigned node, uint64_t base_index, const char *suffix,
                            char path[FORMAT_PATH_MAX])
{
    char directory[300];
    snprintf(directory, sizeof directory, "%s/g0", cluster->nodes[node].dir);
    format_segment_path(path, directory, base_index, suffix);
}

static void path_of(unsigned node, const char *suffix, char path[FORMAT_PATH_MAX])
{
    segment_path_of(node, 1, suffix, path);
}

static void damage_segment(unsigned node, uint64_t base_index, uint64_t position)
{
    struct sim_host *host = simulated.hosts[node];
    char path[FORMAT_PATH_MAX];
    segment_path_of(node, base_index, ".log", path);
    assert_int_equal(variant.damage == FLIPPED_BIT ? sim_disk_flip(host, path, position)
                     : variant.damage == LOST_WRITE
                         ? sim_disk_overwrite(host, path, position / PAGE * PAGE, PAGE, NULL, 0)
                         : sim_disk_make_unreadable(host, path, position),
                     0);
    struct env_file *file;
    if (cluster->nodes[node].up && env_file_open(cluster->nodes[node].env, path, ENV_READ, &file) == 0) {
        env_file_drop_cache(file, 0, ENV_TO_THE_END);
        env_file_close(cluster->nodes[node].env, file);
    }
    segment_path_of(node, base_index, ".idx", path);
    if (variant.lacks_index)
        assert_int_not_equal(sim_disk_corrupt(host, path, 0, SIM_TRUNCATED_FILE), ERR_NOT_FOUND);
}

static void damage(unsigned node, uint64_t position)
{
    damage_segment(node, 1, position);
}

/* Damages the first segment of each node, `distance` bytes further on than on the previous one. */
static void damage_all(uint64_t distance)
{
    simulated_propose(&simulated, ENTRIES, PAYLOAD);
    simulated_settle(&simulated);
    sim_run_for(simulated.sim, 3000ull * MS); /* The journal is written lazily. */
    if (variant.is_stopped)
        simulated_kill_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        damage(i, 2 * PAGE + 100 + i * distance);
    /* These holes begin earlier, and without an index their replicas cannot count the entries in them. */
    for (unsigned i = 1; i < NODES && distance == 0 && variant.lacks_index && variant.damage != FLIPPED_BIT;
         i++)
        damage(i, PAGE + 100);
    if (variant.is_stopped)
        simulated_start_all(&simulated);
}

static void assert_whole(int64_t end_offset)
{
    for (unsigned i = 0; i < NODES; i++) {
        simulated_await_repair(&simulated, i);
        assert_int_equal(simulated_scrub(&simulated, i), 0);
        simulated_await_repair(&simulated, i);
        assert_int_equal(log_end_offset(log_of(i)), end_offset);
    }
    simulated_propose(&simulated, 5, PAYLOAD);
    simulated_settle(&simulated);
}

static void different_holes_are_patched(void)
{
    damage_all(2 * PAGE);
    assert_whole(ENTRIES);
    assert_int_equal(cluster->hole.first_index, 0);
    for (unsigned i = 0; i < NODES; i++) {
        assert_true(cluster->nodes[i].consensus->counts.patches >= 1);
        assert_in_range(cluster->nodes[i].consensus->counts.catchup_bytes, 0, 8 * PAGE);
    }
}

static void the_sync_of_a_patch_fails(void)
{
    char path[FORMAT_PATH_MAX];
    simulated_propose(&simulated, ENTRIES, PAYLOAD);
    simulated_settle(&simulated);
    sim_run_for(simulated.sim, 3000ull * MS);
    simulated_kill(&simulated, 0);
    damage(0, 2 * PAGE + 100);
    path_of(0, ".log", path);
    sim_disk_fail_next_sync(simulated.hosts[0], path);
    simulated_start(&simulated, 0);
    sim_run_for(simulated.sim, 3000ull * MS);

    simulated_kill(&simulated, 0);
    simulated_start(&simulated, 0);
    simulated_await_repair(&simulated, 0);
    simulated_crash(&simulated, 0);
    simulated_start(&simulated, 0);
    assert_whole(ENTRIES);
    assert_int_equal(cluster->nodes[0].consensus->counts.patches, 0);
}

static void the_same_hole_waits_for_the_owner(void)
{
    damage_all(0);
    for (unsigned i = 0; i < NODES; i++)
        (void)simulated_scrub(&simulated, i);
    sim_run_for(simulated.sim, 5000ull * MS);
    if (!variant.is_stopped && !variant.has_snapshots) {
        assert_int_equal(cluster->hole.first_index, 0); /* libraft's memory has the entries. */
    } else {
        assert_in_range(cluster->hole.end_offset - cluster->hole.first_offset, 1,
                        variant.damage == FLIPPED_BIT ? 1 : PAGE / PAYLOAD + 2);
        assert_true(log_next_hole(log_of(0), 0, &(struct log_hole){0}));
        memset(cluster->hashes, 0, ORACLE_SIZE * sizeof *cluster->hashes);
        cluster->gives_up = true;
        sim_run_for(simulated.sim, 5000ull * MS);
    }
    assert_whole(ENTRIES);
}

/* ---- damage to single batches ---- */

enum { SMALL_PAYLOAD = 100, FIRST_ERASED = 20, BASE_OFFSET_BYTE = 6 };

static struct log_position starts[NODES][ENTRIES]; /* Of the batches with these offsets. */

static void note_starts(unsigned node, int64_t end_offset)
{
    char path[FORMAT_PATH_MAX];
    struct env_file *file;
    struct walker w;
    path_of(node, ".log", path);
    assert_int_equal(env_file_open(cluster->nodes[node].env, path, ENV_READ, &file), 0);
    walker_init(&w, file, &(struct log_position){.index = 1}, UINT32_MAX, BATCH_MAX_SIZE, true);
    for (int64_t offset = 0; offset < end_offset; offset++) {
        assert_int_equal(walker_seek_offset(&w, offset), 1);
        starts[node][offset] = w.at;
    }
    walker_close(&w);
    env_file_close(cluster->nodes[node].env, file);
}

static void stop_with_known_starts(void)
{
    simulated_settle(&simulated);
    sim_run_for(simulated.sim, 30000ull * MS);
    for (unsigned i = 0; i < NODES; i++)
        note_starts(i, ENTRIES);
    simulated_kill_all(&simulated);
}

static void write_small_entries(void)
{
    simulated_propose(&simulated, ENTRIES, SMALL_PAYLOAD);
    simulated_propose(&simulated, ENTRIES, PAYLOAD);
    stop_with_known_starts();
}

/* Leaves no header by which the batches could be counted. */
static void erase(unsigned node, int64_t offset, int64_t end_offset)
{
    const uint64_t position = starts[node][offset].position;
    char path[FORMAT_PATH_MAX];
    path_of(node, ".log", path);
    assert_int_equal(sim_disk_overwrite(simulated.hosts[node], path, position,
                                        starts[node][end_offset].position - position, NULL, 0),
                     0);
    path_of(node, ".idx", path);
    if (variant.lacks_index)
        assert_int_not_equal(sim_disk_corrupt(simulated.hosts[node], path, 0, SIM_TRUNCATED_FILE),
                             ERR_NOT_FOUND);
}

static void the_last_copy_is_an_island(void)
{
    write_small_entries();
    erase(0, FIRST_ERASED, FIRST_ERASED + 2);
    erase(0, FIRST_ERASED + 3, FIRST_ERASED + 5);
    erase(1, FIRST_ERASED + 2, FIRST_ERASED + 3);
    erase(2, FIRST_ERASED + 2, FIRST_ERASED + 3);
    simulated_start_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        (void)simulated_scrub(&simulated, i);
    sim_run_for(simulated.sim, 5000ull * MS);
    assert_whole(2 * ENTRIES);
    assert_int_equal(cluster->hole.first_index, 0);
}

/* The misdirected copy is longer than the island, and precedes it in the file with later offsets. */
static void hide_the_island(bool is_source_in_hole)
{
    enum { COPY = FIRST_ERASED + 1, ISLAND = FIRST_ERASED + 8, END = ISLAND + 7, COPIED = 3 };
    const int64_t source = is_source_in_hole ? ISLAND + 2 : END + 10;
    const struct log_position *at = starts[0];
    char path[FORMAT_PATH_MAX];
    write_small_entries();
    path_of(0, ".log", path);
    erase(0, FIRST_ERASED, ISLAND);
    assert_int_equal(sim_disk_overwrite(simulated.hosts[0], path, at[COPY].position,
                                        at[source + COPIED].position - at[source].position, path,
                                        at[source].position),
                     0);
    erase(0, ISLAND + 1, END);
    for (unsigned i = 1; i < NODES; i++)
        erase(i, ISLAND, ISLAND + 1);

    simulated_start_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        (void)simulated_scrub(&simulated, i);
    sim_run_for(simulated.sim, 5000ull * MS);
    assert_whole(2 * ENTRIES);
    assert_int_equal(cluster->hole.first_index, 0);
}

static void a_copy_of_lost_batches_hides_the_island(void)
{
    hide_the_island(true);
}

static void a_copy_of_later_batches_hides_the_island(void)
{
    hide_the_island(false);
}

/* Only the copy has that entry. After it, the first replica has a hole without any entry. */
static void the_last_entry_of_the_hole_is_a_copy(void)
{
    enum { COPY = FIRST_ERASED + 1, LAST = FIRST_ERASED + 4 };
    const struct log_position *at = starts[0];
    char path[FORMAT_PATH_MAX];
    simulated_propose(&simulated, ENTRIES, SMALL_PAYLOAD); /* No later segment reveals an index. */
    stop_with_known_starts();
    path_of(0, ".log", path);
    erase(0, FIRST_ERASED, LAST);
    assert_int_equal(sim_disk_overwrite(simulated.hosts[0], path, at[COPY].position,
                                        at[LAST + 1].position - at[LAST].position, path, at[LAST].position),
                     0);
    for (unsigned i = 0; i < NODES; i++)
        erase(i, LAST, LAST + 1);

    simulated_start_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        (void)simulated_scrub(&simulated, i);
    sim_run_for(simulated.sim, 5000ull * MS);
    assert_whole(ENTRIES);
    assert_int_equal(cluster->nodes[0].consensus->counts.patches, 2);
}

static bool has_record(unsigned node, int64_t offset)
{
    char path[FORMAT_PATH_MAX];
    struct batch_header header;
    struct env_file *file;
    struct walker w;
    path_of(node, ".log", path);
    assert_int_equal(env_file_open(cluster->nodes[node].env, path, ENV_READ, &file), 0);
    walker_init(&w, file, &(struct log_position){.index = 1}, UINT32_MAX, BATCH_MAX_SIZE, true);
    assert_int_equal(walker_seek_offset(&w, offset), 1);
    assert_int_equal(walker_next(&w, &header, NULL), 1);
    walker_close(&w);
    env_file_close(cluster->nodes[node].env, file);
    return !batch_is_control(&header) && header.record_count > 0;
}

static void islands_outlast_a_loss(void)
{
    static const char lost[] = "xxx..xx.x";
    write_small_entries();
    for (unsigned i = 0; i < NODES; i++)
        for (int64_t n = 0; lost[n] != '\0'; n++)
            if (lost[n] == 'x')
                erase(i, FIRST_ERASED + n, FIRST_ERASED + n + 1);
    memset(cluster->hashes, 0, ORACLE_SIZE * sizeof *cluster->hashes);
    cluster->gives_up = true;
    simulated_start_all(&simulated);
    for (unsigned i = 0; i < 3 * NODES; i++) {
        (void)simulated_scrub(&simulated, i % NODES);
        sim_run_for(simulated.sim, 2000ull * MS);
    }
    assert_whole(2 * ENTRIES);
    for (unsigned i = 0; i < NODES; i++)
        for (int64_t n = 0; n < (int64_t)sizeof lost; n++)
            assert_int_equal(has_record(i, FIRST_ERASED + n), lost[n] != 'x');
}

/* No replica can count the entries in its hole. The longer holes include records that the first replica has.
 */
static void the_shortest_hole_is_the_loss(void)
{
    write_small_entries();
    for (unsigned i = 0; i < NODES; i++)
        erase(i, FIRST_ERASED, FIRST_ERASED + (i == 0 ? 2 : 5));
    simulated_start_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        (void)simulated_scrub(&simulated, i);
    for (unsigned ms = 0; ms < 5000; ms++) {
        sim_run_for(simulated.sim, MS);
        assert_in_range(cluster->hole.end_offset, 0, FIRST_ERASED + 2);
    }

    memset(cluster->hashes, 0, ORACLE_SIZE * sizeof *cluster->hashes);
    cluster->gives_up = true;
    sim_run_for(simulated.sim, 5000ull * MS);
    assert_whole(2 * ENTRIES);
    for (unsigned i = 0; i < NODES; i++)
        assert_true(has_record(i, FIRST_ERASED + 2));
}

/* No CRC covers the base offset, so a large batch with a wrong one looks like the end of the hole before it.
 */
static void a_large_batch_has_a_wrong_offset(void)
{
    enum { LARGE_PAYLOAD = 10000, COUNT = 20, ERASED = 5 };
    char path[FORMAT_PATH_MAX];
    simulated_propose(&simulated, COUNT, LARGE_PAYLOAD);
    simulated_settle(&simulated);
    sim_run_for(simulated.sim, 30000ull * MS);
    note_starts(0, COUNT);
    simulated_kill_all(&simulated);

    erase(0, ERASED, ERASED + 1);
    path_of(0, ".log", path);
    assert_int_equal(
        sim_disk_flip(simulated.hosts[0], path, starts[0][ERASED + 1].position + BASE_OFFSET_BYTE), 0);
    simulated_start_all(&simulated);
    assert_whole(COUNT);
    assert_true(cluster->nodes[0].consensus->counts.patches >= 1);
    assert_in_range(cluster->nodes[0].consensus->counts.catchup_bytes, 0, 5 * LARGE_PAYLOAD);
}

/* ---- the oldest segment ---- */

enum { MANY = 6 * ENTRIES };

static struct segment_header oldest[NODES];
static struct log_position first_end; /* Of the first node's oldest segment. */

static void write_and_trim(int64_t offset)
{
    simulated_propose(&simulated, MANY, PAYLOAD);
    simulated_settle(&simulated);
    sim_run_for(simulated.sim, 30000ull * MS);
    for (unsigned i = 0; i < NODES; i++)
        (void)raft_group_trim(cluster->nodes[i].groups[0].group, offset);
    sim_run_for(simulated.sim, 30000ull * MS);
    for (unsigned i = 0; i < NODES; i++) {
        oldest[i] = log_oldest(log_of(i))->header;
        assert_int_equal(oldest[i].base_offset > 0, offset > 0);
    }
    first_end = log_oldest(log_of(0))->end;
}

static void assert_start_is_kept(void)
{
    assert_whole(MANY);
    assert_int_equal(cluster->hole.first_index, 0);
    assert_int_equal(log_first_index(log_of(0)), oldest[0].base_index);
    assert_int_equal(log_start_offset(log_of(0)), oldest[0].base_offset);
}

static void lose_two_oldest_segments(int64_t trimmed_offset)
{
    write_and_trim(trimmed_offset);
    const uint64_t indexes[] = {oldest[0].base_index, log_oldest(log_of(0))->end.index};
    simulated_kill_all(&simulated);
    for (unsigned i = 0; i < 4; i++) {
        char path[FORMAT_PATH_MAX];
        segment_path_of(0, indexes[i / 2], i % 2 == 0 ? ".log" : ".idx", path);
        sim_disk_lose_file(simulated.hosts[0], path);
    }
    simulated_start_all(&simulated);
    assert_start_is_kept();
}

static void the_first_segments_are_deleted(void)
{
    lose_two_oldest_segments(0);
}

static void the_oldest_retained_segments_are_deleted(void)
{
    lose_two_oldest_segments(2 * ENTRIES);
}

static bool has_fetched(void *data)
{
    const struct test_node *node = data;
    const struct raft_group *g = node->groups[0].group;
    return g != NULL && node->consensus->counts.catchup_bytes > 0 && g->patching.fetch == NULL;
}

/* Only the index shows that the segment existed. The power fails while the patch is written. */
static void the_power_fails_while_the_oldest_segment_is_fetched(void)
{
    char path[FORMAT_PATH_MAX];
    write_and_trim(0);
    for (unsigned cut = 0; cut < 24; cut++) {
        simulated_kill(&simulated, 0);
        snprintf(path, sizeof path, "%.200s/g0/oldest", cluster->nodes[0].dir);
        sim_disk_lose_file(simulated.hosts[0], path);
        path_of(0, ".log", path);
        assert_int_equal(sim_disk_lose_file(simulated.hosts[0], path), 0);

        simulated_start(&simulated, 0);
        assert_true(sim_run_until(simulated.sim, 3000ull * MS, has_fetched, &cluster->nodes[0]));
        sim_run_for(simulated.sim, cut * MS / 16);
        simulated_crash(&simulated, 0);
        simulated_start(&simulated, 0);
        sim_run_for(simulated.sim, 3000ull * MS);
        assert_int_equal(log_first_index(log_of(0)), 1);
    }
    assert_start_is_kept();
}

static void no_file_shows_the_deleted_segment(void)
{
    static const char *const names[] = {"00000000000000000001.log", "00000000000000000001.idx", "oldest"};
    char path[FORMAT_PATH_MAX];
    write_and_trim(0);
    assert_int_equal(raft_group_snapshot_index(cluster->nodes[0].groups[0].group), 0);
    simulated_kill_all(&simulated);
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        snprintf(path, sizeof path, "%s/g0/%s", cluster->nodes[0].dir, names[i]);
        sim_disk_lose_file(simulated.hosts[0], path);
    }
    for (unsigned i = 1; i < NODES; i++)
        damage_segment(i, first_end.index, 4 * PAGE);

    simulated_start_all(&simulated);
    assert_start_is_kept();
}

/* Each replica has a hole, so none can simply copy another one. */
static void the_oldest_segment_lacks_its_offset(void)
{
    char path[FORMAT_PATH_MAX];
    write_and_trim(2 * ENTRIES);
    simulated_kill_all(&simulated);
    for (unsigned i = 0; i < NODES; i++) {
        struct sim_host *host = simulated.hosts[i];
        const uint64_t position = i * 4 * PAGE;
        segment_path_of(i, oldest[i].base_index, ".idx", path);
        assert_int_equal(sim_disk_flip(host, path, 20), 0);
        segment_path_of(i, oldest[i].base_index, ".log", path);
        assert_int_equal(
            variant.damage == FLIPPED_BIT  ? sim_disk_flip(host, path, position + BASE_OFFSET_BYTE)
            : variant.damage == LOST_WRITE ? sim_disk_overwrite(host, path, position, PAGE, NULL, 0)
                                           : sim_disk_make_unreadable(host, path, position),
            0);
    }
    simulated_start_all(&simulated);
    assert_start_is_kept();
    assert_in_range(cluster->nodes[0].consensus->counts.catchup_bytes, 1, 8 * PAGE);
}

/* Without a previous term, the first batch looks valid by itself. */
static void the_oldest_segment_lacks_its_term(void)
{
    enum { TERM_BYTE = 13 };
    char path[FORMAT_PATH_MAX];
    write_and_trim(2 * ENTRIES);
    simulated_kill(&simulated, 0);
    segment_path_of(0, oldest[0].base_index, ".idx", path);
    assert_int_equal(sim_disk_flip(simulated.hosts[0], path, 20), 0);
    segment_path_of(0, oldest[0].base_index, ".log", path);
    assert_int_equal(sim_disk_flip(simulated.hosts[0], path, TERM_BYTE), 0);
    simulated_start(&simulated, 0);
    assert_start_is_kept();
}

/* The logs begin at different entries. The second replica's first batch is behind the hole that blocks the
 * first replica, which needs to know that the second has deleted the entries of that hole. */
static void a_log_begins_with_a_hole(void)
{
    write_and_trim(0);
    for (unsigned i = 1; i < NODES; i++)
        (void)raft_group_trim(cluster->nodes[i].groups[0].group, i * 2 * ENTRIES);
    sim_run_for(simulated.sim, 30000ull * MS);
    const uint64_t base_index = log_first_index(log_of(1));
    assert_in_range(base_index, 2, log_first_index(log_of(2)) - 1);

    simulated_kill_all(&simulated);
    damage(0, 2 * PAGE + 100);
    damage_segment(1, base_index, 100);
    cluster->gives_up = true;
    simulated_start_all(&simulated);
    assert_whole(MANY);
}

/* Nothing gives the replica the offset at which its hole meets the second segment. */
static void damage_a_segment_boundary(unsigned node)
{
    char path[FORMAT_PATH_MAX];
    damage(node, first_end.position - 100);
    segment_path_of(node, first_end.index, ".log", path);
    assert_int_equal(sim_disk_overwrite(simulated.hosts[node], path, 0, PAGE, NULL, 0), 0);
    segment_path_of(node, first_end.index, ".idx", path);
    sim_disk_lose_file(simulated.hosts[node], path);
}

static void the_last_copy_follows_a_segment_without_an_offset(void)
{
    write_and_trim(0);
    simulated_kill_all(&simulated);
    damage_a_segment_boundary(0);
    for (unsigned i = 1; i < NODES; i++)
        damage_segment(i, first_end.index, 4 * PAGE);
    simulated_start_all(&simulated);
    assert_start_is_kept();
}

static void no_replica_has_the_offset_of_a_segment(void)
{
    write_and_trim(0);
    simulated_kill_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        damage_a_segment_boundary(i);
    cluster->gives_up = true;
    simulated_start_all(&simulated);
    sim_run_for(simulated.sim, 10000ull * MS);
    assert_whole(MANY);
    assert_in_range(cluster->hole.end_offset, first_end.offset + 1, first_end.offset + PAGE / PAYLOAD + 1);
}

/* The first replica has the only copy of its segment's last entry, behind a hole that is smaller than its
 * patch, as after a compaction. Zeros end the file, so neither the index nor the position of that entry shows
 * that the patch has reached it. */
static void the_patch_ends_at_an_entry_without_an_index(void)
{
    char path[FORMAT_PATH_MAX];
    write_and_trim(0);
    note_starts(0, 2);
    simulated_kill_all(&simulated);

    const uint64_t size = starts[0][1].position - starts[0][0].position, last = first_end.position - size;
    struct sim_host *host = simulated.hosts[0];
    path_of(0, ".log", path);
    assert_int_equal(sim_disk_overwrite(host, path, last - 3 * size, 2 * size, NULL, 0), 0);
    assert_int_equal(sim_disk_overwrite(host, path, last - size, size, path, last), 0);
    assert_int_equal(sim_disk_overwrite(host, path, last, size, NULL, 0), 0);
    damage(0, last - 3 * size); /* This also removes the index. */
    for (unsigned i = 1; i < NODES; i++)
        damage(i, last + size / 2);

    simulated_start_all(&simulated);
    sim_run_for(simulated.sim, 10000ull * MS);
    assert_whole(MANY);
    assert_false(log_next_hole(log_of(0), 0, &(struct log_hole){0}));
}

/* The first replica loses its first segment, and the index that has the term of that segment's last entry. */
static void lose_the_term_before_the_second_segment(int64_t others_start_offset)
{
    char path[FORMAT_PATH_MAX];
    for (unsigned i = 1; i < NODES; i++)
        (void)raft_group_trim(cluster->nodes[i].groups[0].group, others_start_offset);
    sim_run_for(simulated.sim, 30000ull * MS);
    assert_true(log_first_index(log_of(1)) >= first_end.index);

    simulated_kill_all(&simulated);
    path_of(0, ".log", path);
    assert_int_equal(sim_disk_lose_file(simulated.hosts[0], path), 0);
    segment_path_of(0, first_end.index, ".idx", path);
    assert_int_equal(sim_disk_lose_file(simulated.hosts[0], path), 0);
    cluster->gives_up = true;
}

static void assert_only_the_first_segment_is_given_up(void)
{
    simulated_start_all(&simulated);
    sim_run_for(simulated.sim, 10000ull * MS);
    assert_whole(MANY);
    assert_int_equal(cluster->hole.end_index, first_end.index);
}

static void only_the_next_batches_have_the_term(void)
{
    write_and_trim(0);
    lose_the_term_before_the_second_segment(2 * ENTRIES);
    assert_only_the_first_segment_is_given_up();
}

/* The second batch is erased, so nothing in the file confirms the term of the first. */
static void only_the_peers_have_the_term(void)
{
    char path[FORMAT_PATH_MAX];
    write_and_trim(0);
    note_starts(0, 2);
    lose_the_term_before_the_second_segment(first_end.offset);
    segment_path_of(0, first_end.index, ".log", path);
    const uint64_t batch_size = starts[0][1].position - starts[0][0].position;
    assert_int_equal(sim_disk_overwrite(simulated.hosts[0], path, batch_size, BATCH_HEADER_SIZE, NULL, 0), 0);
    assert_only_the_first_segment_is_given_up();
}

/* The first replica can only be refilled, because the others have deleted the entries of its hole. They have
 * not yet found their own hole, whose last copy is behind that one. */
static void the_last_copy_is_behind_a_deleted_entry(void)
{
    write_and_trim(0);
    for (unsigned i = 1; i < NODES; i++)
        (void)raft_group_trim(cluster->nodes[i].groups[0].group, 2 * ENTRIES);
    sim_run_for(simulated.sim, 30000ull * MS);
    const uint64_t base_index = log_oldest(log_of(1))->end.index;

    simulated_kill_all(&simulated);
    damage(0, 2 * PAGE + 100);
    variant.lacks_index = false;
    for (unsigned i = 1; i < NODES; i++)
        damage_segment(i, base_index, 2 * PAGE + 100);
    simulated_start_all(&simulated);
    assert_whole(MANY);
}

static void run_variant(void (*test)(void))
{
    print_message("damage=%u snapshots=%d stopped=%d lacks_index=%d\n", variant.damage, variant.has_snapshots,
                  variant.is_stopped, variant.lacks_index);
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = variant.has_snapshots ? 64 * 1024 : 0;
    simulated_bring_up(&simulated);
    test();
    simulated_tear_down(&(void *){&simulated});
}

static void run_stopped_variants(void (*test)(void))
{
    for (unsigned i = 0; i < 4; i++) {
        variant = (struct variant){LOST_WRITE, i % 2, true, i >= 2};
        run_variant(test);
    }
}

/* Only the first node has a snapshot, which covers the first of two holes. The others stop at that hole, and
 * without an index cannot read what follows it. */
static void stop_at_two_holes(void)
{
    enum { UNCOVERED_ENTRIES = 20 };
    uint64_t base_indexes[NODES], positions[NODES];
    simulated_kill(&simulated, 0);
    cluster->entry_memory_bytes = 128 * 1024;
    simulated_start(&simulated, 0);
    simulated_await_open(&simulated, 0);
    const struct raft_group *g = cluster->nodes[0].groups[0].group;
    while (raft_group_snapshot_index(g) == 0 ||
           raft_group_snapshot_index(g) + UNCOVERED_ENTRIES > log_last_index(log_of(0))) {
        simulated_propose(&simulated, 1, PAYLOAD);
        simulated_settle(&simulated);
    }
    sim_run_for(simulated.sim, 3000ull * MS);

    for (unsigned i = 0; i < NODES; i++) {
        const struct segment *s = log_active(log_of(i));
        base_indexes[i] = s->header.base_index;
        positions[i] = s->end.position - UNCOVERED_ENTRIES * PAYLOAD * 3 / 4;
        assert_true(positions[i] < s->end.position);
    }
    const int64_t end_offset = log_end_offset(log_of(0));
    simulated_kill_all(&simulated);
    for (unsigned i = 0; i < NODES; i++) {
        variant.lacks_index = i > 0;
        damage(i, 2 * PAGE + 100);
        damage_segment(i, base_indexes[i], positions[i]);
    }

    simulated_start_all(&simulated);
    sim_run_for(simulated.sim, 5000ull * MS);
    assert_int_not_equal(cluster->hole.first_index, 0);
    memset(cluster->hashes, 0, ORACLE_SIZE * sizeof *cluster->hashes);
    cluster->gives_up = true;
    sim_run_for(simulated.sim, 10000ull * MS);
    assert_whole(end_offset);
}

/* The first node cannot adopt the snapshots of the others, which are beyond the end of its log. Their holes
 * are longer, and they can give up the first entry only together with a patch of the rest. */
static void the_last_copy_is_behind_a_hole(void)
{
    write_small_entries();
    simulated_start_all_but(&simulated, 0);
    simulated_propose(&simulated, 5, PAYLOAD);
    sim_run_for(simulated.sim, 3000ull * MS);
    for (unsigned i = 1; i < NODES; i++) {
        struct raft_group *g = cluster->nodes[i].groups[0].group;
        for (unsigned left = 100; left > 0 && !raft_group_secure_snapshot(g, log_last_index(log_of(i)));
             left--)
            sim_run_for(simulated.sim, 100ull * MS);
    }
    sim_run_for(simulated.sim, 3000ull * MS);
    const int64_t end_offset = log_end_offset(log_of(1));

    simulated_kill(&simulated, 1);
    simulated_kill(&simulated, 2);
    for (unsigned i = 1; i < NODES; i++)
        erase(i, FIRST_ERASED, FIRST_ERASED + 2);
    variant.lacks_index = true;
    damage(0, starts[0][FIRST_ERASED].position + SMALL_PAYLOAD);

    simulated_start_all(&simulated);
    memset(cluster->hashes, 0, ORACLE_SIZE * sizeof *cluster->hashes);
    cluster->gives_up = true;
    sim_run_for(simulated.sim, 5000ull * MS);
    for (unsigned i = 1; i < NODES; i++)
        (void)simulated_scrub(&simulated, i);
    sim_run_for(simulated.sim, 10000ull * MS);
    assert_whole(end_offset);
    assert_true(has_record(1, FIRST_ERASED + 1));
}

TEST(test_blocked_log_serves_the_entries_behind_its_hole)
{
    variant = (struct variant){FLIPPED_BIT, .is_stopped = true};
    run_variant(the_last_copy_is_behind_a_hole);
}

TEST(test_hole_without_entries_is_removed)
{
    variant = (struct variant){.is_stopped = true, .lacks_index = true};
    run_variant(the_last_entry_of_the_hole_is_a_copy);
}

TEST(test_two_holes_with_different_snapshots_are_given_up)
{
    for (enum damage kind = 0; kind < DAMAGES; kind++) {
        variant = (struct variant){.damage = kind};
        simulated_init(&simulated, NODES, 1);
        cluster->state_bytes = kind == FLIPPED_BIT ? 3 << 19 : 0; /* It needs two chunks. */
        simulated_bring_up(&simulated);
        stop_at_two_holes();
        simulated_tear_down(&(void *){&simulated});
    }
}

static void run_variants(void (*test)(void))
{
    for (unsigned i = 0; i < DAMAGES * 6; i++) {
        variant = (struct variant){(enum damage)(i / 6), i % 2, i % 6 >= 2, i % 6 >= 4};
        run_variant(test);
    }
}

TEST(test_entries_with_one_intact_copy_need_no_operator)
{
    run_variants(different_holes_are_patched);
}

TEST(test_only_the_entries_without_a_copy_are_given_up)
{
    run_variants(the_same_hole_waits_for_the_owner);
}

TEST(test_batch_between_two_holes_repairs_the_other_replicas)
{
    run_stopped_variants(the_last_copy_is_an_island);
    run_stopped_variants(a_copy_of_lost_batches_hides_the_island);
    run_stopped_variants(a_copy_of_later_batches_hides_the_island);
}

TEST(test_batches_between_lost_ones_are_kept)
{
    run_stopped_variants(islands_outlast_a_loss);
}

TEST(test_oldest_segment_without_header_and_first_batch_is_patched)
{
    for (enum damage kind = 0; kind < DAMAGES; kind++) {
        variant = (struct variant){kind, true, true, true};
        run_variant(the_oldest_segment_lacks_its_offset);
    }
    run_variant(the_oldest_segment_lacks_its_term);
}

TEST(test_oldest_segments_deleted_with_their_indexes_are_fetched)
{
    variant = (struct variant){LOST_WRITE, true, true, true};
    run_variant(the_first_segments_are_deleted);
    run_variant(the_oldest_retained_segments_are_deleted);
    variant.has_snapshots = false;
    run_variant(no_file_shows_the_deleted_segment);
    run_variant(the_power_fails_while_the_oldest_segment_is_fetched);
}

TEST(test_log_that_begins_with_a_hole_reports_its_deleted_entries)
{
    variant = (struct variant){FLIPPED_BIT, true, true, true};
    run_variant(a_log_begins_with_a_hole);
}

TEST(test_hole_before_a_segment_without_an_offset_is_no_tail)
{
    variant = (struct variant){FLIPPED_BIT, true, true, true};
    run_variant(the_last_copy_follows_a_segment_without_an_offset);
    run_variant(no_replica_has_the_offset_of_a_segment);
}

TEST(test_patch_that_reaches_the_next_intact_entry_needs_no_placeholder)
{
    variant = (struct variant){FLIPPED_BIT, true, true, true};
    run_variant(the_patch_ends_at_an_entry_without_an_index);
}

TEST(test_given_up_entries_take_the_term_of_the_next_segment)
{
    variant = (struct variant){FLIPPED_BIT, true, true, true};
    run_variant(only_the_next_batches_have_the_term);
}

TEST(test_given_up_entries_take_the_term_that_a_peer_reports)
{
    variant = (struct variant){FLIPPED_BIT, true, true, true};
    run_variant(only_the_peers_have_the_term);
}

TEST(test_replica_with_a_last_copy_does_not_truncate)
{
    variant = (struct variant){FLIPPED_BIT, true, true, true};
    run_variant(the_last_copy_is_behind_a_deleted_entry);
}

TEST(test_longer_holes_of_unknown_length_are_not_reported_as_lost)
{
    variant = (struct variant){.is_stopped = true, .lacks_index = true};
    run_variant(the_shortest_hole_is_the_loss);
}

TEST(test_large_batch_with_a_wrong_offset_does_not_end_a_hole)
{
    variant = (struct variant){.is_stopped = true, .lacks_index = true};
    run_variant(a_large_batch_has_a_wrong_offset);
}

/* The page cache must not hide that the disk still has the hole. */
TEST(test_patch_whose_sync_failed_is_repeated)
{
    variant = (struct variant){FLIPPED_BIT, .is_stopped = true};
    run_variant(the_sync_of_a_patch_fails);
}
