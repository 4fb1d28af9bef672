/* The versions of everything that nodes send to each other and store.
 *
 * The formats of 1.0.0-rc.2 are feature level 1, and every later addition needs a higher one (features.h,
 * docs/internals/feature-levels.md). A binary supports a range of levels. The cluster has one level, which is
 * stored in the cluster metadata (metadata_feature_level) and only rises. Invariants:
 *
 * - No node writes or sends anything whose level is above the cluster's, so a cluster can run a mix of
 *   binaries, and each node can return to its previous binary until the level is raised.
 * - The cluster's level is never above the maximum of any of its nodes (cluster/upgrade/upgrade.c). */
#ifndef BASE_FEATURE_LEVEL_H
#define BASE_FEATURE_LEVEL_H

#include <stdint.h>

enum {
    /* Changing one of these two would rule out a rolling upgrade, so they stay the same in all of 1.x. The
     * handshake rejects a peer with another protocol (rpc/inbound.c), and a node rejects a directory with
     * another format (storage/identity.c). The clients' protocol has its own version (proto/frame.h). */
    PEER_PROTOCOL_VERSION = 2, /* 1.0.0-rc.1 had version 1. */
    DATA_FORMAT_VERSION = 1,

    /* The feature levels that this binary supports. Every metadata log begins at the lowest, which therefore
     * stays the same too. */
    FEATURE_LEVEL_MIN = 1,
    FEATURE_LEVEL_MAX = 2,

    FEATURE_LEVEL_1_1 = 2, /* The formats that version 1.1 adds. */
};

/* An inclusive range of levels. */
struct feature_range {
    uint32_t min;
    uint32_t max;
};

#endif
