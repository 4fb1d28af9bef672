/* Tests the loss or rollback of two of three disks. The third node, the survivor, keeps its records and
 * reports the problem until an operator runs a repair command (decision 14). Nodes run on simulated hosts. */
#include "node/app/node_internal.h"
#include "node/app/repair_command.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/readiness.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/linux/production.h"
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, SURVIVOR = 2, RECORDS = 20, MS = 1000000, TIMEOUT_MS = 20000 };

static struct local_nodes cluster;
static struct sim_host *backups[NODES];
static uint8_t topic_id[16];

static void disable_logging(struct node_config *config)
{
    config->log_level = getenv("LOCAL_NODES_LOG") != NULL ? LOG_INFO : LOG_ERROR + 1;
}

static void run_for(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * MS);
}

static void start(unsigned node)
{
    sim_host_restart(cluster.hosts[node]);
    local_nodes_start_node(&cluster, node);
}

static void restart(unsigned node)
{
    local_nodes_kill_node(&cluster, node);
    start(node);
}

static void wipe(unsigned node)
{
    sim_disk_wipe(cluster.hosts[node]);
    struct env *env = sim_host_restart(cluster.hosts[node]);
    assert_int_equal(env_dir_create(env, cluster.directory), 0);
    assert_int_equal(env_dir_sync(env, "/"), 0);
    sim_host_kill(cluster.hosts[node]);
}

static void kill_all(void)
{
    for (unsigned i = 0; i < NODES; i++)
        if (cluster.nodes[i] != NULL)
            local_nodes_kill_node(&cluster, i);
}

static void start_majority(void)
{
    for (unsigned i = 0; i < SURVIVOR; i++)
        start(i);
}

static int run_command(unsigned node, enum repair_command command)
{
    struct error error;
    struct env *env = sim_host_restart(cluster.hosts[node]);
    int rv = repair_command_run(env, &cluster.configs[node], command, NULL, &error);
    sim_host_kill(cluster.hosts[node]);
    return rv;
}

/* ---- readiness ---- */

struct awaited {
    unsigned node;
    const char *text; /* Substring of the reason, or NULL to wait until the node is ready. */
    char reason[256];
};

static bool reports(void *data)
{
    struct awaited *a = data;
    bool ready = cluster_ready(cluster.nodes[a->node]->cluster, a->reason, sizeof a->reason);
    return a->text == NULL ? ready : !ready && strstr(a->reason, a->text) != NULL;
}

static void await_reason(unsigned node, const char *text)
{
    struct awaited a = {node, text, ""};
    if (!sim_run_until(cluster.sim, (uint64_t)TIMEOUT_MS * MS, reports, &a))
        fail_msg("node %u reports \"%s\", not \"%s\"", node + 1, a.reason, text != NULL ? text : "ready");
}

static void await_all_ready(void)
{
    for (unsigned i = 0; i < NODES; i++)
        await_reason(i, NULL);
}

static bool has_problem(unsigned node, const char *code)
{
    struct problem_list list;
    cluster_problems(cluster.nodes[node]->cluster, &list);
    for (unsigned i = 0; i < list.count; i++)
        if (strcmp(list.items[i].code, code) == 0)
            return true;
    return false;
}

static void assert_no_controller_for_long(void)
{
    run_for(10000);
    for (unsigned i = 0; i < NODES; i++)
        if (cluster.nodes[i] != NULL)
            assert_int_equal(cluster_controller(cluster.nodes[i]->cluster), 0);
}

/* ---- records ---- */

static void create(unsigned node, const char *topic, uint32_t partitions, uint32_t replicas, uint8_t id[16])
{
    struct client c;
    local_nodes_connect(&cluster, node, &c);
    create_topic(&c, topic, partitions, replicas, id);
    client_close(&c);
}

/* Waits for leadership to settle, queries `node` for the partition's leader, and connects `c` to that
 * leader. */
static void connect_to_leader(unsigned node, const char *topic, uint32_t partition, struct client *c)
{
    run_for(5000); /* An election and the return to the preferred leader. */
    local_nodes_connect(&cluster, node, c);
    uint32_t leader = find_leader(c, topic, partition, 0);
    client_close(c);
    local_nodes_connect(&cluster, leader - 1, c);
}

