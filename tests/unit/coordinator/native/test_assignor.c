/* Tests that the assignors give every partition one owner and spread them evenly, and that the sticky
 * assignor moves few partitions. */
#include "node/base/prng.h"
#include "node/coordinator/native/assignor.h"
#include "tests/unit/seed.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "tests/runner/c_test.h"

enum { MEMBERS = 120, MANY_MEMBERS = 3000, TOPICS = 1000, PARTITIONS = 4000 };

struct group {
    struct assign_topic topics[TOPICS];
    struct assign_member members[MANY_MEMBERS];
    uint32_t subscriptions[MANY_MEMBERS][TOPICS];
    char names[MANY_MEMBERS][16];
    int32_t owner[PARTITIONS];
    struct assign_problem problem;
};

static struct group *group_create(size_t topics, const uint32_t *counts)
{
    struct group *g = calloc(1, sizeof(*g));
    g->problem.topics = g->topics;
    g->problem.members = g->members;
    g->problem.owner = g->owner;
    g->problem.topic_count = topics;
    for (size_t i = 0; i < topics; i++) {
        g->topics[i] = (struct assign_topic){g->problem.partition_count, counts[i]};
        g->problem.partition_count += counts[i];
    }
    memset(g->owner, 0xff, sizeof(g->owner));
    return g;
}

static void add_member(struct group *g, const char *rack)
{
    size_t n = g->problem.member_count++;
    snprintf(g->names[n], sizeof(g->names[n]), "m%03zu", n);
    g->members[n] = (struct assign_member){g->names[n], rack, g->subscriptions[n], g->problem.topic_count};
    for (uint32_t t = 0; t < g->problem.topic_count; t++)
        g->subscriptions[n][t] = t;
}

/* Removes member `n`; the last member takes over its index. */
static void remove_member(struct group *g, size_t n)
{
    size_t last = --g->problem.member_count;
    g->members[n].topic_count = g->members[last].topic_count;
    memmove(g->subscriptions[n], g->subscriptions[last], sizeof(g->subscriptions[n]));
    for (uint32_t i = 0; i < g->problem.partition_count; i++) {
        if (g->owner[i] == (int32_t)n)
            g->owner[i] = ASSIGN_NONE;
        else if (g->owner[i] == (int32_t)last)
            g->owner[i] = (int32_t)n;
    }
}

static uint32_t load_of(const struct group *g, size_t member, const struct assign_topic *topic)
{
    uint32_t load = 0;
    for (uint32_t i = topic->first; i < topic->first + topic->count; i++)
        load += g->owner[i] == (int32_t)member;
    return load;
}

static void check_even(const struct group *g, const struct assign_topic *topic)
{
    uint32_t least = UINT32_MAX, most = 0, total = 0;
    for (size_t m = 0; m < g->problem.member_count; m++) {
        uint32_t load = load_of(g, m, topic);
        least = load < least ? load : least;
        most = load > most ? load : most;
        total += load;
    }
    assert_int_equal(total, topic->count);
    assert_true(most - least <= 1);
}

static void check_balanced(const struct group *g)
{
    const struct assign_topic all = {0, g->problem.partition_count};
    check_even(g, &all);
}

/* Returns the number of partitions that had an owner in `before` and now have a different one. */
static uint32_t moved(const struct group *g, const int32_t *before)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < g->problem.partition_count; i++)
        n += before[i] != ASSIGN_NONE && before[i] != g->owner[i];
    return n;
}

TEST(test_sticky_assignor_stays_balanced_under_random_membership_changes)
{
    struct prng random;
    prng_init(&random, unit_seed());
    int32_t before[PARTITIONS];
    for (int run = 0; run < 40; run++) {
        uint32_t counts[8];
        size_t topics = 1 + prng_below(&random, 8);
        for (size_t i = 0; i < topics; i++)
            counts[i] = 1 + (uint32_t)prng_below(&random, 40);
        struct group *g = group_create(topics, counts);
        add_member(g, "");
        for (int step = 0; step < 30; step++) {
            bool join = g->problem.member_count == 1 || prng_below(&random, 2) == 0;
            if (join)
                add_member(g, "");
            else
                remove_member(g, prng_below(&random, g->problem.member_count));
            memcpy(before, g->owner, sizeof(before));
            assign_sticky(&g->problem);
            check_balanced(g);
            uint32_t share = g->problem.partition_count / (uint32_t)g->problem.member_count;
            if (step > 0)
                assert_int_equal(moved(g, before), join ? share : 0);
            memcpy(before, g->owner, sizeof(before));
            assign_sticky(&g->problem);
            assert_int_equal(moved(g, before), 0);
        }
        free(g);
    }
}

