/* Locates an offset in a log's files by the sparse index, without reading them. */
#ifndef STORAGE_LOG_LOG_OFFSETS_H
#define STORAGE_LOG_LOG_OFFSETS_H

#include <stdint.h>

struct log;

/* Returns the index of an entry at or shortly before the one that has `offset`, which must be in the log. */
uint64_t log_index_near(const struct log *log, int64_t offset);
/* Returns the size of the entries from `offset` on. The result is exact at the boundary of a segment, and
 * may otherwise be too low by one step of the sparse index. It never grows with the offset. */
uint64_t log_bytes_from(const struct log *log, int64_t offset);

#endif
