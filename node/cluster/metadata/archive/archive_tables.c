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
    record->recovery_epoch = a->recovery_epoch;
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
                               .recovery_epoch = record->recovery_epoch,
                               .job = copy_bytes(record->job),
                               .remote = copy_bytes(record->remote)};
    return 0;
}

int command_set_archive(struct metadata *m, const Flotilla__MetadataCommand *message)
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
