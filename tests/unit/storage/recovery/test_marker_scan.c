/* Tests the search for the transactions that are open at a hole, on a simulated disk. */
#include "node/partition/transactions/marker_scan.h"
#include "node/storage/format.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim.h"
#include <stdint.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { BATCHES = 40, TERM = 2, PRODUCER_ID = 7, FIRST_HOLE = 5, OPEN_OFFSET = 15, SECOND_HOLE = 20 };

/* Each batch has one offset. Only the one at OPEN_OFFSET is transactional. */
static void write_segment(struct env *env, const char *directory)
{
    static const unsigned char value[100];
    struct batch_builder builder;
    struct bytes segment = {0};
    char path[FORMAT_PATH_MAX];
    struct env_file *file;

    batch_builder_init(&builder);
    for (int64_t offset = 0; offset < BATCHES; offset++) {
        const struct batch_options plain = {.producer_id = -1};
        const struct batch_options open = {.producer_id = PRODUCER_ID, .attributes = BATCH_TRANSACTIONAL};
        const size_t position = segment.size;
        batch_builder_reset(&builder);
        batch_builder_add(&builder, 1, NULL, 0, value, sizeof(value), NULL, 0);
        assert_int_equal(batch_builder_finish(&builder, offset == OPEN_OFFSET ? &open : &plain, &segment), 0);
        batch_stamp(segment.data + position, offset, TERM);
        if (offset == FIRST_HOLE || offset == SECOND_HOLE)
            memset(segment.data + position, 0, segment.size - position);
    }
    batch_builder_close(&builder);

    format_segment_path(path, directory, 1, ".log");
    assert_int_equal(env_dir_create(env, directory), 0);
    assert_int_equal(env_file_open(env, path, ENV_WRITE | ENV_CREATE, &file), 0);
    assert_int_equal(env_file_write(file, &(struct env_iovec){segment.data, segment.size}, 1, 0), 0);
    env_file_close(env, file);
    bytes_close(&segment);
}

TEST(test_transaction_between_two_holes_is_found)
{
    struct sim *sim = sim_create(1);
    struct marker_scan scan = {.env = sim_host_env(sim_host_create(sim, "node")),
                               .directory = memory_strdup("/log"),
                               .hole_offset = SECOND_HOLE};

    write_segment(scan.env, scan.directory);
    while (!scan.is_done)
        assert_int_equal(marker_scan_step(&scan), 0);

    const struct cut_transaction *t = id_map_find(&scan.transactions, PRODUCER_ID + 1);
    assert_non_null(t);
    assert_int_equal(t->first_offset, OPEN_OFFSET);
    assert_int_equal(t->end, MAYBE_ENDED);
    marker_scan_close(&scan);
    sim_destroy(sim);
}

TEST(test_marker_in_unfinished_patch_ends_transaction)
{
    struct sim *sim = sim_create(1);
    struct marker_scan scan = {.env = sim_host_env(sim_host_create(sim, "node")),
                               .directory = memory_strdup("/log"),
                               .hole_offset = SECOND_HOLE + 1};
    struct bytes patch = {0};

    write_segment(scan.env, scan.directory);
    marker_encode(&patch, &(struct marker){.producer_id = PRODUCER_ID, .first_offset = OPEN_OFFSET});
    batch_stamp(patch.data, SECOND_HOLE, TERM);
    marker_scan_add_patch(&scan, patch.data, patch.size);
    while (!scan.is_done)
        assert_int_equal(marker_scan_step(&scan), 0);

    assert_int_equal(scan.transactions.count, 0);
    bytes_close(&patch);
    marker_scan_close(&scan);
    sim_destroy(sim);
}
