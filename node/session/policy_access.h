/* Applies the policies of queues and SNS topics (security/access_policy.h), whatever access-control is. */
#ifndef SESSION_POLICY_ACCESS_H
#define SESSION_POLICY_ACCESS_H

#include "node/security/access_policy.h"
#include "node/session/session.h"

/* Recent results, so that a message does not cost a parse. */
struct policy_cache *policy_cache_create(void);
void policy_cache_destroy(struct policy_cache *cache);

/* In these three, `policy->text` must be NULL or point into the node's current metadata. The first returns
 * false if the policy denies the operation to the session. The second returns false if it keeps the topic
 * from sending to its queue. The third returns false if it keeps a queue's messages from its webhook, or a
 * topic's from a subscription. */
bool policy_permits(const struct session *session, const struct access_policy *policy,
                    enum acl_operation operation);
bool policy_admits_topic(const struct sessions *s, const struct access_policy *policy, const char *topic);
bool policy_admits_receiver(const struct sessions *s, const struct access_policy *policy, bool is_encrypted);

/* Works like access_policy_check, and also rejects a policy that would keep the session from changing it. */
bool policy_check_change(const struct session *session, const struct access_policy *policy,
                         struct error *error);

#endif
