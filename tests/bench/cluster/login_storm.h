/* Many Kafka clients that connect to one node at the same moment, each with a full TLS handshake and a SCRAM
 * login.
 *
 * One thread drives all connections. Real clients have their own machines; here, a thread for each client
 * would take the CPU away from the nodes, and the benchmark would measure the scheduler. For the same reason,
 * the clients share one salted password and do not validate the node's certificate chain. */
#ifndef BENCH_CLUSTER_LOGIN_STORM_H
#define BENCH_CLUSTER_LOGIN_STORM_H

#include "client/cli/local/local.h"

struct login_storm_result {
    unsigned failed_attempts; /* After a failure, the client connects again at once. */
    unsigned missing;         /* Clients that had not logged in after a minute. */
    double seconds;           /* Time until the last client had logged in. */
};

/* Logs in `count` clients as the user of `profile`, and closes their connections once all have finished.
 * Returns false if the password cannot be read or this process may not open that many sockets. */
bool login_storm(const struct local_node *node, const struct client_profile *profile, unsigned count,
                 struct login_storm_result *result);

#endif
