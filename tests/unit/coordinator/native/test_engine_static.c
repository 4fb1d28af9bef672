/* Tests static membership: a process that joins with an existing instance id replaces the previous one. */
#include "proto/error.h"
#include "tests/unit/coordinator/helper_members.h"

#include "tests/runner/c_test.h"

static struct client *join_static(struct world *w, unsigned number, const char *instance_id)
{
    struct client *c = world_client(w, number, GROUP);
    c->instance_id = instance_id;
    client_subscribe(c, "orders");
    client_join(c);
    return c;
}

TEST_FIXTURE(members_set_up, members_tear_down);

TEST(test_static_member_restart_moves_no_partitions)
{
    struct world *w = *state;
    struct client *other = join_static(w, 0, "a"), *before = join_static(w, 1, "b");
    world_settle(w, 20);
    struct partition_set had;
    partition_set_copy(&had, &before->reading);
    client_disconnect(before);
    world_settle(w, 5000); /* This exceeds the grace period but not the session timeout. */
    assert_int_equal(w->deaths, 0);
    unsigned moved = other->moved_in + other->moved_out;
    struct client *after = join_static(w, 2, "b"); /* The restarted process has a new member id. */
    world_settle(w, 20);
    world_check_stable(w, GROUP);
    assert_true(partition_set_equal(&after->reading, &had));
    assert_int_equal(other->moved_in + other->moved_out, moved);
    assert_null(world_member(w, before));
    partition_set_close(&had);
}

TEST(test_replaced_static_member_is_fenced)
{
    struct world *w = *state;
    struct client *before = join_static(w, 0, "a");
    world_settle(w, 20);
    struct client *after = join_static(w, 1, "a");
    w->time.now_ms += 10;
    world_run(w);
    world_commit(w, 0);
    client_read(after, true);
    assert_int_equal(may_commit(w, before, 0), ERR_UNKNOWN_MEMBER);
    assert_int_equal(may_commit(w, after, 0), 0);
    client_read(before, true);
    assert_int_equal(before->lost, 1);
    assert_int_equal(before->end_status, ERR_FENCED_MEMBER);
}

static void come_back(struct world *w, struct client *c)
{
    c->epoch = -1;
    client_join(c);
    world_settle(w, 20);
}

TEST(test_expired_static_member_is_not_fenced_and_rejoins)
{
    struct world *w = *state;
    struct client *c = join_static(w, 0, "a");
    world_settle(w, 20);
    world_pass(w, world_member(w, c)->value->session_timeout_ms + 100);
    world_commit(w, 0);
    client_read(c, true);
    assert_int_equal(c->end_status, ERR_UNKNOWN_MEMBER);
    come_back(w, c);
    assert_non_null(world_member(w, c));
}

TEST(test_returning_static_member_does_not_replace_running_successor)
{
    struct world *w = *state;
    struct client *before = join_static(w, 0, "a");
    world_settle(w, 20);
    struct client *after = join_static(w, 1, "a");
    world_settle(w, 20);
    come_back(w, before);
    assert_int_equal(before->status, ERR_FENCED_MEMBER);
    assert_non_null(world_member(w, after));
    client_disconnect(after);
    come_back(w, before);
    assert_non_null(world_member(w, before));
}

TEST(test_second_of_two_concurrent_joins_with_same_instance_id_wins)
{
    struct world *w = *state;
    struct client *first = join_static(w, 0, "a"), *second = join_static(w, 1, "a");
    world_pass(w, 10);
    assert_int_equal(w->transition_count, 1);
    world_commit(w, 0);
    client_read(first, true);
    client_read(second, true);
    assert_int_equal(first->status, ERR_FENCED_MEMBER);
    assert_int_equal(second->status, 0);
    assert_null(world_member(w, first));
}

TEST(test_leave_by_instance_id_removes_static_member)
{
    struct world *w = *state;
    struct client *c = join_static(w, 0, "a");
    world_settle(w, 20);
    engine_leave(w->engine, GROUP, "", "a", NULL, w->time);
    world_run(w);
    world_commit(w, 0);
    assert_int_equal(w->last_status, 0);
    assert_null(world_member(w, c));
    client_read(c, true);
    assert_int_equal(c->lost, 1);
}
