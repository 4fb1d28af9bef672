/* Tests the consumer group checker: it must detect every invalid history and accept valid ones. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/sim/checkers/group_history.h"
#include <string.h>

struct fixture {
    struct counters counters;
    struct history history;
    struct group_history group;
    unsigned old_owner, new_owner;
};

/* Sets up a history in which the first owner has processed offsets 0 to 9 and committed offset 5, and a
 * second owner has taken over. */
static void begin(struct fixture *s)
{
    memset(s, 0, sizeof(*s));
    history_init(&s->history, &s->counters);
    group_history_init(&s->group, "group", &s->history);
    s->old_owner = group_history_begin_tenure(&s->group);
    group_history_first(&s->group, "a", 0, 0, 0, s->group.commits);
    for (int64_t offset = 0; offset < 10; offset++)
        group_history_processed(&s->group, "a", 0, 0, offset);
    group_history_committed(&s->group, "a", 0, 0, s->old_owner, 5, false);
    s->new_owner = group_history_begin_tenure(&s->group);
}

static void end(struct fixture *s, const char *expected)
{
    if (expected == NULL)
        assert_string_equal(s->history.violation, "");
    else if (strstr(s->history.violation, expected) == NULL)
        fail_msg("expected \"%s\", got \"%s\"", expected, s->history.violation);
    group_history_close(&s->group);
    history_clear(&s->history);
}

TEST(test_valid_history_is_accepted)
{
    struct fixture s;
    begin(&s);
    group_history_first(&s.group, "b", 0, 0, 5, s.group.commits);
    group_history_processed(&s.group, "a", 0, 0, 5); /* At-least-once delivery allows the repetition. */
    group_history_committed(&s.group, "b", 0, 0, s.new_owner, 6, false);
    assert_int_equal(group_history_prefix(&s.group, 0, 0), 10);
    assert_int_equal(counters_get(&s.counters, "member_records_again"), 1);
    end(&s, NULL);
}

TEST(test_late_response_to_old_commit_is_accepted)
{
    struct fixture s;
    begin(&s);
    group_history_committed(&s.group, "b", 0, 0, s.new_owner, 8, false);
    assert_true(group_history_is_superseded(&s.group, 0, 0, s.old_owner));
    group_history_committed(&s.group, "a", 0, 0, s.old_owner, 6, false);
    end(&s, NULL);
}

TEST(test_member_skipping_unprocessed_record_is_detected)
{
    struct fixture s;
    begin(&s);
    group_history_first(&s.group, "b", 0, 0, 11, s.group.commits);
    end(&s, "has not processed offset 10");
}

TEST(test_member_starting_before_committed_offset_is_detected)
{
    struct fixture s;
    begin(&s);
    group_history_first(&s.group, "b", 0, 0, 4, s.group.commits);
    end(&s, "had committed 5");
}

/* The member was frozen with a prefetched record and has not learned that another owner has committed
 * since. */
TEST(test_frozen_member_may_start_before_committed_offset)
{
    struct fixture s;
    begin(&s);
    group_history_first(&s.group, "b", 0, 0, 4, s.group.commits - 1);
    end(&s, NULL);
}

TEST(test_newer_commit_does_not_hide_a_known_one)
{
    struct fixture s;
    begin(&s);
    unsigned known_commits = s.group.commits;
    group_history_committed(&s.group, "b", 0, 0, s.new_owner, 8, false);
    group_history_first(&s.group, "c", 0, 0, 5, known_commits);
    assert_string_equal(s.history.violation, "");
    group_history_first(&s.group, "c", 0, 0, 4, known_commits);
    end(&s, "had committed 5");
}

TEST(test_commit_of_unprocessed_record_is_detected)
{
    struct fixture s;
    begin(&s);
    group_history_processed(&s.group, "a", 0, 0, 11);
    group_history_committed(&s.group, "a", 0, 0, s.old_owner, 12, false);
    end(&s, "no member has processed offset 10");
}

TEST(test_decreasing_committed_offset_is_detected)
{
    struct fixture s;
    begin(&s);
    group_history_committed(&s.group, "b", 0, 0, s.new_owner, 4, false);
    end(&s, "decreased from 5 to 4");
}

TEST(test_commit_by_superseded_owner_is_detected)
{
    struct fixture s;
    begin(&s);
    group_history_committed(&s.group, "b", 0, 0, s.new_owner, 8, false);
    group_history_committed(&s.group, "a", 0, 0, s.old_owner, 9,
                            group_history_is_superseded(&s.group, 0, 0, s.old_owner));
    end(&s, "a later owner had committed");
}
