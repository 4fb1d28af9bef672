/* Encodes each kind of change as a journal record. */
#include "node/base/assert.h"
#include "node/storage/journal/journal_internal.h"
#include "proto/util/minmax.h"

static uint64_t journal_put_numbers(struct journal *j, enum journal_record_type type, uint64_t raft_group_id,
                                    uint64_t a, uint64_t b, size_t size, bool lazy)
{
    unsigned char payload[16];

    store_be64(payload, a);
    store_be64(payload + 8, b);
    struct journal_record record = {type, raft_group_id, payload, size, {a, b, 0}};
    return journal_put(j, &record, lazy);
}

uint64_t journal_put_hard_state(struct journal *j, uint64_t raft_group_id, uint64_t term, uint64_t vote)
{
    return journal_put_numbers(j, JOURNAL_HARD_STATE, raft_group_id, term, vote, 16, false);
}

void journal_put_hard_state_lazy(struct journal *j, uint64_t raft_group_id, uint64_t term, uint64_t vote)
{
    (void)journal_put_numbers(j, JOURNAL_HARD_STATE, raft_group_id, term, vote, 16, true);
}

uint64_t journal_put_durable_index(struct journal *j, uint64_t raft_group_id, uint64_t recorded_durable_index)
{
    return journal_put_numbers(j, JOURNAL_DURABLE_INDEX, raft_group_id, recorded_durable_index, 0, 8, false);
}

void journal_put_durable_index_lazy(struct journal *j, uint64_t raft_group_id,
                                    uint64_t recorded_durable_index)
{
    (void)journal_put_numbers(j, JOURNAL_DURABLE_INDEX, raft_group_id, recorded_durable_index, 0, 8, true);
}

static uint64_t journal_put_triple(struct journal *j, enum journal_record_type type, uint64_t raft_group_id,
                                   uint64_t a, uint64_t b, uint64_t c)
{
    unsigned char payload[24];
    struct journal_record record = {type, raft_group_id, payload, sizeof(payload), {a, b, c}};

    for (size_t i = 0; i < sizeof(payload) / 8; i++)
        store_be64(payload + 8 * i, record.numbers[i]);
    return journal_put(j, &record, false);
}

static uint64_t journal_put_flags(struct journal *j, uint64_t raft_group_id, uint64_t flags,
                                  uint64_t end_term, uint64_t end_index)
{
    return journal_put_triple(j, JOURNAL_CORRUPT, raft_group_id, flags, end_term, end_index);
}

uint64_t journal_put_corrupt(struct journal *j, uint64_t raft_group_id, bool corrupt)
{
    struct journal_group recorded;

    journal_get(j, raft_group_id, &recorded);
    if (corrupt && recorded.wiped)
        return journal_put_wiped(j, raft_group_id);
    return journal_put_flags(j, raft_group_id, corrupt ? JOURNAL_IS_CORRUPT : 0, 0, 0);
}

uint64_t journal_put_wiped(struct journal *j, uint64_t raft_group_id)
{
    return journal_put_flags(j, raft_group_id, JOURNAL_IS_CORRUPT | JOURNAL_IS_WIPED, 0, 0);
}

/* A term is in the journal before its first entry is in the log. */
uint64_t journal_put_doubtful_tail(struct journal *j, uint64_t raft_group_id, uint64_t last_index)
{
    struct journal_doubt doubt = journal_get_doubt(j, raft_group_id);
    struct journal_group recorded;

    journal_get(j, raft_group_id, &recorded);
    if (recorded.corrupt && recorded.known_end_index == 0)
        return 0; /* An unknown end restricts the replica more. */
    return journal_put_triple(j, JOURNAL_DOUBT, raft_group_id, max_u64(recorded.term, 1),
                              max_u64(doubt.index, last_index), 0);
}

