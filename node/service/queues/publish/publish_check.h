/* Checks a publisher's messages against the contracts of their targets (schemas/contract.h).
 *
 * The routes of a message can change while it is being checked. A *verdict* therefore names the contracts
 * that the message has passed or violated, and the publisher applies it to a new placement immediately before
 * it stores the message. */
#ifndef SERVICE_QUEUES_PUBLISH_PUBLISH_CHECK_H
#define SERVICE_QUEUES_PUBLISH_PUBLISH_CHECK_H

#include "node/service/queues/publish/placement.h"

enum { VERDICT_UNKNOWN = 1 };

/* The outcome of one message's check. It is a single allocation, which `free` releases. */
struct verdict;

/* Returns the explanation if the message violates this contract, or NULL. `verdict` may be NULL. */
const char *verdict_violation(const struct verdict *verdict, const struct contract_owner *owner);
/* Returns 0 if the placed message may be stored, VERDICT_UNKNOWN if it needs a check, or an error of
 * contract_check other than a violation, which `placement->error` then explains. `verdict` is NULL before the
 * first check. */
int verdict_apply(const struct verdict *verdict, struct service *s, struct placement *placement);

/* One check of many messages. It starts out zeroed, apart from the callbacks, and is empty again at its end.
 */
struct publish_check {
    /* Passes the ownership of each message's verdict. It must not use the check. */
    void (*decided)(void *message, struct verdict *verdict);
    void (*ended)(struct publish_check *check);

    struct bytes items; /* Private: an array of struct contract_item. */
};

/* Adds a message whose placement has a contract. Its publication must stay in place until `decided`. */
void publish_check_add(struct publish_check *check, void *message, const struct placement *placement);
/* Starts a check that is not empty. The callbacks never run from inside this call. */
void publish_check_start(struct publish_check *check, const struct session *session);

static inline bool publish_check_is_empty(const struct publish_check *check)
{
    return check->items.size == 0;
}

#endif
