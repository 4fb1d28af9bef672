/* The objects that the cores of a host share (docs/decisions/0016-a-node-for-each-core.md).
 *
 * app/host_shared.c creates them before the first node starts, and destroys them after the last has stopped.
 * The members do not change in between. Each object has its own lock, and never blocks a loop until another
 * core has run, because the simulator runs all cores on one thread.
 *
 * The env of a core stays valid until all nodes of the host have stopped, so an object may post to a core
 * whose node has just stopped. No `struct buf` may pass between cores, because its references are not
 * atomic. */
#ifndef ENV_HOST_SHARED_H
#define ENV_HOST_SHARED_H

#include <stdint.h>

struct host_shared {
    uint32_t core_count;        /* Only the cores below this number use these objects. */
    struct spread *spread;      /* frontend/common/spread.h */
    struct host_limits *limits; /* session/host_limits.h */
    struct audit_file *audit;   /* security/audit_file.h */
    struct disk_state *disk;    /* storage/disk_state.h */
    struct wal_shared *wal;     /* storage/wal/wal_shared.h */
};

#endif