/* ---- comparison with an exhaustive search ---- */

enum { SMALL_MEMBERS = 5, SMALL_TOPICS = 4, SMALL_PARTITIONS = 11 };

struct counts {
    uint32_t of[SMALL_MEMBERS][SMALL_TOPICS];
};

static bool is_subscriber(const struct group *g, size_t member, uint32_t topic)
{
    for (size_t i = 0; i < g->members[member].topic_count; i++)
        if (g->members[member].topics[i] == topic)
            return true;
    return false;
}

/* Asserts that exactly the subscribed partitions have an owner, and that it is a subscriber. */
static void check_owners(const struct group *g)
{
    for (uint32_t t = 0; t < g->problem.topic_count; t++) {
        bool is_subscribed = false;
        for (size_t m = 0; m < g->problem.member_count && !is_subscribed; m++)
            is_subscribed = is_subscriber(g, m, t);
        for (uint32_t i = 0; i < g->topics[t].count; i++) {
            int32_t owner = g->owner[g->topics[t].first + i];
            assert_true(owner == ASSIGN_NONE ? !is_subscribed : is_subscriber(g, (size_t)owner, t));
        }
    }
}

static struct counts counts_of(const struct group *g)
{
    struct counts c = {0};
    for (size_t m = 0; m < g->problem.member_count; m++)
        for (uint32_t t = 0; t < g->problem.topic_count; t++)
            c.of[m][t] = load_of(g, m, &g->topics[t]);
    return c;
}

/* Returns the assignor's goals as one number, with three decimal digits for each. Lower is better. */
static uint32_t score(const struct counts *before, const struct counts *after)
{
    uint32_t totals = 0, moves = 0, spread = 0;
    for (size_t m = 0; m < SMALL_MEMBERS; m++) {
        uint32_t load = 0;
        for (size_t t = 0; t < SMALL_TOPICS; t++) {
            uint32_t count = after->of[m][t];
            load += count;
            moves += before->of[m][t] > count ? before->of[m][t] - count : 0;
            spread += count * count;
        }
        totals += load * load;
    }
    return (totals * 1000 + moves) * 1000 + spread;
}

/* Returns the best score over all ways to distribute the `left` partitions of `topic` from `member` on, and
 * all later topics. */
static uint32_t best_score(const struct group *g, const struct counts *before, struct counts *c,
                           uint32_t topic, size_t member, uint32_t left)
{
    if (member == g->problem.member_count) {
        for (size_t m = 0; m < member && left > 0; m++)
            if (is_subscriber(g, m, topic))
                return UINT32_MAX;
        return topic + 1 == g->problem.topic_count
                   ? score(before, c)
                   : best_score(g, before, c, topic + 1, 0, g->topics[topic + 1].count);
    }
    uint32_t best = UINT32_MAX, most = is_subscriber(g, member, topic) ? left : 0;
    for (uint32_t n = 0; n <= most; n++) {
        c->of[member][topic] = n;
        uint32_t found = best_score(g, before, c, topic, member + 1, left - n);
        best = found < best ? found : best;
    }
    return best;
}

static void subscribe_randomly(struct group *g, size_t member, struct prng *random)
{
    g->members[member].topic_count = 0;
    for (uint32_t t = 0; t < g->problem.topic_count; t++)
        if (prng_below(random, 5) < 3)
            g->subscriptions[member][g->members[member].topic_count++] = t;
}

static void add_partition(struct group *g, size_t topic)
{
    uint32_t at = g->topics[topic].first + g->topics[topic].count++;
    memmove(&g->owner[at + 1], &g->owner[at], (g->problem.partition_count++ - at) * sizeof(g->owner[0]));
    g->owner[at] = ASSIGN_NONE;
    for (size_t t = topic + 1; t < g->problem.topic_count; t++)
        g->topics[t].first++;
}

