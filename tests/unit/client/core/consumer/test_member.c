/* Tests when a group member acquires, keeps and releases partitions. Each test controls the coordinator's
 * assignments. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_consumer.h"
#include <poll.h>

enum { PARTITIONS = 4 };

static const char *const default_options[] = {"group", "g1", "session.timeout.ms", "3000", NULL};

/* Creates a consumer that joins the group for "orders". If `queues_rebalances` is true, the application
 * receives rebalance events. */
static struct consumer *join(const char *const *options, bool queues_rebalances)
{
    static const char *const topics[] = {"orders"};
    struct core_join join = {.topics = topics, .topic_count = 1, .queues_rebalances = queues_rebalances};
    struct consumer *c = consumer_start(PARTITIONS, options);

    for (uint32_t i = 0; i < PARTITIONS; i++)
        /* The coordinator's node leads no other partition. */
        c->n.broker.partitions[i].leader = 2 + i % 2;
    core_consumer_join(c->n.consumer, &join);
    return c;
}

/* Runs the network for `ms` milliseconds while the application polls. */
static void run(struct consumer *c, unsigned ms)
{
    for (unsigned i = 0; i < ms; i++) {
        network_run(&c->n, MS);
        consumer_take_all(c);
    }
}

/* Returns the group's current member. Fails the test if there is none. */
static struct broker_member *member(struct consumer *c)
{
    for (unsigned i = 0; i < c->n.broker.member_count; i++)
        if (c->n.broker.members[i].is_known)
            return &c->n.broker.members[i];
    fail_msg("no member has joined");
    return NULL;
}

/* Replaces the member's assignment with the bit mask `partitions`. */
static void assign(struct consumer *c, uint32_t partitions)
{
    broker_member_push(&c->n.broker, member(c), partitions);
}

/* Assigns partitions and returns the first batch without releasing it. */
static struct flotilla_batch *assign_and_hold(struct consumer *c, uint32_t partitions)
{
    assign(c, partitions);
    network_run(&c->n, 20 * MS);
    consumer_take_rebalances(c);
    struct flotilla_batch *held = inbox_poll(c->n.inbox, 0);
    assert_non_null(held);
    return held;
}

static int64_t committed(const struct consumer *c, uint32_t partition)
{
    return c->n.broker.partitions[partition].committed[1];
}

static uint32_t owned(struct consumer *c)
{
    uint32_t bits = 0;

    for (uint32_t i = 0; i < PARTITIONS; i++)
        if (core_consumer_owns(c->n.consumer, "orders", i))
            bits |= 1u << i;
    return bits;
}

TEST(test_member_reads_only_assigned_partitions)
{
    struct consumer *c = join(default_options, true);

    for (uint32_t i = 0; i < PARTITIONS; i++)
        consumer_append(c, i, 10);
    c->n.broker.partitions[2].committed[1] = 7;
    c->next[2] = 7;
    run(c, 20);
    assert_int_equal(member(c)->joins, 1);
    assert_int_equal(member(c)->topics, 1);
    assert_int_equal(c->count, 0);
    assign(c, 0x5);
    run(c, 20);
    assert_int_equal(c->count, 13);
    assert_int_equal(c->events[FLOTILLA_ASSIGNED], 1);
    assert_int_equal(c->last[FLOTILLA_ASSIGNED], 0x5);
    /* Ownership is reported immediately, before the next regular heartbeat. */
    assert_int_equal(member(c)->owned, 0x5);
    assert_int_equal(member(c)->reported_epoch, member(c)->epoch);
    unsigned before = member(c)->heartbeats;
    run(c, 1000);
    assert_in_range(member(c)->heartbeats, before + 4, before + 6);
    consumer_stop(c);
}

/* A revoked partition moves only after the application has released its batch. The other partitions are not
 * interrupted. */
