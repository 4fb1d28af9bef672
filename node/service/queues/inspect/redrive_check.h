/* Finds how many of the messages that a scan has listed satisfy the contract of a redrive's target. */
#ifndef SERVICE_QUEUES_INSPECT_REDRIVE_CHECK_H
#define SERVICE_QUEUES_INSPECT_REDRIVE_CHECK_H

#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/queue_contract.h"

struct redrive_verdict {
    int64_t accepted_end; /* The offset after the messages that may move, or 0 if there are none. */
    /* 0, or the error of contract_check for the message that follows them. The other fields describe it. */
    int status;
    const char *error;
    int64_t offset;
    enum message_state state;
};
/* The verdict is valid during the callback. */
typedef void (*redrive_check_cb)(void *data, const struct redrive_verdict *verdict);

struct redrive_check *redrive_check_create(struct contract_owner target);
/* Prevents a pending callback. Accepts NULL, and may be called from the callback. */
void redrive_check_destroy(struct redrive_check *check);

/* Copies the message. The offsets must ascend. */
void redrive_check_add(struct redrive_check *check, const struct scanned_message *message);
/* Starts the check, which needs at least one message. The callback never runs from inside this call. */
void redrive_check_start(struct redrive_check *check, const struct session *session, redrive_check_cb cb,
                         void *data);

#endif
