/* Translates RabbitMQ's permissions into ACLs that grant no more (docs/reference/rabbitmq-definitions.md).
 *
 * A permission is a JSON object in one of three forms, and a user has one of each name:
 *
 *     {"vhost", "configure", "write", "read"}   the rights in a virtual host
 *     {"vhost", "exchange", "write", "read"}    a topic permission
 *     {"tags": [...]}                           the user's tags */
#ifndef API_PERMISSIONS_PERMISSIONS_H
#define API_PERMISSIONS_PERMISSIONS_H

#include "node/service/access/imported_users.h"
#include <jansson.h>

enum {
    PERMISSION_NAME_SIZE = ACL_SCOPED_NAME_SIZE + 16,
    PERMISSION_PATTERN_MAX = 4096,
    PERMISSION_TAGS_MAX = 32
};

/* The name of a KIND_PERMISSION definition consists of its user and its permission_name. */
#define PERMISSION_TITLE_FORMAT "%s: %s"

/* Returns a new permission with only the members of its form, in their order, so that equal permissions have
 * the same text. Tags may also be one string with commas. Returns NULL if a member is missing or invalid. */
json_t *permission_normalize(const json_t *object);
/* Converts a normalized permission, or just its "vhost" and "exchange". The result points into the arguments,
 * of which `tags` is storage, and has no rules. */
Flotilla__PermissionRecord permission_to_record(const char *user, const json_t *permission,
                                                char *tags[PERMISSION_TAGS_MAX]);
/* Returns a new, normalized permission. */
json_t *permission_from_record(const Flotilla__PermissionRecord *record);
/* Needs only "vhost" and "exchange". Restrictions sort before the rights that they restrict. Returns `name`.
 */
const char *permission_name(const json_t *object, char name[PERMISSION_NAME_SIZE]);
/* Returns true if a property of a user's definition is a permission. */
bool permission_is_name(const char *name);

/* Adds the rules of a normalized permission to `rules`, which may be NULL, and appends a text for each
 * difference from RabbitMQ to the array `differences`. Returns false if no rule can express a restriction. */
bool permission_translate(const char *user, const json_t *permission, struct acl_table *rules,
                          json_t *differences);

#endif
