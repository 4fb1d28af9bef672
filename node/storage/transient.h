/* Classifies I/O errors. A full disk or a lack of file descriptors is transient and loses no data, so the
 * operation is retried. Any other write error permanently fails the log or the journal. */
#ifndef STORAGE_TRANSIENT_H
#define STORAGE_TRANSIENT_H

#include "proto/error.h"
#include <stdbool.h>

static inline bool error_is_transient(int status)
{
    return status == ERR_NO_SPACE || status == ERR_TOO_MANY_FILES;
}

#endif
