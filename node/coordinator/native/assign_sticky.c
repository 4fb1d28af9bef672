/* The sticky assignor, in three steps: each member is cut down to its fair share of each topic; what is free
 * then is dealt to those below theirs; and as long as two members' totals differ by more than one, the larger
 * gives an extra partition to the smaller. Fair shares of a topic differ by at most one, and no step breaks
 * that again. */
#include "node/coordinator/native/assignor.h"

#include "node/base/memory.h"
#include <stdlib.h>
#include <string.h>

struct sticky {
    struct assign_problem *problem;
    uint32_t *held;  /* topic x member: most look at all members of one topic */
    uint32_t *load;  /* of each member, in all topics */
    uint32_t *least; /* by member: it has nothing of the topics before this one */
    size_t *passed;  /* by member: its topics before the one at hand */
    bool all_want_all;
    /* The topic at hand. */
    uint32_t *subscribers;
    uint32_t subscriber_count;
    uint32_t *quota;   /* by member, of those who own some */
    uint64_t *by_load; /* loads and members, to be sorted */
    bool *settled;     /* by member: levelling */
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
    *owner = ASSIGN_NOBODY;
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

/* ---- where it starts from ---- */

/* Of the first of the member's topics that is not before `topic`. */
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
            if (*owner != ASSIGN_NOBODY && !subscribes(&p->members[*owner], t))
                *owner = ASSIGN_NOBODY;
            if (*owner != ASSIGN_NOBODY)
                give(s, t, i, (uint32_t)*owner);
        }
    }
}

static bool all_want_all(const struct assign_problem *p)
{
    for (size_t i = 0; i < p->member_count; i++)
        if (p->members[i].topic_count < p->topic_count)
            return false;
    return true;
}

/* For one topic after the other. */
static void find_subscribers(struct sticky *s, uint32_t topic)
{
    if (s->all_want_all && topic > 0)
        return; /* as for the first */
    s->subscriber_count = 0;
    for (uint32_t i = 0; i < s->problem->member_count; i++) {
        const struct assign_member *m = &s->problem->members[i];
        if (s->passed[i] == m->topic_count || m->topics[s->passed[i]] != topic)
            continue;
        s->passed[i]++;
        s->subscribers[s->subscriber_count++] = i;
    }
}

/* ---- first step: nobody has too much of a topic ---- */

static int compare_numbers(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;
    return (*x > *y) - (*x < *y);
}

/* Of those who have one more than the fair share now, the least loaded keep it. */
static void set_quotas(struct sticky *s, uint32_t topic)
{
    const struct assign_topic *t = &s->problem->topics[topic];
    const int32_t *owners = &s->problem->owner[t->first];
    uint32_t share = t->count / s->subscriber_count, extras = t->count % s->subscriber_count, count = 0;
    for (uint32_t i = 0; i < t->count; i++)
        if (owners[i] != ASSIGN_NOBODY)
            s->quota[owners[i]] = share;
    for (uint32_t i = 0; i < t->count; i++) {
        uint32_t m = (uint32_t)owners[i];
        if (owners[i] == ASSIGN_NOBODY || s->quota[m] > share || *held(s, m, topic) <= share)
            continue;
        s->quota[m]++;
        s->by_load[count++] = (uint64_t)s->load[m] << 32 | m;
    }
    if (count > extras)
        qsort(s->by_load, count, sizeof(s->by_load[0]), compare_numbers);
    for (uint32_t i = extras; i < count; i++)
        s->quota[(uint32_t)s->by_load[i]]--;
}

static void cut(struct sticky *s, uint32_t topic, bool far_only)
{
    const struct assign_problem *p = s->problem;
    for (uint32_t i = p->topics[topic].count; i-- > 0;) {
        int32_t owner = p->owner[p->topics[topic].first + i];
        if (owner == ASSIGN_NOBODY || *held(s, (uint32_t)owner, topic) <= s->quota[owner])
            continue;
        if (!far_only || !is_near(s, topic, i, (uint32_t)owner))
            take(s, topic, i);
    }
}

/* ---- second step: everything has an owner ---- */

