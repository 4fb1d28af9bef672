/* A request that names several things, each of which the cluster is asked about: some at a time, and the
 * answer goes out when all have theirs. Internal to this room. */
#ifndef FRONTEND_KAFKA_ADMIN_ADMIN_CALL_H
#define FRONTEND_KAFKA_ADMIN_ADMIN_CALL_H

#include "node/frontend/kafka/kafka_request.h"
#include "node/service/admin/admin.h"

struct admin_call;

struct admin_item {
    struct admin_req req;
    struct admin_call *call;
    struct kafka_string
        key;             /* identifies the topic within the request, even if its name is invalid; or null */
    bool is_repeat;      /* an earlier item has the same key */
    const char *name;    /* of the topic; NULL: none. In the arena */
    int16_t error;       /* Kafka's; an item that has one already is not begun */
    const char *message; /* NULL: none */
};

struct admin_call {
    struct request *request;
    struct admin_item *items; /* in the arena */
    size_t count;
    size_t next; /* not begun yet */
    unsigned pending;
    struct session session; /* a copy: items may begin after the connection has closed */
    uint64_t began_ms;
    void *context; /* of the handler */
    /* Submits a call of service/admin/admin.h with admin_item_done, or admin_refuse. */
    void (*begin)(struct admin_item *item, size_t index);
    /* Every item is done: responds. */
    void (*answer)(struct admin_call *call);
};

/* As many items as the request names things. NULL: it was too much, and the request has been refused. */
struct admin_call *admin_call_create(struct request *r, size_t count);
/* `message` is static or in the arena. */
void admin_refuse(struct admin_item *item, int16_t error, const char *message);
/* Sets the item's key and name. Rejects the item with `error_if_invalid` if no topic can have that name. */
void admin_item_set_topic(struct admin_item *item, struct kafka_string name, int16_t error_if_invalid);
/* Rejects all items that share a key, because they may contradict each other, and sets their `is_repeat`. */
void admin_refuse_duplicates(struct admin_call *call);
/* Begins what has not been refused. `call` may be gone afterwards. */
void admin_call_run(struct admin_call *call, void (*begin)(struct admin_item *item, size_t index),
                    void (*answer)(struct admin_call *call));
void admin_item_done(struct admin_req *req, int status);

/* Returns the timeout for an operation that begins now: the remainder of the request's `timeout_ms`, which
 * all its items share. At least 1. */
uint64_t admin_time_left_ms(const struct admin_call *call, int32_t timeout_ms);

#endif
