/* One group in a world with one topic: its members come and go as a test says. */
#ifndef UNIT_COORDINATOR_HELPER_MEMBERS_H
#define UNIT_COORDINATOR_HELPER_MEMBERS_H

#include "tests/unit/coordinator/helper_world.h"

#define GROUP "email"

/* cmocka's: *state becomes a world with the topic "orders", 12 partitions. */
int members_set_up(void **state);
int members_tear_down(void **state);

/* Asks to join for "orders"; nothing has come of it yet. */
struct client *join_one(struct world *w, unsigned number);
/* Members 0 to `count` - 1 join, and each has got its share. */
void join_many(struct world *w, unsigned count);
/* 0, or the error that a commit for this partition of "orders" would get. */
int may_commit(const struct world *w, const struct client *c, uint32_t partition);

#endif
