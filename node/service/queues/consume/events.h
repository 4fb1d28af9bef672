/* The events of the queue router that this folder handles; see node/service/assembly/queue_router.c. */
#ifndef SERVICE_QUEUES_CONSUME_EVENTS_H
#define SERVICE_QUEUES_CONSUME_EVENTS_H

#include <stdint.h>

struct Flotilla__QueueFrame;
struct queue_router;

void receivers_check_queue(struct queue_router *r, uint64_t queue_id);
void receivers_check_queues(struct queue_router *r);
void receivers_check_access(struct queue_router *r);
void receivers_stop(struct queue_router *r);
void receivers_destroy(struct queue_router *r);

/* Passes an offer or a `detached` from an engine to its receive, if that still waits. */
void lease_clients_dispatch(struct queue_router *r, const struct Flotilla__QueueFrame *frame);
void lease_clients_check_queue(struct queue_router *r, uint64_t queue_id);
void lease_clients_check_queues(struct queue_router *r);
void lease_clients_check_access(struct queue_router *r);
/* Prepares a planned stop: the router ceases to be the reader of any queue. `done` runs when the positions
 * are committed or a second has passed, possibly inside this call. The router must not stop before that. */
void lease_readers_stop(struct queue_router *r, void (*done)(void *data), void *data);
void lease_clients_stop(struct queue_router *r);

/* Makes the readers check their streams and their rights, and whether the router has stopped. */
void stream_readers_check(struct queue_router *r);
/* Does that for those of one stream, or of the topic that begins with this Raft group. */
void stream_readers_check_source(struct queue_router *r, uint64_t id);

#endif
