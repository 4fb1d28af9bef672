/* Computes checksums that do not depend on the layout of a compacted log; see compacted_logs.h. */
#include "tests/sim/checkers/compacted_logs.h"
#include "node/partition/internal.h"
#include "node/partition/removal.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/crc32c.h"
#include "tests/sim/cluster.h"
#include <stdlib.h>

static void raise_to(int64_t *offset, int64_t other)
{
    if (other > *offset)
        *offset = other;
}

static int64_t horizon_of(const struct partition *p)
{
    return compaction_in_term(&p->cleaner.state, raft_group_term(p->group)).horizon_offset;
}

bool compacted_log_is_current(const struct partition *p)
{
    struct log_cleaning progress = log_cleaning(raft_group_log(p->group));
    return p->cleaner.pass == NULL && progress.cleaned_offset >= p->cleaner.state.target_offset &&
           progress.purged_offset >= horizon_of(p);
}

/* After a restore, one replica can lack tombstones that the others keep until the horizon has returned. */
static bool is_ahead_of_horizon(const struct partition *p)
{
    return log_cleaning(raft_group_log(p->group)).horizon_offset > horizon_of(p) &&
           partition_end_offset(p) > horizon_of(p);
}

/* The set of removed offsets drops those below the log start offset, which may be inside a segment. */
static bool may_have_reclaimed(const struct partition *p)
{
    return (topic_config_is_indexed(&p->config) || p->config.retention_policy != TOPIC_RETAIN_LIMITS) &&
           (partition_next_removed(p, REMOVALS_COMMITTED, 0) != INT64_MAX || partition_start_offset(p) > 0);
}

void compacted_range_add(struct compacted_range *range, const struct partition *p)
{
    if (p != NULL && may_have_reclaimed(p)) {
        range->target_offset = INT64_MAX;
        range->stream = p;
        raise_to(&range->start_offset, partition_start_offset(p));
    }
    if (p == NULL || p->cleaner.state.target_offset == 0)
        return;
    raise_to(&range->target_offset, p->cleaner.state.target_offset);
    raise_to(&range->start_offset, compacted_log_is_current(p) && !is_ahead_of_horizon(p)
                                       ? partition_start_offset(p)
                                       : p->cleaner.state.target_offset);
    if (partition_start_offset(p) > 0)
        raise_to(&range->marker_offset, p->cleaner.state.horizon_offset);
}

static int note_gap(void *end, const struct log_entry *entry)
{
    struct slice bytes = entry->bytes;
    struct batch_gap gap;
    if (entry->kind != LOG_BARRIER && entry->kind != LOG_CHANGE &&
        batch_gap_decode(bytes.data, bytes.size, &gap))
        raise_to(end, gap.end_offset);
    slice_unref(&bytes);
    return 0;
}

int64_t erased_end_offset(const struct sim_cluster *cluster, const struct partition *p, const struct log *log)
{
    size_t count;
    if (!sim_cluster_may_erase(cluster))
        return -1;
    if (p != NULL && p->machine == NULL)
        return partition_start_offset(p) > 0 ? partition_start_offset(p) : -1;
    /* The metadata log and the internal topics lose all records of their sealed segments. */
    struct log_segment_summary *segments = log_summarize(log, &count);
    const int64_t end = count > 1 ? segments[count - 1].base_offset : -1;
    free(segments);
    return end;
}

void compacted_range_add_erased(struct compacted_range *range, const struct sim_cluster *cluster,
                                const struct partition *p, struct log *log)
{
    int64_t end = erased_end_offset(cluster, p, log);
    /* A catch-up can put the gaps of another replica into the active segment. */
    if ((p == NULL || p->machine != NULL) && sim_cluster_may_erase(cluster) &&
        log_first_index(log) <= log_last_index(log))
        (void)log_load(log, log_first_index(log), log_last_index(log), note_gap, &end);
    if (end >= 0)
        range->target_offset = INT64_MAX;
    raise_to(&range->start_offset, end);
}

static uint32_t add_record(uint32_t crc, const struct record *r)
{
    const int64_t numbers[] = {r->offset, r->timestamp_ms, r->value == NULL, (int64_t)r->header_count};
    crc = crc32c(crc, numbers, sizeof(numbers));
    crc = r->key != NULL ? crc32c(crc, r->key, r->key_size) : crc;
    return r->value != NULL ? crc32c(crc, r->value, r->value_size) : crc;
}

/* A batch that cannot be decoded keeps the checksum of its bytes. */
static bool digest_records(const struct compacted_range *range, const struct slice *batch, uint32_t *crc)
{
    struct batch_reader reader;
    struct record record;
    bool has_records = false;
    if (batch_reader_init(&reader, batch->data, batch->size, BATCH_MAX_SIZE) != 0)
        return true;
    const int64_t producer[] = {reader.header.producer_id, reader.header.producer_epoch,
                                reader.header.base_sequence, batch_is_transactional(&reader.header)};
    *crc = crc32c(0, producer, sizeof(producer));
    while (batch_reader_next(&reader, &record) > 0) {
        if (record.offset < range->start_offset ||
            (range->stream != NULL && partition_is_removed(range->stream, REMOVALS_COMMITTED, record.offset)))
            continue;
        *crc = add_record(*crc, &record);
        has_records = true;
    }
    batch_reader_close(&reader);
    return has_records;
}

bool compacted_range_digest(const struct compacted_range *range, const struct log_entry *entry, uint32_t *crc)
{
    const struct slice *bytes = &entry->bytes;
    struct batch_header header;
    struct batch_gap gap;
    *crc = crc32c(0, bytes->data, bytes->size);
    if (range->target_offset == 0 || entry->kind == LOG_BARRIER || entry->kind == LOG_CHANGE ||
        batch_header_decode(bytes->data, bytes->size, bytes->size, &header) != 0)
        return true;
    /* A pass replaces all commands of a segment with gaps, including those above the target. */
    if (batch_gap_decode(bytes->data, bytes->size, &gap))
        return gap.end_offset > range->target_offset && gap.end_offset > gap.offset;
    if (batch_is_control(&header))
        return false;
    if (header.base_offset >= range->target_offset)
        return true;
    if (batch_is_marker(&header) && header.base_offset < range->marker_offset)
        return false;
    return digest_records(range, bytes, crc);
}
