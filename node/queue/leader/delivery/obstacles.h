/* Finds the messages of a queue that wait until a user acts (proto/queue/obstacle.h). */
#ifndef QUEUE_LEADER_DELIVERY_OBSTACLES_H
#define QUEUE_LEADER_DELIVERY_OBSTACLES_H

#include "node/queue/leader/served_queue.h"

/* `ready` is the number of the queue's ready messages. */
struct queue_obstacles obstacles_find(const struct served_queue *q, uint64_t ready);

#endif
