/* The topics "t" and "wide" on three simulated nodes, and a Pulsar client on each follower of "t". */
#ifndef TESTS_FRONTEND_PULSAR_CONSUMERS_FIXTURE_H
#define TESTS_FRONTEND_PULSAR_CONSUMERS_FIXTURE_H

#include "node/service/metadata_view.h"
#include "proto/util/units.h"
#include "tests/unit/support/protocols/pulsar_client.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define TYPE(name)         PULSAR__COMMAND__TYPE__##name
#define SUBSCRIPTION(name) subscription_of(PULSAR__SUBSCRIBE__TYPE__##name)
#define EXPECT(c, ...)     expect_offsets(c, (const int64_t[]){__VA_ARGS__, -1})
#define ENTRY(offset)      (INT64_C(1000000) * (offset) + 999998)

extern struct local_nodes *const cluster;
extern struct client admin;
extern struct visitor visitor;
extern struct test_publisher publisher;
extern struct pulsar_client clients[2], *const a, *const b;
extern unsigned leader;
extern uint64_t ledger; /* Of the last delivery, or at first that of "t". */

int set_up(void **state);
int set_up_with_small_caches(void **state);
int tear_down(void **state);
/* Waits for background work, and returns the bytes that the leader has read from its disk. */
uint64_t settled_read_bytes(void);
void connect_as(struct pulsar_client *c, unsigned node, const char *version);
void publish(unsigned count);
/* Skips the reports of a failover consumer's role. */
const Pulsar__Command *receive(struct pulsar_client *c);
const Pulsar__Command *call(struct pulsar_client *c, Pulsar__Command__Type type, const void *body);
Pulsar__Subscribe subscription_of(Pulsar__Subscribe__Type type);
Pulsar__Subscribe reader_at(Pulsar__MessageId *start);
Pulsar__MessageId id_of(int64_t offset);
void flow(struct pulsar_client *c, uint32_t permits);
void subscribe(struct pulsar_client *c, Pulsar__Subscribe s, uint32_t permits);
Pulsar__Code rejection_of(struct pulsar_client *c, Pulsar__Subscribe s);
const Pulsar__Delivery *expect_delivery(struct pulsar_client *c, int64_t offset);
void expect_silence(struct pulsar_client *c);
/* Expects exactly these messages, without a count of redeliveries. */
void expect_offsets(struct pulsar_client *c, const int64_t *offsets);
/* Returns true if the receipt reports no error. */
bool acknowledge_id(struct pulsar_client *c, Pulsar__MessageId id, bool is_cumulative);
bool acknowledge(struct pulsar_client *c, int64_t offset, bool is_cumulative);
/* A negative offset selects all messages. */
void redeliver(struct pulsar_client *c, int64_t offset, uint64_t epoch);
void close_consumer(struct pulsar_client *c);
const Pulsar__LastIdResponse *last_id(struct pulsar_client *c);
void seek(struct pulsar_client *c, Pulsar__MessageId *id, int64_t time_ms);
bool has_queue(const char *name);
void open_producer(struct pulsar_client *c, const char *topic);
/* Sends empty messages with a key, each by itself. */
void send_empty(struct pulsar_client *c, unsigned count);

#endif
