/* A cmocka fixture for tests of the queue router: three simulated nodes, and clients that the fixture closes.
 */
#ifndef UNIT_SUPPORT_ROUTER_FIXTURE_H
#define UNIT_SUPPORT_ROUTER_FIXTURE_H

#include "tests/unit/support/router_clients.h"

enum { FIXTURE_PUBLISHERS = 12, FIXTURE_RECEIVERS = 3 };

struct router_fixture {
    struct local_nodes cluster;
    struct visitor at[LOCAL_NODES_MAX]; /* A visitor of each node. */
    struct test_publisher publishers[FIXTURE_PUBLISHERS];
    struct test_receiver receivers[FIXTURE_RECEIVERS];

    /* Set by router_fixture_declare. The nodes are given by index. */
    uint64_t queue_id;
    unsigned leader, follower, other_follower;
};

/* With `has_users`, the nodes enforce access control and know the user "alice", who has no rights. */
void router_fixture_open(struct router_fixture *f, uint64_t seed, bool has_users);
void router_fixture_close(struct router_fixture *f);
int router_fixture_tear_down(void **state); /* Closes the fixture in *state. */
/* Declares the queue "q", and opens the first publisher on `follower`. */
void router_fixture_declare(struct router_fixture *f, const char *settings);
void router_fixture_run(struct router_fixture *f, uint64_t ms);

#endif
