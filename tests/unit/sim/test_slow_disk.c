/* Tests where the leaderships of a simulated cluster go when disks become slow, hang and recover. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/queue_changes.h"
#include "tests/sim/clients/producer.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/sim/cluster_fixture.h"
#include <string.h>

#include "tests/runner/c_test.h"

/* The simulator ends every job after HUNG_MS, so a test of a hung disk must finish sooner. */
enum { MS = FIXTURE_MS, SLOW_MS = 500, HUNG_MS = 10000, MOVED_WITHIN_MS = 7000 };

static struct cluster_fixture fixture;
static struct sim_node *victim;

struct tally {
    unsigned led;       /* The Raft groups with three voters that the node leads. */
    unsigned led_small; /* Those with fewer voters. */
    uint64_t terms;     /* The sum of the terms, which every election raises. */
};

static void count_group(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    (void)n, (void)p;
    struct tally *c = data;
    unsigned voters;
    raft_group_voters(g, &voters);
    *(voters == FIXTURE_NODES ? &c->led : &c->led_small) += raft_group_role(g) == RAFT_GROUP_LEADER;
    c->terms += raft_group_term(g);
}

static struct tally tally_of(struct sim_node *n)
{
    struct tally c = {0};
    cluster_each_group(n, count_group, &c);
    return c;
}

static struct sim_node *other_node(unsigned distance)
{
    return &fixture.cluster.nodes[(victim->id - 1 + distance) % FIXTURE_NODES];
}

static bool victim_leads_nothing(struct cluster_fixture *g)
{
    (void)g;
    return tally_of(victim).led == 0;
}

static bool victim_leads(struct cluster_fixture *g)
{
    return !victim_leads_nothing(g);
}

static bool reports(struct sim_node *n, const char *code)
{
    struct problem_list problems;
    cluster_problems(n->node->cluster, &problems);
    for (unsigned i = 0; i < problems.count; i++)
        if (strcmp(problems.items[i].code, code) == 0)
            return true;
    return false;
}

static void set_sync_ms(struct sim_node *n, uint64_t ms)
{
    sim_disk_latency(n->host, ms * MS, ms * MS);
}

/* Starts an idle cluster, whose controller is the victim. */
static void begin(uint64_t seed, enum sabotage sabotage)
{
    fixture_start(&fixture, seed, sabotage, 0);
    fixture_run(&fixture, 4000);
    victim = fixture_controller(&fixture);
    assert_true(tally_of(victim).led > 1);
}

static void start_producer(void)
{
    const struct sim_producer_options options = {.acks = -1,
                                                 .idempotent = true,
                                                 .partitions = fixture.workload.partitions[0],
                                                 .pause_ns = 20 * MS,
                                                 .burst = 4,
                                                 .value_bytes = 100};
    struct sim_host *host = sim_host_create(fixture.sim, "producer");
    producer_create(client_create(fixture.sim, host, FIXTURE_NODES, NULL), &fixture.history, &options);
    fixture_run(&fixture, 200);
}

static bool loses_leaderships(uint64_t sync_ms)
{
    set_sync_ms(victim, sync_ms);
    return fixture_run_until(&fixture, MOVED_WITHIN_MS, victim_leads_nothing);
}

static void assert_no_election_for(uint64_t ms)
{
    uint64_t terms = tally_of(other_node(1)).terms;
    fixture_run(&fixture, ms);
    assert_int_equal(tally_of(other_node(1)).terms, terms);
}

static bool is_done;

static void on_done(struct cluster_op *op)
{
    (void)op;
    is_done = true;
}

static void assert_ends_within(struct cluster_op *op, uint64_t ms, int status)
{
    for (is_done = false; !is_done; fixture_step(&fixture))
        assert_true(ms-- > 0);
    assert_int_equal(op->status, status);
}

static void assert_succeeds_within(struct cluster_op *op, uint64_t ms)
{
    assert_ends_within(op, ms, 0);
}

/* Returns the most failed elections that one of the topic's partitions has had, as a healthy node knows them.
 */
static uint64_t count_split_votes(const char *name)
{
    enum { FIRST_ELECTED_TERM = 2 };
    struct sim_node *n = other_node(1);
    const struct topic_meta *topic = metadata_topic(cluster_metadata(n->node->cluster), name);
    uint64_t term = FIRST_ELECTED_TERM;
    for (uint32_t i = 0; topic != NULL && i < topic->partition_count; i++) {
        const struct raft_group *g = cluster_replica_on(n, topic->partitions[i].raft_group_id);
        if (g != NULL && raft_group_term(g) > term)
            term = raft_group_term(g);
    }
    return term - FIRST_ELECTED_TERM;
}

