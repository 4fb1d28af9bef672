/* Screening decides about each record of a router's append before the batch is proposed (QueueAppend in
 * queue_peer.proto). This module has the result, and the conditions of a topic. The other rules are in
 * dedup/dedup.h and leader/limits.h. */
#ifndef QUEUE_STREAM_SCREENING_H
#define QUEUE_STREAM_SCREENING_H

#include "node/base/buf.h"
#include "node/queue/stream/screen.h"

struct screening {
    struct bytes verdicts;  /* An AppendVerdict for each record, or empty if all are accepted. */
    struct bytes originals; /* An int64_t (original.h) for each record, or empty if none is a duplicate. */
    struct bytes nonces; /* A uint64_t for each record: its original's message_id_nonce. It may be empty. */
};
void screening_clear(struct screening *s);
void screening_close(struct screening *s);
/* Defers the records from the first one that repeats an id of its own batch. Such a record is a duplicate
 * only if its original is stored, which a rejection may prevent. */
void screening_defer_repeated_ids(struct screening *s);

/* An append to a topic. */
struct topic_append {
    struct append_screen screen; /* The index may have done it already. */
    struct slice batch;          /* As the router sent it. The partition may store a compressed copy. */
    int64_t offset;              /* The offset that the batch would get. */
    const struct offset_set *skips;
    bool is_rejected; /* The verdicts are those of `screen`. */
};
/* Returns 0, ERR_QUEUE_FULL with verdicts, or ERR_QUEUE_LOADING. */
int screening_check_conditions(struct screening *s, struct topic_append *append);

#endif
