/* A message on its way through a pipe. */
#ifndef CLI_PIPE_MESSAGE_H
#define CLI_PIPE_MESSAGE_H

#include "flotilla.h"

/* A split step sets these headers, and an aggregate step uses them by default. Both are decimal text. */
#define PIPE_HEADER_PART  "part"  /* The number of this part, from 0. */
#define PIPE_HEADER_PARTS "parts" /* The number of parts. */

enum { PIPE_ERROR_SIZE = 512 }; /* Limits the text that a dead letter carries in a header. */

/* The struct does not own the memory that it points to. */
struct pipe_message {
    const void *key; /* NULL if there is none. */
    size_t key_size;
    const void *value; /* NULL for a tombstone. */
    size_t value_size;
    const struct flotilla_header *headers;
    size_t header_count;
    int64_t timestamp_ms;
};

enum pipe_endpoint_kind { PIPE_TOPIC = 1, PIPE_QUEUE };
struct pipe_endpoint {
    enum pipe_endpoint_kind kind;
    const char *name;
};

/* Describes a message as one part of an aggregate. The strings are UTF-8 and not empty. */
struct pipe_part {
    const char *group; /* The key or the correlation id. */
    const char *id;    /* Parts of a group that have the same id count once. */
    uint32_t count; /* The number of parts that complete the aggregate, or 0 if only its timeout ends it. */
};

#endif
