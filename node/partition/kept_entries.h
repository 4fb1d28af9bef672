/* A kept entry is a state entry whose content the snapshot does not repeat (BATCH_STATE_KEPT). It holds its
 * segment and the later ones, even below the log start offset, until it is unneeded or was appended again. */
#ifndef PARTITION_KEPT_ENTRIES_H
#define PARTITION_KEPT_ENTRIES_H

#include <stdint.h>

/* The kept entries that the applied state needs. An index is UINT64_MAX if there is no such entry. */
struct kept_entries {
    uint64_t bytes;
    uint64_t first_index;
    /* The first one that this replica could not produce again from another durable file. A replica with a
     * full disk deletes the segments before it, because it could not store a copy otherwise. */
    uint64_t first_uncopied_index;
    uint64_t log_first_index; /* Input: an earlier entry counts only if this replica can produce it again. */
    uint64_t from_index;      /* Input: an earlier entry does not count. */
};

#endif
