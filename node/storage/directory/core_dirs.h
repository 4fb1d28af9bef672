/* The directories of a host's cores. Core 0 uses the data directory itself (data_dir.h).
 *
 *    <data>/cores/wanted    the number of cores at the last start (text with a CRC)
 *    <data>/cores/<core>/   the data directory of a further core
 *
 * A host that has always had one core has neither. All functions block. */
#ifndef STORAGE_DIRECTORY_CORE_DIRS_H
#define STORAGE_DIRECTORY_CORE_DIRS_H

#include "node/storage/directory/identity.h"

void core_dir_path(const char *data_dir, uint32_t core, char out[FORMAT_PATH_MAX]);
/* Returns a bit for each core above 0 that has a directory, including the cores that no longer run. */
uint64_t core_dirs_list(struct env *env, const char *data_dir);
/* Applies identity_check_version to the directories of all cores, whose levels differ during an upgrade. */
int core_dirs_check_version(struct env *env, const char *data_dir, struct error *error);
/* Creates the directory of the core `identity->node_id`, unless it has one. Can be repeated after a crash at
 * any point. Returns 0 or an I/O error, like the next function. */
int core_dir_create(struct env *env, const char *data_dir, const struct identity *identity);
/* Durably removes the directory of a core above 0, which must not be open. */
int core_dir_remove(struct env *env, const char *data_dir, uint32_t core);

/* Returns the number in cores/wanted, or 0 if the file is missing, corrupt or of another version. */
uint32_t core_dirs_read_wanted(struct env *env, const char *data_dir);
/* Durably stores the number, if it has changed. */
int core_dirs_write_wanted(struct env *env, const char *data_dir, uint32_t cores);

#endif