uint64_t journal_put_lost_tail(struct journal *j, uint64_t raft_group_id)
{
    struct journal_doubt doubt = journal_get_doubt(j, raft_group_id);
    struct journal_group recorded;

    journal_get(j, raft_group_id, &recorded);
    uint64_t sequence = journal_put_corrupt(j, raft_group_id, true);
    if (recorded.corrupt && recorded.known_end_index == 0 && doubt.index == 0)
        return sequence;
    uint64_t synced_index =
        max_u64(doubt.synced_index, max_u64(recorded.recorded_durable_index, recorded.known_end_index));
    return journal_put_triple(j, JOURNAL_DOUBT, raft_group_id, JOURNAL_DOUBT_UNBOUNDED,
                              JOURNAL_DOUBT_UNBOUNDED, synced_index);
}

uint64_t journal_clear_doubt(struct journal *j, uint64_t raft_group_id)
{
    return journal_put_triple(j, JOURNAL_DOUBT, raft_group_id, 0, 0, 0);
}

static bool is_before(uint64_t term, uint64_t index, uint64_t other_term, uint64_t other_index)
{
    return term < other_term || (term == other_term && index < other_index);
}

static uint64_t journal_put_end(struct journal *j, uint64_t raft_group_id, uint64_t end_term,
                                uint64_t end_index, bool is_frozen)
{
    struct journal_group recorded;

    journal_get(j, raft_group_id, &recorded);
    bool unknown = end_index == 0 || (recorded.corrupt && recorded.known_end_index == 0);
    if (unknown && !recorded.is_frozen)
        return journal_put_lost_tail(j, raft_group_id);
    if (unknown || (recorded.corrupt &&
                    is_before(end_term, end_index, recorded.known_end_term, recorded.known_end_index))) {
        end_term = recorded.known_end_term;
        end_index = recorded.known_end_index;
    }
    return journal_put_flags(j, raft_group_id, JOURNAL_IS_CORRUPT | (is_frozen ? JOURNAL_IS_FROZEN : 0),
                             end_term, end_index);
}

uint64_t journal_put_corrupt_with_end(struct journal *j, uint64_t raft_group_id, uint64_t end_term,
                                      uint64_t end_index)
{
    return journal_put_end(j, raft_group_id, end_term, end_index, false);
}

uint64_t journal_put_corrupt_frozen(struct journal *j, uint64_t raft_group_id, uint64_t end_term,
                                    uint64_t end_index)
{
    return journal_put_end(j, raft_group_id, end_term, end_index, true);
}

static uint64_t journal_put_snapshot_record(struct journal *j, uint64_t raft_group_id, struct slice snapshot,
                                            bool lazy)
{
    struct journal_record record = {JOURNAL_SNAPSHOT, raft_group_id, snapshot.data, snapshot.size, {0}};

    return journal_put(j, &record, lazy);
}

uint64_t journal_put_snapshot(struct journal *j, uint64_t raft_group_id, struct slice snapshot)
{
    return journal_put_snapshot_record(j, raft_group_id, snapshot, false);
}

uint64_t journal_put_snapshot_lazy(struct journal *j, uint64_t raft_group_id, struct slice snapshot)
{
    return journal_put_snapshot_record(j, raft_group_id, snapshot, true);
}

uint64_t journal_put_fetched(struct journal *j, uint64_t raft_group_id, uint64_t from, uint64_t after_term)
{
    return journal_put_numbers(j, JOURNAL_FETCHED, raft_group_id, from, after_term, 16, false);
}

void journal_put_commit_lazy(struct journal *j, uint64_t raft_group_id, uint64_t index, uint64_t term)
{
    (void)journal_put_numbers(j, JOURNAL_COMMIT, raft_group_id, index, term, 16, true);
}

static uint64_t put_marks(struct journal *j, uint64_t raft_group_id, uint64_t mark, bool must_skip)
{
    return journal_put_numbers(j, JOURNAL_MARK, raft_group_id, must_skip ? mark | JOURNAL_MUST_SKIP : mark, 0,
                               8, false);
}

