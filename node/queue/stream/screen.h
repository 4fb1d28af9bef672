/* Checks the records of one batch against their conditions and the topic's discard policy, as if each were
 * appended alone.
 *
 * A batch is stored entirely or not at all, so the router sends the accepted records again. They may be
 * rejected then. A record is therefore rejected only for a reason that holds without them. Otherwise it is
 * deferred to a later batch, together with all records behind it. */
#ifndef QUEUE_STREAM_SCREEN_H
#define QUEUE_STREAM_SCREEN_H

#include "node/cluster/metadata/topic_config.h"
#include "proto/queue/stream_record.h"

/* The conditions of an append and their result. It starts out zeroed. */
struct append_screen {
    struct bytes conditions; /* As in QueueAppend. */
    bool is_done;
    struct bytes verdicts; /* An AppendVerdict for each record, or empty if all are accepted. */
    struct bytes ends; /* With verdicts, an int64_t for each record: the end that it should have expected. */
    char last_id[160]; /* The start of the id that a record should have expected. */
};
void append_screen_close(struct append_screen *s);
/* Returns true if only an index can decide about the append. `s` may be NULL. */
bool append_screen_needs_index(const struct append_screen *s, const struct topic_config *config);

struct subject_facts {
    uint64_t count;
    int64_t end;         /* The offset after its last message, or 0. */
    uint32_t first_size; /* The size of its first message. */
};

/* The partition before the batch, including what is not committed. */
struct screen_view {
    int64_t end;
    const struct offset_set *skips;
    /* Without an index, the remaining fields are zero. */
    const struct topic_config *config;
    const char *topic;
    uint64_t messages, bytes;
    const struct bytes *last_id;
    /* Returns false if the facts are not in memory yet. */
    bool (*lookup)(void *data, const char *subject, bool needs_size, struct subject_facts *facts);
    /* Returns true if a message with this subject is removed immediately, and so needs no capacity. */
    bool (*lacks_interest)(void *data, const char *subject);
    void *data;
    bool is_behind_transaction; /* Only `end`, `config` and `topic` are current. */
    bool ignores_batch;         /* A sabotage. */
};

/* Returns the last sequence of a log that ends at `end_offset`. Clients read that message, or expect it in a
 * publish, so a skip at the end does not count. */
int64_t stream_last_sequence(const struct offset_set *skips, int64_t end_offset);

struct screen;

/* Returns NULL if the records need more than `max_bytes` after decompression. The valid batch and `result`
 * must outlive the screen. */
struct screen *screen_create(const void *batch, size_t size, size_t max_bytes, struct append_screen *result);
void screen_destroy(struct screen *s);
/* Decides about the next record, and sets `is_done` after the last. Returns false if `lookup` did. */
bool screen_step(struct screen *s, const struct screen_view *view);

#endif
