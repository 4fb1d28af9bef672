/* Measures the metadata's tables; see usage.h. */
#include "node/cluster/metadata/shares/usage.h"
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/loss_table.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/security/user_tag.h"
#include "proto/util/minmax.h"
#include <string.h>

/* An expired cursor does not count, because a new one evicts it. */
static uint64_t live_cursors(const struct sorted_set *cursors, bool per_user, int64_t now_ms)
{
    uint64_t most = 0, count = 0, user = 0;
    for (size_t i = 0; i < cursors->count; i++) {
        const Flotilla__SavedCursor *c = cursors->items[i];
        count = (per_user && c->user != user ? 0 : count) + (c->expires_ms > now_ms);
        user = c->user;
        most = max_u64(most, count);
    }
    return most;
}

static uint64_t most_permissions(const struct sorted_set *permissions)
{
    uint64_t most = 0, count = 0;
    const char *user = "";
    for (size_t i = 0; i < permissions->count; i++) {
        const Flotilla__PermissionRecord *p = permissions->items[i];
        count = strcmp(p->user, user) == 0 ? count + 1 : 1;
        user = p->user;
        most = max_u64(most, count);
    }
    return most;
}

uint64_t metadata_usage(const struct metadata *m, enum limit_id id, int64_t now_ms)
{
    const struct queue_tables *t = m->queues;
    const uint64_t totals[LIMIT_IDS] = {
        [LIMIT_CORES] = m->node_count,
        [LIMIT_PARTITIONS] = m->partition_count,
        [LIMIT_VHOSTS] = t->vhosts.count,
        [LIMIT_QUEUES] = t->queues.count,
        [LIMIT_EXCHANGES] = t->exchange_count,
        [LIMIT_BINDINGS] = t->binding_count,
        [LIMIT_GROUP_SETTINGS] = t->groups.count,
        [LIMIT_STORED_DEFINITION_BYTES] = t->bytes,
        [LIMIT_USERS] = m->access->users.count,
        [LIMIT_ACCESS_KEYS] = m->access->keys.count,
        [LIMIT_ACLS] = acl_table_count(m->access->acls),
        [LIMIT_ACL_BYTES] = acl_table_text_bytes(m->access->acls),
        [LIMIT_PERMISSION_BYTES] = m->access->permission_bytes,
        [LIMIT_QUOTAS] = m->access->quotas.count,
        [LIMIT_REGISTRY_BYTES] = m->schemas->bytes,
    };
    uint64_t most = 0;
    switch (id) {
    case LIMIT_NODES:
        return metadata_host_count(m);
    case LIMIT_TOPIC_QUEUES:
        for (size_t i = 0; i < m->topic_count; i++)
            most = max_u64(most, m->topics[i]->queues.count);
        return most;
    case LIMIT_VHOST_POLICIES:
        for (size_t i = 0; i < t->vhosts.count; i++)
            most = max_u64(most, ((const struct vhost_entry *)t->vhosts.items[i])->policies.count);
        return most;
    case LIMIT_ROUTING_COST:
        for (size_t i = 0; i < t->vhosts.count; i++)
            most = max_u64(most, ((const struct vhost_entry *)t->vhosts.items[i])->bindings_cost);
        return most;
    case LIMIT_SUBJECT_VERSIONS:
        for (size_t i = 0; i < m->schemas->subjects.count; i++)
            most =
                max_u64(most, ((const struct schema_subject *)m->schemas->subjects.items[i])->version_count);
        return most;
    case LIMIT_SAVED_CURSORS:
    case LIMIT_USER_SAVED_CURSORS:
        return live_cursors(&t->saved_cursors, id == LIMIT_USER_SAVED_CURSORS, now_ms);
    case LIMIT_LOSSES:
        return known_losses_usage(m).count;
    case LIMIT_LOSS_BYTES:
        return known_losses_usage(m).bytes;
    case LIMIT_USER_ROLES:
        return acl_table_membership_count(m->access->acls, NULL);
    case LIMIT_USER_PERMISSIONS:
        return most_permissions(&m->access->permissions);
    default:
        return totals[id];
    }
}

