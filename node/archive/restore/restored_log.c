#include "node/archive/restore/restored_log.h"
#include "node/consensus/libraft/configuration.h"
#include "node/consensus/raft_group.h"
#include "node/consensus/wire/catchup_parse.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { EXCESS_MIN_BYTES = 1 << 20 }; /* Starting over must free this much, or a segment. */

bool restored_log_load(struct restored_log *c, uint64_t raft_group_id)
{
    struct journal_group state;
    journal_get(c->journal, raft_group_id, &state);
    c->snapshot_index = 0;
    if (state.corrupt || state.snapshot.size == 0)
        return !state.corrupt;
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, state.snapshot.size, state.snapshot.data);
    if (record == NULL)
        return false;
    c->snapshot_index = record->index;
    flotilla__snapshot_record__free_unpacked(record, NULL);
    return true;
}

/* ---- comparing ---- */

static bool is_new(const struct restored_log *c)
{
    return log_last_index(c->log) == 0;
}

/* Returns the position of the first extent with an entry that the log lacks. */
static size_t first_missing(const struct restored_log *c)
{
    const struct catalog_group *g = c->target.group;
    size_t i = g->extent_count;
    while (i > 0 && g->extents[i - 1].last_index > log_last_index(c->log))
        i--;
    return i;
}

/* Only a seal records members, and it does so before it writes its entry. */
static void unseal(struct restored_log *c)
{
    struct journal_group state;
    journal_get(c->journal, c->target.group->id, &state);
    if (state.members.index == log_last_index(c->log) && state.members.term == log_last_term(c->log) &&
        state.members.index >= log_first_index(c->log))
        log_truncate_suffix(c->log, state.members.index);
}

bool restored_log_is_complete(const struct restored_log *c)
{
    const struct catalog_group *g = c->target.group;
    return log_last_index(c->log) == g->last_index && log_last_term(c->log) == g->last_term &&
           log_end_offset(c->log) == g->end_offset;
}

/* The Log Matching Property: equal terms at one index imply equal logs up to it. If the log ends inside an
 * extent, the catalog does not have that term, and restored_log_append compares it. */
static bool end_may_match(struct restored_log *c)
{
    const struct catalog_group *g = c->target.group;
    size_t next = first_missing(c);
    c->is_matched = true;
    if (next == g->extent_count)
        return restored_log_is_complete(c);
    const Flotilla__Archive__Extent *e = &g->extents[next];
    if (e->first_index > log_last_index(c->log))
        return e->first_index == log_last_index(c->log) + 1 && e->first_offset == log_end_offset(c->log) &&
               (next > 0 ? e[-1].last_term : e->previous_term) == log_last_term(c->log);
    c->is_matched = false;
    return true;
}

/* Returns the progress of a log of the missing entries alone. Tombstones can only be missing within an
 * extent, which keeps the horizon at or below the cleaned offset (rewrite_is_sound). */
static struct log_cleaning missing_cleaning(const struct restored_log *c)
{
    const struct catalog_group *g = c->target.group;
    struct log_cleaning cleaning = {.cleaned_offset = INT64_MAX};
    for (size_t first = first_missing(c), i = first; i < g->extent_count; i++) {
        const Flotilla__Archive__Extent *e = &g->extents[i];
        int64_t from = max_i64(e->first_offset, log_end_offset(c->log));
        bool begins_log = i == first && !log_has_records(c->log);
        cleaning.cleaned_offset =
            min_i64(cleaning.cleaned_offset, max_i64(e->cleaned_offset, begins_log ? 0 : from));
        if (e->horizon_offset > from && e->end_offset > from)
            cleaning.horizon_offset =
                max_i64(cleaning.horizon_offset, min_i64(e->horizon_offset, e->end_offset));
    }
    return cleaning;
}

/* Nothing compacts these logs, and they roll at other points than the leader's. */
static bool is_bloated(const struct restored_log *c)
{
    return log_size_bytes(c->log) >
           2 * catalog_group_bytes(c->target.group) + min_u64(c->target.segment_bytes, EXCESS_MIN_BYTES);
}

/* A log with a later snapshot than the target's stems from a later cut. It may lack records that were
 * superseded only after the target. */
bool restored_log_compare(struct restored_log *c)
{
    const struct catalog_group *g = c->target.group;
    log_configure(c->log, c->target.segment_bytes, 0);
    unseal(c);
    c->is_matched = true;
    if (c->snapshot_index > g->snapshot.last_index)
        return false;
    if (is_new(c))
        return true;
    if (log_first_index(c->log) > g->first_index || !end_may_match(c))
        return false;
    log_truncate_prefix(c->log, g->start_offset, g->first_index);
    return log_can_copy(c->log, missing_cleaning(c)) && !is_bloated(c);
}

/* ---- copying ---- */

static void begin_log(struct restored_log *c)
{
    const struct catalog_group *g = c->target.group;
    if (g->extent_count == 0)
        log_reset(c->log, g->last_index + 1, g->last_term, g->end_offset);
    else if (g->extents[0].first_index > 1)
        log_reset(c->log, g->extents[0].first_index, g->extents[0].previous_term, g->extents[0].first_offset);
}

