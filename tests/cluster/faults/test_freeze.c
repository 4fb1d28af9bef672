/* Tests frozen nodes, network partitions and graceful restarts. */
#include "client/cli/cluster/node_control.h"
#include "tests/cluster/support/harness.h"
#include "tests/cluster/support/raw.h"
#include "tests/cluster/support/scrape.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

struct leader_elsewhere {
    struct scenario *scenario;
    unsigned old;
};

static bool led_by_another(void *data)
{
    struct leader_elsewhere *e = data;
    unsigned leader = scenario_leader(e->scenario, 0);
    return leader != e->old;
}

/* A leader that resumes after SIGSTOP must not acknowledge writes or serve stale data. */
TEST(test_no_record_is_lost_when_frozen_leader_resumes)
{
    struct scenario *s = scenario_start("frozen", 1, SCENARIO_ENDLESS, 5000);
    scenario_wait_acknowledged(s, 5000);
    unsigned old = scenario_leader(s, 0);
    assert_true(local_signal(&s->cluster, old, SIGSTOP));
    uint64_t before = s->workload.verifier.acknowledged;
    scenario_wait_acknowledged(s, before + 3000);
    assert_true(local_signal(&s->cluster, old, SIGCONT));
    scenario_wait_settled(s);
    scenario_end_load(s);
    scenario_end(s);
}

struct awaited_metric {
    struct scenario *scenario;
    unsigned skipped_node; /* Id of a node that is not asked, or 0. */
    const char *series;
    double sum;
};

static double sum_of_nodes(const struct awaited_metric *m)
{
    double sum = 0;
    for (unsigned node = 1; node <= 3; node++) {
        sum += node != m->skipped_node ? scenario_metric(m->scenario, node, m->series) : 0;
    }
    return sum;
}

static bool sum_is_reached(void *data)
{
    const struct awaited_metric *m = data;
    return sum_of_nodes(m) >= m->sum;
}

static bool all_partitions_are_quiescent(void *data)
{
    struct scenario *s = data;
    return scenario_metric(s, 0, "flotilla_raft_quiescent_groups") ==
           scenario_metric(s, 0, "flotilla_replicas_running");
}

/* Prints the failover time. unit/consensus/quiescence asserts its limit, on a simulated clock. */
TEST(test_frozen_leader_of_quiescent_partitions_is_replaced)
{
    struct scenario *s = scenario_start("quiescent", 12, 1000, 5000);
    scenario_verify(s);
    scenario_wait_settled(s);
    wait_until(all_partitions_are_quiescent, s, 30000, "all partitions are quiescent");
    unsigned old = scenario_leader(s, 0);
    struct awaited_metric led = {s, old, "flotilla_partition_leader",
                                 scenario_metric(s, 0, "flotilla_partition_leader")};
    uint64_t frozen_ns = cli_now_ns();
    assert_true(local_signal(&s->cluster, old, SIGSTOP));
    wait_until(sum_is_reached, &led, 20000, "the other nodes lead all partitions");
    print_message("all leaders were replaced after %.0f ms\n", (double)(cli_now_ns() - frozen_ns) / 1e6);
    assert_true(local_signal(&s->cluster, old, SIGCONT));
    scenario_wait_settled(s);
    wait_until(all_partitions_are_quiescent, s, 30000, "all partitions are quiescent again");
    scenario_audit(s);
    scenario_end(s);
}

static int node_bootstrap(struct scenario *s, unsigned node, char *out, size_t size)
{
    return snprintf(out, size, "127.0.0.1:%u", s->cluster.nodes[node - 1].client_port);
}

/* Connects directly to the isolated node and checks that it neither acknowledges a record nor returns the log
 * end offset. */
static void assert_serves_nothing(struct scenario *s, unsigned node)
{
    const struct flotilla_topic_info *info = NULL;
    int64_t end = -1;
    assert_int_equal(flotilla_topic_describe(s->client, s->topic, 10000, &info, NULL, 0), 0);
    int fd = raw_connect(s->cluster.nodes[node - 1].client_port);
    assert_true(fd >= 0);
    assert_true(raw_hello(fd));
    assert_int_not_equal(raw_produce(fd, info->id, 0, "written on an island", 3000), 0);
    close(fd);
    fd = raw_connect(s->cluster.nodes[node - 1].client_port);
    assert_true(raw_hello(fd));
    assert_int_not_equal(raw_list_end(fd, info->id, 0, &end, 3000), 0);
    close(fd);
    flotilla_result_free(info);
}

