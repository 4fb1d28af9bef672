/* Classifies the errors of file operations, and advises the operator on them. */
#ifndef STORAGE_IO_ERROR_H
#define STORAGE_IO_ERROR_H

#include "proto/error.h"
#include <stdbool.h>

/* A full disk or a lack of file descriptors is transient and loses no data, so the operation is retried. Any
 * other write error permanently fails the log or the journal. */
static inline bool error_is_transient(int status)
{
    return status == ERR_NO_SPACE || status == ERR_TOO_MANY_FILES;
}

/* Returns advice to append to the error message about an unusable file or directory of the data directory, or
 * "" if there is none for this error. */
const char *data_dir_advice(int status);

#endif
