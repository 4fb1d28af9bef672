/* Maintains the journal's in-memory table of Raft groups. */
#include "node/base/file_format.h"
#include "node/storage/journal/journal_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* The maximum size of one group in a compacted file, excluding its snapshot payload. The records are hard
 * state, snapshot, durable index, corrupt, fetched, commit, mark, cleaning and incarnation. */
enum {
    GROUP_BYTES = JOURNAL_RECORD_HEADER_SIZE * 9 + 16 + 8 + JOURNAL_CORRUPT_SIZE + 16 + 16 + 8 +
                  JOURNAL_CLEANING_SIZE + 8
};

static struct journal_entry *journal_find(const struct journal *j, uint64_t raft_group_id)
{
    return id_map_find(&j->groups_by_id, raft_group_id);
}

/* Returns the group's entry, creating it if necessary. */
static struct journal_entry *journal_entry(struct journal *j, uint64_t raft_group_id)
{
    struct journal_entry *e = journal_find(j, raft_group_id);

    if (e != NULL)
        return e;
    e = memory_zalloc(sizeof(*e));
    e->raft_group_id = raft_group_id;
    list_push(&j->groups, &e->node);
    id_map_add(&j->groups_by_id, raft_group_id, e);
    j->live_bytes += GROUP_BYTES;
    return e;
}

static void journal_drop(struct journal *j, struct journal_entry *e)
{
    j->live_bytes -= GROUP_BYTES + e->state.snapshot.size;
    list_remove(&e->node);
    id_map_remove(&j->groups_by_id, e->raft_group_id);
    slice_unref(&e->state.snapshot);
    free(e);
}

static void journal_set_snapshot(struct journal *j, struct journal_entry *e, const unsigned char *data,
                                 size_t size)
{
    /* Copy first, because `data` may point into the old snapshot. */
    struct slice copy = slice_copy(data, size);

    j->live_bytes += size - e->state.snapshot.size;
    slice_unref(&e->state.snapshot);
    e->state.snapshot = copy;
}

void journal_apply(struct journal *j, const struct journal_record *record)
{
    bool has_group = record->type != JOURNAL_WAL && record->type != JOURNAL_SCRUB &&
                     record->type != JOURNAL_CORRUPTION_TIME && record->type != JOURNAL_ERASURE_TIME;
    struct journal_entry *e = has_group ? journal_entry(j, record->raft_group_id) : NULL;

    switch (record->type) {
    case JOURNAL_HARD_STATE:
        e->state.term = record->numbers[0];
        e->state.vote = record->numbers[1];
        break;
    case JOURNAL_SNAPSHOT:
        journal_set_snapshot(j, e, record->payload, record->payload_size);
        break;
    case JOURNAL_DURABLE_INDEX:
        e->state.recorded_durable_index = record->numbers[0];
        break;
    case JOURNAL_CORRUPT:
        e->state.corrupt = record->numbers[0] != 0;
        e->state.wiped = (record->numbers[0] & JOURNAL_IS_WIPED) != 0;
        e->state.known_end_term = record->numbers[1];
        e->state.known_end_index = record->numbers[2];
        e->state.is_frozen = (record->numbers[0] & JOURNAL_IS_FROZEN) != 0 && record->numbers[2] != 0;
        if (e->state.known_end_index == 0)
            e->doubt = (struct journal_doubt){0};
        break;
    case JOURNAL_DOUBT:
        e->doubt = (struct journal_doubt){record->numbers[0], record->numbers[1], record->numbers[2]};
        break;
    case JOURNAL_CUT:
        e->cut = (struct journal_cut){record->numbers[0], (int64_t)record->numbers[1]};
        break;
    case JOURNAL_HOLDING:
        e->holding = (struct journal_holding){record->numbers[0], record->numbers[1] != 0};
        break;
    case JOURNAL_FETCHED:
        e->state.fetched_from = record->numbers[0];
        e->state.fetched_after_term = record->numbers[1];
        break;
    case JOURNAL_COMMIT:
        e->state.commit_index = record->numbers[0];
        e->state.commit_term = record->numbers[1];
        break;
    case JOURNAL_MARK:
        e->state.mark = (enum journal_mark)(record->numbers[0] & ~(uint64_t)JOURNAL_MUST_SKIP);
        e->state.must_skip = (record->numbers[0] & JOURNAL_MUST_SKIP) != 0;
        break;
    case JOURNAL_CLEANING:
        e->state.cleaning = (struct log_cleaning){(int64_t)record->numbers[0], (int64_t)record->numbers[1],
                                                  (int64_t)record->numbers[2]};
        break;
    case JOURNAL_INCARNATION:
        e->state.wal_incarnation = record->numbers[0];
        break;
    case JOURNAL_MEMBERS:
        e->state.members = journal_members_of(record);
        break;
    case JOURNAL_WAL:
        j->wal = journal_wal_of(record);
        break;
    case JOURNAL_SCRUB:
        j->scrub = (struct journal_scrub){record->raft_group_id, record->numbers[0]};
        break;
    case JOURNAL_CORRUPTION_TIME:
        j->corruption_ms = (int64_t)record->numbers[0];
        break;
    case JOURNAL_ERASURE_TIME:
        j->erased_ms = (int64_t)record->numbers[0];
        break;
    case JOURNAL_DELETE:
        journal_drop(j, e);
        break;
    }
}