uint64_t journal_put_mark(struct journal *j, uint64_t raft_group_id, enum journal_mark mark)
{
    struct journal_group state;

    journal_get(j, raft_group_id, &state);
    return put_marks(j, raft_group_id, mark, state.must_skip);
}

uint64_t journal_put_must_skip(struct journal *j, uint64_t raft_group_id, bool must_skip)
{
    struct journal_group state;

    journal_get(j, raft_group_id, &state);
    return put_marks(j, raft_group_id, state.mark, must_skip);
}

uint64_t journal_put_cleaning(struct journal *j, uint64_t raft_group_id, struct log_cleaning cleaning)
{
    unsigned char payload[JOURNAL_CLEANING_SIZE];

    journal_cleaning_encode(payload, cleaning);
    struct journal_record record = {JOURNAL_CLEANING,
                                    raft_group_id,
                                    payload,
                                    sizeof payload,
                                    {(uint64_t)cleaning.cleaned_offset, (uint64_t)cleaning.horizon_offset,
                                     (uint64_t)cleaning.purged_offset}};
    return journal_put(j, &record, false);
}

uint64_t journal_put_incarnation(struct journal *j, uint64_t raft_group_id, uint64_t wal_incarnation)
{
    return journal_put_numbers(j, JOURNAL_INCARNATION, raft_group_id, wal_incarnation, 0, 8, false);
}

uint64_t journal_put_members(struct journal *j, uint64_t raft_group_id, struct journal_members members)
{
    unsigned char payload[JOURNAL_MEMBERS_SIZE];

    journal_members_encode(payload, members);
    struct journal_record record = {JOURNAL_MEMBERS,
                                    raft_group_id,
                                    payload,
                                    sizeof payload,
                                    {members.term, members.index, members.is_only_voter}};
    return journal_put(j, &record, false);
}

static uint64_t journal_put_wal_record(struct journal *j, const struct journal_wal *wal, bool lazy)
{
    unsigned char payload[JOURNAL_WAL_SIZE];
    struct journal_record record = journal_wal_record(payload, wal);

    return journal_put(j, &record, lazy);
}

uint64_t journal_put_wal(struct journal *j, const struct journal_wal *wal)
{
    return journal_put_wal_record(j, wal, false);
}

void journal_put_wal_lazy(struct journal *j, const struct journal_wal *wal)
{
    (void)journal_put_wal_record(j, wal, true);
}

void journal_put_cut(struct journal *j, uint64_t raft_group_id, struct journal_cut cut)
{
    (void)journal_put_numbers(j, JOURNAL_CUT, raft_group_id, cut.id, (uint64_t)cut.offset, 16, false);
}

void journal_put_holding(struct journal *j, uint64_t raft_group_id, struct journal_holding holding)
{
    (void)journal_put_numbers(j, JOURNAL_HOLDING, raft_group_id, holding.loss_id, holding.is_displaced, 16,
                              false);
}

void journal_put_corruption_ms_lazy(struct journal *j, int64_t time_ms)
{
    (void)journal_put_numbers(j, JOURNAL_CORRUPTION_TIME, 0, (uint64_t)time_ms, 0, 8, true);
}

void journal_put_erased_ms_lazy(struct journal *j, int64_t time_ms)
{
    (void)journal_put_numbers(j, JOURNAL_ERASURE_TIME, 0, (uint64_t)time_ms, 0, 8, true);
}

void journal_put_scrub_lazy(struct journal *j, struct journal_scrub scrub)
{
    (void)journal_put_numbers(j, JOURNAL_SCRUB, scrub.raft_group_id, scrub.index, 0, 8, true);
}

uint64_t journal_delete_group(struct journal *j, uint64_t raft_group_id)
{
    struct journal_record record = {JOURNAL_DELETE, raft_group_id, NULL, 0, {0}};

    return journal_put(j, &record, false);
}
