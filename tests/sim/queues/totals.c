/* Compares a queue's totals with the history of its clients. The model knows which publisher has sent each
 * record (messages.h), and counts a settlement only for a cause that a client or a setting has given
 * (fates.c). */
#include "tests/sim/queues/replay.h"
#include <inttypes.h>

static void expect(const struct queue_model *q, const char *name, uint64_t counted, uint64_t expected)
{
    if (counted != expected)
        VERIFIER_FAIL(q->log->verifier,
                      "queue %s, log %s, index %" PRIu64 ": the total '%s' is %" PRIu64
                      " instead of %" PRIu64,
                      q->definition->name, q->log->name, q->log->index, name, counted, expected);
}

/* These rules remove records unread. The model cannot tell whether a size limit has deleted them first. */
static bool is_comparable(const struct queue_model *q, const struct queue_state *s, enum queue_rule rule)
{
    bool is_bulk = rule == QUEUE_RULE_PURGE || rule == QUEUE_RULE_SEEK || rule == QUEUE_RULE_RETENTION;
    return !is_bulk || (s->totals[TOTAL_ESTIMATED] == 0 && !q->log->has_size_limit);
}

uint64_t totals_kept(const struct queue_model *q)
{
    const struct definition *d = q->definition;
    const uint64_t counted = queue_table_find(&q->log->table, d->id)->totals[TOTAL_DEAD_LETTERED];
    const bool may_decline = d->settings.ordered_by_key || d->storage == QUEUE_ATTACHED;
    return may_decline && counted > q->settled[TOTAL_DEAD_LETTERED]
               ? counted - q->settled[TOTAL_DEAD_LETTERED]
               : 0;
}

void totals_check_state(struct queue_model *q)
{
    const struct queue_state *s = queue_table_find(&q->log->table, q->definition->id);
    expect(q, "acknowledged", s->totals[TOTAL_ACKNOWLEDGED], q->settled[TOTAL_ACKNOWLEDGED]);
    expect(q, "dead_lettered", s->totals[TOTAL_DEAD_LETTERED],
           q->settled[TOTAL_DEAD_LETTERED] + totals_kept(q));
    uint64_t sum = s->open.messages + s->totals[TOTAL_ACKNOWLEDGED] + s->totals[TOTAL_DEAD_LETTERED];
    for (enum queue_rule rule = 0; rule < QUEUE_RULES; rule++) {
        sum += s->totals[TOTAL_REMOVED + rule];
        if (rule != QUEUE_RULE_DECLINED && is_comparable(q, s, rule)) /* messages.c checks that rule. */
            expect(q, queue_rules[rule].name, s->totals[TOTAL_REMOVED + rule],
                   q->settled[TOTAL_REMOVED + rule]);
    }
    expect(q, "arrivals", queue_state_arrivals(s), sum);
}

void totals_check_published(struct queue_model *q, const Flotilla__QueueStats *stats)
{
    /* After a seek, a message can come in twice. */
    if (stats->is_estimate || stats->has_estimated_totals || q->definition->seek_limit > 0 ||
        stats->end_offset > replay_stable_end(q->log))
        return;
    uint64_t published = stats->removed[QUEUE_RULE_DECLINED] + totals_kept(q) + q->reopened;
    for (int64_t offset = q->start_offset; offset < stats->end_offset; offset = replay_next(q->log, offset))
        published += replay_belongs(q, offset) && !replay_record(q->log, offset)->is_relocated;
    expect(q, "published", stats->published, published);
    verifier_count(q->log->verifier, "queue_totals_compared", 1);
}
