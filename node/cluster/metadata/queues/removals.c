#include "node/cluster/metadata/queues/removals.h"
#include "node/base/logger.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/holdings.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/queues/streams.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>

static const Flotilla__Removal unexplained = FLOTILLA__REMOVAL__INIT;

/* An object that is not listed has no fence, and an unknown count. */
static const Flotilla__RemovedObject *find_object(const Flotilla__Removal *removal, uint64_t queue_id)
{
    static const Flotilla__RemovedObject unlisted = FLOTILLA__REMOVED_OBJECT__INIT;
    for (size_t i = 0; i < removal->n_objects; i++)
        if (removal->objects[i]->queue_id == queue_id)
            return removal->objects[i];
    return &unlisted;
}

/* ---- fences ---- */

uint64_t metadata_lifted_fence(const struct metadata *m, const uint8_t *topic_id, uint64_t queue_id)
{
    if (queue_id != 0) {
        const struct queue_entry *q = tables_queue_by_id(m->queues, queue_id);
        return q != NULL ? q->record->lifted_fence : 0;
    }
    const struct topic_entry *topic = tables_topic_by_id(m, topic_id, TOPIC_ID_SIZE);
    return topic != NULL ? topic->meta.lifted_fence : 0;
}

/* The record changes in place, because a new definition would make the leaders count their backlogs again. */
static void lift_queue_fence(struct metadata *m, struct queue_entry *q, uint64_t fence)
{
    /* Measuring a record is slow, and the lowest 7 bits of a varint that is not 0 do not affect its size. */
    bool may_grow = (fence ^ q->record->lifted_fence) > INT8_MAX || q->record->lifted_fence == 0;
    if (may_grow)
        holdings_remove(m->queues, &q->record->base);
    q->record->lifted_fence = max_u64(q->record->lifted_fence, fence);
    if (may_grow)
        holdings_add(m->queues, &q->record->base);
}

/* Each node matches policies at its own pace, so the result must not depend on which queues they select. */
void removals_prepare_policy_change(struct metadata *m, const char *vhost)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    bool sets_expiry = false;
    for (size_t i = 0; v != NULL && i < v->policies.count; i++)
        sets_expiry |= policy_value(v->policies.items[i], "expires") != NULL;
    for (size_t i = 0; sets_expiry && i < v->queues.count; i++) {
        struct queue_entry *q = v->queues.items[i];
        lift_queue_fence(m, q, q->record->lifted_fence + 1);
    }
}

int removals_lift_fences(struct metadata *m, const Flotilla__Removal *removal)
{
    struct topic_entry *topic = tables_topic_by_id(m, removal->topic_id.data, removal->topic_id.len);
    if (topic != NULL)
        topic->meta.lifted_fence = max_u64(topic->meta.lifted_fence, find_object(removal, 0)->fence);
    for (size_t i = 0; i < removal->n_objects; i++) {
        struct queue_entry *q = tables_queue_by_id(m->queues, removal->objects[i]->queue_id);
        if (q != NULL)
            lift_queue_fence(m, q, removal->objects[i]->fence);
    }
    return 0;
}

static bool topic_is_fenced(const struct topic_meta *topic, const Flotilla__Removal *removal)
{
    const Flotilla__RemovedObject *o = find_object(removal, 0);
    return o->fence > topic->lifted_fence && o->logs == topic->partition_count;
}

/* A partition or an inbox that is newer than the check has no fence. */
static bool queue_is_fenced(const struct metadata *m, const struct queue_entry *q,
                            const Flotilla__Removal *removal)
{
    if (q->meta.storage == QUEUE_STREAM)
        return topic_is_fenced(metadata_topic_by_id(m, q->meta.topic_id), removal);
    const Flotilla__RemovedObject *o = find_object(removal, q->meta.id);
    return o->fence > q->record->lifted_fence &&
           o->logs == queue_partition_count(m, &q->meta) + (q->meta.inbox != NULL);
}

/* `named` is the stream whose deletion deletes the topic, or NULL. It needs no fence of its own. */
static bool all_are_fenced(const struct metadata *m, const struct topic_entry *topic,
                           const struct queue_entry *named, const Flotilla__Removal *removal)
{
    for (size_t i = 0; i < topic->queues.count; i++)
        if (topic->queues.items[i] != named && !queue_is_fenced(m, topic->queues.items[i], removal))
            return false;
    return find_object(removal, 0)->fence == 0 || topic_is_fenced(&topic->meta, removal);
}

