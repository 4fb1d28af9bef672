/* Measures the metadata's tables; see usage.h. */
#include "node/cluster/metadata/shares/usage.h"
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/loss_table.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/holdings.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/security/fair_pool.h"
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
        return totals[id] + holdings_total(m, id);
    }
}

struct fullest {
    struct exceeded_limit limit;
    double fraction;
};

static void compare_limit(const struct metadata *m, uint64_t requester, enum limit_id id, uint64_t added,
                          int64_t now_ms, struct fullest *fullest)
{
    const uint64_t limit = metadata_limit(m, id);
    const struct holding_usage own = holdings_usage(m, requester, id);
    const double of_table = (double)(metadata_usage(m, id, now_ms) + added) / (double)limit;
    const double of_share = requester != 0 ? (double)(own.held + added) / (double)max_u64(own.share, 1) : 0;
    if (of_table > fullest->fraction)
        *fullest = (struct fullest){{id, false}, of_table};
    if (of_share > fullest->fraction)
        *fullest = (struct fullest){{id, of_table <= 1 && fair_holding_is_large(own.held, limit)}, of_share};
}

struct exceeded_limit metadata_exceeded_limit(const struct metadata *m,
                                              const Flotilla__MetadataCommand *change, int64_t now_ms)
{
    static const struct {
        Flotilla__MetadataCommand__CommandCase command;
        enum limit_id limit;
    } additions[] = {
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_VHOST, LIMIT_VHOSTS},
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE, LIMIT_QUEUES},
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE, LIMIT_TOPIC_QUEUES},
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE, LIMIT_BINDINGS}, /* If it has one. */
        {FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_EXCHANGE, LIMIT_EXCHANGES},
        {FLOTILLA__METADATA_COMMAND__COMMAND_ADD_BINDING, LIMIT_BINDINGS},
        {FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_GROUP, LIMIT_GROUP_SETTINGS},
        {FLOTILLA__METADATA_COMMAND__COMMAND_PUT_POLICY, LIMIT_VHOST_POLICIES},
        {FLOTILLA__METADATA_COMMAND__COMMAND_PUT_SAVED_CURSOR, LIMIT_SAVED_CURSORS},
        {FLOTILLA__METADATA_COMMAND__COMMAND_PUT_SAVED_CURSOR, LIMIT_USER_SAVED_CURSORS},
    };
    const bool lacks_binding = change->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE &&
                               change->create_queue->binding == NULL;
    struct fullest fullest = {{LIMIT_IDS, false},
                              0.9}; /* Later changes of the batch may have freed a little. */
    compare_limit(m, change->requester, LIMIT_STORED_DEFINITION_BYTES, definition_size(&change->base), now_ms,
                  &fullest);
    for (size_t i = 0; i < sizeof additions / sizeof additions[0]; i++)
        if (additions[i].command == change->command_case &&
            !(additions[i].limit == LIMIT_BINDINGS && lacks_binding))
            compare_limit(m, change->requester, additions[i].limit, 1, now_ms, &fullest);
    return fullest.limit;
}
