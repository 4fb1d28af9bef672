/* What a router knows about the next message of one log of a queue. A consumer of several logs claims from
 * those with the highest rank, in turn (decision 32). A rank is a priority level plus one, or 0 for no
 * message. */
#ifndef SERVICE_QUEUES_CONSUME_LOG_HEAD_H
#define SERVICE_QUEUES_CONSUME_LOG_HEAD_H

#include "proto/util/units.h"
#include <stdbool.h>
#include <stdint.h>

/* An urgent message that arrives behind a backlog can be overtaken from other logs for this long. */
enum { LOG_HEAD_TRUSTED_MS = 100 };

/* A zeroed struct is an unknown head. */
struct log_head {
    unsigned rank;
    uint64_t trusted_until_ns;
};

static inline struct log_head log_head_reported(unsigned rank, uint64_t now_ns)
{
    return (struct log_head){rank, now_ns + LOG_HEAD_TRUSTED_MS * NS_PER_MS};
}

/* Returns the rank that a consumer assumes which has asked for a message since `since_ns`. That is the
 * queue's highest one if the report is too old. The time must stay fixed until the consumer gets a message,
 * or a slow round of the logs would never end. */
static inline unsigned log_head_rank(const struct log_head *head, unsigned levels, uint64_t since_ns)
{
    return since_ns < head->trusted_until_ns ? head->rank : levels;
}

/* Returns true if a claim with `min_rank` has left the log's next message for that reason. */
static inline bool log_head_is_outranked(const struct log_head *head, unsigned min_rank)
{
    return head->rank > 0 && head->rank < min_rank;
}

/* The two highest ranks among some logs. A claim goes to a log with `best`, and stops below `second`. */
struct top_ranks {
    unsigned best, second;
};

static inline void top_ranks_add(struct top_ranks *top, unsigned rank)
{
    if (rank > top->best)
        *top = (struct top_ranks){rank, top->best};
    else if (rank > top->second)
        top->second = rank;
}

#endif