static unsigned corruption_flags(const struct journal_group *state)
{
    unsigned flags = JOURNAL_IS_CORRUPT;

    if (state->wiped)
        flags |= JOURNAL_IS_WIPED;
    if (state->is_frozen)
        flags |= JOURNAL_IS_FROZEN;
    return flags;
}

void journal_cleaning_encode(unsigned char payload[JOURNAL_CLEANING_SIZE], struct log_cleaning cleaning)
{
    store_be64(payload, (uint64_t)cleaning.cleaned_offset);
    store_be64(payload + 8, (uint64_t)cleaning.horizon_offset);
    store_be64(payload + 16, (uint64_t)cleaning.purged_offset);
}

struct journal_record journal_wal_record(unsigned char payload[JOURNAL_WAL_SIZE],
                                         const struct journal_wal *wal)
{
    struct journal_record record = {JOURNAL_WAL,
                                    0,
                                    payload,
                                    JOURNAL_WAL_SIZE,
                                    {wal->id, wal->file_bytes, wal->first_file, wal->end_file,
                                     wal->first_frame, wal->synced_frame, wal->is_damaged,
                                     file_format_of(FILE_WAL).version}};

    for (unsigned i = 0; i < JOURNAL_WAL_NUMBERS; i++)
        store_be64(payload + 8 * i, record.numbers[i]);
    return record;
}

