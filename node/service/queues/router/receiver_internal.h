/* The state of a receiver, which receiver.c and credit.c share. */
#ifndef SERVICE_QUEUES_ROUTER_RECEIVER_INTERNAL_H
#define SERVICE_QUEUES_ROUTER_RECEIVER_INTERNAL_H

#include "node/service/access/authorize.h"
#include "node/service/queues/router/holder.h"

struct receiver {
    struct holder_owner owner;
    struct list node;
    const struct session *session; /* Invalid once the receiver is closed. */
    struct receiver_options options;
    struct access_decision access;
    struct env_task run;
    struct env_timer quota_delay, leave_timeout;

    struct queue_logs logs;
    struct holder **holders;           /* One for each log. */
    uint32_t next_delivery, next_poll; /* The partitions take turns. */

    struct list requests;      /* The receiver_reqs other than the poll. */
    struct receiver_req *poll; /* Its `position` is the number of messages that it asks for. */
    size_t poll_max_bytes;

    enum holder_goal goal;
    bool is_opened, is_paused, is_closed;
    int end_status;   /* Not 0 once no more messages will come because of an error. */
    char *end_text;   /* NULL once `ended` has been called. */
    int leave_status; /* Not 0 if settlements may have been dropped. */

    /* These fields belong to credit.c. */
    uint32_t unsettled;
    struct prefetch_pool *pool;
    struct list pool_node;
    size_t pool_reserved; /* This receiver's part of the pool's `reserved`. */
    bool has_standing_credit;
};

/* Makes the receiver deliver, send and complete whatever is due, later in this loop iteration. */
void receiver_wake(struct receiver *r);

/* ---- credit.c ---- */

void credit_open(struct receiver *r);
void credit_close(struct receiver *r); /* Leaves the pool. May be called more than once. */
/* Returns true if the prefetch limits allow another delivery. */
bool credit_allows_delivery(const struct receiver *r);
/* Returns true if a paused consumer must return the holder's buffered messages, to free the node's memory. */
bool credit_evicts_buffered(const struct receiver *r, const struct holder *h);
void credit_delivered(struct receiver *r, uint32_t count);
void credit_settled(struct receiver *r, uint32_t count);
/* Asks the leaders for as many messages as a consumer has room for. */
void credit_replenish(struct receiver *r);
/* Returns the number of bytes that the receiver may have in its buffers and in flight. */
size_t credit_window_bytes(const struct receiver *r);

#endif
