/* Translates between RabbitMQ's policies and Flotilla's (proto/queue/policy.h), in their JSON forms.
 *
 * RabbitMQ's form is that of its management API and of definitions.json:
 *
 *     {"name": "ttl", "pattern": "^a", "priority": 1, "apply-to": "queues", "definition": {"expires": 5000}}
 *
 * Flotilla's form is that of these operations. Each takes "vhost", and all but the first take "policy", which
 * is the name, and the boolean "operator".
 *
 *     listPolicies  PAGE_PARAMETERS -> {"items": [ITEM], "total"}, with both kinds of policies
 *     getPolicy     -> ITEM with "queues", "exchanges" and "conflicts"; ERR_NOT_FOUND
 *     putPolicy     "pattern", "priority", "apply_to", "settings", "rabbitmq" -> ITEM with "created"
 *     deletePolicy  ERR_NOT_FOUND
 *
 * An ITEM has "name", "operator", the members that putPolicy takes, and counts. Queues and exchanges name
 * theirs in "policy" and "operator_policy". In a document of definitions, the sections "policies" and
 * "operator-policies" of a virtual host map names to entries.
 *
 * "rabbitmq" keeps the author's spelling if it does not follow from the rest, as with hints. It never has an
 * effect: an export uses only those of its keys that agree with the settings.
 * All functions return new objects, are pure, and may be called on any thread. */
#ifndef PROTO_AMQP_POLICY_H
#define PROTO_AMQP_POLICY_H

#include "proto/queue/policy.h"
#include <jansson.h>

/* Returns the body of putPolicy for a policy in RabbitMQ's form, whose "name" and "vhost" are ignored. The
 * caller adds "policy", "vhost" and "operator". Returns NULL and sets `error` if the policy is invalid,
 * or if Flotilla cannot honour it. */
json_t *rabbitmq_policy_import(const json_t *policy, bool is_operator, struct error *error);
/* Works like rabbitmq_policy_import, but leaves out the keys that Flotilla does not know, and appends their
 * names to `omitted` unless it is NULL. A policy that has no key left still keeps other policies off its
 * queues. */
json_t *rabbitmq_policy_import_known(const json_t *policy, bool is_operator, json_t *omitted,
                                     struct error *error);
/* Returns the name of the known key with this position, or NULL after the last one. */
const char *rabbitmq_policy_key(size_t index);
/* Lowers the replica counts in a policy's "definition" to what the import accepts. Returns true if it did. */
bool rabbitmq_policy_limit_replicas(json_t *definition);
/* Returns the entry of a document of definitions for such a body. */
json_t *rabbitmq_policy_entry(const json_t *body);
/* Returns RabbitMQ's form, without "vhost", of an ITEM or a body. A setting that RabbitMQ lacks appears as
 * "flotilla-NAME", and targets that it cannot express as flotilla-apply-to, so that
 * rabbitmq_policy_import restores the same effect. */
json_t *rabbitmq_policy_export(const json_t *item);
/* Returns the effective_policy_definition of a queue from the ITEMs of its policies, which may be NULL. */
json_t *rabbitmq_policy_merge(const json_t *item, const json_t *operator_item);

/* Returns the names of the settings that a policy could give, and in which a queue's own ones differ from its
 * AMQP declaration. That must not be empty. */
json_t *rabbitmq_altered_settings(const void *declaration, size_t size, const struct queue_settings *own);
/* Adds a setting to an effective_policy_definition. */
void rabbitmq_definition_set(json_t *definition, const char *name, const char *value);

enum { RABBITMQ_UPGRADES_MAX = 2 };
/* Appends the settings that 1.0.0-rc.1 stored only in `rabbitmq` to `set`, which is the policy's own list and
 * has space for them. Returns the policy's new `rabbitmq`, which the caller frees, or NULL if it is current.
 */
char *rabbitmq_policy_upgrade(struct policy *p, struct queue_setting *set);

#endif
