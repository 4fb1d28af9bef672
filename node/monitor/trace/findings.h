/* Collects the messages, committed offsets and problems of a trace, or of one node's share. It owns all their
 * memory, and limits their number and size. */
#ifndef MONITOR_TRACE_FINDINGS_H
#define MONITOR_TRACE_FINDINGS_H

#include "node/base/buf.h"
#include "proto/arena.h"
#include "proto/bytes.h"
#include "proto/schema/trace_peer.pb-c.h"

enum {
    TRACE_MESSAGES_MAX = 1000,
    TRACE_COMMITS_MAX = 10000,
    TRACE_PROBLEMS_MAX = 20,
    TRACE_MESSAGE_BYTES_MAX = 4 * 1024 * 1024,
    TRACE_EVENT_BYTES_MAX = 2 * 1024 * 1024,
};

#define TOO_MANY_GROUPS     "some consumer groups are omitted, because there are too many"
#define TOO_MANY_EVENTS     "some events are omitted, because there are too many"
#define COORDINATOR_MISSING "some consumer groups may be missing, because their coordinator is unavailable"

/* It must not be moved. */
struct findings {
    Flotilla__Trace__PeerResponse found;
    bool is_full; /* True once a message was left out. */
    size_t message_bytes;
    struct bytes events; /* Stored events (node/queue/history/event.h), in no order. */
    struct arena arena;
};

void findings_init(struct findings *f);
void findings_close(struct findings *f);

/* These return memory that lives until findings_close. A copy is zero-terminated. */
void *findings_allocate(struct findings *f, size_t size);
void *findings_copy(struct findings *f, const void *data, size_t size);
char *findings_text(struct findings *f, const char *text);
/* Returns an array of pointers with the same `count` items and space for one more. `array` is NULL or an
 * earlier result. */
void *findings_grow(struct findings *f, void *array, size_t count);

/* At a limit, these two add a problem instead. The message must be in the findings' memory. */
void findings_add_message(struct findings *f, Flotilla__Trace__Message *message);
void findings_add_commit(struct findings *f, const char *group, uint32_t partition, int64_t offset);
/* Adds a problem, unless it is a repetition. */
void findings_add_problem(struct findings *f, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Adds a copy of other findings. */
void findings_merge(struct findings *f, const Flotilla__Trace__PeerResponse *other);

/* Returns the encoded message, with one reference. */
struct slice trace_pack(const ProtobufCMessage *message);

#endif
