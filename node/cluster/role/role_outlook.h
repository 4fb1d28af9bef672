/* Decides whether a client should wait for the cluster's role to change, or give up. */
#ifndef CLUSTER_ROLE_ROLE_OUTLOOK_H
#define CLUSTER_ROLE_ROLE_OUTLOOK_H

#include <stdbool.h>

struct cluster;

/* Returns true until a restore or a promotion has brought the topics, queues, users and ACLs. */
bool cluster_awaits_definitions(const struct cluster *c);

/* Returns the error for a consumer or a coordinator's client. That is `error`, except that ERR_NOT_PRIMARY
 * becomes ERR_CLUSTER_MISMATCH if the role will never end. Every protocol lets its clients retry the first,
 * and not the second. cluster_error_text explains both.
 *
 * Producers always get ERR_NOT_PRIMARY. Their own timeout ends the wait, and until then they can carry their
 * messages to the new primary. */
int cluster_consumer_error(const struct cluster *c, int error);

#endif