/* A partition that prefers the victim elects its leader by random timeouts. The simulated nodes tick in step,
 * so split votes are common. `ms` excludes them: each costs up to two election timeouts. */
static void create_topic_within(struct sim_node *n, const char *name, uint32_t replicas, uint64_t ms)
{
    enum { SPLIT_VOTE_MS = 200, SPLIT_VOTES_MAX = 4 };
    static struct cluster_op op;
    uint64_t start_ms = env_now_ms(n->node->cluster->env);
    cluster_create_topic(n->node->cluster, &op, name, 6, replicas, NULL, 0, on_done);
    assert_succeeds_within(&op, ms + SPLIT_VOTES_MAX * SPLIT_VOTE_MS);
    assert_in_range(env_now_ms(n->node->cluster->env) - start_ms, 0,
                    ms + count_split_votes(name) * SPLIT_VOTE_MS);
}

TEST(test_slow_or_hung_disk_loses_its_leaderships_under_load)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        begin(seed, SABOTAGE_NONE);
        start_producer();
        sim_disk_serialize_syncs(victim->host);
        assert_true(loses_leaderships(seed % 2 == 0 ? SLOW_MS : HUNG_MS));
        assert_true(reports(victim, "disk_slow"));
        assert_false(reports(other_node(1), "disk_slow"));
        fixture_run(&fixture, 500);
        uint64_t acked = fixture.history.acked;
        assert_no_election_for(2000);
        assert_true(fixture.history.acked > acked + 100);
        assert_ptr_not_equal(fixture_controller(&fixture), victim);
        assert_string_equal(fixture.history.violation, "");
    }
}

TEST(test_sabotaged_node_keeps_its_leaderships)
{
    begin(1, SABOTAGE_SLOW_DISK_LEADS);
    assert_false(loses_leaderships(SLOW_MS));
}

TEST(test_idle_node_gets_its_leaderships_back_and_waits_longer_after_a_relapse)
{
    begin(5, SABOTAGE_NONE);
    unsigned partitions = tally_of(victim).led - 1;
    for (uint64_t recovery_ms = 10000; recovery_ms <= 20000; recovery_ms *= 2) {
        assert_true(loses_leaderships(SLOW_MS));
        fixture_run(&fixture, 3000);
        set_sync_ms(victim, 1);
        assert_no_election_for(recovery_ms);
        assert_true(fixture_run_until(&fixture, 5000, victim_leads));
        fixture_run(&fixture, 2000);
        assert_int_equal(tally_of(victim).led, partitions);
        assert_false(reports(victim, "disk_slow"));
    }
}

/* The peers' figures are stale at first, because an idle cluster rarely probes. */
TEST(test_nothing_moves_if_most_disks_are_slow)
{
    for (unsigned slow = 2; slow <= FIXTURE_NODES; slow++) {
        begin(slow, SABOTAGE_NONE);
        for (unsigned i = 0; i < slow; i++)
            set_sync_ms(other_node(i), i == 0 ? 4 * SLOW_MS : SLOW_MS / 2);
        assert_no_election_for(10000);
        for (unsigned i = 0; i < FIXTURE_NODES; i++)
            assert_false(reports(other_node(i), "disk_slow"));
    }
}

TEST(test_frozen_process_is_not_taken_for_a_slow_disk)
{
    begin(6, SABOTAGE_NONE);
    set_sync_ms(victim, 20);
    for (unsigned i = 0; i < 10; i++) {
        fixture_run(&fixture, 5);
        cluster_freeze(victim);
        fixture_run(&fixture, 1000);
        cluster_thaw(victim);
        assert_false(reports(victim, "disk_slow"));
    }
}

TEST(test_slow_node_keeps_the_partitions_that_need_its_disk_anyway)
{
    begin(7, SABOTAGE_NONE);
    create_topic_within(victim, "single", 1, 1000);
    static struct cluster_op op;
    const struct replica_list pairs[] = {{.ids = (uint32_t[]){victim->id, other_node(1)->id}, .count = 2},
                                         {.ids = (uint32_t[]){victim->id, other_node(2)->id}, .count = 2}};
    op = (struct cluster_op){.assignment = pairs, .assignment_count = 2};
    cluster_create_topic(victim->node->cluster, &op, "pair", 0, 0, NULL, 0, on_done);
    assert_succeeds_within(&op, 1000);
    fixture_run(&fixture, 4000);
    unsigned small = tally_of(victim).led_small;
    assert_true(small >= 3);
    assert_true(loses_leaderships(SLOW_MS));
    assert_no_election_for(3000);
    assert_int_equal(tally_of(victim).led_small, small);
}

