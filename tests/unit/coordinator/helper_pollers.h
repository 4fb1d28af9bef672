/* The client side of members that poll the engine, as Kafka's consumers do. The test decides when a member
 * receives a response, takes up its assignment, and sends its next poll. */
#ifndef UNIT_COORDINATOR_HELPER_POLLERS_H
#define UNIT_COORDINATOR_HELPER_POLLERS_H

#include "tests/unit/coordinator/helper_members.h"

enum { POLLER_REVOCATION_TIMEOUT_MS = 60000 };

struct polling_client {
    struct world *world;
    char id[16];
    const char *instance_id, *assignor, *regex; /* May be NULL. */
    const char *topic;                          /* May be NULL. */
    int32_t epoch;                              /* 0 until it has joined. */
    uint32_t interval_ms;
    struct partition_set target, reading;
    bool needs_report, needs_full;
    bool in_flight;
    unsigned fenced; /* Number of responses that ended its membership. */
    struct world_poll call;
};

/* Initializes a member of GROUP that subscribes to "orders". */
void polling_init(struct polling_client *c, struct world *w, unsigned number);
void polling_close(struct polling_client *c);
/* Sends a poll with the fields that have changed. None may be in flight. */
void polling_send(struct polling_client *c, int32_t epoch);
/* Handles the completed poll, or discards its response if `is_lost`. Returns its status. */
int polling_receive(struct polling_client *c, bool is_lost);
/* Sends a poll, runs the world until it completes, and handles the response. Returns its status. */
int polling_call(struct polling_client *c, int32_t epoch);
/* Starts to read exactly the partitions of the latest assignment. */
void polling_take_up(struct polling_client *c);
/* Polls and takes up assignments for `count` members until nothing is left to move. */
void polling_settle(struct polling_client *clients, size_t count);
/* Returns the member's committed state, or NULL. */
const struct consumer_member *polling_member(const struct polling_client *c);

#endif
