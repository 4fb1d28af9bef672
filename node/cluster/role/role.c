/* Enforces and reports the cluster's role; see role.h. */
#include "node/cluster/role/role.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/recovery/loss_tracking.h"
#include "node/cluster/role/role_outlook.h"
#include "node/cluster/role/role_state.h"
#include "node/consensus/image.h"

static const struct archive_meta *archive_of(const struct cluster *c)
{
    return metadata_archive(cluster_metadata(c));
}

enum cluster_role cluster_role(const struct cluster *c)
{
    if (archive_of(c)->role != ROLE_PRIMARY)
        return archive_of(c)->role;
    if (role_state_of(c)->logged != ROLE_PRIMARY)
        return role_state_of(c)->logged;
    /* The finding follows the metadata with a delay, in which a new topic or queue may already be used. */
    bool is_obsolete = role_state_of(c)->finding.role == ROLE_UNASSIGNED && archive_of(c)->is_assigned;
    if (role_state_of(c)->finding.role != ROLE_PRIMARY && !is_obsolete)
        return role_state_of(c)->finding.role;
    return known_losses_stop_writes(cluster_metadata(c)) ? ROLE_OUTDATED : ROLE_PRIMARY;
}

bool cluster_is_checking_role(const struct cluster *c)
{
    const struct role_finding *f = &role_state_of(c)->finding;
    return (f->is_checking || loss_report_is_due(c) ||
            (f->expires_ms != 0 && env_uptime_ms(cluster_env(c)) >= f->expires_ms)) &&
           cluster_role(c) == ROLE_PRIMARY;
}

void cluster_set_role_finding(struct cluster *c, struct role_finding finding)
{
    if (cluster_phase(c) == CLUSTER_RUNNING && (finding.role != role_state_of(c)->finding.role ||
                                                finding.is_checking != role_state_of(c)->finding.is_checking))
        cluster_wake(c);
    role_state_of(c)->finding = finding;
}

static int check_write(const struct cluster *c)
{
    return cluster_role(c) != ROLE_PRIMARY ? ERR_NOT_PRIMARY
           : cluster_is_checking_role(c)   ? ERR_NOT_LEADER
                                           : 0;
}

const char *cluster_write_rejection(const struct cluster *c)
{
    return role_rejection(cluster_role(c));
}

const char *cluster_error_text(const struct cluster *c, int error)
{
    bool is_about_role = error == ERR_NOT_PRIMARY || error == cluster_consumer_error(c, ERR_NOT_PRIMARY);
    const char *rejection = is_about_role ? cluster_write_rejection(c) : NULL;
    return rejection != NULL ? rejection : error_text(error);
}

bool cluster_awaits_definitions(const struct cluster *c)
{
    enum cluster_role role = cluster_role(c);
    return role == ROLE_UNASSIGNED || role == ROLE_RESTORING || role == ROLE_STANDBY;
}

int cluster_consumer_error(const struct cluster *c, int error)
{
    return error == ERR_NOT_PRIMARY && cluster_role(c) == ROLE_SUPERSEDED ? ERR_CLUSTER_MISMATCH : error;
}

bool cluster_is_active(const struct cluster *c)
{
    return archive_is_active(archive_of(c)) && check_write(c) == 0;
}

int64_t cluster_paused_ms(const struct cluster *c)
{
    return archive_of(c)->is_paused ? archive_of(c)->paused_ms : INT64_MAX;
}

int64_t cluster_restored_producer_id(const struct cluster *c)
{
    return metadata_restored_producer_id(cluster_metadata(c));
}

static int check_proposal(void *cluster, uint64_t raft_group_id)
{
    return raft_group_id == METADATA_GROUP_ID ? 0 : check_write(cluster);
}

/* Applying an entry enforces only the stored role, so a finding must stop the whole entry here. */
int role_check_entry(const struct cluster *c, const Flotilla__MetadataEntry *entry)
{
    const struct metadata *m = cluster_metadata(c);
    if (!metadata_entry_is_permitted(m, entry))
        return ERR_NOT_PRIMARY;
    /* The check may end with the record of a loss, which skips the next ids. */
    if (cluster_is_checking_role(c) && entry->command != NULL &&
        entry->command->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_ALLOCATE_PRODUCER_IDS)
        return ERR_NOT_LEADER;
    return archive_of(c)->role == ROLE_PRIMARY && metadata_entry_needs_primary(m, entry) ? check_write(c) : 0;
}

static void note_logged_role(void *data, const struct slice *batch)
{
    struct cluster *c = data;
    struct batch_reader reader;
    struct record record;
    if (batch_reader_init(&reader, batch->data, batch->size, batch->size) != 0)
        return;
    while (batch_reader_next(&reader, &record) == 1) {
        Flotilla__MetadataEntry *entry =
            flotilla__metadata_entry__unpack(NULL, record.value_size, record.value);
        const Flotilla__MetadataCommand *m = entry != NULL ? entry->command : NULL;
        const Flotilla__ArchiveRecord *archive =
            m != NULL && m->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_SET_ARCHIVE &&
                    m->set_archive->integrity_revision == 0
                ? m->set_archive->record
                : NULL;
        if (archive != NULL && archive->role < CLUSTER_ROLES)
            role_state_of(c)->logged = (enum cluster_role)archive->role;
        flotilla__metadata_entry__free_unpacked(entry, NULL);
    }
    batch_reader_close(&reader);
}

/* After a restart the metadata begins at its last snapshot, and partitions can elect leaders before it has a
 * controller. They would accept writes that no standby receives. */
void role_start(struct cluster *c)
{
    const struct raft_group *group =
        consensus_running_group(cluster_options(c)->consensus, METADATA_GROUP_ID);
    if (group != NULL)
        raft_group_each_unapplied(group, note_logged_role, c);
    consensus_set_gate(cluster_options(c)->consensus, check_proposal, c);
}

void role_step(struct cluster *c)
{
    struct role_state *r = role_state_of(c);
    if (r->logged != ROLE_PRIMARY && cluster_metadata_current(c))
        r->logged = ROLE_PRIMARY;
    bool has_changed = r->reported != cluster_role(c) || r->was_paused != archive_of(c)->is_paused;
    if (!has_changed && r->was_checking == cluster_is_checking_role(c))
        return;
    r->reported = cluster_role(c);
    r->was_paused = archive_of(c)->is_paused;
    r->was_checking = cluster_is_checking_role(c);
    if (has_changed)
        LOG(cluster_logger(c), LOG_INFO, "the cluster's role has changed", "role=%s paused=%s",
            role_name(r->reported), r->was_paused ? "true" : "false");
    if (cluster_options(c)->queues_changed != NULL)
        cluster_options(c)->queues_changed(cluster_options(c)->data);
}

void role_check(const struct cluster *c, struct problem_list *list)
{
    enum cluster_role role = cluster_role(c);
    if (role == ROLE_SUPERSEDED)
        problem_add(list, PROBLEM_SUPERSEDED,
                    "a standby has been promoted, so this cluster accepts no writes");
    else if (role == ROLE_DEMOTED)
        problem_add(list, PROBLEM_DEMOTED, "the cluster is demoted, and accepts no writes");
    else if (role == ROLE_RESUMING)
        problem_add(list, PROBLEM_DEMOTED, "the cluster accepts no writes until it has reached its archive");
    if (archive_of(c)->is_paused)
        problem_add(list, PROBLEM_RESTORE_UNFINISHED,
                    "retention, compaction, expiry and webhooks are paused until flotilla restore finish");
}