TEST(test_member_releases_revoked_partition_after_commit)
{
    struct consumer *c = join(default_options, true);

    for (uint32_t i = 0; i < PARTITIONS; i++)
        consumer_append(c, i, 10);
    run(c, 20);
    struct flotilla_batch *held = assign_and_hold(c, 0xf);
    int32_t moving = flotilla_batch_partition(held);
    uint32_t staying = 0xf & ~(1u << moving);
    unsigned subscriptions = c->n.broker.subscribe_requests;
    assert_non_null(flotilla_batch_next(held));
    assign(c, staying);
    consumer_append(c, (uint32_t)moving, 5); /* These records must not be delivered. */
    run(c, 500);
    assert_int_equal(c->count, 30);
    assert_int_equal(c->last[FLOTILLA_REVOKED], 1u << moving);
    assert_int_equal(member(c)->owned, 0xf); /* The application still holds a batch. */
    assert_int_equal(committed(c, (uint32_t)moving), -1);
    assert_null(flotilla_batch_next(held));
    flotilla_batch_release(held);
    run(c, 20);
    assert_int_equal(committed(c, (uint32_t)moving), 1);
    assert_int_equal(member(c)->owned, staying);
    assert_int_equal(c->n.broker.subscribe_requests, subscriptions);
    run(c, 100);
    assert_int_equal(c->count, 30);
    consumer_stop(c);
}

/* An application may release a batch, then commit, then poll. The partition must not move before that poll,
 * even without a rebalance callback. */
TEST(test_member_keeps_revoked_partition_until_next_poll_with_manual_commits)
{
    static const char *const options[] = {"group", "g1", "commit.interval.ms", "0", NULL};
    struct consumer *c = join(options, false);
    struct core_commit commit = {.timeout_ns = 1000 * MS};

    consumer_append(c, 0, 10);
    run(c, 20);
    struct flotilla_batch *held = assign_and_hold(c, 0x1);
    for (int i = 0; i < 10; i++)
        assert_non_null(flotilla_batch_next(held));
    assign(c, 0);
    network_run(&c->n, 20 * MS);
    consumer_take(c, held);
    network_run(&c->n, 20 * MS);
    core_consumer_commit(c->n.consumer, &commit);
    network_run(&c->n, 20 * MS);
    assert_int_equal(committed(c, 0), 10);
    assert_int_equal(member(c)->owned, 0x1);
    run(c, 20);
    assert_int_equal(member(c)->owned, 0);
    consumer_stop(c);
}

/* Reassignment must clear the pause. The application does not track partitions that it has lost, so it would
 * never resume them. */
TEST(test_member_resumes_paused_partition_when_it_is_reassigned)
{
    struct consumer *c = join(default_options, true);

    run(c, 20);
    assign(c, 0x3);
    run(c, 20);
    assert_true(inbox_pause(c->n.inbox, "orders", 0, true));
    assert_true(inbox_pause(c->n.inbox, "orders", 1, true));
    assign(c, 0x2);
    run(c, 20);
    assign(c, 0x3);
    consumer_append(c, 0, 10);
    consumer_append(c, 1, 10);
    run(c, 20);
    assert_int_equal(c->next[0], 10);
    assert_int_equal(c->next[1], 0); /* Partition 1 was never revoked, so it stays paused. */
    consumer_stop(c);
}

/* While one thread runs the rebalance callback, no other thread may get a batch, because the callback may
 * seek. */
TEST(test_poll_returns_no_batch_during_rebalance_callback)
{
    struct consumer *c = join(default_options, true);

    consumer_append(c, 0, 10);
    run(c, 20);
    assign(c, 0x1);
    network_run(&c->n, 20 * MS);
    struct inbox_rebalance *event = inbox_take_rebalance(c->n.inbox, 0);
    assert_non_null(event);
    assert_null(inbox_poll(c->n.inbox, 0));
    inbox_end_rebalance(c->n.inbox, event);
    run(c, 1);
    assert_int_equal(c->count, 10);
    consumer_stop(c);
}

/* A reassigned partition starts at the offset that its other owner committed. The member must use neither its
 * own old position nor an earlier FETCH_OFFSETS response. */
