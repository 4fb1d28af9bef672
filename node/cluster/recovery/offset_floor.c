#include "node/cluster/recovery/offset_floor.h"

#include "node/cluster/metadata/metadata_tables.h"
#include "proto/queue/message.h"
#include "proto/util/minmax.h"

#define ORIGIN_MS        INT64_C(1672531200000) /* 2023-01-01 */
#define CLOCK_OFFSET_MAX (INBOX_FIRST_OFFSET / 10 * 9)
#define DISTANCE_MIN     (INT64_C(1) << 32)
enum { OFFSETS_PER_MS = 1000, PERIOD_MS = 1 << 30 };

/* The offset normally depends on the time alone, because the lost records may have included a skip. If the
 * clock is evidently wrong, the distance still grows with the time, for a period of 12 days. */
int64_t offset_after_loss(int64_t time_ms, int64_t end_offset)
{
    if (time_ms > ORIGIN_MS + end_offset / OFFSETS_PER_MS &&
        time_ms < ORIGIN_MS + CLOCK_OFFSET_MAX / OFFSETS_PER_MS)
        return (time_ms - ORIGIN_MS) * OFFSETS_PER_MS;
    return end_offset + DISTANCE_MIN + max_i64(time_ms, 0) % PERIOD_MS * OFFSETS_PER_MS;
}

void offset_floor_raise_all(struct metadata *m, int64_t offset)
{
    m->recovery.offset_floor = max_i64(m->recovery.offset_floor, offset);
    for (struct topic_entry *topic = m->topics_by_id; topic != NULL; topic = topic->by_id.next) {
        if (topic->meta.config.is_migrating || topic->meta.offset_floor >= offset)
            continue;
        topic->meta.offset_floor = offset;
        tables_note_change(m, topic);
    }
}
