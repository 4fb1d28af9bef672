/* The resource policies of AWS ("IAM JSON policy reference") on a queue or an SNS topic. A policy never
 * grants a right, because only ACLs do. It can take rights away, and access_policy_check rejects a policy
 * with a restriction that access_policy_denied would not apply.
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

/* A bit of access_policy_denied for the action sns:Receive. A denial of sns:Subscribe alone leaves the
 * existing subscriptions as they are. */
#define ACCESS_POLICY_RECEIVE (UINT32_C(1) << 31)

enum access_policy_kind { ACCESS_POLICY_QUEUE, ACCESS_POLICY_TOPIC };

struct access_policy {
    enum access_policy_kind kind;
    const char *name; /* That of the queue or the topic. */
    const char *text; /* NULL if it has no policy. */
};

struct access_policy_caller {
    bool is_encrypted;        /* aws:SecureTransport. */
    const char *source_topic; /* The SNS topic that delivers to the queue, or NULL for a client. */
};

/* Returns false, with the reason, if the policy is malformed or cannot be enforced. */
bool access_policy_check(const struct access_policy *policy, struct error *error);
/* Returns the rights that the policy takes from the caller, as the bits `1 << operation`. On a topic, Publish
 * is ACL_WRITE and Subscribe is ACL_READ. A topic also loses ACL_WRITE on a queue whose policy allows only
 * other sources to send. A text that is not a policy denies nothing. */
uint32_t access_policy_denied(const struct access_policy *policy, const struct access_policy_caller *caller);

/* A queue's RedriveAllowPolicy. The first returns false, with the reason, if it is malformed. The second
 * returns true if the queue `source` may send its dead letters there; `text` may be NULL. */
bool redrive_policy_check(const char *text, struct error *error);
bool redrive_policy_allows(const char *text, const char *source);

#endif
