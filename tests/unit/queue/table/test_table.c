/* The replicated table: its range sets against an array, and its decoder against corrupt bytes. */
#include "node/base/prng.h"
#include "node/queue/table/state_entry.h"
#include "node/queue/table/table.h"

#include "tests/runner/c_test.h"

enum { OFFSETS = 64 };

static struct range random_range(struct prng *p)
{
    struct range r = {.first = (int64_t)prng_below(p, OFFSETS - 8),
                      .state = (enum message_state)(1 + prng_below(p, 4)),
                      .deliveries = (uint32_t)prng_below(p, 3)};
    r.key_hash = prng_below(p, 3) == 0 ? 1 + prng_below(p, 3) : 0;
    r.end = r.first + 1 + (r.key_hash == 0 ? (int64_t)prng_below(p, 8) : 0);
    return r;
}

static bool is_blocked(const struct range *model, int64_t offset)
{
    for (int64_t i = 0; i < OFFSETS; i++)
        if (model[i].key_hash != 0 && model[i].key_hash == model[offset].key_hash &&
            (i < offset || model[i].state == MESSAGE_LEASED))
            return true;
    return false;
}

/* These orders share their links, so a range in two of them makes leased messages appear as ready ones. */
static void assert_orders_are_disjoint(const struct range_set *set)
{
    static const enum message_state states[RANGE_ORDERS] = {[RANGES_BY_HOLDER] = MESSAGE_LEASED,
                                                            [RANGES_READY] = MESSAGE_READY,
                                                            [RANGES_RETURNED] = MESSAGE_READY,
                                                            [RANGES_MOVING] = MESSAGE_MOVING};
    bool is_listed[OFFSETS] = {false};
    for (enum range_order order = RANGES_BY_HOLDER; order < RANGE_ORDERS; order++)
        for (const struct range *r = range_set_first(set, order); r != NULL;
             r = range_set_next(set, order, r)) {
            assert_int_equal(r->state, states[order]);
            assert_false(is_listed[r->first]);
            is_listed[r->first] = true;
        }
}

static void assert_set_equals(const struct range_set *set, const struct range *model)
{
    uint64_t ranges = 0, messages = 0;
    const struct range *ready = range_set_first(set, RANGES_READY);
    for (int64_t i = 0; i < OFFSETS; i++) {
        const struct range *r = range_set_at(set, i), *m = &model[i];
        assert_int_equal(r != NULL ? r->state : 0, m->state);
        if (r == NULL)
            continue;
        assert_int_equal(r->deliveries, m->deliveries);
        messages++;
        if (i > 0 && m[-1].state == m->state && m[-1].deliveries == m->deliveries &&
            m[-1].key_hash + m->key_hash == 0)
            continue;
        ranges++;
        if (m->state == MESSAGE_READY && !is_blocked(model, i)) {
            assert_ptr_equal(ready, r);
            ready = range_set_next(set, RANGES_READY, ready);
        }
    }
    assert_null(ready);
    assert_int_equal(set->count, ranges);
    assert_int_equal(set->messages, messages);
}

static void assert_summaries_equal(const struct range_set *set, const struct range *model, unsigned states,
                                   bool is_delivered)
{
    int64_t first = -1, last = -1;
    uint64_t attempted = 0, redelivered = 0;
    for (int64_t i = 0; i < OFFSETS; i++) {
        const struct range *m = &model[i];
        if (first < 0 && (states >> m->state & 1) && m->deliveries >= is_delivered)
            first = i;
        last = m->deliveries > 0 ? i : last;
        attempted += m->deliveries > 0 && m->state != MESSAGE_MOVING;
        redelivered += m->deliveries > 1 && m->state != MESSAGE_MOVING;
    }
    assert_ptr_equal(range_set_first_in(set, states, is_delivered), range_set_at(set, first));
    assert_ptr_equal(range_set_last_delivered(set), range_set_at(set, last));
    assert_int_equal(set->attempted, attempted);
    assert_int_equal(set->redelivered, redelivered);
}

TEST(test_range_set_after_random_changes_equals_an_array)
{
    struct prng p;
    prng_init(&p, 1);
    struct range_set set = {0};
    struct range model[OFFSETS] = {0};
    for (int step = 0; step < 5000; step++) {
        struct range r = random_range(&p);
        bool removes = prng_below(&p, 3) == 0;
        if (removes)
            range_set_remove(&set, r.first, r.end);
        else
            range_set_put(&set, &r);
        for (int64_t i = r.first; i < r.end; i++)
            model[i] = removes ? (struct range){0} : r;
        assert_orders_are_disjoint(&set);
        assert_set_equals(&set, model);
        assert_summaries_equal(&set, model, (unsigned)prng_below(&p, 16) << 1, step % 2 == 0);
        if (step % 50 == 0) {
            struct range_set copy = {0};
            range_set_copy(&copy, &set);
            range_set_clear(&set);
            set = copy;
        }
    }
    range_set_clear(&set);
}

