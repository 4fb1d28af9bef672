/* What the index of a topic derives from a record, and the conditions of a publish.
 * All functions are pure. */
#ifndef PROTO_QUEUE_STREAM_RECORD_H
#define PROTO_QUEUE_STREAM_RECORD_H

#include "proto/batch.h"
#include "proto/subject.h"

#define HEADER_ROLLUP "Nats-Rollup" /* "sub" or "all", in any case. */
/* The header block of NATS, if it cannot be rebuilt from the other headers. */
#define HEADER_NATS_BLOCK "flotilla-nats-headers"

enum stream_rollup { ROLLUP_NONE, ROLLUP_SUBJECT, ROLLUP_ALL };

struct stream_record {
    /* HEADER_ROUTING_KEY if that is a valid subject, and otherwise the topic's name. */
    char subject[SUBJECT_MAX + 1];
    size_t subject_size;
    bool names_subject;    /* False if it is the topic's name for lack of another. */
    uint32_t content_size; /* Of the subject, the header block and the payload. */
    bool has_headers;
    enum stream_rollup rollup;
};
void stream_record_of(const struct record *record, const char *topic, struct stream_record *out);
/* Returns the bytes that NATS counts for the message, in its file store or its memory store. */
uint32_t stream_record_size(const struct stream_record *record, bool counts_as_memory);

/* A committed message of a stream that republishes. */
struct stored_message {
    const char *topic;
    const struct record *record;
    int64_t previous_offset; /* Of the subject's last message when this one was stored, or -1. */
};
/* Returns true if it has sent the message. */
typedef bool republish_fn(void *data, const struct stored_message *message);

/* The conditions under which a message is stored. An end is the offset after the last message, or 0, and so
 * equals the last sequence of JetStream. */
struct stream_conditions {
    bool has_end, has_subject_end;
    int64_t end, subject_end;
    const void *last_id; /* NULL, or the message_dedup_id of the partition's last record. */
    size_t last_id_size;
};
static inline bool stream_conditions_are_empty(const struct stream_conditions *c)
{
    return !c->has_end && !c->has_subject_end && c->last_id == NULL;
}
/* Appends the conditions of one record. Empty ones are a zero byte. */
void stream_conditions_put(struct bytes *out, const struct stream_conditions *c);
/* Reads the conditions of the next record, which are empty at the end of the bytes. */
struct stream_conditions stream_conditions_next(struct reader *r);

/* The reason for which a topic has rejected one message. The values are those of AppendVerdict. */
enum stream_rejection {
    REJECTED_NOT = 0,
    REJECTED_END = 4,           /* The partition does not end at the expected offset. */
    REJECTED_SUBJECT_END = 5,   /* The subject's last message is not the expected one. */
    REJECTED_LAST_ID = 6,       /* The partition's last message does not have the expected id. */
    REJECTED_MESSAGES = 7,      /* retention.discard is not "old", and retention.messages is reached. */
    REJECTED_BYTES = 8,         /* The same for retention.bytes. */
    REJECTED_SUBJECT_LIMIT = 9, /* The same for retention.subject.messages. */
};

#endif
