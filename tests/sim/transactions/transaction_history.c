/* Verifies the outcomes of transactions; see transaction_history.h. */
#include "tests/sim/transactions/transaction_history.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <string.h>

enum { VALUE_MIN = 8 }; /* The number of the transaction, and the record's index in it. */

const struct txn_partition txn_partitions[TXN_PARTITIONS] = {
    {TXN_INPUT_TOPIC, 0}, {TXN_INPUT_TOPIC, 1}, {TXN_OUTPUT_TOPIC, 0}};
const char *const txn_topic_names[TXN_TOPICS + 1] = {"topic-input", "topic-output", NULL};

#define RECORD_FORMAT "the record of transaction %" PRIu32 " at offset %" PRId64 " of %s/%d"
#define RECORD_ARGUMENTS(r)                                                                                  \
    (r)->txn->number, (r)->offset, txn_topic_names[txn_partitions[(r)->partition].topic],                    \
        txn_partitions[(r)->partition].index

void txn_history_init(struct txn_history *h, struct history *history)
{
    *h = (struct txn_history){.history = history, .offsets_floor = -1};
    for (unsigned p = 0; p < TXN_PARTITIONS; p++)
        h->markers[p].producer_id = -1;
}

void txn_history_roll_back(struct txn_history *h)
{
    h->offsets_floor = -1;
    for (unsigned p = 0; p < TXN_PARTITIONS; p++)
        h->markers[p].producer_id = -1;
    for (uint32_t i = 0; i < h->count; i++) {
        struct txn *t = h->txns[i];
        t->outcomes = 0;
        for (struct txn_record *r = t->records; r < t->records + t->record_count; r++) {
            r->outcomes = 0;
            r->output = NULL;
        }
    }
}

/* ---- outcomes ---- */

/* `witness` describes the source of the outcome. An outcome that a delayed EndTxn may have caused proves
 * nothing about the rest of the transaction. */
static void observe(struct txn_history *h, struct txn *t, enum txn_outcome outcome, const char *witness)
{
    bool commits = outcome == TXN_COMMITTED;
    if ((t->delayed_outcomes & outcome) != 0)
        return;
    if (commits && !t->is_commit_requested)
        history_fail(h->history, "%s shows transaction %" PRIu32 " as committed, but it is open or aborted",
                     witness, t->number);
    if ((t->outcomes & ~(unsigned)outcome) != 0)
        history_fail(h->history, "%s shows transaction %" PRIu32 " as %s, but it is known to be %s", witness,
                     t->number, commits ? "committed" : "aborted", commits ? "aborted" : "committed");
    t->outcomes |= outcome;
    if (commits && t->has_offsets && t->number > h->offsets_floor)
        h->offsets_floor = t->number;
}

/* ---- producers ---- */

struct txn *txn_history_begin(struct txn_history *h)
{
    struct txn *t = memory_zalloc(sizeof(*t));
    if ((h->count & (h->count - 1)) == 0)
        h->txns = memory_realloc(h->txns, (2 * h->count + 1) * sizeof(*h->txns));
    t->number = h->count;
    h->txns[h->count++] = t;
    return t;
}

struct txn_record *txn_add_record(struct txn *t, unsigned partition, size_t padding)
{
    ASSERT(t->record_count < TXN_RECORDS_MAX && VALUE_MIN + padding <= TXN_VALUE_MAX);
    struct txn_record *r = &t->records[t->record_count++];
    *r = (struct txn_record){.txn = t, .partition = partition, .size = VALUE_MIN + padding, .offset = -1};
    return r;
}

void txn_record_value(const struct txn_record *r, unsigned char out[TXN_VALUE_MAX])
{
    store_be32(out, r->txn->number);
    store_be32(out + 4, (uint32_t)(r - r->txn->records));
    memset(out + VALUE_MIN, (int)(r->txn->number % 251), r->size - VALUE_MIN);
}

void txn_history_stored(struct txn_history *h, struct txn_record *r, int64_t offset)
{
    if (r->offset >= 0 && r->offset != offset)
        history_fail(h->history, RECORD_FORMAT " is also at offset %" PRId64, RECORD_ARGUMENTS(r), offset);
    r->offset = offset;
}

void txn_history_ended(struct txn_history *h, struct txn *t, enum txn_outcome outcome)
{
    observe(h, t, outcome, "EndTxn");
}

/* ---- readers ---- */

static struct txn_record *identify(const struct txn_history *h, const struct record *record)
{
    unsigned char expected[TXN_VALUE_MAX];
    if (record->value_size < VALUE_MIN)
        return NULL;
    uint32_t number = load_be32(record->value), index = load_be32(record->value + 4);
    if (number >= h->count || index >= h->txns[number]->record_count)
        return NULL;
    struct txn_record *r = &h->txns[number]->records[index];
    txn_record_value(r, expected);
    return record->value_size == r->size && memcmp(record->value, expected, r->size) == 0 ? r : NULL;
}