static void change_randomly(struct group *g, struct prng *random)
{
    static const char *const racks[] = {"", "a", "b"};
    size_t members = g->problem.member_count;
    uint64_t kind = members == 0 ? 0 : prng_below(random, 6);
    if (kind <= 1 && members < SMALL_MEMBERS) {
        add_member(g, racks[prng_below(random, 3)]);
        if (kind == 0)
            subscribe_randomly(g, members, random);
    } else if (kind == 2) {
        remove_member(g, prng_below(random, members));
    } else if (kind == 3 && g->problem.partition_count < SMALL_PARTITIONS) {
        add_partition(g, prng_below(random, g->problem.topic_count));
    } else if (kind == 4) { /* Another assignor may have left any owners. */
        for (uint32_t i = 0; i < g->problem.partition_count; i++)
            g->owner[i] = (int32_t)prng_below(random, members + 1) - 1;
    } else {
        subscribe_randomly(g, prng_below(random, members), random);
    }
}

static bool in_rack(void *data, uint32_t topic, uint32_t partition, const char *rack)
{
    (void)data;
    (void)topic;
    return rack[0] == (partition % 3 == 0 ? 'a' : partition % 3 == 1 ? 'b' : 'c');
}

TEST(test_sticky_assignor_after_random_changes_equals_exhaustive_search)
{
    struct prng random;
    prng_init(&random, unit_seed());
    for (int run = 0; run < 60; run++) {
        uint32_t sizes[SMALL_TOPICS];
        size_t topics = 1 + prng_below(&random, SMALL_TOPICS);
        for (size_t i = 0; i < topics; i++)
            sizes[i] = 1 + (uint32_t)prng_below(&random, 8 / topics);
        struct group *g = group_create(topics, sizes);
        g->problem.in_rack = in_rack;
        for (int step = 0; step < 25; step++) {
            for (uint64_t n = 1 + prng_below(&random, 2); n > 0; n--)
                change_randomly(g, &random);
            int32_t owners[SMALL_PARTITIONS];
            memcpy(owners, g->owner, sizeof(owners));
            struct counts before = counts_of(g), scratch = {0};
            assign_sticky(&g->problem);
            check_owners(g);
            struct counts after = counts_of(g);
            uint32_t best = best_score(g, &before, &scratch, 0, 0, g->topics[0].count);
            assert_int_equal(score(&before, &after), best);
            assert_int_equal(moved(g, owners), best / 1000 % 1000);
        }
        free(g);
    }
}

/* ---- known results ---- */

TEST(test_sticky_assignor_with_different_subscriptions_evens_out_totals)
{
    const uint32_t counts[] = {12, 12};
    struct group *g = group_create(2, counts);
    add_member(g, "");
    assign_sticky(&g->problem);
    add_member(g, "");
    g->members[1].topic_count = 1;
    assign_sticky(&g->problem);
    check_owners(g);
    check_balanced(g);
    free(g);
}

TEST(test_sticky_assignor_on_join_moves_partitions_only_to_new_member)
{
    const uint32_t counts[] = {3, 1, 1};
    int32_t before[PARTITIONS];
    struct group *g = group_create(3, counts);
    for (int32_t member = 0; member < 5; member++) {
        add_member(g, "");
        memcpy(before, g->owner, sizeof(before));
        assign_sticky(&g->problem);
        check_balanced(g);
        for (uint32_t i = 0; i < 5; i++)
            assert_true(g->owner[i] == before[i] || g->owner[i] == member);
    }
    free(g);
}

/* Member N reads the topics N and N + 1, so only a move at every member evens out the totals. */
TEST(test_sticky_assignor_moves_partitions_along_a_chain_of_subscriptions)
{
    uint32_t counts[MEMBERS + 1] = {0};
    for (size_t t = 1; t <= MEMBERS; t++)
        counts[t] = 8;
    struct group *g = group_create(MEMBERS + 1, counts);
    for (uint32_t m = 0; m < MEMBERS; m++) {
        add_member(g, "");
        g->members[m].topics += m;
        g->members[m].topic_count = 2;
    }
    for (uint32_t i = 0; i < g->problem.partition_count; i++)
        g->owner[i] = (int32_t)(i / 8 + 1 < MEMBERS ? i / 8 + 1 : MEMBERS - 1);
    assign_sticky(&g->problem);
    check_owners(g);
    check_balanced(g);
    free(g);
}

