#include "node/queue/leader/undecodable.h"
#include "node/base/feature_level.h"
#include "node/queue/leader/filter.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/search.h"
#include "node/queue/leader/totals.h"

static const struct metadata *metadata_of(const struct served_queue *q)
{
    return q->leader->replica->runtime->metadata(q->leader->replica->runtime->data);
}

/* Version 1.0 knows only the other reasons. The error text names the cause in either case. */
static enum death_reason reason_of(const struct served_queue *q)
{
    return metadata_feature_level(metadata_of(q)) >= FEATURE_LEVEL_1_1 ? DEATH_UNDECODABLE : DEATH_REJECTED;
}

bool undecodable_is_kept(const struct served_queue *q)
{
    return !queue_drops_dead(&q->settings, reason_of(q));
}

void undecodable_report(struct served_queue *q, int64_t offset, const struct content_problem *problem)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    char text[CONTENT_TEXT_SIZE];
    content_describe(problem, text);
    if (runtime->undecodable != NULL)
        runtime->undecodable(runtime->data, q->leader->log, q->id, offset, text);
}

void undecodable_bury(struct served_queue *q, const struct range *range,
                      const struct content_problem *problem)
{
    char text[CONTENT_TEXT_SIZE];
    content_describe(problem, text);
    undecodable_report(q, range->first, problem);
    leases_dead_letter(q, range, reason_of(q), text);
}

void undecodable_follow_metadata(struct served_queue *q)
{
    const uint64_t version = metadata_version(metadata_of(q));
    if (q->filtered_version == version)
        return;
    q->filtered_version = version;
    const bool is_outdated = filter_take_change(q->filter);
    if (is_outdated) {
        limits_recount(q);
        if (q->state->span_count > 0) /* The timer may not find the records that the cursor has deferred. */
            totals_note_estimate(q);
    }
    if (searches_take_changes(q) || is_outdated)
        searches_restart(q);
}
