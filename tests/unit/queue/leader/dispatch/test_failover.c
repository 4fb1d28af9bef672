/* Tests failover consumers, of which one is active. */
#include "tests/unit/queue/leader/dispatch/fixture.h"

static void note_role(struct rig *r, const Flotilla__QueueFrame *frame)
{
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_ACTIVE)
        ((char *)r->data)[frame->holder - 1] = frame->active->is_active ? 'A' : 's';
}

static void fail_over(struct rig *r, uint64_t holder)
{
    rig_attach(r, holder, ATTACH(.is_consumer = true, .is_failover = true));
    assert_int_equal(rig_await(r)->error, 0);
    rig_credit(r, holder, 10);
}

TEST(test_failover_has_one_active_consumer_also_after_an_election)
{
    char roles[] = "--";
    struct rig *r = rig_start("");
    r->on_frame = note_role;
    r->data = roles;
    fail_over(r, 1);
    fail_over(r, 2);
    rig_attach(r, 3, ATTACH(.is_consumer = true));
    assert_int_equal(rig_await(r)->error, ERR_EXCLUSIVE_CONSUMER);
    assert_string_equal(roles, "As");
    rig_elect(r, 1);
    fail_over(r, 2);
    publish(r, "rr");
    assert_received(r, 2, "");
    fail_over(r, 1);
    assert_received(r, 1, "0-1");
    rig_detach(r, 1);
    assert_received(r, 2, "0-1#2");
    assert_int_equal(roles[1], 'A');
    rig_detach(r, 2);
    consume(r, 3, NULL, 0, 1);
    assert_received(r, 3, "0#3");
    rig_stop(r);
}

/* The names are in the reverse order of the holders. */
static void spread(struct rig *r, uint64_t holder, bool is_returning)
{
    char name[] = {(char)('z' - holder), '\0'};
    Flotilla__FailoverSpread terms = FLOTILLA__FAILOVER_SPREAD__INIT;
    terms.name = name;
    terms.partition = 4;
    terms.is_returning = is_returning;
    rig_attach(r, holder, ATTACH(.is_consumer = true, .is_failover = true, .spread = &terms));
    assert_int_equal(rig_await(r)->error, 0);
    assert_received(r, holder, "");
}

TEST(test_spread_moves_a_partition_only_when_the_consumers_change)
{
    char roles[] = "---";
    struct rig *r = rig_start("");
    r->on_frame = note_role;
    r->data = roles;
    spread(r, 1, false);
    spread(r, 3, false);
    assert_string_equal(roles, "s-A");
    spread(r, 2, false);
    assert_string_equal(roles, "sAs");
    rig_elect(r, 1);
    spread(r, 2, true);
    spread(r, 3, true);
    assert_string_equal(roles, "sAs");
    spread(r, 1, true);
    rig_detach(r, 1);
    assert_received(r, 3, "");
    assert_string_equal(roles, "ssA");
    rig_stop(r);
}
