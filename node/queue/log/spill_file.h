/* A file that holds batches of a transient queue in place of memory. It is written once and never synced,
 * because it does not outlive the process. Its checksum stays in memory.
 *
 * All functions run on the event loop. Workers do the I/O, and no callback runs from inside a call. */
#ifndef QUEUE_LOG_SPILL_FILE_H
#define QUEUE_LOG_SPILL_FILE_H

#include "node/base/buf.h"
#include "node/env/env.h"

struct spill_file;
struct spill_read;

/* Starts to write the bytes to a new file, and creates the directory if necessary. `done` reports 0 or the
 * error of a file operation. */
struct spill_file *spill_file_create(struct env *env, const char *directory, const char *name,
                                     struct slice bytes, void (*done)(void *data, int status), void *data);
/* Prevents `done`, and removes the file after the pending reads, which still complete. */
void spill_file_destroy(struct spill_file *file);

/* Reads the entire file, whose write must have succeeded. `done` reports 0 and the bytes, which are valid
 * during the call; or ERR_CORRUPT or the error of a file operation. */
struct spill_read *spill_file_read(struct spill_file *file,
                                   void (*done)(void *data, int status, struct slice bytes), void *data);
void spill_read_stop(struct spill_read *read); /* Only before its callback. */

#endif
