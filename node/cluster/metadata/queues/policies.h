/* The policies in the cluster metadata (proto/queue/policy.h). Their values become part of
 * queue_meta.settings, so the rest of the node needs this header only to administer them.
 *
 * A change of a policy makes the queues and exchanges of its virtual host stale: each keeps its former
 * policies and settings until it is refreshed. Applying the command refreshes one slice, which is all of a
 * small virtual host, and the streams, because the settings of their topics are replicated state. The node
 * refreshes the rest between its other work (decision 38).
 *
 * A returned pointer is valid until the next apply, restore or refresh. */
#ifndef CLUSTER_METADATA_QUEUES_POLICIES_H
#define CLUSTER_METADATA_QUEUES_POLICIES_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "proto/queue/policy.h"

/* Limit for one virtual host on the sum of its policies' pattern_steps. Applying a command
 * checks it, so a different value changes the format. */
enum { VHOST_PATTERNS_COST_MAX = 8 * PATTERN_COST_MAX };

enum {
    POLICY_STEP_NS = 15, /* The approximate duration of a step, which is the unit of pattern_steps. */
    POLICY_SLICE_STEPS = 500 * 1000,
    /* Only the service checks these two limits. The first is on metadata_matching_steps, which restoring a
     * snapshot can take, and the second on metadata_stream_steps, which applying a command can take. */
    VHOST_MATCHING_STEPS_MAX = 128 * 1000 * 1000,
    VHOST_STREAM_STEPS_MAX = 3 * 1000 * 1000,
};

/* The last eighth of each limit on policies is reserved for administrators, so that the tenants of a virtual
 * host cannot keep an operator policy out of it. */
static inline uint64_t policy_limit_for(uint64_t limit, bool leaves_reserve)
{
    return limit - (leaves_reserve ? limit / 8 : 0);
}

/* Returns true for the names of the cluster's own queues. */
bool queue_name_is_internal(const char *name);

const struct policy *metadata_policy(const struct metadata *m, const char *vhost, const char *name,
                                     bool is_operator);
/* Calls `each` for the policies and then for the operator policies, in the order of their precedence. */
void metadata_each_policy(const struct metadata *m, const char *vhost,
                          void (*each)(void *data, const struct policy *p), void *data);
/* Returns true if a valid policy, which may replace another, stays within the limits above. */
bool metadata_policy_fits(const struct metadata *m, const struct policy *p, bool leaves_reserve);
/* Returns the most steps that it takes to test all queues and exchanges of a virtual host against all of its
 * patterns. `put` is NULL, or a valid policy that counts as added, or as replacing the one with its name. */
uint64_t metadata_matching_steps(const struct metadata *m, const char *vhost, const struct policy *put);
/* Does the same for the streams that own their topic, and includes the computation of their settings. */
uint64_t metadata_stream_steps(const struct metadata *m, const char *vhost, const struct policy *put);
/* Returns the most steps that it takes to match one name in any virtual host. */
uint64_t metadata_steps_per_name(const struct metadata *m);
size_t metadata_policy_count(const struct metadata *m);
/* Returns the number of queues that have a conflict with a policy. */
size_t metadata_policy_conflicts(const struct metadata *m);

/* Refreshes stale objects until it has taken POLICY_SLICE_STEPS, and advances metadata_queues_version if a
 * queue changes. The virtual hosts take turns. */
void metadata_refresh_policies(struct metadata *m);
/* Returns false if a refresh has nothing to do. It takes constant time. */
bool metadata_needs_refresh(const struct metadata *m);
bool metadata_vhost_is_stale(const struct metadata *m, const char *vhost);
bool metadata_queue_is_stale(const struct metadata *m, uint64_t queue_id);

struct policy_subject queue_policy_subject(const struct queue_meta *q);
/* Works like policy_resolve with the policies that such a queue would have. */
void metadata_resolve_policies(const struct metadata *m, const char *vhost, const struct policy_subject *q,
                               struct policy_outcome *outcome);

#endif
