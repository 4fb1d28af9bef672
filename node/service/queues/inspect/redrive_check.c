#include "node/service/queues/inspect/redrive_check.h"

#include "proto/util/memory.h"
#include <stdlib.h>

struct listed_message {
    int64_t offset;
    enum message_state state;
    unsigned char bytes[]; /* The key, then the value. */
};

struct redrive_check {
    struct contract_owner target;
    struct bytes items; /* An array of struct contract_item, each of which owns a listed_message as `data`. */
    size_t count;
    redrive_check_cb cb;
    void *data;
    bool is_running, is_destroyed;
};

static struct contract_item *items_of(const struct redrive_check *check)
{
    return (struct contract_item *)check->items.data;
}

struct redrive_check *redrive_check_create(struct contract_owner target)
{
    struct redrive_check *check = memory_zalloc(sizeof *check);
    check->target = target;
    return check;
}

void redrive_check_destroy(struct redrive_check *check)
{
    if (check == NULL)
        return;
    check->is_destroyed = true;
    if (check->is_running)
        return;
    for (size_t i = 0; i < check->count; i++)
        free(items_of(check)[i].data);
    bytes_close(&check->items);
    free(check);
}

void redrive_check_add(struct redrive_check *check, const struct scanned_message *message)
{
    struct contract_item item = contract_item_of_message(check->target, &message->record);
    struct listed_message *copy = item.data = memory_alloc(sizeof *copy + item.key_size + item.value_size);
    copy->offset = message->ref.offset;
    copy->state = message->state;
    if (item.key != NULL)
        item.key = memcpy(copy->bytes, item.key, item.key_size);
    item.value = memcpy(copy->bytes + item.key_size, item.value, item.value_size);
    bytes_append(&check->items, &item, sizeof item);
    check->count++;
}

static struct redrive_verdict verdict_of(const struct redrive_check *check)
{
    int64_t accepted_end = 0;
    for (size_t i = 0; i < check->count; i++) {
        const struct contract_item *item = &items_of(check)[i];
        const struct listed_message *m = item->data;
        if (item->status != 0)
            return (struct redrive_verdict){accepted_end, item->status, item->message, m->offset, m->state};
        accepted_end = m->offset + 1;
    }
    return (struct redrive_verdict){.accepted_end = accepted_end};
}

static void on_checked(void *data)
{
    struct redrive_check *check = data;
    check->is_running = false;
    if (check->is_destroyed) {
        redrive_check_destroy(check);
        return;
    }
    struct redrive_verdict verdict = verdict_of(check);
    check->cb(check->data, &verdict);
}

void redrive_check_start(struct redrive_check *check, const struct session *session, redrive_check_cb cb,
                         void *data)
{
    check->cb = cb;
    check->data = data;
    check->is_running = true;
    contract_check(session, items_of(check), check->count, on_checked, check);
}
