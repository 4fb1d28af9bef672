/* Checks commands against the total size of the metadata; see metadata_space.h. */
#include "node/cluster/metadata/log/metadata_space.h"
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/util/units.h"

enum {
    GROWTH_MAX = 4, /* A command adds at most this multiple of its own size to a snapshot. */
    /* A measurement blocks the event loop as a snapshot does. It is repeated only after this time, or after
     * commands of 1/MEASURE_SHARE of the capacity. */
    MEASURE_INTERVAL_S = 5,
    MEASURE_SHARE = 128,
    RESERVE_SHARE = 32, /* Only administrators may add to this part of the capacity. */
};

void metadata_space_note_snapshot(struct metadata_space *space, size_t bytes, uint64_t now_ns)
{
    space->measured_bytes = bytes;
    space->measured_ns = now_ns;
    space->applied_bytes = 0;
}

static void measure_if_due(struct metadata_space *space, const struct metadata *m, uint64_t now_ns)
{
    bool is_old = now_ns - space->measured_ns >= MEASURE_INTERVAL_S * NS_PER_S;
    if (space->applied_bytes <= (is_old ? 0 : space->capacity_bytes / MEASURE_SHARE))
        return;
    struct bytes snapshot = {0};
    metadata_snapshot(m, &snapshot);
    metadata_space_note_snapshot(space, snapshot.size, now_ns);
    bytes_close(&snapshot);
}

static bool admits(struct metadata_space *space, const struct metadata *m, enum space_demand demand,
                   size_t pending_bytes, uint64_t now_ns)
{
    if (demand == SPACE_EXEMPT)
        return true;
    size_t limit = demand == SPACE_ADDITION ? space->capacity_bytes / 4 * 3 : space->capacity_bytes / 6 * 5;
    if (space->measured_bytes + GROWTH_MAX * space->applied_bytes + pending_bytes > limit)
        measure_if_due(space, m, now_ns);
    return space->measured_bytes + space->applied_bytes + pending_bytes <= limit;
}

bool metadata_space_admits(struct metadata_space *space, const struct metadata *m,
                           const Flotilla__MetadataEntry *entry, size_t pending_bytes, uint64_t now_ns)
{
    return admits(space, m, metadata_entry_demand(m, entry), pending_bytes, now_ns);
}

bool metadata_space_has_room(struct metadata_space *space, const struct metadata *m, size_t bytes,
                             uint64_t now_ns)
{
    return admits(space, m, SPACE_ADDITION, bytes + space->capacity_bytes / RESERVE_SHARE, now_ns);
}
