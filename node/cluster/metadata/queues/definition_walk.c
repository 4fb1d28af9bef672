/* Walks the tables of queue_tables.h by index; see definition_walk.h. */
#include "node/cluster/metadata/queues/definition_walk.h"
#include "node/cluster/metadata/queues/queue_tables.h"

bool exchange_part(const struct exchange_meta *e, size_t part, struct walked_definition *result)
{
    const struct exchange_entry *entry = (const struct exchange_entry *)e;
    if (part > entry->bindings.count)
        return false;
    if (part == 0) {
        *result = (struct walked_definition){.exchange = e,
                                             .author = e->alternate != NULL ? entry->record->alternate_author
                                                                            : policy_author(e->policy)};
        return true;
    }
    const struct binding_entry *b = entry->bindings.items[part - 1];
    *result = (struct walked_definition){NULL, e, &b->meta, b->subscription, b->record->author};
    return true;
}

bool metadata_next_definition(const struct metadata *m, struct definition_cursor *c,
                              struct walked_definition *next)
{
    for (; c->vhost < m->queues->vhosts.count; *c = (struct definition_cursor){.vhost = c->vhost + 1}) {
        const struct vhost_entry *v = m->queues->vhosts.items[c->vhost];
        if (c->object < v->queues.count) {
            *next = (struct walked_definition){.queue = v->queues.items[c->object++]};
            return true;
        }
        for (; c->object - v->queues.count < v->exchanges.count; c->object++, c->part = 0)
            if (exchange_part(v->exchanges.items[c->object - v->queues.count], c->part++, next))
                return true;
    }
    return false;
}

const struct queue_meta *topic_queue_at(const struct topic_meta *topic, size_t index)
{
    const struct sorted_set *queues = &((const struct topic_entry *)topic)->queues;
    return index < queues->count ? queues->items[index] : NULL;
}