static void write_records(unsigned node, const char *topic, const uint8_t id[16], uint32_t partition,
                          const char *prefix, unsigned batches)
{
    struct client c;
    connect_to_leader(node, topic, partition, &c);
    for (unsigned i = 0; i < batches; i++)
        assert_int_equal(produce(&c, id, partition, prefix, RECORDS, -1, NULL), 0);
    client_close(&c);
    run_for(2500); /* Wait until the commit index is saved. */
}

static void assert_records(const char *topic, const uint8_t id[16], uint32_t partition, const char *prefix)
{
    struct client c;
    connect_to_leader(0, topic, partition, &c);
    assert_int_equal(read_back(&c, id, partition, 0, prefix), RECORDS);
    client_close(&c);
}

static int set_up(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 7, NODES, disable_logging);
    create(0, "kept", 1, NODES, topic_id);
    await_all_ready();
    return 0;
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

static void write_and_kill_all(void)
{
    write_records(0, "kept", topic_id, 0, "kept", 1);
    kill_all();
}

static void recover_from_survivor(void)
{
    kill_all();
    for (unsigned i = 0; i < SURVIVOR; i++)
        wipe(i);
    assert_int_equal(run_command(SURVIVOR, REPAIR_FORCE_RECOVER), 0);
    start_majority();
    start(SURVIVOR);
    await_all_ready();
    assert_records("kept", topic_id, 0, "kept");
}

/* ---- wiped nodes ---- */

TEST(test_two_wiped_nodes_elect_no_leader_whether_third_is_up_or_down)
{
    write_and_kill_all();
    wipe(0);
    wipe(1);
    start_majority();
    assert_no_controller_for_long();
    await_reason(0, "waits for its peers: node 3 does not respond");
    start(SURVIVOR);
    assert_no_controller_for_long();
    await_reason(1, "waits for its peers: node 3 holds data");
    recover_from_survivor();
}

static void assert_no_mark(void *data, uint64_t group_id)
{
    struct journal_group state;
    journal_get(data, group_id, &state);
    assert_int_equal(state.mark, JOURNAL_MARK_NONE);
}

TEST(test_force_recover_has_no_further_effect_after_recovery)
{
    uint8_t id[16];
    create(SURVIVOR, "moved", NODES, 1, id);
    const struct topic_meta *topic =
        metadata_topic_by_id(cluster_metadata(cluster.nodes[SURVIVOR]->cluster), id);
    for (unsigned i = 0; i < NODES; i++) /* A replica that has moved away leaves such a tombstone. */
        if (!partition_has_replica(&topic->partitions[i], SURVIVOR + 1))
            journal_put_wiped(cluster.nodes[SURVIVOR]->journal, topic->partitions[i].raft_group_id);
    write_and_kill_all();
    recover_from_survivor();
    journal_each(cluster.nodes[SURVIVOR]->journal, assert_no_mark, cluster.nodes[SURVIVOR]->journal);
    local_nodes_kill_node(&cluster, SURVIVOR);
    /* The survivor is down, so these records come from the nodes that were wiped. */
    assert_records("kept", topic_id, 0, "kept");
}

TEST(test_force_recover_waits_while_a_peer_is_down)
{
    write_and_kill_all();
    wipe(0);
    assert_int_equal(run_command(SURVIVOR, REPAIR_FORCE_RECOVER), 0);
    start(0);
    start(SURVIVOR);
    assert_no_controller_for_long();
}

TEST(test_force_bootstrap_forms_cluster_while_a_peer_is_down)
{
    kill_all();
    for (unsigned i = 0; i < NODES; i++)
        wipe(i);
    assert_int_equal(run_command(1, REPAIR_FORCE_BOOTSTRAP), 0);
    start_majority();
    await_reason(0, NULL);
    start(SURVIVOR);
    await_all_ready();
}

TEST(test_force_bootstrap_waits_if_a_peer_holds_data)
{
    write_and_kill_all();
    wipe(0);
    wipe(1);
    assert_int_equal(run_command(0, REPAIR_FORCE_BOOTSTRAP), 0);
    start(SURVIVOR);
    run_for(1000);
    start_majority();
    assert_no_controller_for_long();
}

TEST(test_repair_commands_reject_wrong_data_directory)
{
    struct error error;
    assert_int_equal(repair_command_run(local_nodes_env(&cluster, 0), &cluster.configs[0],
                                        REPAIR_FORCE_RECOVER, NULL, &error),
                     ERR_LOCKED);
    kill_all();
    wipe(0);
    assert_int_equal(run_command(0, REPAIR_FORCE_RECOVER), ERR_NOT_FOUND);
    assert_int_equal(run_command(SURVIVOR, REPAIR_FORCE_BOOTSTRAP), ERR_EXISTS);
}

