/* Finds streams. A stream is a topic of one partition that captures subjects (decision 100). */
#ifndef FRONTEND_NATS_JETSTREAM_STREAM_H
#define FRONTEND_NATS_JETSTREAM_STREAM_H

#include "node/frontend/nats/jetstream/request.h"
#include "node/service/metadata_view.h"

/* Returns the request's stream, on whose topic the session needs `operation`. Otherwise ends the request and
 * returns NULL. The result is valid during this loop iteration. */
const struct topic_meta *js_stream_require(struct js_request *r, enum acl_operation operation);
/* Returns a new object for the field `cluster` of the stream and of its consumers. */
json_t *js_stream_cluster(const struct service *s, const struct topic_meta *stream);

#endif
