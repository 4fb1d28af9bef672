/* Requests whose replies are stored, for callers that keep no connection. A reply is a message in an internal
 * queue, so it survives the loss of a node without further state.
 *
 *      request_submit --> queue --> worker --> result address --> results queue   <-- result_fetch
 *                                                             --> callback queue  --> webhooks.h
 *
 * The session must stay valid until the callback, also after a cancellation.
 */
#ifndef SERVICE_REQUESTS_REQUESTS_H
#define SERVICE_REQUESTS_REQUESTS_H

#include "node/cluster/common/cluster_op.h"
#include "node/env/async.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/requests/ticket.h"

enum { RESULT_TTL_DEFAULT_MS = 3600 * 1000 };

struct submit_req {
    /* `timeout_ms` limits each wait for a leader. A canceled request runs to its end. */
    ASYNC_HEADER;

    const char *vhost, *queue;
    struct record record;     /* The call adds HEADER_REPLY_TO and, if it is absent, HEADER_CORRELATION_ID. */
    const char *callback_url; /* May be NULL. */
    /* May be NULL. Within the queue's dedup-window, a user's repeated key publishes nothing, and returns a
     * ticket for the result of the original. */
    const char *idempotency_key;
    int64_t result_ttl_ms; /* From now on; at most RESULT_TTL_MAX_MS. */

    /* Results. */
    char ticket[TICKET_LENGTH + 1];
    struct result_address address;
    bool is_duplicate;

    /* Private. */
    void (*cb)(struct submit_req *req, int status);
    const struct session *session;
    struct session internal;
    struct definition_req definition;
    struct inspect_req scan;
    struct publisher *publisher;
    struct ticket contents; /* Of `ticket`. */
    char callback_queue[QUEUE_NAME_MAX + 1], results_queue[QUEUE_NAME_MAX + 1];
    uint64_t callback_queue_id;
    struct cluster_op change;
    Flotilla__Author author;
};
/* Publishes a request, which needs the right to write to the queue. After ERR_TIMED_OUT and
 * ERR_OUTCOME_UNKNOWN it may have been stored. Other errors: those of queue_find and of a publisher,
 * ERR_INVALID_ARGUMENT, ERR_EXISTS for a repeated HEADER_MESSAGE_ID, and ERR_UNSUPPORTED for a key without a
 * dedup-window. */
void request_submit(const struct session *session, struct submit_req *req,
                    void (*cb)(struct submit_req *req, int status));

struct result_req {
    /* `timeout_ms` limits each wait for a leader. */
    ASYNC_HEADER;

    const char *ticket;
    uint64_t wait_ms; /* Limit on the wait for the reply. */
    /* Receives the first reply, if there is one, before the callback. The record is valid during the call. */
    void (*found)(struct result_req *req, const struct record *reply);

    /* Results. */
    struct result_address address;

    /* Private. */
    void (*cb)(struct result_req *req, int status);
    const struct session *session;
    struct session internal;
    struct definition_req definition;
    struct inspect_req scan;
    struct env_timer timer;
    struct scan_cursor cursor;
    uint64_t started_ms;
    char queue[QUEUE_NAME_MAX + 1];
    char selector[QUEUE_NAME_MAX + sizeof("key LIKE '%'")];
};
/* Reads a result without removing it. Succeeds also if there is no reply yet. Fails with ERR_NOT_FOUND if the
 * ticket is invalid, expired or another user's, and with the errors of queue_scan. */
void result_fetch(const struct session *session, struct result_req *req,
                  void (*cb)(struct result_req *req, int status));

#endif
