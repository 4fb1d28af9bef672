/* Sets, deletes and shows policies (proto/queue/policy.h). The calls follow the rules of definitions.h. */
#ifndef SERVICE_QUEUES_DEFINITIONS_POLICIES_H
#define SERVICE_QUEUES_DEFINITIONS_POLICIES_H

#include "node/service/queues/definitions/definitions.h"
#include "proto/queue/policy.h"

/* Creates or replaces a policy. Errors: ERR_INVALID_CONFIG, ERR_INVALID_PATTERN, ERR_UNKNOWN_VHOST,
 * ERR_TOO_LARGE at a limit, and denials. */
void policy_put(const struct session *session, struct definition_req *req, const struct policy *p,
                definition_cb cb);
/* These two use only the virtual host, the name and `is_operator`, and fail with ERR_NOT_FOUND. */
void policy_delete(const struct session *session, struct definition_req *req, const struct policy *p,
                   definition_cb cb);
void policy_find(const struct session *session, struct definition_req *req, const struct policy *p,
                 definition_cb cb);

/* ---- this node's view ---- */

/* Returns true if the session may monitor the cluster, or all queues of the virtual host. The next two
 * functions show nothing otherwise. */
bool view_shows_policies(const struct session *session, const char *vhost);
const struct policy *view_policy(const struct session *session, const char *vhost, const char *name,
                                 bool is_operator);
/* Calls `each` for the policies and then for the operator policies, in the order of their precedence. */
void view_each_policy(const struct session *session, const char *vhost,
                      void (*each)(void *data, const struct policy *p), void *data);

/* Determines which values of a queue come from its policies. Returns the queue as their subject. */
struct policy_subject view_inheritance(const struct queue_meta *q, struct policy_outcome *outcome);
struct policy_subject view_subject(const struct queue_meta *q);
/* Returns true if one virtual host may have policies whose pattern_steps add up to `steps`. */
bool view_admits_patterns(uint64_t steps);
/* Returns false for the cluster's own queues, which no policy selects. */
bool view_admits_policies(const struct queue_meta *q);
/* Returns the exchange's own alternate exchange, that of its policy, or NULL. */
static inline const char *view_alternate(const struct exchange_meta *e)
{
    return policy_alternate(e->policy, e->alternate, e->declaration.data, e->declaration.size);
}

#endif
