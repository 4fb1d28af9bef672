/* Measures the metadata's tables; see metadata_limits.h. */
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/loss_table.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <string.h>

void metadata_set_env(struct metadata *m, struct env *env)
{
    m->env = env;
}

uint64_t metadata_limit(const struct metadata *m, enum limit_id id)
{
    return limit_value(m->env, id);
}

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
    const struct queue_tables *t = &m->queues;
    const uint64_t totals[LIMIT_IDS] = {
        [LIMIT_CORES] = m->node_count,
        [LIMIT_PARTITIONS] = m->partition_count,
        [LIMIT_VHOSTS] = t->vhosts.count,
        [LIMIT_QUEUES] = t->queues.count,
        [LIMIT_EXCHANGES] = t->exchange_count,
        [LIMIT_BINDINGS] = t->binding_count,
        [LIMIT_GROUP_SETTINGS] = t->groups.count,
        [LIMIT_STORED_DEFINITION_BYTES] = t->bytes,
        [LIMIT_USERS] = m->access.users.count,
        [LIMIT_ACCESS_KEYS] = m->access.keys.count,
        [LIMIT_ACLS] = acl_table_count(m->access.acls),
        [LIMIT_ACL_BYTES] = acl_table_text_bytes(m->access.acls),
        [LIMIT_PERMISSION_BYTES] = m->access.permission_bytes,
        [LIMIT_QUOTAS] = m->access.quotas.count,
        [LIMIT_REGISTRY_BYTES] = m->schemas.bytes,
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
        for (size_t i = 0; i < m->schemas.subjects.count; i++)
            most =
                max_u64(most, ((const struct schema_subject *)m->schemas.subjects.items[i])->version_count);
        return most;
    case LIMIT_SAVED_CURSORS:
    case LIMIT_USER_SAVED_CURSORS:
        return live_cursors(&t->saved_cursors, id == LIMIT_USER_SAVED_CURSORS, now_ms);
    case LIMIT_LOSSES:
        return known_losses_usage(m).count;
    case LIMIT_LOSS_BYTES:
        return known_losses_usage(m).bytes;
    case LIMIT_USER_ROLES:
        return acl_table_membership_count(m->access.acls, NULL);
    case LIMIT_USER_PERMISSIONS:
        return most_permissions(&m->access.permissions);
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
        (double)(m->queues.bytes + definition_size(&change->base)) / (double)metadata_limit(m, fullest);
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

int command_reject_at_limit(const struct command_check *c, enum limit_id id)
{
    limit_reached(c->m->env, id);
    return limit_error(c->m->env, id, ERR_TOO_LARGE, c->error);
}