static void execute(struct queue_table *t, struct operation op)
{
    assert_int_equal(queue_table_execute(t, &op), 0);
}

static void fill(struct queue_table *t)
{
    execute(t, (struct operation){OPERATION_CREATE, 7, .create = {2, 100}});
    execute(t, (struct operation){OPERATION_ADVANCE, 7, .advance = {1, 150, 20}});
    execute(t, (struct operation){OPERATION_DEFER, 7, .defer = {101, 5000, 120, 3}});
    execute(t, (struct operation){OPERATION_SKIP, 7, .range = {160, 162, MESSAGE_READY}});
    execute(t,
            (struct operation){OPERATION_PUT, 7,
                               .range = {102, 110, MESSAGE_LEASED, .level = 1, .deliveries = 2,
                                         .time_ms = 9000, .duration_ms = 30, .holder = {3, UINT64_MAX, 4}}});
    execute(t, (struct operation){
                   OPERATION_PUT, 7,
                   .range = {110, 111, MESSAGE_MOVING, .reason = 1, .detail = "bad", .detail_size = 3}});
}

TEST(test_table_in_doubt_keeps_only_settlements_until_a_leader_ends_that)
{
    const struct operation advance = {OPERATION_ADVANCE, 7, .advance = {0, 20, 10}};
    const struct operation end = {OPERATION_DOUBT, .doubt.offset = 10};
    struct queue_table t = {0}, copy = {0};
    assert_int_equal(queue_table_execute(&t, &(struct operation){OPERATION_CREATE, 7, .create = {1, 0}}), 0);
    queue_table_doubt(&t, 10);
    queue_table_copy(&copy, &t);
    assert_int_equal(queue_table_execute(&copy, &advance), 0);
    assert_int_equal(queue_table_execute(&copy, &(struct operation){OPERATION_SETTLE, 7, .settle = {12, 15}}),
                     0);
    assert_int_equal(queue_state_backlog(queue_table_find(&copy, 7), 20), 17);
    assert_int_equal(queue_table_execute(&copy, &end), 0);
    assert_false(copy.doubt.is_raised);

    /* A table that had the lost entries cannot follow the leader that lacked them. */
    assert_int_equal(queue_table_execute(&copy, &end), 0);
    assert_true(copy.doubt.is_raised);
    queue_table_clear(&copy);
    queue_table_clear(&t);
}

TEST(test_snapshot_restores_every_field)
{
    struct queue_table t = {0}, copy = {0};
    fill(&t);
    struct bytes snapshot = {0};
    queue_table_copy(&copy, &t);
    queue_table_snapshot(&copy, &snapshot);
    queue_table_clear(&copy);
    assert_int_equal(queue_table_apply(&copy, snapshot.data, snapshot.size, NULL, NULL), 0);
    bytes_close(&snapshot);
    const struct queue_state *q = queue_table_find(&copy, 7);
    assert_int_equal(queue_state_backlog(q, 200), 100 - 20 + 3 - 2);
    assert_int_equal(q->next[1], 150);
    assert_int_equal(q->spans[0].last.offset, 120);
    assert_int_equal(range_set_at(&q->open, 105)->holder.boot, UINT64_MAX);
    assert_int_equal(range_set_at(&q->open, 105)->duration_ms, 30);
    assert_string_equal(range_set_at(&q->open, 110)->detail, "bad");
    queue_table_clear(&t);
    queue_table_clear(&copy);
}

TEST(test_size_and_moving_queues_follow_the_operations)
{
    struct queue_table t = {0};
    execute(&t, (struct operation){OPERATION_CREATE, 3, .create = {1, 0}});
    execute(&t, (struct operation){OPERATION_PUT, 3, .range = {0, 1, MESSAGE_READY}});
    uint64_t one_range = queue_table_ranges(&t);
    assert_true(one_range > 0);
    fill(&t);
    assert_true(queue_table_ranges(&t) > 3 * one_range);
    assert_int_equal(queue_table_moving_from(&t, 0)->id, 7);
    execute(&t,
            (struct operation){OPERATION_SETTLE, 7, .settle = {110, 111, TOTAL_REMOVED + QUEUE_RULE_PURGE}});
    assert_int_equal(queue_table_ranges(&t), (2 + 8 / MESSAGES_PER_RANGE) * one_range);
    assert_null(queue_table_moving_from(&t, 0));
    execute(&t, (struct operation){.type = OPERATION_DROP, .queue_id = 7});
    assert_int_equal(queue_table_ranges(&t), one_range);
    queue_table_clear(&t);
    assert_int_equal(queue_table_ranges(&t), 0);
}

