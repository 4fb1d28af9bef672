/* Keeps the name of a connected producer from other producers of the same log, on all nodes.
 *
 * A claim exists only in the memory of its node, which asks all other nodes before it grants one. Of
 * concurrent claims, that of the lowest node id wins. A node that is down or silent has no say, so a name may
 * be granted twice. The log's chain (node/partition/producers/chain.h) keeps that safe.
 *
 * All functions and callbacks run on the event loop. */
#ifndef SERVICE_QUEUE_ROUTER_NAME_CLAIMS_H
#define SERVICE_QUEUE_ROUTER_NAME_CLAIMS_H

#include "node/service/queue_router/router.h"

enum claim_state { CLAIM_PENDING, CLAIM_GRANTED, CLAIM_REJECTED };

struct claim_key {
    uint64_t log_id;
    unsigned char digest[16]; /* Of the user and the name. */
};

/* The owner zeroes a claim, sets the first two fields, and keeps it in place until it is released. */
struct name_claim {
    /* Reports a change of `state` or `is_contested`. It may run from inside any call to this module, and must
     * not make one. */
    void (*changed)(struct name_claim *claim);
    bool is_unique; /* The name is random, so the claim is granted without a check. */

    enum claim_state state; /* Read-only. */
    bool is_contested;      /* Another producer has been rejected because of it. The owner clears this. */

    struct claimed_name *name; /* This field and the next are private. */
    struct list node;
};

/* Claims with the same `ticket` belong to connections of one producer, and do not conflict. A new producer
 * passes 0, and sets its ticket once it has one. */
void name_claim_start(struct queue_router *r, struct name_claim *claim, const struct claim_key *key,
                      uint64_t ticket);
void name_claim_set_ticket(struct name_claim *claim, uint64_t ticket); /* The claim must be granted. */
void name_claim_release(struct name_claim *claim);                     /* May be called repeatedly. */

/* Handles a frame with a `name_query`. */
void name_claims_receive(struct queue_router *r, struct queue_peer from, const Flotilla__QueueFrame *frame);

#endif