/* The result also holds for every prefix of the missing entries, so one record serves the whole download. */
static void record_cleaning(struct restored_log *c)
{
    struct log_cleaning own = log_cleaning(c->log), cleaning = missing_cleaning(c);
    if (log_has_records(c->log)) {
        cleaning.cleaned_offset = min_i64(cleaning.cleaned_offset, own.cleaned_offset);
        cleaning.horizon_offset =
            max_i64(cleaning.horizon_offset, min_i64(own.horizon_offset, log_end_offset(c->log)));
    }
    if (!log_cleaning_equal(cleaning, own))
        c->sequence = log_set_cleaning(c->log, cleaning);
}

/* A snapshot beyond the log's end is downloaded again, because no comparison has covered it. */
struct reader_source restored_log_prepare(struct restored_log *c)
{
    const struct catalog_group *g = c->target.group;
    bool wants_snapshot =
        c->snapshot_index != g->snapshot.last_index || c->snapshot_index > log_last_index(c->log);
    if (is_new(c))
        begin_log(c);
    if (first_missing(c) < g->extent_count)
        record_cleaning(c);
    return (struct reader_source){g, wants_snapshot, log_last_index(c->log) + 1, c};
}

void restored_log_put_snapshot(struct restored_log *c, uint64_t index, struct slice record)
{
    c->sequence = journal_put_snapshot(c->journal, c->target.group->id, record);
    c->snapshot_index = index;
}

static bool append(struct restored_log *c, const struct log_entry *entries, unsigned count,
                   struct log_append_req *req, void (*cb)(struct log_append_req *req, int status))
{
    if (log_continues(c->log, entries, count) != count)
        return false;
    c->is_matched = true;
    req->journal_sequence = c->sequence;
    req->drop_behind = true;
    log_append(c->log, req, entries, count, cb);
    return true;
}

bool restored_log_append(struct restored_log *c, const struct log_entry *entries, unsigned count,
                         struct log_append_req *req, void (*cb)(struct log_append_req *req, int status))
{
    uint64_t last = log_last_index(c->log);
    for (; count > 0 && entries->index <= last; entries++, count--) {
        uint64_t end = log_entry_end_index(entries);
        if (end > last && entries->term != log_last_term(c->log))
            return false;
        if (end > last + 1)
            break;
    }
    if (count == 0 || entries->index > last)
        return count > 0 && append(c, entries, count, req, cb);
    /* The log ends inside a gap of the archive. */
    struct log_entry *rest = memory_dup(entries, count * sizeof *entries);
    rest->bytes = slice_ref(rest->bytes);
    bool fits =
        catchup_begin_gap_at(rest, last + 1, log_end_offset(c->log)) && append(c, rest, count, req, cb);
    slice_unref(&rest->bytes);
    free(rest);
    return fits;
}

/* ---- sealing ---- */

static uint64_t seal_term(const struct restored_log *c)
{
    return c->target.group->last_term + RAFT_GROUP_TAKEOVER_TERM_GAP + c->target.term_distance;
}

static struct slice seal_configuration(const struct restored_log *c)
{
    return configuration_encode_voters(c->target.voters.ids, c->target.voters.count);
}

void restored_log_replace_state(struct restored_log *c, struct slice state)
{
    struct slice configuration = seal_configuration(c);
    Flotilla__SnapshotRecord record = FLOTILLA__SNAPSHOT_RECORD__INIT;
    record.index = record.configuration_index = c->target.group->last_index + 1;
    record.term = seal_term(c);
    record.configuration = (ProtobufCBinaryData){configuration.size, configuration.data};
    record.next_offset = c->target.group->end_offset;
    record.state = (ProtobufCBinaryData){state.size, state.data};
    struct slice packed = archive_pack(&record.base);
    restored_log_put_snapshot(c, record.index, packed);
    log_reset(c->log, record.index + 1, record.term, record.next_offset);
    slice_unref(&packed);
    slice_unref(&configuration);
}

/* The remote log stays, because the sweep would otherwise delete the only copy of intact records. */
void restored_log_leave_out(struct restored_log *c)
{
    const struct catalog_group *g = c->target.group;
    Flotilla__PartitionState state = FLOTILLA__PARTITION_STATE__INIT;
    state.max_expired_producer_id = -1;
    state.log_start_offset = remote_log_is_empty(&g->remote) ? g->end_offset : g->remote.first_offset;
    state.remote = catalog_pack_remote(&g->remote);
    state.has_had_markers = !remote_log_is_empty(&g->remote);
    struct slice packed = archive_pack(&state.base);
    restored_log_replace_state(c, packed);
    slice_unref(&packed);
    free(state.remote.data);
}

void restored_log_seal(struct restored_log *c, uint32_t node_id, struct log_append_req *req,
                       void (*cb)(struct log_append_req *req, int status))
{
    const struct node_set *voters = &c->target.voters;
    struct log_entry entry = {log_last_index(c->log) + 1, seal_term(c), LOG_CHANGE, seal_configuration(c)};
    const struct journal_members members = {.term = entry.term,
                                            .index = entry.index,
                                            .is_only_voter = voters->count == 1 && voters->ids[0] == node_id};
    journal_put_hard_state(c->journal, c->target.group->id, entry.term, 0);
    req->journal_sequence = c->sequence = journal_put_members(c->journal, c->target.group->id, members);
    log_append(c->log, req, &entry, 1, cb);
    slice_unref(&entry.bytes);
}