TEST(test_member_starts_reassigned_partition_at_latest_committed_offset)
{
    struct consumer *c = join(default_options, false);

    consumer_append(c, 0, 10);
    consumer_append(c, 1, 10);
    run(c, 20);
    assign(c, 0x3);
    run(c, 20);
    assert_int_equal(c->count, 20);
    assign(c, 0x1);
    run(c, 20);
    assert_int_equal(committed(c, 1), 10);
    consumer_append(c, 1, 10);
    c->n.broker.partitions[1].committed[1] = 15; /* The other owner commits. */
    c->next[1] = 15;
    consumer_append(c, 2, 10);
    assign(c, 0x5); /* This sends FETCH_OFFSETS for the topic. */
    network_step(&c->n, c->n.now + MS / 20);
    c->n.broker.partitions[1].committed[1] = 18;
    c->next[1] = 18;
    assign(c, 0x7);
    run(c, 20);
    assert_int_equal(c->next[1], 20);
    assert_int_equal(c->count, 20 + 10 + 2);
    consumer_stop(c);
}

/* The old coordinator's FETCH_OFFSETS response arrives after the new coordinator has assigned another
 * partition. */
TEST(test_member_ignores_offsets_fetched_before_assignment)
{
    struct consumer *c = join(default_options, false);

    consumer_append(c, 0, 10);
    consumer_append(c, 1, 20);
    run(c, 20);
    c->n.broker.partitions[1].committed[1] = 15;
    unsigned requests_before = c->n.broker.fetch_offsets_requests;
    assign(c, 0x1);
    while (c->n.broker.fetch_offsets_requests == requests_before)
        network_step(&c->n, c->n.now + MS / 100);
    c->n.frozen[1] = true; /* Delays the response. */
    c->n.broker.offsets.leader = 2;
    c->n.broker.offsets.epoch++;
    run(c, 600);
    assert_int_equal(member(c)->joins, 2);
    c->n.broker.partitions[1].committed[1] = 18; /* The previous owner commits. */
    c->next[1] = 18;
    assign(c, 0x3);
    run(c, 10);
    assert_int_equal(c->count, 0);
    c->n.frozen[1] = false;
    run(c, 100);
    assert_int_equal(c->next[1], 20);
    assert_int_equal(c->count, 12);
    consumer_stop(c);
}

TEST(test_member_rejoins_without_rebalance_after_losing_connection)
{
    struct consumer *c = join(default_options, true);

    run(c, 20);
    assign(c, 0xf);
    run(c, 20);
    unsigned subscriptions = c->n.broker.subscribe_requests;
    network_cut(&c->n, 1);
    for (uint32_t i = 0; i < PARTITIONS; i++)
        consumer_append(c, i, 10);
    run(c, 200);
    assert_int_equal(member(c)->joins, 2);
    assert_int_equal(member(c)->owned, 0xf);
    assert_int_equal(c->count, 40);
    assert_int_equal(c->n.broker.subscribe_requests, subscriptions);
    assert_int_equal(c->events[FLOTILLA_ASSIGNED], 1);
    assert_int_equal(c->events[FLOTILLA_REVOKED] + c->events[FLOTILLA_LOST], 0);
    consumer_stop(c);
}

TEST(test_member_rejoins_without_rebalance_after_coordinator_change)
{
    struct consumer *c = join(default_options, true);

    run(c, 20);
    assign(c, 0x3);
    run(c, 20);
    unsigned subscriptions = c->n.broker.subscribe_requests;
    c->n.broker.offsets.leader = 2; /* The old coordinator announces this move. */
    c->n.broker.offsets.epoch++;
    broker_member_fence(&c->n.broker, member(c), ERR_NOT_LEADER);
    run(c, 100);
    assert_int_equal(member(c)->joins, 2);
    c->n.broker.offsets.leader = 3; /* A heartbeat discovers this move. */
    c->n.broker.offsets.epoch++;
    run(c, 400);
    assert_int_equal(member(c)->joins, 3);
    network_kill(&c->n, 3); /* The coordinator crashes. */
    c->n.broker.partitions[1].leader = 2;
    c->n.broker.offsets.leader = 1;
    c->n.broker.offsets.epoch++;
    run(c, 300);
    assert_int_equal(member(c)->joins, 4);
    assert_int_equal(member(c)->owned, 0x3);
    assert_int_equal(c->events[FLOTILLA_ASSIGNED], 1);
    assert_int_equal(c->events[FLOTILLA_REVOKED] + c->events[FLOTILLA_LOST], 0);
    /* Only the partition that node 3 led may need a new subscription. */
    assert_in_range(c->n.broker.subscribe_requests, subscriptions, subscriptions + 1);
    consumer_stop(c);
}

