/* The events of the queue router that this folder handles; see node/service/assembly/queue_router.c. */
#ifndef SERVICE_QUEUES_TRANSACTIONS_EVENTS_H
#define SERVICE_QUEUES_TRANSACTIONS_EVENTS_H

struct queue_router;

void commits_check_logs(struct queue_router *r);
void commits_stop(struct queue_router *r);
void commits_destroy(struct queue_router *r);

#endif
