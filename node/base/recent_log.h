/* Reads a logger's ring buffer for remote operators, who may lack the right to read messages. */
#ifndef BASE_RECENT_LOG_H
#define BASE_RECENT_LOG_H

#include "node/base/logger.h"

/* Returns the most recent lines, oldest first, as one string that the caller frees. The quoted field
 * `detail`, which is the only one that may cite a part of a message, is emptied. */
char *logger_copy_recent(const struct logger *l);

#endif
