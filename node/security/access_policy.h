/* The resource policies of AWS ("IAM JSON policy reference") on a queue or an SNS topic. A policy never
 * grants a right, because only ACLs do. It can take rights away, and access_policy_check rejects a policy
 * with a restriction that its compiled rules would not apply. If a policy could grant rights, a user who may
 * alter one queue could give them out, and the ACLs would not show who has access.
 *
 * A cluster is one account in no region, so only the service and the name within an ARN count. All functions
 * are pure. */
#ifndef SECURITY_ACCESS_POLICY_H
#define SECURITY_ACCESS_POLICY_H

#include "proto/error.h"
#include "proto/security/acl.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { ACCESS_POLICY_BYTES_MAX = 20 * 1024 };

/* A bit of policy_rules_denied for the action sns:Receive. A denial of sns:Subscribe alone leaves the
 * existing subscriptions as they are. */
#define ACCESS_POLICY_RECEIVE (UINT32_C(1) << 31)

enum access_policy_kind { ACCESS_POLICY_QUEUE, ACCESS_POLICY_TOPIC };

struct access_policy {
    enum access_policy_kind kind;
    const char *name; /* That of the queue or the topic. */
    const char *text; /* NULL if it has no policy. */
};

/* Returns false, with the reason, if the policy is malformed or cannot be enforced. */
bool access_policy_check(const struct access_policy *policy, struct error *error);
/* Does the same for a queue's RedriveAllowPolicy. */
bool redrive_policy_check(const char *text, struct error *error);

/* The compiled form of a policy. The metadata keeps one for each stored policy, so that no message causes a
 * parse. The functions below accept NULL, which restricts nothing. */
struct policy_rules;

/* These return NULL for a NULL text. A text that is not a policy denies nothing. They take time in proportion
 * to the text. */
struct policy_rules *access_policy_compile(const struct access_policy *policy);
struct policy_rules *redrive_policy_compile(const char *text);
void policy_rules_destroy(struct policy_rules *rules);

/* Returns the rights that the policy takes from a client, as the bits `1 << operation`. `is_encrypted` is
 * aws:SecureTransport. On a topic, Publish is ACL_WRITE and Subscribe is ACL_READ. */
uint32_t policy_rules_denied(const struct policy_rules *rules, bool is_encrypted);
/* Returns true if `source` may send to the queue. That is an SNS topic for a Policy, and a queue with dead
 * letters for a RedriveAllowPolicy. */
bool policy_rules_admit(const struct policy_rules *rules, const char *source);
/* Returns the estimated nanoseconds of that call, which its caller must charge (env/pace.h). */
uint64_t policy_rules_cost(const struct policy_rules *rules);

#endif