/* The least loaded subscriber that has `below` or less; `near`: only one with a replica in its rack. */
static int32_t least_loaded(const struct sticky *s, uint32_t topic, uint32_t partition, uint32_t below,
                            bool near)
{
    int32_t best = ASSIGN_NOBODY;
    for (uint32_t i = 0; i < s->subscriber_count; i++) {
        uint32_t m = s->subscribers[i];
        if (*held(s, m, topic) >= below || (best != ASSIGN_NOBODY && s->load[m] >= s->load[best]))
            continue;
        if (!near || is_near(s, topic, partition, m))
            best = (int32_t)m;
    }
    return best;
}

static void deal(struct sticky *s, uint32_t topic, uint32_t below, bool near)
{
    const struct assign_problem *p = s->problem;
    for (uint32_t i = 0; i < p->topics[topic].count && below > 0; i++) {
        if (p->owner[p->topics[topic].first + i] != ASSIGN_NOBODY)
            continue;
        int32_t m = least_loaded(s, topic, i, below, near);
        if (m != ASSIGN_NOBODY)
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
        cut(s, topic, true);
    cut(s, topic, false);
    if (racks)
        deal(s, topic, share, true);
    deal(s, topic, share, false);
    deal(s, topic, share + 1, false);
}

/* ---- third step: totals ---- */

/* Which of the topic's partitions `from` gives to `to`: one near to `to`, if there is. */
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

/* A topic of which `from` has more than its subscriber `to`. False: there is none. */
static bool find_surplus(struct sticky *s, uint32_t from, uint32_t to, uint32_t *topic)
{
    const struct assign_member *m = &s->problem->members[to];
    uint32_t *least = &s->least[from];
    while (*least < s->problem->topic_count && *held(s, from, *least) == 0)
        (*least)++;
    for (size_t i = position_of(m, *least); i < m->topic_count; i++) {
        if (*held(s, from, m->topics[i]) > *held(s, to, m->topics[i])) {
            *topic = m->topics[i];
            return true;
        }
    }
    return false;
}

/* Of those who have two more than `to`, and something for it, the most loaded gives it one. */
static bool relieve(struct sticky *s, uint32_t to)
{
    int32_t from = ASSIGN_NOBODY;
    uint32_t topic = 0, to_beat = s->load[to] + 1;
    for (uint32_t m = 0; m < s->problem->member_count; m++) {
        if (s->load[m] > to_beat && find_surplus(s, m, to, &topic)) {
            from = (int32_t)m;
            to_beat = s->load[m];
        }
    }
    if (from == ASSIGN_NOBODY)
        return false;
    uint32_t partition = choose(s, topic, (uint32_t)from, to);
    take(s, topic, partition);
    give(s, topic, partition, to);
    return true;
}

/* The least loaded member that could still be relieved of being so. */
static int32_t neediest(const struct sticky *s)
{
    int32_t best = ASSIGN_NOBODY;
    for (uint32_t m = 0; m < s->problem->member_count; m++)
        if (!s->settled[m] && (best == ASSIGN_NOBODY || s->load[m] < s->load[best]))
            best = (int32_t)m;
    return best;
}

static bool level_round(struct sticky *s)
{
    bool moved = false;
    int32_t to;
    memset(s->settled, 0, s->problem->member_count * sizeof(s->settled[0]));
    while ((to = neediest(s)) != ASSIGN_NOBODY) {
        if (relieve(s, (uint32_t)to))
            moved = true;
        else
            s->settled[to] = true;
    }
    return moved;
}

/* Each move makes the sum of the totals' squares smaller, so this ends. */
static void level(struct sticky *s)
{
    while (level_round(s)) {
    }
}

void assign_sticky(struct assign_problem *p)
{
    size_t members = p->member_count + 1;
    struct sticky s = {
        .problem = p,
        .all_want_all = all_want_all(p),
        .held = memory_zalloc(members * (p->topic_count + 1) * sizeof(uint32_t)),
        .load = memory_zalloc(members * sizeof(uint32_t)),
        .least = memory_zalloc(members * sizeof(uint32_t)),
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
    level(&s);
    free(s.held);
    free(s.load);
    free(s.least);
    free(s.passed);
    free(s.subscribers);
    free(s.quota);
    free(s.by_load);
    free(s.settled);
}
