/* Shows the policies of a queue in the results of other operations. */
#ifndef API_OPERATIONS_POLICIES_H
#define API_OPERATIONS_POLICIES_H

#include "node/api/operations/queues.h"
#include "node/service/queues/definitions/policies.h"

/* Returns a new item of listPolicies. */
json_t *api_summarize_policy(const struct policy *p);

#define QUEUE_POLICY_FIELDS                                                                                  \
    STRING("policy", OPTIONAL, "The policy that gives it settings."),                                        \
        STRING("operator_policy", OPTIONAL, "The operator policy that caps its limits."),                    \
        STRING("policy_conflict", OPTIONAL, "A value of these policies that is not in effect, and why.")
void api_set_queue_policies(json_t *item, const struct queue_meta *q);

#define SETTING_SOURCES_FIELD                                                                                \
    MAP("setting_sources", REQUIRED,                                                                         \
        "The origin of each value that is not a default: queue, policy, operator-policy, amqp-default or "   \
        "implied.")
/* Sets that field, and adds the values of the policies to the item's "effective_settings". */
void api_set_setting_sources(json_t *item, const struct queue_meta *q);

#endif
