/* Clients that test the rights of the targets. Each probe repeatedly connects to one node, logs in as a
 * target, and then produces, fetches or holds a subscription. It compares every result with the states that
 * the node may believe (access_history.h), using the node's floor at the time of the request:
 *
 * - A login, a write or a read succeeds only if it may be valid, and is rejected only if it may be invalid.
 * - A record whose write was denied is never read.
 * - A node that has applied a revocation delivers no record that was produced later.
 * - The connections of a deleted user, the subscriptions of a revoked right and expired sessions end.
 * - The bytes that a connection has produced stay within the highest possible quota. */
#ifndef SIM_SECURITY_PROBES_H
#define SIM_SECURITY_PROBES_H

#include "tests/sim/security/administrator.h"

struct probes;

/* Creates the probes on the administrator's host. `topic_id` is the id of TARGET_TOPIC. */
struct probes *probes_create(struct administrator *administrator, const uint8_t topic_id[TOPIC_ID_SIZE]);
/* Starts the connections and requests that are due. Call it between events. */
void probes_step(struct probes *p);
/* Closes all connections. */
void probes_stop(struct probes *p);
/* Makes all new connections use ROLE_GRANTED, and forgets its earlier successes. */
void probes_expect_success(struct probes *p);
/* Returns true if the target of ROLE_GRANTED has logged in on every node, produced a record and received one.
 * Otherwise `why` describes what is missing. */
bool probes_have_succeeded(const struct probes *p, char *why, size_t why_size);

#endif
