/* Keeps a queue's totals (docs/internals/queues.md#totals), and reports the messages that its rules remove.
 *
 * The two sides are counted apart. What came in is the log's offsets, less those that are no messages of the
 * queue. What went out is the sum of the settlements, each of which names its total. */
#ifndef QUEUE_LEADER_TOTALS_H
#define QUEUE_LEADER_TOTALS_H

#include "node/queue/leader/served_queue.h"

struct message_count {
    uint64_t messages;
    bool is_estimate;
};

/* Settles messages that are taken up. */
void totals_remove(struct served_queue *q, int64_t first, int64_t end, enum queue_rule rule);
/* Counts messages that have disappeared from the backlog. */
void totals_count_removed(struct served_queue *q, enum queue_rule rule, uint64_t count);
/* Counts messages that were routed to the queue, and never entered its log. `kept` of them have become dead
 * letters. */
void totals_count_declined(struct served_queue *q, uint32_t count, uint32_t kept, bool is_estimate);
/* Counts offsets that are no messages of the queue. A negative count takes that back. */
void totals_ignore(struct served_queue *q, int64_t count);
/* Records for good that records have left the backlog without a way to tell which were messages. */
void totals_note_estimate(struct served_queue *q);

enum queue_rule totals_rule_of_death(enum death_reason reason);
/* Returns the rule by which the log has deleted this record, or `otherwise` if it knows of none. */
enum queue_rule totals_rule_of_record(const struct queue_log *log, int64_t offset, enum queue_rule otherwise);
/* Returns the rule for a message whose read has failed with this result. */
enum queue_rule totals_rule_of_read(const struct served_queue *q, int64_t offset, enum read_result result);

/* Returns true if each offset of the backlog is a message of the queue. */
bool totals_has_only_messages(const struct served_queue *q);
/* Returns the messages that are not taken up, including delayed ones. It uses the leader's count of the
 * records (limits.h) if `is_counted`, and otherwise only the offsets. */
struct message_count totals_backlog(const struct served_queue *q, bool is_counted);
/* Returns the part of them that is below an offset. */
struct message_count totals_backlog_below(const struct served_queue *q, int64_t offset);

/* Records that the present holes of the backlog were never messages of the queue, which has just started or
 * jumped. */
void totals_begin_backlog(struct served_queue *q);
/* Returns true if compaction may have removed messages from the backlog. */
bool totals_is_behind_compaction(const struct served_queue *q);
/* Returns the number of messages that compaction has removed from a hole in the backlog, and notes if that is
 * an estimate. */
uint64_t totals_compacted_in(struct served_queue *q, int64_t first, int64_t end);
/* Likewise for the offsets that were given up after corruption. */
uint64_t totals_lost_in(struct served_queue *q, int64_t first, int64_t end);

/* Reports the committed removals to the runtime, at a limited rate. */
void totals_report(struct served_queue *q);
/* Reports the remaining removals if the queue is deleted. Otherwise the next leader does. */
void totals_report_rest(struct served_queue *q);

#endif
