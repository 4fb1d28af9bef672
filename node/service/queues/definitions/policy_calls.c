/* Sets, deletes and shows policies; see policies.h. */
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/service/queues/definitions/policies.h"
#include "node/session/creators.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* ---- rights ---- */

/* A policy can move, drop and redirect the messages of objects that do not exist yet, so its author must
 * already be able to do that to every name in the virtual host. */
static const enum acl_operation needed[] = {ACL_ALTER, ACL_READ, ACL_WRITE, ACL_DELETE};
enum { NEEDED = sizeof needed / sizeof needed[0] };

struct policy_author {
    const struct session *session;
    bool is_policymaker;
};

/* RabbitMQ's permissions lack the right to alter. Its tag policymaker replaces that, unless a rule denies it.
 */
static bool has_right(const struct policy_author *s, enum acl_operation operation, enum acl_resource resource,
                      const char *name)
{
    struct access_explanation explanation;
    const struct access_request request = {NULL, NULL, operation, resource, name, NULL};
    return authorize_permits(s->session, operation, resource, name) ||
           (operation == ACL_ALTER && s->is_policymaker &&
            authorize_explain(s->session, &request, &explanation) == 0 && !explanation.denied_by_rule);
}

static bool takes_needed_right(const void *data, const struct acl *rule)
{
    for (size_t i = 0; i < NEEDED; i++)
        if (!has_right(data, needed[i], rule->resource, rule->name))
            return true;
    return false;
}

