/* Tests that consumers with ack_policy none need no commit, and what they see of failures (decision 47). */
#include "tests/unit/frontend/nats/jetstream/consumers/helper_consumers.h"

#include "node/env/env_ops.h"
#include "node/queue/engine_probe.h"
#include "node/queue/runtime_internal.h"
#include "proto/util/units.h"

#define UNACKED "'durable_name':'c','ack_policy':'none'"

enum { NODES = 3, STALL_MS = 400 };

static unsigned leader;

static void connect_puller(unsigned index)
{
    nats_client_open(&puller, &cluster, index % NODES, NULL);
    nats_client_send(&puller, "SUB in in\r\n");
}

/* Connects `puller` to a node at this distance from the leader, and `api` to the last follower. */
static void place_clients(unsigned distance)
{
    const struct service *s = &cluster.nodes[0]->service;
    pass_seconds(1);
    leader = view_live_leader(s, metadata_topic(view_metadata(s), stream)->partitions) - 1;
    close_clients(NULL);
    nats_client_open(&api, &cluster, (leader + 2) % NODES, NULL);
    connect_puller(leader + distance);
}

static void replace_stream(const char *fields)
{
    assert_int_equal(call_stream("DELETE", "", ""), 0);
    assert_int_equal(
        call_stream("CREATE", "", text("{'name':'%s','subjects':['%s.*'],%s}", stream, stream, fields)), 0);
}

static const char *pull(unsigned count)
{
    send_pull("in", text("{'batch':%u}", count));
    return receive(count);
}

/* Delivers and saves the first of the messages a to e. */
static void begin_reading(unsigned distance)
{
    CREATE(UNACKED);
    publish("abcde");
    place_clients(distance);
    assert_string_equal(pull(1), "a:1.1.1.4");
    pass_seconds(2);
}

/* Returns the index of the last batch or entry of the queues. */
static uint64_t count_entries(void)
{
    const struct service *s = &cluster.nodes[leader]->service;
    const uint64_t log_id = metadata_topic(view_metadata(s), stream)->partitions[0].raft_group_id;
    return queue_engine_probe(runtime_find_engine(s->queue_runtime, log_id)->engine).applied_index;
}

static void set_sync_ms(uint64_t ms)
{
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(cluster.hosts[i], ms * NS_PER_MS, ms * NS_PER_MS);
}

static void assert_silence_during_stall(void)
{
    run_loop_for(api.wire.env, STALL_MS / 2);
    nats_client_flush(&puller);
    set_sync_ms(1);
}

static void restart_leader(void)
{
    if (sim_host_env(cluster.hosts[leader]) == NULL)
        sim_host_restart(cluster.hosts[leader]);
    local_nodes_start_node(&cluster, leader);
    pass_seconds(3);
}

TEST_FIXTURE(set_up, close_clients);

TEST(test_entries_and_syncs_do_not_follow_pulls)
{
    enum { COUNT = 200 };
    for (unsigned i = 0; i <= COUNT; i++)
        publish("a");
    CREATE(UNACKED);
    place_clients(1);
    pull(1);
    pass_seconds(2);
    const uint64_t entries = count_entries(), syncs = sim_disk_sync_count(cluster.hosts[leader]);
    for (unsigned i = 0; i < COUNT / 2; i++) { /* Clients overlap their pulls. */
        send_pull("in", "1");
        send_pull("in", "1");
        nats_client_message(&puller);
        nats_client_message(&puller);
    }
    assert_in_range(sim_disk_sync_count(cluster.hosts[leader]) - syncs, 0, 4); /* The disk has probes. */
    pass_seconds(2);
    assert_int_equal(count_entries() - entries, 1);
}

TEST(test_watcher_adds_no_entries_to_writes)
{
    enum { COUNT = 30 };
    place_clients(1);
    CREATE(UNACKED ",'deliver_subject':'in','filter_subject':'*.a'");
    pass_seconds(2);
    const uint64_t entries = count_entries();
    for (unsigned i = 1; i <= COUNT; i++) {
        publish("xa");
        assert_string_equal(receive(1), text("a:1.%u.%u.0", 2 * i, i));
    }
    assert_in_range(count_entries() - entries, 2 * COUNT, 2 * COUNT + 1);
}

TEST(test_only_committed_messages_arrive_while_nothing_commits)
{
    begin_reading(1);
    const uint64_t entries = count_entries();
    set_sync_ms(STALL_MS);
    nats_client_publish(&api, text("%s.f", stream), NULL, NULL, "f");
    run_loop_for(api.wire.env, 20);
    assert_string_equal(pull(2), "b:1.2.2.4 c:1.3.3.3");
    assert_string_equal(pull(2), "d:1.4.4.2 e:1.5.5.1");
    send_pull("in", "1");
    assert_silence_during_stall();
    assert_int_equal(count_entries(), entries);
    assert_string_equal(receive(1), "f:1.6.6.0");
}

