/* The items of a PEER_SUBJECTS frame (docs/reference/protocol.md). Strings end with a zero byte, so a
 * receiver delivers a message from its read buffer without an allocation. Internal to
 * node/frontend/nats/subjects/.
 */
#ifndef FRONTEND_NATS_SUBJECTS_SUBJECT_ITEM_H
#define FRONTEND_NATS_SUBJECTS_SUBJECT_ITEM_H

#include "node/frontend/nats/subjects/interest.h"

enum { SUBJECT_HOPS_MAX = 8 }; /* Even, so that the last hop leads to a member. */

/* A message, and the subscriptions that get it. */
struct subject_envelope {
    const char *address; /* The subject that patterns must match. It differs from the message's only in
                            subject_respond. */
    struct subject_message message;
    /* Between nodes: the queue groups that the receiver serves, as consecutive strings in the order of
     * strcmp. */
    const char *groups;
    size_t groups_size;
    const char
        *queue; /* For a pushed message, the queue that a receiver must be allowed to read; else NULL. */
    /* The links that the message has crossed before this one. If not 0, only `groups` get it. If odd, it is
     * returning to the publisher's node. */
    uint8_t hops;
};

/* These numbers are part of the wire format. */
enum subject_item_type {
    SUBJECT_ITEM_INTEREST = 1,
    SUBJECT_ITEM_MESSAGE = 2,
    SUBJECT_ITEM_SYNC = 3,
    SUBJECT_ITEM_SYNCED = 4,
    SUBJECT_ITEM_FULL_INTEREST = 5,    /* An interest whose subscriptions are all full. */
    SUBJECT_ITEM_PUSHED_MESSAGE = 6,   /* A message with a `queue`. */
    SUBJECT_ITEM_LAGGING_INTEREST = 7, /* Only between the cores of a host, which have the same version. */
    SUBJECT_ITEM_REROUTED_MESSAGE = 8  /* A message with `hops`. */
};

struct subject_item {
    enum subject_item_type type;
    union {
        struct {
            struct interest_key key;
            uint32_t count; /* 0 removes the interest. */
        } interest;
        struct subject_envelope envelope;
        uint64_t version; /* The receiver of SYNC returns this in SYNCED. */
    };
};

bool subject_envelope_is_valid(const struct subject_envelope *e);
void subject_item_encode(struct bytes *out, const struct subject_item *item);
/* Returns false at the end or for an invalid item. The item points into the reader's bytes. */
bool subject_item_decode(struct reader *r, struct subject_item *item);

#endif