enum limit_id metadata_exceeded_limit(const struct metadata *m, const Flotilla__MetadataCommand *change,
                                      int64_t now_ms)
{
    static const struct {
        Flotilla__MetadataCommand__CommandCase command;
        enum limit_id limit;
    } additions[] = {
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_VHOST, LIMIT_VHOSTS},
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE, LIMIT_QUEUES},
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE, LIMIT_TOPIC_QUEUES},
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE, LIMIT_BINDINGS},
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_EXCHANGE, LIMIT_EXCHANGES},
        {FLOTILLA__METADATA_COMMAND__COMMAND_ADD_BINDING, LIMIT_BINDINGS},
        {FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_GROUP, LIMIT_GROUP_SETTINGS},
        {FLOTILLA__METADATA_COMMAND__COMMAND_PUT_POLICY, LIMIT_VHOST_POLICIES},
        {FLOTILLA__METADATA_COMMAND__COMMAND_PUT_SAVED_CURSOR, LIMIT_SAVED_CURSORS},
        {FLOTILLA__METADATA_COMMAND__COMMAND_PUT_SAVED_CURSOR, LIMIT_USER_SAVED_CURSORS},
    };
    enum limit_id fullest = LIMIT_STORED_DEFINITION_BYTES;
    double most =
        (double)(m->queues->bytes + definition_size(&change->base)) / (double)metadata_limit(m, fullest);
    for (size_t i = 0; i < sizeof additions / sizeof additions[0]; i++) {
        enum limit_id id = additions[i].limit;
        if (additions[i].command != change->command_case)
            continue;
        double used = (double)metadata_usage(m, id, now_ms) / (double)metadata_limit(m, id);
        if (used > most) {
            most = used;
            fullest = id;
        }
    }
    return most >= 0.9 ? fullest : LIMIT_IDS; /* Later changes of the batch may have freed a little. */
}

static double fraction_of(const struct metadata *m, const ProtobufCMessage *record, enum limit_id limit)
{
    double count = 1.0 / (double)metadata_limit(m, limit),
           bytes = (double)definition_size(record) / (double)metadata_limit(m, LIMIT_STORED_DEFINITION_BYTES);
    return count > bytes ? count : bytes;
}

static double created_at_exchange(const struct metadata *m, const struct exchange_entry *e, uint64_t creator)
{
    double sum = e->record != NULL && e->record->creator == creator
                     ? fraction_of(m, &e->record->base, LIMIT_EXCHANGES)
                     : 0;
    for (size_t i = 0; i < e->bindings.count; i++) {
        const struct binding_entry *b = e->bindings.items[i];
        sum += b->record->creator == creator ? fraction_of(m, &b->record->base, LIMIT_BINDINGS) : 0;
    }
    return sum;
}

double metadata_created_definitions(const struct metadata *m, const char *user)
{
    const struct queue_tables *t = m->queues;
    uint64_t creator = user_tag(user);
    double sum = 0;
    for (size_t i = 0; i < t->queues.count; i++) {
        const struct queue_entry *q = t->queues.items[i];
        if (q->meta.user != NULL && strcmp(metadata_account(m, q->meta.user), user) == 0)
            sum += fraction_of(m, &q->record->base, LIMIT_QUEUES);
    }
    for (size_t i = 0; i < t->vhosts.count; i++) {
        const struct vhost_entry *vhost = t->vhosts.items[i];
        for (size_t j = 0; j < vhost->exchanges.count; j++)
            sum += created_at_exchange(m, vhost->exchanges.items[j], creator);
    }
    return sum;
}

double metadata_created_group_settings(const struct metadata *m, const char *user)
{
    uint64_t creator = user_tag(user);
    double sum = 0;
    for (size_t i = 0; i < m->queues->groups.count; i++) {
        const Flotilla__GroupSettingsRecord *record = m->queues->groups.items[i];
        sum += record->creator == creator ? fraction_of(m, &record->base, LIMIT_GROUP_SETTINGS) : 0;
    }
    return sum;
}
