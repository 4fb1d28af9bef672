/* The events of the queue router that this folder handles; see node/service/assembly/queue_router.c. */
#ifndef SERVICE_QUEUES_CONSUME_EVENTS_H
#define SERVICE_QUEUES_CONSUME_EVENTS_H

struct queue_router;

void receivers_check_queues(struct queue_router *r);
void receivers_check_access(struct queue_router *r);
void receivers_stop(struct queue_router *r);
void receivers_destroy(struct queue_router *r);

void lease_clients_check_queues(struct queue_router *r);
void lease_clients_check_access(struct queue_router *r);
void lease_clients_stop(struct queue_router *r);

/* Makes the readers check their streams and their rights, and whether the router has stopped. */
void stream_readers_check(struct queue_router *r);

#endif
