/* Helpers for engine tests that use one group and one topic. */
#ifndef UNIT_COORDINATOR_HELPER_MEMBERS_H
#define UNIT_COORDINATOR_HELPER_MEMBERS_H

#include "tests/unit/coordinator/helper_world.h"

#define GROUP "email"

/* These cmocka fixtures create and destroy a world that has the topic "orders" with 12 partitions. */
int members_set_up(void **state);
int members_tear_down(void **state);

/* Sends a join that subscribes to "orders". The engine has not processed it on return. */
struct client *join_one(struct world *w, unsigned number);
/* Joins members 0 to `count` - 1 and runs until each has its assignment. */
void join_many(struct world *w, unsigned count);
/* Returns 0 if the client may commit this partition of "orders", or the error that the commit would get. */
int may_commit(const struct world *w, const struct client *c, uint32_t partition);

#endif
