/* Transactions in the service layer (KIP-98, KIP-890, KIP-664).
 *
 * The coordinator of a transactional id is the leader of the __transaction_state partition that the id hashes
 * to. The cluster creates that topic when a client first looks for a coordinator. Each call checks the
 * session's rights, is routed to that partition (partition_call.h), and waits briefly if the coordinator is
 * changing or the previous transaction is still ending.
 *
 * The caller owns the request, which starts out zeroed. The request and everything that it points to stay in
 * place until the callback, which runs exactly once and never from inside the submitting call. The session
 * stays valid until the callback or async_cancel.
 *
 * Any call can fail with:
 *   ERR_TRANSACTIONAL_ID_DENIED
 *   ERR_INVALID_ARGUMENT       The id is NULL, empty or too long.
 *   ERR_NOT_LEADER             Another node coordinates.
 *   ERR_LEADER_NOT_AVAILABLE   No coordinator is ready, or it could not store the change. A retry is safe.
 *
 * A call that names a producer can also fail with:
 *   ERR_UNKNOWN_PRODUCER       The id is unknown, or belongs to another producer id.
 *   ERR_FENCED_PRODUCER        The epoch is not the current one.
 *   ERR_TRANSACTION_ENDING     The previous transaction did not finish in time. Retry. */
#ifndef SERVICE_TRANSACTIONS_TRANSACTIONS_H
#define SERVICE_TRANSACTIONS_TRANSACTIONS_H

#include "node/env/async.h"
#include "node/partition/transactions/producer_view.h"
#include "node/service/partition_call.h"
#include "node/transaction/transaction_view.h"

struct transaction_op;
struct transaction_req;
typedef void (*transaction_cb)(struct transaction_req *req, int status);

struct transaction_req {
    /* A canceled request no longer uses its session. A change that has reached the coordinator is not undone.
     */
    ASYNC_HEADER;

    /* Set by the caller. */
    const char *transactional_id;
    /* The producer's identity. transaction_init and transaction_end replace it with the next one. */
    int64_t producer_id;
    int16_t producer_epoch;

    /* Results. */
    struct route route;                  /* Identifies the coordinator, if one is known. */
    const struct transaction_view *view; /* The result of transaction_describe. Valid during the callback. */

    struct transaction_op *op; /* Private. */
};

/* Finds the live node that coordinates the id. Returns 0, or ERR_TRANSACTIONAL_ID_DENIED,
 * ERR_INVALID_ARGUMENT or ERR_LEADER_NOT_AVAILABLE. */
int transaction_find_coordinator(const struct session *session, const char *transactional_id,
                                 uint32_t *node_id);

/* Gives the id a new epoch, which fences its earlier producers, and aborts their open transaction. A new
 * producer passes the id -1. A producer that recovers from an error passes its current id and epoch
 * (KIP-360). Also fails with ERR_INVALID_TRANSACTION_TIMEOUT or ERR_TOO_MANY_TRANSACTIONS. */
void transaction_init(const struct session *session, struct transaction_req *req, int32_t timeout_ms,
                      transaction_cb cb);

/* Version 1 of the protocol: adds all partitions or none, and begins a transaction if none is ongoing. If a
 * partition is the problem, the call fails with its error (ERR_TOPIC_DENIED, also for an internal topic, or
 * ERR_UNKNOWN_TOPIC or ERR_UNKNOWN_PARTITION), and `errors` has the error or 0 for each. The caller zeroes
 * `errors`. Too many partitions fail with ERR_TOO_LARGE. */
void transaction_add_partitions(const struct session *session, struct transaction_req *req,
                                const struct partition_id *partitions, int *errors, size_t count,
                                transaction_cb cb);
/* Version 1: adds the partition that holds the group's offsets. Also fails with ERR_GROUP_DENIED. */
void transaction_add_group(const struct session *session, struct transaction_req *req, const char *group,
                           transaction_cb cb);

enum transaction_protocol { TRANSACTION_V1 = 1, TRANSACTION_V2 = 2 };

/* Commits or aborts, and completes once the decision is durable; the markers follow. A repetition succeeds.
 * Version 2 starts a new epoch, so that no delayed request can affect the next transaction. Also fails with
 * ERR_INVALID_TRANSACTION_STATE if the transaction has the opposite outcome or has not begun. */
void transaction_end(const struct session *session, struct transaction_req *req, bool commits,
                     enum transaction_protocol protocol, transaction_cb cb);

/* ---- administration ---- */

/* Sets `req->view`, after confirming the leadership. Also fails with ERR_UNKNOWN_TRANSACTION. */
void transaction_describe(const struct session *session, struct transaction_req *req, transaction_cb cb);
/* Aborts the id's ongoing transaction and fences its producer, as a timeout does, and completes once the
 * markers are written. Also fails with ERR_UNKNOWN_TRANSACTION, or ERR_INVALID_TRANSACTION_STATE if none is
 * ongoing. */
void transaction_abort(const struct session *session, struct transaction_req *req, transaction_cb cb);
/* Visits the ids that this node coordinates and the session may describe. Returns 0, or
 * ERR_COORDINATOR_LOADING without any visit if this node is a newly elected coordinator that is not ready. */
int transactions_each(const struct session *session,
                      void (*each)(void *data, const struct transaction_view *view), void *data);
/* Selects from those ids the ones that match a whole regular expression in RE2's syntax, in turns (pace.h).
 */
struct transaction_search {
    /* The view has only the id, the producer id, the state and the start time. It is valid until `done`
     * returns. */
    void (*each)(void *data, const struct transaction_view *view);
    void (*done)(void *data); /* May free the search. */
    void *data;
    size_t held_bytes;                   /* A result of transaction_search_open. */
    bool is_incomplete;                  /* Set before `done` if the pattern is too complex for an id. */
    struct transaction_matcher *matcher; /* Private. */
};
/* Copies the ids. Fails like transactions_each, or with ERR_INVALID_ARGUMENT if the pattern is invalid. */
int transaction_search_open(const struct session *session, struct transaction_search *search,
                            const char *pattern);
/* Runs an open search, and closes it. The callbacks may run inside this call. */
void transaction_search_run(struct transaction_search *search);
void transaction_search_stop(struct transaction_search *search); /* Closes it without a callback. */
/* Returns the name of the partition's topic and stores its index. Returns NULL if the topic was deleted or
 * the session may not describe it. The name is valid until the end of the loop iteration. */
const char *transaction_partition_name(const struct session *session, uint64_t raft_group_id,
                                       uint32_t *index);

/* Visits the producers of a partition that this node leads, which needs the right to read its topic. Returns
 * 0 or an error of partition_call.h. */
int transaction_each_producer(const struct session *session, const struct partition_id *partition,
                              void (*each)(void *data, const struct producer_view *producer), void *data);
/* Works likewise on any node with a replica, which may be behind. */
int transaction_each_replica_producer(const struct session *session, const struct partition_id *partition,
                                      void (*each)(void *data, const struct producer_view *producer),
                                      void *data);
/* Aborts the producer's open transaction in one partition, without its coordinator; `transactional_id` is not
 * used. This is the last resort after the loss of a coordinator's log, and needs the right to alter the
 * cluster. Fails with ERR_CLUSTER_DENIED, ERR_INVALID_TRANSACTION_STATE, ERR_FENCED_PRODUCER or an error of
 * partition_call.h. */
void transaction_force_abort(const struct session *session, struct transaction_req *req,
                             const struct partition_id *partition, transaction_cb cb);

#endif
