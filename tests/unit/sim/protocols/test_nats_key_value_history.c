/* Tests the linearizability checker: it must detect every invalid history and accept valid ones. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/sim/protocols/key_value_history.h"
#include <stdlib.h>
#include <string.h>

enum { DEPTH = 2, FIRST_VALUE = 1 };

static struct counters counters;
static struct history history;
static struct kv_history h;

static unsigned begin_put(unsigned key)
{
    return kv_history_begin(&h, (struct kv_operation){.key = key, .is_write = true});
}

static unsigned begin_swap(uint64_t expected)
{
    return kv_history_begin(
        &h, (struct kv_operation){.is_write = true, .is_conditional = true, .expected = expected});
}

static unsigned begin_get(void)
{
    return kv_history_begin(&h, (struct kv_operation){0});
}

/* Key 0 has FIRST_VALUE at revision 1. */
static int set_up(void **)
{
    history_init(&history, &counters);
    memset(&h, 0, sizeof h);
    h.history = &history;
    h.depth = DEPTH;
    kv_history_stored(&h, begin_put(0), 1);
    return 0;
}

GROUP_FIXTURE(set_up, NULL);

/* Checks the violation so far, and starts a new history. */
static void expect(const char *violation)
{
    if (violation[0] == '\0' ? history.violation[0] != '\0' : strstr(history.violation, violation) == NULL)
        fail_msg("expected \"%s\", got \"%s\"", violation, history.violation);
    history_clear(&history);
    set_up(NULL);
}

TEST(test_read_of_older_revision_is_valid_only_if_concurrent)
{
    unsigned get = begin_get();
    kv_history_stored(&h, begin_put(0), 2);
    kv_history_read(&h, get, 1, FIRST_VALUE);
    expect("");
    kv_history_stored(&h, begin_put(0), 2);
    kv_history_read(&h, begin_get(), 1, FIRST_VALUE);
    expect("stale result");
    kv_history_read(&h, begin_get(), 0, 0);
    expect("stale result");
}

TEST(test_write_with_unknown_outcome_may_appear_late_but_not_vanish)
{
    unsigned lost = begin_put(0);
    kv_history_read(&h, begin_get(), 1, FIRST_VALUE);
    kv_history_stored(&h, begin_put(0), 2);
    kv_history_read(&h, begin_get(), 3, lost);
    expect("");
    lost = begin_put(0);
    kv_history_read(&h, begin_get(), 2, lost);
    kv_history_read(&h, begin_get(), 1, FIRST_VALUE);
    expect("stale result");
}

TEST(test_wrong_revision_or_value_is_detected)
{
    unsigned a = begin_put(0), b = begin_put(0);
    kv_history_stored(&h, a, 2);
    kv_history_stored(&h, b, 2);
    expect("both have revision");
    kv_history_read(&h, begin_get(), 2, FIRST_VALUE);
    expect("stored twice");
    kv_history_read(&h, begin_get(), 2, 99);
    expect("never written");
    a = begin_put(1);
    kv_history_read(&h, begin_get(), 2, a);
    expect("no write of key 1");
    begin_put(0);
    kv_history_stored(&h, begin_put(1), 3);
    kv_history_stored(&h, begin_put(0), 2);
    expect("began after 3");
}

TEST(test_two_winners_of_a_swap_are_detected_in_either_order)
{
    for (unsigned first = 2; first <= 3; first++) {
        unsigned a = begin_swap(1), b = begin_swap(1);
        kv_history_stored(&h, a, first);
        kv_history_stored(&h, b, 5 - first);
        expect("expected revision 1, but is stored as 3 after 2");
    }
}

TEST(test_rejection_must_match_a_possible_state)
{
    begin_put(0);
    kv_history_rejected(&h, begin_swap(1), 2);
    expect("");
    kv_history_rejected(&h, begin_swap(1), 2);
    expect("no write of key 0");
    kv_history_rejected(&h, begin_swap(1), 1);
    expect("its condition held");
    kv_history_stored(&h, begin_put(0), 2);
    kv_history_rejected(&h, begin_swap(2), 1);
    expect("stale result");
    unsigned swap = begin_swap(0);
    kv_history_rejected(&h, swap, 1);
    kv_history_read(&h, begin_get(), 2, swap);
    expect("was rejected, but");
}

TEST(test_read_of_displaced_or_purged_revision_is_detected)
{
    kv_history_stored(&h, begin_put(0), 2);
    kv_history_read_revision(&h, begin_get(), 1, FIRST_VALUE);
    assert_string_equal(history.violation, "");
    kv_history_stored(&h, begin_put(0), 3);
    kv_history_read_revision(&h, begin_get(), 1, FIRST_VALUE);
    expect("known to be removed");
    kv_history_stored(&h, kv_history_begin(&h, (struct kv_operation){.is_write = true, .is_purge = true}), 2);
    kv_history_read_revision(&h, begin_get(), 1, FIRST_VALUE);
    expect("known to be removed");
}

/* An operation on a correct register, which takes effect at some time between its start and its response. */
struct call {
    unsigned number; /* 0 if the client is idle. */
    bool has_run, is_stored;
    uint64_t revision;
    unsigned value;
};

static void respond(const struct call *c)
{
    if (c->is_stored)
        kv_history_stored(&h, c->number, c->revision);
    else if (h.operations[c->number].is_write)
        kv_history_rejected(&h, c->number, c->revision);
    else
        kv_history_read(&h, c->number, c->revision, c->value);
}

TEST(test_random_histories_of_a_correct_register_are_accepted)
{
    enum { CLIENTS = 6, STEPS = 30000 };
    struct call calls[CLIENTS] = {0};
    unsigned seed = 1, value = FIRST_VALUE;
    uint64_t revision = 1;
    for (unsigned i = 0; i < STEPS; i++) {
        struct call *c = &calls[rand_r(&seed) % CLIENTS];
        const struct kv_operation *o = &h.operations[c->number];
        int choice = rand_r(&seed) % 6;
        if (c->number == 0) {
            c->number = choice < 2 ? begin_get() : choice < 3 ? begin_put(0) : begin_swap(h.newest);
        } else if (choice == 0) {
            *c = (struct call){0};
        } else if (!c->has_run) {
            bool is_stored = o->is_write && (!o->is_conditional || o->expected == revision);
            revision += is_stored;
            value = is_stored ? c->number : value;
            *c = (struct call){c->number, true, is_stored, revision, value};
        } else {
            respond(c);
            *c = (struct call){0};
        }
    }
    assert_true(h.newest > STEPS / 30);
    expect("");
}