/* The new cluster reuses the survivor's terms and Raft group ids, and then deletes a topic with those ids.
 * The survivor must not erase its own partitions because of that. */
TEST(test_node_keeps_its_files_after_its_peers_force_bootstrap)
{
    struct client c;
    uint8_t other[16];
    write_and_kill_all();
    wipe(0);
    wipe(1);
    assert_int_equal(run_command(0, REPAIR_FORCE_BOOTSTRAP), 0);
    start_majority();
    await_reason(0, NULL);
    create(0, "other", 4, 2, other);
    local_nodes_connect(&cluster, 0, &c);
    (void)client_run(&c, NULL, "deleteTopic", "{'topic': 'other'}");
    client_close(&c);
    for (int starts = 0; starts < 2; starts++) {
        start(SURVIVOR);
        run_for(5000);
        assert_true(has_problem(SURVIVOR, "other_cluster"));
        local_nodes_kill_node(&cluster, SURVIVOR);
    }
    recover_from_survivor();
}

/* Its restarts give the empty cluster the higher terms. */
TEST(test_original_disks_return_one_by_one_to_an_empty_cluster)
{
    static const char *const names[NODES] = {"shelf1", "shelf2", "shelf3"};
    uint8_t other[16];
    write_and_kill_all();
    for (unsigned i = 0; i < NODES; i++) {
        backups[i] = sim_host_create(cluster.sim, names[i]);
        sim_host_kill(backups[i]);
        sim_disk_swap(cluster.hosts[i], backups[i]);
        wipe(i);
    }

    for (int starts = 0; starts < 3; starts++) {
        kill_all();
        start_majority();
        start(SURVIVOR);
        await_all_ready();
    }
    create(0, "kept", 1, NODES, other);
    write_records(0, "kept", other, 0, "other", 1);

    for (unsigned i = NODES; i-- > 0;) {
        local_nodes_kill_node(&cluster, i);
        sim_disk_swap(cluster.hosts[i], backups[i]);
        start(i);
        run_for(5000);
        for (unsigned k = 0; k < NODES; k++) {
            assert_int_equal(readiness_contradicted(cluster.nodes[k]->cluster), 0);
            assert_int_equal(has_problem(k, "other_cluster"), i > 0);
        }
    }
    await_all_ready();
    assert_records("kept", topic_id, 0, "kept");
    assert_int_equal(known_losses_open(cluster_metadata(cluster.nodes[0]->cluster), NULL), 0);
}

/* ---- rolled-back nodes ---- */

static void back_up_majority(void)
{
    static const char *const names[] = {"backup1", "backup2"};
    run_for(2500);
    for (unsigned i = 0; i < SURVIVOR; i++) {
        backups[i] = sim_host_create(cluster.sim, names[i]);
        sim_host_kill(backups[i]);
        sim_disk_copy(backups[i], cluster.hosts[i]);
    }
}

static void roll_back_majority(void)
{
    for (unsigned i = 0; i < SURVIVOR; i++)
        sim_disk_copy(cluster.hosts[i], backups[i]);
    start_majority();
}

/* Returns the Raft group of the first open loss in the majority's table, which must be the survivor's fork.
 */
static uint64_t recorded_fork(void)
{
    const Flotilla__KnownLoss *loss;
    assert_int_not_equal(known_losses_open(cluster_metadata(cluster.nodes[0]->cluster), &loss), 0);
    assert_int_equal(loss->kind, LOSS_FORK);
    assert_int_equal(loss->node_id, SURVIVOR + 1);
    return loss->raft_group_id;
}

/* Rolls back two nodes, so the survivor's committed entries conflict with the new leader's. Only the
 * partition conflicts, because the metadata does not change after the backup. */
static void contradict_partition(unsigned other_batches)
{
    back_up_majority();
    write_and_kill_all();
    roll_back_majority();
    write_records(0, "kept", topic_id, 0, "other", other_batches);
    start(SURVIVOR);
    await_reason(SURVIVOR, "1 replicas are stopped");
    run_for(100);
    restart(SURVIVOR);
    run_for(10000);
    await_reason(SURVIVOR, "1 replicas are stopped");
    assert_int_equal(readiness_contradicted(cluster.nodes[SURVIVOR]->cluster), 1);
    assert_int_not_equal(recorded_fork(), METADATA_GROUP_ID);
}

