/* The events of a message's history (docs/decisions/0058-message-traces.md), and their
 * encoding (docs/reference/disk-format.md#message-history). All functions are pure. */
#ifndef QUEUE_HISTORY_EVENT_H
#define QUEUE_HISTORY_EVENT_H

#include "proto/bytes.h"
#include "proto/security/acl.h"
#include "proto/trace_id.h"
#include <string.h>

/* The values of these enums are stored and must not change. */
enum message_event_kind {
    MESSAGE_IDENTIFIED = 1, /* Connects ids with an offset. `cause` is an enum message_arrival. */
    MESSAGE_DELIVERED = 2,
    MESSAGE_UNSENT = 3,    /* Takes back a delivery that never reached its client. */
    MESSAGE_FAILED = 4,    /* `cause` is an enum message_failure. */
    MESSAGE_RELEASED = 5,  /* The consumer has returned it without a failure. */
    MESSAGE_WAITING = 6,   /* For a retry. */
    MESSAGE_DEPARTING = 7, /* `cause` is an enum death_reason, DEPARTURE_EDITED, or 0 for another redrive. */
    MESSAGE_REOPENED = 8,  /* By a redrive. */
    MESSAGE_ENDED = 9,     /* `cause` is the enum queue_total that counts it. */
    MESSAGE_BACKLOG_ENDED = 10, /* Likewise, for those from `level` to `last_level`; see `due_ms`. */
    /* Has the span that sent a message, each time that the queue reads it. Only the export of spans needs
     * it, so it is not part of the history. */
    MESSAGE_SAMPLED = 11,
    /* A redrive has brought the message with the content of an edit. `cause` has the bits of enum
     * edited_part, and `user` is the last editor. It needs FEATURE_LEVEL_1_1, like DEPARTURE_EDITED. */
    MESSAGE_EDITED = 12,
    MESSAGE_DUPLICATED = 13, /* A repetition of it was dropped. Needs feature level 2. */
};
enum { DEPARTURE_EDITED = 64 };
enum edited_part { EDITED_BODY = 1, EDITED_KEY = 2, EDITED_HEADERS = 4 };
enum message_arrival { ARRIVAL_PUBLISHED = 0, ARRIVAL_DEAD_LETTER = 1, ARRIVAL_REDRIVEN = 2 };
enum message_failure {
    FAILURE_REPORTED = 0,
    FAILURE_REJECTED = 1,
    FAILURE_LEASE_EXPIRED = 2,
    FAILURE_DISCONNECTED = 3,
    FAILURE_ABORTED = 4,
};

enum { MESSAGE_EVENT_IDS_MAX = 4, MESSAGE_EVENT_ERROR_MAX = 512, MESSAGE_EVENT_BODY_MAX = 2048 };

/* The client behind a lease, a purge or a seek. Longer texts are cut. */
struct queue_client {
    char user[USER_NAME_MAX + 1], name[64], address[48];
};
void queue_client_set(struct queue_client *c, const char *user, const char *name, const char *address);

struct event_text {
    const char *data; /* Not zero-terminated. */
    size_t size;
};

/* `text` may be NULL. */
static inline struct event_text event_text_of(const char *text)
{
    return (struct event_text){text, text != NULL ? strlen(text) : 0};
}

/* A field that does not apply to the kind is 0. */
struct message_event {
    enum message_event_kind kind;
    int64_t first, end; /* The event concerns each message from `first` to before `end`. */
    int64_t time_ms;    /* The cluster's time. */
    uint32_t deliveries, cause;
    /* Identified: the record's timestamp. Sampled: when it was due. Waiting: the end of the wait. */
    int64_t other_ms;
    uint8_t level, last_level;
    /* Identified: the record's due time. Backlog ended: if it is not 0, the event concerns only the messages
     * that are due later and have no earlier event. */
    int64_t due_ms;
    struct event_text ids; /* Hashes from message_event_hash, of 8 big-endian bytes each. */
    struct event_text user, client, address, error;
    struct event_text parent, trace_state, message_id, correlation_id; /* `parent` is a struct span_ids. */
    struct event_text body; /* With EDITED_BODY: the start of the new one. */
};

/* These return the names of the causes, as traces and spans show them. */
const char *message_failure_name(uint32_t cause);
const char *message_departure_reason(uint32_t cause); /* NULL for a redrive. */
const char *message_end_name(uint32_t cause);
const char *message_end_rule(uint32_t cause); /* NULL unless the end is a removal. */

/* Only the hash of an id is stored, because an id can name a person. */
uint64_t message_event_hash(const struct trace_id *id);
bool message_event_has_id(const struct message_event *e, uint64_t hash);
void message_event_encode(const struct message_event *e, struct bytes *out);
enum message_event_kind message_event_kind_of(const void *data, size_t size); /* Without decoding it. */
/* The texts point into `data`. Returns false if it is malformed. Ignores fields of later versions. */
bool message_event_decode(const void *data, size_t size, struct message_event *e);

/* An encoded event with its place in a queue log, which is the same on every replica. */
struct stored_event {
    uint64_t log_id, queue_id;
    uint64_t index;   /* Of the state entry. */
    uint64_t ordinal; /* Among the events of that entry. */
    const void *data;
    size_t size;
};
void stored_event_encode(const struct stored_event *s, struct bytes *out);
/* Reads the next one. Returns false at the end, or if the bytes are malformed. */
bool stored_event_read(struct reader *r, struct stored_event *s, struct message_event *e);

#endif
