/* Tests the sequence rules for idempotent producers, both individually and against a simple reference
 * model. */
#include "node/base/prng.h"
#include "node/partition/producers/producer_state.h"
#include "proto/error.h"
#include "tests/unit/seed.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { IDLE_NS = 1000 };

static size_t node_count;

static struct producer_table *create_table(void)
{
    return producer_table_create(0, &node_count);
}

static struct batch_header header_of(int64_t id, int16_t epoch, int32_t sequence, int32_t count)
{
    return (struct batch_header){
        .producer_id = id,
        .producer_epoch = epoch,
        .base_sequence = sequence,
        .record_count = count,
        .last_offset_delta = count - 1,
        .max_timestamp_ms = 100,
    };
}

static void apply_at(struct producer_table *t, int64_t id, int16_t epoch, int32_t sequence, int32_t count,
                     int64_t offset, uint64_t now_ns)
{
    struct batch_header h = header_of(id, epoch, sequence, count);
    h.base_offset = offset;
    producer_table_apply(t, &h, now_ns);
}

static int check(struct producer_table *t, int64_t id, int16_t epoch, int32_t sequence, int32_t count,
                 struct producer_check *found)
{
    struct batch_header h = header_of(id, epoch, sequence, count);
    struct producer_check ignored;
    return producer_table_check(t, &h, found != NULL ? found : &ignored);
}

/* ---- rules on committed state ---- */

struct rule {
    const char *name;
    int16_t epoch; /* Epoch of the committed batch, which has five records starting at `sequence`. */
    int32_t sequence;
    int16_t next_epoch; /* The next_* fields describe the incoming batch. */
    int32_t next_sequence;
    int32_t next_count;
    int verdict;
};

static const struct rule rules[] = {
    {"the next sequence", 0, 10, 0, 15, 3, PRODUCER_APPEND},
    {"a repeat", 0, 10, 0, 10, 5, PRODUCER_DUPLICATE},
    {"same base sequence, different length", 0, 10, 0, 10, 4, ERR_OUT_OF_ORDER_SEQUENCE},
    {"inside the last batch", 0, 10, 0, 12, 3, ERR_OUT_OF_ORDER_SEQUENCE},
    {"a gap", 0, 10, 0, 16, 1, ERR_OUT_OF_ORDER_SEQUENCE},
    {"a sequence before the first batch", 0, 10, 0, 0, 5, ERR_OUT_OF_ORDER_SEQUENCE},
    {"a lower epoch", 3, 10, 2, 15, 1, ERR_FENCED_PRODUCER},
    {"a lower epoch's repeat", 3, 10, 2, 10, 5, ERR_FENCED_PRODUCER},
    {"a new epoch at 0", 3, 10, 4, 0, 5, PRODUCER_APPEND},
    {"a new epoch at a nonzero sequence", 3, 10, 4, 15, 5, ERR_OUT_OF_ORDER_SEQUENCE},
    {"wrap: last record on the greatest sequence", 0, INT32_MAX - 4, 0, 0, 1, PRODUCER_APPEND},
    {"wrap: a gap of one", 0, INT32_MAX - 4, 0, 1, 1, ERR_OUT_OF_ORDER_SEQUENCE},
    {"wrap inside a batch", 0, INT32_MAX - 2, 0, 2, 1, PRODUCER_APPEND},
    {"wrap inside a batch, a repeat", 0, INT32_MAX - 2, 0, INT32_MAX - 2, 5, PRODUCER_DUPLICATE},
    {"a negative epoch", 0, 10, -1, 15, 1, ERR_INVALID_ARGUMENT},
    {"a negative sequence", 0, 10, 0, -1, 1, ERR_INVALID_ARGUMENT},
};

TEST(test_sequence_check_returns_expected_verdicts)
{
    for (size_t i = 0; i < sizeof rules / sizeof rules[0]; i++) {
        const struct rule *rule = &rules[i];
        struct producer_table *t = create_table();
        apply_at(t, 7, rule->epoch, rule->sequence, 5, 1000, 100);
        struct producer_check found;
        int verdict = check(t, 7, rule->next_epoch, rule->next_sequence, rule->next_count, &found);
        if (verdict != rule->verdict)
            fail_msg("%s: %d instead of %d", rule->name, verdict, rule->verdict);
        if (verdict == PRODUCER_DUPLICATE)
            assert_int_equal(found.batch.base_offset, 1000);
        producer_table_destroy(t);
    }
}