static bool administers_vhost(const struct definition_op *op)
{
    struct policy_author s = {op->session,
                              .is_policymaker = metadata_user_has_tag(cluster_metadata(op->service->cluster),
                                                                      op->session->user, "policymaker")};
    char all[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(op->vhost, ACL_WILDCARD, all);
    for (size_t i = 0; i < NEEDED; i++)
        if (!has_right(&s, needed[i], ACL_QUEUE, all) || !has_right(&s, needed[i], ACL_EXCHANGE, all))
            return false;
    return !op_has_deny_rule(op, takes_needed_right, &s);
}

static int require_change(struct definition_op *op)
{
    if (!op->policy->is_operator && administers_vhost(op))
        return 0;
    int rc = op_require(op, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (rc == 0 || op->policy->is_operator)
        return rc;
    return op_fail(
        op, rc,
        "user %s lacks the right to alter on the cluster, or to alter, read, write and delete all "
        "queues and exchanges in vhost '%s'%s",
        op->session->user, op->vhost,
        metadata_user_has_tag(cluster_metadata(op->service->cluster), op->session->user, "policymaker")
            ? "; the tag policymaker needs a permission with the pattern .* for all three rights, "
              "and no topic permission"
            : "");
}

/* The rights on all names, and alter on the cluster, do not reach the cluster's own queues. */
static int require_destination(struct definition_op *op)
{
    const char *queue = policy_value(op->policy, "dead-letter-queue");
    const char *exchange = policy_value(op->policy, "dead-letter-exchange");
    int rc = queue != NULL ? op_require_queue_target(op, queue) : 0;
    if (rc != 0 || exchange == NULL)
        return rc;
    return op_require_dead_letter_exchange(op, exchange, policy_value(op->policy, "dead-letter-routing-key"));
}

/* Without a subject, each queue has the one of its name. Only a rule for all names covers the name "*". */
static int require_schemas(struct definition_op *op)
{
    const char *level = policy_value(op->policy, "schema-validation");
    const char *subject = policy_value(op->policy, "schema-subject");
    if (subject == NULL && (level == NULL || strcmp(level, "none") == 0))
        return 0;
    return op_require(op, ACL_READ, ACL_SCHEMA, subject != NULL ? subject : ACL_WILDCARD);
}

bool view_shows_policies(const struct session *session, const char *vhost)
{
    return permits_in_vhost(session, ACL_DESCRIBE, ACL_QUEUE, vhost, ACL_WILDCARD) ||
           authorize_permits(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
}

/* ---- calls ---- */

static const struct policy *existing(const struct definition_op *op)
{
    return metadata_policy(op_metadata(op), op->vhost, op->name, op->policy->is_operator);
}

static int check_exists(struct definition_op *op)
{
    if (existing(op) != NULL)
        return 0;
    return op_confirm(op,
                      op_fail(op, ERR_NOT_FOUND, "no %s '%s' in vhost '%s'", op->kind, op->name, op->vhost));
}

static void describe(const struct policy *p, char detail[AUDITED_DETAIL_SIZE])
{
    char targets[POLICY_TARGETS_SIZE], settings[AUDITED_DETAIL_SIZE];
    op_describe_settings(p->settings, p->setting_count, settings);
    if (snprintf(detail, AUDITED_DETAIL_SIZE, "priority=%" PRId32 " apply-to=%s pattern=%.128s %s",
                 p->priority, policy_targets_text(p->targets, targets), p->pattern,
                 settings) >= AUDITED_DETAIL_SIZE)
        strcpy(detail + AUDITED_DETAIL_SIZE - sizeof "...", "...");
}

static bool leaves_reserve(const struct definition_op *op)
{
    return creators_requester(op->session) != NULL;
}

/* A virtual host that is above the limit can still simplify its policies. */
static bool makes_matching_too_long(const struct definition_op *op)
{
    const struct metadata *m = op_metadata(op);
    uint64_t all = metadata_matching_steps(m, op->vhost, op->policy);
    uint64_t streams = metadata_stream_steps(m, op->vhost, op->policy);
    return (all > policy_limit_for(VHOST_MATCHING_STEPS_MAX, leaves_reserve(op)) &&
            all > metadata_matching_steps(m, op->vhost, NULL)) ||
           (streams > policy_limit_for(VHOST_STREAM_STEPS_MAX, leaves_reserve(op)) &&
            streams > metadata_stream_steps(m, op->vhost, NULL));
}

int op_check_matching_time(struct definition_op *op, bool is_stream)
{
    const struct metadata *m = op_metadata(op);
    if (op->session->is_internal ||
        (metadata_matching_steps(m, op->vhost, NULL) <=
             policy_limit_for(VHOST_MATCHING_STEPS_MAX, leaves_reserve(op)) &&
         (!is_stream || metadata_stream_steps(m, op->vhost, NULL) <=
                            policy_limit_for(VHOST_STREAM_STEPS_MAX, leaves_reserve(op)))))
        return 0;
    return op_confirm(op, op_fail(op, ERR_TOO_LARGE,
                                  "the policies of vhost '%s' would take too long to match one more %s; "
                                  "delete or simplify some",
                                  op->vhost, is_stream ? "stream" : op->kind));
}

static int evaluate_put(struct definition_op *op)
{
    const struct policy *p = op->policy;
    struct error error;
    char detail[AUDITED_DETAIL_SIZE];
    int rc = require_change(op);
    if (rc != 0)
        return rc;
    if ((rc = policy_check(p, NULL, &error)) != 0)
        return op_fail(op, rc, "%s '%s': %s", op->kind, op->name, error_describe(&error));
    if ((rc = require_destination(op)) != 0 || (rc = require_schemas(op)) != 0)
        return rc;
    if (!metadata_has_vhost(op_metadata(op), op->vhost))
        return op_missing(op, ERR_UNKNOWN_VHOST, op->vhost);
    const struct policy *former = existing(op);
    if (former != NULL && policies_are_equal(former, p))
        return op_unchanged(op);
    if (!metadata_policy_fits(op_metadata(op), p, leaves_reserve(op)) || makes_matching_too_long(op))
        return op_confirm(op,
                          op_fail(op, ERR_TOO_LARGE,
                                  "vhost '%s' would have more than %d policies (the limit vhost_policies), "
                                  "or patterns that take too "
                                  "long to match its queues, streams and exchanges; delete or simplify some",
                                  op->vhost,
                                  (int)policy_limit_for(metadata_limit(op_metadata(op), LIMIT_VHOST_POLICIES),
                                                        leaves_reserve(op))));
    describe(p, detail);
    (former == NULL ? op_begin_creation : op_begin_change)(op, "set-policy", detail);
    cluster_put_policy(op->service->cluster, &op->change, p, false, op_on_changed);
    return OP_PENDING;
}

static int evaluate_delete(struct definition_op *op)
{
    int rc = require_change(op);
    if (rc != 0 || (rc = check_exists(op)) != 0)
        return rc;
    op_begin_change(op, "delete-policy", "");
    cluster_put_policy(op->service->cluster, &op->change, op->policy, true, op_on_changed);
    return OP_PENDING;
}

static int evaluate_find(struct definition_op *op)
{
    int rc = view_shows_policies(op->session, op->vhost)
                 ? 0
                 : op_require(op, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    return rc != 0 ? rc : check_exists(op);
}

static void start(const struct session *session, struct definition_req *req, const struct policy *p,
                  int (*evaluate)(struct definition_op *op), definition_cb cb)
{
    const struct definition_op call = {evaluate, p->is_operator ? "operator-policy" : "policy", p->vhost,
                                       p->name, .policy = p};
    definition_op_start(session, req, &call, cb);
}

void policy_put(const struct session *session, struct definition_req *req, const struct policy *p,
                definition_cb cb)
{
    start(session, req, p, evaluate_put, cb);
}

void policy_delete(const struct session *session, struct definition_req *req, const struct policy *p,
                   definition_cb cb)
{
    start(session, req, p, evaluate_delete, cb);
}

void policy_find(const struct session *session, struct definition_req *req, const struct policy *p,
                 definition_cb cb)
{
    start(session, req, p, evaluate_find, cb);
}

/* ---- the view ---- */

const struct policy *view_policy(const struct session *session, const char *vhost, const char *name,
                                 bool is_operator)
{
    return view_shows_policies(session, vhost)
               ? metadata_policy(view_metadata(session->service), vhost, name, is_operator)
               : NULL;
}

void view_each_policy(const struct session *session, const char *vhost,
                      void (*each)(void *data, const struct policy *p), void *data)
{
    if (view_shows_policies(session, vhost))
        metadata_each_policy(view_metadata(session->service), vhost, each, data);
}

struct policy_subject view_subject(const struct queue_meta *q)
{
    return queue_policy_subject(q);
}

struct policy_subject view_inheritance(const struct queue_meta *q, struct policy_outcome *outcome)
{
    const struct policy_subject subject = queue_policy_subject(q);
    policy_resolve(&subject, q->policy, q->operator_policy, outcome);
    return subject;
}

bool view_admits_patterns(uint64_t steps)
{
    return steps <= VHOST_PATTERNS_COST_MAX;
}

bool view_admits_policies(const struct queue_meta *q)
{
    return !queue_name_is_internal(q->name);
}
