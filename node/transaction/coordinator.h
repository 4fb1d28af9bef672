/* The transaction coordinator: the leader of one __transaction_state partition, for one Raft term. It runs
 * the requests of each transactional id through the state machine (machine.h) in their order of arrival,
 * replicates the changes, has the markers written, and enforces timeouts.
 *
 * Invariants:
 * - A result is delivered only after the state that it reports is committed. If the request has changed
 *   nothing, a majority first confirms the leadership (ReadIndex), so a deposed coordinator neither fences a
 *   producer nor confirms a transaction that has ended.
 * - Markers are sent only for a committed decision, and the id's next transaction begins only after all of
 *   them are committed. */
#ifndef TRANSACTION_COORDINATOR_H
#define TRANSACTION_COORDINATOR_H

#include "node/partition/partition.h"
#include "node/transaction/machine.h"

struct transaction_coordinator;
struct active_id;

/* Returns the coordinator on this replica of __transaction_state, or NULL if the replica is not a ready
 * leader. Accepts NULL. The result is valid until the caller returns to the event loop. */
struct transaction_coordinator *transaction_coordinator_of(const struct partition *p);

/* The caller owns the request, which starts out zeroed, and keeps it and the event's partitions in place
 * until the callback. */
struct coordinator_req {
    struct transaction_event event;   /* Set by the caller. */
    struct transaction_result result; /* Set before the callback. */

    void (*cb)(struct coordinator_req *req, int status); /* private from here */
    struct active_id *queued_at;                         /* NULL unless the request waits to be executed. */
    struct list node;
    struct env_timer timer;
};

/* Submits a request for a valid id, which is copied. The callback runs exactly once, never from inside this
 * call, with the status of the result or with one of these, after which a retry is safe:
 *   ERR_TRANSACTION_ENDING     The request has waited `wait_ms` for markers.
 *   ERR_NOT_LEADER             The coordinator has stopped. The change may have been committed.
 *   ERR_NOT_PRIMARY            The cluster accepts no writes.
 *   ERR_LEADER_NOT_AVAILABLE   The change could not be stored, or no producer id was available. */
void transaction_coordinator_submit(struct transaction_coordinator *c, const char *transactional_id,
                                    struct coordinator_req *req, uint64_t wait_ms,
                                    void (*cb)(struct coordinator_req *req, int status));
/* Withdraws a request that still waits, and returns true; its callback will not run. Returns false if the
 * request is being executed or is not submitted. */
bool coordinator_req_try_stop(struct coordinator_req *req);

/* These functions show the coordinator's own state, without confirming its leadership. A view is valid until
 * the caller returns to the event loop. The first returns false for an unknown id. */
bool transaction_coordinator_view(const struct transaction_coordinator *c, const char *transactional_id,
                                  struct transaction_view *view);
void transaction_coordinator_each(const struct transaction_coordinator *c,
                                  void (*each)(void *data, const struct transaction_view *view), void *data);
/* Return fractions of the tightest limit on the coordinator's ids: the one in use, and the one for a new id.
 */
double transaction_coordinator_fullness(const struct transaction_coordinator *c);
double transaction_coordinator_id_cost(const struct transaction_coordinator *c, const char *transactional_id);
/* These two visit all ids, and return the part of a user_tag: in the ids' limit, and in
 * max-open-transactions. */
double transaction_coordinator_created_ids(const struct transaction_coordinator *c, uint64_t creator);
double transaction_coordinator_created_open(const struct transaction_coordinator *c, uint64_t creator);
/* Returns the number of unfinished transactions. */
size_t transaction_coordinator_open_count(const struct transaction_coordinator *c);

#endif