TEST(test_unknown_producer_must_begin_at_sequence_zero)
{
    struct producer_table *t = create_table();
    assert_int_equal(check(t, 1, 4, 12345, 5, NULL), ERR_OUT_OF_ORDER_SEQUENCE);
    assert_int_equal(check(t, 1, 4, 0, 5, NULL), PRODUCER_FIRST);
    producer_table_destroy(t);
}

TEST(test_producer_of_deleted_topic_may_begin_at_any_sequence)
{
    struct producer_table *t = producer_table_create(100, &node_count);
    assert_int_equal(check(t, 99, 0, 12345, 5, NULL), PRODUCER_FIRST);
    assert_int_equal(check(t, 100, 0, 12345, 5, NULL), ERR_OUT_OF_ORDER_SEQUENCE);
    producer_table_destroy(t);
}

TEST(test_table_keeps_offsets_of_last_five_batches)
{
    struct producer_table *t = create_table();
    for (int i = 0; i < 6; i++)
        apply_at(t, 1, 0, i, 1, 100 + i, 100);
    assert_int_equal(check(t, 1, 0, 0, 1, NULL), ERR_DUPLICATE_SEQUENCE);
    for (int i = 1; i < 6; i++) {
        struct producer_check found;
        assert_int_equal(check(t, 1, 0, i, 1, &found), PRODUCER_DUPLICATE);
        assert_int_equal(found.batch.base_offset, 100 + i);
    }
    producer_table_destroy(t);
}

TEST(test_old_sequence_is_out_of_order_unless_known_to_be_stored)
{
    struct producer_table *t = create_table();
    for (int i = 0; i < 7; i++) {
        apply_at(t, 1, 0, i, 1, 2 * i, 100);
        apply_at(t, 2, 0, 10 + i, 1, 2 * i + 1, 100);
    }
    assert_int_equal(check(t, 1, 0, 0, 2, NULL), ERR_DUPLICATE_SEQUENCE);
    /* This batch ends with sequences that were never stored. */
    assert_int_equal(check(t, 1, 0, 1, 20, NULL), ERR_OUT_OF_ORDER_SEQUENCE);
    assert_int_equal(check(t, 1, 0, INT32_MAX - 1, 1, NULL), ERR_OUT_OF_ORDER_SEQUENCE);
    /* This producer started at sequence 10. */
    assert_int_equal(check(t, 2, 0, 9, 1, NULL), ERR_OUT_OF_ORDER_SEQUENCE);

    apply_at(t, 3, 0, 0, INT32_MAX - 10, 20, 100);
    for (int i = 0; i < 5; i++)
        apply_at(t, 3, 0, INT32_MAX - 10 + i, 1, (int64_t)INT32_MAX + 10 + i, 100);
    /* This is a gap across the wraparound. */
    assert_int_equal(check(t, 3, 0, 2, 1, NULL), ERR_OUT_OF_ORDER_SEQUENCE);
    producer_table_destroy(t);
}

TEST(test_batch_without_producer_id_is_not_tracked)
{
    struct producer_table *t = create_table();
    apply_at(t, -1, -1, -1, 1, 0, 100);
    assert_int_equal(producer_table_count(t), 0);
    producer_table_destroy(t);
}

/* ---- pending batches ---- */

static void begin(struct producer_table *t, struct producer_pending *pending, int16_t epoch, int32_t sequence,
                  int32_t count)
{
    struct batch_header h = header_of(1, epoch, sequence, count);
    producer_table_begin(t, &h, pending);
}

