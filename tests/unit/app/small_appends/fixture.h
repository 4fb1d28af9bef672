/* Simulated nodes with a native client for each core, and an AMQP client. Every
 * log has a replica on every host. All functions fail the test on an error. */
#ifndef UNIT_APP_SMALL_APPENDS_FIXTURE_H
#define UNIT_APP_SMALL_APPENDS_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/amqp_client.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

extern struct local_nodes cluster;
extern struct amqp_client amqp;

void fixture_connect(void); /* Call it once `cluster` is open. */
void fixture_disconnect(void);
void run_ms(uint64_t ms);
struct node *core_at(unsigned host, unsigned core);
struct client *client_of(uint32_t node_id);

/* The log of a partition, as its clients see it. */
struct target {
    uint8_t topic_id[16];
    uint32_t partition;
    uint64_t raft_group_id;
};
struct target target_of(const char *topic, uint32_t partition);
struct client *leader_of(uint64_t raft_group_id);
void add_topic(const char *name, uint32_t partitions, const char *settings);

struct pending {
    struct client *client;
    uint64_t correlation;
};
/* Sends one record with a constant key and a value of `size` bytes to the leader. */
struct pending send_record(struct target target, size_t size);
void await_record(struct pending pending);

#endif
