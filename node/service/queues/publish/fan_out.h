/* The part of placement (placement.h) that serves notification exchanges. It chooses each
 * subscription's queue or dead-letter queue, and wraps the message in the notifier's envelope unless the
 * subscription is raw. Internal to the service. */
#ifndef SERVICE_QUEUES_PUBLISH_FAN_OUT_H
#define SERVICE_QUEUES_PUBLISH_FAN_OUT_H

#include "node/cluster/metadata/queues/subscription.h"
#include "node/service/queues/publish/placement.h"

/* It holds the memory that placement reuses. */
struct fan_out *fan_out_create(struct service *s);
void fan_out_destroy(struct fan_out *f);

/* Returns true if the topic is a FIFO topic, and the message has a deduplication id. */
bool fan_out_has_fifo_id(const char *topic, const struct record *message);

/* Appends a target for `q` to those of the placement, and stores its address. Returns 0, or an error without
 * having added anything. */
typedef int (*fan_out_add)(void *data, const struct queue_meta *q, struct append_target **target);

/* Calls `add` for the routing's subscriptions. During each call, the placement has the sizes of that copy.
 * Returns the first error that no dead-letter queue has absorbed; `add` or this function has then explained
 * it in `error`. See placer_place for `claimed`. */
int fan_out_place(struct fan_out *f, const struct session *session, const struct routing *routing,
                  const struct bytes *claimed, struct placement *placement, fan_out_add add, void *data,
                  char *error, size_t error_size);

/* Reports that the message of the last fan_out_place is being stored. */
void fan_out_count(struct fan_out *f);

/* Returns the message with its topic and its time before its deduplication id, which is valid until the next
 * call. A standard queue must drop only the copies of one original. */
const struct record *fan_out_scope_id(struct fan_out *f, const struct record *message);
/* Likewise, with the subscription's id after the message's. Several subscriptions can share a dead-letter
 * queue, where their copies must not count as duplicates of each other. */
const struct record *fan_out_redriven_id(struct fan_out *f, const struct record *message,
                                         const struct subscription *s);

#endif
