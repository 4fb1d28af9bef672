/* Computes a group's target assignment by converting its subscriptions into input for its assignor. */
#include "node/base/assert.h"
#include "node/coordinator/native/assignor.h"
#include "node/coordinator/native/engine_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- subscriptions ---- */

/* Returns the first marked index at or after `from`, or `count`. Uses memchr because a group typically
 * subscribes to few of many topics. */
static uint32_t next_marked(const bool *marks, size_t from, size_t count)
{
    const bool *mark = memchr(marks + from, true, count - from);
    return (uint32_t)(mark != NULL ? (size_t)(mark - marks) : count);
}

enum right { RIGHT_UNKNOWN, RIGHT_DENIED, RIGHT_GRANTED };

/* Marks the topics that one member subscribes to and may describe. `rights` caches an enum right per topic.
 */
static void mark_subscribed(const struct engine_group *g, const struct engine_topics *topics,
                            const Flotilla__MemberValue *value, bool *subscribed, uint8_t *rights)
{
    const struct pattern *pattern = pattern_find(g, value);
    memset(subscribed, 0, topics->count * sizeof(subscribed[0]));
    for (size_t i = 0; i < value->n_topics; i++) {
        const struct engine_topic *topic = engine_topics_find(topics, value->topics[i]);
        if (topic != NULL)
            subscribed[topic - topics->items] = true;
    }
    for (size_t i = 0; i < topics->count && pattern != NULL; i++)
        subscribed[i] |= pattern_has_topic(pattern, i);
    if (topics->may_describe_topic == NULL)
        return;
    for (size_t i = next_marked(subscribed, 0, topics->count); i < topics->count;
         i = next_marked(subscribed, i + 1, topics->count)) {
        if (rights[i] == RIGHT_UNKNOWN)
            rights[i] = topics->may_describe_topic(topics->data, value, topics->items[i].name) ? RIGHT_GRANTED
                                                                                               : RIGHT_DENIED;
        subscribed[i] = rights[i] == RIGHT_GRANTED;
    }
}

/* ---- assignor input ---- */

struct target {
    struct draft *draft;
    const struct engine_topics *topics;
    uint32_t *chosen;                  /* Maps an assignor topic index to an index in `topics`. */
    uint32_t *number;                  /* Maps an index in `topics` to an assignor topic index. */
    const struct engine_topic **by_id; /* The subscribed topics, sorted by id. */
    uint32_t **subscriptions;          /* Topic indexes per member; NULL if equal to the previous member's. */
    struct assign_topic *assign_topics;
    struct assign_member *members;
    struct assign_problem problem;
};

static int compare_ids(const void *a, const void *b)
{
    const struct engine_topic *const *x = a, *const *y = b;
    return memcmp((*x)->id, (*y)->id, TOPIC_ID_SIZE);
}

static int compare_with_id(const void *id, const void *topic)
{
    return memcmp(id, (*(const struct engine_topic *const *)topic)->id, TOPIC_ID_SIZE);
}

static bool same_rights(const struct engine_topics *topics, const Flotilla__MemberValue *a,
                        const Flotilla__MemberValue *b)
{
    return topics->may_describe_topic == NULL ||
           (strcmp(a->user, b->user) == 0 && strcmp(a->roles, b->roles) == 0 &&
            strcmp(a->host, b->host) == 0);
}

static bool same_subscriptions(const Flotilla__MemberValue *a, const Flotilla__MemberValue *b)
{
    if (a->n_topics != b->n_topics || strcmp(a->pattern, b->pattern) != 0 || strcmp(a->regex, b->regex) != 0)
        return false;
    for (size_t i = 0; i < a->n_topics; i++)
        if (strcmp(a->topics[i], b->topics[i]) != 0)
            return false;
    return true;
}

/* Converts one member's subscription into topic indexes. */
static void find_subscriptions(struct target *t, size_t member, bool *subscribed, uint8_t *rights, bool *used)
{
    struct assign_member *m = &t->members[member];
    mark_subscribed(t->draft->group, t->topics, t->draft->members[member].value, subscribed, rights);
    const size_t topics = t->topics->count;
    size_t count = 0;
    for (size_t j = next_marked(subscribed, 0, topics); j < topics;
         j = next_marked(subscribed, j + 1, topics))
        count++;
    t->subscriptions[member] = memory_alloc((count + 1) * sizeof(uint32_t));
    for (uint32_t j = next_marked(subscribed, 0, topics); j < topics;
         j = next_marked(subscribed, j + 1, topics)) {
        used[j] = true;
        t->subscriptions[member][m->topic_count++] = j;
    }
    m->topics = t->subscriptions[member];
}

/* Finds each member's topics and marks them in `used`. Members usually have identical subscriptions, so the
 * previous member's result is reused when possible. */
static void collect_subscriptions(struct target *t, bool *used)
{
    bool *subscribed = memory_zalloc(t->topics->count + 1);
    uint8_t *rights = memory_alloc(t->topics->count + 1);
    const struct draft_member *members = t->draft->members;
    for (size_t i = 0; i < t->draft->count; i++) {
        struct assign_member *m = &t->members[i];
        bool has_same_rights = i > 0 && same_rights(t->topics, members[i - 1].value, members[i].value);
        if (!has_same_rights)
            memset(rights, RIGHT_UNKNOWN, t->topics->count);
        if (has_same_rights && same_subscriptions(members[i - 1].value, members[i].value))
            *m = m[-1];
        else
            find_subscriptions(t, i, subscribed, rights, used);
        /* A static member keeps its position in the order when it restarts with a new id. */
        m->name = members[i].value->instance_id[0] != '\0' ? members[i].value->instance_id : members[i].id;
        m->rack = members[i].value->rack;
    }
    free(subscribed);
    free(rights);
}

