/* The tool checks definitions with this function. In topics.c, it would link the whole node into the tool. */
#include "node/service/queues/definitions/delivery_policy.h"
#include "node/service/queues/definitions/notifications.h"

struct subscription *subscription_check(const char *vhost, const struct binding_meta *binding,
                                        struct error *error)
{
    struct subscription *s = subscription_compile(vhost, binding, error);
    if (s == NULL)
        return NULL;

    struct delivery_policy policy;
    const char *text = s->arguments[SUBSCRIPTION_DELIVERY];
    int rc;
    if (text != NULL && !s->is_http)
        rc = error_set(error, ERR_INVALID_ARGUMENT, "DeliveryPolicy: it applies only to HTTP subscriptions.");
    else
        rc = delivery_policy_parse(&policy, text, error);

    if (rc != 0) {
        subscription_destroy(s);
        return NULL;
    }
    return s;
}
