/* Applies the limits of proto/queue/attempts.h. A suspect is a message to which they apply. For a *pull*,
 * which is a take or a client's own poll, they limit the response. For a consumer with prefetch, they limit
 * the leases of its holder. */
#ifndef QUEUE_LEADER_SUSPECTS_H
#define QUEUE_LEADER_SUSPECTS_H

#include "node/queue/leader/holders.h"

/* Returns true if the ready range is at its last attempt. */
bool suspects_is_alone(const struct served_queue *q, const struct range *range);

/* These two return how many messages of the ready range may be leased. With 0, the first has ended the pull
 * by removing its credit, and the second has paused the holder. */
uint64_t suspects_pull_allowance(const struct served_queue *q, struct credit *credit,
                                 const struct range *range);
uint64_t suspects_holder_allowance(struct served_queue *q, struct holder *h, const struct range *range);

/* These two count a new lease, which can have the same effects. */
void suspects_add_to_pull(const struct served_queue *q, struct credit *credit, const struct range *lease);
void suspects_add_to_holder(struct served_queue *q, struct holder *h, const struct range *lease);

/* Resumes the paused holders whose suspects no longer count. */
void suspects_resume_holders(struct served_queue *q);

/* Records a take's worker, which may be 0, in a new lease that has its duration. */
void suspects_set_worker(const struct served_queue *q, struct range *lease, uint64_t worker);
/* Responds to a describe of a worker. */
void suspects_describe_worker(struct served_queue *q, const struct recipient *from, uint64_t worker);

#endif
