/* Repairs a corrupt range of a segment in place, with the same batches from another replica (decision 184).
 *
 * The range lies between two positions of the index, whose digests identify its batches. A patch therefore
 * restores exactly what the file had, and a crash during it does no harm. A replica that has compacted the
 * range differently cannot supply it.
 *
 * The log calls log_options.needs_patch, and its owner ends the patch with log_patch_offer or
 * log_patch_abort, at the latest before log_close. Only the reads that have found corruption wait. */
#ifndef STORAGE_LOG_LOG_PATCH_H
#define STORAGE_LOG_LOG_PATCH_H

#include "node/storage/log/log.h"

/* Returns true if `batches` are the requested ones. The log then writes a copy, and repeats the reads. */
bool log_patch_offer(struct log *log, const void *batches, size_t size);
/* Marks the log as corrupt and fails it, unless the range has been removed or replaced meanwhile. */
void log_patch_abort(struct log *log);

#endif
