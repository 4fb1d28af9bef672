/* Sends the changes of archive_changes.h to the controller. */
#include "node/cluster/archive_changes.h"
#include "node/cluster/common/view.h"
#include "node/cluster/metadata/archive/archive_tables.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/operations/pending.h"

void cluster_set_archive(struct cluster *c, struct cluster_op *op, const struct archive_meta *wanted,
                         void (*cb)(struct cluster_op *op))
{
    cluster_set_archive_at(c, op, wanted, 0, cb);
}

void cluster_set_archive_at(struct cluster *c, struct cluster_op *op, const struct archive_meta *wanted,
                            uint64_t version, void (*cb)(struct cluster_op *op))
{
    Flotilla__SetArchive body = FLOTILLA__SET_ARCHIVE__INIT;
    Flotilla__ArchiveRecord record;
    (void)archive_encode(wanted, &record);
    record.revision = env_random(cluster_env(c)) | 1;
    body.expected_revision = wanted->revision;
    body.expected_version = version;
    body.record = &record;
    cluster_submit(c, op, METADATA_COMMAND(SET_ARCHIVE, .set_archive = &body), cb);
}

void cluster_set_integrity(struct cluster *c, struct cluster_op *op, const struct archive_meta *wanted,
                           void (*cb)(struct cluster_op *op))
{
    Flotilla__SetArchive body = FLOTILLA__SET_ARCHIVE__INIT;
    Flotilla__ArchiveRecord record;
    body.record = archive_encode(wanted, &record);
    body.expected_revision = wanted->revision;
    body.integrity_revision = env_random(cluster_env(c)) | 1;
    cluster_submit(c, op, METADATA_COMMAND(SET_ARCHIVE, .set_archive = &body), cb);
}

void cluster_announce_cut(struct cluster *c, struct cluster_op *op, uint64_t id, uint64_t previous_id,
                          void (*cb)(struct cluster_op *op))
{
    Flotilla__AnnounceCut body = FLOTILLA__ANNOUNCE_CUT__INIT;
    body.id = id;
    body.previous_id = previous_id;
    cluster_submit(c, op, METADATA_COMMAND(ANNOUNCE_CUT, .announce_cut = &body), cb);
}

void cluster_change_clone(struct cluster *c, struct cluster_op *op, const Flotilla__ChangeClone *change,
                          void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__ChangeClone body = *change;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_CHANGE_CLONE;
    request.change_clone = &body;
    operation_change_membership(c, op, &request, cb);
}
