/* The subscription of a deleted user stops, but loses nothing. Its copies go to a *held
 * queue*, which is internal and is created for the first of them. Once the subscription has a new author,
 * service/queues/move_tasks/releases.h moves them on and deletes that queue. */
#ifndef QUEUE_ROUTING_HELD_COPIES_H
#define QUEUE_ROUTING_HELD_COPIES_H

#include "node/cluster/metadata/queues/subscription.h"
#include "node/security/names.h"

#define HELD_QUEUE_PREFIX INTERNAL_QUEUE_PREFIX "held."
/* The attributes of a held queue, which identify its subscription. */
#define HELD_QUEUE_ATTRIBUTE "held-for.queue"
#define HELD_TOPIC_ATTRIBUTE "held-for.topic"

/* Returns true if the subscription's author has been deleted, and its queue exists and would pass a copy on.
 * That of an HTTP subscription would not, because its webhook has stopped too. */
bool subscription_holds_copies(const struct metadata *m, const struct subscription *s);

void held_queue_name(const struct subscription *s, char name[QUEUE_NAME_MAX + 1]);
bool queue_holds_copies(const struct queue_meta *q);
/* These return NULL if the other one does not exist. */
const struct queue_meta *metadata_held_queue(const struct metadata *m, const struct subscription *s);
const struct subscription *metadata_subscription_of_held(const struct metadata *m,
                                                         const struct queue_meta *q);

#endif
