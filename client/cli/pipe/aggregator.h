/* Collects parts into aggregates (Hohpe and Woolf, Enterprise Integration Patterns, "Aggregator").
 *
 * An aggregator is a state machine without I/O or a clock, for one thread. Its input is a sequence of
 * encoded parts and ticks. It reports every change of its state as a record for a compacted topic, from which
 * another aggregator can continue.
 *
 * A group has at most one open aggregate. Its first part to arrive sets its count, its deadline and its
 * headers. Its values are ordered by id if all ids are integers, and by arrival otherwise. While the parts of
 * an ended aggregate are remembered, their repeats are dropped, and a new part starts the next aggregate. If
 * the aggregate timed out short of its count, a new part is instead rejected as late. */
#ifndef CLI_PIPE_AGGREGATOR_H
#define CLI_PIPE_AGGREGATOR_H

#include "client/cli/pipe/message.h"
#include "proto/bytes.h"

enum {
    AGGREGATE_MAX_PARTS = 10000,
    AGGREGATE_MAX_BYTES =
        1000000, /* Includes the key and headers, and is below the default max.message.bytes. */
    AGGREGATE_MAX_ID_SIZE = 1024, /* Applies to a group and to the id of a part. */
    AGGREGATOR_DEFAULT_MEMORY_BYTES = 256 * 1024 * 1024,
};

struct aggregate_rules {
    int64_t timeout_ms;  /* An aggregate ends incomplete this long after its first part. */
    int64_t remember_ms; /* Repeated parts are recognized for this long after their aggregate has ended. */
    size_t memory_bytes; /* Limits the open and remembered parts of one aggregator. 0 selects the default. */
};

/* The arguments are valid only during the call, which must not use the aggregator. */
struct aggregator_sink {
    void *data;
    /* Stores a state record. A NULL value deletes the key. May be NULL. */
    void (*store)(void *data, const struct pipe_message *record);
    /* Receives an aggregate. Its key is the group, and its value is JSON:
     * {"id": GROUP, "complete": BOOLEAN, "count": NUMBER, "parts": [VALUE, ...]}. "count" is the number of
     * values, and "complete" is false if the timeout ended the aggregate. */
    void (*emit)(void *data, const struct pipe_message *aggregate);
    /* Receives a part that cannot be used, because it is malformed, too late, or exceeds a limit. */
    void (*reject)(void *data, const struct pipe_message *part, const char *error);
};

/* These two functions replace the content of `input` with an input of aggregator_apply. Times are in ms since
 * the epoch. All parts of a group must reach the same aggregator. */
void aggregator_encode_part(struct bytes *input, const struct pipe_message *message,
                            const struct pipe_part *part, int64_t now_ms);
void aggregator_encode_tick(struct bytes *input, int64_t now_ms);

struct aggregator *aggregator_create(const struct aggregate_rules *rules, const struct aggregator_sink *sink);
void aggregator_destroy(struct aggregator *a); /* Accepts NULL. */

/* Loads one state record, in the order in which they were stored. Compaction may have removed any record
 * whose key occurs again. Returns false if the record is malformed. */
bool aggregator_restore(struct aggregator *a, const struct pipe_message *record);
/* Applies a part or a tick. Only a tick ends aggregates by their timeout, and it ends a limited number. */
void aggregator_apply(struct aggregator *a, const void *input, size_t size);
/* Returns the earliest time at which a tick has an effect, or INT64_MAX. */
int64_t aggregator_next_tick_ms(const struct aggregator *a);
/* Returns false if ticks should not wait for parts that are under way: half of the memory is in use, or only
 * a timeout can end the open aggregates, which would grow to their limit. */
bool aggregator_can_wait(const struct aggregator *a);
size_t aggregator_open_count(const struct aggregator *a);

#endif
