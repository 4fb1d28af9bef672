/* Looks up a command in the table that commands.h describes. */
#ifndef CLUSTER_METADATA_LOG_COMMAND_TABLE_H
#define CLUSTER_METADATA_LOG_COMMAND_TABLE_H

#include "node/cluster/metadata/commands.h"

/* Returns NULL if this version does not know the command. */
const struct command_type *command_type_of(const Flotilla__MetadataCommand *command);

/* The commands that the remaining functions receive must be known. */

/* Runs the check of the command's row. The retry of an applied command passes. */
command_check_fn command_check;
/* Writes the fields of the controller's log line, or an empty text if there is none. */
void command_describe(const Flotilla__MetadataCommand *command, char *text, size_t text_size);
/* These two return false if the cluster's role rules out the command, or every command of the entry. */
bool command_is_permitted(const struct metadata *m, const Flotilla__MetadataCommand *command);
bool metadata_entry_is_permitted(const struct metadata *m, const Flotilla__MetadataEntry *entry);
/* Returns true if the entry would make any change that only a primary permits. */
bool metadata_entry_needs_primary(const struct metadata *m, const Flotilla__MetadataEntry *entry);
enum space_demand metadata_entry_demand(const struct metadata *m, const Flotilla__MetadataEntry *entry);

#endif
