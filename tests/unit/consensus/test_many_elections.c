/* A node that led hundreds of groups dies, and the others are slow to elect: the second in line must not get
 * into the first one's way, or both wait for a whole election time-out. On simulated disks. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum {
    NODES = 3,
    GROUPS = 300,
    SLOW_SYNC_MS = 25, /* of a loaded disk; a vote has to wait for one or two syncs before it is sent */
    FAST_MS = 300      /* below the election time-out, which a split vote waits for */
};

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

/* Elected; its barrier may still be on its way to the slow disks. */
static bool has_elected(unsigned group)
{
    for (unsigned i = 0; i < NODES; i++)
        if (cluster->nodes[i].up && cluster->nodes[i].groups[group].role == RAFT_GROUP_LEADER)
            return true;
    return false;
}

static bool all_have_elected(void *data)
{
    (void)data;
    for (unsigned group = 0; group < GROUPS; group++)
        if (!has_elected(group))
            return false;
    return true;
}

static bool all_are_led(void *data)
{
    (void)data;
    return has_leader(cluster, NULL);
}

/* The number of groups that it led. */
static unsigned kill_busiest_node(void)
{
    unsigned led[NODES] = {0}, busiest = 0;
    for (unsigned group = 0; group < GROUPS; group++)
        led[cluster_leader(cluster, group)->id - 1]++;
    for (unsigned i = 1; i < NODES; i++)
        busiest = led[i] > led[busiest] ? i : busiest;
    simulated_kill(&simulated, busiest);
    return led[busiest];
}

static void test_votes_of_hundreds_of_groups_do_not_split(void **state)
{
    (void)state;
    simulated_init(&simulated, NODES, GROUPS);
    simulated_start_all(&simulated);
    assert_true(simulated_run_until(&simulated, 20000, all_are_led, NULL));
    sim_run_for(simulated.sim, 2000ull * MS);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(simulated.hosts[i], SLOW_SYNC_MS * MS, SLOW_SYNC_MS * MS);
    (void)kill_busiest_node();
    assert_true(simulated_run_until(&simulated, FAST_MS, all_have_elected, NULL));
    simulated_close(&simulated);
}

static unsigned elections_won(void)
{
    uint64_t won = 0;
    for (unsigned i = 0; i < NODES; i++)
        won += cluster->nodes[i].up ? cluster->nodes[i].consensus->counts.elections_won : 0;
    return (unsigned)won;
}

/* The first entries of all new leaders queue for the same disks: who waits for its own is in touch with its
 * followers all the same. */
static void test_leaders_stay_while_their_first_entries_queue(void **state)
{
    (void)state;
    simulated_init(&simulated, NODES, GROUPS);
    cluster->election_timeout_ms = 300;
    simulated_start_all(&simulated);
    assert_true(simulated_run_until(&simulated, 20000, all_are_led, NULL));
    sim_run_for(simulated.sim, 2000ull * MS);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(simulated.hosts[i], SLOW_SYNC_MS * MS, SLOW_SYNC_MS * MS);
    unsigned moved = kill_busiest_node();
    unsigned before = elections_won();
    assert_true(simulated_run_until(&simulated, 20000, all_are_led, NULL));
    assert_int_equal(elections_won() - before, moved);
    simulated_close(&simulated);
}

/* Who has voted leaves the candidate the time for its syncs, whichever of the two has the slower disk. */
static void test_slow_syncs_depose_nobody(void **state)
{
    (void)state;
    for (unsigned slow_ms = 2; slow_ms <= 120; slow_ms += 2) {
        simulated_init(&simulated, NODES, 1);
        cluster->election_timeout_ms = 60000; /* a time-out would be noticed */
        cluster->heartbeat_ms = 100;
        simulated_bring_up(&simulated);
        simulated_propose(&simulated, 20, 100);
        unsigned leader = simulated_leader(&simulated);
        for (unsigned i = 0; i < NODES; i++)
            sim_disk_latency(simulated.hosts[i], MS, slow_ms * MS);
        for (unsigned i = 0; i < 20; i++)
            cluster_propose(cluster, &cluster->nodes[leader], 0, 100);
        sim_run_for(simulated.sim, slow_ms % 7 * MS);
        simulated_kill(&simulated, leader);
        if (!simulated_run_until(&simulated, 3000, simulated_is_led, &simulated))
            fail_msg("no leader with syncs of up to %u ms", slow_ms);
        simulated_close(&simulated);
    }
}

static bool is_candidate_on_record(const struct test_node *node)
{
    const struct raft_group *g = node->groups[0].group;
    return node->up && libraft_state(g->libraft) == LIBRAFT_CANDIDATE && !libraft_is_pre_voting(g->libraft) &&
           journal_durable(node->journal) >= g->hard_sequence;
}

static bool has_candidate_on_record(void *data)
{
    unsigned *candidate = data;
    for (unsigned i = 0; i < NODES; i++)
        if (is_candidate_on_record(&cluster->nodes[i])) {
            *candidate = i;
            return true;
        }
    return false;
}

/* One that will never store its first entry must not be kept by its followers' answers. */
static void test_a_leader_whose_disk_stands_still_gives_up(void **state)
{
    (void)state;
    unsigned stuck;
    simulated_init(&simulated, NODES, 1);
    simulated_bring_up(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(simulated.hosts[i], 10 * MS, 10 * MS);
    unsigned killed = simulated_leader(&simulated);
    simulated_kill(&simulated, killed);
    assert_true(simulated_run_until(&simulated, 3000, has_candidate_on_record, &stuck));
    sim_disk_latency(simulated.hosts[stuck], 60000ull * MS, 60000ull * MS);
    simulated_start(&simulated, killed);
    assert_true(simulated_run_until(&simulated, 10000, simulated_is_led, &simulated));
    assert_int_not_equal(simulated_leader(&simulated), stuck);
    simulated_close(&simulated);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_votes_of_hundreds_of_groups_do_not_split),
                                       cmocka_unit_test(test_leaders_stay_while_their_first_entries_queue),
                                       cmocka_unit_test(test_slow_syncs_depose_nobody),
                                       cmocka_unit_test(test_a_leader_whose_disk_stands_still_gives_up)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
