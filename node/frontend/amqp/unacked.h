/* The deliveries of one channel that its client has not settled, by delivery tag.
 *
 * The table is an array in the order of the tags. A removal leaves a gap, and the gaps are closed when the
 * array is full, so memory is proportional to the unsettled deliveries even if an old one stays. */
#ifndef FRONTEND_AMQP_UNACKED_H
#define FRONTEND_AMQP_UNACKED_H

#include "proto/queue/message.h"

struct amqp_source;

struct amqp_delivery {
    uint64_t tag;
    struct message_ref ref;
    struct amqp_source *source;   /* NULL for a gap. */
    enum message_outcome planned; /* The outcome that an open transaction will commit, or 0. */
};

/* Start with a zeroed struct. Adding a delivery invalidates all pointers into the table. */
struct amqp_unacked {
    struct amqp_delivery *items; /* These fields are private. */
    size_t first, end, capacity;
    size_t count; /* Read-only. */
};

void amqp_unacked_close(struct amqp_unacked *u); /* Leaves the table empty and usable. */
/* The tag must be higher than all earlier ones. */
void amqp_unacked_add(struct amqp_unacked *u, const struct amqp_delivery *delivery);
void amqp_unacked_remove(struct amqp_unacked *u, struct amqp_delivery *delivery);
/* Returns the delivery with the lowest tag that is at least `tag`, or NULL. */
struct amqp_delivery *amqp_unacked_from(const struct amqp_unacked *u, uint64_t tag);
/* Returns the delivery after this one, which may have been removed, or NULL. */
struct amqp_delivery *amqp_unacked_next(const struct amqp_unacked *u, const struct amqp_delivery *delivery);

#endif