/* ---- the node's log ---- */

const char *removal_format(char out[REMOVAL_FIELDS_SIZE], const Flotilla__Removal *removal, uint64_t messages,
                           enum count_precision precision)
{
    static const char *const causes[REMOVAL_CAUSES] = {
        [REMOVAL_REQUEST] = "request",         [REMOVAL_EXPIRES] = "expires",
        [REMOVAL_AUTO_DELETE] = "auto-delete", [REMOVAL_CONNECTION_ENDED] = "connection-ended",
        [REMOVAL_NODE_ENDED] = "node-ended",   [REMOVAL_EXCHANGE_DELETED] = "exchange-deleted",
    };
    char count[48] = "unknown", user[REMOVAL_FIELDS_SIZE / 2], client[96];
    if (precision != COUNT_UNKNOWN)
        snprintf(count, sizeof count, "%" PRIu64 "%s", messages,
                 precision == COUNT_EXACT ? "" : " estimate=true");
    size_t used = (size_t)snprintf(out, REMOVAL_FIELDS_SIZE, "messages=%s cause=%s", count,
                                   removal->cause < REMOVAL_CAUSES ? causes[removal->cause] : "unknown");
    if (removal->user[0] != '\0')
        snprintf(out + used, REMOVAL_FIELDS_SIZE - used, " user=%s client=%s frontend=%.32s",
                 logger_quote(user, sizeof user, removal->user),
                 logger_quote(client, sizeof client, removal->client), removal->frontend);
    return out;
}

static void log_queue(const struct metadata *m, const struct queue_meta *q, const Flotilla__Removal *removal)
{
    char vhost[2 * QUEUE_NAME_MAX], name[2 * QUEUE_NAME_MAX], fields[REMOVAL_FIELDS_SIZE];
    const Flotilla__RemovedObject *o = find_object(removal, q->storage == QUEUE_STREAM ? 0 : q->id);
    /* Some applications have a queue for the replies to each request. */
    bool is_routine = q->owner.session_id != 0 && o->precision == COUNT_EXACT && o->messages == 0;
    LOG(m->removal_logger, is_routine ? LOG_DEBUG : LOG_INFO, "deleted a queue", "vhost=%s queue=%s %s",
        logger_quote(vhost, sizeof vhost, q->vhost), logger_quote(name, sizeof name, q->name),
        removal_format(fields, removal, o->messages, o->precision));
}

/* ---- deleting ---- */

static int delete_topic(struct metadata *m, struct topic_entry *topic, const struct queue_entry *named,
                        const Flotilla__Removal *removal)
{
    char fields[REMOVAL_FIELDS_SIZE];
    if (removal->is_conditional && !all_are_fenced(m, topic, named, removal))
        return ERR_CONFLICT;
    const Flotilla__RemovedObject *o = find_object(removal, 0);
    LOG(m->removal_logger, LOG_INFO, "deleted a topic", "topic=%s queues=%zu %s", topic->meta.name,
        topic->queues.count, removal_format(fields, removal, o->messages, o->precision));
    while (topic->queues.count > 0) {
        struct queue_entry *q = topic->queues.items[topic->queues.count - 1];
        log_queue(m, &q->meta, removal);
        tables_remove_queue(m, q, NULL);
    }
    m->queues->version++; /* Routers also publish to topics without queues. */
    tables_delete_topic(m, topic);
    return 0;
}

int removals_delete_topic(struct metadata *m, struct topic_entry *topic, const Flotilla__Removal *removal)
{
    return delete_topic(m, topic, NULL, removal != NULL ? removal : &unexplained);
}

int removals_delete_queue(struct metadata *m, struct queue_entry *q, const Flotilla__Removal *removal,
                          const Flotilla__Cleanup *cleanup)
{
    removal = removal != NULL ? removal : &unexplained;
    if (stream_owns_topic(&q->meta))
        return delete_topic(m, tables_topic_by_id(m, q->meta.topic_id, TOPIC_ID_SIZE), q, removal);
    if (removal->is_conditional && !queue_is_fenced(m, q, removal))
        return ERR_CONFLICT;
    log_queue(m, &q->meta, removal);
    tables_remove_queue(m, q, cleanup);
    return 0;
}
