/* A commit makes routed messages and acknowledgements take effect together (decision 37). It needs neither
 * the client's session nor its receivers, and frees itself when it has ended. */
#ifndef SERVICE_QUEUES_TRANSACTIONS_COMMIT_H
#define SERVICE_QUEUES_TRANSACTIONS_COMMIT_H

#include "node/service/queues/consume/holder.h"
#include "node/service/queues/publish/placement.h"

struct commit;

struct commit *commit_create(struct queue_router *r);
/* Reserves the memory for messages of this size, and schedules `task` with `run` once it has. Pending commits
 * may delay that. */
void commit_reserve(struct commit *c, const char *user, size_t bytes, struct env_task *task,
                    void (*run)(struct env_task *task));
bool commit_awaits_memory(const struct commit *c);
/* Copies the message for each of its logs. Returns 0, or an error and its explanation. */
int commit_add_message(struct commit *c, const char *routing_key, const struct placement *placement,
                       const char **error);
/* Returns true if a repeated duplicate id in one of the added messages would fail the commit. */
bool commit_detects_repetition(const struct commit *c);
/* Adds the acknowledgement of a message that the holder has. With `rejects`, it is a negative one, which
 * makes the message a dead letter. */
void commit_add_acknowledgement(struct commit *c, const struct receiver_holder *h, struct message_ref ref,
                                bool rejects);
/* `done` runs once, never from inside this call, with a result of `committed` in queue_transaction.h.
 * `is_decided` is true if the acknowledgements have taken effect. */
void commit_start(struct commit *c,
                  void (*done)(void *data, int status, const char *message, bool is_decided), void *data);
/* Ends the callbacks. A commit that has started continues. */
void commit_release(struct commit *c);

#endif