TEST(test_fenced_member_loses_partitions_and_rejoins)
{
    struct consumer *c = join(default_options, true);
    struct core_commit commit = {.timeout_ns = 1000 * MS};

    consumer_append(c, 0, 10);
    run(c, 20);
    struct flotilla_batch *held = assign_and_hold(c, 0x1);
    struct broker_member *old = member(c);
    broker_member_fence(&c->n.broker, old, ERR_FENCED_MEMBER);
    old->assigned = 0; /* Another member owns the partition now. */
    network_run(&c->n, 20 * MS);
    assert_int_equal(owned(c), 0);
    consumer_take(c, held);
    core_consumer_commit(c->n.consumer, &commit); /* The lost partition has no offset to commit. */
    run(c, 50);
    assert_int_equal(c->events[FLOTILLA_LOST], 1);
    assert_int_equal(c->last[FLOTILLA_LOST], 0x1);
    assert_int_equal(committed(c, 0), -1);
    assert_int_equal(c->n.broker.commits_rejected, 0);
    assert_int_equal(member(c)->owned, 0);
    c->next[0] = 0;
    assign(c, 0x1);
    run(c, 20);
    assert_int_equal(c->count, 10); /* The lost batch has returned no record. */
    consumer_stop(c);
}

/* Keeps a commit of offset 10 in flight for `outage_ms`, with a commit of offset 9 queued after it. The
 * coordinator then evicts the member, another member commits offset 20, and the partition is assigned back.
 * Offset 20 must survive, whether the old commits or the new join arrive first. */
static void lose_while_committing(unsigned outage_ms, bool is_restored)
{
    struct consumer *c = join(default_options, true);
    struct core_commit commit = {.timeout_ns = 10000 * MS};
    struct core_commit queued_commit = {.topic = "orders", .offset = 9, .timeout_ns = 10000 * MS};

    consumer_append(c, 0, 10);
    run(c, 20);
    assign(c, 0x1);
    run(c, 20);
    assert_int_equal(c->count, 10);
    struct broker_member *m = member(c);
    c->n.broker.offsets.leader = 0;
    core_consumer_commit(c->n.consumer, &commit);
    core_consumer_commit(c->n.consumer, &queued_commit);
    consumer_append(c, 0, 10);
    run(c, outage_ms);
    assert_int_equal(committed(c, 0), -1);
    m->is_known = false;
    m->owned = m->revoking = 0;
    m->epoch -= is_restored; /* A restored group issues its epochs again. */
    c->n.broker.partitions[0].committed[1] = 20;
    c->n.broker.offsets.leader = 1;
    c->n.broker.offsets.epoch++;
    run(c, 600);
    assert_int_equal(c->events[FLOTILLA_LOST], 1);
    assert_int_equal(m->owned, 0x1);
    assert_int_equal(committed(c, 0), 20);
    consumer_stop(c);
}

TEST(test_commit_from_earlier_membership_does_not_rewind_offset)
{
    for (unsigned outage_ms = 20; outage_ms < 420; outage_ms += 10) {
        lose_while_committing(outage_ms, false);
        lose_while_committing(outage_ms, true);
    }
}

TEST(test_fenced_static_member_does_not_rejoin)
{
    static const char *const options[] = {"group", "g1", "group.instance.id", "till-7", NULL};
    struct consumer *c = join(options, false);

    consumer_append(c, 0, 10);
    run(c, 20);
    assert_string_equal(member(c)->instance_id, "till-7");
    assign(c, 0x1);
    run(c, 20);
    broker_member_fence(&c->n.broker, member(c), ERR_FENCED_MEMBER);
    run(c, 500);
    assert_int_equal(c->errors, 1);
    assert_int_equal(c->last_error, ERR_FENCED_MEMBER);
    assert_int_equal(c->n.broker.member_count, 1);
    assert_int_equal(c->n.broker.members[0].joins, 1);
    consumer_stop(c);
}