TEST(test_topic_is_created_through_a_hung_node_and_led_by_others)
{
    begin(8, SABOTAGE_NONE);
    assert_true(loses_leaderships(HUNG_MS));
    fixture_run(&fixture, 600);
    uint64_t durable = log_durable_index(raft_group_log(cluster_replica_on(victim, METADATA_GROUP_ID)));
    create_topic_within(victim, "first", FIXTURE_NODES, 300);
    create_topic_within(victim, "second", FIXTURE_NODES, 300);
    assert_int_equal(log_durable_index(raft_group_log(cluster_replica_on(victim, METADATA_GROUP_ID))),
                     durable);
    const struct topic_meta *topic = metadata_topic(cluster_metadata(victim->node->cluster), "second");
    for (unsigned i = 0; i < topic->partition_count; i++)
        assert_int_not_equal(topic->partitions[i].replicas[0], victim->id);
}

/* A follower that applies entries early must not let its leader count them as stored. */
TEST(test_slow_follower_acknowledges_only_durable_metadata)
{
    static struct cluster_op op;
    begin(9, SABOTAGE_NONE);
    assert_true(loses_leaderships(SLOW_MS));
    fixture_run(&fixture, 3000);
    struct sim_node *controller = fixture_controller(&fixture);
    cluster_freeze(other_node(other_node(1) == controller ? 2 : 1));
    const struct raft_group *leader = cluster_replica_on(controller, METADATA_GROUP_ID);
    const struct log *log = raft_group_log(cluster_replica_on(victim, METADATA_GROUP_ID));
    uint64_t commit = raft_group_commit_index(leader);
    cluster_create_topic(controller->node->cluster, &op, "new", 1, 1, NULL, 0, on_done);
    for (unsigned ms = 0; raft_group_commit_index(leader) == commit; ms++) {
        assert_true(ms < 5000);
        fixture_step(&fixture);
    }
    assert_true(log_durable_index(log) >= raft_group_commit_index(leader));
}

TEST(test_slow_node_wins_no_election_and_no_transfer)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        begin(seed, SABOTAGE_NONE);
        assert_true(loses_leaderships(60));
        fixture_run(&fixture, 1000);
        if (seed <= 2)
            cluster_kill(other_node((unsigned)seed), UINT64_C(10000) * MS);
        else if (seed == 3)
            cluster_freeze(other_node(1));
        else
            cluster_stop(other_node(2));
        assert_false(fixture_run_until(&fixture, 3000, victim_leads));
        assert_non_null(cluster_controller_node(&fixture.cluster));
    }
}

/* The sabotage suppresses the verdict, on which a transfer must not depend. */
TEST(test_drain_does_not_wait_for_a_hung_disk)
{
    static struct cluster_op op;
    begin(10, SABOTAGE_SLOW_DISK_LEADS);
    start_producer();
    set_sync_ms(victim, HUNG_MS);
    fixture_run(&fixture, 200);
    cluster_drain_node(other_node(1)->node->cluster, &op, victim->id, true, on_done);
    assert_succeeds_within(&op, 2000);
    assert_true(victim_leads_nothing(&fixture));
    assert_string_equal(fixture.history.violation, "");
}

/* Leaves the victim with a write of the metadata log that keeps it from following its successor (guard G3).
 */
static void depose_with_pending_write(uint64_t seed)
{
    begin(seed, SABOTAGE_NONE);
    set_sync_ms(victim, HUNG_MS);
    fixture_run(&fixture, 2500);
    create_topic_within(other_node(1), "pending", FIXTURE_NODES, 1000);
    assert_true(loses_leaderships(HUNG_MS));
    fixture_run(&fixture, 200);
}

TEST(test_hung_controller_with_a_pending_write_serves_changes)
{
    static struct cluster_op op;
    depose_with_pending_write(11);
    struct cluster *c = victim->node->cluster;
    const struct raft_group *replica = cluster_replica_on(victim, METADATA_GROUP_ID);
    uint64_t term = raft_group_term(replica);
    create_topic_within(victim, "own", FIXTURE_NODES, 500);
    assert_non_null(metadata_topic(cluster_metadata(c), "own"));
    cluster_create_queue(c, &op, &(struct queue_spec){.vhost = "/", .name = "jobs"}, on_done);
    assert_succeeds_within(&op, 500);
    cluster_create_queue(c, &op, &(struct queue_spec){.vhost = "/", .name = "jobs"}, on_done);
    assert_ends_within(&op, 500, ERR_EXISTS);
    cluster_delete_topic(other_node(1)->node->cluster, &op, "own", on_done);
    assert_succeeds_within(&op, 500);
    cluster_complete_definitions(other_node(1)->node->cluster, &op, on_done);
    assert_succeeds_within(&op, 500);
    cluster_drain_node(c, &op, victim->id, true, on_done);
    assert_succeeds_within(&op, 500);
    assert_null(metadata_topic(cluster_metadata(c), "own"));
    assert_true(cluster_metadata_current(c));
    assert_false(reports(victim, "disk_stalled"));
    assert_int_equal(raft_group_term(replica), term);

    set_sync_ms(victim, 1);
    for (unsigned ms = 0; ms < 2 * HUNG_MS; ms++) {
        uint64_t version = metadata_version(cluster_metadata(c));
        fixture_step(&fixture);
        assert_true(metadata_version(cluster_metadata(c)) >= version);
    }
    assert_false(metadata_log_is_behind(&c->metadata_log));
    create_topic_within(victim, "later", FIXTURE_NODES, 500);
    assert_string_equal(fixture.history.violation, "");
}

