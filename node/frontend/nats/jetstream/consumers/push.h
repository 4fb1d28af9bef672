/* Push consumers (decision 47). The node that frontend/nats/subjects/push_interests.h selects runs a
 * *pusher*, which is an endless pull on behalf of a subscriber. All lasting state is the queue's, so another
 * node can take over at any time. */
#ifndef FRONTEND_NATS_JETSTREAM_CONSUMERS_PUSH_H
#define FRONTEND_NATS_JETSTREAM_CONSUMERS_PUSH_H

#include "node/frontend/nats/jetstream/requests/request.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/queue/stats.h"

/* ---- pushers.c ---- */

#define JS_FLOW_PREFIX "$JS.FC."

struct js_pushers *js_pushers_create(struct service *s);
/* Call it when a client connects. Further calls have no effect. */
void js_pushers_start(struct js_pushers *pushers);
void js_pushers_destroy(struct js_pushers *pushers);
/* Passes a response to a flow control request, whose subject begins with JS_FLOW_PREFIX, to its pusher. */
void js_push_confirm(struct service *s, const char *subject);
/* Corrects a push consumer's counts for its info. Returns true if it has a subscriber. */
bool js_push_adjust_stats(const struct js_pushers *pushers, uint64_t queue_id, bool is_new,
                          struct queue_stats *stats);

/* ---- push_changes.c ---- */

bool js_consumer_is_push(const struct queue_meta *q);
/* Checks the deliver subject of a valid configuration against the streams and, if the consumer `q` exists,
 * its subscribers. */
bool js_push_check(struct js_request *r, const json_t *config, const struct queue_meta *q,
                   struct js_error *error);
/* If the update changes the deliver subject, this ends the consumer's leases, so that the new subscriber need
 * not wait for them. It then calls `next`, unless the request has ended. */
void js_push_prepare_update(struct js_request *r, const json_t *config, const struct queue_meta *q,
                            void (*next)(struct js_request *r));

#endif