TEST(test_encoding_of_an_entry_is_stable)
{
    struct bytes operations = {0}, entry = {0};
    operation_encode(&(struct operation){OPERATION_ADVANCE, 1, .advance = {0, 10, 10}}, &operations);
    operation_encode(
        &(struct operation){OPERATION_PUT, 1,
                            .range = {0, 10, MESSAGE_LEASED, .deliveries = 1, .holder = {2, 3, 4}}},
        &operations);
    state_entry_encode(&(struct state_entry){false, operations.data, operations.size, "m", 1}, &entry);
    const unsigned char expected[] = {1, 0, 0, 0, 15, 4, 2, 0, 20, 20, 7, 2, 0, 20, 4, 30, 2, 4, 6, 8, 'm'};
    assert_int_equal(entry.size, sizeof(expected));
    assert_memory_equal(entry.data, expected, sizeof(expected));
    bytes_close(&operations);
    bytes_close(&entry);
}

TEST(test_operation_that_does_not_fit_is_corrupt)
{
    struct queue_table t = {0};
    fill(&t);
    const struct operation invalid[] = {
        {OPERATION_CREATE, 7, .create = {1, 0}},
        {OPERATION_CREATE, 8, .create = {257, 0}},
        {OPERATION_FLAGS, 8, .flags = 0},
        {OPERATION_ADVANCE, 7, .advance = {2, 200, 0}},
        {OPERATION_ADVANCE, 7, .advance = {1, 149, 0}},
        {OPERATION_ADVANCE_ALL, 7, .advance = {0, 149, 0, 1}},
        {OPERATION_ADVANCE_ALL, 7, .advance = {0, 200, 0, 2}},
        {OPERATION_ADVANCE_ALL, 7, .advance = {1, 200, 0, 0}},
        {OPERATION_TIMER, 7, .timer = {1, 1, 4}},
        {OPERATION_PUT, 7, .range = {5, 5, MESSAGE_READY}},
        {OPERATION_SETTLE, 7, .settle = {5, 4, 0}},
        {OPERATION_PURGE, 7, .offset = 149},
    };
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        assert_int_equal(queue_table_execute(&t, &invalid[i]), ERR_CORRUPT);
    queue_table_clear(&t);
}

TEST(test_mutated_snapshot_is_rejected_or_gives_a_table_that_can_be_copied)
{
    struct queue_table t = {0}, copy = {0};
    struct bytes bytes = {0};
    fill(&t);
    queue_table_snapshot(&t, &bytes);
    unsigned rejected = 0;
    for (size_t i = 0; i < bytes.size; i++)
        for (unsigned change = 1; change < 256; change++) {
            bytes.data[i] ^= (unsigned char)change;
            queue_table_clear(&t);
            rejected += queue_table_apply(&t, bytes.data, bytes.size, NULL, NULL) != 0;
            queue_table_copy(&copy, &t);
            queue_table_clear(&copy);
            bytes.data[i] ^= (unsigned char)change;
        }
    assert_true(rejected > 0);
    queue_table_clear(&t);
    bytes_close(&bytes);
}

TEST(test_hottest_key_is_found_in_a_sample)
{
    struct range_set set = {0};
    assert_null(range_set_hottest(&set));
    for (int64_t i = 1; i < 3000; i++)
        range_set_put(&set, &(struct range){i, i + 1, MESSAGE_READY, .key_hash = i % 2 ? 77 : (uint64_t)i});
    assert_int_equal(range_set_hottest(&set)->key_hash, 77);
    range_set_clear(&set);
}

TEST(test_numbers_of_rules_are_stable)
{
    static const char *const names[] = {
        "ttl",     "max_length", "max_attempts", "rejected",  "no_route",   "purge",    "seek",
        "redrive", "deleted",    "compaction",   "retention", "unreadable", "declined", "purge_in_doubt"};
    assert_int_equal(sizeof names / sizeof *names, QUEUE_RULES);
    for (unsigned i = 0; i < QUEUE_RULES; i++)
        assert_string_equal(queue_rules[i].name, names[i]);
}
