/* The events of the queue router that this folder handles; see node/service/assembly/queue_router.c. */
#ifndef SERVICE_QUEUES_PUBLISH_EVENTS_H
#define SERVICE_QUEUES_PUBLISH_EVENTS_H

struct queue_router;

void publishers_stop(struct queue_router *r);
void publishers_destroy(struct queue_router *r);

#endif
