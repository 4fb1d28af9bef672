/* Gives a webhook or a subscription a new author, which resumes one whose author has been deleted or has lost
 * its right (decision 56). definitions.h has the contract of the call. */
#ifndef SERVICE_QUEUES_DEFINITIONS_ADOPTION_H
#define SERVICE_QUEUES_DEFINITIONS_ADOPTION_H

#include "node/service/queues/definitions/definitions.h"

/* Makes the session's user the author of the queue's subscription to `exchange` or, if that is NULL, of its
 * webhook. An HTTP subscription and its webhook are adopted together. The call needs the rights to create
 * them. Errors: ERR_NOT_FOUND, and ERR_QUEUE_DENIED if a denial of its team would keep the route stopped. */
void route_adopt(const struct session *session, struct definition_req *req, const char *vhost,
                 const char *queue, const char *exchange, definition_cb cb);

#endif
