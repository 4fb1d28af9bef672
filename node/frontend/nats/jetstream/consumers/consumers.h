/* Pull consumers. A consumer is the attached queue STREAM:CONSUMER, and a delivery is a detached lease, so a
 * node keeps only the pull requests that wait there (decision 100). */
#ifndef FRONTEND_NATS_JETSTREAM_CONSUMERS_CONSUMERS_H
#define FRONTEND_NATS_JETSTREAM_CONSUMERS_CONSUMERS_H

#include "node/frontend/nats/jetstream/request.h"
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
/* Resumes the client's pulls of a consumer once js_unacked_blocks no longer holds. */
void js_pulls_unblock(struct jetstream_client *client, uint64_t queue_id);
/* Ends the consumer's pulls whose inbox has no subscriber. */
void js_pulls_end_abandoned(struct js_pulls *pulls, uint64_t queue_id);
/* Returns the number of the consumer's pulls at this node. */
size_t js_pulls_waiting(const struct js_pulls *pulls, uint64_t queue_id);

/* ---- unacked.c ---- */

/* Returns false if the client must not get the message, because it or one that the client holds is at its
 * last attempt. The client is then blocked until it has acknowledged all messages, or their leases end. */
bool js_unacked_admit(struct jetstream_client *client, uint64_t queue_id, const struct delivery *d);
bool js_unacked_blocks(struct jetstream_client *client, uint64_t queue_id);
/* Returns true if the queue's leader has been asked at `since_ns` or later whether a blocked client still
 * holds a message. Otherwise it asks, and calls js_pulls_wake after the response. */
bool js_unacked_confirm(struct jetstream_client *client, uint64_t queue_id, uint64_t since_ns);
void js_unacked_add(struct jetstream_client *client, uint64_t queue_id, const struct delivery *d,
                    int64_t lease_ms);
void js_unacked_remove(struct jetstream_client *client, uint64_t queue_id, int64_t offset);
void js_unacked_remove_below(struct jetstream_client *client, uint64_t queue_id, int64_t end);
void js_unacked_clear(struct jetstream_client *client);

/* ---- acks.c ---- */

#define JS_ACK_PREFIX "$JS.ACK."

struct js_acks *js_acks_create(struct service *s);
void js_acks_destroy(struct js_acks *acks); /* The pending acknowledgements get no reply. */
/* Executes a message whose subject begins with JS_ACK_PREFIX. */
void js_ack_execute(struct jetstream_client *client, const struct subject_message *message);

#endif
