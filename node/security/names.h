/* The rules for the names in users, ACLs and quotas. Such names appear in JSON and on terminals, so they must
 * be printable. The rules decide whether a metadata command is valid, so they are part of the format. */
#ifndef SECURITY_NAMES_H
#define SECURITY_NAMES_H

#include <stdbool.h>
#include <stddef.h>

#define ANONYMOUS_USER "ANONYMOUS"
/* Queues of the default virtual host with this prefix hold the data of all users, so only super users may
 * read or change them. */
#define INTERNAL_QUEUE_PREFIX "amq.flotilla."
/* Every user may use the subjects with this prefix, unless a rule denies it. */
#define INBOX_PREFIX "_INBOX."

/* The two rules in words, for error messages. */
#define NAME_RULE      "1 to 255 bytes of UTF-8 without control characters"
#define USER_NAME_RULE                                                                                       \
    NAME_RULE ", and neither * nor " ANONYMOUS_USER ", nor begin with User:, Role: or Scope:"

/* Returns true if `name` satisfies NAME_RULE. */
bool access_name_is_valid(const char *name);
/* Returns true if `name` satisfies USER_NAME_RULE, so that it may have credentials. */
bool user_name_is_valid(const char *name);

#endif
