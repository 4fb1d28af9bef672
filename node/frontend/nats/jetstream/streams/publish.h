/* Stores one connection's captured messages, and acknowledges each after its commit. */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_PUBLISH_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_PUBLISH_H

#include "node/frontend/nats/jetstream/requests/client.h"

/* Stores a message that subject_publish has accepted, if a stream captures its subject. Returns true in that
 * case, so the caller must not report that there are no responders. `may_be_stale` is true if this node has
 * no routing lease. The message is then stored only once a lease has confirmed its stream. Unless `warning`
 * is NULL, it may be set to a static text for a publisher that gets no response. */
bool jetstream_capture(struct jetstream_client *client, const struct subject_message *message,
                       bool may_be_stale, const char **warning);
/* Passes a message that jetstream_execute is about to handle to the subscribers and the stream of its
 * subject. */
void jetstream_show(struct jetstream_client *client, const struct subject_message *request,
                    bool may_be_stale);
/* Sends the node's own message, which has no reply subject, to the subscribers and the stream of its subject.
 * The stream misses it while too many are pending. */
void jetstream_announce(struct jetstream *js, const struct subject_message *message);

/* jetstream_capture creates the publisher, so these two accept NULL. */
bool js_publisher_is_full(const struct js_publisher *p);
void js_publisher_destroy(struct js_publisher *p);

#endif
