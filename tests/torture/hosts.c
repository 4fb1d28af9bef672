/* Builds the virtual network and injects link faults with ip(8) and tc(8). */
#include "tests/torture/hosts.h"

#include "tests/torture/torture.h"
#include <sched.h>
#include <stdlib.h>
#include <sys/mount.h>

#define ADDRESS "10.77.0.%u"

__attribute__((format(printf, 1, 2))) static bool run(const char *format, ...)
{
    char words[240], command[256];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(words, sizeof(words), format, arguments);
    va_end(arguments);
    snprintf(command, sizeof(command), "%s 2>/dev/null", words);
    return system(command) == 0;
}

/* ---- the network ---- */

/* Creates the bridge, which also serves as eth0 of the clients' host. */
static bool make_bridge(void)
{
    return run("ip netns attach host-%u $$", CLIENTS_HOST) && run("ip link add eth0 up type bridge") &&
           run("ip address add " ADDRESS "/24 dev eth0", CLIENTS_HOST);
}

static bool plug_in(unsigned node)
{
    return run("ip netns add host-%u", node) &&
           run("ip link add to-%u up master eth0 type veth peer name eth0 netns host-%u", node, node) &&
           run("ip -n host-%u address add " ADDRESS "/24 dev eth0", node, node) &&
           run("ip -n host-%u link set eth0 up", node) &&
           run("ip -n host-%u link set lo up", node); /* It carries the traffic between the host's cores. */
}

bool hosts_create(void)
{
    if (unshare(CLONE_NEWNET) != 0) {
        return false;
    }
    assert_true(run("ip link set lo up"));
    /* ip(8) keeps the names of namespaces in /run. */
    bool ok = mount("none", "/run", "tmpfs", 0, NULL) == 0 && make_bridge();
    for (unsigned node = 1; node <= NODES; node++) {
        ok = ok && plug_in(node);
    }
    return ok;
}

void hosts_place_nodes(struct scenario *s)
{
    static const char *const networks[NODES] = {"/run/netns/host-1", "/run/netns/host-2",
                                                "/run/netns/host-3"};
    for (unsigned i = 0; i < NODES; i++) {
        snprintf(s->cluster.nodes[i].host, sizeof(s->cluster.nodes[i].host), ADDRESS, i + 1);
        s->networks[i] = networks[i];
    }
}

/* ---- link faults ---- */

/* Gives the sender a nonexistent MAC address for the receiver. A route or a filter would report the loss to
 * the sender. */
void hosts_lose(unsigned from, unsigned to)
{
    assert_true(
        run("ip -n host-%u neighbour replace " ADDRESS " lladdr 02:00:00:00:00:99 dev eth0", from, to));
}

void hosts_deliver(unsigned from, unsigned to)
{
    assert_true(run("ip -n host-%u neighbour delete " ADDRESS " dev eth0", from, to));
}

bool hosts_shape(unsigned node, const char *discipline)
{
    return run("tc qdisc add dev to-%u root %s", node, discipline) &&
           run("tc -n host-%u qdisc add dev eth0 root %s", node, discipline);
}

void hosts_unshape(unsigned node)
{
    assert_true(run("tc qdisc delete dev to-%u root", node));
    assert_true(run("tc -n host-%u qdisc delete dev eth0 root", node));
}
