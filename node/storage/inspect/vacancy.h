/* Finds out whether the directory of a core that does not run may be removed. It blocks. */
#ifndef STORAGE_INSPECT_VACANCY_H
#define STORAGE_INSPECT_VACANCY_H

#include "node/env/env.h"

/* Returns true if the core's directory has no replica but the metadata log, and no discarded one. A replica
 * that exists only in the WAL counts too. */
bool core_dir_is_vacant(struct env *env, const char *data_dir, uint32_t core);
/* Returns true if a core's directory has a replica that the operator has discarded, or cannot be read.
 * [worker] */
bool directory_has_discarded(struct env *env, const char *path);

#endif
