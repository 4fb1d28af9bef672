/* Adds figures from the leaders to topics, groups and queues. A figure that is not available soon is omitted,
 * so that a list stays usable during a failure. The callbacks may run before the functions return. */
#ifndef API_OPERATIONS_FIGURES_H
#define API_OPERATIONS_FIGURES_H

#include "node/api/gather.h"
#include "node/service/queues/inspect/inspect.h"

enum { FIGURES_TIMEOUT_MS = 1000 };

#define FIGURES_PARAMETER                                                                                    \
    BOOLEAN("figures", OPTIONAL, "Also return each item's figures, as far as they are available.")

#define TOPIC_FIGURE_FIELDS                                                                                  \
    INTEGER("records", OPTIONAL, "The number of retained offsets."),                                         \
        INTEGER("end_offsets", OPTIONAL,                                                                     \
                "The sum of the end offsets, less the skipped ones. It grows with the appends."),            \
        INTEGER("size_bytes", OPTIONAL, "The size of the leaders' replicas."),                               \
        INTEGER("remote_bytes", OPTIONAL, "The size of its records in the bucket, unless that is 0.")
/* Adds TOPIC_FIGURE_FIELDS to the page's items, and responds. */
void figures_respond_topics(struct api_call *call, struct api_page *page);

extern const struct field compaction_fields[];
#define PARTITION_FIGURE_FIELDS                                                                              \
    INTEGER("last_stable_offset", OPTIONAL,                                                                  \
            "The start of the oldest open transaction, or else end_offset."),                                \
        INTEGER("log_end_offset", OPTIONAL,                                                                  \
                "The end of the leader's log, with records that are not replicated yet."),                   \
        OBJECT("compaction", OPTIONAL, compaction_fields,                                                    \
               "The leader's progress, if the topic is compacted.")
/* Adds OFFSET_ROW_FIELDS, REMOTE_ROW_FIELDS, PARTITION_FIGURE_FIELDS and the leader's "in_sync" to the rows,
 * without waking idle partitions. Works like gather_rows. */
void figures_gather_partitions(struct api_call *call, json_t *rows, rows_cb done);

/* Adds OFFSET_ROW_FIELDS, "lag" and "lag_ms" to rows that may have a "committed_offset". Works like
 * gather_rows. */
void figures_gather_lag(struct api_call *call, json_t *rows, rows_cb done);

extern const struct field queue_removed_fields[], queue_timing_fields[];
#define QUEUE_FIGURE_FIELDS                                                                                  \
    INTEGER("leader", OPTIONAL, "The node that leads the first partition."),                                 \
        INTEGER("consumers", OPTIONAL, "The number of consumers."),                                          \
        INTEGER("ready", OPTIONAL, "Messages that wait for a consumer."),                                    \
        BOOLEAN("estimated", OPTIONAL, "True if ready and published are upper limits, as with a filter."),   \
        INTEGER("in_flight", OPTIONAL, "Messages that a consumer holds."),                                   \
        INTEGER("delayed", OPTIONAL, "Messages that are not due yet, or wait for a retry."),                 \
        INTEGER("moving", OPTIONAL, "Messages on the way to another queue."),                                \
        INTEGER("waiting_dead_letters", OPTIONAL, "The part of moving that a target could not take yet."),   \
        INTEGER("oldest_age_ms", OPTIONAL, "The age of the oldest message that is ready or in flight."),     \
        OBJECT("waiting_time", OPTIONAL, queue_timing_fields,                                                \
               "From being available to the first delivery."),                                               \
        OBJECT("handling_time", OPTIONAL, queue_timing_fields,                                               \
               "From a delivery to its settlement or failure."),                                             \
        INTEGER("published", OPTIONAL,                                                                       \
                "Messages that have come in since the queue's creation. Each is in one of ready, "           \
                "in_flight, delayed, moving, acknowledged, dead_lettered and removed."),                     \
        INTEGER("delivered", OPTIONAL, "Deliveries since then, with repeated ones."),                        \
        INTEGER("acknowledged", OPTIONAL, "Acknowledged messages since then."),                              \
        INTEGER("retried", OPTIONAL, "Retries since then."),                                                 \
        INTEGER("duplicates", OPTIONAL, "Duplicates that the queue or its topic has dropped since then."),   \
        INTEGER("dead_lettered", OPTIONAL, "Dead letters since then."),                                      \
        OBJECT("removed", OPTIONAL, queue_removed_fields, "Removed messages since then, by rule."),          \
        BOOLEAN("totals_estimated", OPTIONAL, "True if published and removed contain estimates."),           \
        INTEGER("expired", OPTIONAL, "Expired messages since then, including the dead letters."),            \
        INTEGER("dropped", OPTIONAL, "The part of removed for ttl to no_route, compaction and declined."),   \
        INTEGER("purged", OPTIONAL, "The part of removed for purge and deleted."),                           \
        INTEGER("lost", OPTIONAL, "The part of removed for retention and unreadable."),                      \
        BOOLEAN("state_full", OPTIONAL, "True while too many unsettled messages stop new deliveries."),      \
        BOOLEAN("awaits_bucket", OPTIONAL, "True while it waits for records in the bucket."),                \
        STRING("move_blocked", OPTIONAL, "Why messages cannot move to another queue, and the remedy."),      \
        STRING("transaction_stuck", OPTIONAL, "The limit at which a transaction waits, and the remedy."),    \
        STRING("hot_key", OPTIONAL, "With state_full and order by key: the key that blocks the most."),      \
        STRING("last_error", OPTIONAL, "The text of the last failed attempt under the current leader."),     \
        INTEGER("last_error_ms", OPTIONAL | CLUSTER_TIME, "The time of that failure."),                      \
        INTEGER("dead_letters", OPTIONAL, "The number of messages in its dead-letter queue.")
/* Adds members to a queue's item from the result of queue_describe. */
typedef void (*queue_figures_cb)(struct api_call *call, uint64_t queue_id, json_t *item,
                                 const struct inspect_req *described);
/* Adds QUEUE_FIGURE_FIELDS to the summaries in `items`. Then responds with `result`, which contains them, and
 * which it takes over. With `add_details`, which is NULL for a list, it also waits for an election. */
void figures_respond_queues(struct api_call *call, json_t *items, json_t *result,
                            queue_figures_cb add_details);

#endif
