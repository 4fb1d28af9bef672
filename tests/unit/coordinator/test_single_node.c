/* Tests the broker and the offsets on one node with real consensus, storage and disk. Acknowledged records,
 * duplicate detection and committed offsets must all survive a restart. */
#include "node/env/linux/production.h"
#include "tests/unit/coordinator/single_node.h"

#include "proto/util/memory.h"
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

static int make_directory(void **state)
{
    char *directory = memory_strdup("/tmp/flotilla-single-node-XXXXXX");
    *state = directory;
    return mkdtemp(directory) != NULL ? 0 : -1;
}

static int remove_directory(void **state)
{
    struct env *env = env_uv_create(1);
    int status = env_dir_remove(env, *state);
    env_destroy(env);
    free(*state);
    return status;
}

TEST_FIXTURE(make_directory, remove_directory);

TEST(test_restart_preserves_records_producers_and_offsets)
{
    struct node n;
    node_open(&n, *state);
    produce_range(&n, 0, 50, ACKS_ALL);
    produce_range(&n, 50, 55, ACKS_LEADER);
    produce_range(&n, 55, 60, ACKS_NONE);
    assert_holds_records(&n, 600);
    assert_duplicate_is_detected(&n, 59);
    assert_int_equal(list_offset(&n, OFFSET_END), 600);
    assert_int_equal(list_offset(&n, OFFSET_START), 0);
    assert_int_equal(list_offset(&n, 1000000 + 123), 123);
    assert_int_equal(list_offset(&n, OFFSET_MAX_TIMESTAMP), 599);
    commit_offsets(&n, "email", 1, 100);
    commit_offsets(&n, "email", 1, 200);
    node_close(&n, false);

    for (int restart = 1; restart <= 3; restart++) { /* Each restart begins a new term. */
        node_open(&n, *state);
        assert_holds_records(&n, 600 + (restart - 1) * 10);
        assert_int_equal(committed_offset(&n, "email"), 200 + restart - 1);
        assert_duplicate_is_detected(&n, 58 + restart); /* This is the last batch before the restart. */
        assert_duplicate_is_detected(&n, 56 + restart);
        produce_range(&n, 59 + restart, 60 + restart, ACKS_ALL);
        commit_offsets(&n, "email", 1, 200 + restart);
        assert_int_equal(list_offset(&n, OFFSET_END), 600 + restart * 10);
        node_close(&n, false);
    }
}

TEST(test_restart_from_snapshot_preserves_state)
{
    struct node n;
    node_open(&n, *state);
    int32_t number = 0;
    for (int round = 0; round < 3; round++) {
        /* These batches are several times larger than the memory limit for Raft entries, which forces a
         * snapshot. */
        produce_range(&n, number, number + 300, ACKS_ALL);
        number += 300;
        commit_offsets(&n, "email", 1, number);
        assert_true(raft_group_snapshot_index(partition_group(orders(&n))) > 0);
        node_close(&n, false);
        node_open(&n, *state);
        assert_holds_records(&n, number * RECORDS_PER_BATCH);
        assert_duplicate_is_detected(&n, number - 1);
        assert_duplicate_is_detected(&n, number - 5);
        assert_int_equal(committed_offset(&n, "email"), number);
    }
    node_close(&n, false);
}

TEST(test_retention_by_size_advances_log_start_offset)
{
    struct node n;
    node_open(&n, *state);
    produce_range(&n, 0, 600, ACKS_ALL); /* This fills about ten segments. */
    n.orders.config.retention_bytes = 128 * 1024;
    broker_replica_callbacks.configure(n.broker, &n.orders, &n.orders_partition);
    uint64_t before = log_size_bytes(raft_group_log(partition_group(orders(&n))));
    WAIT_FOR(&n, (broker_retain(n.broker), partition_start_offset(orders(&n)) > 0));
    WAIT_FOR(&n,
             (broker_retain(n.broker), log_size_bytes(raft_group_log(partition_group(orders(&n)))) < before));
    int64_t start = partition_start_offset(orders(&n));
    assert_int_equal(list_offset(&n, OFFSET_START), start);
    struct fetch f;
    fetch_from(&n, &f, start - 1);
    assert_int_equal(f.status, ERR_OFFSET_OUT_OF_RANGE);
    node_close(&n, false);
    node_open(&n, *state); /* The log start offset and the remaining records survive a restart. */
    WAIT_FOR(&n, partition_high_watermark(orders(&n)) == 6000);
    assert_int_equal(partition_start_offset(orders(&n)), start);
    node_close(&n, false);
}

