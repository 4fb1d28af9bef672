/* The internal queues in which replies wait for their callbacks. With access control, each user who submits
 * requests has one, so that slow receivers delay only that user. Otherwise all use CALLBACKS_QUEUE. */
#ifndef SERVICE_QUEUES_PUBLISH_CALLBACK_QUEUES_H
#define SERVICE_QUEUES_PUBLISH_CALLBACK_QUEUES_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/service/queues/result_address.h"
#include "node/session/session.h"

/* Writes the name of the queue for the session's callbacks, which is in the default virtual host. */
void callback_queue_name(const struct session *session, char name[QUEUE_NAME_MAX + 1]);
bool queue_holds_callbacks(const struct queue_meta *q);
/* Returns the user for whom the webhook requests of any queue count, or "". It may point into `buffer`. */
const char *queue_webhook_user(const struct queue_meta *q, char buffer[QUEUE_NAME_MAX + 1]);

/* Directs the callbacks of an address, whose queue id and URL must be set, to `q`. */
void callback_queue_select(struct result_address *address, const struct queue_meta *q);
/* Returns NULL if the address's callback queue has been deleted, or if no node has selected it. */
const struct queue_meta *callback_queue_of(const struct metadata *m, const struct result_address *address);
/* Returns true if the user who has made the request on `q` must not get its callback. */
bool callback_is_revoked(struct service *s, const struct result_address *address, const struct queue_meta *q);

#endif
