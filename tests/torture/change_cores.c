/* Raises and lowers the cores of three nodes, and then drains, decommissions and replaces nodes with several
 * cores, under the torture test's load from libflotilla, librdkafka and rabbitmq-c. No record or message may
 * be lost, and no Kafka or native client may see an error. After each step, every protocol must be served by
 * every core.
 *
 *     change_cores [--slow]
 *
 * --slow is for nodes under a sanitizer. It lowers the load, and does not limit the clients' pauses. */
#include "client/cli/util/operation.h"
#include "tests/cluster/support/membership.h"
#include "tests/cluster/support/raw.h"
#include "tests/cluster/support/scrape.h"
#include "tests/torture/queues/queues.h"
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    RATE = 1000,
    SLOW_RATE = 100,
    MINUTES = 20,
    CORES_MAX = 3,
    CONNECTIONS = 4 * CORES_MAX,
    TIMEOUT_MS = 120000
};

static bool is_slow;

struct checked_node {
    struct scenario *scenario;
    const struct local_node *node;
};

/* ---- cores ---- */

/* A core listens until it has left the cluster. */
static bool has_wanted_cores(void *data)
{
    const struct checked_node *c = data;
    bool has_them = true;
    for (unsigned core = 0; core < CORES_MAX; core++) {
        int fd = raw_connect((uint16_t)(c->node->client_port + core));
        has_them &= (fd >= 0) == (core < c->scenario->cluster.cores);
        if (fd >= 0)
            close(fd);
    }
    return has_them;
}

/* ---- protocols with one port ---- */

/* Returns a connection on which the response to `request` has contained `expected`. */
static int converse(uint16_t port, const char *request, size_t size, const char *expected)
{
    char response[8192];
    size_t used = 0;
    int fd = raw_connect(port);
    assert_true(fd >= 0 && raw_send(fd, request, size));
    while (memmem(response, used, expected, strlen(expected)) == NULL) {
        bool is_readable = poll(&(struct pollfd){fd, POLLIN, 0}, 1, TIMEOUT_MS) == 1;
        ssize_t n = is_readable ? read(fd, response + used, sizeof(response) - used) : 0;
        if (n <= 0)
            fail_msg("port %u has not sent \"%s\", but: %.*s", port, expected, (int)used, response);
        used += (size_t)n;
    }
    return fd;
}

/* The node passes new connections to its cores in turn, so several at a time reach all of them. */
static void check_port(uint16_t port, const char *request, size_t size, const char *expected)
{
    int connections[CONNECTIONS];
    for (unsigned i = 0; i < CONNECTIONS; i++)
        connections[i] = converse(port, request, size, expected);
    for (unsigned i = 0; i < CONNECTIONS; i++)
        close(connections[i]);
}

static void check_protocols(const struct local_node *node)
{
    static const char amqp[] = "AMQP\0\0\x09\x01", nats[] = "CONNECT {}\r\nPING\r\n",
                      http[] = "GET /v1/topics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n",
                      sqs[] = "POST / HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Amz-Target: AmazonSQS.ListQueues\r\n"
                              "Content-Type: application/x-amz-json-1.0\r\nContent-Length: 2\r\n\r\n{}";
    check_port(local_port(node, "amqp"), amqp, sizeof(amqp) - 1, "PLAIN");
    check_port(local_port(node, "nats"), nats, sizeof(nats) - 1, "PONG");
    check_port(local_port(node, "http"), http, sizeof(http) - 1, "orders");
    check_port(local_port(node, "sqs"), sqs, sizeof(sqs) - 1, "200 OK");
}

/* ---- steps ---- */

static void restart_with_cores(struct scenario *s, unsigned cores)
{
    assert_true(local_change_cores(&s->cluster, cores));
    for (unsigned node = 1; node <= NODES; node++) {
        scenario_stop_node(s, node);
        scenario_restart_node(s, node);
    }
}

static void add_cores(struct scenario *s)
{
    restart_with_cores(s, CORES_MAX);
}

static void remove_cores(struct scenario *s)
{
    restart_with_cores(s, 1);
}

static void reuse_core(struct scenario *s)
{
    restart_with_cores(s, 2);
}

static void drain(struct scenario *s)
{
    scenario_command(s, "cluster drain 1");
    for (uint32_t partition = 0; partition < PARTITIONS; partition++)
        assert_in_range(scenario_leader(s, partition), 2, NODES);
    scenario_command(s, "cluster drain 1 --undo");
}

static void decommission(struct scenario *s)
{
    scenario_add_node(s, NULL, 0);
    scenario_command(s, "cluster decommission 2");
    scenario_wait_retired(s, 2);
}

static void replace(struct scenario *s)
{
    scenario_lose_node(s, 3);
    scenario_add_node(s, NULL, 3);
}

static void check_nodes(struct scenario *s)
{
    for (const struct local_node *node = s->cluster.nodes; node < s->cluster.nodes + s->cluster.count;
         node++) {
        if (node->is_retired)
            continue;
        wait_until(has_wanted_cores, &(struct checked_node){s, node}, TIMEOUT_MS,
                   "a node runs its wanted cores");
        check_protocols(node);
    }
}

TEST(test_changing_cores_and_nodes_loses_nothing)
{
    static const struct {
        const char *name;
        void (*run)(struct scenario *s);
    } steps[] = {{"three cores", add_cores}, {"one core", remove_cores},     {"two cores", reuse_core},
                 {"drain", drain},           {"decommission", decommission}, {"replacement", replace}};
    /* Static, because threads still use them after a failed assertion. */
    static struct torture t;
    static struct queues queues;
    const char *const node_options[] = {"--memory-bytes=384MiB"};
    const struct scenario_options options = {.topic = "orders",
                                             .partitions = PARTITIONS,
                                             .count = MINUTES * 60 * RATE,
                                             .rate = is_slow ? SLOW_RATE : RATE,
                                             .cores = 1,
                                             .node_options = node_options,
                                             .node_option_count = COUNT_OF(node_options)};
    t.scenario = scenario_start_with(&options);
    t.began_ns = cli_now_ns();
    clients_choose_kafka(&t, NULL);
    clients_start(&t, &options);
    queues_start(&queues, t.scenario, MINUTES, NULL);
    if (is_slow)
        monitor_expect_outage(&t.monitor);
    for (size_t i = 0; i < COUNT_OF(steps); i++) {
        steps[i].run(t.scenario);
        scenario_wait_balanced(t.scenario);
        check_nodes(t.scenario);
        print_message("%s: done after %.1f s\n", steps[i].name, (double)(cli_now_ns() - t.began_ns) / 1e9);
        monitor_wait_progress(&t.monitor);
        queues_wait_progress(&queues);
    }
    queues_verify(&queues);
    clients_verify(&t);
    scenario_end(t.scenario);
}

int main(int argc, char **argv)
{
    is_slow = argc > 1 && strcmp(argv[1], "--slow") == 0;
    return test_main(1, argv);
}