/* The history of commits is much larger than the current offsets, and must be trimmed from the log. */
TEST(test_offsets_log_is_trimmed_after_many_commits)
{
    enum { PARTITIONS = 1000, COMMITS = 100, COMMIT_BYTES_MIN = 50000, LOG_BYTES_MAX = 2500000 };
    struct node n;
    node_open(&n, *state);
    for (int64_t i = 1; i <= COMMITS; i++)
        commit_offsets(&n, "email", PARTITIONS, i);
    assert_int_equal(partition_end_offset(coordinator(&n)), PARTITIONS * COMMITS);
    _Static_assert(LOG_BYTES_MAX * 2 <= COMMIT_BYTES_MIN * COMMITS,
                   "the limit must be well below the size of all commits");
    WAIT_FOR(&n, (broker_retain(n.broker),
                  log_size_bytes(raft_group_log(partition_group(coordinator(&n)))) < LOG_BYTES_MAX));
    assert_true(partition_start_offset(coordinator(&n)) > 0);
    for (int restart = 0; restart < 2; restart++) {
        node_close(&n, false);
        node_open(&n, *state);
        assert_int_equal(committed_offset(&n, "email"), COMMITS);
    }
    node_close(&n, false);
}

TEST(test_erased_replica_leaves_no_files)
{
    struct node n;
    node_open(&n, *state);
    produce_range(&n, 0, 10, ACKS_ALL);
    char path[4096];
    data_dir_group_path(n.data_dir, ORDERS_GROUP, path, sizeof path);
    assert_int_equal(access(path, F_OK), 0);
    node_close(&n, true);
    assert_int_not_equal(access(path, F_OK), 0);
    node_open(&n, *state);
    assert_int_equal(partition_high_watermark(orders(&n)), 0);
    produce_range(&n, 0, 1, ACKS_ALL);
    node_close(&n, false);
}

/* ---- kill -9 ---- */

/* Runs in a child process until it is killed. Produces one batch at a time and writes its number to `report`
 * once it is acknowledged. */
static _Noreturn void produce_for_ever(const char *directory, int32_t from, int report)
{
    struct node n;
    node_open(&n, directory);
    for (int32_t number = from;; number++) {
        produce_range(&n, number, number + 1, ACKS_ALL);
        if (write(report, &number, sizeof number) != sizeof number)
            _exit(1);
    }
}

/* Returns the last batch that was acknowledged before the kill. */
static int32_t run_and_kill(const char *directory, int32_t from, int32_t until)
{
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        close(ends[0]);
        produce_for_ever(directory, from, ends[1]);
    }
    close(ends[1]);
    int32_t acknowledged = -1;
    while (acknowledged < until && read(ends[0], &acknowledged, sizeof acknowledged) == sizeof acknowledged)
        ;
    kill(child, SIGKILL);
    waitpid(child, NULL, 0);
    while (read(ends[0], &acknowledged, sizeof acknowledged) == sizeof acknowledged)
        ;
    close(ends[0]);
    assert_true(acknowledged >= until);
    return acknowledged;
}

TEST(test_acknowledged_records_survive_sigkill_without_duplicates)
{
    int32_t next = 0;
    for (int round = 1; round <= 3; round++) {
        int32_t acknowledged = run_and_kill(*state, next, round * 100);
        struct node n;
        node_open(&n, *state);
        int64_t high_watermark = partition_high_watermark(orders(&n));
        assert_true(high_watermark >= (acknowledged + 1) * RECORDS_PER_BATCH);
        /* One more batch may have been in flight. */
        assert_true(high_watermark <= (acknowledged + 2) * RECORDS_PER_BATCH);
        assert_holds_records(&n, high_watermark);
        assert_duplicate_is_detected(&n, acknowledged);
        next = (int32_t)(high_watermark / RECORDS_PER_BATCH);
        produce_range(&n, next, next + 1, ACKS_ALL);
        next++;
        node_close(&n, false);
    }
}