TEST(test_member_leaves_when_polling_stops_and_rejoins_on_next_poll)
{
    static const char *const options[] = {"group", "g1", "max.poll.interval.ms", "500", NULL};
    struct consumer *c = join(options, true);

    run(c, 20);
    assign(c, 0x1);
    run(c, 1500); /* The application polls during this time. */
    struct broker_member *first = member(c);
    assert_int_equal(first->leaves, 0);
    network_run(&c->n, 800 * MS);
    assert_int_equal(first->leaves, 1);
    assert_false(first->is_known);
    network_run(&c->n, 2000 * MS);
    assert_int_equal(c->n.broker.member_count, 1);
    run(c, 50);
    assert_int_equal(c->events[FLOTILLA_LOST], 1);
    assert_int_equal(c->n.broker.member_count, 2);
    assert_int_equal(member(c)->joins, 1);
    consumer_stop(c);
}

TEST(test_static_member_does_not_displace_successor_after_polling_stopped)
{
    static const char *const options[] = {
        "group", "g1", "group.instance.id", "till-7", "max.poll.interval.ms", "500", NULL};
    struct consumer *c = join(options, false);

    run(c, 20);
    assign(c, 0x1);
    run(c, 20);
    assert_int_equal(member(c)->requested_epoch, 0);
    network_run(&c->n, 1500 * MS);
    assert_int_equal(c->n.broker.members[0].leaves, 1);
    run(c, 50);
    assert_int_equal(member(c)->requested_epoch, -1); /* The coordinator rejects this beside a successor. */
    assert_int_equal(c->n.broker.member_count, 1);
    consumer_stop(c);
}

static void on_left(void *data, int status, const char *message)
{
    (void)message;
    *(int *)data = status;
}

TEST(test_member_commits_and_notifies_coordinator_when_it_leaves)
{
    struct consumer *c = join(default_options, false);
    int status = 1;
    struct core_leave leave = {.timeout_ns = 1000 * MS, .cb = on_left, .data = &status};

    consumer_append(c, 0, 10);
    consumer_append(c, 1, 10);
    run(c, 20);
    assign(c, 0x3);
    run(c, 20);
    struct broker_member *left = member(c);
    core_consumer_leave(c->n.consumer, &leave);
    network_run(&c->n, 50 * MS);
    assert_int_equal(status, 0);
    assert_int_equal(left->leaves, 1);
    assert_int_equal(committed(c, 0), 10);
    assert_int_equal(committed(c, 1), 10);
    consumer_append(c, 0, 10);
    run(c, 500);
    assert_int_equal(c->count, 20);
    assert_int_equal(c->n.broker.member_count, 1);
    consumer_stop(c);
}

/* The partitions of the previous membership may belong to another member by now. */
TEST(test_member_owns_no_partitions_when_it_rejoins_after_leaving)
{
    static const char *const topics[] = {"orders"};
    struct core_join again = {.topics = topics, .topic_count = 1, .queues_rebalances = true};
    struct consumer *c = join(default_options, true);
    int status = 1;
    struct core_leave leave = {.timeout_ns = 1000 * MS, .cb = on_left, .data = &status};
    struct core_commit commit = {.timeout_ns = 1000 * MS};

    consumer_append(c, 0, 10);
    run(c, 20);
    assign(c, 0x1);
    run(c, 20);
    core_consumer_commit(c->n.consumer, &commit); /* Commits now, so the leave has nothing to commit. */
    run(c, 20);
    core_consumer_leave(c->n.consumer, &leave);
    run(c, 50);
    assert_int_equal(status, 0);
    unsigned assigned = c->events[FLOTILLA_ASSIGNED];
    core_consumer_join(c->n.consumer, &again);
    consumer_append(c, 0, 10);
    run(c, 50);
    assert_int_equal(c->n.broker.member_count, 2); /* The consumer joined with a new member id. */
    assert_int_equal(c->events[FLOTILLA_ASSIGNED], assigned);
    assert_false(core_consumer_owns(c->n.consumer, "orders", 0));
    assert_int_equal(c->count, 10);
    broker_member_push(&c->n.broker, &c->n.broker.members[1], 0x1);
    run(c, 50);
    assert_int_equal(c->count, 20);
    consumer_stop(c);
}

