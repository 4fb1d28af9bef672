/* The torture test's operator actions: stopping, freezing and killing nodes, renewing their certificates, and
 * creating and deleting topics. */
#include "tests/torture/torture.h"

#include <signal.h>
#include <stdlib.h>

enum { DOWN_WITHIN_MS = 60000, FLEETING_MAX = 8, TOPIC_TIMEOUT_MS = 2000 };

/* ---- processes ---- */

/* Signals the running nodes in the set and returns the set that received the signal. Only a node with a
 * failing disk may have exited unexpectedly. */
static unsigned signal_nodes(struct torture *t, unsigned nodes, int signal, const char *name)
{
    unsigned reached = 0;
    for (unsigned node = 1; node <= NODES; node++) {
        if ((nodes & ~(t->stopped | t->killed) & node_bit(node)) == 0) {
            continue;
        }
        if (local_signal(&t->scenario->cluster, node, signal)) {
            log_event(t, "%s to node %u", name, node);
            reached |= node_bit(node);
        } else if (node != t->failing_node) {
            fail_msg("%s", t->scenario->cluster.error);
        }
    }
    return reached;
}

static void start_nodes(struct torture *t, unsigned *nodes)
{
    for (unsigned node = 1; node <= NODES; node++) {
        if ((*nodes & node_bit(node)) != 0) {
            assert_true(local_wait_down(&t->scenario->cluster, node, DOWN_WITHIN_MS));
            log_event(t, "node %u starts", node);
            scenario_start_node(t->scenario, node);
        }
    }
    *nodes = 0;
}

static bool kill_some(struct torture *t)
{
    t->killed = signal_nodes(t, some_nodes(t), SIGKILL, "SIGKILL");
    return t->killed != 0;
}

static void start_killed(struct torture *t)
{
    start_nodes(t, &t->killed);
}

static bool kill_all(struct torture *t)
{
    t->killed_together = signal_nodes(t, ALL_NODES, SIGKILL, "SIGKILL");
    return t->killed_together != 0;
}

static void start_all(struct torture *t)
{
    start_nodes(t, &t->killed_together);
}

static bool stop_some(struct torture *t)
{
    t->stopped = signal_nodes(t, some_nodes(t), SIGTERM, "SIGTERM");
    return t->stopped != 0;
}

static void start_stopped(struct torture *t)
{
    start_nodes(t, &t->stopped);
}

static bool freeze_some(struct torture *t)
{
    t->frozen = signal_nodes(t, some_nodes(t), SIGSTOP, "SIGSTOP");
    return t->frozen != 0;
}

static void thaw(struct torture *t)
{
    signal_nodes(t, t->frozen, SIGCONT, "SIGCONT");
    t->frozen = 0;
}

static bool restart_each_node(struct torture *t)
{
    scenario_wait_settled(t->scenario);
    log_event(t, "rolling restart");
    for (unsigned node = 1; node <= NODES; node++) {
        scenario_stop_node(t->scenario, node);
        scenario_restart_node(t->scenario, node);
    }
    return true;
}

/* ---- certificates ---- */

static void renew_certificate(struct torture *t, unsigned node)
{
    struct scenario *s = t->scenario;
    char program[4200], security[4200], command[13000];
    long log_size = scenario_log_size(s, node);
    local_program("flotilla", program, sizeof(program));
    local_security_path(&s->cluster, "", security, sizeof(security));
    snprintf(command, sizeof(command), "'%s' cert renew --ca '%s/ca' '%s/node-%u/node.crt' >/dev/null",
             program, security, security, node);
    assert_int_equal(system(command), 0);
    assert_true(local_signal(&s->cluster, node, SIGHUP));
    scenario_wait_log(s, node, log_size, "reloaded the TLS files");
    log_event(t, "node %u has a new certificate", node);
}

/* The nodes then replace their peer connections, while the round's other faults begin. */
static bool renew_some(struct torture *t)
{
    if (!t->scenario->cluster.secure) {
        return false;
    }
    scenario_wait_settled(t->scenario);
    unsigned nodes = some_nodes(t);
    for (unsigned node = 1; node <= NODES; node++) {
        if ((nodes & node_bit(node)) != 0) {
            renew_certificate(t, node);
        }
    }
    return true;
}

/* ---- topics ---- */

/* Creates or deletes a temporary topic. The request may time out while too few nodes are up; the test only
 * requires that it breaks nothing. */
static bool make_or_delete_topic(struct torture *t)
{
    struct flotilla_client *client = t->scenario->client;
    unsigned existing = t->fleeting_next - t->fleeting_oldest;
    bool deletes = existing == FLEETING_MAX || (existing > 0 && random_below(t, 2) == 0);
    char name[32];
    snprintf(name, sizeof(name), "fleeting-%u", deletes ? t->fleeting_oldest++ : t->fleeting_next++);
    int status =
        deletes ? flotilla_topic_delete(client, name, TOPIC_TIMEOUT_MS, NULL, 0)
                : flotilla_topic_create(
                      client,
                      &FLOTILLA_TOPIC(.name = name, .partitions = 1 + random_below(t, 12), .replicas = NODES),
                      TOPIC_TIMEOUT_MS, NULL, 0);
    log_event(t, "topic %s is %s: status %d", name, deletes ? "deleted" : "created", status);
    return true;
}

const struct fault fault_kill = {"kill -9", kill_some, start_killed, OUTAGE};
const struct fault fault_kill_all = {"kill -9 of all nodes", kill_all, start_all, OUTAGE};
const struct fault fault_stop = {"planned stop", stop_some, start_stopped, OUTAGE};
const struct fault fault_freeze = {"freeze", freeze_some, thaw, OUTAGE};
const struct fault fault_rolling_restart = {"rolling restart", restart_each_node, NULL, SERVICE_CONTINUES};
const struct fault fault_renewal = {"certificate renewal", renew_some, NULL, SERVICE_CONTINUES};
const struct fault fault_topics = {"topic creation or deletion", make_or_delete_topic, NULL,
                                   SERVICE_CONTINUES};
