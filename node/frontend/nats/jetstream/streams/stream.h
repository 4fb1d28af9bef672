/* Finds and describes streams. A stream is a topic of one partition that captures subjects (decision 47). */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_STREAM_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_STREAM_H

#include "node/frontend/nats/jetstream/requests/request.h"
#include "node/service/data/partition_query.h"
#include "node/service/metadata_view.h"

/* Returns the request's stream, on whose topic the session needs `operation`. Otherwise ends the request and
 * returns NULL. The result is valid during this loop iteration. */
const struct topic_meta *js_stream_require(struct js_request *r, enum acl_operation operation);
/* Starts a query on the request's stream. Its `data` is the request. */
void js_stream_query(struct js_request *r, struct partition_query *query, struct stream_request request,
                     partition_query_cb cb);
/* Returns a new object for the field `cluster` of the stream and of its consumers. */
json_t *js_stream_cluster(const struct service *s, const struct topic_meta *stream);

/* Returns a new object that describes the stream as if it had never had a message. */
json_t *js_stream_info(const struct session *session, const struct topic_meta *stream);
void js_stream_info_set_state(json_t *info, const struct stream_state *state);
/* Counts the consumers that the session may describe. */
int js_stream_consumer_count(const struct session *session, const struct topic_meta *stream);

#endif
