/* A node without group 0, on a real disk: a topic "orders" and the offsets, of one partition each. What the
 * broker asks the cluster, single_node.c answers: it takes the place of cluster_*. */
#ifndef UNIT_COORDINATOR_SINGLE_NODE_H
#define UNIT_COORDINATOR_SINGLE_NODE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/coordinator/offsets/offsets.h"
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

/* Waits until it leads both partitions. */
void node_open(struct node *n, const char *directory);
void node_close(struct node *n, bool erase); /* `erase`: the orders go for good */
struct partition *orders(struct node *n);
struct partition *coordinator(struct node *n);

/* A turn that ends soon, also when what it waits for has happened before it looks for events. */
void node_turn(struct node *n);

/* Runs the loop until `condition` holds. */
#define WAIT_FOR(n, condition)                                                                               \
    do {                                                                                                     \
        uint64_t deadline_ns = env_clock_ns((n)->env) + WAIT_S * 1000000000ull;                              \
        while (!(condition)) {                                                                               \
            if (env_clock_ns((n)->env) > deadline_ns)                                                        \
                fail_msg("timed out: %s", #condition);                                                       \
            node_turn(n);                                                                                    \
        }                                                                                                    \
    } while (0)

/* ---- orders: batches are numbered from 0, and so are their records ---- */

/* Pipelined, then awaited. */
void produce_range(struct node *n, int32_t from, int32_t to, int acks);
void assert_repeat_is_recognised(struct node *n, int32_t number);
void assert_holds_records(struct node *n, int64_t count); /* these, as they were sent, and no more */

struct fetch {
    struct fetch_req req;
    bool answered;
    int status;
};

void fetch_from(struct node *n, struct fetch *f, int64_t offset); /* waits for the answer */
int64_t list_offset(struct node *n, int64_t timestamp_ms);

/* ---- offsets ---- */

/* One commit of many partitions. */
void commit_offsets(struct node *n, const char *group, uint32_t partitions, int64_t offset);
int64_t committed_offset(struct node *n, const char *group); /* of any of its partitions */

#endif
