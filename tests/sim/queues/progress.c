/* Decides whether a queue has drained after the faults. */
#include "node/cluster/cluster.h"
#include "tests/sim/queues/plan.h"
#include "tests/sim/queues/replay.h"
#include <inttypes.h>
#include <stdio.h>

/* No wait of the workload is this long. The simulator's clocks step by at least a minute. */
enum { FAR_FUTURE_MS = 30000 };
/* Limit on a chain of full queues that wait for each other. A longer one is a cycle, and thus a deadlock. */
enum { REDRIVE_CHAIN_MAX = SLOTS_MAX };

/* Returns true if the message waits for a time that was set by a clock that has since stepped back. */
static bool waits_for_clock(struct queue_model *q, int64_t offset)
{
    const struct copy *c = replay_copy(q, offset);
    int64_t time_ms = c->fate == FATE_BACKLOG      ? replay_record(q->log, offset)->facts.due_ms
                      : c->fate == MESSAGE_DELAYED ? c->time_ms
                                                   : 0;
    return time_ms > q->log->current_ms + FAR_FUTURE_MS;
}

static int64_t first_stuck(struct queue_model *q, unsigned depth, bool *is_waiting);

static bool is_redriven_to(struct queue_model *q, int64_t offset, uint64_t target_id)
{
    const struct copy *c = replay_copy(q, offset);
    return c->fate == MESSAGE_MOVING && c->move.target_id == target_id;
}

/* The moves from one log to another keep their order, so any of them may be the one that does not fit. */
static int64_t largest_redrive_bytes(const struct log_model *log, uint64_t target_id)
{
    int64_t largest = 0;
    for (size_t i = 0; i < log->queues.count; i++) {
        struct queue_model *q = log->queues.items[i];
        for (int64_t offset = q->unsettled_from; offset < replay_end(log); offset++)
            if (is_redriven_to(q, offset, target_id) && replay_record(log, offset)->facts.body_size > largest)
                largest = replay_record(log, offset)->facts.body_size;
    }
    return largest;
}

/* Returns true if the length limits leave no capacity for a message from the log `source`. */
static bool is_full(struct queue_model *q, const struct queue_settings *s, const struct log_model *source)
{
    int64_t messages = 0, bytes = 0;
    for (int64_t offset = q->unsettled_from; offset < replay_end(q->log); offset++) {
        const struct message_facts *facts = &replay_record(q->log, offset)->facts;
        int fate = replay_copy(q, offset)->fate;
        if (fate == MESSAGE_READY || (fate == FATE_BACKLOG && facts->due_ms == 0)) {
            messages++;
            bytes += facts->body_size;
        }
    }
    return messages > 0 && ((s->max_length != QUEUE_NO_LIMIT && messages >= s->max_length) ||
                            (s->max_bytes != QUEUE_NO_LIMIT &&
                             bytes + largest_redrive_bytes(source, q->definition->id) > s->max_bytes));
}

/* Returns true if the message is redriven to a queue that rejects it, because the messages that fill that
 * queue need not drain. The targets of the workload's dead letters have no length limit. */
static bool waits_for_target(struct queue_model *q, int64_t offset, unsigned depth)
{
    const struct copy *c = replay_copy(q, offset);
    struct queue_verifier *v = q->log->verifier;
    const struct definition *d =
        c->fate == MESSAGE_MOVING ? catalog_find(&v->catalog, c->move.target_id) : NULL;
    const struct sim_node *controller = cluster_controller_node(v->cluster);
    if (d == NULL || controller == NULL || depth == REDRIVE_CHAIN_MAX)
        return false;
    /* The catalog does not have the current limits. */
    const struct queue_meta *meta = metadata_queue_by_id(cluster_metadata(controller->node->cluster), d->id);
    for (uint32_t i = 0; meta != NULL && meta->settings.overflow != OVERFLOW_DROP_HEAD && i < d->partitions;
         i++) {
        const struct log_model *log = replay_find(v, d->log_ids[i]);
        struct queue_model *target = log != NULL ? replay_queue(log, d->id) : NULL;
        bool is_waiting;
        if (target != NULL && is_full(target, &meta->settings, q->log) &&
            first_stuck(target, depth + 1, &is_waiting) < 0)
            return true;
    }
    return false;
}

/* Returns the offset of the first unsettled message that has no reason to wait, or -1. In that case,
 * `is_waiting` reports whether any is unsettled. `depth` counts the redrives that have led to this queue. */
static int64_t first_stuck(struct queue_model *q, unsigned depth, bool *is_waiting)
{
    const struct log_model *log = q->log;
    bool is_at_open_limit =
        queue_table_find(&log->table, q->definition->id)->open.messages >= log->open_limit;
    *is_waiting = false;
    for (int64_t offset = q->unsettled_from; offset < replay_end(log); offset++) {
        if (!replay_is_unsettled(q, offset))
            continue;
        int fate = replay_copy(q, offset)->fate;
        bool may_be_blocked = *is_waiting && q->definition->settings.ordered_by_key &&
                              (fate == FATE_BACKLOG || fate == MESSAGE_READY);
        if (waits_for_clock(q, offset) || waits_for_target(q, offset, depth))
            *is_waiting = true;
        else if (!may_be_blocked && !(is_at_open_limit && fate == FATE_BACKLOG))
            return offset;
    }
    return -1;
}

static bool partition_is_drained(struct queue_model *q, char *why, size_t why_size)
{
    const struct log_model *log = q->log;
    const struct queue_state *s = queue_table_find(&log->table, q->definition->id);
    bool is_waiting;
    int64_t offset = first_stuck(q, 0, &is_waiting);
    if (offset >= 0) {
        snprintf(why, why_size, "offset %" PRId64 " of queue %s in log %s is in state %d", offset,
                 q->definition->name, log->name, replay_copy(q, offset)->fate);
        return false;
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