TEST(test_sequence_check_includes_pending_batches)
{
    struct producer_table *t = create_table();
    struct producer_pending first, second;
    begin(t, &first, 0, 100, 10);
    assert_int_equal(check(t, 1, 0, 110, 1, NULL), PRODUCER_APPEND);
    begin(t, &second, 0, 110, 1);
    assert_int_equal(check(t, 1, 0, 112, 1, NULL), ERR_OUT_OF_ORDER_SEQUENCE);

    struct producer_check found;
    assert_int_equal(check(t, 1, 0, 100, 10, &found), PRODUCER_REPEAT);
    assert_ptr_equal(found.pending, &first);
    assert_int_equal(check(t, 1, 0, 110, 1, &found), PRODUCER_REPEAT);
    assert_ptr_equal(found.pending, &second);
    assert_int_equal(producer_table_count(t), 0); /* No batch is committed yet. */

    apply_at(t, 1, 0, 100, 10, 5, 100);
    producer_table_end(t, &first);
    assert_int_equal(check(t, 1, 0, 100, 10, &found), PRODUCER_DUPLICATE);
    assert_int_equal(found.batch.base_offset, 5);
    assert_int_equal(check(t, 1, 0, 111, 1, NULL), PRODUCER_APPEND);

    /* The second batch ends without being committed, so the expected sequence reverts to the committed
     * state. */
    producer_table_end(t, &second);
    assert_int_equal(check(t, 1, 0, 110, 1, NULL), PRODUCER_APPEND);
    producer_table_destroy(t);
}

TEST(test_lost_first_batch_makes_the_producer_unknown_again)
{
    struct producer_table *t = create_table();
    struct producer_pending pending;
    begin(t, &pending, 0, 0, 10);
    producer_table_end(t, &pending);
    assert_int_equal(check(t, 1, 0, 10, 1, NULL), ERR_OUT_OF_ORDER_SEQUENCE);
    assert_int_equal(check(t, 1, 0, 0, 10, NULL), PRODUCER_FIRST);
    assert_int_equal(node_count, 0);
    producer_table_destroy(t);
}

TEST(test_pending_batch_with_new_epoch_fences_old_epoch)
{
    struct producer_table *t = create_table();
    apply_at(t, 1, 0, 0, 1, 0, 100);
    struct producer_pending pending;
    begin(t, &pending, 1, 0, 1);
    assert_int_equal(check(t, 1, 0, 1, 1, NULL), ERR_FENCED_PRODUCER);
    assert_int_equal(check(t, 1, 1, 1, 1, NULL), PRODUCER_APPEND);
    producer_table_end(t, &pending);
    assert_int_equal(check(t, 1, 0, 1, 1, NULL), PRODUCER_APPEND);
    producer_table_destroy(t);
}

/* ---- expiry ---- */

TEST(test_expiry_removes_only_idle_producers)
{
    struct producer_table *t = create_table();
    apply_at(t, 2, 0, 0, 1, 0, 5000);
    apply_at(t, 1, 0, 0, 1, 1, 5000);
    apply_at(t, 2, 0, 1, 1, 2, 5001);
    assert_int_equal(producer_table_idle_below(t, 5000 + IDLE_NS - 1, IDLE_NS, 0), 0);
    int64_t below = producer_table_idle_below(t, 5000 + IDLE_NS, IDLE_NS, 0);
    assert_int_equal(node_count, 2);
    assert_int_equal(producer_table_expire(t, below), 1);
    assert_int_equal(node_count, 1);
    assert_int_equal(check(t, 1, 0, 9, 1, NULL), PRODUCER_FIRST);
    assert_int_equal(check(t, 2, 0, 1, 1, NULL), PRODUCER_DUPLICATE);
    assert_int_equal(check(t, 3, 0, 9, 1, NULL), ERR_OUT_OF_ORDER_SEQUENCE);
    producer_table_destroy(t);
}

TEST(test_producer_is_kept_if_it_writes_after_expiry_is_proposed)
{
    struct producer_table *t = create_table();
    apply_at(t, 1, 0, 0, 1, 0, 0);
    int64_t below = producer_table_idle_below(t, IDLE_NS, IDLE_NS, 0);
    apply_at(t, 1, 0, 1, 1, 1, IDLE_NS);
    assert_int_equal(producer_table_expire(t, below), 0);
    producer_table_destroy(t);
}

