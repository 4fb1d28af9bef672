/* The cluster's topics as both group state machines see them, and the ways in which a member names them. */
#ifndef COORDINATOR_GROUP_TOPICS_H
#define COORDINATOR_GROUP_TOPICS_H

#include "node/coordinator/group/partition_set.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/schema/group.pb-c.h"

/* A topic of the cluster. struct engine_topics lists them sorted by name. */
struct engine_topic {
    const char *name;
    const uint8_t *id;
    uint32_t partition_count;
    bool internal;    /* Patterns never match internal topics. */
    uint64_t changed; /* The version of the list in which it was created or last changed. */
};
struct engine_topics {
    const struct engine_topic *items;
    size_t count;
    /* Returns true if the partition has a replica in the rack. May be NULL. */
    bool (*in_rack)(void *data, const struct engine_topic *topic, uint32_t partition, const char *rack);
    /* The rights of a member. Both are NULL if every member has all rights. A member that may not read its
     * group is removed, and a member is assigned only topics that it may describe. A change of rights must be
     * reported with engine_topics_changed. */
    bool (*may_read_group)(void *data, const Flotilla__MemberValue *member, const char *group);
    bool (*may_describe_topic)(void *data, const Flotilla__MemberValue *member, const char *topic);
    /* Returns the name under which the user's shares count. If it is NULL, that is the user's own. */
    const char *(*account_of)(void *data, const char *user);
    void *data;
    uint64_t rights_changed; /* The version of the list in which the rights last changed. */
};

/* Returns the topic with this name, or NULL. */
const struct engine_topic *engine_topics_find(const struct engine_topics *topics, const char *name);

/* Returns true if `name` matches the pattern, in which `*` matches any sequence and `?` one character. */
bool topic_pattern_matches(const char *pattern, const char *name);

/* ---- Kafka's consumer protocol ---- */

/* Returns false if no topic can have the name. */
bool classic_copy_topic_name(struct kafka_string from, char to[TOPIC_NAME_MAX + 1]);
/* These two functions add the partitions that an encoded subscription owns, or an assignment names, to a set.
 * They return false if the bytes are malformed. */
bool classic_add_owned(const struct engine_topics *topics, const void *bytes, size_t size,
                       struct partition_set *set);
bool classic_add_assigned(const struct engine_topics *topics, const void *bytes, size_t size,
                          struct partition_set *set);

#endif
