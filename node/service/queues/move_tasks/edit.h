/* Edits a dead letter and redrives it, in one step.
 *
 * The call reads the letter, composes the edited message (proto/queue/edit.h) and checks it like a published
 * one. The queue's leader then stores it in the entry that marks the letter as moving, and the mover delivers
 * it exactly once. Of several concurrent edits and redrives of a letter, one takes effect. */
#ifndef SERVICE_QUEUES_MOVE_TASKS_EDIT_H
#define SERVICE_QUEUES_MOVE_TASKS_EDIT_H

#include "node/env/async.h"
#include "node/service/service.h"
#include "proto/queue/message.h"

/* The caller keeps the request, all that it points to, and the session in place until the callback. */
struct edit_req {
    /* `timeout_ms` limits each wait for a leader. A canceled request runs to its end. */
    ASYNC_HEADER;

    const char *vhost, *queue;
    struct message_ref ref; /* `delivery` is ignored. */
    const char *target;     /* NULL selects the queue in which the message died. */
    struct record changes;  /* As for edit_apply. */
    /* If not NULL, the new key or value, which the call encodes with the schema of the old one. */
    const char *key_json, *value_json;

    /* Results. */
    char target_name[QUEUE_NAME_MAX + 1];

    /* Private. */
    void (*cb)(struct edit_req *req, int status);
};
typedef void (*edit_cb)(struct edit_req *req, int status);

/* Needs the rights to read the queue and to write to the target. After success the edit is committed. Besides
 * the errors of queue_scan, edit_apply and reencoding_start:
 *
 *   ERR_NOT_FOUND         the queue has no such message
 *   ERR_CONFLICT          a consumer holds it, or another request has taken it
 *   ERR_INVALID_ARGUMENT  it is no dead letter, or the target is its own queue
 *   ERR_OUTCOME_UNKNOWN   the leader has changed, and this request or another one has taken the message */
void dead_letter_edit(const struct session *session, struct edit_req *req, edit_cb cb);

#endif