TEST(test_expiry_keeps_pending_batches)
{
    struct producer_table *t = create_table();
    apply_at(t, 1, 0, 0, 1, 0, 100);
    struct producer_pending pending;
    begin(t, &pending, 0, 1, 1);
    assert_int_equal(producer_table_expire(t, 1), 1);
    assert_int_equal(check(t, 1, 0, 1, 1, NULL), PRODUCER_REPEAT);
    assert_int_equal(check(t, 1, 0, 2, 1, NULL), PRODUCER_APPEND);
    producer_table_end(t, &pending);
    producer_table_destroy(t);
}

/* ---- loading from a snapshot ---- */

TEST(test_loading_invalid_producer_state_returns_corrupt)
{
    struct producer_table *t = create_table();
    const struct producer_record good = {.id = 1,
                                         .count = 2,
                                         .batches = {{0, 4, 0, 100}, {5, 9, 5, 200}},
                                         .last_offset = 5,
                                         .first_offset = -1,
                                         .decision = -1};
    struct producer_record bad[] = {good, good, good, good, good, good};
    bad[0].last_offset = -1;
    bad[1].count = PRODUCER_BATCHES + 1;
    bad[2].id = -1;
    bad[3].epoch = -1;
    bad[4].batches[0].base_sequence = -1;
    bad[5].first_offset = -2;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        assert_int_equal(producer_table_load(t, &bad[i], 0), ERR_CORRUPT);
    assert_int_equal(producer_table_count(t), 0);
    assert_int_equal(producer_table_load(t, &good, 0), 0);
    /* The producer is already loaded. */
    assert_int_equal(producer_table_load(t, &good, 0), ERR_CORRUPT);
    producer_table_destroy(t);
}

/* ---- randomized comparison of two replicas with a reference model ---- */

enum { MODEL_PRODUCERS = 6, MODEL_STEPS = 20000 };

struct model_producer {
    int16_t epoch;
    bool began_at_zero;
    unsigned count;
    struct producer_batch all[PRODUCER_BATCHES];
};

struct model {
    struct model_producer producers[MODEL_PRODUCERS];
    int64_t max_expired_id;
};

static void model_apply(struct model *m, const struct batch_header *h)
{
    struct model_producer *p = &m->producers[h->producer_id];
    if (p->count > 0 && p->epoch != h->producer_epoch)
        p->count = 0;
    p->epoch = h->producer_epoch;
    if (p->count == 0)
        p->began_at_zero = h->base_sequence == 0;
    if (p->count == PRODUCER_BATCHES)
        memmove(p->all, p->all + 1, --p->count * sizeof p->all[0]);
    p->all[p->count++] = (struct producer_batch){
        h->base_sequence,
        (int32_t)(((uint32_t)h->base_sequence + (uint32_t)h->record_count - 1) % (1u << 31)), h->base_offset,
        0};
}

static void model_expire(struct model *m, int64_t offset)
{
    for (int i = 0; i < MODEL_PRODUCERS; i++) {
        struct model_producer *p = &m->producers[i];
        if (p->count == 0 || p->all[p->count - 1].base_offset >= offset)
            continue;
        p->count = 0;
        if (i > m->max_expired_id)
            m->max_expired_id = i;
    }
}

static int model_check(const struct model *m, const struct batch_header *h, int64_t *offset)
{
    const struct model_producer *p = &m->producers[h->producer_id];
    if (p->count == 0)
        return h->base_sequence == 0 || h->producer_id <= m->max_expired_id ? PRODUCER_FIRST
                                                                            : ERR_OUT_OF_ORDER_SEQUENCE;
    if (h->producer_epoch != p->epoch)
        return h->producer_epoch < p->epoch
                   ? ERR_FENCED_PRODUCER
                   : (h->base_sequence == 0 ? PRODUCER_APPEND : ERR_OUT_OF_ORDER_SEQUENCE);
    uint32_t last = ((uint32_t)h->base_sequence + (uint32_t)h->record_count - 1) % (1u << 31);
    for (unsigned i = 0; i < p->count; i++) {
        if (p->all[i].base_sequence == h->base_sequence && (uint32_t)p->all[i].last_sequence == last) {
            *offset = p->all[i].base_offset;
            return PRODUCER_DUPLICATE;
        }
    }
    if (p->began_at_zero && (int64_t)h->base_sequence + h->record_count <= p->all[0].base_sequence)
        /* In this test, no producer that starts at 0 reaches the wraparound. */
        return ERR_DUPLICATE_SEQUENCE;
    uint32_t next = ((uint32_t)p->all[p->count - 1].last_sequence + 1) % (1u << 31);
    return (uint32_t)h->base_sequence == next ? PRODUCER_APPEND : ERR_OUT_OF_ORDER_SEQUENCE;
}

