/* Tests subscriptions: patterns, topics that are created, grown or deleted, and members with different
 * topics. */
#include "node/coordinator/native/engine_internal.h"
#include "tests/unit/coordinator/helper_members.h"
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "tests/runner/c_test.h"

TEST_FIXTURE(members_set_up, members_tear_down);

TEST(test_pattern_subscription_includes_new_topics)
{
    struct world *w = *state;
    world_add_topic(w, "__consumer_offsets", 4);
    for (unsigned i = 0; i < 2; i++) {
        struct client *c = world_client(w, i, GROUP);
        c->pattern = "*";
        client_join(c);
    }
    world_settle(w, 20);
    assert_int_equal(w->clients[0].reading.count, 6);
    world_add_topic(w, "audit", 3);
    world_settle(w, 20);
    world_check_stable(w, GROUP);
    size_t total = w->clients[0].reading.count + w->clients[1].reading.count;
    assert_int_equal(total, 15);
    assert_true(w->clients[0].reading.count >= 7 && w->clients[1].reading.count >= 7);
}

TEST(test_pattern_must_match_entire_topic_name)
{
    assert_true(topic_pattern_matches("order.*", "order.new"));
    assert_false(topic_pattern_matches("order.*", "orders"));
    assert_true(topic_pattern_matches("*", "x"));
    assert_true(topic_pattern_matches("a?c", "abc"));
    assert_false(topic_pattern_matches("a?c", "ac"));
    assert_true(topic_pattern_matches("*-eu-*", "orders-eu-1"));
    assert_true(topic_pattern_matches("*.log", "a.log.log"));
    assert_false(topic_pattern_matches("a*b", "abc"));
    assert_true(topic_pattern_matches("a**", "a"));
}

static Flotilla__MemberValue *member_value(const char *pattern)
{
    unsigned char bytes[512];
    Flotilla__MemberValue value = FLOTILLA__MEMBER_VALUE__INIT;
    value.pattern = (char *)(uintptr_t)pattern;
    return flotilla__member_value__unpack(NULL, flotilla__member_value__pack(&value, bytes), bytes);
}

/* A thousand members share one expensive pattern, which must be matched only once. */
TEST(test_pattern_shared_by_many_members_is_matched_once)
{
    enum { MANY = 1000, NAME_SIZE = 249 };
    static char names[MANY][NAME_SIZE + 1];
    static uint8_t ids[MANY][TOPIC_ID_SIZE];
    static struct engine_topic items[MANY];
    struct world *w = *state;
    char pattern[NAME_SIZE / 2 + 1] = "*", id[16];
    struct engine_topics topics = {.items = items, .count = MANY};
    struct engine_connection connection;
    struct timespec from, to;

    memset(pattern + 1, 'a', sizeof(pattern) - 3);
    pattern[sizeof(pattern) - 2] = 'b';
    engine_connection_init(&connection);
    for (unsigned i = 0; i < MANY; i++) {
        memset(names[i], 'a', NAME_SIZE - 1);
        names[i][NAME_SIZE - 1] = 'b';
        snprintf(names[i], 5, "%04u", i);
        names[i][4] = 'a';
        ids[i][0] = (uint8_t)i;
        ids[i][1] = (uint8_t)(i >> 8);
        items[i] = (struct engine_topic){.name = names[i], .id = ids[i], .partition_count = 1};
        snprintf(id, sizeof(id), "member-%u", i);
        struct engine_join join = {
            .group = GROUP, .member_id = id, .value = member_value(pattern), .connection = &connection};
        engine_join(w->engine, &join, w->time);
    }
    w->time.now_ms += ENGINE_BATCH_MS;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &from);
    engine_run(w->engine, &topics, w->time);
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &to);
    assert_true(to.tv_sec - from.tv_sec < 3); /* This takes 30 ms without sanitizers. */
    assert_int_equal(w->transition_count, 1);
    assert_int_equal(engine_transition_records(w->transitions[0])->count,
                     1 + 2 * MANY); /* Every member has an assignment. */
    engine_connection_lost(&connection, w->time);
}

