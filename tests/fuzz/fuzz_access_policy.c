/* Fuzzes the policies of queues and topics. Adding a permission must not change the rights of a client. */
#include "node/base/assert.h"
#include "node/frontend/sqs/call/permissions.h"
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const any[] = {"*", NULL};
    struct error error;
    char *text = strndup(size > 0 ? (const char *)data : "", size);
    struct access_policy policy = {size % 4 == 0 ? ACCESS_POLICY_TOPIC : ACCESS_POLICY_QUEUE, "q", text};
    const struct access_policy_caller client = {.is_encrypted = size % 3 == 0};
    uint32_t denied = access_policy_denied(&policy, &client);
    (void)access_policy_denied(&policy, &(struct access_policy_caller){true, "t"});
    (void)redrive_policy_check(text, &error);
    (void)redrive_policy_allows(text, "q");
    free(access_policy_remove_permission(&policy, "a", &error));
    bool is_valid = access_policy_check(&policy, &error);
    char *extended = access_policy_add_permission(&policy, "*", "b", any, any, &error);
    policy.text = extended;
    ASSERT(!is_valid || extended == NULL || access_policy_denied(&policy, &client) == denied);
    free(extended);
    free(text);
    return 0;
}
