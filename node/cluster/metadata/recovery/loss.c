/* The offset floor follows from the time, and the other counters follow from the floor. A fixed distance
 * would not do, because the lost history may itself have recorded a loss. */
#include "node/cluster/metadata/recovery/loss.h"

#include "node/base/logger.h"
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/deleted_names.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "proto/kafka/migration.h"
#include "proto/node_id.h"
#include "proto/queue/message.h"
#include "proto/util/minmax.h"
#include <inttypes.h>

#define ORIGIN_MS            INT64_C(1672531200000) /* 2023-01-01 */
#define CLOCK_OFFSET_MAX     (INBOX_FIRST_OFFSET / 10 * 9)
#define WRONG_CLOCK_DISTANCE (INT64_C(1) << 32)
enum { OFFSETS_PER_MS = 1000, PERIOD_MS = 1 << 30 };
/* Skips in quick succession carry a log slightly ahead of a correct clock. */
enum { DISTANCE_MIN = 1000000, LEAD_MAX_MS = 60000, SCHEMA_DISTANCE_MIN = 100 };
/* Terms and schema ids have 31 bits. Queue ids must differ from the producer ids that scramble them. */
enum { OFFSETS_PER_TERM = 1000000, OFFSETS_PER_SCHEMA_ID = 500000, OFFSETS_PER_QUEUE_ID = 10 };

/* ---- offsets ---- */

static int64_t time_of(int64_t offset)
{
    return ORIGIN_MS + offset / OFFSETS_PER_MS;
}

static bool is_plausible(int64_t time_ms, int64_t end_offset)
{
    return time_ms > time_of(end_offset) - LEAD_MAX_MS && time_ms < time_of(CLOCK_OFFSET_MAX);
}

/* If the clock is evidently wrong, the distance still grows with the time, for a period of 12 days. */
int64_t offset_after_loss(int64_t time_ms, int64_t end_offset)
{
    if (is_plausible(time_ms, end_offset))
        return max_i64((time_ms - ORIGIN_MS) * OFFSETS_PER_MS, end_offset + DISTANCE_MIN);
    return end_offset + WRONG_CLOCK_DISTANCE + max_i64(time_ms, 0) % PERIOD_MS * OFFSETS_PER_MS;
}

/* A floor that is ahead of the clock advances by the time since the last loss. */
static int64_t next_floor(const struct metadata *m, const Flotilla__Loss *loss)
{
    const struct recovery_tables *r = &m->recovery;
    int64_t time_ms = loss->time_ms;
    if (r->offset_floor > 0 && !is_plausible(time_ms, r->offset_floor))
        time_ms += time_of(r->offset_floor) - r->loss_ms;
    return offset_after_loss(time_ms, max_i64(loss->end_offset, r->offset_floor));
}

int64_t loss_floor_of_new_log(const struct metadata *m, int64_t own_floor)
{
    if (own_floor <= 0 || own_floor > m->recovery.offset_floor)
        return max_i64(own_floor, m->recovery.offset_floor);
    return next_floor(m, &(Flotilla__Loss){.time_ms = time_of(own_floor)});
}

int64_t loss_floor_of_queue(const struct metadata *m, const char *vhost, const char *name, int64_t created_ms)
{
    return deleted_names_has(m, vhost, name) ? offset_after_loss(created_ms, 0) : 0;
}

struct log_floor loss_floor_of_log(const struct topic_meta *topic, const struct partition_meta *partition)
{
    struct log_floor floor = {topic->offset_floor, topic->offset_jump,
                              !topic->internal && topic->queue_id == 0};
    if (partition->offset_floor > floor.offset) {
        floor.offset = partition->offset_floor;
        floor.jump = partition->offset_jump;
    }
    if (!floor.allows_small_jump)
        floor.jump = 0;
    return floor;
}

bool loss_covers(const struct metadata *m, int64_t time_ms, int64_t end_offset)
{
    return time_ms <= m->recovery.loss_ms && end_offset < m->recovery.offset_floor;
}

void loss_check_clock(const struct metadata *m, const Flotilla__Loss *loss, struct logger *logger)
{
    int64_t end_offset = max_i64(loss->end_offset, m->recovery.offset_floor);
    if (!is_plausible(loss->time_ms, end_offset))
        LOG(logger, LOG_WARN,
            "the clock is wrong, or was at an earlier recovery; check it, and restart the clients",
            "time_ms=%" PRId64 " expected_after_ms=%" PRId64, loss->time_ms, time_of(end_offset));
}

/* ---- terms ---- */

uint64_t loss_term_floor(int64_t offset_floor)
{
    if (offset_floor <= 0)
        return 0;
    return MIGRATION_FIRST_EPOCH + (uint64_t)min_i64(offset_floor, INBOX_FIRST_OFFSET) / OFFSETS_PER_TERM;
}

uint64_t loss_term_distance(const struct metadata *m, const Flotilla__Loss *loss, uint64_t term)
{
    uint64_t floor = loss_term_floor(next_floor(m, loss));
    return floor - (term <= floor ? term : loss_term_floor(m->recovery.offset_floor));
}

/* ---- applying ---- */

struct floor_change {
    int64_t from, to;
};

/* Returns the counter's share of the new floor. A counter that is beyond that advances as the floor does. */
static int64_t advance(int64_t counter, struct floor_change floor, int64_t offsets_per_id, int64_t distance)
{
    if (floor.to / offsets_per_id >= counter + distance)
        return floor.to / offsets_per_id;
    return counter + distance + (floor.to - floor.from) / offsets_per_id;
}