TEST(test_replica_stays_stopped_across_restart_after_its_peers_roll_back)
{
    contradict_partition(0);
    recover_from_survivor();
}

/* The leader has compacted the conflicting entries, so it sends a snapshot instead. */
TEST(test_replica_stops_when_snapshot_conflicts_with_its_committed_records)
{
    for (unsigned i = 0; i < SURVIVOR; i++)
        cluster.configs[i].entry_memory_bytes = 16 << 10;
    contradict_partition(200);
    recover_from_survivor();
}

TEST(test_discarded_replica_is_refilled_by_its_leader)
{
    contradict_partition(1);
    local_nodes_kill_node(&cluster, SURVIVOR);
    assert_int_equal(run_command(SURVIVOR, REPAIR_DISCARD_STOPPED), 0);
    start(SURVIVOR);
    await_all_ready();
    assert_records("kept", topic_id, 0, "other");

    /* The discarded history may have been longer. */
    struct client c;
    int64_t offset;
    connect_to_leader(0, "kept", 0, &c);
    assert_int_equal(produce(&c, topic_id, 0, "new", RECORDS, -1, &offset), 0);
    client_close(&c);
    assert_true(offset > UINT32_MAX);
}

/* An election follows the backup both before and after the rollback, so the conflicting entries have the same
 * indexes and terms. */
TEST(test_replica_stops_when_rolled_back_peers_reuse_its_terms)
{
    back_up_majority();
    kill_all();
    roll_back_majority();
    start(SURVIVOR);
    write_and_kill_all();
    roll_back_majority();
    write_records(0, "kept", topic_id, 0, "tpek", 3);
    start(SURVIVOR);
    await_reason(SURVIVOR, "stopped: a leader contradicts");
    recover_from_survivor();
}

/* The rolled-back nodes do not know the topic, and one of its partitions exists only on the survivor. */
TEST(test_metadata_rollback_keeps_only_replica_of_partition)
{
    uint8_t single[16], other[16];
    back_up_majority();
    create(0, "single", NODES, 1, single);
    const struct topic_meta *topic = metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "single");
    uint32_t partition = 0;
    while (topic->partitions[partition].replicas[0] != SURVIVOR + 1)
        assert_true(++partition < NODES);
    write_records(0, "single", single, partition, "single", 1);
    write_and_kill_all();
    roll_back_majority();
    create(0, "other", 6, 2, other);
    start(SURVIVOR);
    await_reason(SURVIVOR, "the metadata replica is stopped");
    run_for(3000);
    assert_int_equal(recorded_fork(), METADATA_GROUP_ID);
    local_nodes_kill_node(&cluster, SURVIVOR);
    assert_int_equal(run_command(SURVIVOR, REPAIR_DISCARD_STOPPED), ERR_CLUSTER_MISMATCH);
    recover_from_survivor();
    assert_records("single", single, partition, "single");
}

/* Returns the number of open losses that name the partition. */
static unsigned count_losses(const struct partition_meta *p)
{
    size_t count;
    unsigned found = 0;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(cluster.nodes[0]->cluster), &count);
    for (size_t i = 0; i < count; i++)
        found += losses[i]->raft_group_id == p->raft_group_id && losses[i]->state == LOSS_OPEN;
    return found;
}

/* Checks that the partitions of "single" have one loss and have jumped, except for that on node `spared`. */
static void assert_only_replicas_have_jumped(const uint8_t id[16], uint32_t spared)
{
    for (uint32_t i = 0; i < NODES; i++) {
        struct client c;
        int64_t offset;
        connect_to_leader(0, "single", i, &c);
        assert_int_equal(produce(&c, id, i, "new", RECORDS, -1, &offset), 0);
        client_close(&c);

        const struct partition_meta *p =
            &metadata_topic_by_id(cluster_metadata(cluster.nodes[0]->cluster), id)->partitions[i];
        assert_int_equal(count_losses(p), !partition_has_replica(p, spared));
        assert_int_equal(offset > RECORDS, !partition_has_replica(p, spared));
    }
}

