/* The state of a record in one queue, as a trace reports it. */
#ifndef QUEUE_TABLE_FATE_H
#define QUEUE_TABLE_FATE_H

#include "proto/queue/message.h"

enum message_fate_kind {
    MESSAGE_FATE_UNKNOWN, /* This replica does not serve the queue. */
    MESSAGE_FATE_UNSETTLED,
    MESSAGE_FATE_SETTLED,    /* The table keeps neither the outcome nor the counts. */
    MESSAGE_FATE_FILTERED,   /* The record of a topic is not for this queue. */
    MESSAGE_FATE_SKIPPED,    /* The record of a topic precedes the queue's start. */
    MESSAGE_FATE_PASSED,     /* It is settled or skipped: a purge or a seek has hidden which. */
    MESSAGE_FATE_TOO_COSTLY, /* The queue's filter would hold the event loop. */
};

struct message_fate {
    enum message_fate_kind kind;
    /* The next four fields are 0 unless the message is unsettled. */
    enum message_state state;
    uint32_t deliveries, failures;
    int64_t due_ms;
    int64_t relocated_by;  /* As in struct range. */
    unsigned level;        /* The message's priority level. */
    int64_t record_due_ms; /* Also after the message has ended. */
};

#endif
