/* The events of the queue router that this folder handles; see node/service/assembly/queue_router.c. */
#ifndef SERVICE_REMOVAL_EVENTS_H
#define SERVICE_REMOVAL_EVENTS_H

struct queue_router;

void removals_check_targets(struct queue_router *r);
void removals_stop(struct queue_router *r);

#endif
