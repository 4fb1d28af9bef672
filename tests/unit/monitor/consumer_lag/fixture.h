/* A simulated cluster with the topic "orders" and groups of every kind, for the tests of consumer lag. */
#ifndef TESTS_UNIT_APP_CONSUMER_LAG_FIXTURE_H
#define TESTS_UNIT_APP_CONSUMER_LAG_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/coordinator/offsets.h"
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/monitor/consumer_lag.h"
#include "node/monitor/monitor.h"
#include "node/service/groups/inspect.h"
#include "node/service/queues/consume/stream_reader.h"
#include "proto/util/units.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/router_clients.h"
#include "tests/unit/support/transaction_producer.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3 };

extern struct local_nodes cluster;
extern uint8_t topic_id[16];

int set_up(void **state);
void create_orders(uint32_t partitions, uint32_t replicas);
void produce_records(uint32_t partition, unsigned count);
/* Commits `offset` for the first `partitions` partitions and returns the coordinator's node id. */
uint32_t commit(const char *group, uint32_t partitions, int64_t offset);
/* Counts the occurrences of `text` in the metrics of all nodes, after a refresh. */
unsigned exported(const char *text);
void assert_lag(const char *group, uint32_t partition, unsigned lag);

enum { SESSION_MS = 900000, COMMITTED = 3 };

extern struct client admin, native_member;

/* Runs an operation that must succeed. Returns true if its result, as compact JSON, contains `text`. Both
 * texts have single quotes in place of double ones. */
bool result_has(const char *operation, const char *arguments, const char *text);
uint32_t coordinator_index(const char *group);
void join_native_as(struct client *c, const char *group, const char *member);
void join_classic(const char *group);
void create_share_queue(const char *group);
/* A new kind does not compile without a case. Give it a row in `groups` too. */
void start_group(const char *name, enum group_kind kind);

struct test_group {
    const char *name;
    enum group_kind kind;
    unsigned committed; /* 0 if it has no offset. */
};
enum { GROUPS = 5 };
extern const struct test_group groups[GROUPS];

/* Joins a new group, whose coordinator is the partition's leader or another node. */
void join_new_group(char group[16], bool is_on_leader);
void assert_lag_everywhere(const char *group, unsigned lag);

extern struct test_producer producer;

void begin_transaction(void);
void open_producer(void);
void connect_kafka(struct kafka_client *c, const char *group);

#endif