/* Two threads may call leave, or one may leave while another destroys the consumer. Both calls must
 * complete. */
TEST(test_two_concurrent_leave_calls_both_complete)
{
    struct consumer *c = join(default_options, false);
    int first = 1, second = 1;
    struct core_leave leave = {.timeout_ns = 1000 * MS, .cb = on_left, .data = &first};

    consumer_append(c, 0, 10);
    run(c, 20);
    assign(c, 0x1);
    run(c, 20);
    core_consumer_leave(c->n.consumer, &leave);
    leave.data = &second;
    core_consumer_leave(c->n.consumer, &leave);
    network_run(&c->n, 50 * MS);
    assert_int_equal(first, ERR_CANCELED);
    assert_int_equal(second, 0);
    consumer_stop(c);
}

/* An unreachable coordinator may have reassigned the partitions, so the member must drop them when its
 * session expires. */
TEST(test_member_loses_partitions_after_session_timeout_without_coordinator)
{
    struct consumer *c = join(default_options, true);

    run(c, 20);
    assign(c, 0x3);
    run(c, 20);
    c->n.broker.offsets.leader = 0; /* The group has no coordinator. */
    c->n.broker.offsets.epoch++;
    run(c, 2500);
    assert_int_equal(owned(c), 0x3);
    run(c, 1000);
    assert_int_equal(owned(c), 0);
    assert_int_equal(c->events[FLOTILLA_LOST], 1);
    c->n.broker.offsets.leader = 2;
    c->n.broker.offsets.epoch++;
    run(c, 500);
    assert_int_equal(member(c)->joins, 2);
    consumer_stop(c);
}

/* Holds a batch of partition 0 with nine unread records, while the coordinator's node is unreachable. */
static struct flotilla_batch *hold_without_coordinator(struct consumer *c, unsigned ms)
{
    consumer_append(c, 0, 10);
    run(c, 20);
    struct flotilla_batch *held = assign_and_hold(c, 0x3);
    assert_non_null(flotilla_batch_next(held));
    c->next[0] = 1;
    network_kill(&c->n, 1);
    run(c, ms);
    consumer_append(c, 1, 5);
    run(c, 100);
    return held;
}

/* The coordinator may have given the partitions to another member, long before the session expires. */
TEST(test_disconnected_member_pauses_after_grace_period_until_it_rejoins)
{
    struct consumer *c = join(default_options, true);
    struct flotilla_batch *held = hold_without_coordinator(c, 1100);

    assert_null(flotilla_batch_next(held));
    flotilla_batch_release(held);
    run(c, 100);
    assert_int_equal(c->count, 0);
    assert_int_equal(poll(&(struct pollfd){.fd = inbox_fd(c->n.inbox), .events = POLLIN}, 1, 0), 0);
    network_revive_all(&c->n);
    run(c, 1200);
    assert_int_equal(c->count, 14);
    assert_int_equal(c->events[FLOTILLA_REVOKED] + c->events[FLOTILLA_LOST], 0);
    consumer_stop(c);
}

TEST(test_paused_member_reads_again_after_its_session_has_expired)
{
    struct consumer *c = join(default_options, true);

    flotilla_batch_release(hold_without_coordinator(c, 3500));
    assert_int_equal(c->events[FLOTILLA_LOST], 1);
    assert_int_equal(c->count, 0);
    c->next[0] = 0; /* The first record was not committed. */
    network_revive_all(&c->n);
    run(c, 2000);
    assign(c, 0x3);
    run(c, 100);
    assert_int_equal(c->count, 15);
    consumer_stop(c);
}

