/* Builds the outbox's record batches and proposes them to the partition. */
#include "node/coordinator/outbox.h"

#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* A batch of this size is proposed before the end of the loop iteration. */
enum { OUTBOX_BATCH_BYTES = 512 * 1024 };

struct outbox_batch {
    struct produce_req produce;
    struct list waiting;
};

void outbox_init(struct outbox *o, struct partition *p)
{
    memset(o, 0, sizeof(*o));
    o->partition = p;
    o->env = partition_env(p);
    batch_builder_init(&o->builder);
    list_init(&o->waiting);
}

static void complete(struct list *waiting, int status, const char *message)
{
    while (!list_empty(waiting)) {
        struct outbox_req *req = LIST_ITEM(list_first(waiting), struct outbox_req, node);
        list_remove(&req->node);
        req->cb(req, status, message);
    }
}

static void on_produced(struct produce_req *produce, int status)
{
    struct outbox_batch *batch = container_of(produce, struct outbox_batch, produce);
    complete(&batch->waiting, status, produce->message);
    free(batch);
}

static int finish(struct outbox *o, const struct transaction_claim *transaction, struct slice *out)
{
    struct batch_options options = {
        .codec = BATCH_NONE, .producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    if (transaction != NULL) {
        options.producer_id = transaction->producer_id;
        options.producer_epoch = transaction->producer_epoch;
        options.attributes = BATCH_TRANSACTIONAL;
    }
    struct bytes bytes;
    bytes_init(&bytes);
    int status = batch_builder_finish(&o->builder, &options, &bytes);
    if (status == 0)
        *out = slice_copy(bytes.data, bytes.size);
    bytes_close(&bytes);
    return status;
}

/* Proposes the buffered records. `transaction` may be NULL. */
static void propose(struct outbox *o, const struct transaction_claim *transaction)
{
    struct slice bytes;
    if (o->builder.count == 0)
        return;
    int status = finish(o, transaction, &bytes);
    batch_builder_reset(&o->builder);
    if (status != 0) {
        complete(&o->waiting, status, NULL);
        return;
    }
    struct outbox_batch *batch = memory_zalloc(sizeof(*batch));
    list_move(&o->waiting, &batch->waiting);
    batch->produce.is_joined = transaction != NULL;
    int acks = env_sabotaged(o->env, SABOTAGE_COMMIT_IN_MEMORY) ? ACKS_NONE : ACKS_ALL;
    partition_produce(o->partition, &batch->produce, &bytes, acks, on_produced);
    slice_unref(&bytes);
}

static void on_flush(struct env_task *task)
{
    propose(container_of(task, struct outbox, flush), NULL);
}

void outbox_close(struct outbox *o)
{
    env_task_stop(o->env, &o->flush);
    propose(o, NULL);
    batch_builder_close(&o->builder);
}

/* Proposes the batch under construction if `size` more bytes would make it too large. */
static void make_space(struct outbox *o, size_t size)
{
    if (o->builder.count > 0 && batch_builder_size(&o->builder) + size > OUTBOX_BATCH_BYTES)
        propose(o, NULL);
}

static void await_commit(struct outbox *o, struct outbox_req *req,
                         void (*cb)(struct outbox_req *req, int status, const char *message))
{
    req->cb = cb;
    list_push(&o->waiting, &req->node);
    env_defer(o->env, &o->flush, on_flush);
}

void outbox_add_one(struct outbox *o, const void *key, size_t key_size, const void *value, size_t value_size,
                    struct outbox_req *req,
                    void (*cb)(struct outbox_req *req, int status, const char *message))
{
    make_space(o, key_size + value_size);
    batch_builder_add(&o->builder, partition_time_ms(o->partition), key, key_size, value, value_size, NULL,
                      0);
    await_commit(o, req, cb);
}

void outbox_add(struct outbox *o, const struct group_records *records, struct outbox_req *req,
                void (*cb)(struct outbox_req *req, int status, const char *message))
{
    make_space(o, records->bytes.size);
    int64_t now_ms = partition_time_ms(o->partition);
    for (size_t i = 0; i < records->count; i++) {
        const struct group_record *r = &records->items[i];
        const unsigned char *key = records->bytes.data + r->at;
        batch_builder_add(&o->builder, now_ms, key, r->key_size, r->removes ? NULL : key + r->key_size,
                          r->value_size, NULL, 0);
    }
    await_commit(o, req, cb);
}

void outbox_add_transactional(struct outbox *o, const struct group_records *records,
                              const struct transaction_claim *transaction, struct outbox_req *req,
                              void (*cb)(struct outbox_req *req, int status, const char *message))
{
    propose(o, NULL);
    outbox_add(o, records, req, cb);
    propose(o, transaction);
}