static void block(struct scenario *s, unsigned node, const uint32_t *peers, size_t count)
{
    char bootstrap[64];
    struct error error = {0};
    struct flotilla_client *client = NULL;
    node_bootstrap(s, node, bootstrap, sizeof(bootstrap));
    assert_int_equal(flotilla_client_create(&client, bootstrap, NULL, NULL, 0), 0);
    if (cli_node_control(client, node, NULL, peers, count, 5000, &error) != 0) {
        fail_msg("node control: %s", error.message);
    }
    flotilla_client_destroy(client);
}

/* Isolates the leader from both followers. It must stop serving immediately, the followers must elect a new
 * leader, and the cluster must recover when the links return. */
TEST(test_isolated_leader_serves_nothing)
{
    static const char *const node_options[] = {"--allow-fault-injection=true"};
    struct scenario_options options = {.topic = "mainland",
                                       .partitions = 1,
                                       .count = SCENARIO_ENDLESS,
                                       .rate = 5000,
                                       .node_options = node_options,
                                       .node_option_count = 1};
    struct scenario *s = scenario_start_with(&options);
    scenario_wait_acknowledged(s, 3000);
    unsigned cut = scenario_leader(s, 0);
    uint32_t others[2] = {cut % 3 + 1, (cut + 1) % 3 + 1};
    block(s, cut, others, 2);
    assert_serves_nothing(s, cut);
    struct leader_elsewhere elsewhere = {s, cut};
    wait_until(led_by_another, &elsewhere, 20000, "the majority elects another leader");
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 3000);
    assert_serves_nothing(s, cut);
    block(s, cut, others, 0);
    scenario_wait_settled(s);
    scenario_end_load(s);
    scenario_end(s);
}

/* A thread that polls /readyz on all nodes. A ready node must stay ready until that node is restarted. */
struct probe {
    struct scenario *scenario;
    pthread_t thread;
    _Atomic unsigned restarting; /* ID of the node that is being restarted, or 0. */
    _Atomic bool stop;
    bool ready[3];
    unsigned polls, flips;
    char response[256]; /* The first response in which a ready node became unready. */
};

static void probe_node(struct probe *p, unsigned node)
{
    int status = 0;
    char *body = scrape(&p->scenario->cluster.nodes[node - 1], NULL, "/readyz", &status);
    if (p->restarting == node || (status != 200 && !p->ready[node - 1])) {
        p->ready[node - 1] = false;
    } else {
        p->polls++;
        p->ready[node - 1] = status == 200;
        if (status != 200 && p->flips++ == 0) {
            snprintf(p->response, sizeof(p->response), "node %u: %d %.200s", node, status,
                     body != NULL ? body : "no response");
        }
    }
    free(body);
}

static void *probe_run(void *data)
{
    struct probe *p = data;
    for (unsigned node = 1; !p->stop; node = node % 3 + 1) {
        probe_node(p, node);
        cli_sleep_ms(2);
    }
    return NULL;
}

/* Restarts each node gracefully. No record may fail, and the other nodes must stay ready while leadership
 * moves away and back. */
TEST(test_rolling_restart_keeps_other_nodes_ready)
{
    struct scenario *s = scenario_start("rolling", 6, SCENARIO_ENDLESS, 5000);
    struct probe probe = {.scenario = s};
    assert_int_equal(pthread_create(&probe.thread, NULL, probe_run, &probe), 0);
    for (unsigned node = 1; node <= 3; node++) {
        scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 2000);
        probe.restarting = node;
        assert_true(local_signal(&s->cluster, node, SIGTERM));
        if (!local_wait_down(&s->cluster, node, 30000)) {
            fail_msg("%s", s->cluster.error);
        }
        scenario_restart_node(s, node);
        probe.restarting = 0;
    }
    scenario_wait_settled(s);
    probe.stop = true;
    pthread_join(probe.thread, NULL);
    print_message("%u readiness polls of ready nodes, %u failed %s\n", probe.polls, probe.flips,
                  probe.response);
    assert_int_equal(s->workload.verifier.failed, 0);
    assert_int_equal(probe.flips, 0);
    scenario_end_load(s);
    scenario_end(s);
}
