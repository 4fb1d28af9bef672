/* A leader may keep more of the log in memory than a follower, and may resend entries. An AppendEntries can
 * therefore start at an entry that the follower has compacted. The log_start guard (G13) keeps libraft from
 * appending such entries again. These tests use simulated disks. */
#include "node/consensus/libraft_instance.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = 64 * 1024;
    simulated_bring_up(&simulated);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static struct raft_group *leader_group(void)
{
    return cluster_leader(cluster, 0)->groups[0].group;
}

static struct test_group *a_follower(void)
{
    return &cluster->nodes[cluster_leader(cluster, 0)->id % NODES].groups[0];
}

/* Makes the leader keep its entire log in memory while the followers compact theirs. */
static void compact_followers_only(void)
{
    leader_group()->entry_memory_bytes = 1 << 30;
    simulated_propose(&simulated, 300, 1000);
    simulated_settle(&simulated);
    assert_int_equal(libraft_compacted_index(leader_group()->libraft), 0);
    assert_true(libraft_compacted_index(a_follower()->group->libraft) > 0);
}

static bool has_sent(void *data)
{
    return instance_progress(leader_group()->libraft, a_follower()->node->id)->last_send !=
           *(raft_time *)data;
}

/* Moves the leader's next index for the follower back, as a delayed response or a response from a wiped node
 * would. This is done between two heartbeats, so no response in flight corrects it immediately. */
static void step_back_to(uint64_t next_index)
{
    struct raft_progress *progress = instance_progress(leader_group()->libraft, a_follower()->node->id);
    assert_non_null(progress);
    raft_time last_send = progress->last_send;
    assert_true(simulated_run_until(&simulated, 100, has_sent, &last_send));
    sim_run_for(simulated.sim, 5ull * MS);
    memset(progress, 0, sizeof *progress);
    progress->next_index = next_index;
}

static bool follower_matches(void *data)
{
    const struct raft_progress *progress = instance_progress(leader_group()->libraft, a_follower()->node->id);
    (void)data;
    return progress && progress->match_index == libraft_last_index(leader_group()->libraft);
}

static void follower_survives_from(uint64_t next_index)
{
    struct test_group *follower = a_follower();
    uint64_t term = libraft_term(follower->group->libraft);
    step_back_to(next_index);
    assert_true(simulated_run_until(&simulated, 5000, follower_matches, NULL));
    simulated_propose(&simulated, 20, 1000);
    simulated_settle(&simulated);
    assert_false(follower->failed);
    assert_int_equal(libraft_term(follower->group->libraft), term);
    assert_int_equal(libraft_applied_index(follower->group->libraft),
                     libraft_applied_index(leader_group()->libraft));
}

TEST(test_resend_from_first_entry_is_accepted)
{
    compact_followers_only();
    follower_survives_from(1);
}

TEST(test_resend_from_compacted_entry_is_accepted)
{
    compact_followers_only();
    uint64_t offset = libraft_compacted_index(a_follower()->group->libraft);
    follower_survives_from(2);
    follower_survives_from(offset);
    follower_survives_from(offset + 1);
    follower_survives_from(libraft_snapshot_index(a_follower()->group->libraft));
}

/* The leader's log needs several messages, and the first ends before the follower's snapshot. */
TEST(test_resend_in_several_chunks_is_accepted)
{
    compact_followers_only();
    simulated_propose(&simulated, 1500, 1000); /* This is more than fits into one message. */
    simulated_settle(&simulated);
    follower_survives_from(1);
}

/* Sends the follower one message that conflicts with its committed entries. The follower stops only if such a
 * conflict is repeated. */
static void contradict_once(uint64_t prev, uint64_t prev_term, unsigned n)
{
    struct test_group *follower = a_follower();
    struct message message = {.raft_group_id = follower->group->id,
                              .type = MESSAGE_APPEND_ENTRIES,
                              .term = raft_group_term(follower->group)};
    struct append_entries *a = &message.append_entries;
    list_init(&message.node);
    message.peer = cluster_leader(cluster, 0)->id;
    *a = (struct append_entries){.prev_log_index = prev, .prev_log_term = prev_term, .n_entries = n};
    a->entries = n > 0 ? heap_batch_create(n) : NULL;
    for (unsigned i = 0; i < n; i++)
        a->entries[i] = (struct log_entry){.term = message.term + 1, .kind = LOG_DATA};
    raft_inbox_receive(follower->group, &message);
    sim_run_for(simulated.sim, 100ull * MS);
}

static void contradict(uint64_t prev, uint64_t prev_term, unsigned n)
{
    struct test_group *follower = a_follower();
    contradict_once(prev, prev_term, n);
    assert_false(follower->failed);
    contradict_once(prev, prev_term, n);
    contradict_once(prev, prev_term, n);
    assert_true(follower->failed);
}

TEST(test_replica_stops_if_leader_conflicts_with_compacted_entries)
{
    compact_followers_only();
    contradict(1, libraft_term(a_follower()->group->libraft) + 1, 0);
}

TEST(test_replica_stops_if_leader_conflicts_with_entries_in_snapshot)
{
    compact_followers_only();
    contradict(1, 1, (unsigned)libraft_snapshot_index(a_follower()->group->libraft));
}

TEST(test_replica_stops_if_leader_conflicts_with_committed_entries_in_memory)
{
    compact_followers_only();
    const struct raft *raft = &a_follower()->group->libraft->raft;
    contradict(raft->commit_index - 2, raft->current_term, 2);
}
