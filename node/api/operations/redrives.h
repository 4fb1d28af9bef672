/* Describes redrives, which the service calls move tasks. */
#ifndef API_OPERATIONS_REDRIVES_H
#define API_OPERATIONS_REDRIVES_H

#include "node/api/schema.h"
#include "node/service/queues/move_tasks/move_tasks.h"

extern const struct field redrive_fields[];

/* Returns a new object with the members of `redrive_fields` for one of a queue's `move_tasks`. `stats` has
 * the queue's present counts. If it is NULL, the progress of an active task is unknown. */
json_t *redrive_describe(const struct session *session, const Flotilla__MoveTaskRecord *task,
                         const struct queue_stats *stats);

#endif
