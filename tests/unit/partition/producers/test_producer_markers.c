/* Compares the producer table with a model that derives every result from the complete log, under random
 * batches, markers, commits, lost proposals, expiry and snapshots. */
#include "node/base/prng.h"
#include "node/partition/producers/producer_state.h"
#include "proto/error.h"
#include "tests/unit/seed.h"

#include "tests/runner/c_test.h"

enum { PRODUCERS = 5, STEPS = 6000 };

struct entry {
    bool is_marker;
    struct batch_header header; /* Has the producer and the epoch of a marker too. */
    struct marker marker;
    struct producer_pending pending;
};

/* An entry's offset is its position in the log. */
static struct {
    struct prng random;
    struct entry log[STEPS];
    int64_t count, committed;
    struct producer_table *table;
    size_t node_count;
    unsigned verdicts[PRODUCER_REPEAT + 1];
} w;

static int64_t below(int64_t n)
{
    return (int64_t)prng_below(&w.random, (uint64_t)n);
}

static struct producer_position model_position(int64_t id, int64_t end)
{
    struct producer_position at = {.epoch = -1, .last_sequence = -1, .first_offset = -1, .decision = -1};
    for (const struct entry *e = w.log; e < w.log + end; e++) {
        if (e->header.producer_id != id)
            continue;
        if (e->header.producer_epoch != at.epoch)
            at.last_sequence = -1;
        at.epoch = e->header.producer_epoch;
        if (e->is_marker) {
            at.first_offset = -1;
            at.decision = e->marker.decision;
        } else {
            at.last_sequence = e->header.base_sequence;
            at.first_offset = at.first_offset >= 0 ? at.first_offset : e - w.log;
        }
    }
    return at;
}

static void propose_batch(int64_t id, struct producer_position at)
{
    bool new_epoch = at.epoch < 0 || (at.first_offset < 0 && below(4) == 0);
    struct batch_header h = {.base_offset = w.count,
                             .attributes = BATCH_TRANSACTIONAL,
                             .producer_id = id,
                             .producer_epoch = (int16_t)(at.epoch + new_epoch),
                             .base_sequence = new_epoch ? 0 : at.last_sequence + 1};
    struct batch_header gap = h, fenced = h;
    struct producer_check found;
    gap.base_sequence++;
    fenced.producer_epoch = (int16_t)(at.epoch - 1);
    assert_int_equal(producer_table_check(w.table, &gap, &found), ERR_OUT_OF_ORDER_SEQUENCE);
    if (at.epoch > 0)
        assert_int_equal(producer_table_check(w.table, &fenced, &found), ERR_FENCED_PRODUCER);
    assert_int_equal(producer_table_check(w.table, &h, &found),
                     at.epoch < 0 ? PRODUCER_FIRST : PRODUCER_APPEND);
    struct entry *e = &w.log[w.count++];
    *e = (struct entry){.header = h};
    producer_table_begin(w.table, &h, &e->pending);
}

static void propose_marker(int64_t id, struct producer_position at)
{
    struct marker m = {.producer_id = id,
                       .producer_epoch = (int16_t)((at.epoch > 0 ? at.epoch - 1 : 0) + below(3)),
                       .decision = (at.decision > 0 ? at.decision - 1 : 0) + below(5)};
    struct producer_position committed = model_position(id, w.committed);
    struct producer_pending *pending;
    int verdict = producer_table_check_marker(w.table, &m, &pending);
    if (m.producer_epoch < committed.epoch || m.decision <= committed.decision) {
        assert_int_equal(verdict, PRODUCER_DUPLICATE);
    } else if (m.decision <= at.decision) {
        assert_int_equal(verdict, PRODUCER_REPEAT);
    } else if (m.producer_epoch < at.epoch) {
        assert_true(verdict == PRODUCER_REPEAT || verdict == ERR_TRANSACTION_ENDING);
    } else {
        assert_int_equal(verdict, PRODUCER_APPEND);
        struct entry *e = &w.log[w.count++];
        *e = (struct entry){.is_marker = true,
                            .header = {.producer_id = id, .producer_epoch = m.producer_epoch},
                            .marker = m};
        producer_table_begin_marker(w.table, &m, &e->pending);
    }
    if (verdict >= 0)
        w.verdicts[verdict]++;
}

static void commit_one(void)
{
    struct entry *e = &w.log[w.committed];
    if (e->is_marker)
        producer_table_apply_marker(w.table, &e->marker, w.committed, 0);
    else
        producer_table_apply(w.table, &e->header, 0);
    producer_table_end(w.table, &e->pending);
    w.committed++;
}

static void load_copy(void *copy, const struct producer_record *record)
{
    assert_int_equal(producer_table_load(copy, record, 0), 0);
}

/* Drops the uncommitted entries, and replaces the table with its snapshot. */
static void restart(void)
{
    for (int64_t i = w.committed; i < w.count; i++)
        producer_table_end(w.table, &w.log[i].pending);
    w.count = w.committed;
    struct producer_table *copy = producer_table_create(0, &w.node_count);
    producer_table_each(w.table, load_copy, copy);
    producer_table_destroy(w.table);
    w.table = copy;
}

/* Returns the number of open transactions. */
static size_t check_table(void)
{
    int64_t first_unstable = INT64_MAX;
    size_t open = 0;
    for (int64_t id = 0; id < PRODUCERS; id++) {
        struct producer_position expected = model_position(id, w.count);
        struct producer_position actual = producer_table_position(w.table, id);
        assert_int_equal(actual.epoch, expected.epoch);
        assert_int_equal(actual.last_sequence, expected.last_sequence);
        assert_int_equal(actual.first_offset, expected.first_offset);
        assert_int_equal(actual.decision, expected.decision);
        int64_t first = model_position(id, w.committed).first_offset;
        open += first >= 0;
        if (first >= 0 && first < first_unstable)
            first_unstable = first;
    }
    assert_int_equal(producer_table_first_unstable(w.table), first_unstable);
    assert_int_equal(producer_table_open_count(w.table), open);
    return open;
}

TEST(test_random_transactions_match_reference_model)
{
    prng_init(&w.random, unit_seed());
    w.table = producer_table_create(0, &w.node_count);
    for (int step = 0; step < STEPS; step++) {
        int64_t id = below(PRODUCERS), action = below(100);
        if (action < 30)
            propose_batch(id, model_position(id, w.count));
        else if (action < 60)
            propose_marker(id, model_position(id, w.count));
        else if (action < 62)
            restart();
        else if (w.committed < w.count)
            commit_one();
        check_table();
    }
    assert_true(w.verdicts[PRODUCER_DUPLICATE] > 50 && w.verdicts[PRODUCER_REPEAT] > 50);

    restart();
    size_t open = check_table();
    assert_int_equal(producer_table_expire(w.table, INT64_MAX), PRODUCERS - open);
    assert_int_equal(producer_table_open_count(w.table), open);
    producer_table_destroy(w.table);
    assert_int_equal(w.node_count, 0);
}