/* Adds the topics that have a subscriber to the assignor's input. */
static void choose_topics(struct target *t, const bool *used)
{
    struct assign_problem *p = &t->problem;
    const size_t topics = t->topics->count;
    for (uint32_t i = next_marked(used, 0, topics); i < topics; i = next_marked(used, i + 1, topics)) {
        uint32_t n = (uint32_t)p->topic_count++;
        t->number[i] = n;
        t->chosen[n] = i;
        t->by_id[n] = &t->topics->items[i];
        t->assign_topics[n] = (struct assign_topic){p->partition_count, t->topics->items[i].partition_count};
        p->partition_count += t->topics->items[i].partition_count;
    }
    for (size_t i = 0; i < t->draft->count; i++)
        for (size_t j = 0; t->subscriptions[i] != NULL && j < t->members[i].topic_count; j++)
            t->subscriptions[i][j] = t->number[t->subscriptions[i][j]];
    if (p->topic_count > 0)
        qsort(t->by_id, p->topic_count, sizeof(t->by_id[0]), compare_ids);
}

static bool in_rack(void *data, uint32_t topic, uint32_t partition, const char *rack)
{
    const struct target *t = data;
    return t->topics->in_rack(t->topics->data, &t->topics->items[t->chosen[topic]], partition, rack);
}

static void target_init(struct target *t, struct draft *d, const struct engine_topics *topics)
{
    size_t topic_capacity = topics->count + 1, member_capacity = d->count + 1;
    *t = (struct target){
        .draft = d,
        .topics = topics,
        .chosen = memory_alloc(topic_capacity * sizeof(uint32_t)),
        .number = memory_alloc(topic_capacity * sizeof(uint32_t)),
        .by_id = memory_alloc(topic_capacity * sizeof(struct engine_topic *)),
        .subscriptions = memory_zalloc(member_capacity * sizeof(uint32_t *)),
        .assign_topics = memory_alloc(topic_capacity * sizeof(struct assign_topic)),
        .members = memory_zalloc(member_capacity * sizeof(struct assign_member)),
    };
    bool *used = memory_zalloc(topic_capacity);
    collect_subscriptions(t, used);
    choose_topics(t, used);
    free(used);
    t->problem.topics = t->assign_topics;
    t->problem.members = t->members;
    t->problem.member_count = d->count;
    t->problem.in_rack = topics->in_rack != NULL ? in_rack : NULL;
    t->problem.data = t;
    t->problem.owner = memory_alloc((t->problem.partition_count + 1) * sizeof(int32_t));
}

static void target_close(struct target *t)
{
    for (size_t i = 0; i < t->draft->count; i++)
        free(t->subscriptions[i]);
    free(t->chosen);
    free(t->number);
    free(t->by_id);
    free(t->subscriptions);
    free(t->assign_topics);
    free(t->members);
    free(t->problem.owner);
}

/* ---- converting between targets and the owner array ---- */

static int32_t *owner_of(struct target *t, const struct topic_partition *p)
{
    const struct engine_topic **found =
        t->problem.topic_count == 0
            ? NULL
            : bsearch(p->topic_id, t->by_id, t->problem.topic_count, sizeof(t->by_id[0]), compare_with_id);
    if (found == NULL || p->partition >= (*found)->partition_count)
        return NULL;
    uint32_t topic = t->number[*found - t->topics->items];
    return &t->problem.owner[t->assign_topics[topic].first + p->partition];
}

static void load_owners(struct target *t)
{
    for (uint32_t i = 0; i < t->problem.partition_count; i++)
        t->problem.owner[i] = ASSIGN_NONE;
    for (size_t i = 0; i < t->draft->count; i++) {
        const struct partition_set *target = &t->draft->members[i].share.target;
        for (size_t j = 0; j < target->count; j++) {
            int32_t *owner = owner_of(t, &target->items[j]);
            if (owner != NULL)
                *owner = (int32_t)i;
        }
    }
}

static void store_targets(struct target *t)
{
    for (size_t i = 0; i < t->draft->count; i++)
        partition_set_close(&t->draft->members[i].share.target);
    /* Append in topic id order, so the partition sets need no sorting. */
    for (size_t n = 0; n < t->problem.topic_count; n++) {
        const uint8_t *id = t->by_id[n]->id;
        uint32_t topic = t->number[t->by_id[n] - t->topics->items];
        for (uint32_t i = 0; i < t->assign_topics[topic].count; i++) {
            int32_t owner = t->problem.owner[t->assign_topics[topic].first + i];
            if (owner != ASSIGN_NONE)
                partition_set_append(&t->draft->members[owner].share.target, id, i);
        }
    }
    for (size_t i = 0; i < t->draft->count; i++)
        partition_set_sort(&t->draft->members[i].share.target);
}

const char *draft_assignor(const struct draft *d)
{
    for (size_t i = 0; i < d->count; i++)
        if (!d->members[i].value->polls || d->members[i].value->assignor[0] != '\0')
            return d->members[i].value->assignor;
    return d->count == 0 && d->previous != NULL ? d->previous->assignor : "";
}

void draft_retarget(struct draft *d, const struct engine_topics *topics)
{
    if (d->count == 0)
        return;
    struct target t;
    target_init(&t, d, topics);
    load_owners(&t);
    assign_function *assign = assignor_find(draft_assignor(d));
    if (assign == NULL)
        /* A newer version stored an assignor name that this one does not know. */
        assign = assign_sticky;
    assign(&t.problem);
    store_targets(&t);
    target_close(&t);
}
