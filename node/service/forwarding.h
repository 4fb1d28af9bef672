/* Decides whether a definition may still pass messages on for its author (node/session/author.h, decision
 * 56).
 *
 * Other users may depend on a step inside the cluster. It therefore stops only while it would carry a message
 * from where its author may not read to where it may. A delivery to an endpoint of the author stops as soon
 * as the author has lost the right on the source, or has been deleted. Both stop while a rule denies the
 * source to the team of their author or their target (node/session/scope_denials.h). queue_access.h covers
 * the readers of queues.
 *
 * The guard and the functions with `withholds` count and log each message that they stop. The others record
 * nothing, and also tell route_view.h which routes are stopped. */
#ifndef SERVICE_FORWARDING_H
#define SERVICE_FORWARDING_H

#include "node/cluster/metadata/queues/subscription.h"
#include "node/service/service.h"
#include "node/session/author.h"

enum stop_cause { STOP_NONE, STOP_AUTHOR_DELETED, STOP_AUTHOR_DENIED, STOP_TEAM_DENIED, STOP_POLICY };

/* Returns true if a rule denies the queue, its topic or one of its exchanges to the queue's team. */
bool queue_is_denied_to_team(struct service *s, const struct queue_meta *q);

/* ---- steps inside the cluster ---- */

/* For bindings of exchanges and streams, alternate exchanges and dead letters. */
struct forwarding_guard forwarding_guard_of(struct service *s);
bool capture_withholds(struct service *s, const char *subject, const char *topic);
bool republish_withholds(struct service *s, const struct topic_meta *topic, const char *subject);

enum stop_cause step_stop_cause(struct service *s, const struct forwarding *step);
enum stop_cause capture_stop_cause(struct service *s, const struct topic_meta *topic, const char *subject);
enum stop_cause republish_stop_cause(struct service *s, const struct topic_meta *topic, const char *subject);

/* ---- endpoints ---- */

/* Returns true if the subscription's copies must go to its held queue (held_copies.h). */
bool subscription_is_held(struct service *s, const struct subscription *subscription);
/* For a subscription that is not held. */
bool subscription_withholds(struct service *s, const struct subscription *subscription);
/* Returns true if the policies of the subscription's topic and of `q` let a copy into that queue. */
bool subscription_policies_admit(const struct service *s, const struct subscription *subscription,
                                 const struct queue_meta *q);
enum stop_cause subscription_stop_cause(struct service *s, const struct subscription *subscription);

enum stop_cause webhook_stop_cause(struct service *s, const struct queue_meta *q);
/* Returns true if the webhook is stopped for another cause than a policy. */
bool webhook_is_revoked(struct service *s, const struct queue_meta *q);

/* These return true if the author has been deleted, or lacks the right. They return false for NULL. */
bool author_lost_exchange(struct service *s, const Flotilla__Author *author, const char *vhost,
                          const char *exchange);
bool author_lost_queue(struct service *s, const Flotilla__Author *author, enum acl_operation operation,
                       const struct queue_meta *q);

#endif
