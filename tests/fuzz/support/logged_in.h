/* Simulated nodes with access control, on which every client is logged in, as if by a
 * certificate. A password would take most of an input's time; fuzz_login.c covers the logins themselves. */
#ifndef FUZZ_SUPPORT_LOGGED_IN_H
#define FUZZ_SUPPORT_LOGGED_IN_H

#include "tests/unit/support/local_nodes.h"

/* Works like local_nodes_open_simulated. ACLs allow the user everything except the names that begin with "z".
 * It also makes the cmocka assertions of the test clients abort. */
void logged_in_nodes_open(struct local_nodes *cluster, unsigned count,
                          void (*adjust)(struct node_config *config));

#endif
