/* The transactional ids of this node. Each serves one commit at a time. Their names depend only on the node's
 * id, so a restarted node uses them again, which fences its earlier process. */
#ifndef SERVICE_QUEUES_TRANSACTIONS_PRODUCERS_H
#define SERVICE_QUEUES_TRANSACTIONS_PRODUCERS_H

#include "node/partition/transactions/claim.h"
#include "node/service/queue_router/router.h"

struct own_producer {
    struct transaction_claim claim; /* The producer id is -1 if the id must be initialized. */
    int32_t timeout_ms;             /* Of its last initialization. */
    uint64_t used_ns;

    struct list node; /* This field and the following ones are private. */
    uint64_t avoided_until_ns;
    char name[48];
};

/* Returns NULL if all ids are in use. */
struct own_producer *own_producer_take(struct queue_router *r);
/* `is_clean` is true if the markers of its last transaction are known to be written. */
void own_producer_return(struct queue_router *r, struct own_producer *p, bool is_clean);
void own_producers_destroy(struct queue_router *r); /* All must have been returned. */

#endif