/* The limit on work must leave room for a large group whose members add a topic one after another. */
TEST(test_sticky_assignor_during_rollout_in_large_group_keeps_totals_even)
{
    uint32_t counts[30];
    for (size_t t = 0; t < 30; t++)
        counts[t] = 120;
    struct group *g = group_create(30, counts);
    for (size_t m = 0; m < MEMBERS; m++) {
        add_member(g, "");
        g->members[m].topic_count = m < 4 ? 30 : 29;
    }
    for (size_t m = 4; m < MEMBERS; m += 8) {
        int32_t before[PARTITIONS];
        memcpy(before, g->owner, sizeof(before));
        assign_sticky(&g->problem);
        check_balanced(g);
        assert_int_equal(moved(g, before), 0);
        for (size_t i = m; i < m + 8 && i < MEMBERS; i++)
            g->members[i].topic_count = 30;
    }
    check_owners(g);
    free(g);
}

/* With one topic, the minimum number of moves is known exactly. */
TEST(test_sticky_assignor_moves_fewest_partitions_for_one_topic)
{
    const uint32_t count = 100;
    int32_t before[PARTITIONS];
    struct group *g = group_create(1, &count);
    for (uint32_t members = 1; members <= MEMBERS; members++) {
        add_member(g, "");
        memcpy(before, g->owner, sizeof(before));
        assign_sticky(&g->problem);
        check_balanced(g);
        assert_int_equal(moved(g, before), members == 1 ? 0 : count / members);
    }
    while (g->problem.member_count > 1) {
        remove_member(g, g->problem.member_count / 2);
        memcpy(before, g->owner, sizeof(before));
        assign_sticky(&g->problem);
        check_balanced(g);
        assert_int_equal(moved(g, before), 0);
    }
    free(g);
}

TEST(test_sticky_assignor_assigns_partitions_only_to_subscribers)
{
    const uint32_t counts[] = {12, 12};
    struct group *g = group_create(2, counts);
    for (int i = 0; i < 4; i++)
        add_member(g, "");
    g->members[0].topic_count = 1; /* Member 0 subscribes only to topic 0. */
    g->members[1].topic_count = 1;
    g->members[1].topics = &g->subscriptions[1][1]; /* Member 1 subscribes only to topic 1. */
    assign_sticky(&g->problem);
    assert_int_equal(load_of(g, 0, &g->topics[0]), 6);
    assert_int_equal(load_of(g, 0, &g->topics[1]), 0);
    assert_int_equal(load_of(g, 1, &g->topics[1]), 6);
    for (uint32_t i = 0; i < 24; i++)
        assert_true(g->owner[i] != ASSIGN_NONE);
    g->members[0].topic_count = g->members[2].topic_count = g->members[3].topic_count = 0;
    assign_sticky(&g->problem);
    for (uint32_t i = 0; i < 24; i++)
        assert_int_equal(g->owner[i], i < 12 ? ASSIGN_NONE : 1);
    free(g);
}

TEST(test_sticky_assignor_prefers_members_in_same_rack_as_replica)
{
    const uint32_t count = 12;
    const char *const racks[] = {"c", "a", "b"};
    struct group *g = group_create(1, &count);
    g->problem.in_rack = in_rack;
    for (int i = 0; i < 3; i++)
        add_member(g, racks[i]);
    assign_sticky(&g->problem);
    check_balanced(g);
    for (uint32_t i = 0; i < count; i++)
        assert_true(in_rack(NULL, 0, i, racks[g->owner[i]]));
    add_member(g, "a"); /* Balance takes priority over racks. */
    assign_sticky(&g->problem);
    check_balanced(g);
    free(g);
}

