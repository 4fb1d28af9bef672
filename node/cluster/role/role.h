/* What the cluster's role and the pause after a restore permit (docs/internals/archive.md).
 *
 * Invariant: once a node has applied a role other than ROLE_PRIMARY, its leaders reject every proposal with
 * ERR_NOT_PRIMARY, except those to the metadata log. A change of the role or the pause is reported through
 * cluster_options.queues_changed. */
#ifndef CLUSTER_ROLE_ROLE_H
#define CLUSTER_ROLE_ROLE_H

#include "node/cluster/metadata/archive/metadata_archive.h"

struct cluster;

/* What this process knows about a promotion that its metadata may lack (archive/backup/clearance.c). It
 * matters only while the metadata has ROLE_PRIMARY, and starts out zeroed. */
struct role_finding {
    enum cluster_role role;
    bool is_checking;
    int64_t expires_ms; /* The env_uptime_ms from which on the node counts as checking, or 0. */
};
void cluster_set_role_finding(struct cluster *c, struct role_finding finding);
/* Returns true while the role is ROLE_PRIMARY, but unconfirmed. The node then behaves as during an election,
 * which every protocol waits out: proposals fail with ERR_NOT_LEADER, and it takes no routing lease. */
bool cluster_is_checking_role(const struct cluster *c);

enum cluster_role cluster_role(const struct cluster *c);
/* Returns NULL on a primary, and otherwise the static message for ERR_NOT_PRIMARY. */
const char *cluster_write_rejection(const struct cluster *c);
/* Works like error_text, but explains ERR_NOT_PRIMARY with the role. */
const char *cluster_error_text(const struct cluster *c, int error);
/* Returns true on a primary that is not paused. Otherwise nothing may expire, be deleted automatically or
 * call a webhook. */
bool cluster_is_active(const struct cluster *c);
/* Returns the time of the restore point while the cluster is paused, and otherwise INT64_MAX. */
int64_t cluster_paused_ms(const struct cluster *c);
/* Returns metadata_restored_producer_id. Clients with a lower id may have seen more than was restored. */
int64_t cluster_restored_producer_id(const struct cluster *c);

#endif
