/* The outbox batches the records that a coordinator must replicate.
 *
 * It holds one batch under construction and the requests that wait for it. Records added during one loop
 * iteration keep their order and are proposed together with acks=all at the end of the iteration, so a
 * hundred offset commits cost one disk sync. */
#ifndef COORDINATOR_OUTBOX_H
#define COORDINATOR_OUTBOX_H

#include "node/coordinator/group/records.h"
#include "node/partition/partition.h"
#include "node/partition/transactions/claim.h"

struct outbox {
    struct partition *partition;

    /* The remaining fields are private. */
    struct env *env;
    struct batch_builder builder;
    struct list waiting; /* Requests whose records are in `builder`. */
    struct env_task flush;
};

struct outbox_req {
    void *data;

    /* The remaining fields are private. */
    struct list node;
    int status;
    const char *message;
    void (*cb)(struct outbox_req *req, int status, const char *message);
};

void outbox_init(struct outbox *o, struct partition *p);
/* Proposes any buffered records and frees the outbox. Outstanding callbacks may run after the partition is
 * destroyed. */
void outbox_close(struct outbox *o);
/* Copies all of `records` into one batch. The callback runs exactly once, never from inside the call, with 0
 * once the records are committed and applied, or with the error of partition_produce. */
void outbox_add(struct outbox *o, const struct group_records *records, struct outbox_req *req,
                void (*cb)(struct outbox_req *req, int status, const char *message));
/* Works like outbox_add, but proposes the records immediately, after those that were added before, in a batch
 * of the producer's transaction. `transaction` is valid until the callback. */
void outbox_add_transactional(struct outbox *o, const struct group_records *records,
                              const struct transaction_claim *transaction, struct outbox_req *req,
                              void (*cb)(struct outbox_req *req, int status, const char *message));
/* Works like outbox_add for a single record. A NULL `value` makes it a tombstone. */
void outbox_add_one(struct outbox *o, const void *key, size_t key_size, const void *value, size_t value_size,
                    struct outbox_req *req,
                    void (*cb)(struct outbox_req *req, int status, const char *message));

#endif
