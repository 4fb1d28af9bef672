/* Pull consumers. A consumer is the attached queue STREAM:CONSUMER, and a delivery is a detached lease, so a
 * node keeps only the pull requests that wait there (decision 47). */
#ifndef FRONTEND_NATS_JETSTREAM_CONSUMERS_CONSUMERS_H
#define FRONTEND_NATS_JETSTREAM_CONSUMERS_CONSUMERS_H

#include "node/frontend/nats/jetstream/requests/request.h"
#include "node/service/queues/consume/receiver.h"

/* ---- the handlers of $JS.API.CONSUMER ---- */

extern const struct js_field js_consumer_create_fields[], js_consumer_list_fields[];
void js_handle_consumer_create(struct js_request *r);
void js_handle_consumer_create_durable(struct js_request *r);
void js_handle_consumer_info(struct js_request *r);
void js_handle_consumer_names(struct js_request *r);
void js_handle_consumer_list(struct js_request *r);
void js_handle_consumer_delete(struct js_request *r);

/* ---- pulls.c ---- */

struct js_pulls *js_pulls_create(struct service *s);
void js_pulls_destroy(struct js_pulls *pulls); /* Every client's pulls must have ended. */
/* `target` is "STREAM.CONSUMER". The messages and the errors go to `inbox`; without one, nothing happens. */
void js_pull_start(struct jetstream_client *client, const char *target, const char *inbox, const void *body,
                   size_t size);
void js_pulls_wake(struct jetstream_client *client);
void js_pulls_end(struct jetstream_client *client);
/* Ends the client's pulls with a status that reports the node's stop. */
void js_pulls_announce_stop(struct jetstream_client *client);
/* Ends the consumer's pulls whose inbox has no subscriber. */
void js_pulls_end_abandoned(struct js_pulls *pulls, uint64_t queue_id);
/* Returns the number of the consumer's pulls at this node. */
size_t js_pulls_waiting(const struct js_pulls *pulls, uint64_t queue_id);

/* ---- acks.c ---- */

#define JS_ACK_PREFIX "$JS.ACK."

struct js_acks *js_acks_create(struct service *s);
void js_acks_destroy(struct js_acks *acks); /* The pending acknowledgements get no reply. */
/* Executes a message whose subject begins with JS_ACK_PREFIX. */
void js_ack_execute(struct jetstream_client *client, const struct subject_message *message);

#endif
