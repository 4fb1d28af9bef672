/* The limits and rights that apply to every member of a native group, whatever its protocol. */
#ifndef SERVICE_GROUPS_MEMBER_RULES_H
#define SERVICE_GROUPS_MEMBER_RULES_H

#include "node/service/groups/groups.h"

enum { MEMBER_LABEL_MAX_BYTES = 255 }; /* Limit on an instance id or a rack name. */

/* Returns true if the id has 1 to GROUP_MEMBER_ID_MAX printable characters. */
bool member_id_is_valid(const char *id);
/* Returns an error message, or NULL if the subscription is within the limits. */
const char *member_check_topics(char *const *topics, size_t count);
/* Returns 0, or ERR_TOPIC_DENIED unless the session may describe all of the topics. */
int member_authorize_topics(const struct session *session, char *const *topics, size_t count);

#endif
