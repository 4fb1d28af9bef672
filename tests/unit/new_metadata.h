/* The cluster metadata for a test that fakes the rest of the node. */
#ifndef UNIT_NEW_METADATA_H
#define UNIT_NEW_METADATA_H

#include "node/cluster/metadata/metadata_tables.h"

/* Returns empty metadata at this feature level. Free it with metadata_destroy. */
static inline struct metadata *new_metadata_at_level(uint32_t level)
{
    struct metadata *m = metadata_create();
    m->feature_level = level;
    return m;
}

/* The same at the highest level, as in a new cluster. */
static inline struct metadata *new_metadata(void)
{
    return new_metadata_at_level(FEATURE_LEVEL_MAX);
}

#endif
