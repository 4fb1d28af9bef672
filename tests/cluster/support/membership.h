/* Adds and removes the nodes of a scenario, with the commands that an operator would use. All functions fail
 * the current cmocka test on an error. */
#ifndef CLUSTER_SUPPORT_MEMBERSHIP_H
#define CLUSTER_SUPPORT_MEMBERSHIP_H

#include "tests/cluster/support/harness.h"

/* Runs `flotilla ARGUMENTS` as the administrator. Its output is printed only if it fails. It may take three
 * minutes, or longer while the number of remaining moves falls. */
void scenario_command(struct scenario *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Runs a command in the same way. It must fail, and its output must contain `error`. */
void scenario_command_fails(struct scenario *s, const char *error, const char *arguments);
/* Starts a further node at `host`, waits until it is active, and returns its id. `replaces` may be 0. */
unsigned scenario_add_node(struct scenario *s, const char *host, unsigned replaces);
/* Waits until a node that is being decommissioned has exited. */
void scenario_wait_retired(struct scenario *s, unsigned node);
/* Kills the node, and waits until every other node has noticed that. It must never be started again. */
void scenario_lose_node(struct scenario *s, unsigned node);
/* Waits until no partition moves and the balancer has nothing left to do. */
void scenario_wait_balanced(struct scenario *s);

#endif
