/* Tests of leader announcements and of the table of leaders, on simulated hosts. */
#include "tests/unit/consensus/helper_simulated.h"
#include "node/consensus/consensus_internal.h"
#include "node/rpc/internal.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, REMOTE_GROUP_ID = 777 /* Id of a Raft group without a replica on any node. */ };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    simulated_bring_up(&simulated);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

TEST(test_leader_announcement_is_delivered_despite_full_send_queue)
{
    struct consensus *leader = cluster->nodes[0].consensus;
    leader->rpc->options.queue_bytes_max = 0;
    leaders_announce(&leader->peers, REMOTE_GROUP_ID, 5, NULL, 0);
    sim_run_for(simulated.sim, 100ull * MS);
    for (unsigned i = 1; i < NODES; i++)
        assert_int_equal(consensus_leader_of(cluster->nodes[i].consensus, REMOTE_GROUP_ID, NULL), 1);
}

static bool matches_id(const void *data, uint64_t raft_group_id)
{
    return raft_group_id == *(const uint64_t *)data;
}

TEST(test_leader_table_evicts_deleted_groups)
{
    const uint64_t deleted = REMOTE_GROUP_ID;
    struct consensus *c = cluster->nodes[0].consensus;
    unsigned known = HASH_COUNT(c->peers.leaders.table);
    leaders_announce(&c->peers, deleted, 5, NULL, 0);
    leaders_announce(&c->peers, deleted + 1, 5, NULL, 0);
    consensus_evict_deleted_groups(c, matches_id, &deleted);
    assert_int_equal(HASH_COUNT(c->peers.leaders.table), known + 1);
    assert_int_equal(consensus_leader_of(c, deleted, NULL), 0);
    assert_int_equal(consensus_leader_of(c, deleted + 1, NULL), 1);
    sim_run_for(simulated.sim, 100ull * MS);
}

static void receive_announcement(struct consensus *c, uint64_t raft_group_id, uint64_t term)
{
    Flotilla__LeaderInfo info = FLOTILLA__LEADER_INFO__INIT, *infos = &info;
    Flotilla__PeerLeaders leaders = FLOTILLA__PEER_LEADERS__INIT;
    info.raft_group_id = raft_group_id;
    info.node_id = 2;
    info.term = term;
    leaders.leaders = &infos;
    leaders.n_leaders = 1;
    leaders_receive(&c->peers, 2, &leaders);
}

TEST(test_leader_table_stays_within_limit_when_unknown_groups_are_announced)
{
    struct consensus *c = cluster->nodes[0].consensus;
    for (uint64_t i = 0; i < LEADERS_MAX + 10; i++)
        receive_announcement(c, REMOTE_GROUP_ID + i, 5);
    assert_int_equal(HASH_COUNT(c->peers.leaders.table), LEADERS_MAX);
    uint64_t term;
    receive_announcement(c, REMOTE_GROUP_ID, 6);
    assert_int_equal(consensus_leader_of(c, REMOTE_GROUP_ID, &term), 2);
    assert_int_equal(term, 6);
}