TEST(test_uncommitted_removal_is_not_passed)
{
    begin_reading(1);
    set_sync_ms(STALL_MS);
    nats_client_publish(&api, text("$JS.API.STREAM.MSG.DELETE.%s", stream), "unread", NULL,
                        text("{'seq':2,'no_erase':true}"));
    run_loop_for(api.wire.env, 50);
    send_pull("in", "1");
    assert_silence_during_stall();
    assert_string_equal(receive(1), "c:1.3.2.2");
}

TEST(test_destructive_read_waits_for_its_commit)
{
    replace_stream("'num_replicas':3,'retention':'interest'");
    begin_reading(1);
    set_sync_ms(STALL_MS);
    send_pull("in", "1");
    assert_silence_during_stall();
    assert_string_equal(receive(1), "b:1.2.2.3");
}

/* Returns the two messages that follow b and c, after the leader has died without saving those. */
static const char *pull_from_successor(void)
{
    begin_reading(1);
    assert_string_equal(pull(2), "b:1.2.2.3 c:1.3.3.2");
    nats_client_close(&puller);
    connect_puller(leader + 2);
    local_nodes_kill_node(&cluster, leader);
    return pull(2);
}

TEST(test_successor_continues_at_the_position_of_another_node)
{
    assert_string_equal(pull_from_successor(), "d:1.4.4.1 e:1.5.5.0");
    restart_leader();
}

static void set_sabotage(enum sabotage sabotage)
{
    for (unsigned i = 0; i < NODES; i++)
        cluster.nodes[i]->env->sabotage = sabotage;
}

/* Random seeds hardly ever kill a leader in this state. */
TEST(test_sabotage_reader_position_ignored_repeats_messages)
{
    set_sabotage(SABOTAGE_READER_POSITION_IGNORED);
    assert_string_equal(pull_from_successor(), "b:1.2.7.3 c:1.3.8.2");
    restart_leader();
    set_sabotage(SABOTAGE_NONE);
}

/* The successor needs several passes, and finds fewer messages than were delivered. */
TEST(test_successor_catches_up_through_a_filter_and_a_removal)
{
    enum { COUNT = 6000, STRIDE = 10 };
    for (unsigned i = 0; i < COUNT; i++)
        nats_client_publish(&api, text("%s.%c", stream, i % STRIDE == 0 ? 'a' : 'x'), NULL, NULL, "");
    publish("a");
    CREATE(UNACKED ",'filter_subject':'*.a'");
    place_clients(1);
    pull(1);
    pass_seconds(2);
    const uint64_t entries = count_entries();
    send_pull("in", text("%u", COUNT / STRIDE - 1));
    for (unsigned i = 1; i < COUNT / STRIDE; i++)
        nats_client_message(&puller);
    assert_int_equal(call_stream("MSG.DELETE", "", "{'seq':11,'no_erase':true}"), 0);
    assert_int_equal(count_entries(), entries);
    local_nodes_kill_node(&cluster, leader);
    send_pull("in", "1");
    assert_string_equal(nats_client_message(&puller), "a");
    assert_non_null(strstr(puller.reply, text(".1.%u.%u.", COUNT + 1, COUNT / STRIDE + 1)));
    restart_leader();
    assert_int_equal(call("INFO"), 0);
    assert_int_equal(number(NULL, "num_pending"), 0);
}

TEST(test_lost_position_leaves_a_gap_in_the_sequences)
{
    begin_reading(0);
    assert_string_equal(pull(2), "b:1.2.2.3 c:1.3.3.2");
    nats_client_close(&puller);
    connect_puller(leader + 1);
    local_nodes_kill_node(&cluster, leader);
    assert_string_equal(pull(1), "b:1.2.7.3");
    restart_leader();
}

TEST(test_planned_stop_keeps_the_position)
{
    begin_reading(0);
    assert_string_equal(pull(2), "b:1.2.2.3 c:1.3.3.2");
    nats_client_close(&puller);
    connect_puller(leader + 1);
    cluster.nodes[leader]->config.shutdown_timeout_ms = 0; /* It is gone before it has a successor. */
    local_nodes_stop_node(&cluster, leader, true);
    assert_string_equal(pull(1), "d:1.4.4.1");
    restart_leader();
}

TEST(test_idle_consumer_keeps_its_sequences_through_a_crash)
{
    begin_reading(0);
    nats_client_close(&puller);
    connect_puller(leader + 1);
    pass_seconds(5);
    local_nodes_kill_node(&cluster, leader);
    assert_string_equal(pull(1), "b:1.2.2.3");
    restart_leader();
}

int main(int argc, char **argv)
{
    local_nodes_open_simulated(&cluster, 1, NODES, nats_enable);
    int failed = test_main(argc, argv);
    json_decref(response);
    local_nodes_close(&cluster);
    return failed;
}
