/* The sticky assignor works in three phases:
 *
 * - Reduce each member to its fair share of each topic.
 * - Give the unowned partitions to members that are below their share.
 * - While two members' totals differ by more than one, move a partition from the larger to the smaller.
 *
 * Shares of one topic differ by at most one partition, and the third phase preserves that. */
#include "node/coordinator/native/assignor.h"

#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

/* Members with different subscriptions make the third phase cubic. It ends after this many comparisons, which
 * take about 40 ms. */
enum { COMPARISONS_MAX = 4 * 1000 * 1000 };

struct sticky {
    struct assign_problem *problem;
    uint32_t *held; /* Partition counts by topic, then member, because most loops scan one topic. */
    uint32_t *load; /* Number of partitions per member, over all topics. */
    /* Per member, where to start searching: it owns no partitions of topics with a lower index. */
    uint32_t *least;
    uint32_t *last_gain; /* Per member, the topic of its last move, where the next search resumes. */
    size_t *passed;      /* Per member, the number of its subscribed topics already processed. */
    bool all_subscribe_to_all;
    size_t comparisons;
    /* The following fields describe the topic being processed. */
    uint32_t *subscribers;
    uint32_t subscriber_count;
    uint32_t *quota;   /* Per current owner, the number of partitions that it may keep. */
    uint64_t *by_load; /* Sort keys of the form load << 32 | member. */
    bool *settled;     /* Per member, true if it can gain nothing more in this balancing pass. */
};

static uint32_t *held(const struct sticky *s, uint32_t member, uint32_t topic)
{
    return &s->held[(size_t)topic * s->problem->member_count + member];
}

static void take(struct sticky *s, uint32_t topic, uint32_t partition)
{
    int32_t *owner = &s->problem->owner[s->problem->topics[topic].first + partition];
    (*held(s, (uint32_t)*owner, topic))--;
    s->load[*owner]--;
    *owner = ASSIGN_NONE;
}

static void give(struct sticky *s, uint32_t topic, uint32_t partition, uint32_t member)
{
    s->problem->owner[s->problem->topics[topic].first + partition] = (int32_t)member;
    (*held(s, member, topic))++;
    s->load[member]++;
    if (topic < s->least[member])
        s->least[member] = topic;
}

static bool is_near(const struct sticky *s, uint32_t topic, uint32_t partition, uint32_t member)
{
    const struct assign_problem *p = s->problem;
    const char *rack = p->members[member].rack;
    return rack[0] != '\0' && p->in_rack != NULL && p->in_rack(p->data, topic, partition, rack);
}

static bool has_racks(const struct assign_problem *p)
{
    for (size_t i = 0; i < p->member_count; i++)
        if (p->members[i].rack[0] != '\0')
            return p->in_rack != NULL;
    return false;
}

/* ---- initial state ---- */

