/* The topic `t` on three simulated nodes, and a model of its removed records. */
#ifndef TESTS_APP_REMOVAL_FIXTURE_H
#define TESTS_APP_REMOVAL_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/partition/extension.h"
#include "node/partition/internal.h"
#include "node/partition/removal.h"
#include "proto/util/units.h"
#include "tests/unit/support/router_clients.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, OFFSETS = 20000, BATCH_RECORDS = 10, LARGE_VALUE = 90000, WAIT_MS = 120000, PENDING = 1 };

extern struct local_nodes cluster;
extern uint64_t group_id;
extern uint8_t topic_id[16];
extern bool removed[OFFSETS]; /* Every other offset below the high watermark has a record. */
extern int64_t first_ms;
extern size_t value_size;
extern json_t *result; /* Of the last CALL. */

#define WAIT_UNTIL(condition)                                                                                \
    for (unsigned waited_ms = 0; !(condition); waited_ms++) {                                                \
        assert_true(waited_ms < WAIT_MS);                                                                    \
        run(1);                                                                                              \
    }

#define CALL(...)                                                                                            \
    do {                                                                                                     \
        struct client c;                                                                                     \
        json_decref(result);                                                                                 \
        local_nodes_connect(&cluster, leader(), &c);                                                         \
        assert_int_equal(client_run(&c, &result, __VA_ARGS__), 0);                                           \
        client_close(&c);                                                                                    \
    } while (0)

/* Settings for open_topic and attach. */
#define SMALL_SEGMENTS "'segment.bytes': '65536'"
#define ALL            "'count-backlog': 'false'"
#define EVEN           "'count-backlog': 'true', 'filter': 'n = 0'"
#define ODD            "'count-backlog': 'true', 'filter': 'n = 1'"

void run(uint64_t ms);
int64_t random_below(int64_t end);
struct partition *replica(unsigned node);
unsigned leader(void);
int64_t end_offset(void);
void crash(unsigned node);
void restart(unsigned node, bool wipes);
void fail_over(void);
void open_topic(uint64_t seed, const char *settings);
void close_cluster(void);
/* A record's timestamp follows its offset, and its header `n` is the offset modulo 2. Every third batch is
 * compressed. */
void write_batches(unsigned count);
void remove_with(int (*remove)(struct partition *p, int64_t first, int64_t end), int64_t first, int64_t end);
void remove_range(int64_t first, int64_t end);
void remove_randomly(unsigned count);
void pass_a_week(void); /* Makes the next reclaim free every removed record. */
/* Reads like a Kafka consumer, which advances by the batches alone. Returns the number of offsets that differ
 * from the model. With `is_stored`, it sees the replica's files. */
unsigned count_differences(unsigned node, bool is_stored);
void assert_readers_match(void);
/* `kept` has one character for each offset: a dot if it is removed. */
void assert_kept(const char *kept);

void attach(const char *queue, const char *settings);
int64_t figure(const char *queue, const char *name);
/* Returns the offset of the next message, or -1. */
int64_t receive(const char *queue);
void settle(const char *queue, int64_t offset, const char *outcome);
void consume(const char *queue, int64_t offset, const char *outcome);

#endif
