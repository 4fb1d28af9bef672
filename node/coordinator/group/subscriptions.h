/* The set of topics that the members of a consumer group subscribe to, for both protocols.
 *
 * A set references the members' memory: build it, query it and close it without changing the group in
 * between. If a subscription cannot be decoded, or there are too many names, the set is unknown and includes
 * every topic, so no offset of a topic in use is ever deleted. */
#ifndef COORDINATOR_GROUP_SUBSCRIPTIONS_H
#define COORDINATOR_GROUP_SUBSCRIPTIONS_H

#include "proto/schema/group.pb-c.h"
#include <stdbool.h>
#include <stddef.h>

/* Limits on the distinct names and patterns of one set, which cap its memory and query time. */
enum { SUBSCRIPTIONS_TOPICS_MAX = 32768, SUBSCRIPTIONS_PATTERNS_MAX = 16 };

/* A zeroed struct is an empty set. */
struct subscriptions {
    bool unknown;
    struct subscribed_name *topics, *patterns; /* Private. */
};

/* Adds a subscription in Kafka's consumer protocol. */
void subscriptions_add_classic(struct subscriptions *s, const void *bytes, size_t size);
/* Adds the member's topics and glob, but not its regular expression. */
void subscriptions_add_native(struct subscriptions *s, const Flotilla__MemberValue *member);
/* Adds a topic. NULL makes the set unknown. */
void subscriptions_add_topic(struct subscriptions *s, const char *topic);
void subscriptions_close(struct subscriptions *s);

bool subscriptions_include(const struct subscriptions *s, const char *topic);
/* Returns true if both are known and name the same topics, in any order. Ignores patterns. */
bool subscriptions_name_same_topics(const struct subscriptions *a, const struct subscriptions *b);

#endif
