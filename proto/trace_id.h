/* The ids by which messages are traced (docs/how-to/trace.md#which-headers-count). The trace index stores
 * their hashes, so a change of these rules needs a new version of that file and of its filters
 * (node/storage/trace/trace_filter.c).
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_TRACE_ID_H
#define PROTO_TRACE_ID_H

#include "proto/batch.h"

enum { TRACE_ID_MAX = 255 };

/* An id in its canonical form. */
struct trace_id {
    size_t size;
    unsigned char data[TRACE_ID_MAX];
};

/* The values are bits, so they can form a set. */
enum trace_header {
    TRACE_HEADER_NONE = 0,
    TRACE_HEADER_TRACEPARENT = 1,
    TRACE_HEADER_CORRELATION_ID = 2,
    TRACE_HEADER_REQUEST_ID = 4,
    TRACE_HEADER_B3 = 8,           /* Zipkin's single header. */
    TRACE_HEADER_B3_TRACE_ID = 16, /* X-B3-TraceId, one of Zipkin's multiple headers. */
};

/* Returns the kind of id that a header with this name carries. */
enum trace_header trace_header_of(const char *name, size_t size);
/* Converts a header's value or a user's query: quotes and JMS's prefixes are removed, a W3C traceparent or a
 * b3 value with a sampling state becomes its trace id, a 64-bit trace id loses its padding, and a binary UUID
 * becomes text. Returns false if the result is empty or too long. */
bool trace_id_parse(const void *value, size_t size, struct trace_id *id);
/* Returns false if the header does not carry an id. */
bool trace_id_of_header(const struct record_header *header, struct trace_id *id);
bool trace_id_is_in_record(const struct trace_id *id, const struct record *record);
/* The hash needs no secret, because a collision only causes a needless read. */
uint32_t trace_id_hash(const struct trace_id *id);

#endif
