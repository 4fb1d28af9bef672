/* Stores struct archive_meta. */
#include "node/cluster/metadata/archive/archive_tables.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/schemas/schemas.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

const struct archive_meta *metadata_archive(const struct metadata *m)
{
    return m->archive;
}

int64_t metadata_restored_producer_id(const struct metadata *m)
{
    return m->recovery.restored_producer_id;
}

static void count_topic(void *count, const struct topic_meta *topic)
{
    *(size_t *)count += !topic_name_is_internal(topic->name);
}

static void count_group(void *count, const char *group)
{
    (void)group;
    ++*(size_t *)count;
}

struct cluster_contents metadata_contents(const struct metadata *m)
{
    struct definition_counts n = metadata_definition_counts(m);
    struct cluster_contents contents = {.topics = metadata_running_clone_job(m) != NULL,
                                        .queues = n.queues,
                                        .others =
                                            n.exchanges + n.bindings + metadata_schema_subject_count(m)};
    metadata_each_topic(m, count_topic, &contents.topics);
    metadata_each_configured_group(m, count_group, &contents.others);
    return contents;
}

bool metadata_has_contents(const struct metadata *m)
{
    struct cluster_contents contents = metadata_contents(m);
    return contents.topics + contents.queues + contents.others > 0;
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
    [ROLE_WAITING] = {"waiting", "this cluster is waiting for its archive and accepts no writes, because its "
                                 "standby may have been promoted; see flotilla standby status"},
    [ROLE_UNASSIGNED] = {"unassigned", "this cluster is unassigned and accepts no writes; run flotilla "
                                       "standby start, flotilla restore or flotilla backup accept-writes"},
    [ROLE_OUTDATED] = {"outdated", "this cluster is outdated and accepts no writes, because its backup has "
                                   "later records; see flotilla cluster losses"},
};

const char *role_name(enum cluster_role role)
{
    return roles[role].name;
}

const char *role_rejection(enum cluster_role role)
{
    return roles[role].rejection;
}

/* Returns the last position if the id is missing. */
static size_t position_of_cut(const struct archive_ownership *o, uint64_t id)
{
    size_t i = 0;
    while (i < ARCHIVE_OWN_CUTS - 1 && o->own_cuts[i] != id)
        i++;
    return i;
}

bool archive_is_own_cut(const struct archive_ownership *o, uint64_t id)
{
    return id != 0 && o->own_cuts[position_of_cut(o, id)] == id;
}

void archive_add_own_cut(struct archive_ownership *o, uint64_t id)
{
    memmove(o->own_cuts + 1, o->own_cuts, position_of_cut(o, id) * sizeof *o->own_cuts);
    o->own_cuts[0] = id;
}

Flotilla__ArchiveRecord *archive_encode(const struct archive_meta *a, Flotilla__ArchiveRecord *record)
{
    flotilla__archive_record__init(record);
    record->revision = a->revision;
    record->owner = a->owner;
    record->own_cuts = (uint64_t *)(uintptr_t)a->ownership.own_cuts;
    while (record->n_own_cuts < ARCHIVE_OWN_CUTS && record->own_cuts[record->n_own_cuts] != 0)
        record->n_own_cuts++;
    record->conflict = a->ownership.conflict;
    record->is_with_copy = a->ownership.is_with_copy;
    record->is_taking_over = a->ownership.is_taking_over;
    record->is_releasing = a->ownership.is_releasing;
    record->must_skip = a->ownership.must_skip;
    record->role = a->role;
    record->has_standby = a->has_standby;
    record->is_assigned = a->is_assigned;
    record->window_ms = a->history.window_ms;
    record->offsets_ms = a->history.offsets_ms;
    record->shortenings = a->history.shortenings;
    record->is_paused = a->is_paused;
    record->paused_ms = a->paused_ms;
    record->is_frozen = a->is_frozen;
    record->restarted_ms = a->restarted_ms;
    record->location = a->location;
    record->job = a->job;
    record->integrity = a->integrity;
    record->integrity_revision = a->integrity_revision;
    record->remote = a->remote;
    return a->revision != 0 ? record : NULL;
}

static ProtobufCBinaryData copy_bytes(ProtobufCBinaryData from)
{
    return (ProtobufCBinaryData){from.len, from.len > 0 ? memory_dup(from.data, from.len) : NULL};
}

