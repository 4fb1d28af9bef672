/* Writes this core's audit events to the internal topic __audit, and appends those of other cores if this one
 * leads a partition of it. The partition's index is the lane (security/audit_queue.h).
 *
 * The first event creates the topic. The writer uses no session, so its work causes no audit events. Each
 * batch has a digest of its content as its idempotency key, so a retry is stored once, also after an election
 * or a clean restart. All functions run on the event loop. */
#ifndef SERVICE_AUDIT_TOPIC_H
#define SERVICE_AUDIT_TOPIC_H

#include "node/service/service.h"

/* A node that does not write to the topic needs it too, because it can be the leader. */
struct audit_topic *audit_topic_start(struct service *s);
/* Tries for up to `timeout_ms` to write the remaining events. Then calls `stopped`, possibly before it
 * returns. */
void audit_topic_stop(struct audit_topic *t, uint64_t timeout_ms, void (*stopped)(void *data), void *data);
/* The cluster, the broker and the RPC layer must have been closed, which ends the writer's requests. */
void audit_topic_destroy(struct audit_topic *t);

#endif
