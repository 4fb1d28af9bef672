/* The versions of everything that nodes send to each other and store: metadata commands and fields, log entry
 * types, peer frames and files.
 *
 * Until version 1.0, a change of a format adds no feature level, and clusters of mixed formats need not work.
 * The developer increases PEER_PROTOCOL_VERSION, DATA_FORMAT_VERSION or both instead. A rolling restart works
 * between builds in which both are equal.
 *
 * From version 1.0 on, such a change needs a new feature level. A binary supports a range of levels. The
 * cluster has one level, which is stored in the cluster metadata (metadata_feature_level) and only rises.
 * Invariants:
 *
 * - No node writes or sends anything whose level is above the cluster's, so a cluster can run a mix of
 *   binaries, and each node can return to its previous binary until the level is raised.
 * - The cluster's level is never above the maximum of any of its nodes (cluster/upgrade/upgrade.c). */
#ifndef BASE_FEATURE_LEVEL_H
#define BASE_FEATURE_LEVEL_H

#include <stdint.h>

enum {
    /* Increase it if the previous build would misread a frame or a replicated entry. The handshake rejects a
     * peer with another version (rpc/inbound.c). The clients' protocol has its own (proto/frame.h). */
    PEER_PROTOCOL_VERSION = 1,

    /* Increase it if the previous build would misread a file or a stored entry. A node records its version in
     * the identity file, and rejects a directory with another one without changing it (storage/data_dir.c).
     */
    DATA_FORMAT_VERSION = 1,

    /* The feature levels that this binary supports. A new cluster starts at the lowest. */
    FEATURE_LEVEL_MIN = 1,
    FEATURE_LEVEL_MAX = 1,
};

/* An inclusive range of levels. */
struct feature_range {
    uint32_t min;
    uint32_t max;
};

#endif
