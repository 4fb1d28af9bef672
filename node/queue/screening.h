/* Screening decides about each record of a router's append before the batch is proposed (QueueAppend in
 * queue_peer.proto). This module has the part that all logs share, and the rules of a topic. Those of a queue
 * with a private log are in leader/limits.h. */
#ifndef QUEUE_SCREENING_H
#define QUEUE_SCREENING_H

#include "node/queue/records/recent_ids.h"
#include "node/queue/stream/screen.h"

struct screening {
    struct bytes verdicts;  /* An AppendVerdict for each record, or empty if all are accepted. */
    struct bytes originals; /* An int64_t (original.h) for each record, or empty if none is a duplicate. */
};
void screening_clear(struct screening *s);
void screening_close(struct screening *s);
/* Fills the empty screening if the uncompressed batch has duplicates. Returns like recent_ids_check. */
int screening_find_duplicates(struct screening *s, struct recent_ids *ids, const struct batch_header *header,
                              const struct slice *batch);

/* An append to a topic. See QueueAppend for the first two fields. */
struct topic_append {
    int64_t dedup_window_ms;
    struct append_screen screen; /* The index may have done it already. */
    struct slice batch;          /* As the router sent it. The partition may store a compressed copy. */
    int64_t offset;              /* The offset that the batch would get. */
    bool is_rejected;            /* The verdicts are those of `screen`. */
};

/* The state of a topic's leader during one term. It starts out zeroed. */
struct topic_screen {
    struct recent_ids *ids; /* NULL until the first append with ids. */
};
/* Returns 0, ERR_QUEUE_FULL with verdicts, or ERR_QUEUE_LOADING. */
int topic_screen_admit(struct topic_screen *t, struct queue_log *log, struct topic_append *append,
                       const struct batch_header *header, struct screening *s);
/* Reports that the admitted append was proposed, with this header. */
void topic_screen_proposed(struct topic_screen *t, const struct topic_append *append,
                           const struct batch_header *header);
void topic_screen_reset(struct topic_screen *t);

#endif