TEST(test_range_assignor_assigns_contiguous_partitions)
{
    const uint32_t counts[] = {7, 3};
    const int32_t expected[] = {0, 0, 0, 1, 1, 2, 2, 0, 1, 2};
    struct group *g = group_create(2, counts);
    for (int i = 0; i < 3; i++)
        add_member(g, "");
    assign_range(&g->problem);
    assert_memory_equal(g->owner, expected, sizeof(expected));
    free(g);
}

TEST(test_round_robin_assignor_rotates_over_subscribers)
{
    const uint32_t counts[] = {4, 4};
    const int32_t expected[] = {0, 1, 2, 0, 1, 2, 1, 2};
    struct group *g = group_create(2, counts);
    for (int i = 0; i < 3; i++)
        add_member(g, "");
    g->members[0].topic_count = 1; /* Member 0 does not subscribe to topic 1. */
    assign_round_robin(&g->problem);
    assert_memory_equal(g->owner, expected, sizeof(expected));
    free(g);
}

TEST(test_assignors_are_found_by_name)
{
    assert_ptr_equal(assignor_find(""), assign_sticky);
    assert_ptr_equal(assignor_find("sticky"), assign_sticky);
    assert_ptr_equal(assignor_find("range"), assign_range);
    assert_ptr_equal(assignor_find("round-robin"), assign_round_robin);
    assert_null(assignor_find("fair"));
}

/* Runs the sticky assignor and returns its CPU time in milliseconds, which excludes scheduling delays. */
static double measure(struct group *g)
{
    struct timespec from, to;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &from);
    assign_sticky(&g->problem);
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &to);
    return (double)(to.tv_sec - from.tv_sec) * 1e3 + (double)(to.tv_nsec - from.tv_nsec) / 1e6;
}

/* Assigns 1,000 partitions to 100 members, as one topic and as 1,000 topics. The time limit allows for
 * sanitizer builds. */
TEST(test_sticky_assignor_is_fast_for_1000_partitions)
{
    static uint32_t ones[TOPICS];
    const uint32_t one_topic = 1000;
    for (size_t i = 0; i < TOPICS; i++)
        ones[i] = 1;
    for (int many = 0; many < 2; many++) {
        struct group *g = many ? group_create(TOPICS, ones) : group_create(1, &one_topic);
        for (int i = 0; i < 99; i++)
            add_member(g, "");
        double first = measure(g);
        add_member(g, "");
        double next = measure(g);
        check_balanced(g);
        printf("%s: initial assignment %.2f ms, one more member %.2f ms\n", many ? "1000 topics" : "1 topic",
               first, next);
        assert_true(first < 500 && next < 500);
        free(g);
    }
}

/* Half of the members have too few partitions, but cannot take any from the others because they subscribe to
 * a different topic. A naive search for partitions to move would take seconds. */
TEST(test_sticky_assignor_is_fast_for_disjoint_subscriptions)
{
    const uint32_t counts[] = {MANY_MEMBERS, 1};
    struct group *g = group_create(2, counts);
    for (uint32_t i = 0; i < MANY_MEMBERS; i++) {
        add_member(g, "");
        g->subscriptions[i][0] = i % 2;
        g->members[i].topic_count = 1;
    }
    double ms = measure(g);
    printf("%.2f ms\n", ms);
    assert_int_equal(load_of(g, 0, &g->topics[0]), 2);
    assert_true(ms < 2000);
    free(g);
}

TEST(test_sticky_assignor_limits_a_futile_search_for_moves)
{
    static uint32_t counts[TOPICS];
    for (size_t i = 0; i < TOPICS; i++)
        counts[i] = i % 2 == 0 ? 7 : 1;
    struct group *g = group_create(TOPICS, counts);
    for (uint32_t i = 0; i < MANY_MEMBERS; i++) {
        add_member(g, "");
        g->members[i].topic_count = TOPICS / 2;
        for (uint32_t t = 0; t < TOPICS / 2; t++)
            g->subscriptions[i][t] = 2 * t + (i >= MANY_MEMBERS / 3);
    }
    assert_true(measure(g) < 2000); /* A complete search makes a billion comparisons. */
    for (uint32_t t = 0; t < TOPICS; t++)
        assert_in_range(g->owner[g->topics[t].first], t % 2 * MANY_MEMBERS / 3, MANY_MEMBERS - 1);
    free(g);
}
