#include "node/coordinator/group/topics.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int compare_name(const void *name, const void *topic)
{
    return strcmp(name, ((const struct engine_topic *)topic)->name);
}

const struct engine_topic *engine_topics_find(const struct engine_topics *topics, const char *name)
{
    return topics->count == 0
               ? NULL
               : bsearch(name, topics->items, topics->count, sizeof(topics->items[0]), compare_name);
}

bool topic_pattern_matches(const char *pattern, const char *name)
{
    const char *star = NULL, *resume = NULL;
    while (*name != '\0') {
        if (*pattern == '*') {
            star = ++pattern;
            resume = name;
        } else if (*pattern == '?' || *pattern == *name) {
            pattern++;
            name++;
        } else if (star != NULL) {
            pattern = star;
            name = ++resume;
        } else {
            return false;
        }
    }
    while (*pattern == '*')
        pattern++;
    return *pattern == '\0';
}

/* ---- Kafka's consumer protocol ---- */

bool classic_copy_topic_name(struct kafka_string from, char to[TOPIC_NAME_MAX + 1])
{
    if (from.size > TOPIC_NAME_MAX || memchr(from.data, '\0', (size_t)from.size) != NULL)
        return false;
    snprintf(to, TOPIC_NAME_MAX + 1, "%.*s", (int)from.size, from.data);
    return true;
}

struct partition_reader {
    const struct engine_topics *topics;
    struct partition_set *set;
};

static bool add_partitions(void *data, const struct consumer_topic *from)
{
    const struct partition_reader *r = data;
    char name[TOPIC_NAME_MAX + 1];
    const struct engine_topic *topic =
        classic_copy_topic_name(from->name, name) ? engine_topics_find(r->topics, name) : NULL;
    for (uint32_t i = 0; topic != NULL && i < from->partition_count && r->set->count < PARTITION_SET_MAX; i++)
        if (consumer_topic_partition(from, i) < topic->partition_count)
            partition_set_append(r->set, topic->id, consumer_topic_partition(from, i));
    return true;
}

bool classic_add_owned(const struct engine_topics *topics, const void *bytes, size_t size,
                       struct partition_set *set)
{
    struct kafka_string rack;
    bool is_valid = consumer_subscription_read_owned(bytes, size, add_partitions,
                                                     &(struct partition_reader){topics, set}, &rack);
    partition_set_sort(set);
    return is_valid;
}

bool classic_add_assigned(const struct engine_topics *topics, const void *bytes, size_t size,
                          struct partition_set *set)
{
    bool is_valid = size == 0 || consumer_assignment_read(bytes, size, add_partitions,
                                                          &(struct partition_reader){topics, set});
    partition_set_sort(set);
    return is_valid;
}
