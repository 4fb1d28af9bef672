/* Counts the bytes that bulk traffic writes, and the syncs that keyed traffic needs. */
#include "tests/cluster/support/disk_faults.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, TIMEOUT_MS = 120000 };

/* Starts a cluster whose topic "load" is for produce_rounds. */
static struct scenario *start(uint32_t partitions, const char *const *options, size_t option_count)
{
    struct scenario *s = scenario_start_with(&(struct scenario_options){.topic = "first",
                                                                        .partitions = 1,
                                                                        .count = 10,
                                                                        .node_options = options,
                                                                        .node_option_count = option_count});
    scenario_verify(s);
    s->topic = "load";
    assert_int_equal(
        flotilla_topic_create(s->client,
                              &FLOTILLA_TOPIC(.name = s->topic, .partitions = partitions, .replicas = NODES),
                              TIMEOUT_MS, NULL, 0),
        0);
    scenario_wait_settled(s);
    return s;
}

/* In each round, sends one record to every partition and waits for the acknowledgements. */
static void produce_rounds(struct scenario *s, int32_t partitions, unsigned rounds, size_t size)
{
    struct flotilla_producer *producer;
    char *value = calloc(1, size);
    assert_int_equal(flotilla_producer_create(&producer, s->client, NULL, NULL, NULL, NULL, 0), 0);
    for (unsigned round = 0; round < rounds; round++) {
        for (int32_t p = 0; p < partitions; p++) {
            assert_int_equal(flotilla_produce(producer, s->topic, p,
                                              &FLOTILLA_NEW_RECORD(.value = value, .value_size = size), NULL,
                                              0),
                             0);
        }
        assert_int_equal(flotilla_producer_flush(producer, TIMEOUT_MS, NULL, 0), 0);
    }
    flotilla_producer_destroy(producer);
    free(value);
}

/* ---- bytes ---- */

enum {
    BULK_PARTITIONS = 4,
    BULK_ROUNDS = 32,
    BATCH_BYTES = 256 * 1024,
    BULK_BYTES = BULK_PARTITIONS * BULK_ROUNDS * BATCH_BYTES
};

static bool segments_have_all_bytes(void *s)
{
    return scenario_metric(s, 0, "flotilla_log_written_bytes_total") >= NODES * BULK_BYTES;
}

TEST(test_bulk_batches_are_written_once)
{
    struct scenario *s = start(BULK_PARTITIONS, NULL, 0);
    produce_rounds(s, BULK_PARTITIONS, BULK_ROUNDS, BATCH_BYTES);
    wait_until(segments_have_all_bytes, s, TIMEOUT_MS, "all replicas have written the batches");
    for (unsigned node = 1; node <= NODES; node++) {
        double logged = scenario_metric(s, node, "flotilla_wal_written_bytes_total");
        double ratio = (logged + scenario_metric(s, node, "flotilla_log_written_bytes_total")) / BULK_BYTES;
        print_message("node %u wrote %.4f times the produced bytes\n", node, ratio);
        assert_true(logged > 0); /* The WAL is in use, for the small entries. */
        assert_true(ratio <= 1.1);
    }
    scenario_end(s);
}

/* ---- syncs ---- */

/* The rounds amount to SECONDS of a load of 10,000 records per second, however long they take here. */
enum { PARTITIONS = 1000, SECONDS = 10, ROUNDS = SECONDS * 10000 / PARTITIONS, SYNCS_PER_SECOND = 500 };

static void meter_path(struct scenario *s, unsigned node, char *out)
{
    local_node_path(&s->cluster, node, "syncs", out, CORRUPTION_PATH_MAX);
}

static void restart_with_sync_meter(struct scenario *s, int syncs_per_second)
{
    char path[CORRUPTION_PATH_MAX], limit[16];
    local_stop(&s->cluster, false, TIMEOUT_MS);
    local_program("sync_meter.so", path, sizeof(path));
    snprintf(limit, sizeof(limit), "%d", syncs_per_second);
    setenv("LD_PRELOAD", path, 1);
    setenv("ASAN_OPTIONS", "verify_asan_link_order=0", 1);
    setenv("SYNC_METER_LIMIT", limit, 1);
    for (unsigned node = 1; node <= NODES; node++) {
        meter_path(s, node, path);
        setenv("SYNC_METER_FILE", path, 1);
        scenario_start_node(s, node);
    }
    unsetenv("LD_PRELOAD");
    scenario_wait_settled(s);
}

/* The WAL's group commit takes whatever the disk has left, so its frames depend on the speed of the host.
 * They are left out here, and the test adds the one frame that each round needs. */
static double syncs_besides_frames(struct scenario *s, unsigned node)
{
    char path[CORRUPTION_PATH_MAX];
    struct bytes content;
    uint64_t calls;
    double frames = scenario_metric(s, node, "flotilla_wal_sync_seconds_count");
    meter_path(s, node, path);
    assert_true(corruption_read(path, &content) && content.size == sizeof(calls));
    memcpy(&calls, content.data, sizeof(calls));
    bytes_close(&content);
    return (double)calls - frames;
}

static bool checkpoints_are_complete(void *s)
{
    for (unsigned node = 1; node <= NODES; node++) {
        if (scenario_metric(s, node, "flotilla_log_sync_seconds_count") < PARTITIONS) {
            return false;
        }
    }
    return true;
}

TEST(test_keyed_load_on_many_partitions_needs_few_syncs)
{
    /* The load almost fills the WAL once, so its size, and not time, causes the checkpoints. */
    static const char *const options[] = {"--wal-bytes=128MiB", "--wal-checkpoint=1h",
                                          "--memory-bytes=512MiB"};
    struct scenario *s = start(PARTITIONS, options, sizeof(options) / sizeof(options[0]));
    double before[NODES + 1];
    restart_with_sync_meter(s, SYNCS_PER_SECOND);
    for (unsigned node = 1; node <= NODES; node++) {
        before[node] = syncs_besides_frames(s, node);
    }
    produce_rounds(s, PARTITIONS, ROUNDS, 1024);
    wait_until(checkpoints_are_complete, s, TIMEOUT_MS, "every partition has had a checkpoint");
    for (unsigned node = 1; node <= NODES; node++) {
        double syncs = syncs_besides_frames(s, node) - before[node] + ROUNDS;
        print_message("node %u needed %.0f syncs for %d appends, in %.0f frames\n", node, syncs,
                      ROUNDS * PARTITIONS, scenario_metric(s, node, "flotilla_wal_sync_seconds_count"));
        assert_true(syncs >= PARTITIONS && syncs <= SECONDS * SYNCS_PER_SECOND);
    }
    scenario_end(s);
}

/* Three syncs for each new partition take 24 s, and a stop without progress is given 20 s. */
TEST(test_stop_on_a_slow_disk_completes_all_checkpoints)
{
    static const char *const options[] = {"--shutdown-timeout=0s", "--wal-checkpoint=1h", "--cores=1"};
    char path[CORRUPTION_PATH_MAX];
    struct scenario *s = start(1, options, sizeof(options) / sizeof(options[0]));
    restart_with_sync_meter(s, 50);
    s->topic = "new";
    assert_int_equal(flotilla_topic_create(
                         s->client, &FLOTILLA_TOPIC(.name = s->topic, .partitions = 400, .replicas = NODES),
                         TIMEOUT_MS, NULL, 0),
                     0);
    scenario_wait_settled(s);
    local_stop(&s->cluster, false, TIMEOUT_MS);
    local_node_path(&s->cluster, 1, "data/wal", path, sizeof(path));
    assert_int_equal(rmdir(path), 0); /* It is empty. */
    scenario_end(s);
}
