/* Keeps struct queue_marks, and uses them to apply a change of `subjects`. */
#ifndef QUEUE_LEADER_MARKS_H
#define QUEUE_LEADER_MARKS_H

#include "node/queue/leader/served_queue.h"

void marks_note_lease(struct served_queue *q, const struct range *lease);
/* Reports that a take has got fewer messages than it asked for. As in NATS, an empty one counts only if its
 * client waits. */
void marks_note_short_take(struct served_queue *q);
/* If the cursor has moved under other subjects, returns it to the last position that a consumer has reached.
 * `subjects` may be NULL. */
void marks_apply_subjects(struct served_queue *q, const char *subjects);

#endif
