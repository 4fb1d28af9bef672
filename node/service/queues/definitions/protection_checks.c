/* Checks the settings of queue_protection.h when they are set. */
#include "node/service/queue_protection.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/service/schemas/contract.h"
#include "node/session/policy_access.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static int check_encryption(struct definition_op *op)
{
    uint32_t node = find_unencrypted_node(op->service);
    if (node == 0)
        return 0;
    return op_confirm(op, op_fail(op, ERR_UNSUPPORTED,
                                  "encryption needs the setting disks-encrypted on every node, and node "
                                  "%" PRIu32 " lacks it; set it once the node's disks are encrypted",
                                  node));
}

static bool restricts_clients(const struct access_policy *policy)
{
    struct policy_rules *rules = access_policy_compile(policy);
    bool restricts = (policy_rules_denied(rules, true) | policy_rules_denied(rules, false)) != 0;
    policy_rules_destroy(rules);
    return restricts;
}

static int check_policy(struct definition_op *op, const char *text, const struct queue_settings *settings)
{
    const struct access_policy policy = {ACCESS_POLICY_QUEUE, op->name, text};
    struct error error;
    if (!policy_check_change(op->session, op->vhost, &policy, &error))
        return op_fail(op, ERR_INVALID_CONFIG, "the Policy of queue '%s' is rejected: %s", op->name,
                       error_describe(&error));
    if ((settings->topic != NULL || settings->is_stream) && restricts_clients(&policy))
        return op_fail(op, ERR_INVALID_CONFIG,
                       "a Deny cannot protect queue '%s', whose messages are in a topic; use `flotilla acl`",
                       op->name);
    return 0;
}

static struct contract_choice contract_choice_of(const struct queue_settings *s)
{
    return (struct contract_choice){s->schema_validation != CONTRACT_NONE, s->schema_subject};
}

/* Checks the rights on the objects that the settings name, except for sources and dead-letter targets. */
static int check_references(struct definition_op *op, const struct queue_settings *settings)
{
    const struct queue_meta *q = op_queue(op, op->name);
    struct queue_settings before = {0};
    struct error error;
    if (q != NULL)
        (void)queue_settings_parse(&before, q->set, q->set_count, NULL);
    if (contract_authorize(op->session, op->name, "value", contract_choice_of(&before),
                           contract_choice_of(settings), &error) != 0)
        return op_fail(op, error.code, "%s", error.message);
    return q == NULL && settings->subscription_of != NULL
               ? op_require(op, ACL_READ, ACL_EXCHANGE, settings->subscription_of)
               : 0;
}

int op_check_protection(struct definition_op *op, const struct queue_setting *changes, size_t count,
                        const struct queue_settings *settings)
{
    struct error error;
    const char *policy = queue_setting_value(changes, count, SETTING_ACCESS_POLICY);
    const char *sources = queue_setting_value(changes, count, SETTING_REDRIVE_ALLOW);
    const char *encrypted = queue_setting_value(changes, count, SETTING_ENCRYPTION);
    const char *target_name = queue_setting_value(changes, count, "dead-letter-queue");
    const struct queue_meta *target = target_name != NULL ? op_queue(op, target_name) : NULL;
    int rc = check_references(op, settings);
    if (rc != 0)
        return rc;
    if (sources != NULL && !redrive_policy_check(sources, &error))
        return op_fail(op, ERR_INVALID_CONFIG, "the RedriveAllowPolicy of queue '%s' is invalid: %s",
                       op->name, error_describe(&error));
    /* Without the right to write to the target, the result must not depend on it. */
    if (target != NULL && permits_in_vhost(op->session, ACL_WRITE, ACL_QUEUE, op->vhost, target_name) &&
        !policy_rules_admit(target->redrive_rules, op->name))
        return op_confirm(
            op, op_fail(op, ERR_INVALID_ARGUMENT,
                        "the RedriveAllowPolicy of queue '%s' does not allow queue '%s' as a source",
                        target_name, op->name));
    rc = policy != NULL ? check_policy(op, policy, settings) : 0;
    return rc == 0 && encrypted != NULL && settings->requires_encryption ? check_encryption(op) : rc;
}
