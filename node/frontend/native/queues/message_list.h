/* Collects messages for one frame: their records form the payload, and parallel lists in the header describe
 * them (Messages in proto/schema/client_queues.proto). A zeroed list is empty. */
#ifndef FRONTEND_NATIVE_QUEUES_MESSAGE_LIST_H
#define FRONTEND_NATIVE_QUEUES_MESSAGE_LIST_H

#include "node/base/buf.h"
#include "proto/queue/message.h"
#include "proto/schema/client_queues.pb-c.h"

struct ref_list {
    size_t count;                                 /* Read-only. */
    struct bytes partitions, offsets, deliveries; /* Private. */
    Flotilla__Queues__Refs wire;                  /* Private. */
};

void ref_list_add(struct ref_list *list, struct message_ref ref);
/* Returns the list's wire form, which is valid until the list changes, or NULL if the list is empty. */
Flotilla__Queues__Refs *ref_list_encode(struct ref_list *list);
void ref_list_close(struct ref_list *list); /* Leaves the list empty. */

struct message_list {
    struct ref_list refs;            /* Read-only. */
    struct batch_builder records;    /* Read-only. */
    struct bytes failures;           /* Private. */
    Flotilla__Queues__Messages wire; /* Private. */
};

/* Copies the record. */
void message_list_add(struct message_list *list, struct message_ref ref, uint32_t failures,
                      const struct record *record);
/* Works like ref_list_encode, and stores the records in `payload`, which the caller owns. Only
 * message_list_close may follow. */
Flotilla__Queues__Messages *message_list_encode(struct message_list *list, struct slice *payload);
void message_list_close(struct message_list *list); /* Leaves the list empty. */

/* Returns a batch with one record, which the caller owns. */
struct slice message_encode_one(const struct record *record);

#endif
