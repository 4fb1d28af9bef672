/* Checks commands against the total size of the metadata; see metadata_space.h. */
#include "node/cluster/metadata/metadata_space.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/util/units.h"

enum {
    GROWTH_MAX = 4, /* A command adds at most this multiple of its own size to a snapshot. */
    /* A measurement blocks the event loop as a snapshot does. It is repeated only after this time, or after
     * commands of 1/MEASURE_SHARE of the capacity. */
    MEASURE_INTERVAL_S = 5,
    MEASURE_SHARE = 128,
    RESERVE_SHARE = 32, /* Only administrators may add to this part of the capacity. */
};

enum demand { ADDITION, ADJUSTMENT, EXEMPT };

static enum demand demand_of_queue_change(const Flotilla__QueueChange *change)
{
    switch (change->change_case) {
    case FLOTILLA__QUEUE_CHANGE__CHANGE_DELETE_QUEUE:
    case FLOTILLA__QUEUE_CHANGE__CHANGE_END_OWNER:
    case FLOTILLA__QUEUE_CHANGE__CHANGE_DELETE_EXCHANGE:
    case FLOTILLA__QUEUE_CHANGE__CHANGE_REMOVE_BINDING:
    case FLOTILLA__QUEUE_CHANGE__CHANGE_DELETE_VHOST:
        return EXEMPT;
    case FLOTILLA__QUEUE_CHANGE__CHANGE_ALTER_QUEUE:
    case FLOTILLA__QUEUE_CHANGE__CHANGE_ALTER_GROUP:
    case FLOTILLA__QUEUE_CHANGE__CHANGE_ALTER_EXCHANGE:
    case FLOTILLA__QUEUE_CHANGE__CHANGE_ALTER_SUBSCRIPTION:
    case FLOTILLA__QUEUE_CHANGE__CHANGE_PUT_MOVE_TASK:
    case FLOTILLA__QUEUE_CHANGE__CHANGE_RENEW_EXCHANGE:
        return ADJUSTMENT;
    case FLOTILLA__QUEUE_CHANGE__CHANGE_PUT_BOOKMARK:
        return change->put_bookmark->expected_version != 0 ? EXEMPT : ADDITION;
    case FLOTILLA__QUEUE_CHANGE__CHANGE_PUT_POLICY:
        return change->put_policy->is_deleted ? EXEMPT : ADJUSTMENT;
    default:
        return ADDITION;
    }
}

/* A batch passes or fails as a whole, so a mixed one has the middle limit. */
static enum demand demand_of_queues(const struct metadata *m, const Flotilla__ChangeQueues *batch)
{
    const Flotilla__QueueReceipt *last = metadata_queue_receipt(m, batch->sender);
    if (batch->n_changes == 0 || (last != NULL && last->sequence >= batch->sequence))
        return EXEMPT;
    enum demand first = demand_of_queue_change(batch->changes[0]);
    for (size_t i = 1; i < batch->n_changes; i++)
        if (demand_of_queue_change(batch->changes[i]) != first)
            return ADJUSTMENT;
    return first;
}

static enum demand demand_of_access(const struct metadata *m, const Flotilla__ChangeAccess *change)
{
    if (access_was_applied(&m->access, change->id))
        return EXEMPT;
    switch (change->change_case) {
    case FLOTILLA__CHANGE_ACCESS__CHANGE_DELETE_ACLS:
    case FLOTILLA__CHANGE_ACCESS__CHANGE_LOG_OUT:
        return EXEMPT;
    case FLOTILLA__CHANGE_ACCESS__CHANGE_ALTER_USER:
        return change->alter_user->n_set == 0 ? EXEMPT : ADJUSTMENT;
    case FLOTILLA__CHANGE_ACCESS__CHANGE_ALTER_KEY:
        return change->alter_key->remove ? EXEMPT : ADJUSTMENT;
    default:
        return ADJUSTMENT;
    }
}

static enum demand demand_of_schemas(const struct metadata *m, const Flotilla__ChangeSchemas *change)
{
    if (schemas_receipt(m, change->id) != NULL)
        return EXEMPT;
    return change->action == SCHEMA_REGISTER ? ADDITION : change->setting != 0 ? ADJUSTMENT : EXEMPT;
}

/* The retry of an applied change is exempt, because its sender must learn that it succeeded. */
static enum demand demand_of(const struct metadata *m, const Flotilla__MetadataCommand *command)
{
    switch (command->command_case) {
    case FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_TOPIC:
        return command->create_topic->topic->internal ? EXEMPT : ADDITION;
    case FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_TOPIC:
        if (command->alter_topic->n_add_partitions > 0)
            return ADDITION;
        return command->alter_topic->n_set > 0 ? ADJUSTMENT : EXEMPT;
    case FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_QUEUES:
        return demand_of_queues(m, command->change_queues);
    case FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_COPY:
        return command->change_copy->change_case == FLOTILLA__CHANGE_COPY__CHANGE_START ? ADDITION : EXEMPT;
    case FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_ACCESS:
        return demand_of_access(m, command->change_access);
    case FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_SCHEMAS:
        return demand_of_schemas(m, command->change_schemas);
    default:
        return EXEMPT;
    }
}

void metadata_space_note_snapshot(struct metadata_space *space, size_t bytes, uint64_t now_ns)
{
    space->measured_bytes = bytes;
    space->measured_ns = now_ns;
    space->applied_bytes = 0;
}

static void measure_if_due(struct metadata_space *space, const struct metadata *m, uint64_t now_ns)
{
    bool is_old = now_ns - space->measured_ns >= MEASURE_INTERVAL_S * NS_PER_S;
    if (space->applied_bytes <= (is_old ? 0 : space->capacity_bytes / MEASURE_SHARE))
        return;
    struct bytes snapshot = {0};
    metadata_snapshot(m, &snapshot);
    metadata_space_note_snapshot(space, snapshot.size, now_ns);
    bytes_close(&snapshot);
}

static bool admits(struct metadata_space *space, const struct metadata *m, enum demand demand,
                   size_t pending_bytes, uint64_t now_ns)
{
    if (demand == EXEMPT)
        return true;
    size_t limit = demand == ADDITION ? space->capacity_bytes / 4 * 3 : space->capacity_bytes / 6 * 5;
    if (space->measured_bytes + GROWTH_MAX * space->applied_bytes + pending_bytes > limit)
        measure_if_due(space, m, now_ns);
    return space->measured_bytes + space->applied_bytes + pending_bytes <= limit;
}

bool metadata_space_admits(struct metadata_space *space, const struct metadata *m,
                           const Flotilla__MetadataCommand *command, size_t pending_bytes, uint64_t now_ns)
{
    return admits(space, m, demand_of(m, command), pending_bytes, now_ns);
}

bool metadata_space_has_room(struct metadata_space *space, const struct metadata *m, size_t bytes,
                             uint64_t now_ns)
{
    return admits(space, m, ADDITION, bytes + space->capacity_bytes / RESERVE_SHARE, now_ns);
}
