/* How a document treats what a protocol has recorded with a topic, a queue or an exchange
 * (proto/management.h). A definition has it as the properties managed-by, rules and attribute.NAME. */
#ifndef API_DEFINITIONS_MANAGED_H
#define API_DEFINITIONS_MANAGED_H

#include "node/api/definitions/plan.h"
#include "proto/management.h"

#define PROPERTY_MANAGER "managed-by"

bool managed_is_property(const char *name);
void managed_add_properties(struct definitions *set, struct definition *d, const struct management *m);
/* Adds from-protocol to an exported queue, with the values of these settings (queue_settings_of_protocol). */
void managed_add_origins(struct definitions *set, struct definition *d, uint64_t settings);
/* Checks those properties of a file's definition, and puts its rules in order. It removes from-protocol, and
 * the defaults in it that the other settings lift. `allowed` is one of RULES_OF_*. */
void managed_check(struct mistakes *mistakes, struct definitions *set, struct definition *d,
                   uint32_t allowed);
/* Adds the properties of the cluster's definition that stay although the file omits them. */
void managed_inherit(struct definitions *set, struct definition *d, const struct definition *present);
/* Adds those properties to the arguments of an operation, if the step creates the object. */
void managed_add_arguments(json_t *arguments, const struct step *step);
/* Returns the manager for which pruning spares a definition of the cluster, or NULL. */
const char *managed_by(const struct definitions *current, const struct definition *d);

#endif
