/* The retries and the requests of an HTTP subscription ("Amazon SNS message delivery retries" in its
 * Developer Guide). All functions are pure. */
#ifndef SERVICE_QUEUES_DEFINITIONS_DELIVERY_POLICY_H
#define SERVICE_QUEUES_DEFINITIONS_DELIVERY_POLICY_H

#include "node/cluster/metadata/queues/subscription.h"
#include "proto/error.h"
#include <jansson.h>

struct delivery_policy {
    int min_delay_s, max_delay_s;
    int retries; /* Includes the next three. */
    int immediate_retries, min_delay_retries, max_delay_retries;
    enum { GROWTH_LINEAR, GROWTH_ARITHMETIC, GROWTH_GEOMETRIC, GROWTH_EXPONENTIAL } growth;
    int rate; /* The limit on requests per second, or 0. */
    char content_type[64];
};

/* These read the attribute DeliveryPolicy of a subscription and of a topic. NULL is SNS's default. They
 * return 0, or ERR_INVALID_ARGUMENT if the text is invalid or cannot be obeyed. */
int delivery_policy_parse(struct delivery_policy *p, const char *text, struct error *error);
int delivery_policy_parse_default(struct delivery_policy *p, const char *text, struct error *error);
/* Each part that the subscription has replaces that of the topic. `s` may be NULL. */
struct delivery_policy delivery_policy_in_effect(const struct exchange_meta *topic,
                                                 const struct subscription *s);
/* Returns a new string for the attribute EffectiveDeliveryPolicy. */
json_t *delivery_policy_describe(const struct delivery_policy *p, bool is_for_topic);

/* Returns the wait after the failure of this attempt, which counts from 1, or -1 if no retry follows. */
int64_t delivery_policy_delay_ms(const struct delivery_policy *p, uint32_t attempt);

#endif
