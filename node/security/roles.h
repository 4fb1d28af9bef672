/* The names of roles, lists of such names, and the built-in roles. acl_table.h evaluates roles, and
 * docs/decisions/0055-roles-and-delegation.md explains the model. */
#ifndef SECURITY_ROLES_H
#define SECURITY_ROLES_H

#include "proto/security/acl.h"

#define ROLE_NAME_RULE "1 to 128 bytes of UTF-8 without commas and control characters, and not *"

enum { ROLE_LIST_NAMES_MAX = 32 }; /* Each role adds to the cost of every decision. */

/* Returns true if `name` satisfies ROLE_NAME_RULE. */
bool role_name_is_valid(const char *name);
bool role_is_builtin(const char *name);
const char *role_builtin_name(unsigned index); /* NULL after the last one. */
/* Calls `each` for the rules of all built-in roles. A rule is valid only during its call. */
void role_each_builtin_rule(void (*each)(void *data, const struct acl *rule), void *data);

/* A list of roles is a string of names, separated by commas. */

/* Copies the first name and advances `*list`, which may be NULL. Returns false at the end. A name that is too
 * long becomes empty. */
bool role_list_next(const char **list, char name[ROLE_NAME_MAX + 1]);
bool role_list_contains(const char *list, const char *name);
/* Adds a valid name, unless the list has it. Returns false if the list is full. */
bool role_list_add(char list[ROLE_LIST_SIZE], const char *name);
/* Does the same as a callback, for a list that is only displayed and may be incomplete. */
void role_list_collect(void *list, const char *name);

#endif