TEST(test_node_that_loses_power_gets_back_the_metadata_of_its_copy)
{
    depose_with_pending_write(17);
    create_topic_within(victim, "copied", FIXTURE_NODES, 500);
    assert_true(metadata_log_is_behind(&victim->node->cluster->metadata_log));
    cluster_crash(victim, 100 * MS);
    set_sync_ms(victim, 1);
    fixture_run(&fixture, 6000);
    assert_non_null(metadata_topic(cluster_metadata(victim->node->cluster), "copied"));
    assert_string_equal(fixture.history.violation, "");
}

TEST(test_disk_loses_its_leaderships_among_peers_that_are_not_fast_either)
{
    begin(12, SABOTAGE_NONE);
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        set_sync_ms(other_node(i), 60);
    assert_no_election_for(5000);
    assert_true(loses_leaderships(2000));
}

TEST(test_nothing_moves_if_all_disks_queue_their_syncs_under_load)
{
    begin(13, SABOTAGE_NONE);
    start_producer();
    for (unsigned i = 0; i < FIXTURE_NODES; i++) {
        set_sync_ms(other_node(i), SLOW_MS);
        sim_disk_serialize_syncs(other_node(i)->host);
    }
    assert_no_election_for(30000);
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        assert_false(reports(other_node(i), "disk_slow"));
}

/* The slow node is first an end of the failed link, and then its relay. */
TEST(test_slow_disk_loses_its_leaderships_while_a_link_is_relayed)
{
    for (unsigned end = 0; end < 2; end++) {
        begin(14 + end, SABOTAGE_NONE);
        start_producer();
        sim_link_cut(other_node(end)->host, other_node(end + 1)->host);
        assert_true(loses_leaderships(SLOW_MS));
        fixture_run(&fixture, 4000);
        uint64_t acked = fixture.history.acked;
        assert_no_election_for(2000);
        assert_true(fixture.history.acked > acked + 100);
        assert_true(reports(other_node(end), "link_relayed"));
        assert_string_equal(fixture.history.violation, "");
    }
}

TEST(test_node_that_loses_power_gets_back_the_metadata_that_it_had_applied_early)
{
    static struct cluster_op op;
    begin(16, SABOTAGE_NONE);
    assert_true(loses_leaderships(HUNG_MS));
    fixture_run(&fixture, 600);
    create_topic_within(victim, "early", FIXTURE_NODES, 300);
    cluster_crash(victim, 100 * MS);
    set_sync_ms(victim, 1);
    fixture_run(&fixture, 6000);
    assert_non_null(metadata_topic(cluster_metadata(victim->node->cluster), "early"));
    cluster_kill(other_node(1), UINT64_C(10000) * MS);
    cluster_create_topic(victim->node->cluster, &op, "later", 1, 1, NULL, 0, on_done);
    assert_succeeds_within(&op, 2000);
    assert_string_equal(fixture.history.violation, "");
}

static void count_leaderless(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    (void)n, (void)p;
    *(int *)data += raft_group_is_ready_leader(g) ? -1 : 1;
}

/* With two survivors, the replicas that lead cancel those that do not. */
static bool survivors_lead_everything(struct cluster_fixture *g)
{
    (void)g;
    int balance = 0;
    cluster_each_group(other_node(0), count_leaderless, &balance);
    cluster_each_group(other_node(1), count_leaderless, &balance);
    return balance == 0;
}

/* A vote must be durable before it is sent, which here takes far longer than the longest backoff. */
TEST(test_election_completes_if_the_majority_needs_a_slow_disk)
{
    for (unsigned slow = 1; slow <= FIXTURE_NODES; slow += 2) {
        begin(16 + slow, SABOTAGE_NONE);
        for (unsigned i = 0; i < slow; i++)
            set_sync_ms(other_node(i), 3 * SLOW_MS);
        fixture_run(&fixture, MOVED_WITHIN_MS);
        assert_true(tally_of(other_node(2)).led > 0);
        cluster_kill(other_node(2), UINT64_C(100000) * MS);
        assert_true(fixture_run_until(&fixture, 20000, survivors_lead_everything));
    }
}
