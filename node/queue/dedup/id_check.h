/* The reasons for which a log compares the id of a message (message_dedup_id) with earlier ones. A router
 * puts only messages with the same reason into one batch, so that the ids of the others never count. */
#ifndef QUEUE_DEDUP_ID_CHECK_H
#define QUEUE_DEDUP_ID_CHECK_H

enum id_check {
    ID_CHECK_BY_SETTING, /* The window of the queue or topic applies, if it has one. */
    ID_CHECK_DEMANDED,   /* There is no window, but the message has a duplicate id: see IMPLIED_WINDOW_MS. */
    ID_CHECK_KEY,        /* There is no window, but the id is an idempotency key. */
};

/* The time for which a queue's own log, and a topic, remember an idempotency key. */
enum { QUEUE_KEY_WINDOW_MS = 5 * 60 * 1000, TOPIC_KEY_WINDOW_MS = 10 * 60 * 1000 };

/* The value of QueueAppend.dedup_window_ms for ID_CHECK_KEY, whose window the leader selects. */
enum { APPEND_WINDOW_OF_KEYS = -1 };

#endif