/* Two partitions fork, and no other node has seen the records of the only replicas. */
TEST(test_fork_reveals_loss_of_only_replicas_on_rolled_back_nodes)
{
    uint8_t single[16], second[16];
    create(0, "single", NODES, 1, single);
    create(0, "second", 1, NODES, second);
    run_for(15000);
    back_up_majority();
    for (uint32_t i = 0; i < NODES; i++)
        write_records(0, "single", single, i, "single", 1);
    write_records(0, "second", second, 0, "second", 1);
    write_and_kill_all();

    /* The copies are recent enough for the generations to miss them. */
    char path[128];
    snprintf(path, sizeof path, "%s/%u/addresses", cluster.directory, SURVIVOR + 1);
    assert_int_equal(env_remove(sim_host_restart(cluster.hosts[SURVIVOR]), path), 0);
    sim_host_kill(cluster.hosts[SURVIVOR]);
    roll_back_majority();
    run_for(5000);
    start(SURVIVOR);
    await_reason(SURVIVOR, "2 replicas are stopped");
    assert_only_replicas_have_jumped(single, SURVIVOR + 1);
}

/* A node that has committed the contradicted entries since its start can be the copy itself. */
TEST(test_fork_since_start_casts_doubt_on_its_reporter)
{
    uint8_t single[16];
    create(0, "single", NODES, 1, single);
    run_for(15000);
    back_up_majority();
    write_records(0, "kept", topic_id, 0, "kept", 1);
    for (unsigned i = 0; i < SURVIVOR; i++) {
        local_nodes_kill_node(&cluster, i);
        rpc_set_peer_generation(cluster.nodes[SURVIVOR]->rpc, i + 1, (struct generation){0});
        sim_link_cut(cluster.hosts[i], cluster.hosts[SURVIVOR]);
        sim_link_cut(cluster.hosts[SURVIVOR], cluster.hosts[i]);
    }
    roll_back_majority();
    write_records(0, "kept", topic_id, 0, "other", 2);
    for (unsigned i = 0; i < SURVIVOR; i++) {
        sim_link_heal(cluster.hosts[i], cluster.hosts[SURVIVOR]);
        sim_link_heal(cluster.hosts[SURVIVOR], cluster.hosts[i]);
    }
    await_reason(SURVIVOR, "1 replicas are stopped");
    assert_only_replicas_have_jumped(single, 0);
}

/* ---- missing files ---- */

TEST(test_partition_waits_for_its_last_copy_when_two_nodes_lose_its_directory)
{
    char path[128];
    uint64_t group =
        metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "kept")->partitions[0].raft_group_id;
    write_and_kill_all();
    start_majority(); /* Moves the entries from the WAL to the directory. */
    run_for(100);
    kill_all();
    for (unsigned i = 0; i < SURVIVOR; i++) {
        snprintf(path, sizeof path, "%s/%u/groups/%016llx", cluster.directory, i + 1,
                 (unsigned long long)group);
        assert_int_equal(env_dir_remove(sim_host_restart(cluster.hosts[i]), path), 0);
        sim_host_kill(cluster.hosts[i]);
    }
    start_majority();
    run_for(5000);
    assert_int_equal(cluster_leader(cluster.nodes[0]->cluster, group, NULL), 0);
    start(SURVIVOR);
    await_all_ready();
    assert_records("kept", topic_id, 0, "kept");
}

TEST(test_node_logs_data_loss_when_wiped_disk_held_only_replica)
{
    const char *loss = "the only replica of this partition is on this node's former disk";
    uint8_t single[16];
    create(0, "single", NODES, 1, single);
    restart(0);
    await_all_ready();
    assert_false(local_nodes_has_logged(&cluster, 0, loss));
    local_nodes_kill_node(&cluster, 0);
    wipe(0);
    start(0);
    await_all_ready();
    assert_true(local_nodes_has_logged(&cluster, 0, loss));
}

/* ---- a former directory ---- */

enum { WITNESS, BEHIND, RETURNING };

/* Node 3 runs on an empty directory, and acknowledges records that node 2 lacks. Leaves all nodes down,
 * and the former directory in place. Returns the partition of "single" that only this directory has. */
