/* A virtual network of four hosts on one bridge. Each node has a network namespace, and the clients use the
 * namespace of this process. The network disappears when the process exits. The kernel applies the link
 * faults, so the nodes are unaware of them. */
#ifndef TESTS_TORTURE_HOSTS_H
#define TESTS_TORTURE_HOSTS_H

#include "tests/cluster/support/harness.h"

/* Hosts 1 to 3 run the nodes. */
enum { CLIENTS_HOST = 4, HOSTS = 4 };
#define CLIENTS_ADDRESS "10.77.0.4"

/* Creates the network. The process must have a private mount namespace and no other threads. Returns false if
 * this is not permitted; loopback then remains usable. */
bool hosts_create(void);
/* Assigns each node its address and namespace. Call it before any node starts. */
void hosts_place_nodes(struct scenario *s);

/* hosts_lose silently drops all packets from one host to another; hosts_deliver restores the link. */
void hosts_lose(unsigned from, unsigned to);
void hosts_deliver(unsigned from, unsigned to);

/* Applies a tc(8) queueing discipline to both directions of a node's link. Returns false if the kernel does
 * not support it. */
bool hosts_shape(unsigned node, const char *discipline);
void hosts_unshape(unsigned node);

#endif