/* Matching patterns is slow, so it must be split across loop iterations and must not delay other groups. */
TEST(test_matching_many_patterns_does_not_delay_other_groups)
{
    enum { TOPICS = 1000, MEMBERS = 4 };
    static char names[TOPICS][8];
    static uint8_t ids[TOPICS][TOPIC_ID_SIZE];
    static struct engine_topic items[TOPICS];
    static const char *const patterns[MEMBERS] = {"*1", "*2", "*3", "*4"};
    struct world *w = *state;
    struct engine_topics topics = {.items = items, .count = TOPICS};
    unsigned runs = 0;

    for (unsigned i = 0; i < TOPICS; i++) {
        snprintf(names[i], sizeof(names[i]), "%04u", i);
        memcpy(ids[i], names[i], 4);
        items[i] = (struct engine_topic){.name = names[i], .id = ids[i], .partition_count = 1};
    }
    w->should_yield = true;
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct client *c = world_client(w, i, GROUP);
        c->pattern = patterns[i];
        client_join(c);
    }
    struct client *other = world_client(w, MEMBERS, "other");
    client_subscribe(other, names[0]);
    client_join(other);
    w->time.now_ms += ENGINE_BATCH_MS;
    while (w->transition_count < 2) {
        assert_true(engine_run(w->engine, &topics, w->time) <= w->time.now_ms || w->transition_count == 2);
        if (++runs == 3)
            assert_int_equal(w->transition_count, 1); /* The other group's transition has already started. */
    }
    assert_in_range(runs, MEMBERS, 100);
    w->should_yield = false;
    while (w->transition_count > 0)
        world_commit(w, 0);
    for (unsigned i = 0; i < MEMBERS; i++)
        assert_int_equal(world_member(w, &w->clients[i])->share.target.count, TOPICS / 10);
}

TEST(test_added_partitions_are_assigned_without_revocation)
{
    struct world *w = *state;
    join_many(w, 3);
    w->topics[0].partition_count = 24;
    engine_topics_changed(w->engine);
    world_settle(w, 20);
    world_check_stable(w, GROUP);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(w->clients[i].reading.count, 8);
        assert_int_equal(w->clients[i].moved_out, 0);
    }
}

/* The topic grows before each report, so its assigned partitions show whether the group was recomputed. */
TEST(test_change_recomputes_only_affected_groups)
{
    static const struct {
        uint64_t changed, rights_changed;
        size_t topic_count;
        bool is_affected;
    } cases[] = {{5, 5, 1, false}, {6, 5, 1, true}, {5, 6, 1, true}, {5, 5, 0, true}};
    struct world *w = *state;
    join_many(w, 1);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct engine_topics topics = {
            .items = w->topics, .count = cases[i].topic_count, .rights_changed = cases[i].rights_changed};
        w->topics[0].partition_count++;
        w->topics[0].changed = cases[i].changed;
        engine_topics_changed_since(w->engine, &topics, 5);
        world_settle(w, 20);
        assert_int_equal(w->clients[0].reading.count == w->topics[0].partition_count, cases[i].is_affected);
    }
}

TEST(test_each_topic_is_spread_over_its_subscribers)
{
    struct world *w = *state;
    world_add_topic(w, "audit", 6);
    struct client *a = world_client(w, 0, GROUP), *b = world_client(w, 1, GROUP),
                  *both = world_client(w, 2, GROUP);
    client_subscribe(a, "orders");
    client_subscribe(b, "audit");
    client_subscribe(both, "orders");
    client_subscribe(both, "audit");
    client_subscribe(both, "not-there-yet");
    client_join(a);
    client_join(b);
    client_join(both);
    world_settle(w, 20);
    world_check_stable(w, GROUP);
    world_add_topic(w, "not-there-yet", 5);
    world_settle(w, 20);
    world_check_stable(w, GROUP);
}

TEST(test_partitions_of_deleted_topic_are_revoked)
{
    struct world *w = *state;
    join_many(w, 2);
    w->topic_count = 0;
    engine_topics_changed(w->engine);
    world_settle(w, 20);
    assert_int_equal(w->clients[0].reading.count, 0);
    assert_true(consumer_group_is_stable(group_table_find(&w->table, GROUP)));
}

TEST(test_group_uses_assignor_of_oldest_member)
{
    struct world *w = *state;
    for (unsigned i = 0; i < 3; i++) {
        struct client *c = world_client(w, i, GROUP);
        c->assignor = i == 0 ? "range" : "sticky";
        client_subscribe(c, "orders");
        client_join(c);
    }
    world_settle(w, 20);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(w->clients[i].reading.count, 4);
        assert_int_equal(w->clients[i].reading.items[0].partition, 4 * i);
        assert_int_equal(w->clients[i].reading.items[3].partition, 4 * i + 3);
    }
}
