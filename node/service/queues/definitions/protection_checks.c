/* Checks the settings of queue_protection.h when they are set. */
#include "node/service/queue_protection.h"
#include "node/service/queues/definitions/definition_op.h"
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
    return access_policy_denied(policy, &(struct access_policy_caller){.is_encrypted = true}) != 0 ||
           access_policy_denied(policy, &(struct access_policy_caller){.is_encrypted = false}) != 0;
}

static int check_policy(struct definition_op *op, const char *text, const struct queue_settings *settings)
{
    const struct access_policy policy = {ACCESS_POLICY_QUEUE, op->name, text};
    struct error error;
    if (!policy_check_change(op->session, &policy, &error))
        return op_fail(op, ERR_INVALID_CONFIG, "the Policy of queue '%s' is rejected: %s", op->name,
                       error_describe(&error));
    if ((settings->topic != NULL || settings->is_stream) && restricts_clients(&policy))
        return op_fail(op, ERR_INVALID_CONFIG,
                       "a Deny cannot protect queue '%s', whose messages are in a topic; use `flotilla acl`",
                       op->name);
    return 0;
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
    if (sources != NULL && !redrive_policy_check(sources, &error))
        return op_fail(op, ERR_INVALID_CONFIG, "the RedriveAllowPolicy of queue '%s' is invalid: %s",
                       op->name, error_describe(&error));
    if (target != NULL && !redrive_policy_allows(target->settings.redrive_allow_policy, op->name))
        return op_confirm(
            op, op_fail(op, ERR_INVALID_ARGUMENT,
                        "the RedriveAllowPolicy of queue '%s' does not allow queue '%s' as a source",
                        target_name, op->name));
    int rc = policy != NULL ? check_policy(op, policy, settings) : 0;
    return rc == 0 && encrypted != NULL && settings->requires_encryption ? check_encryption(op) : rc;
}