struct txn_record *txn_history_fetched(struct txn_history *h, unsigned partition, const struct record *record)
{
    struct txn_record *r = identify(h, record);
    if (r == NULL || r->partition != partition) {
        history_fail(h->history, "offset %" PRId64 " of %s/%d has a record that was not sent there",
                     record->offset, txn_topic_names[txn_partitions[partition].topic],
                     txn_partitions[partition].index);
        return NULL;
    }
    txn_history_stored(h, r, record->offset);
    return r;
}

static void check_output(struct txn_history *h, struct txn_record *r)
{
    const struct txn_record *other = r->input->output;
    if (other != NULL && other != r)
        history_fail(h->history, RECORD_FORMAT " has two outputs, at offsets %" PRId64 " and %" PRId64,
                     RECORD_ARGUMENTS(r->input), other->offset, r->offset);
    r->input->output = r;
}

void txn_history_read(struct txn_history *h, struct txn_record *r, enum txn_outcome outcome)
{
    observe(h, r->txn, outcome, "a read_committed Fetch");
    r->outcomes |= outcome;
    if (r->outcomes != outcome)
        history_fail(h->history, RECORD_FORMAT " is committed for one reader and aborted for another",
                     RECORD_ARGUMENTS(r));
    if (outcome == TXN_COMMITTED && r->input != NULL)
        check_output(h, r);
}

void txn_history_queued(struct txn_history *h, unsigned partition, const struct record *record)
{
    struct txn_record *r = txn_history_fetched(h, partition, record);
    if (r == NULL)
        return;
    observe(h, r->txn, TXN_COMMITTED, "an attached queue");
    r->is_queued = true;
    counters_add(h->history->counters, "txn_records_queued", 1);
}

/* OffsetFetch may pass a skip, which is long and has no record that a reader has seen since the loss. */
static bool is_same_position(const struct txn_history *h, unsigned partition, int64_t committed,
                             int64_t fetched)
{
    enum { SKIP_MIN = 100000 };
    if (committed < 0 || fetched < committed + SKIP_MIN)
        return fetched == committed;
    for (uint32_t i = 0; i < h->count; i++) {
        const struct txn *t = h->txns[i];
        for (const struct txn_record *r = t->records; r < t->records + t->record_count; r++)
            if (r->partition == partition && r->outcomes != 0 && r->offset >= committed &&
                r->offset < fetched)
                return false;
    }
    return true;
}

void txn_history_offsets_fetched(struct txn_history *h, const int64_t offsets[TXN_INPUTS],
                                 const int64_t numbers[TXN_INPUTS], int64_t floor)
{
    struct txn *t = numbers[0] >= 0 && numbers[0] < h->count ? h->txns[numbers[0]] : NULL;
    for (unsigned p = 0; p < TXN_INPUTS; p++)
        if (numbers[p] != numbers[0] ||
            !is_same_position(h, p, t != NULL && t->has_offsets ? t->offsets[p] : -1, offsets[p]))
            history_fail(h->history, "OffsetFetch returns offsets that no single transaction has committed");
    if (numbers[0] < floor)
        history_fail(h->history,
                     "OffsetFetch returns the offsets of transaction %" PRId64 ", but %" PRId64
                     " has committed",
                     numbers[0], floor);
    if (t != NULL)
        observe(h, t, TXN_COMMITTED, "OffsetFetch");
    counters_add(h->history->counters, "txn_offset_fetches_checked", 1);
}

/* ---- the end of a run ---- */

static const struct txn_record *find_committed_input(const struct txn_history *h,
                                                     bool (*matches)(const struct txn_record *r))
{
    for (uint32_t i = 0; i < h->count; i++) {
        const struct txn *t = h->txns[i];
        for (const struct txn_record *r = t->records; r < t->records + t->record_count; r++)
            if (r->partition < TXN_INPUTS && r->outcomes == TXN_COMMITTED && matches(r))
                return r;
    }
    return NULL;
}

static bool is_unprocessed(const struct txn_record *r)
{
    return r->output == NULL;
}

static bool is_unqueued(const struct txn_record *r)
{
    return !r->is_queued;
}

const struct txn_record *txn_history_unprocessed(const struct txn_history *h)
{
    return find_committed_input(h, is_unprocessed);
}

const struct txn_record *txn_history_unqueued(const struct txn_history *h)
{
    return find_committed_input(h, is_unqueued);
}

static void check_complete(struct txn_history *h, const struct txn *t)
{
    struct counters *counters = h->history->counters;
    unsigned outcomes = 0;
    for (const struct txn_record *r = t->records; r < t->records + t->record_count; r++) {
        /* A producer requests a commit only after all its records are acknowledged. */
        if (r->outcomes == 0 && t->outcomes == TXN_COMMITTED)
            history_fail(h->history, RECORD_FORMAT " is committed, but no reader has received it",
                         RECORD_ARGUMENTS(r));
        outcomes |= r->outcomes;
        counters_add(counters, "txn_inputs_processed", r->output != NULL);
    }
    counters_add(counters, "txn_exposed_to_delayed_end", t->delayed_outcomes != 0);
    counters_add(counters, "txn_torn_by_delayed_end", outcomes == (TXN_ABORTED | TXN_COMMITTED));
}

void txn_history_check_complete(struct txn_history *h)
{
    for (uint32_t i = 0; i < h->count; i++)
        check_complete(h, h->txns[i]);
}
