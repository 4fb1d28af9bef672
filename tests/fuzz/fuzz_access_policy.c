/* Fuzzes the policies of queues and topics. Adding a permission must not change the rights of a client. */
#include "node/base/assert.h"
#include "node/frontend/sqs/call/permissions.h"
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Destroys the rules, and returns the rights that they deny. */
static uint32_t use_rules(struct policy_rules *rules, bool is_encrypted)
{
    uint32_t denied = policy_rules_denied(rules, is_encrypted);
    (void)policy_rules_admit(rules, "t");
    policy_rules_destroy(rules);
    return denied;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const any[] = {"*", NULL};
    struct error error;
    char *text = strndup(size > 0 ? (const char *)data : "", size);
    struct access_policy policy = {size % 4 == 0 ? ACCESS_POLICY_TOPIC : ACCESS_POLICY_QUEUE, "q", text};
    uint32_t denied = use_rules(access_policy_compile(&policy), size % 3 == 0);
    (void)redrive_policy_check(text, &error);
    (void)use_rules(redrive_policy_compile(text), true);
    free(access_policy_remove_permission(&policy, "a", &error));
    bool is_valid = access_policy_check(&policy, &error);
    char *extended = access_policy_add_permission(&policy, "*", "b", any, any, &error);
    policy.text = extended;
    ASSERT(!is_valid || extended == NULL ||
           use_rules(access_policy_compile(&policy), size % 3 == 0) == denied);
    free(extended);
    free(text);
    return 0;
}
