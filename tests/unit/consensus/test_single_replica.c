/* The only replica of a Raft group loses part of its log. It must serve the remaining entries and accept new
 * ones. These tests use simulated disks. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include <stdint.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { POSITION = 3000, ENTRIES = 500, ENTRY_MEMORY = 64 * 1024 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

/* Writes enough entries that the newest snapshot lies well beyond the corrupted position. */
static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, 1, 1);
    cluster->entry_memory_bytes = ENTRY_MEMORY;
    simulated_bring_up(&simulated);
    simulated_propose(&simulated, ENTRIES, 1000);
    sim_run_for(simulated.sim, 3000ull * MS); /* The durable index is written to the journal lazily. */
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

/* Resets the oracle, which still remembers the lost entries. */
static void reset_oracle(void)
{
    memset(cluster->hashes, 0, ORACLE_SIZE * sizeof *cluster->hashes);
    cluster->committed = 0;
    cluster->violation[0] = '\0';
}

static struct test_group *replica(void)
{
    return &cluster->nodes[0].groups[0];
}

static void restart(void)
{
    simulated_start(&simulated, 0);
    assert_true(simulated_run_until(&simulated, 5000, simulated_has_leader, &simulated));
}

/* Checks that new entries are applied and survive a restart. */
static void check_replica_serves(void)
{
    struct test_group *t = replica();
    for (int i = 0; i < 2; i++) {
        assert_int_equal(t->next_offset, log_end_offset(raft_group_log(t->group)));
        t->applied = 0;
        simulated_propose(&simulated, 5, 1000);
        assert_int_equal(t->next_offset, log_end_offset(raft_group_log(t->group)));
        assert_int_equal(t->applied, raft_group_applied_index(t->group));
        assert_true(raft_group_caught_up(t->group));
        assert_false(simulated_is_corrupt(&simulated, 0));
        simulated_kill(&simulated, 0);
        restart();
    }
    reset_oracle();
}

TEST(test_single_replica_keeps_the_entries_after_a_hole)
{
    int64_t end_offset = log_end_offset(raft_group_log(replica()->group));
    simulated_kill(&simulated, 0);
    simulated_corrupt(&simulated, 0, POSITION);
    cluster->gives_up = true;
    restart();
    assert_int_equal(simulated_scrub(&simulated, 0), 0);
    assert_int_equal(cluster->hole.end_index, cluster->hole.first_index + 1);
    assert_true(simulated_run_until(&simulated, 5000, simulated_has_leader, &simulated));
    assert_int_equal(log_end_offset(raft_group_log(replica()->group)), end_offset);
    check_replica_serves();
}

/* Consumers may have read the lost records, so their offsets must not be reused. */
TEST(test_single_replica_continues_if_its_first_entry_is_lost)
{
    int64_t end_offset = log_end_offset(raft_group_log(replica()->group));
    assert_true(raft_group_trim(replica()->group, INT64_MAX) > 0);
    sim_run_for(simulated.sim, 1000ull * MS);
    simulated_kill(&simulated, 0);
    cluster->entry_memory_bytes = 0; /* This makes simulated_corrupt choose the oldest segment. */
    simulated_corrupt(&simulated, 0, 0);
    cluster->entry_memory_bytes = ENTRY_MEMORY;
    cluster->gives_up = true;
    restart();
    assert_int_equal(log_end_offset(raft_group_log(replica()->group)), end_offset);
    check_replica_serves();
}

/* A replica that is being filled has such a log if its Raft group began with one voter. */
TEST(test_wiped_replica_whose_log_names_it_the_only_voter_does_not_lead)
{
    journal_put_wiped(cluster->nodes[0].journal, raft_group_id(replica()->group));
    sim_run_for(simulated.sim, 10ull * MS);
    simulated_kill(&simulated, 0);

    simulated_start(&simulated, 0);
    simulated_await_open(&simulated, 0);
    assert_false(simulated_run_until(&simulated, 5000, simulated_has_leader, &simulated));
}
