/* Leases for protocols that have no connection to which a lease could belong. Each receive request leaves a
 * receiver in its node's table, until every message is settled or its lease has ended. A receipt names that
 * node, so any node can pass a settlement on.
 *
 * A waiting request is not a consumer. A consumer that comes and goes with each request would delete an
 * auto-delete queue, and take the turn of a single active consumer. The request polls when a leader announces
 * messages. */
#ifndef SERVICE_QUEUES_LEASE_TABLE_H
#define SERVICE_QUEUES_LEASE_TABLE_H

#include "node/service/queues/receiver.h"

enum { LEASE_RECEIVE_MAX = 10, LEASE_RECEIPT_SIZE = 48 };

/* A zeroed table is empty. */
struct lease_table {
    struct lease_batch *batches; /* Private hash table. */
};

/* Fails the pending requests, and returns the unsettled messages to their queues. */
void lease_table_close(struct lease_table *table);

/* Completes a request exactly once, never from inside the submitting call. `message` explains an error, and
 * may be NULL. */
typedef void (*lease_cb)(void *data, int status, const char *message);

/* The caller keeps this in place until `done`. */
struct lease_receive {
    uint64_t queue_id;     /* From queue_find (definitions.h). */
    uint32_t max_messages; /* 1 to LEASE_RECEIVE_MAX. */
    size_t max_bytes;      /* The result ends with the message that exceeds this size. */
    uint64_t wait_ms;      /* Limit on the wait for the first message. */
    int64_t lease_ms;      /* If positive, it replaces the queue's setting. */
    void *data;
    /* The arguments are valid during the call. If the request fails, its messages must not reach the client.
     */
    void (*deliver)(void *data, const struct delivery *delivery, const char *receipt);
    lease_cb done;

    struct lease_batch *batch; /* Private. */
};

/* Returns 0, or ERR_OVERLOADED if the table is full, and then does not call back. The session is copied. */
int lease_table_receive(struct lease_table *table, const struct session *session, struct lease_receive *req);
/* Ends a request without its callback. Its messages return to the queue as if they had not been delivered. */
void lease_table_abandon(struct lease_receive *req);

/* Returns the node whose table has issued the receipt, or 0 if the receipt is malformed. */
uint32_t lease_receipt_node(const char *receipt);

struct lease_settlement {
    uint64_t queue_id;
    const char *receipt;
    enum message_outcome outcome; /* This and the next two fields are as for receiver_settle. */
    int64_t delay_ms;
    const char *error;
};

/* Returns 0, and then calls back after the commit. Returns ERR_LEASE_LOST unless the session's user holds the
 * lease, or an error of receiver_settle. */
int lease_table_settle(struct lease_table *table, const struct session *session,
                       const struct lease_settlement *settlement, lease_cb done, void *data);

#endif