static void encode_group(struct bytes *out, const struct journal_entry *e)
{
    unsigned char numbers[JOURNAL_CLEANING_SIZE];

    store_be64(numbers, e->state.term);
    store_be64(numbers + 8, e->state.vote);
    journal_record_encode(out, JOURNAL_HARD_STATE, e->raft_group_id, numbers, 16);
    if (e->state.snapshot.size > 0)
        journal_record_encode(out, JOURNAL_SNAPSHOT, e->raft_group_id, e->state.snapshot.data,
                              e->state.snapshot.size);
    store_be64(numbers, e->state.recorded_durable_index);
    journal_record_encode(out, JOURNAL_DURABLE_INDEX, e->raft_group_id, numbers, 8);
    store_be64(numbers, corruption_flags(&e->state));
    store_be64(numbers + 8, e->state.known_end_term);
    store_be64(numbers + 16, e->state.known_end_index);
    if (e->state.corrupt)
        journal_record_encode(out, JOURNAL_CORRUPT, e->raft_group_id, numbers, JOURNAL_CORRUPT_SIZE);
    store_be64(numbers, e->doubt.term);
    store_be64(numbers + 8, e->doubt.index);
    store_be64(numbers + 16, e->doubt.synced_index);
    if (e->doubt.index != 0)
        journal_record_encode(out, JOURNAL_DOUBT, e->raft_group_id, numbers, JOURNAL_DOUBT_SIZE);
    store_be64(numbers, e->cut.id);
    store_be64(numbers + 8, (uint64_t)e->cut.offset);
    if (e->cut.id != 0)
        journal_record_encode(out, JOURNAL_CUT, e->raft_group_id, numbers, 16);
    store_be64(numbers, e->holding.loss_id);
    store_be64(numbers + 8, e->holding.is_displaced);
    if (e->holding.loss_id != 0 || e->holding.is_displaced)
        journal_record_encode(out, JOURNAL_HOLDING, e->raft_group_id, numbers, 16);
    store_be64(numbers, e->state.fetched_from);
    store_be64(numbers + 8, e->state.fetched_after_term);
    if (e->state.fetched_from != 0)
        journal_record_encode(out, JOURNAL_FETCHED, e->raft_group_id, numbers, 16);
    store_be64(numbers, e->state.commit_index);
    store_be64(numbers + 8, e->state.commit_term);
    if (e->state.commit_index != 0)
        journal_record_encode(out, JOURNAL_COMMIT, e->raft_group_id, numbers, 16);
    store_be64(numbers, (uint64_t)e->state.mark | (e->state.must_skip ? JOURNAL_MUST_SKIP : 0));
    if (e->state.mark != JOURNAL_MARK_NONE || e->state.must_skip)
        journal_record_encode(out, JOURNAL_MARK, e->raft_group_id, numbers, 8);
    journal_cleaning_encode(numbers, e->state.cleaning);
    if (e->state.cleaning.cleaned_offset != 0 || e->state.cleaning.horizon_offset != 0)
        journal_record_encode(out, JOURNAL_CLEANING, e->raft_group_id, numbers, JOURNAL_CLEANING_SIZE);
    store_be64(numbers, e->state.wal_incarnation);
    if (e->state.wal_incarnation != 0)
        journal_record_encode(out, JOURNAL_INCARNATION, e->raft_group_id, numbers, 8);
    journal_members_encode(numbers, e->state.members);
    if (e->state.members.index != 0)
        journal_record_encode(out, JOURNAL_MEMBERS, e->raft_group_id, numbers, JOURNAL_MEMBERS_SIZE);
}

const struct list *journal_encode_groups(const struct journal *j, const struct list *node, size_t enough,
                                         struct bytes *out)
{
    for (; node != &j->groups && out->size < enough; node = node->next)
        encode_group(out, LIST_ITEM(node, struct journal_entry, node));
    return node;
}

void journal_free_state(struct journal *j)
{
    while (!list_empty(&j->groups))
        journal_drop(j, LIST_ITEM(list_first(&j->groups), struct journal_entry, node));
    id_map_close(&j->groups_by_id);
    j->wal = (struct journal_wal){0};
    j->scrub = (struct journal_scrub){0};
    j->corruption_ms = j->erased_ms = 0;
}

int64_t journal_get_corruption_ms(const struct journal *j)
{
    return j->corruption_ms;
}

int64_t journal_get_erased_ms(const struct journal *j)
{
    return j->erased_ms;
}

struct journal_scrub journal_get_scrub(const struct journal *j)
{
    return j->scrub;
}

struct journal_wal journal_get_wal(const struct journal *j)
{
    return j->wal;
}

void journal_get(const struct journal *j, uint64_t raft_group_id, struct journal_group *state)
{
    const struct journal_entry *e = journal_find(j, raft_group_id);

    *state = e != NULL ? e->state : (struct journal_group){0};
}

struct journal_doubt journal_get_doubt(const struct journal *j, uint64_t raft_group_id)
{
    const struct journal_entry *e = journal_find(j, raft_group_id);

    return e != NULL ? e->doubt : (struct journal_doubt){0};
}

struct journal_cut journal_get_cut(const struct journal *j, uint64_t raft_group_id)
{
    const struct journal_entry *e = journal_find(j, raft_group_id);

    return e != NULL ? e->cut : (struct journal_cut){0};
}

struct journal_holding journal_get_holding(const struct journal *j, uint64_t raft_group_id)
{
    const struct journal_entry *e = journal_find(j, raft_group_id);

    return e != NULL ? e->holding : (struct journal_holding){0};
}

void journal_each(const struct journal *j, void (*each)(void *data, uint64_t raft_group_id), void *data)
{
    for (const struct list *node = list_first(&j->groups), *next; node != &j->groups; node = next) {
        next = node->next;
        each(data, LIST_ITEM(node, struct journal_entry, node)->raft_group_id);
    }
}
