#include "node/queue/leader/plan.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { ENTRY_TARGET_BYTES = 128 * 1024, ENTRY_WITH_EVENTS_BYTES_MAX = 240 * 1024 };

struct sealed_entry {
    struct list node;
    struct bytes bytes;
};

void plan_init(struct queue_plan *p, struct queue_log *log, const struct queue_table *committed)
{
    *p = (struct queue_plan){.log = log};
    list_init(&p->unproposed);
    queue_table_copy(&p->ahead, committed);
}

static struct sealed_entry *oldest_entry(const struct queue_plan *p)
{
    return LIST_ITEM(list_first(&p->unproposed), struct sealed_entry, node);
}

static void destroy_entry(struct sealed_entry *entry)
{
    list_remove(&entry->node);
    bytes_close(&entry->bytes);
    free(entry);
}

void plan_close(struct queue_plan *p)
{
    while (!list_empty(&p->unproposed))
        destroy_entry(oldest_entry(p));
    bytes_close(&p->table_operations);
    bytes_close(&p->mover_operations);
    queue_table_clear(&p->ahead);
}

void plan_add(struct queue_plan *p, const struct operation *op)
{
    const bool is_deferrable = p->observer != NULL && p->observer(p->observer_data, op);
    operation_encode(op, &p->table_operations);
    int status = queue_table_execute(&p->ahead, op);
    ASSERT(status == 0);
    if (!is_deferrable)
        plan_require(p);
}

void plan_add_mover_operations(struct queue_plan *p, const void *operations, size_t size)
{
    bytes_append(&p->mover_operations, operations, size);
    plan_require(p);
}

static size_t unsealed_bytes(const struct queue_plan *p)
{
    return p->table_operations.size + p->mover_operations.size;
}

bool plan_has_room_for_events(const struct queue_plan *p)
{
    return unsealed_bytes(p) < ENTRY_WITH_EVENTS_BYTES_MAX;
}

void plan_add_event(struct queue_plan *p, uint64_t queue_id, const struct bytes *event)
{
    if (plan_has_room_for_events(p))
        operation_encode(&(struct operation){OPERATION_EVENT, queue_id, .event = {event->data, event->size}},
                         &p->table_operations);
}

static void seal(struct queue_plan *p)
{
    struct sealed_entry *entry = memory_zalloc(sizeof(*entry));
    state_entry_encode(&(struct state_entry){false, p->table_operations.data, p->table_operations.size,
                                             p->mover_operations.data, p->mover_operations.size},
                       &entry->bytes);
    ASSERT(entry->bytes.size <= QUEUE_STATE_ENTRY_MAX);
    list_push(&p->unproposed, &entry->node);
    p->sealed++;
    /* The buffers are not kept, because most logs of a node are idle. */
    bytes_close(&p->table_operations);
    bytes_close(&p->mover_operations);
    bytes_init(&p->table_operations);
    bytes_init(&p->mover_operations);
}

void plan_checkpoint(struct queue_plan *p)
{
    if (unsealed_bytes(p) >= ENTRY_TARGET_BYTES)
        seal(p);
}

/* Counting an entry of another origin would release deliveries whose leases are not committed. */
void plan_note_commit(struct queue_plan *p)
{
    ASSERT(p->committed < p->sealed);
    p->committed++;
}

uint64_t plan_position(const struct queue_plan *p)
{
    return p->sealed + (unsealed_bytes(p) > 0);
}

uint64_t plan_next_position(const struct queue_plan *p)
{
    return p->sealed + 1;
}

void plan_require(struct queue_plan *p)
{
    p->required = plan_position(p);
    p->is_urgent = true;
}

bool plan_is_deferrable(const struct queue_plan *p)
{
    return p->required <= p->sealed && list_empty(&p->unproposed);
}

bool plan_is_pending(const struct queue_plan *p)
{
    return unsealed_bytes(p) > 0 || !list_empty(&p->unproposed);
}

int plan_propose_sealed(struct queue_plan *p)
{
    while (!list_empty(&p->unproposed)) {
        struct sealed_entry *entry = oldest_entry(p);
        int status = p->log->ops->propose(p->log, entry->bytes.data, entry->bytes.size);
        if (status != 0)
            return status;
        destroy_entry(entry);
    }
    return 0;
}

int plan_propose(struct queue_plan *p)
{
    if (unsealed_bytes(p) > 0)
        seal(p);
    p->is_urgent = false;
    return plan_propose_sealed(p);
}

int plan_propose_tied(struct queue_plan *p, const struct state_entry *tied, const struct slice *batch)
{
    int status = plan_propose(p);
    if (status != 0)
        return status;
    struct bytes entry = {0};
    state_entry_encode(tied, &entry);
    status = p->log->ops->propose_tied(p->log, entry.data, entry.size, batch);
    bytes_close(&entry);
    if (status != 0)
        return status;
    p->sealed++;
    status = queue_table_apply(&p->ahead, tied->table_operations, tied->table_size, NULL, NULL);
    ASSERT(status == 0);
    return 0;
}
