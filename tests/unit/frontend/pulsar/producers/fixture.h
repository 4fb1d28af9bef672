/* Three simulated nodes with the topic "t", and a Pulsar client on each of the first two. */
#ifndef TESTS_FRONTEND_PULSAR_PRODUCERS_FIXTURE_H
#define TESTS_FRONTEND_PULSAR_PRODUCERS_FIXTURE_H

#include "node/cluster/cluster.h"
#include "tests/unit/support/protocols/pulsar_client.h"

#include "tests/runner/c_test.h"

extern struct local_nodes cluster;
extern struct client admin;
extern struct pulsar_client first, second;
extern uint8_t topic_id[16];
extern uint64_t ticket; /* Of the producer that was opened last. */

void open_cluster(const char *settings);
int tear_down(void **state);
Pulsar__Producer producer_of(uint64_t epoch);
/* Returns the last sequence id. */
int64_t open_producer(struct pulsar_client *c, uint64_t epoch);
const Pulsar__Command *present_ticket(struct pulsar_client *c, uint64_t own_ticket);
const Pulsar__Command *reconnect(struct pulsar_client *c, unsigned node, uint64_t own_ticket);
/* Sends the values v-NUMBER and following as one batch. */
void send_batch(struct pulsar_client *c, uint64_t sequence_id, unsigned number, unsigned count);
void expect_receipt(struct pulsar_client *c, uint64_t sequence_id, int64_t offset);
void expect_send_error(struct pulsar_client *c, const char *reason);
/* Checks that the topic has exactly the values v-0 to v-(count - 1). */
void expect_stored(unsigned count);
void close_producer(struct pulsar_client *c);
void expect_error(const Pulsar__Command *response, Pulsar__Code code);
/* Opens a producer on `second` while the node of `first` cannot be asked. */
void open_unnoticed_producer(void);
/* Checks that a change of the cluster metadata has succeeded. */
void on_altered(struct cluster_op *op);
void set_config(const char *key, const char *value);
const Pulsar__Command *subscribe(const char *name, Pulsar__Schema *schema);

#endif
