/* Connects the detection of duplicates (dedup/dedup.h) to a queue engine: it selects the window for each kind
 * of id, and passes the dropped duplicates on to the totals. */
#include "node/base/feature_level.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/queue/engine_internal.h"
#include "proto/util/minmax.h"

/* Implements `window_ms` of struct dedup_owner. A leader whose metadata is behind may not know that the
 * window has grown. */
static int64_t current_dedup_window_ms(void *data, enum id_kind kind)
{
    const struct queue_engine *e = data;
    const struct queue_engine_runtime *runtime = e->replica.runtime;
    const struct metadata *m = runtime->metadata(runtime->data);
    if (!runtime->may_route(runtime->data) || metadata_needs_refresh(m) ||
        runtime->role(runtime->data) != ROLE_PRIMARY)
        return INT64_MAX;
    if (e->replica.log->is_private && kind != ID_OF_REQUEST &&
        (e->leader == NULL || !leader_has_queues(e->leader)))
        return INT64_MAX;
    if (kind != ID_OF_MESSAGE)
        return engine_key_window_ms(e, kind);
    if (e->replica.log->is_private) {
        if (leader_dedup_window_ms(e->leader) > 0)
            return leader_dedup_window_ms(e->leader);
        return (e->replica.log->id & QUEUE_LOG_TRANSIENT) != 0 ? IMPLIED_TRANSIENT_WINDOW_MS
                                                               : IMPLIED_WINDOW_MS;
    }
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, e->replica.log->id, &partition);
    return topic != NULL ? topic->config.dedup_window_ms : INT64_MAX;
}

static bool has_level(const struct queue_engine *e, uint32_t level)
{
    const struct queue_engine_runtime *runtime = e->replica.runtime;
    return metadata_feature_level(runtime->metadata(runtime->data)) >= level;
}

static void on_duplicates_dropped(void *data, const int64_t *originals, size_t count)
{
    struct queue_engine *e = data;
    if (e->replica.runtime->duplicates != NULL)
        *e->replica.runtime->duplicates += count;
    if (e->leader != NULL && has_level(e, FEATURE_LEVEL_1_1))
        leader_note_duplicates(e->leader, originals, count);
}

struct dedup *engine_dedup(struct queue_engine *e, enum id_kind kind)
{
    if (e->dedup[kind] == NULL) {
        const struct dedup_owner owner = {e, e->dedup, current_dedup_window_ms, on_duplicates_dropped};
        e->dedup[kind] = dedup_create(e->replica.log, kind, e->replica.runtime->logger, owner);
        dedup_set_leading(e->dedup[kind], e->leads);
    }
    return e->dedup[kind];
}

int64_t engine_chosen_window_ms(const struct queue_engine *e)
{
    const struct queue_engine_runtime *runtime = e->replica.runtime;
    if (e->replica.log->is_private)
        return e->leader != NULL ? leader_dedup_window_ms(e->leader) : 0;
    const struct partition_meta *partition;
    const struct topic_meta *topic =
        metadata_topic_by_group(runtime->metadata(runtime->data), e->replica.log->id, &partition);
    return topic != NULL ? topic->config.dedup_window_ms : 0;
}

int64_t engine_key_window_ms(const struct queue_engine *e, enum id_kind kind)
{
    if (kind == ID_OF_JOB || kind == ID_OF_JOB_LOCATION)
        return max_i64(JOB_KEY_WINDOW_MS, engine_chosen_window_ms(e));
    if (e->replica.log->is_private) /* With a window of its own, the queue stores a key as ID_OF_MESSAGE. */
        return QUEUE_KEY_WINDOW_MS;
    return max_i64(TOPIC_KEY_WINDOW_MS, has_level(e, FEATURE_LEVEL_1_1) ? engine_chosen_window_ms(e) : 0);
}
