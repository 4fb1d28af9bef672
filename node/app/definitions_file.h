/* Applies the file of the setting definitions-file after the start
 * (docs/decisions/0059-apply-runs-in-the-node.md).
 *
 * The cluster remembers the digests of the last files that it has applied, so a restart or another node with
 * the same file changes nothing. The node serves clients meanwhile, and reports a problem while it repeats an
 * attempt that fails. */
#ifndef APP_DEFINITIONS_FILE_H
#define APP_DEFINITIONS_FILE_H

#include "node/monitor/monitoring.h"
#include "node/service/service.h"
#include "proto/error.h"

struct definitions_file;

/* Reads and checks the file. Returns 0, or ERR_INVALID_CONFIG and a message. */
int definitions_file_read(struct env *env, const char *path, struct definitions_file **file,
                          struct error *error);
/* `has_just_switched` is true if this start of the node is the first one on restored data. */
void definitions_file_start(struct definitions_file *file, const struct monitoring *monitoring,
                            bool has_just_switched);
/* These two accept NULL. The first starts no further attempt, and cancels the current one. */
void definitions_file_stop(struct definitions_file *file);
/* Calls `done` once that attempt has ended, possibly before it returns. */
void definitions_file_await(struct definitions_file *file, void (*done)(void *data), void *data);
void definitions_file_free(struct definitions_file *file); /* Accepts NULL. */

#endif
