/* Implements subscription sets as hash tables of topic names and patterns. */
#include "node/coordinator/group/subscriptions.h"
#include "node/base/hash.h"
#include "node/coordinator/group/topics.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct subscribed_name {
    UT_hash_handle hh; /* The hash key is the topic name or pattern. */
};

static bool contains(const struct subscribed_name *set, const void *name, size_t size)
{
    const struct subscribed_name *found;
    HASH_FIND(hh, set, name, size, found);
    return found != NULL;
}

/* Returns false if the set is full. */
static bool add(struct subscribed_name **set, unsigned max_count, struct kafka_string name)
{
    if (contains(*set, name.data, (size_t)name.size))
        return true;
    if (HASH_COUNT(*set) == max_count)
        return false;
    struct subscribed_name *entry = memory_zalloc(sizeof(*entry));
    HASH_ADD_KEYPTR(hh, *set, name.data, (size_t)name.size, entry);
    return true;
}

static void clear(struct subscribed_name **set)
{
    struct subscribed_name *entry = *set;
    HASH_CLEAR(hh, *set);
    while (entry != NULL) {
        struct subscribed_name *next = entry->hh.next;
        free(entry);
        entry = next;
    }
}

static bool add_topic(void *data, const struct consumer_topic *topic)
{
    struct subscriptions *s = data;
    return add(&s->topics, SUBSCRIPTIONS_TOPICS_MAX, topic->name);
}

void subscriptions_add_classic(struct subscriptions *s, const void *bytes, size_t size)
{
    s->unknown = s->unknown || !consumer_subscription_read(bytes, size, add_topic, s);
}

void subscriptions_add_topic(struct subscriptions *s, const char *topic)
{
    s->unknown =
        s->unknown || topic == NULL || !add(&s->topics, SUBSCRIPTIONS_TOPICS_MAX, kafka_string_of(topic));
}

void subscriptions_add_native(struct subscriptions *s, const Flotilla__MemberValue *member)
{
    for (size_t i = 0; i < member->n_topics && !s->unknown; i++)
        subscriptions_add_topic(s, member->topics[i]);
    if (member->pattern[0] != '\0' && !s->unknown)
        s->unknown = !add(&s->patterns, SUBSCRIPTIONS_PATTERNS_MAX, kafka_string_of(member->pattern));
}

void subscriptions_close(struct subscriptions *s)
{
    clear(&s->topics);
    clear(&s->patterns);
}

bool subscriptions_include(const struct subscriptions *s, const char *topic)
{
    if (s->unknown || contains(s->topics, topic, strlen(topic)))
        return true;
    for (const struct subscribed_name *p = s->patterns; p != NULL; p = p->hh.next)
        if (topic_pattern_matches(p->hh.key, topic))
            return true;
    return false;
}

bool subscriptions_name_same_topics(const struct subscriptions *a, const struct subscriptions *b)
{
    if (a->unknown || b->unknown || HASH_COUNT(a->topics) != HASH_COUNT(b->topics))
        return false;
    for (const struct subscribed_name *t = a->topics; t != NULL; t = t->hh.next)
        if (!contains(b->topics, t->hh.key, t->hh.keylen))
            return false;
    return true;
}
