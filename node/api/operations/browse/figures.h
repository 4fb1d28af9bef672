/* Adds figures from the leaders to topics, groups and queues. A figure that is not available soon is omitted,
 * so that a list stays usable during a failure. The callbacks may run before the functions return. */
#ifndef API_OPERATIONS_BROWSE_FIGURES_H
#define API_OPERATIONS_BROWSE_FIGURES_H

#include "node/api/gather.h"
#include "node/service/queues/inspect.h"

enum { FIGURES_TIMEOUT_MS = 1000 };

#define FIGURES_PARAMETER                                                                                    \
    BOOLEAN("figures", OPTIONAL, "Also return each item's figures, as far as they are available.")

#define TOPIC_FIGURE_FIELDS                                                                                  \
    INTEGER("records", OPTIONAL, "The number of retained offsets."),                                         \
        INTEGER("end_offsets", OPTIONAL,                                                                     \
                "The sum of the end offsets, whose growth is the rate of appends."),                         \
        INTEGER("size_bytes", OPTIONAL, "The size of the leaders' replicas."),                               \
        INTEGER("leaderless", OPTIONAL, "Partitions without a leader."),                                     \
        INTEGER("under_replicated", OPTIONAL,                                                                \
                "Partitions with a leader, and a replica that is not in sync."),                             \
        INTEGER("moving", OPTIONAL, "Partitions whose replicas are moving.")
/* Adds TOPIC_FIGURE_FIELDS to the page's items, which must be from this loop iteration, and responds. */
void figures_respond_topics(struct api_call *call, struct api_page *page);

/* Adds OFFSET_ROW_FIELDS, "lag" and "lag_ms" to rows that may have a "committed_offset". Works like
 * gather_rows. */
void figures_gather_lag(struct api_call *call, json_t *rows, rows_cb done);

#define QUEUE_FIGURE_FIELDS(flags)                                                                           \
    INTEGER("leader", flags, "The node that leads the first partition."),                                    \
        INTEGER("consumers", flags, "The number of consumers."),                                             \
        INTEGER("ready", flags,                                                                              \
                "Messages that wait for a consumer. With a filter, this is an upper limit."),                \
        INTEGER("in_flight", flags, "Messages that a consumer holds."),                                      \
        INTEGER("delayed", flags, "Messages that are not due yet, or wait for a retry."),                    \
        INTEGER("moving", flags, "Messages on the way to another queue."),                                   \
        INTEGER("oldest_age_ms", flags, "The age of the oldest message that is ready or in flight."),        \
        INTEGER("published", flags, "Messages since the queue's creation. With a filter, an upper limit."),  \
        INTEGER("acknowledged", flags, "Acknowledged messages since the queue's creation."),                 \
        INTEGER("retried", flags, "Retries since the queue's creation."),                                    \
        INTEGER("dead_lettered", flags, "Dead letters since the queue's creation."),                         \
        INTEGER("dead_letters", OPTIONAL, "The number of messages in its dead-letter queue.")
/* Sets QUEUE_FIGURE_FIELDS, except "dead_letters", from the result of queue_describe. */
void figures_set_queue(json_t *item, const struct inspect_req *described);
/* Adds those of QUEUE_FIGURE_FIELDS that the summaries in `items` lack. Then responds with `result`, which
 * contains them, and which it takes over. */
void figures_respond_queues(struct api_call *call, json_t *items, json_t *result);

#endif
