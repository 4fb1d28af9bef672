/* The tool checks definitions with this function. In topics.c, it would link the whole node into the tool. */
#include "node/service/queues/definitions/delivery_policy.h"
#include "node/service/queues/definitions/notifications.h"
#include <stdio.h>

struct subscription *subscription_check(const char *vhost, const struct binding_meta *binding, char *reason,
                                        size_t reason_size)
{
    struct delivery_policy policy;
    struct error error;
    struct subscription *s = subscription_compile(vhost, binding, &error);
    if (s == NULL)
        snprintf(reason, reason_size, "%s", error_describe(&error));
    const char *text = s != NULL ? s->arguments[SUBSCRIPTION_DELIVERY] : NULL;
    if (text == NULL)
        return s;
    snprintf(reason, reason_size, "DeliveryPolicy: it applies only to HTTP subscriptions.");
    if (s->is_http && delivery_policy_parse(&policy, text, reason, reason_size))
        return s;
    subscription_destroy(s);
    return NULL;
}