static void assert_reads_without_coordinator(const char *const *options, unsigned ms)
{
    struct consumer *c = join(options, true);
    struct flotilla_batch *held = hold_without_coordinator(c, ms);

    assert_int_equal(c->count, 5);
    assert_non_null(flotilla_batch_next(held));
    flotilla_batch_release(held);
    consumer_stop(c);
}

TEST(test_disconnected_member_reads_while_the_coordinator_keeps_its_partitions)
{
    assert_reads_without_coordinator(default_options, 800);
    assert_reads_without_coordinator((const char *const[]){"group", "g1", "group.instance.id", "a", NULL},
                                     5000);
}

/* Such an assignment follows an abandoned join, and the member has no lease for it. */
TEST(test_member_ignores_assignment_before_response_to_its_join)
{
    struct consumer *c = join(default_options, true);

    run(c, 20);
    c->n.broker.omits_join_responses = true;
    broker_member_fence(&c->n.broker, member(c), ERR_FENCED_MEMBER);
    run(c, 20);
    assign(c, 0x3);
    run(c, 20);
    assert_int_equal(owned(c), 0);
    run(c, 4000);
    assert_int_equal(member(c)->joins, 2);
    consumer_stop(c);
}

TEST(test_member_with_pattern_resolves_assigned_topic_ids)
{
    struct core_join pattern = {.pattern = "ord*"};
    struct consumer *c = consumer_start(PARTITIONS, default_options);

    core_consumer_join(c->n.consumer, &pattern);
    consumer_append(c, 3, 10);
    run(c, 50);
    assert_string_equal(member(c)->pattern, "ord*");
    assign(c, 0xf);
    run(c, 100);
    assert_int_equal(c->count, 10);
    assert_int_equal(member(c)->owned, 0xf);
    consumer_stop(c);
}

/* The coordinator may assign partitions that are not in this client's metadata yet. */
TEST(test_member_waits_for_metadata_when_assigned_new_partition)
{
    struct consumer *c = join(default_options, false);

    c->n.broker.partition_count = 2;
    run(c, 20);
    assign(c, 0x3);
    run(c, 20);
    c->n.broker.partition_count = PARTITIONS;
    consumer_append(c, 3, 10);
    assign(c, 0xf);
    run(c, 100);
    assert_int_equal(c->errors, 0);
    assert_int_equal(c->count, 10);
    consumer_stop(c);
}

/* A seek in response to the assignment event overrides the committed offset. An explicit commit stores its
 * metadata. */
TEST(test_member_reads_from_seek_offset_and_commits_with_metadata)
{
    struct consumer *c = join(default_options, true);
    struct core_commit commit = {
        .timeout_ns = 1000 * MS, .topic = "orders", .offset = 6, .metadata = "by hand"};

    consumer_append(c, 0, 10);
    run(c, 20);
    assign(c, 0x1);
    network_run(&c->n, 20 * MS);
    consumer_take_rebalances(c);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, 6);
    c->next[0] = 6;
    run(c, 20);
    assert_int_equal(c->count, 4);
    core_consumer_commit(c->n.consumer, &commit);
    run(c, 20);
    assert_int_equal(committed(c, 0), 6);
    assert_string_equal(c->n.broker.metadata, "by hand");
    assert_true(inbox_wait_finished(c->n.inbox, "orders", 0, 10, 0));
    assert_false(inbox_wait_finished(c->n.inbox, "orders", 0, 11, 0));
    consumer_stop(c);
}

TEST(test_revoked_partition_is_committed_before_its_unread_records)
{
    struct consumer *c = join(default_options, true);

    consumer_append(c, 0, 10);
    consumer_append(c, 0, 10);
    run(c, 20);
    struct flotilla_batch *held = assign_and_hold(c, 0x1);
    assert_non_null(flotilla_batch_next(held));
    c->next[0] = 10;
    consumer_take_all(c);
    assign(c, 0);
    run(c, 100);
    flotilla_batch_release(held);
    run(c, 100);
    assert_int_equal(c->count, 10);
    assert_int_equal(member(c)->owned, 0);
    assert_int_equal(committed(c, 0), 1);
    consumer_stop(c);
}