static uint32_t supersede_directory(uint8_t single[16])
{
    struct sim_host *shelf = sim_host_create(cluster.sim, "shelf");
    create(WITNESS, "single", NODES, 1, single);
    const struct topic_meta *topic =
        metadata_topic_by_id(cluster_metadata(cluster.nodes[WITNESS]->cluster), single);
    uint32_t partition = 0;
    while (!partition_has_replica(&topic->partitions[partition], RETURNING + 1))
        partition++;
    write_records(WITNESS, "single", single, partition, "single", 1);

    local_nodes_kill_node(&cluster, RETURNING);
    sim_host_kill(shelf);
    sim_disk_swap(cluster.hosts[RETURNING], shelf);
    wipe(RETURNING);
    start(RETURNING);
    await_all_ready();
    run_for(5000);

    local_nodes_kill_node(&cluster, BEHIND);
    write_records(WITNESS, "kept", topic_id, 0, "kept", 1);
    kill_all();
    sim_disk_swap(cluster.hosts[RETURNING], shelf);
    return partition;
}

static void assert_former_directory_waits_for_witness(const uint8_t single[16], uint32_t partition)
{
    start(BEHIND);
    start(RETURNING);
    run_for(10000);
    assert_no_controller_for_long();

    start(WITNESS);
    await_all_ready();
    assert_records("kept", topic_id, 0, "kept");
    assert_records("single", single, partition, "single");

    /* The repaired directory is a full voter again, also after a restart. */
    local_nodes_kill_node(&cluster, BEHIND);
    restart(RETURNING);
    await_reason(RETURNING, NULL);
    assert_records("kept", topic_id, 0, "kept");
}

TEST(test_former_directory_does_not_vote_if_a_peer_knows_its_successor)
{
    uint8_t single[16];
    uint32_t partition = supersede_directory(single);
    assert_former_directory_waits_for_witness(single, partition);
}

TEST(test_accepted_former_directory_does_not_vote_although_no_peer_knows_its_successor)
{
    uint8_t single[16];
    char path[128];
    uint32_t partition = supersede_directory(single);

    snprintf(path, sizeof path, "%s/%u/addresses", cluster.directory, BEHIND + 1);
    assert_int_equal(env_remove(sim_host_restart(cluster.hosts[BEHIND]), path), 0);
    sim_host_kill(cluster.hosts[BEHIND]);
    assert_int_equal(run_command(RETURNING, REPAIR_ACCEPT_FORMER), 0);
    assert_former_directory_waits_for_witness(single, partition);
}

/* The metadata has a leader, so only the marks of the partitions keep their replicas from voting. */
TEST(test_former_directory_does_not_vote_in_a_partition_before_its_repair)
{
    uint8_t single[16];
    struct journal_group kept;
    (void)supersede_directory(single);
    start_majority();
    await_reason(WITNESS, NULL);
    await_reason(BEHIND, NULL);
    const uint64_t group =
        metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "kept")->partitions[0].raft_group_id;
    raft_group_fail(consensus_group(cluster.nodes[WITNESS]->consensus, group), ERR_UNSUPPORTED_VERSION,
                    "the replica stays stopped");

    start(RETURNING);
    run_for(15000);
    journal_get(cluster.nodes[RETURNING]->journal, group, &kept);
    assert_true(kept.wiped);
}

/* ---- only replicas that another directory has held ---- */

struct single {
    struct sim_host *shelf; /* Has the directory on which node 3 does not run. */
    uint8_t id[16];
    uint32_t partition;
    uint64_t raft_group_id;
};

static const struct metadata *witness_metadata(void)
{
    return cluster_metadata(cluster.nodes[WITNESS]->cluster);
}

static void create_single(struct single *s)
{
    create(WITNESS, "single", NODES, 1, s->id);
    const struct partition_meta *p = metadata_topic_by_id(witness_metadata(), s->id)->partitions;
    while (!partition_has_replica(p, RETURNING + 1))
        p++;
    s->partition = p->index;
    s->raft_group_id = p->raft_group_id;
}

/* Returns the first offset of the new records. */
static int64_t append_single(const struct single *s, const char *prefix)
{
    struct client c;
    int64_t offset;
    connect_to_leader(WITNESS, "single", s->partition, &c);
    assert_int_equal(produce(&c, s->id, s->partition, prefix, RECORDS, -1, &offset), 0);
    client_close(&c);
    return offset;
}

static void assert_single_ends_with(const struct single *s, int64_t offset, const char *prefix)
{
    struct client c;
    assert_int_equal(known_losses_open(witness_metadata(), NULL), 0);
    connect_to_leader(WITNESS, "single", s->partition, &c);
    assert_int_equal(read_back(&c, s->id, s->partition, offset, prefix), RECORDS);
    client_close(&c);
}

