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

/* Returns true if the topic is a FIFO topic, and the message has a deduplication id or a group. */
bool fan_out_needs_claim(const char *topic, const struct record *message);
/* Returns how many of a placement's `recipients` get a copy. */
size_t fan_out_copy_count(const struct bytes *recipients);

/* Adds a target for each subscription of the placer's routing, or a decline if neither its queue nor its
 * dead-letter queue takes the message. Returns 0, ERR_TOO_LARGE if the publisher's own filters cost too much,
 * or ERR_UNSUPPORTED in a build without a notifier. */
struct placement_attempt;
int fan_out_place(struct placement_attempt *a);

/* Reports that the message of the last fan_out_place is being stored. */
void fan_out_count(struct fan_out *f, const struct placement *placement);
/* Returns the bytes that the envelope adds to the copy of a subscription that fan_out_place has wrapped. */
size_t fan_out_envelope_bytes(struct placement_attempt *a, const struct subscription *s);

/* Returns the message with its topic and its time before its deduplication id, which is valid until the next
 * call. A standard queue must drop only the copies of one original. */
const struct record *fan_out_scope_id(struct fan_out *f, const struct record *message);
/* Likewise, with the id of a subscription or the name of a queue after the message's. Several of them can
 * share a dead-letter queue, where their copies must not count as duplicates of each other. */
const struct record *fan_out_redriven_id(struct fan_out *f, const struct record *message, const char *origin);

/* Creates the queue that a placement's `lacks_held_queue` names (held_copies.h). `account` is storage that
 * must last until the callback. */
struct cluster_op;
void fan_out_create_held_queue(struct service *service, struct cluster_op *op,
                               char account[USER_NAME_MAX + 1], const struct subscription *s,
                               void (*cb)(struct cluster_op *op));
/* Returns the key under which placement_history.inbox_errors has a refusal of that creation. */
uint64_t fan_out_held_queue_key(const struct subscription *s);

/* Returns a dead letter in the form in which the queue stores it for the subscription, or NULL if a publish
 * could not reach the queue either. It is valid until the next call of the notifier. If `q` is NULL, the
 * letter was admitted earlier, and the call fails only without a notifier.
 *
 * The first call that wraps the letter sets `*has_envelope`. Further calls for that letter in the same event
 * then reuse the costly part, which all subscriptions have in common. */
const struct record *fan_out_letter(struct service *service, const struct subscription *s,
                                    const struct queue_meta *q, const struct record *letter,
                                    bool *has_envelope);

#endif