TEST(test_at_most_once_member_leaves_unread_records_to_the_next_owner)
{
    static const char *const options[] = {"group", "g1", "processing", "at-most-once", NULL};
    struct consumer *c = join(options, true);

    consumer_append(c, 0, 10);
    run(c, 20);
    struct flotilla_batch *held = assign_and_hold(c, 0x1);
    core_consumer_commit(c->n.consumer,
                         &(struct core_commit){.topic = "orders", .offset = 10, .timeout_ns = 100 * MS});
    assert_non_null(flotilla_batch_next(held));
    assign(c, 0);
    run(c, 100);
    assert_int_equal(committed(c, 0), 10);
    flotilla_batch_release(held);
    run(c, 100);
    assert_int_equal(member(c)->owned, 0);
    assert_int_equal(committed(c, 0), 1);
    consumer_stop(c);
}

TEST(test_slow_member_commits_and_stays_within_one_batch)
{
    static const char *const options[] = {"group", "g1", "max.poll.interval.ms", "500", "commit.interval.ms",
                                          "100",   NULL};
    struct consumer *c = join(options, true);

    consumer_append(c, 0, 10);
    run(c, 20);
    struct flotilla_batch *held = assign_and_hold(c, 0x1);
    for (int64_t offset = 0; offset < 8; offset++) {
        assert_non_null(flotilla_batch_next(held));
        network_run(&c->n, 300 * MS);
        assert_int_equal(committed(c, 0), offset);
    }
    assert_int_equal(owned(c), 0x1);
    /* Taking the same record again is no progress, and the loss ends the batch. */
    for (int i = 0; i < 10 && owned(c) != 0; i++) {
        flotilla_batch_put_back(held);
        assert_non_null(flotilla_batch_next(held));
        network_run(&c->n, 300 * MS);
    }
    assert_int_equal(owned(c), 0);
    assert_null(flotilla_batch_next(held));
    flotilla_batch_release(held);
    consumer_stop(c);
}

TEST(test_revocation_event_cuts_batches_of_other_partitions_and_keeps_their_order)
{
    struct consumer *c = join(default_options, true);

    for (int i = 0; i < 3; i++)
        consumer_append(c, 0, 10);
    run(c, 20);
    struct flotilla_batch *first = assign_and_hold(c, 0x3), *second = inbox_poll(c->n.inbox, 0);
    assert_non_null(flotilla_batch_next(first));
    assign(c, 0x1);
    network_run(&c->n, 20 * MS);
    assert_null(flotilla_batch_next(first));
    flotilla_batch_release(first);
    run(c, 20);
    assert_int_equal(member(c)->owned, 0x1);
    assert_int_equal(c->count, 0);
    assert_null(flotilla_batch_next(second));
    flotilla_batch_release(second);
    c->next[0] = 1;
    run(c, 20);
    assert_int_equal(c->next[0], 30);
    consumer_stop(c);
}

TEST(test_revoked_batch_continues_if_a_later_one_was_processed)
{
    struct consumer *c = join(default_options, true);

    consumer_append(c, 0, 10);
    consumer_append(c, 0, 10);
    run(c, 20);
    struct flotilla_batch *held = assign_and_hold(c, 0x1);
    c->next[0] = 10;
    consumer_take_all(c);
    assign(c, 0);
    run(c, 20);
    c->next[0] = 0;
    consumer_take(c, held);
    run(c, 20);
    assert_int_equal(c->count, 20);
    assert_int_equal(committed(c, 0), 20);
    consumer_stop(c);
}

TEST(test_batch_cut_before_its_first_record_needs_no_transaction)
{
    static const char *const options[] = {"group", "g1", "processing", "exactly-once", NULL};
    struct consumer *c = join(options, true);

    consumer_append(c, 0, 10);
    run(c, 20);
    struct flotilla_batch *held = assign_and_hold(c, 0x1);
    assign(c, 0);
    network_run(&c->n, 20 * MS);
    assert_null(flotilla_batch_next(held));
    flotilla_batch_release(held);
    run(c, 20);
    assert_int_equal(member(c)->owned, 0);
    consumer_stop(c);
}
