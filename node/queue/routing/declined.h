/* Decides where a copy goes that its queue *declines*, because it violates a setting such as the contract or
 * the size limit (docs/decisions/0039-subscribers-decline.md). The copy becomes a dead letter of that queue
 * without entering its log. Publishers and the mover share these rules. They change nothing, and run on the
 * event loop. */
#ifndef QUEUE_ROUTING_DECLINED_H
#define QUEUE_ROUTING_DECLINED_H

#include "node/cluster/metadata/queues/metadata_queues.h"

/* Returns false if the queue's user has chosen to drop its dead letters, or if the queue is transient and has
 * no place for them. A protocol's default of dropping is no such choice. */
bool declined_are_kept(const struct queue_meta *q);
/* Returns true if the queue's settings name the place for its declined copies. */
bool declined_follow_settings(const struct queue_meta *q);

/* Returns true if the definitions that send the dead letters of `source` to `target` have lost their rights.
 */
bool dead_letters_are_withheld(struct forwarding_guard guard, const struct queue_meta *source,
                               const struct queue_meta *target);
/* Returns true if the rights allow the copies that `q` declines into `target`, and they would stay there. A
 * retry queue would pass them back to `q`, which checks no dead letter. */
bool declined_may_enter(struct forwarding_guard guard, const struct queue_meta *q,
                        const struct queue_meta *target);

/* The queue that takes the declined copies, unless a dead-letter exchange does. */
struct keeper {
    const struct queue_meta *queue; /* NULL if it is missing, or if none may take them. */
    bool is_missing;                /* The caller must have it created. */
    char name[QUEUE_NAME_MAX + 1];
};
/* Returns the queue's dead-letter-queue if that is suitable, and otherwise NAME.dead. */
struct keeper declined_keeper(const struct metadata *m, struct forwarding_guard guard,
                              const struct queue_meta *q);

#endif
