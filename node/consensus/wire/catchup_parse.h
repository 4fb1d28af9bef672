/* Verifies the batches in a catch-up response, and converts them to log entries. */
#ifndef CONSENSUS_WIRE_CATCHUP_PARSE_H
#define CONSENSUS_WIRE_CATCHUP_PARSE_H

#include "node/storage/log/log.h"

/* Verifies the batches in `bytes` and converts them to log entries that start at `first_index` and
 * `next_offset`. A `next_offset` of -1 is not checked. Returns the number of entries or ERR_CORRUPT. The
 * caller frees `*entries` and releases their slices. */
int catchup_parse(const struct slice *bytes, uint64_t first_index, int64_t next_offset,
                  uint32_t max_batch_bytes, struct log_entry **entries);
/* These functions shorten a gap, so that it begins at, or ends before, the entry `index` with the given
 * offset. They return false if the entry is no gap or does not contain that position. */
bool catchup_begin_gap_at(struct log_entry *entry, uint64_t index, int64_t offset);
bool catchup_end_gap_at(struct log_entry *entry, uint64_t index, int64_t offset);

#endif