static struct batch_header random_header(struct prng *random, const struct model *m)
{
    int64_t id = (int64_t)prng_below(random, MODEL_PRODUCERS);
    const struct model_producer *p = &m->producers[id];
    int32_t count = 1 + (int32_t)prng_below(random, 3);
    int16_t epoch = p->epoch;
    int32_t sequence = prng_below(random, 4) == 0 ? 0 : INT32_MAX - (int32_t)prng_below(random, 3);
    if (p->count > 0) {
        const struct producer_batch *known = &p->all[prng_below(random, p->count)];
        const struct producer_batch *last = &p->all[p->count - 1];
        switch (prng_below(random, 8)) {
        case 0: /* Repeat an earlier batch. */
            sequence = known->base_sequence;
            count =
                1 + (int32_t)(((uint32_t)known->last_sequence - (uint32_t)known->base_sequence) % (1u << 31));
            break;
        case 1: /* Use an arbitrary sequence. */
            sequence = (int32_t)prng_below(random, 5);
            break;
        case 2: /* Use a different epoch. */
            epoch = (int16_t)(epoch + (int16_t)prng_below(random, 2) * 2 - 1);
            epoch = epoch < 0 ? 0 : epoch;
            sequence = (int32_t)prng_below(random, 2);
            break;
        default:
            sequence = (int32_t)(((uint32_t)last->last_sequence + 1) % (1u << 31));
        }
    }
    return header_of(id, epoch, sequence, count);
}

static void load_copy(void *data, const struct producer_record *record)
{
    assert_int_equal(producer_table_load(data, record, 0), 0);
}

static struct producer_table *copy_of(const struct producer_table *t)
{
    struct producer_table *copy = create_table();
    producer_table_reset(copy, producer_table_max_expired_id(t));
    producer_table_each(t, load_copy, copy);
    return copy;
}

static void compare(struct producer_table *t, const struct model *m, const struct batch_header *h)
{
    int64_t offset = -1;
    struct producer_check found;
    int verdict = producer_table_check(t, h, &found);
    assert_int_equal(verdict, model_check(m, h, &offset));
    if (verdict == PRODUCER_DUPLICATE)
        assert_int_equal(found.batch.base_offset, offset);
}

TEST(test_random_batches_match_reference_model)
{
    struct prng random;
    prng_init(&random, unit_seed());
    struct model m = {.max_expired_id = -1};
    struct producer_table *leader = create_table();
    struct producer_table *follower = create_table();
    int64_t offset = 0;
    unsigned duplicates = 0;
    for (int step = 0; step < MODEL_STEPS; step++) {
        struct batch_header h = random_header(&random, &m);
        compare(leader, &m, &h);
        compare(follower, &m, &h); /* The follower could become the leader at any time. */
        int64_t ignored;
        int verdict = model_check(&m, &h, &ignored);
        duplicates += verdict == PRODUCER_DUPLICATE;
        if (verdict == PRODUCER_APPEND || verdict == PRODUCER_FIRST) {
            h.base_offset = offset;
            offset += h.record_count;
            producer_table_apply(leader, &h, 0);
            producer_table_apply(follower, &h, 0);
            model_apply(&m, &h);
        }
        if (prng_below(&random, 100) == 0) {
            int64_t below = offset - (int64_t)prng_below(&random, 20);
            producer_table_expire(leader, below);
            producer_table_expire(follower, below);
            model_expire(&m, below);
        }
        if (prng_below(&random, 50) == 0) { /* Rebuild the follower from a snapshot. */
            producer_table_destroy(follower);
            follower = copy_of(leader);
        }
    }
    assert_true(duplicates > 100);
    producer_table_destroy(leader);
    producer_table_destroy(follower);
}
