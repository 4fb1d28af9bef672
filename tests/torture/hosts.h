/* A network of four hosts on one bridge: each node has a network namespace, and the clients have this
 * process's. All of it goes with the process. What is done to its links is done by the kernel, and no node
 * knows of it. */
#ifndef TESTS_TORTURE_HOSTS_H
#define TESTS_TORTURE_HOSTS_H

#include "tests/cluster/support/harness.h"

/* Hosts 1 to 3 are the nodes'. */
enum { CLIENTS_HOST = 4, HOSTS = 4 };

/* Needs a mount namespace of the process's own, and that no thread has started. False: not permitted here,
 * and loopback works as before. */
bool hosts_create(void);
/* Before any node starts. */
void hosts_place_nodes(struct scene *s);

/* All that one host sends to the other is lost without a word; or arrives again. */
void hosts_lose(unsigned from, unsigned to);
void hosts_deliver(unsigned from, unsigned to);

/* A queueing discipline in the words of tc(8), for both directions of a node's link. False: the kernel has no
 * such one. */
bool hosts_shape(unsigned node, const char *discipline);
void hosts_unshape(unsigned node);

#endif
