/* The internal queues that keep replies, and in which they wait for their callbacks. With access control,
 * each user who submits requests owns one of each kind, so that its quota applies, and slow receivers delay
 * only that user. Otherwise all use RESULTS_QUEUE and CALLBACKS_QUEUE. Super users always share the first. */
#ifndef SERVICE_QUEUES_PUBLISH_CALLBACK_QUEUES_H
#define SERVICE_QUEUES_PUBLISH_CALLBACK_QUEUES_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/service/queues/result_address.h"
#include "node/session/session.h"

/* These two write the names of the session's queues, which are in the default virtual host. */
void results_queue_name(const struct session *session, char name[QUEUE_NAME_MAX + 1]);
void callback_queue_name(const struct session *session, char name[QUEUE_NAME_MAX + 1]);
bool queue_holds_callbacks(const struct queue_meta *q);
/* Returns the user for whom the webhook requests of any queue count, or "". It may point into `buffer`. */
const char *queue_webhook_user(const struct queue_meta *q, char buffer[QUEUE_NAME_MAX + 1]);

/* Sets the target and the proof of an address, whose other fields must be set. */
void result_address_sign(struct result_address *address, const struct queue_meta *target);
/* These two return NULL if the queue has been deleted, or if no node has issued the address. */
const struct queue_meta *results_queue_of(const struct sessions *s, const struct result_address *address);
const struct queue_meta *callback_queue_of(const struct metadata *m, const struct result_address *address);
/* Returns true if the user who has made the request on `q` must not get its callback. */
bool callback_is_revoked(struct service *s, const struct result_address *address, const struct queue_meta *q);

#endif
