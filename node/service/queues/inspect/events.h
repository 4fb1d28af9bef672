/* The events of the queue router that this folder handles; see node/service/assembly/queue_router.c. */
#ifndef SERVICE_QUEUES_INSPECT_EVENTS_H
#define SERVICE_QUEUES_INSPECT_EVENTS_H

struct queue_router;

void inspections_check_queues(struct queue_router *r);
void inspections_stop(struct queue_router *r);

#endif