/* Restarts node 3 on the directory from the shelf, or on an empty one if there is none. */
static void switch_directory(struct single *s)
{
    const bool is_first = s->shelf == NULL;
    if (is_first) {
        s->shelf = sim_host_create(cluster.sim, "shelf");
        sim_host_kill(s->shelf);
    }

    local_nodes_kill_node(&cluster, RETURNING);
    sim_disk_swap(cluster.hosts[RETURNING], s->shelf);
    if (is_first)
        wipe(RETURNING);
    start(RETURNING);
    run_for(15000);
}

static const Flotilla__KnownLoss *assert_single_is_stopped(const struct single *s)
{
    const Flotilla__KnownLoss *loss;
    assert_int_equal(known_losses_open(witness_metadata(), &loss), 1);
    assert_int_equal(loss->kind, LOSS_EMPTY_REPLICA);
    assert_int_equal(loss->raft_group_id, s->raft_group_id);
    assert_null(consensus_group(cluster.nodes[RETURNING]->consensus, s->raft_group_id));
    return loss;
}

static void accept_loss_of_single(const struct single *s)
{
    const Flotilla__KnownLoss *loss = assert_single_is_stopped(s);
    known_loss_accept_with(cluster.nodes[WITNESS]->cluster, loss, loss);
    run_for(5000);
}

/* Leaves node 3 on its former directory. Returns the offset of the records that only its successor has. */
static int64_t return_after_accepted_loss(struct single *s)
{
    create_single(s);
    (void)append_single(s, "former");
    switch_directory(s);
    accept_loss_of_single(s);
    const int64_t offset = append_single(s, "successor");
    switch_directory(s);
    return offset;
}

static int64_t return_after_creation(struct single *s)
{
    run_for(5000);
    switch_directory(s);
    create_single(s);
    const int64_t offset = append_single(s, "successor");
    switch_directory(s);
    return offset;
}

static void assert_acceptance_skips_offsets(struct single *s, int64_t lost_offset)
{
    (void)assert_single_is_stopped(s);
    restart(RETURNING);
    run_for(10000);
    accept_loss_of_single(s);
    const int64_t offset = append_single(s, "accepted");
    assert_true(offset >= lost_offset + RECORDS);

    /* The two directories have changed roles. */
    switch_directory(s);
    (void)assert_single_is_stopped(s);
    switch_directory(s);
    assert_single_ends_with(s, offset, "accepted");
}

static void assert_successor_withdraws_loss(struct single *s, int64_t offset)
{
    (void)assert_single_is_stopped(s);
    switch_directory(s);
    assert_single_ends_with(s, offset, "successor");
}

TEST(test_only_replica_that_successor_restarted_is_a_loss_and_skips_offsets)
{
    struct single s = {0};
    assert_acceptance_skips_offsets(&s, return_after_accepted_loss(&s));
}

TEST(test_only_replica_that_successor_restarted_returns_with_it)
{
    struct single s = {0};
    assert_successor_withdraws_loss(&s, return_after_accepted_loss(&s));
}

TEST(test_only_replica_that_successor_created_is_a_loss_and_skips_offsets)
{
    struct single s = {0};
    assert_acceptance_skips_offsets(&s, return_after_creation(&s));
}

TEST(test_only_replica_that_successor_created_returns_with_it)
{
    struct single s = {0};
    assert_successor_withdraws_loss(&s, return_after_creation(&s));
}

/* This test uses the real event loop, where no other activity would wake a command that waits forever. */
TEST_WITH(test_repair_commands_do_not_hang_on_idle_event_loop, local_nodes_set_up_one, local_nodes_tear_down)
{
    struct local_nodes *f = *state;
    struct error error;
    local_nodes_stop_node(f, 0, true);
    struct env *env = env_uv_create(0);
    assert_int_equal(repair_command_run(env, &f->configs[0], REPAIR_FORCE_BOOTSTRAP, NULL, &error),
                     ERR_EXISTS);
    assert_int_equal(repair_command_run(env, &f->configs[0], REPAIR_ACCEPT_FORMER, NULL, &error),
                     ERR_NOT_FOUND);
    assert_int_equal(repair_command_run(env, &f->configs[0], REPAIR_FORCE_RECOVER, NULL, &error), 0);
    env_destroy(env);
}
