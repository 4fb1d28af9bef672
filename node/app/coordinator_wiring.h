/* What consumer groups (node/group/) need of the server: the cluster's topics, answers to requests, and
 * pushes on members' connections. Internal to this room. */
#ifndef APP_COORDINATOR_WIRING_H
#define APP_COORDINATOR_WIRING_H

#include "node/coordinator/coordinator.h"
#include "node/frontend/common/server.h"

struct group_front;

/* The server's public fields have been filled; its cluster may follow until the first loop turn. */
struct group_front *group_front_create(struct server *s);
void group_front_destroy(struct group_front *f); /* NULL is fine */
struct groups *group_front_groups(struct group_front *f);
/* Returns false if the lists of consumer groups from all nodes together could be incomplete, because a
 * partition of the offsets topic with a replica on this node has no coordinator. */
bool group_front_can_list(const struct server *s);

#endif