static int64_t raise_floor(int64_t own, int64_t floor, const Flotilla__Loss *loss)
{
    return own < floor ? floor : offset_after_loss(loss->time_ms, own);
}

static void raise_floor_of_log(struct metadata *m, struct topic_entry *topic, struct partition_meta *p,
                               int64_t floor, const Flotilla__Loss *loss)
{
    p->offset_floor = raise_floor(loss_floor_of_log(&topic->meta, p).offset, floor, loss);
    p->offset_jump = loss->offset_jump;
    tables_note_change(m, topic);
}

/* Ends all transactions and group memberships, which the coordinators do when they enter the floor's term.
 * The restored id exceeds the recovered one, as after every such end at which the topics do not skip. */
static void restart_coordinators(struct metadata *m, const Flotilla__Loss *loss)
{
    m->recovery.first_producer_id = m->next_producer_id;
    m->recovery.restored_producer_id = ++m->next_producer_id;

    for (struct topic_entry *topic = m->topics_by_id; topic != NULL; topic = topic->by_id.next)
        for (uint32_t i = 0; topic->meta.internal && i < topic->meta.partition_count; i++)
            raise_floor_of_log(m, topic, &topic->meta.partitions[i], next_floor(m, loss), loss);
}

void loss_apply_to_logs(struct metadata *m, const Flotilla__Loss *loss)
{
    bool has_coordinator = false;
    for (size_t i = 0; i < loss->n_raft_group_ids; i++) {
        struct topic_entry *topic;
        struct partition_meta *p = tables_partition(m, loss->raft_group_ids[i], &topic);
        if (p != NULL && topic->meta.internal)
            has_coordinator = true;
        else if (p != NULL)
            raise_floor_of_log(m, topic, p, next_floor(m, loss), loss);
    }
    if (has_coordinator)
        restart_coordinators(m, loss);
}

static bool is_lost(const struct metadata *m, uint32_t node_id, struct lost_hosts lost)
{
    for (size_t i = 0; i < lost.count; i++)
        if (lost.ids[i] == host_of_node(node_id))
            return true;
    return metadata_node(m, node_id) == NULL;
}

bool loss_spares_log(const struct metadata *m, const struct topic_meta *topic,
                     const struct partition_meta *partition, struct lost_hosts lost)
{
    if (topic->internal)
        return false;

    const struct node_set voters = partition_voters(partition);
    struct node_set surviving = voters;
    for (unsigned i = 0; i < partition->replica_count; i++) {
        if (!is_lost(m, partition->replicas[i], lost))
            continue;
        if (partition->move != NULL)
            return false; /* The move may have changed the voters since its last report. */
        node_set_remove(&surviving, partition->replicas[i]);
    }
    return node_set_is_majority(&surviving, &voters);
}

/* Sets the floor of later logs, and moves all other counters with it. */
static void advance_counters(struct metadata *m, const Flotilla__Loss *loss)
{
    const struct floor_change floor = {m->recovery.offset_floor, next_floor(m, loss)};
    m->recovery.offset_floor = floor.to;
    m->recovery.offset_jump = loss->offset_jump;
    m->recovery.loss_ms = loss->time_ms;

    m->next_producer_id = advance(m->next_producer_id, floor, 1, DISTANCE_MIN);
    m->recovery.first_producer_id = m->recovery.restored_producer_id = m->next_producer_id;
    m->queues->last_queue_id =
        (uint64_t)advance((int64_t)m->queues->last_queue_id, floor, OFFSETS_PER_QUEUE_ID, DISTANCE_MIN);
    int64_t schema_id = advance(m->schemas->last_id, floor, OFFSETS_PER_SCHEMA_ID, SCHEMA_DISTANCE_MIN);
    if (schema_id > INT32_MAX - DISTANCE_MIN) /* Imported ids can be that high. */
        schema_id = m->schemas->last_id + ((int64_t)INT32_MAX - m->schemas->last_id) / 2;
    m->schemas->last_id = (int32_t)schema_id;
    m->version = (uint64_t)advance((int64_t)m->version, floor, 1, DISTANCE_MIN);
    m->access->sessions.floor = m->version; /* The lost history may have logged out any session. */
}

void loss_apply(struct metadata *m, const Flotilla__Loss *loss)
{
    advance_counters(m, loss);
    for (struct topic_entry *topic = m->topics_by_id; topic != NULL; topic = topic->by_id.next) {
        int64_t own = topic->meta.offset_floor;
        for (uint32_t i = 0; i < topic->meta.partition_count; i++)
            own = max_i64(own, topic->meta.partitions[i].offset_floor);
        topic->meta.offset_floor = raise_floor(own, m->recovery.offset_floor, loss);
        topic->meta.offset_jump = loss->offset_jump;
        tables_note_change(m, topic);
    }
}

void loss_apply_sparing(struct metadata *m, const Flotilla__Loss *loss, struct lost_hosts lost)
{
    advance_counters(m, loss);
    for (struct topic_entry *topic = m->topics_by_id; topic != NULL; topic = topic->by_id.next)
        for (uint32_t i = 0; i < topic->meta.partition_count; i++)
            if (!loss_spares_log(m, &topic->meta, &topic->meta.partitions[i], lost))
                raise_floor_of_log(m, topic, &topic->meta.partitions[i], m->recovery.offset_floor, loss);
}

void loss_raise_added_logs(const struct metadata *m, struct topic_meta *topic, uint32_t first)
{
    if (topic->offset_floor >= m->recovery.offset_floor)
        return;

    for (uint32_t i = first; i < topic->partition_count; i++) {
        topic->partitions[i].offset_floor = m->recovery.offset_floor;
        topic->partitions[i].offset_jump = m->recovery.offset_jump;
    }
}
