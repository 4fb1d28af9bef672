/* The private functions of the archive's state and of the clone job. */
#ifndef CLUSTER_METADATA_ARCHIVE_ARCHIVE_TABLES_H
#define CLUSTER_METADATA_ARCHIVE_ARCHIVE_TABLES_H

#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/metadata_tables.h"

/* Fills `record`, which points into `a`. Returns it, or NULL if the state was never set. */
Flotilla__ArchiveRecord *archive_encode(const struct archive_meta *a, Flotilla__ArchiveRecord *record);
int archive_decode(struct archive_meta *a, const Flotilla__ArchiveRecord *record);

command_apply_fn command_set_archive, command_announce_cut;
command_apply_fn command_change_clone;

#endif
