/* Encodes and decodes the definitions in a metadata snapshot. Decoding validates each record, but does not
 * apply the limits on the size of the tables, which only restrict changes. */
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/deleted_names.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/queues/saved_cursors.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static void pack_vhost(Flotilla__QueuesSnapshot *s, struct vhost_entry *vhost)
{
    s->vhosts[s->n_vhosts++] = vhost->record;
    for (size_t i = 0; i < vhost->policies.count; i++)
        s->policies[s->n_policies++] = ((const struct policy_entry *)vhost->policies.items[i])->record;
    for (size_t i = 0; i < vhost->exchanges.count; i++) {
        const struct exchange_entry *e = vhost->exchanges.items[i];
        if (e->record != NULL)
            s->exchanges[s->n_exchanges++] = e->record;
        for (size_t k = 0; k < e->bindings.count; k++)
            s->bindings[s->n_bindings++] = ((const struct binding_entry *)e->bindings.items[k])->record;
    }
}

void queues_pack_init(Flotilla__QueuesSnapshot *s, const struct queue_tables *t)
{
    flotilla__queues_snapshot__init(s);
    s->last_queue_id = t->last_queue_id;
    s->vhosts = memory_alloc(t->vhosts.count * sizeof *s->vhosts);
    s->policies = memory_alloc((t->policy_count + 1) * sizeof *s->policies);
    s->queues = memory_alloc((t->queues.count + 1) * sizeof *s->queues);
    s->exchanges = memory_alloc((t->exchange_count + 1) * sizeof *s->exchanges);
    s->bindings = memory_alloc((t->binding_count + 1) * sizeof *s->bindings);
    for (size_t i = 0; i < t->vhosts.count; i++)
        pack_vhost(s, t->vhosts.items[i]);
    for (size_t i = 0; i < t->queues.count; i++)
        s->queues[s->n_queues++] = ((const struct queue_entry *)t->queues.items[i])->record;
    s->groups = (Flotilla__GroupSettingsRecord **)t->groups.items;
    s->n_groups = t->groups.count;
    s->saved_cursors = (Flotilla__SavedCursor **)t->saved_cursors.items;
    s->n_saved_cursors = t->saved_cursors.count;
    s->receipts = (Flotilla__QueueReceipt **)t->receipts;
    s->n_receipts = t->receipt_count;
    if (t->deleted_names != NULL)
        s->deleted_names = (ProtobufCBinaryData){DELETED_NAMES_BYTES, t->deleted_names};
}

void queues_pack_close(Flotilla__QueuesSnapshot *s)
{
    free(s->vhosts);
    free(s->policies);
    free(s->queues);
    free(s->exchanges);
    free(s->bindings);
}

int queue_tables_restore(struct metadata *m, const Flotilla__QueuesSnapshot *s)
{
    struct queue_tables *t = m->queues;
    bool is_valid = s->n_receipts <= RECEIPTS_MAX &&
                    (s->deleted_names.len == 0 || s->deleted_names.len == DELETED_NAMES_BYTES);
    for (size_t i = 0; is_valid && i < s->n_vhosts; i++)
        is_valid = (strcmp(s->vhosts[i]->name, VHOST_DEFAULT) == 0 ||
                    tables_add_vhost(t, s->vhosts[i]->name) == 0) &&
                   tables_update_vhost(t, s->vhosts[i]) == 0;
    for (size_t i = 0; is_valid && i < s->n_policies;
         i++) /* They come first, so each name is matched once. */
        is_valid = tables_put_policy(m, s->policies[i]) == 0;
    for (size_t i = 0; is_valid && i < s->n_queues; i++)
        is_valid = tables_add_queue(m, s->queues[i]) == 0;
    for (size_t i = 0; is_valid && i < s->n_exchanges; i++)
        is_valid = tables_add_exchange(t, s->exchanges[i]) == 0;
    for (size_t i = 0; is_valid && i < s->n_bindings; i++)
        is_valid = tables_add_binding(t, s->bindings[i]) == 0;
    for (size_t i = 0; is_valid && i < s->n_groups; i++)
        is_valid = tables_put_group(t, s->groups[i]) == 0;
    for (size_t i = 0; is_valid && i < s->n_saved_cursors; i++)
        is_valid = saved_cursors_add(&t->saved_cursors, s->saved_cursors[i]);
    for (size_t i = 0; is_valid && i < s->n_receipts; i++) {
        is_valid = s->receipts[i]->n_errors == s->receipts[i]->n_queue_ids;
        t->receipts[t->receipt_count++] = definition_copy(&s->receipts[i]->base);
    }
    if (!is_valid || s->last_queue_id < t->last_queue_id || s->last_queue_id >= QUEUE_LOG_TRANSIENT / 2)
        return ERR_CORRUPT;
    t->last_queue_id = s->last_queue_id;
    if (s->deleted_names.len > 0)
        t->deleted_names = memory_dup(s->deleted_names.data, DELETED_NAMES_BYTES);
    tables_commit_policies(m);
    return 0;
}
