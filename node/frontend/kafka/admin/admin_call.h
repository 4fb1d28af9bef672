/* Runs an administrative request that lists several items, such as topics. `struct admin_call` holds one
 * `struct admin_item` per entry. A limited number of items is in flight at a time, and the response is sent
 * when all have completed. Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_ADMIN_ADMIN_CALL_H
#define FRONTEND_KAFKA_ADMIN_ADMIN_CALL_H

#include "node/frontend/kafka/connection/kafka_request.h"
#include "node/service/admin/admin.h"

struct admin_call;

struct admin_item {
    struct admin_req req;
    struct admin_call *call;
    struct kafka_string
        key;          /* Identifies the topic within the request, even if its name is invalid. May be null. */
    bool is_repeat;   /* True if an earlier item has the same key. */
    const char *name; /* Validated topic name in the arena; NULL if the item is no topic. */
    int16_t error;    /* Kafka error code. An item that already has an error is not started. */
    const char *message; /* Error message, or NULL. */
};

struct admin_call {
    struct request *request;
    struct admin_item *items; /* Allocated in the arena. */
    size_t count;
    size_t next; /* Index of the next item to start. */
    unsigned pending;
    /* A copy of the session, because items may start after the connection has closed. */
    struct session session;
    uint64_t began_ms;
    void *context; /* Private data of the handler. */
    /* Starts an item. It must either submit a call from service/admin/admin.h with admin_item_done as the
     * callback, or call admin_reject. */
    void (*begin)(struct admin_item *item, size_t index);
    /* Sends the response after all items have completed. */
    void (*respond)(struct admin_call *call);
};

/* Creates a call with `count` items as the request's state. Returns NULL, after rejecting the request, if the
 * arena is full. */
struct admin_call *admin_call_create(struct request *r, size_t count);
/* Sets the item's error. `message` must be NULL, static, or in the arena. */
void admin_reject(struct admin_item *item, int16_t error, const char *message);
/* Sets the item's key and name. Rejects the item with `error_if_invalid` if no topic can have that name. */
void admin_item_set_topic(struct admin_item *item, struct kafka_string name, int16_t error_if_invalid);
/* Looks up the item's topic, which may be missing. Rejects the item and returns false if the client lacks the
 * right to `operation`. */
bool admin_item_authorize(struct admin_item *item, enum acl_operation operation,
                          const struct topic_meta **topic);
/* Returns the item's topic. Rejects the item and returns NULL if the topic is denied or missing. */
const struct topic_meta *admin_item_find_topic(struct admin_item *item, enum acl_operation operation);
/* Rejects all items that share a key, because they may contradict each other, and sets their `is_repeat`. */
void admin_reject_duplicates(struct admin_call *call);
/* Starts the items that have no error. `call` may be freed before this function returns. */
void admin_call_run(struct admin_call *call, void (*begin)(struct admin_item *item, size_t index),
                    void (*respond)(struct admin_call *call));
void admin_item_done(struct admin_req *req, int status);
/* Returns the Kafka error code with which an administrative response reports `status`. */
int16_t admin_error_from(int status);
/* Works like admin_error_from for a call that places replicas on given nodes. */
int16_t admin_assignment_error_from(int status);
/* Works like admin_item_done for a call that may have an assignment. */
void admin_item_assigned(struct admin_req *req, int status);
/* Returns a list that points to `ids`. A null list is empty, and a negative id becomes one of no node. */
struct replica_list admin_replica_list(const int32_t *ids, int32_t count);

/* Returns the time left of the request's `timeout_ms`, which all of its items share. The result is at least
 * 1. */
uint64_t admin_time_left_ms(const struct admin_call *call, int32_t timeout_ms);

#endif
