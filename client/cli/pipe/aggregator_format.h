/* The encodings of an aggregator's inputs and state records. Topics keep both across upgrades.
 *
 *   tick         version:u8 kind:u8 time:u64
 *   part         version:u8 kind:u8 time:u64 group:text id:text count:u32 timestamp:u64 key:blob value:blob
 *                headers
 *   state key    group:text id:text
 *   state value  version:u8 phase:u8 since:u64, and while open: count:u32 arrival:u32 value:blob headers
 *
 * Integers are big-endian. A text ends with a zero byte. A blob starts with its size as u32, which is
 * UINT32_MAX for null. Headers are pairs of blobs up to the end. The state key has no version, so that a
 * record of a later version replaces an older one.
 *
 * The decoders return false for malformed data. Their results point into the data. */
#ifndef CLI_PIPE_AGGREGATOR_FORMAT_H
#define CLI_PIPE_AGGREGATOR_FORMAT_H

#include "client/cli/pipe/aggregator.h"

struct aggregator_input {
    bool is_tick;
    int64_t now_ms;
    struct pipe_part part;
    struct pipe_message message;
};

enum part_phase {
    PART_OPEN = 1,
    PART_ENDED = 2,     /* Its aggregate was complete or had no count. */
    PART_TIMED_OUT = 3, /* Its aggregate ended short of its count. */
};

struct part_state {
    enum part_phase phase;
    int64_t since_ms; /* The start of an open aggregate, or else its end. */
    /* Only an open part has the remaining fields. */
    uint32_t count;
    uint32_t arrival;            /* The number of parts that the aggregate had before this one. */
    struct pipe_message content; /* The value and, in the first part, the headers of the aggregate. */
};

/* `headers` provides the memory for the decoded array of headers. */
bool aggregator_input_decode(const void *data, size_t size, struct bytes *headers,
                             struct aggregator_input *input);
bool part_state_decode(const void *data, size_t size, struct bytes *headers, struct part_state *state);
bool part_key_decode(const void *data, size_t size, struct pipe_part *part);

/* These functions replace the content of `out`. A state omits the headers that describe only one part. */
void part_state_encode(struct bytes *out, const struct part_state *state);
void part_key_encode(struct bytes *out, const char *group, const char *id);

#endif
