/* Stores struct archive_meta. */
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

const struct archive_meta *metadata_archive(const struct metadata *m)
{
    return &m->archive;
}

int64_t metadata_restored_producer_id(const struct metadata *m)
{
    return m->recovery.restored_producer_id;
}

static const struct {
    const char *name, *rejection;
} roles[CLUSTER_ROLES] = {
    [ROLE_PRIMARY] = {"primary", NULL},
    [ROLE_DEMOTED] = {"demoted",
                      "this cluster is demoted and accepts no writes; use the promoted standby, or "
                      "run flotilla standby demote --cancel"},
    [ROLE_RESUMING] = {"resuming", "this cluster is resuming after a canceled switchover, and accepts no "
                                   "writes until it has reached its archive; retry"},
    [ROLE_SUPERSEDED] = {"superseded", "this cluster is superseded and accepts no writes; use the standby "
                                       "that was promoted in its place"},
    [ROLE_RESTORING] = {"restoring", "this cluster is restoring a backup and accepts no writes yet; see "
                                     "flotilla restore status"},
    [ROLE_STANDBY] = {"standby", "this cluster is a standby and accepts no writes; use the primary, or run "
                                 "flotilla standby promote"},
};

const char *role_name(enum cluster_role role)
{
    return roles[role].name;
}

const char *role_rejection(enum cluster_role role)
{
    return roles[role].rejection;
}

/* In every role, transient queues must end with their owners, and readers must be able to reconnect. */
bool archive_permits_queue_change(const struct metadata *m, const Flotilla__QueueChange *change)
{
    return m->archive.role == ROLE_PRIMARY ||
           change->change_case == FLOTILLA__QUEUE_CHANGE__CHANGE_END_OWNER ||
           change->change_case == FLOTILLA__QUEUE_CHANGE__CHANGE_PUT_BOOKMARK;
}

bool archive_permits(const struct metadata *m, const Flotilla__MetadataCommand *command)
{
    if (m->archive.is_frozen)
        return false; /* The switch would lose the change. */
    if (m->archive.role == ROLE_PRIMARY)
        return true;
    switch (command->command_case) {
    case FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_TOPIC:
        return command->create_topic->topic != NULL && command->create_topic->topic->internal;
    case FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_QUEUES: {
        const Flotilla__ChangeQueues *batch = command->change_queues;
        const Flotilla__QueueReceipt *last = metadata_queue_receipt(m, batch->sender);
        for (size_t i = 0; i < batch->n_changes; i++)
            if (archive_permits_queue_change(m, batch->changes[i]))
                return true;
        return last != NULL && last->sequence >= batch->sequence; /* A retry changes nothing. */
    }
    case FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_COPY:
        return command->change_copy->change_case != FLOTILLA__CHANGE_COPY__CHANGE_START;
    case FLOTILLA__METADATA_COMMAND__COMMAND_DELETE_TOPIC:
    case FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_TOPIC:
    case FLOTILLA__METADATA_COMMAND__COMMAND_DELETE_RECORDS:
    case FLOTILLA__METADATA_COMMAND__COMMAND_SET_DEFAULTS:
    case FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_SCHEMAS:
        return false;
    default:
        return true;
    }
}

Flotilla__ArchiveRecord *archive_encode(const struct archive_meta *a, Flotilla__ArchiveRecord *record)
{
    flotilla__archive_record__init(record);
    record->revision = a->revision;
    record->owner = a->owner;
    record->role = a->role;
    record->is_paused = a->is_paused;
    record->paused_ms = a->paused_ms;
    record->is_frozen = a->is_frozen;
    record->restarted_ms = a->restarted_ms;
    record->location = a->location;
    record->lineage = a->lineage;
    record->job = a->job;
    record->remote = a->remote;
    return a->revision != 0 ? record : NULL;
}

static ProtobufCBinaryData copy_bytes(ProtobufCBinaryData from)
{
    return (ProtobufCBinaryData){from.len, from.len > 0 ? memory_dup(from.data, from.len) : NULL};
}

int archive_decode(struct archive_meta *a, const Flotilla__ArchiveRecord *record)
{
    if (record->role >= CLUSTER_ROLES || record->job.len > ARCHIVE_JOB_MAX_BYTES ||
        record->remote.len > ARCHIVE_JOB_MAX_BYTES)
        return ERR_INVALID_ARGUMENT;
    free(a->job.data);
    free(a->remote.data);
    *a = (struct archive_meta){.revision = record->revision,
                               .owner = record->owner,
                               .role = (enum cluster_role)record->role,
                               .is_paused = record->is_paused,
                               .paused_ms = record->paused_ms,
                               .is_frozen = record->is_frozen,
                               .restarted_ms = record->restarted_ms,
                               .location = record->location,
                               .lineage = record->lineage,
                               .job = copy_bytes(record->job),
                               .remote = copy_bytes(record->remote)};
    return 0;
}

int archive_apply(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__SetArchive *command = message->set_archive;
    if (command->record == NULL || command->record->revision == 0)
        return ERR_INVALID_ARGUMENT;
    if (command->record->revision == m->archive.revision)
        return 0; /* This is a retry. */
    if (command->expected_revision != m->archive.revision ||
        (command->expected_version != 0 && command->expected_version != m->version))
        return ERR_CONFLICT;
    return archive_decode(&m->archive, command->record);
}
