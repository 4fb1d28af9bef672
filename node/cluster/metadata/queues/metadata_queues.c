/* Implements the lookups of metadata_queues.h. */
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/security/user_tag.h"
#include <string.h>

uint64_t metadata_queues_version(const struct metadata *m)
{
    return m->queues->version;
}

struct definition_counts metadata_definition_counts(const struct metadata *m)
{
    const struct queue_tables *t = m->queues;
    return (struct definition_counts){t->vhosts.count, t->queues.count, t->exchange_count, t->binding_count,
                                      t->bytes};
}

uint64_t metadata_created_bindings_cost(const struct metadata *m, const char *vhost, const char *user)
{
    const struct vhost_entry *entry = tables_vhost(m->queues, vhost);
    uint64_t creator = user_tag(user), sum = 0;
    for (size_t i = 0; entry != NULL && i < entry->exchanges.count; i++) {
        const struct exchange_entry *e = entry->exchanges.items[i];
        for (size_t k = 0; k < e->bindings.count; k++) {
            const struct binding_entry *b = e->bindings.items[k];
            sum += b->record->creator == creator ? binding_cost(e->meta.type, &b->meta, b->selector) : 0;
        }
    }
    return sum;
}

const Flotilla__QueueReceipt *metadata_queue_receipt(const struct metadata *m, uint64_t sender)
{
    for (size_t i = 0; i < m->queues->receipt_count; i++)
        if (m->queues->receipts[i]->sender == sender)
            return m->queues->receipts[i];
    return NULL;
}

/* ---- virtual hosts ---- */

const Flotilla__VhostRecord *metadata_vhost(const struct metadata *m, const char *name)
{
    const struct vhost_entry *vhost = tables_vhost(m->queues, name);
    return vhost != NULL ? vhost->record : NULL;
}

bool metadata_has_vhost(const struct metadata *m, const char *vhost)
{
    return tables_vhost(m->queues, vhost) != NULL;
}

void metadata_each_vhost(const struct metadata *m, void (*each)(void *data, const char *vhost), void *data)
{
    for (size_t i = 0; i < m->queues->vhosts.count; i++)
        each(data, ((const struct vhost_entry *)m->queues->vhosts.items[i])->name);
}

/* ---- queues ---- */

const struct queue_meta *metadata_queue(const struct metadata *m, const char *vhost, const char *name)
{
    const struct queue_entry *q = tables_queue(tables_vhost(m->queues, vhost), name);
    return q != NULL ? &q->meta : NULL;
}

const struct queue_meta *metadata_queue_by_id(const struct metadata *m, uint64_t id)
{
    const struct queue_entry *q = tables_queue_by_id(m->queues, id);
    return q != NULL ? &q->meta : NULL;
}

uint64_t metadata_added_queues(const struct metadata *m)
{
    return m->queues->added_queues;
}

uint64_t metadata_last_queue_id(const struct metadata *m)
{
    return m->queues->last_queue_id;
}

bool metadata_queue_was_deleted(const struct metadata *m, uint64_t id)
{
    return id != 0 && id <= m->queues->last_queue_id && metadata_queue_by_id(m, id) == NULL &&
           !clone_reserves_queue(m, id);
}

static void each_queue(const struct sorted_set *queues, void (*each)(void *data, const struct queue_meta *q),
                       void *data)
{
    for (size_t i = 0; i < queues->count; i++)
        each(data, queues->items[i]);
}

void metadata_each_queue(const struct metadata *m, void (*each)(void *data, const struct queue_meta *q),
                         void *data)
{
    each_queue(&m->queues->queues, each, data);
}

void metadata_each_attached_queue(const struct metadata *m,
                                  void (*each)(void *data, const struct queue_meta *q), void *data)
{
    each_queue(&m->queues->attached, each, data);
}

size_t metadata_queue_partitions(const struct metadata *m)
{
    size_t count = m->private_partitions;
    for (size_t i = 0; i < m->queues->attached.count; i++)
        count += queue_partition_count(m, m->queues->attached.items[i]);
    return count;
}

void metadata_each_queue_with_job(const struct metadata *m,
                                  void (*each)(void *data, const struct queue_meta *q), void *data)
{
    each_queue(&m->queues->with_jobs, each, data);
}

void metadata_each_queue_of_session(const struct metadata *m, struct queue_owner session,
                                    void (*each)(void *data, const struct queue_meta *q), void *data)
{
    size_t end = tables_transient_through(m->queues, session);
    session.session_id--;
    for (size_t i = tables_transient_through(m->queues, session); i < end; i++)
        each(data, m->queues->transient.items[i]);
}

void metadata_each_queue_of_vhost(const struct metadata *m, const char *vhost,
                                  void (*each)(void *data, const struct queue_meta *q), void *data)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    if (v != NULL)
        each_queue(&v->queues, each, data);
}

static int compare_queue_name(const void *name, const void *queue)
{
    return strcmp(name, ((const struct queue_meta *)queue)->name);
}