static struct archive_ownership decode_ownership(const Flotilla__ArchiveRecord *record)
{
    struct archive_ownership o = {.conflict = record->conflict,
                                  .is_with_copy = record->is_with_copy,
                                  .is_taking_over = record->is_taking_over,
                                  .is_releasing = record->is_releasing,
                                  .must_skip = record->must_skip};
    for (size_t i = 0; i < record->n_own_cuts && i < ARCHIVE_OWN_CUTS; i++)
        o.own_cuts[i] = record->own_cuts[i];
    return o;
}

int archive_decode(struct archive_meta *a, const Flotilla__ArchiveRecord *record)
{
    if (record->role > ROLE_STANDBY || record->job.len > ARCHIVE_JOB_MAX_BYTES ||
        record->remote.len > ARCHIVE_JOB_MAX_BYTES || record->integrity.len > ARCHIVE_JOB_MAX_BYTES)
        return ERR_INVALID_ARGUMENT;
    const struct archive_meta before = *a; /* The record may point into it. */
    *a = (struct archive_meta){.revision = record->revision,
                               .owner = record->owner,
                               .ownership = decode_ownership(record),
                               .history = {record->window_ms, record->offsets_ms, record->shortenings},
                               .role = (enum cluster_role)record->role,
                               .has_standby = record->has_standby,
                               .is_assigned = record->is_assigned,
                               .is_paused = record->is_paused,
                               .paused_ms = record->paused_ms,
                               .is_frozen = record->is_frozen,
                               .restarted_ms = record->restarted_ms,
                               .location = record->location,
                               .job = copy_bytes(record->job),
                               .integrity = copy_bytes(record->integrity),
                               .integrity_revision = record->integrity_revision,
                               .remote = copy_bytes(record->remote)};
    free(before.job.data);
    free(before.integrity.data);
    free(before.remote.data);
    return 0;
}

static int set_integrity(struct archive_meta *a, const Flotilla__SetArchive *command)
{
    Flotilla__ArchiveRecord record;
    if (command->integrity_revision == a->integrity_revision)
        return 0; /* This is a retry. */
    if (command->expected_revision != a->revision ||
        command->record->integrity_revision != a->integrity_revision || archive_encode(a, &record) == NULL)
        return ERR_CONFLICT;
    record.integrity = command->record->integrity;
    record.integrity_revision = command->integrity_revision;
    return archive_decode(a, &record);
}

int command_set_archive(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__SetArchive *command = message->set_archive;
    if (command->record == NULL || command->record->revision == 0)
        return ERR_INVALID_ARGUMENT;
    if (command->integrity_revision != 0)
        return set_integrity(m->archive, command);
    if (command->record->revision == m->archive->revision)
        return 0; /* This is a retry. */
    if (command->expected_revision != m->archive->revision ||
        (command->expected_version != 0 && command->expected_version != m->version))
        return ERR_CONFLICT;
    const struct archive_ownership before = m->archive->ownership, wanted = decode_ownership(command->record);
    /* A deposed controller takes the cuts of its successor for those of a copy. */
    if (wanted.conflict != 0 && wanted.conflict != before.conflict &&
        memcmp(wanted.own_cuts, before.own_cuts, sizeof before.own_cuts) != 0)
        return ERR_CONFLICT;
    Flotilla__ArchiveRecord record = *command->record;
    record.integrity = m->archive->integrity;
    record.integrity_revision = m->archive->integrity_revision;
    int status = archive_decode(m->archive, &record);
    memcpy(m->archive->ownership.own_cuts, before.own_cuts, sizeof before.own_cuts);
    return status;
}

int command_announce_cut(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__AnnounceCut *command = message->announce_cut;
    if (command->id == 0 || m->archive->revision == 0)
        return ERR_INVALID_ARGUMENT;
    /* The seal of a restore includes the own cuts, and depends only on the version. */
    if (!role_writes_cuts(m->archive->role))
        return ERR_NOT_PRIMARY;
    /* The newest cut of the bucket must outlast any number of failed writes. */
    if (archive_is_own_cut(&m->archive->ownership, command->previous_id))
        archive_add_own_cut(&m->archive->ownership, command->previous_id);
    archive_add_own_cut(&m->archive->ownership, command->id);
    return 0;
}
