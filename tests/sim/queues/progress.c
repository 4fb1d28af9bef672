/* Decides whether a queue has drained after the faults. */
#include "node/cluster/cluster.h"
#include "tests/sim/queues/plan.h"
#include "tests/sim/queues/replay.h"
#include <inttypes.h>
#include <stdio.h>

/* Returns the offset of the first unsettled message, or -1. */
static int64_t first_unsettled(struct queue_model *q)
{
    for (int64_t offset = q->unsettled_from; offset < replay_end(q->log);
         offset = replay_next(q->log, offset))
        if (replay_is_unsettled(q, offset))
            return offset;
    return -1;
}

static bool partition_is_drained(struct queue_model *q, char *why, size_t why_size)
{
    const struct log_model *log = q->log;
    const struct queue_state *s = queue_table_find(&log->table, q->definition->id);
    int64_t offset = first_unsettled(q);
    if (offset >= 0) {
        snprintf(why, why_size, "offset %" PRId64 " of queue %s in log %s is in state %d", offset,
                 q->definition->name, log->name, replay_copy(q, offset)->fate);
        return false;
    }
    uint64_t backlog = queue_state_backlog(s, replay_end(log));
    if (backlog + s->open.messages > 0) {
        snprintf(why, why_size, "queue %s in log %s is empty, but counts %" PRIu64 " messages",
                 q->definition->name, log->name, backlog + s->open.messages);
        return false;
    }
    replay_check_cursors(q);
    return true;
}

bool progress_queue_is_drained(struct queue_verifier *v, const struct definition *d, char *why,
                               size_t why_size)
{
    for (uint32_t i = 0; i < d->partitions + (d->inbox_log_id != 0); i++) {
        const struct log_model *log = replay_find(v, i < d->partitions ? d->log_ids[i] : d->inbox_log_id);
        struct queue_model *q = log != NULL ? replay_queue(log, d->id) : NULL;
        if (q == NULL)
            snprintf(why, why_size, "partition %u of queue %s has no state", i, d->name);
        if (q == NULL || !partition_is_drained(q, why, why_size))
            return false;
    }
    return true;
}