void metadata_each_queue_with_prefix(const struct metadata *m, const char *vhost, const char *prefix,
                                     void (*each)(void *data, const struct queue_meta *q), void *data)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    if (v == NULL)
        return;
    for (size_t i = sorted_set_position(&v->queues, prefix, compare_queue_name); i < v->queues.count; i++) {
        const struct queue_meta *q = v->queues.items[i];
        if (strncmp(q->name, prefix, strlen(prefix)) != 0)
            break;
        each(data, q);
    }
}

void metadata_each_queue_of_topic(const struct metadata *m, const uint8_t topic_id[TOPIC_ID_SIZE],
                                  void (*each)(void *data, const struct queue_meta *q), void *data)
{
    const struct topic_entry *topic = tables_topic_by_id(m, topic_id, TOPIC_ID_SIZE);
    for (size_t i = 0; topic != NULL && i < topic->queues.count; i++)
        if (((const struct queue_meta *)topic->queues.items[i])->storage !=
            QUEUE_STREAM) /* It reads nothing. */
            each(data, topic->queues.items[i]);
}

void metadata_each_queue_process(const struct metadata *m,
                                 void (*each)(void *data, const struct queue_owner *process), void *data)
{
    const struct queue_tables *t = m->queues;
    for (size_t i = 0; i < t->transient.count;) {
        const struct queue_owner *owner = &((const struct queue_meta *)t->transient.items[i])->owner;
        each(data, &(struct queue_owner){owner->node_id, owner->boot, 0});
        i = tables_transient_through(t, (struct queue_owner){owner->node_id, owner->boot, UINT64_MAX});
    }
}

uint32_t queue_partition_count(const struct metadata *m, const struct queue_meta *q)
{
    return q->storage == QUEUE_TRANSIENT ? 1 : metadata_topic_by_id(m, q->topic_id)->partition_count;
}

uint64_t queue_log_id(const struct metadata *m, const struct queue_meta *q, uint32_t partition)
{
    if (q->storage == QUEUE_TRANSIENT)
        return QUEUE_LOG_TRANSIENT | q->id;
    return metadata_topic_by_id(m, q->topic_id)->partitions[partition].raft_group_id;
}

uint64_t queue_input_log_id(const struct metadata *m, const struct queue_meta *q, uint32_t partition)
{
    if (q->storage != QUEUE_ATTACHED)
        return queue_log_id(m, q, partition);
    return q->inbox != NULL ? q->inbox->partitions[0].raft_group_id : 0;
}

bool queue_inbox_breaks_order(const struct queue_meta *q, const struct record *message)
{
    return q->storage == QUEUE_ATTACHED && message->key != NULL &&
           (q->settings.ordered_by_key || q->settings.key_affinity != KEY_AFFINITY_NONE);
}

bool metadata_queue_log_was_deleted(const struct metadata *m, uint64_t log_id)
{
    if ((log_id & QUEUE_LOG_TRANSIENT) != 0)
        return metadata_queue_was_deleted(m, log_id & ~QUEUE_LOG_TRANSIENT);
    return metadata_group_was_deleted(m, log_id);
}

/* ---- exchanges and bindings ---- */

const struct exchange_meta *metadata_exchange(const struct metadata *m, const char *vhost, const char *name)
{
    const struct exchange_entry *e = tables_exchange(tables_vhost(m->queues, vhost), name);
    return e != NULL ? &e->meta : NULL;
}

void metadata_each_exchange(const struct metadata *m, const char *vhost,
                            void (*each)(void *data, const struct exchange_meta *e), void *data)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    for (size_t i = 0; v != NULL && i < v->exchanges.count; i++)
        each(data, v->exchanges.items[i]);
}

bool metadata_has_binding(const struct metadata *m, const char *vhost, const struct binding_meta *binding)
{
    return tables_binding(tables_vhost(m->queues, vhost), binding) != NULL;
}

void metadata_each_binding(const struct metadata *m, const struct exchange_meta *source,
                           void (*each)(void *data, const struct binding_meta *b), void *data)
{
    const struct exchange_entry *e = tables_exchange(tables_vhost(m->queues, source->vhost), source->name);
    for (size_t i = 0; e != NULL && i < e->bindings.count; i++)
        each(data, e->bindings.items[i]);
}

const char *metadata_group_setting(const struct metadata *m, const char *group, const char *name)
{
    const Flotilla__GroupSettingsRecord *record = tables_group(m->queues, group);
    for (size_t i = 0; record != NULL && i < record->n_settings; i++)
        if (strcmp(record->settings[i]->name, name) == 0)
            return record->settings[i]->value;
    return NULL;
}

bool metadata_group_has_settings(const struct metadata *m, const char *group)
{
    return tables_group(m->queues, group) != NULL;
}

void metadata_each_configured_group(const struct metadata *m, void (*each)(void *data, const char *group),
                                    void *data)
{
    for (size_t i = 0; i < m->queues->groups.count; i++)
        each(data, ((const Flotilla__GroupSettingsRecord *)m->queues->groups.items[i])->group);
}
