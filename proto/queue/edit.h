/* The edit of a dead letter. The edited message keeps everything that the edit has replaced, in headers that
 * follow one another (docs/reference/messages.md):
 *
 *      flotilla-edit: user=ann&time=1772359200000&queue=emails.dead&to=emails
 *      flotilla-was-body: the previous body
 *      flotilla-was-header-NAME: the previous value, or null if the header is new
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_QUEUE_EDIT_H
#define PROTO_QUEUE_EDIT_H

#include "proto/error.h"
#include "proto/queue/message.h"

#define HEADER_EDIT       "flotilla-edit" /* A struct edit_entry. It is repeated, oldest first. */
#define HEADER_WAS_PREFIX "flotilla-was-"
#define HEADER_WAS_BODY   "flotilla-was-body"
#define HEADER_WAS_KEY    "flotilla-was-key"
#define HEADER_WAS_HEADER "flotilla-was-header-" /* The header's name follows. */

enum {
    EDITS_MAX = 16, /* Limit on the edits of one message. */
    /* Limit on an edited message with its history. It must fit into one state entry of its queue. */
    EDITED_BYTES_MAX = 512 * 1024,
};

struct edit_entry {
    char user[QUEUE_NAME_MAX + 1]; /* Empty if the client has not logged in. */
    int64_t time_ms;
    char queue[QUEUE_NAME_MAX + 1];  /* The queue that held the dead letter. */
    char target[QUEUE_NAME_MAX + 1]; /* The queue to which it was redriven. */
};

/* Parses a header, which an import can have written. Returns false unless it is a valid HEADER_EDIT. */
bool edit_entry_decode(const struct record_header *header, struct edit_entry *entry);
/* Returns true if the header holds a value that an edit has replaced. */
bool edit_is_replaced_value(const struct record_header *header);
/* Returns the record with the key and the body that it had before its first edit. */
struct record edit_original(const struct record *record);

/* The result of edit_apply, which points into its arguments. Start with a zeroed struct. */
struct edited {
    struct record record;
    bool has_new_body, has_new_key;
    size_t changed_headers;

    struct bytes headers, history, names, entry, types, changes, numbers; /* Private. */
};

/* Changes `original`, once for each struct. A key or value of `changes` that is NULL stays. Each of its
 * headers, whose names must differ, replaces all headers of that name, or with a null value removes them.
 * Its value is text, which must fit the AMQP type of the header that it replaces.
 * Returns 0, or ERR_INVALID_ARGUMENT or ERR_TOO_LARGE with a message that quotes no value. */
int edit_apply(struct edited *e, const struct record *original, const struct record *changes,
               const struct edit_entry *entry, struct error *error);
void edited_close(struct edited *e);

/* Appends the record as a run of one, in which its queue stores it while it moves. */
void edited_encode(const struct record *record, struct bytes *out);
/* Reverses that. The record is valid as after run_reader_next. Returns false if the bytes are malformed. */
bool edited_decode(struct run_reader *reader, const void *bytes, size_t size, struct record *record);

#endif
