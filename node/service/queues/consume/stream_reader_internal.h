/* The state of a stream reader. Private to the router. */
#ifndef SERVICE_QUEUES_CONSUME_STREAM_READER_INTERNAL_H
#define SERVICE_QUEUES_CONSUME_STREAM_READER_INTERNAL_H

#include "node/env/pace.h"
#include "node/security/fair_pool.h"
#include "node/service/data/partition_query.h"
#include "node/service/queues/consume/stream_pages.h"
#include "node/service/queues/consume/stream_reader.h"
#include "node/session/authorize.h"

struct stream_reader {
    struct message_source source;
    struct queue_router *router;
    struct list node, in_source;
    uint64_t source_id; /* The id of its stream, or of the first Raft group of its topic. */
    uint64_t id;        /* From the same sequence as those of holders. */
    const struct session *session;
    struct session topic_session;         /* Reads the topic, on which the client needs no right. */
    struct stream_reader_options options; /* It owns `name` and `topic`. */
    uint8_t topic_id[TOPIC_ID_SIZE];
    struct access_decision access;
    const char *denial;   /* From source_admit. */
    size_t unsettled_max; /* The prefetch, or less while the user lacks the memory. */

    enum { READER_LOCATING, READER_LOCATED, READER_OPEN, READER_ENDED } state;
    int status;          /* If not 0, the next run ends the reader. */
    uint64_t give_up_ms; /* 0 unless the last read has failed with an error that does not pass by itself. */
    bool is_running, is_closed;
    uint32_t unsettled; /* Counted only without `has_credit`. */
    int64_t offset;     /* The first one that it has not passed. */
    bool is_at_end;
    int64_t drain_end; /* -1 until it is located. */

    struct partition_query location;
    struct page_wait wait;
    uint64_t asked_ms;
    struct stream_page *page; /* May be NULL. */
    size_t page_index;
    struct fair_hold page_memory; /* Open while it keeps the page between runs. */
    bool keeps_page;
    size_t awaited_bytes; /* The size of the next message if session_may_output has held it back, or 0. */

    struct env_task run;
    struct env_timer delay;
    struct pace pace;
};

#endif
