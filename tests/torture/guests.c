/* The torture test's changes of membership. A guest is a fourth node that joins, takes its share of the
 * replicas, and leaves again in one of three ways. The moves run while the round's other faults hit the three
 * permanent nodes. */
#include "tests/cluster/support/membership.h"
#include "tests/torture/torture.h"

enum departure { DECOMMISSIONED, REPLACED, REMOVED_DEAD, DEPARTURES };

static void add_guest(struct torture *t, unsigned replaces)
{
    t->guest = scenario_add_node(t->scenario, t->has_hosts ? CLIENTS_ADDRESS : NULL, replaces);
    log_event(t, "node %u has joined%s", t->guest, replaces != 0 ? " as a replacement" : "");
}

static void dismiss_guest(struct torture *t, enum departure departure)
{
    unsigned guest = t->guest;
    t->guest = 0;
    if (departure == DECOMMISSIONED) {
        scenario_command(t->scenario, "cluster decommission %u --no-wait", guest);
        log_event(t, "node %u is being decommissioned", guest);
        t->leaving_guest = guest;
        return;
    }
    scenario_lose_node(t->scenario, guest);
    log_event(t, "node %u is lost for good", guest);
    if (departure == REPLACED) {
        add_guest(t, guest);
    } else {
        scenario_command(t->scenario, "cluster remove %u --dead", guest);
    }
}

/* The cluster must be intact first, because a lost node and a corrupt one could be a majority. */
static bool change_guest(struct torture *t)
{
    if (t->guest == 0 && t->scenario->cluster.count >= LOCAL_NODES_MAX - DEPARTURES) {
        return false;
    }
    /* Only the node's readiness covers its replicas of all topics and queues. */
    scenario_wait_endpoint(t->scenario, t->corrupted_node, "/readyz");
    scenario_wait_settled(t->scenario);
    if (t->guest == 0) {
        add_guest(t, 0);
    } else {
        dismiss_guest(t, (enum departure)(t->departures++ % DEPARTURES));
    }
    return true;
}

static void finish_moves(struct torture *t)
{
    if (t->leaving_guest != 0) {
        scenario_wait_retired(t->scenario, t->leaving_guest);
        t->leaving_guest = 0;
    }
    scenario_wait_balanced(t->scenario);
    log_event(t, "all moves have ended");
}

const struct fault fault_membership = {"node added, decommissioned, removed or replaced", change_guest,
                                       finish_moves, SERVICE_CONTINUES};
