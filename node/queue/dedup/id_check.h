/* The reasons for which a log compares the id of a message (message_dedup_id) with earlier ones. A router
 * puts only messages with the same reason into one batch, so that the ids of the others never count. */
#ifndef QUEUE_DEDUP_ID_CHECK_H
#define QUEUE_DEDUP_ID_CHECK_H

#include "node/queue/dedup/idempotency_key.h"

enum id_check {
    ID_CHECK_BY_SETTING, /* The window of the queue or topic applies, if it has one. */
    ID_CHECK_DEMANDED,   /* There is no window, but the message has a duplicate id: see IMPLIED_WINDOW_MS. */
    ID_CHECK_KEY,        /* There is no window, but the id is an idempotency key. */
    ID_CHECK_JOB,        /* The id is the idempotency key of a job, whatever the window. */
};

/* The values of QueueAppend.dedup_window_ms for the last two, whose window the leader selects. */
enum { APPEND_WINDOW_OF_KEYS = -1, APPEND_WINDOW_OF_JOBS = -2 };

/* The errors for VERDICT_ID_REUSED and VERDICT_ID_ELSEWHERE. */
#define ID_REUSED_TEXT(setting)                                                                              \
    "the message was not stored, because its id was sent before with another key or body; use a new id, or " \
    "set " setting " to drop by the id alone"
#define ID_ELSEWHERE_TEXT                                                                                    \
    "this message was also sent to another partition; send it again, and let the node select the partition"

#endif
