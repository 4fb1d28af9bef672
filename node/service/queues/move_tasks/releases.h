/* Empties and deletes the held queues (queue/routing/held_copies.h) that this node leads.
 *
 * While the subscription of a held queue runs, a move task takes the copies to the subscription's queue,
 * exactly once. The held queue is deleted when it has been empty for a while, or with its copies when the
 * subscription is gone. The metadata has all the state, so a successor simply continues.
 *
 * Only the runner of move tasks calls these functions. */
#ifndef SERVICE_QUEUES_MOVE_TASKS_RELEASES_H
#define SERVICE_QUEUES_MOVE_TASKS_RELEASES_H

#include "node/service/service.h"

struct releases *releases_create(struct service *s);
void releases_destroy(struct releases *r);
/* Reports that a definition or a leader may have changed. */
void releases_review(struct releases *r);

#endif
