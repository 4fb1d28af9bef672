/* How the settings of a queue depend on each other (docs/reference/queue-settings.md#dependencies).
 *
 * A protocol gives its queues the defaults of the original broker, some of which leave other settings without
 * effect. A setting is *chosen* if it came through Flotilla's own API, and it then *lifts* the defaults that
 * are in its way. The metadata keeps them, and policy_resolve leaves them out on every node. The result thus
 * depends on no order of changes, and a change to the rules for lifting changes the format.
 *
 * A set of settings is a mask of queue_setting_bit. All functions are pure and may be called on any thread.
 */
#ifndef PROTO_QUEUE_DEPENDENCIES_H
#define PROTO_QUEUE_DEPENDENCIES_H

#include "proto/queue/policy.h"

/* Returns 0 for a label or an unknown name. */
uint64_t queue_setting_bit(const char *name);
/* Returns the settings whose defaults this value can lift. `value` may be NULL. */
uint64_t queue_setting_lifts(const char *name, const char *value);
/* Returns the queue's own settings that are lifted. Each policy may be NULL. */
uint64_t queue_settings_lifted(const struct policy_subject *q, const struct policy *policy,
                               const struct policy *operator_policy);
/* Returns the settings that a copy of the queue must not take for chosen: the defaults that can still be
 * lifted, and the arguments of its protocol that would lift them. */
uint64_t queue_settings_of_protocol(const struct policy_subject *q);
/* Returns true unless the limit on attempts comes from a protocol or from one of RabbitMQ's policies. Only
 * those may drop a message for want of a route. Each policy may be NULL. */
bool queue_limit_is_native(const struct policy_subject *q, const struct policy *policy,
                           const struct policy *operator_policy);
/* Returns true if the policy has a setting whose meaning depends on `implies`. */
bool policy_can_imply(const struct policy *p);

struct merged_settings {
    struct queue_setting changes[QUEUE_SETTINGS_MAX + 2]; /* They point to the given texts, or into this. */
    size_t count;
    uint64_t chosen; /* The changes that count as chosen. */
    char attempts[24];
};
/* Turns at most QUEUE_SETTINGS_MAX settings from Flotilla's own API into the changes to store. A reset
 * restores the default of the queue's protocol, unless `is_literal`. */
void queue_settings_merge(struct merged_settings *result, const struct policy_subject *q,
                          const struct queue_setting *given, size_t count, bool is_literal);
/* Returns the settings of a new queue that count as chosen if they come through Flotilla's own API. */
uint64_t queue_settings_chosen_at_creation(const struct policy_subject *q);

/* Returns the reason why this value has no effect among the settings `s`, which include it, or NULL. The
 * reason continues a sentence that begins with the name. `value` may be NULL. */
const char *queue_setting_idle_reason(const struct queue_settings *s, const char *name, const char *value);

enum { FAILURE_SUMMARY_SIZE = 2 * QUEUE_NAME_MAX + 256 };
/* Writes what happens to a failing message under the settings in effect, such as "3 attempts, 1 s to 5 min
 * apart, then to orders.dead", and returns `out`. */
const char *queue_failure_summary(const char *queue, const struct queue_settings *s,
                                  char out[FAILURE_SUMMARY_SIZE]);

#endif
