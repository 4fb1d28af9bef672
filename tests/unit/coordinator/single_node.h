/* A test node on a real disk, without a metadata log. It has the topics "orders" and __consumer_offsets, with
 * one partition each. single_node.c provides stubs for the cluster_* functions that the broker calls. */
#ifndef UNIT_COORDINATOR_SINGLE_NODE_H
#define UNIT_COORDINATOR_SINGLE_NODE_H

#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/coordinator/offsets.h"
#include "node/storage/throttle.h"

enum { ORDERS_GROUP = 10, OFFSETS_GROUP = 11, RECORDS_PER_BATCH = 10, WAIT_S = 20 };

struct node {
    struct env *env;
    struct metrics metrics;
    struct data_dir *data_dir;
    struct journal *journal;
    struct flusher *flusher;
    struct throttle throttle;
    struct rpc *rpc;
    struct consensus *consensus;
    struct broker *broker;
    struct topic_meta orders;
    struct topic_meta offsets;
    struct partition_meta orders_partition;
    struct partition_meta offsets_partition;
    uint64_t entry_memory_bytes;
    struct env_timer tick;
    unsigned started;
    unsigned stopped;
    bool closed;
};

/* Starts the node and waits until it leads both partitions. */
void node_open(struct node *n, const char *directory);
void node_close(struct node *n, bool erase); /* If `erase` is set, the replica of "orders" is deleted. */
struct partition *orders(struct node *n);
struct partition *coordinator(struct node *n);

/* Runs one loop iteration. A short timer keeps it from blocking if the awaited event has already happened. */
void node_run_once(struct node *n);

/* Runs the loop until `condition` holds. */
#define WAIT_FOR(n, condition)                                                                               \
    do {                                                                                                     \
        uint64_t deadline_ns = env_clock_ns((n)->env) + WAIT_S * 1000000000ull;                              \
        while (!(condition)) {                                                                               \
            if (env_clock_ns((n)->env) > deadline_ns)                                                        \
                fail_msg("timed out: %s", #condition);                                                       \
            node_run_once(n);                                                                                \
        }                                                                                                    \
    } while (0)

/* ---- the "orders" topic; batches and records are numbered from 0 ---- */

/* Sends batches `from` to `to` - 1 concurrently, then waits for all responses. */
void produce_range(struct node *n, int32_t from, int32_t to, int acks);
void assert_duplicate_is_detected(struct node *n, int32_t number);
/* Asserts that the log has exactly `count` intact records. */
void assert_holds_records(struct node *n, int64_t count);

struct fetch {
    struct fetch_req req;
    bool completed;
    int status;
};

void fetch_from(struct node *n, struct fetch *f, int64_t offset); /* Waits for the response. */
int64_t list_offset(struct node *n, int64_t timestamp_ms);

/* ---- offsets ---- */

/* Commits `offset` for `partitions` partitions in one request. */
void commit_offsets(struct node *n, const char *group, uint32_t partitions, int64_t offset);
/* Returns the committed offset of an arbitrary partition of the group, or -1 if there is none. */
int64_t committed_offset(struct node *n, const char *group);

#endif
