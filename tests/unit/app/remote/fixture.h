/* The topic `t`, with one partition and remote storage, on three simulated nodes with a simulated bucket.
 * The limits are scaled down: a block has about 1 KiB, a chunk 4 KiB, and a page three parts. */
#ifndef TESTS_APP_REMOTE_FIXTURE_H
#define TESTS_APP_REMOTE_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/env/sabotage.h"
#include "node/partition/internal.h"
#include "node/partition/tiering.h"
#include "proto/util/units.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/support/local_nodes.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum {
    NODES = 3,
    BATCH_RECORDS = 4,
    VALUE_SIZE = 100,
    ARCHIVE_INTERVAL_MS = 500,
    ARCHIVE_WINDOW_MS = 8000,
    RETENTION_CHECK_MS = 1000,
    WAIT_MS = 120000,
    PENDING = 1,
};

extern struct local_nodes cluster;
extern struct sim_bucket *bucket;
extern uint64_t group_id;
extern uint8_t topic_id[16];
extern json_t *result; /* Of the last CALL. */
/* A test may change these before open_topic. close_cluster resets them. */
extern bool has_usual_limits;
extern enum sabotage sabotage;
extern void (*adjust_config)(struct node_config *config);

#define WAIT_UNTIL(condition)                                                                                \
    for (unsigned waited_ms = 0; !(condition); waited_ms++) {                                                \
        assert_true(waited_ms < WAIT_MS);                                                                    \
        run(1);                                                                                              \
    }

/* Runs an operation on the partition's leader, as client_run does, and expects success. */
#define CALL(...)                                                                                            \
    do {                                                                                                     \
        struct client c;                                                                                     \
        json_decref(result);                                                                                 \
        local_nodes_connect(&cluster, leader(), &c);                                                         \
        if (client_run(&c, &result, __VA_ARGS__) != 0)                                                       \
            fail_msg("%s", c.message);                                                                       \
        client_close(&c);                                                                                    \
    } while (0)
#define ALTER(settings) CALL("alterTopic", "{'topic': 't', 'settings': {%s}}", settings)

/* Settings for open_topic. The disks keep about 30 batches. */
#define TIERED "'remote.storage.enable': 'true', 'local.retention.bytes': '16384'"

/* ---- the cluster ---- */

void open_topic(uint64_t seed, const char *settings);
void open_topic_with_replicas(uint64_t seed, unsigned replicas, const char *settings);
int close_cluster(void **state); /* A cmocka teardown. */
void run(uint64_t ms);
/* Nodes are identified by their index in `cluster`. */
struct partition *replica(unsigned node); /* NULL unless it runs. */
unsigned leader(void);                    /* Waits for one. */
struct partition *leading(void);          /* Returns the leader's replica. */
void crash(unsigned node);
void start_again(unsigned node, bool wipes);
void restart(unsigned node, bool wipes); /* Also waits until the node is ready. */
void set_bucket_down(bool is_down);

/* ---- records ---- */

/* Writes batches of BATCH_RECORDS records. Each value begins with its offset in decimal. A timestamp is the
 * cluster's time, unless it is given. */
void write_batches(unsigned count);
void write_batches_at(unsigned count, int64_t timestamp_ms);
/* Runs until the leader has no backlog and every running replica has evicted what it may. */
void settle(void);
/* Checks that the leader starts at `start`, and has every record from there on in its remote log or on its
 * disk. It reads both directly, and not as a client does. */
void assert_history(int64_t start);
void assert_records_from(int64_t offset); /* Checks only the records. */
unsigned remote_objects(void);            /* Counts them in the bucket. */

#endif
