/* Pushes the messages of queues to URLs.
 *
 * The node that leads the first partition of a queue with webhook-url runs a *hook*: an ordinary consumer
 * that posts each message and settles it by the response. The hook of a callback queue takes the URL from
 * each message instead. Attempts, back-off and dead letters are the queue's, so a hook has no state to
 * recover, and it is harmless if two nodes run one during an election.
 *
 * Only the owner of the service calls these functions, on the event loop. */
#ifndef SERVICE_WEBHOOKS_WEBHOOKS_H
#define SERVICE_WEBHOOKS_WEBHOOKS_H

#include "node/service/service.h"

/* `requests_max` limits the requests in flight of all hooks together. `listeners` has the ports in use, and
 * must outlive the result. The queue router must exist. */
struct webhooks *webhooks_create(struct service *s, uint32_t requests_max,
                                 const struct listener_list *listeners);
/* Cancels the requests in flight, whose messages return to their queues. The router must still exist. */
void webhooks_destroy(struct webhooks *w);
/* Reports that a queue's definition or a leader may have changed. */
void webhooks_review(struct webhooks *w);

#endif
