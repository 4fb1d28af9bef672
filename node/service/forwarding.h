/* Decides whether a definition may still pass messages on for its author (node/session/author.h, decision
 * 196).
 *
 * Other users may depend on a step inside the cluster. It therefore stops only while it would carry a message
 * from where its author may not read to where it may. A delivery to an endpoint of the author stops as soon
 * as the author has lost the right on the source, or has been deleted. queue_access.h covers the readers of
 * queues.
 *
 * The guard and the functions with `withholds` count and log each message that they stop. */
#ifndef SERVICE_FORWARDING_H
#define SERVICE_FORWARDING_H

#include "node/cluster/metadata/queues/subscription.h"
#include "node/service/service.h"
#include "node/session/author.h"

/* ---- steps inside the cluster ---- */

/* For bindings of exchanges and streams, alternate exchanges and dead letters. */
struct forwarding_guard forwarding_guard_of(struct service *s);
bool capture_withholds(struct service *s, const char *subject, const char *topic);
bool republish_withholds(struct service *s, const struct topic_meta *topic, const char *subject);

/* ---- endpoints ---- */

bool subscription_withholds(struct service *s, const struct subscription *subscription);
bool webhook_is_revoked(struct service *s, const struct queue_meta *q);
/* These return true if the author has been deleted, or lacks the right. They return false for NULL. */
bool author_lost_exchange(struct service *s, const Flotilla__Author *author, const char *vhost,
                          const char *exchange);
bool author_lost_queue(struct service *s, const Flotilla__Author *author, enum acl_operation operation,
                       const struct queue_meta *q);

#endif
