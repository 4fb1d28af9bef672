/* Decides whether a queue has drained after the faults. */
#include "tests/sim/queues/replay.h"
#include <inttypes.h>
#include <stdio.h>

/* No wait of the workload is this long. The simulator's clocks step by at least a minute. */
enum { FAR_FUTURE_MS = 30000 };

/* Returns true if the message waits for a time that was set by a clock that has since stepped back. */
static bool waits_for_clock(struct queue_model *q, int64_t offset)
{
    const struct copy *c = replay_copy(q, offset);
    int64_t time_ms = c->fate == FATE_BACKLOG      ? replay_record(q->log, offset)->facts.due_ms
                      : c->fate == MESSAGE_DELAYED ? c->time_ms
                                                   : 0;
    return time_ms > q->log->current_ms + FAR_FUTURE_MS;
}

static bool partition_is_drained(struct queue_model *q, char *why, size_t why_size)
{
    const struct log_model *log = q->log;
    const struct queue_state *s = queue_table_find(&log->table, q->definition->id);
    bool may_block = q->definition->settings.ordered_by_key || s->open.messages >= log->open_limit;
    bool is_waiting = false;
    for (int64_t offset = q->unsettled_from; offset < replay_end(log) && !(is_waiting && may_block);
         offset++) {
        if (!replay_is_unsettled(q, offset))
            continue;
        if (!waits_for_clock(q, offset)) {
            snprintf(why, why_size, "offset %" PRId64 " of queue %s in log %s is in state %d", offset,
                     q->definition->name, log->name, replay_copy(q, offset)->fate);
            return false;
        }
        is_waiting = true;
    }
    uint64_t backlog = queue_state_backlog(s, replay_end(log));
    if (!is_waiting && backlog + s->open.messages > 0) {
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
    for (uint32_t i = 0; i < d->partitions; i++) {
        const struct log_model *log = replay_find(v, d->log_ids[i]);
        struct queue_model *q = log != NULL ? replay_queue(log, d->id) : NULL;
        if (q == NULL)
            snprintf(why, why_size, "partition %u of queue %s has no state", i, d->name);
        if (q == NULL || !partition_is_drained(q, why, why_size))
            return false;
    }
    return true;
}
