/* Parses the headers in which a tracer passes its current span: W3C Trace Context, Level 1, and Zipkin's
 * openzipkin/b3-propagation. All functions are pure. */
#ifndef PROTO_SPAN_CONTEXT_H
#define PROTO_SPAN_CONTEXT_H

#include "proto/bytes.h"

/* The ids of a span. A 64-bit trace id has zeros in front. Events store this struct as it is. */
struct span_ids {
    unsigned char trace[16], span[8];
};

struct span_context {
    struct span_ids ids;
    bool is_sampled; /* Also false if the sender has left the decision open. */
};

/* These parse the value of one header, and return false if it is invalid. */
bool span_context_of_traceparent(const char *text, struct span_context *out);
bool span_context_of_b3(const char *text, struct span_context *out);
/* Returns the SAMPLING field of b3, with its separator, for the values of X-B3-Flags and X-B3-Sampled. */
const char *span_context_b3_sampling(const char *flags, const char *sampled);

/* Reads the encoded headers of a record. A valid traceparent precedes b3, and that precedes Zipkin's multiple
 * headers. Of a repeated header the last one counts, as in Kafka. Returns false if there is no valid one. */
bool span_context_of_headers(struct reader headers, struct span_context *out);

#endif
