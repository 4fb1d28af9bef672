/* The queue router connects this node's clients to the leaders of their queues, wherever those are. It merges
 * publishes into batches, repeats requests after an election, and attaches holders again, so clients see a
 * change of leader as a pause. Frontends use it through publisher.h, receiver.h, inspect.h and reply.h.
 *
 * Only the owner of the service calls these functions. */
#ifndef SERVICE_ASSEMBLY_QUEUE_ROUTER_H
#define SERVICE_ASSEMBLY_QUEUE_ROUTER_H

#include "node/service/service.h"

/* The service's queue runtime must be set. */
struct queue_router *queue_router_create(struct service *s);
/* Fails all pending work with ERR_SHUTTING_DOWN, and stops using the lower layers. */
void queue_router_stop(struct queue_router *r);
/* All publishers, receivers and calls must have ended. */
void queue_router_destroy(struct queue_router *r);

void queue_router_leader_changed(struct queue_router *r, uint64_t raft_group_id);
void queue_router_definitions_changed(struct queue_router *r);
/* Returns the messages that this node's clients have received. Their bytes are an upper estimate. */
struct traffic queue_router_delivered(const struct queue_router *r);
/* Returns why a published message was dropped within the last `window_ms`, or NULL if none was. */
const char *queue_router_last_unroutable(const struct queue_router *r, uint64_t window_ms);

#endif
