/* A log as the user of a trace sees it. The right to read a topic shows all its records. The right to read a
 * queue shows their state in that queue and, by itself, only the records that the queue receives. */
#ifndef MONITOR_TRACE_TRACED_LOG_H
#define MONITOR_TRACE_TRACED_LOG_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/monitor/trace/findings.h"
#include "node/queue/table/fate.h"
#include "node/service/service.h"

/* It points into the metadata, so it is valid until control returns to the event loop. */
struct traced_log {
    const struct session *session;
    uint64_t id; /* As in queue_log_id. */
    uint32_t partition;
    int64_t first_offset;            /* Not 0 for an inbox. */
    bool accepts_producers;          /* False for the log of a queue. */
    const struct topic_meta *topic;  /* NULL unless the user may read it. */
    const struct queue_meta *closed; /* One that only its Policy keeps the user from reading, or NULL. */
    size_t queue_count;
    const struct queue_meta *queues[TOPIC_QUEUES_MAX]; /* Those that the user may read. */
};

/* Returns false if the log does not exist, or the user may see nothing of it. */
bool traced_log_find(struct traced_log *log, const struct session *session, uint64_t log_id);
/* Returns NULL unless the queue is in the log, and the user may read it. */
const struct queue_meta *traced_log_queue(const struct traced_log *log, uint64_t queue_id);
/* Adds the message's state in one queue. */
void traced_log_add_queue(Flotilla__Trace__Message *m, const struct queue_meta *q,
                          const struct message_fate *fate, struct findings *f);
/* Adds a record of a log that this node leads, if the user may see it. */
void traced_log_add_record(const struct traced_log *log, const struct batch_header *batch, bool is_aborted,
                           const struct record *record, struct findings *f);
/* Adds the problem that the log was not searched completely. */
void traced_log_add_problem(const struct traced_log *log, const char *reason, struct findings *f);

#endif
