/* Creates the node's group coordinators (coordinator/coordinator.h) and connects them to the settings, to the
 * cluster's topics and to the calls in this folder.
 *
 * The coordinators see a copy of the topic list, which is refreshed when the metadata version grows. The copy
 * never reverts to an older version, even when this node's metadata replica is reopened and replays its
 * log. */
#ifndef SERVICE_GROUPS_COORDINATORS_H
#define SERVICE_GROUPS_COORDINATORS_H

#include "node/service/service.h"

struct groups;
struct share_members;

/* Registers the state machine of __consumer_offsets with `s->broker`, which must not have started a replica.
 */
struct coordinators *coordinators_create(struct service *s);
/* Frees the coordinators. The broker must have been destroyed. Accepts NULL. */
void coordinators_destroy(struct coordinators *c);
struct groups *coordinators_groups(struct coordinators *c);
struct share_members *coordinators_share_members(struct coordinators *c);

#endif
