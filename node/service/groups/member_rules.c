/* Checks the ids and subscriptions of members; see member_rules.h. */
#include "node/service/groups/member_rules.h"
#include "node/service/groups/group_op.h"
#include <string.h>

enum { SUBSCRIPTION_TOPICS_MAX = 1000, SUBSCRIPTION_MAX_BYTES = 64 * 1024 };

bool member_id_is_valid(const char *id)
{
    size_t size = strlen(id);
    for (size_t i = 0; i < size; i++)
        if (id[i] < '!' || id[i] > '~')
            return false;
    return size >= 1 && size <= GROUP_MEMBER_ID_MAX;
}

const char *member_check_topics(char *const *topics, size_t count)
{
    size_t bytes = 0;
    if (count > SUBSCRIPTION_TOPICS_MAX)
        return "a member subscribes to at most 1000 topics by name; use a pattern";
    for (size_t i = 0; i < count; i++)
        bytes += strlen(topics[i]);
    return bytes <= SUBSCRIPTION_MAX_BYTES ? NULL : "the topic names exceed 64 KiB in total";
}

int member_authorize_topics(const struct session *session, char *const *topics, size_t count)
{
    int denial = 0;
    for (size_t i = 0; i < count && denial == 0; i++)
        denial = authorize(session, ACL_DESCRIBE, ACL_TOPIC, topics[i]);
    return denial;
}
