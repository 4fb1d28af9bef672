/* The actions that edit the policy of a queue or a topic. Both functions are pure. */
#ifndef FRONTEND_SQS_CALL_PERMISSIONS_H
#define FRONTEND_SQS_CALL_PERMISSIONS_H

#include "node/security/access_policy.h"

/* AddPermission and RemovePermission. They return the new text, which the caller frees and which is empty if
 * no statement remains, or NULL and ERR_INVALID_ARGUMENT. The arrays end with NULL. An action has no prefix
 * such as "sqs:". */
char *access_policy_add_permission(const struct access_policy *policy, const char *arn, const char *label,
                                   const char *const *accounts, const char *const *actions,
                                   struct error *error);
char *access_policy_remove_permission(const struct access_policy *policy, const char *label,
                                      struct error *error);

#endif
