/* Policies as definitions. Their properties are "pattern", "priority", "apply-to" and "rabbitmq", and the
 * settings. Those with their default value are left out, so that equal policies have equal properties. */
#ifndef API_DEFINITIONS_POLICIES_H
#define API_DEFINITIONS_POLICIES_H

#include "node/api/definitions/plan.h"
#include "proto/queue/policy.h"
#include <jansson.h>

/* Adds a policy of the cluster to the set. */
void policy_definition_add(struct definitions *set, const struct policy *p);
/* Reports the mistakes in a policy of a file, and gives its properties the form described above. */
void policy_definition_check(struct mistakes *m, struct definitions *set, struct definition *d);
/* Returns new arguments for deletePolicy, or with `has_body` for putPolicy and rabbitmq_policy_export. */
json_t *policy_definition_arguments(const struct definition *d, bool has_body);
/* Makes a plan set the policies of higher priority first, and delete them last. A broad policy then does not
 * reach, in between, the queues that another one exempts from it. */
void policy_steps_order(struct apply_plan *plan);

#endif