/* Returns the index of the member's first subscribed topic that is not less than `topic`. */
static size_t position_of(const struct assign_member *m, uint32_t topic)
{
    size_t low = 0, high = m->topic_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (m->topics[middle] < topic)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool subscribes(const struct assign_member *m, uint32_t topic)
{
    size_t at = position_of(m, topic);
    return at < m->topic_count && m->topics[at] == topic;
}

static void count_held(struct sticky *s)
{
    struct assign_problem *p = s->problem;
    for (uint32_t t = 0; t < p->topic_count; t++) {
        for (uint32_t i = 0; i < p->topics[t].count; i++) {
            int32_t *owner = &p->owner[p->topics[t].first + i];
            if (*owner != ASSIGN_NONE && !subscribes(&p->members[*owner], t))
                *owner = ASSIGN_NONE;
            if (*owner != ASSIGN_NONE)
                give(s, t, i, (uint32_t)*owner);
        }
    }
}

static bool all_subscribe_to_all(const struct assign_problem *p)
{
    for (size_t i = 0; i < p->member_count; i++)
        if (p->members[i].topic_count < p->topic_count)
            return false;
    return true;
}

/* Collects the subscribers of `topic`. Must be called for each topic in ascending order. */
static void find_subscribers(struct sticky *s, uint32_t topic)
{
    if (s->all_subscribe_to_all && topic > 0)
        return; /* The list is the same as for the first topic. */
    s->subscriber_count = 0;
    for (uint32_t i = 0; i < s->problem->member_count; i++) {
        const struct assign_member *m = &s->problem->members[i];
        if (s->passed[i] == m->topic_count || m->topics[s->passed[i]] != topic)
            continue;
        s->passed[i]++;
        s->subscribers[s->subscriber_count++] = i;
    }
}

/* ---- phase 1: remove partitions above the fair share ---- */

static int compare_numbers(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;
    return (*x > *y) - (*x < *y);
}

/* Sets each owner's quota. Among the members above the fair share, the least loaded keep one extra
 * partition. */
static void set_quotas(struct sticky *s, uint32_t topic)
{
    const struct assign_topic *t = &s->problem->topics[topic];
    const int32_t *owners = &s->problem->owner[t->first];
    uint32_t share = t->count / s->subscriber_count, extras = t->count % s->subscriber_count, count = 0;
    for (uint32_t i = 0; i < t->count; i++)
        if (owners[i] != ASSIGN_NONE)
            s->quota[owners[i]] = share;
    for (uint32_t i = 0; i < t->count; i++) {
        uint32_t m = (uint32_t)owners[i];
        if (owners[i] == ASSIGN_NONE || s->quota[m] > share || *held(s, m, topic) <= share)
            continue;
        s->quota[m]++;
        s->by_load[count++] = (uint64_t)s->load[m] << 32 | m;
    }
    if (count > extras)
        qsort(s->by_load, count, sizeof(s->by_load[0]), compare_numbers);
    for (uint32_t i = extras; i < count; i++)
        s->quota[(uint32_t)s->by_load[i]]--;
}

static void trim_to_quota(struct sticky *s, uint32_t topic, bool far_only)
{
    const struct assign_problem *p = s->problem;
    for (uint32_t i = p->topics[topic].count; i-- > 0;) {
        int32_t owner = p->owner[p->topics[topic].first + i];
        if (owner == ASSIGN_NONE || *held(s, (uint32_t)owner, topic) <= s->quota[owner])
            continue;
        if (!far_only || !is_near(s, topic, i, (uint32_t)owner))
            take(s, topic, i);
    }
}

/* ---- phase 2: assign unowned partitions ---- */

/* Returns the least loaded subscriber with fewer than `below` partitions of the topic, or ASSIGN_NONE. If
 * `near` is set, considers only members whose rack has a replica of the partition. */
static int32_t least_loaded(const struct sticky *s, uint32_t topic, uint32_t partition, uint32_t below,
                            bool near)
{
    int32_t best = ASSIGN_NONE;
    for (uint32_t i = 0; i < s->subscriber_count; i++) {
        uint32_t m = s->subscribers[i];
        if (*held(s, m, topic) >= below || (best != ASSIGN_NONE && s->load[m] >= s->load[best]))
            continue;
        if (!near || is_near(s, topic, partition, m))
            best = (int32_t)m;
    }
    return best;
}

static void assign_free(struct sticky *s, uint32_t topic, uint32_t below, bool near)
{
    const struct assign_problem *p = s->problem;
    for (uint32_t i = 0; i < p->topics[topic].count && below > 0; i++) {
        if (p->owner[p->topics[topic].first + i] != ASSIGN_NONE)
            continue;
        int32_t m = least_loaded(s, topic, i, below, near);
        if (m != ASSIGN_NONE)
            give(s, topic, i, (uint32_t)m);
    }
}

static void spread_topic(struct sticky *s, uint32_t topic, bool racks)
{
    find_subscribers(s, topic);
    if (s->subscriber_count == 0)
        return;
    uint32_t share = s->problem->topics[topic].count / s->subscriber_count;
    set_quotas(s, topic);
    if (racks)
        trim_to_quota(s, topic, true);
    trim_to_quota(s, topic, false);
    if (racks)
        assign_free(s, topic, share, true);
    assign_free(s, topic, share, false);
    assign_free(s, topic, share + 1, false);
}

/* ---- phase 3: balance the totals ---- */

/* Returns the partition to move from `from` to `to`, preferring one with a replica in the rack of `to`. */
static uint32_t choose(const struct sticky *s, uint32_t topic, uint32_t from, uint32_t to)
{
    const struct assign_problem *p = s->problem;
    uint32_t chosen = 0;
    for (uint32_t i = 0; i < p->topics[topic].count; i++) {
        if (p->owner[p->topics[topic].first + i] != (int32_t)from)
            continue;
        chosen = i;
        if (is_near(s, topic, i, to))
            break;
    }
    return chosen;
}

/* Finds a topic that `to` subscribes to and of which `from` owns more partitions. Returns false if there is
 * none. */
static bool find_surplus(struct sticky *s, uint32_t from, uint32_t to, uint32_t *topic)
{
    const struct assign_member *m = &s->problem->members[to];
    uint32_t *least = &s->least[from];
    while (*least < s->problem->topic_count && *held(s, from, *least) == 0)
        (*least)++;
    size_t first = position_of(m, *least), count = m->topic_count - first;
    size_t i = position_of(m, MAX(*least, s->last_gain[to]));
    for (; count > 0 && s->comparisons++ < COMPARISONS_MAX; count--, i++) {
        i = i < m->topic_count ? i : first;
        if (*held(s, from, m->topics[i]) > *held(s, to, m->topics[i])) {
            *topic = m->topics[i];
            return true;
        }
    }
    return false;
}

/* Moves one partition to `to` from the most loaded member that has at least two more and a suitable
 * partition. Returns false if there is no such member. */
static bool move_one_to(struct sticky *s, uint32_t to)
{
    int32_t from = ASSIGN_NONE;
    uint32_t topic = 0, max_load = s->load[to] + 1;
    for (uint32_t m = 0; m < s->problem->member_count; m++) {
        if (s->load[m] > max_load && find_surplus(s, m, to, &topic)) {
            from = (int32_t)m;
            max_load = s->load[m];
        }
    }
    if (from == ASSIGN_NONE)
        return false;
    uint32_t partition = choose(s, topic, (uint32_t)from, to);
    take(s, topic, partition);
    give(s, topic, partition, to);
    s->last_gain[to] = topic;
    return true;
}

/* Returns the least loaded member that may still gain a partition, or ASSIGN_NONE. */
static int32_t least_loaded_unsettled(const struct sticky *s)
{
    int32_t best = ASSIGN_NONE;
    for (uint32_t m = 0; m < s->problem->member_count; m++)
        if (!s->settled[m] && (best == ASSIGN_NONE || s->load[m] < s->load[best]))
            best = (int32_t)m;
    return best;
}

static bool balance_pass(struct sticky *s)
{
    bool moved = false;
    int32_t to;
    memset(s->settled, 0, s->problem->member_count * sizeof(s->settled[0]));
    while (s->comparisons < COMPARISONS_MAX && (to = least_loaded_unsettled(s)) != ASSIGN_NONE) {
        if (move_one_to(s, (uint32_t)to))
            moved = true;
        else
            s->settled[to] = true;
    }
    return moved;
}

/* Balances the totals. The loop terminates because every move reduces the sum of their squares. */
static void balance(struct sticky *s)
{
    while (balance_pass(s)) {
    }
}

void assign_sticky(struct assign_problem *p)
{
    size_t members = p->member_count + 1;
    struct sticky s = {
        .problem = p,
        .all_subscribe_to_all = all_subscribe_to_all(p),
        .held = memory_zalloc(members * (p->topic_count + 1) * sizeof(uint32_t)),
        .load = memory_zalloc(members * sizeof(uint32_t)),
        .least = memory_zalloc(members * sizeof(uint32_t)),
        .last_gain = memory_zalloc(members * sizeof(uint32_t)),
        .passed = memory_zalloc(members * sizeof(size_t)),
        .subscribers = memory_alloc(members * sizeof(uint32_t)),
        .quota = memory_zalloc(members * sizeof(uint32_t)),
        .by_load = memory_alloc(members * sizeof(uint64_t)),
        .settled = memory_zalloc(members * sizeof(bool)),
    };
    bool racks = has_racks(p);
    count_held(&s);
    for (uint32_t t = 0; t < p->topic_count; t++)
        spread_topic(&s, t, racks);
    balance(&s);
    free(s.held);
    free(s.load);
    free(s.least);
    free(s.last_gain);
    free(s.passed);
    free(s.subscribers);
    free(s.quota);
    free(s.by_load);
    free(s.settled);
}
