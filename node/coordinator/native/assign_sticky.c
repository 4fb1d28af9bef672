/* The sticky assignor first decides how many partitions of each topic each member gets, and then which ones.
 *
 * The counts are a minimum-cost flow from the topics through their subscribers to a sink, with the convex
 * costs of struct cost. Such a flow is optimal if its residual graph has no cycle of negative cost (Ahuja,
 * Magnanti and Orlin, "Network Flows", sections 9.3 and 14.4). The arcs of that graph are:
 *
 *     topic  -> member   The member gains a partition of the topic.
 *     member -> topic    The member loses one.
 *     member -> sink     The member's total grows.
 *     sink   -> member   The member's total shrinks.
 *
 * A greedy start leaves few cycles to cancel. If all members have the same subscription, it already has the
 * best totals and the fewest moves. Every step keeps the counts valid, so the work can stop at a limit. */
#include "node/coordinator/native/assignor.h"

#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
    /* The limit on the steps of the greedy search, and on those of the exact one, which take about 30 ms. */
    STEPS_MAX = 4 * 1000 * 1000,
    TOPICS_COMPARED = 16, /* The greedy search takes the best of this many topics for a move. */
};
#define NO_NODE UINT32_MAX

/* A change in the three goals. An earlier field outranks all later ones. */
struct cost {
    int64_t totals; /* The sum of the squares of the members' totals. */
    int64_t moves;  /* The number of partitions that a subscriber loses. */
    int64_t spread; /* The sum of the squares of the members' counts per topic. */
};

/* One member's partitions of one topic. */
struct share {
    uint32_t owned; /* The count in assign_problem.owner. */
    uint32_t planned;
};

struct member_plan {
    uint32_t load;   /* The planned partitions of all topics. */
    uint32_t cursor; /* Where in its subscription the search for a partition to shed resumes. */
    bool is_settled; /* True if it can shed nothing more in this greedy pass. */
};

struct topic_plan {
    uint32_t unowned;
    uint32_t least_load; /* The lowest load among its subscribers when they were last compared. */
    bool has_changed;
};

/* A node of the residual graph. The members come first, then the topics, then the sink. */
struct vertex {
    struct cost distance;
    uint32_t parent;
    uint32_t walk; /* The start of the walk along the parents that reached this node, or NO_NODE. */
};

struct sticky {
    struct assign_problem *problem;
    struct share *shares; /* By topic, then member. */
    bool *subscribed;     /* In the same order. */
    struct member_plan *members;
    struct topic_plan *topics;
    struct vertex *nodes;
    uint32_t first_topic, sink; /* Indexes in `nodes`. */
    uint32_t *candidates;       /* The members that gain partitions of the topic being applied. */
    uint32_t candidate_count;
    bool weighs_spread;
    size_t steps;
    size_t attempts; /* The greedy moves that were tried. */
};

static struct share *share_of(const struct sticky *s, uint32_t member, uint32_t topic)
{
    return &s->shares[(size_t)topic * s->problem->member_count + member];
}

static void plan_gain(struct sticky *s, uint32_t member, uint32_t topic)
{
    share_of(s, member, topic)->planned++;
    s->members[member].load++;
    s->topics[topic].has_changed = true;
}

static void plan_loss(struct sticky *s, uint32_t member, uint32_t topic)
{
    share_of(s, member, topic)->planned--;
    s->members[member].load--;
}

/* Returns the index of the member's first subscribed topic that is not less than `topic`. */
static size_t position_of(const struct sticky *s, const struct assign_member *m, uint32_t topic)
{
    size_t omitted = s->problem->topic_count - m->topic_count;
    size_t low = topic > omitted ? topic - omitted : 0, high = MIN(m->topic_count, topic);
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (m->topics[middle] < topic)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns a flag per member that is true if it subscribes to the topic. */
static bool *subscribers_of(const struct sticky *s, uint32_t topic)
{
    return &s->subscribed[(size_t)topic * s->problem->member_count];
}

/* ---- costs ---- */

static struct cost cost_add(struct cost a, struct cost b)
{
    return (struct cost){a.totals + b.totals, a.moves + b.moves, a.spread + b.spread};
}

static bool cost_is_less(struct cost a, struct cost b)
{
    if (a.totals != b.totals)
        return a.totals < b.totals;
    return a.moves != b.moves ? a.moves < b.moves : a.spread < b.spread;
}

static struct cost gain_cost(const struct sticky *s, const struct share *share)
{
    return (struct cost){.moves = share->planned < share->owned ? -1 : 0,
                         .spread = s->weighs_spread ? 2 * (int64_t)share->planned + 1 : 0};
}

static struct cost loss_cost(const struct sticky *s, const struct share *share)
{
    return (struct cost){.moves = share->planned <= share->owned ? 1 : 0,
                         .spread = s->weighs_spread ? 1 - 2 * (int64_t)share->planned : 0};
}

/* Returns the cost of changing a member's total by 1 or -1. */
static struct cost total_cost(const struct sticky *s, uint32_t member, int64_t change)
{
    return (struct cost){.totals = 2 * change * s->members[member].load + 1};
}

/* ---- the greedy start ---- */

static void keep_owners(struct sticky *s, uint32_t topic)
{
    struct assign_problem *p = s->problem;
    for (uint32_t i = 0; i < p->topics[topic].count; i++) {
        int32_t *owner = &p->owner[p->topics[topic].first + i];
        if (*owner == ASSIGN_NONE || !subscribers_of(s, topic)[*owner]) {
            *owner = ASSIGN_NONE;
            s->topics[topic].unowned++;
            continue;
        }
        struct share *share = share_of(s, (uint32_t)*owner, topic);
        share->planned = ++share->owned;
        s->members[*owner].load++;
    }
}

/* Returns the least loaded subscriber, or NO_NODE. In a tie, it has the fewest partitions of the topic. */
static uint32_t least_loaded(struct sticky *s, uint32_t topic)
{
    const bool *subscribed = subscribers_of(s, topic);
    uint32_t best = NO_NODE, least = UINT32_MAX, fewest = 0;
    for (uint32_t m = 0; m < s->problem->member_count; m++) {
        if (s->members[m].load > least || !subscribed[m] ||
            (s->members[m].load == least && (fewest == 0 || share_of(s, m, topic)->planned >= fewest)))
            continue;
        best = m;
        least = s->members[m].load;
        fewest = share_of(s, m, topic)->planned;
    }
    s->topics[topic].least_load = least;
    return best;
}

static void place_unowned(struct sticky *s, uint32_t topic)
{
    uint32_t to;
    for (uint32_t left = s->topics[topic].unowned; left > 0 && (to = least_loaded(s, topic)) != NO_NODE;
         left--)
        plan_gain(s, to, topic);
}

/* Returns a topic that `from` has and that may have a subscriber with at least two partitions less, or
 * NO_NODE. Prefers the topic with the least loaded subscriber. */
static uint32_t topic_to_shed(struct sticky *s, uint32_t from)
{
    const struct assign_member *m = &s->problem->members[from];
    struct member_plan *plan = &s->members[from];
    uint32_t best = NO_NODE, least = plan->load - 1;
    for (size_t i = 0, left = m->topic_count; left > 0 && i < TOPICS_COMPARED; left--, s->steps++) {
        uint32_t topic = m->topics[(plan->cursor + i) % m->topic_count];
        if (s->topics[topic].least_load < least && share_of(s, from, topic)->planned > 0) {
            best = topic;
            least = s->topics[topic].least_load;
        }
        if (best != NO_NODE)
            i++;
        else
            plan->cursor++;
    }
    return best;
}

/* Returns the cheapest topic for a move between two members, among `first`, which must be possible, and
 * those that follow it. */
static uint32_t cheapest_topic(struct sticky *s, uint32_t from, uint32_t to, uint32_t first)
{
    const struct assign_member *m = &s->problem->members[to];
    size_t at = position_of(s, m, first);
    uint32_t best = first;
    struct cost least = {.totals = 1};
    for (size_t i = 0; i < MIN(m->topic_count, TOPICS_COMPARED); i++) {
        uint32_t topic = m->topics[(at + i) % m->topic_count];
        const struct share *source = share_of(s, from, topic);
        struct cost cost = cost_add(loss_cost(s, source), gain_cost(s, share_of(s, to, topic)));
        if (source->planned > 0 && cost_is_less(cost, least)) {
            best = topic;
            least = cost;
        }
    }
    return best;
}

/* Returns the most loaded member that may still shed a partition, or NO_NODE. */
static uint32_t most_loaded(const struct sticky *s)
{
    uint32_t best = NO_NODE, least = UINT32_MAX, most = 0;
    for (uint32_t m = 0; m < s->problem->member_count; m++) {
        least = MIN(least, s->members[m].load);
        if (s->members[m].load > most && !s->members[m].is_settled) {
            best = m;
            most = s->members[m].load;
        }
    }
    return best != NO_NODE && most > least + 1 ? best : NO_NODE;
}

/* Evens out the totals by direct moves. Returns true if it moved a partition. */
static bool greedy_pass(struct sticky *s)
{
    const struct assign_problem *p = s->problem;
    bool moved = false;
    uint32_t from;
    for (size_t m = 0; m < p->member_count; m++)
        s->members[m].is_settled = false;
    for (size_t t = 0; t < p->topic_count; t++)
        s->topics[t].least_load = 0;
    s->steps += p->member_count + p->topic_count;
    /* Equal subscriptions must not reach the limit. They can need a scan of each member's topics, and an
     * attempt for each partition. */
    while (s->steps < STEPS_MAX + p->member_count * p->topic_count && (from = most_loaded(s)) != NO_NODE) {
        if (++s->attempts > p->partition_count)
            s->steps += p->member_count / 2;
        uint32_t topic = topic_to_shed(s, from), to = topic != NO_NODE ? least_loaded(s, topic) : NO_NODE;
        if (to == NO_NODE) {
            s->members[from].is_settled = true;
        } else if (s->members[to].load + 1 < s->members[from].load) {
            topic = cheapest_topic(s, from, to, topic);
            plan_loss(s, from, topic);
            plan_gain(s, to, topic);
            s->members[from].cursor++;
            moved = true;
        }
    }
    return moved;
}

/* ---- canceling negative cycles ---- */

static bool relax(struct sticky *s, uint32_t from, uint32_t to, struct cost cost)
{
    struct cost distance = cost_add(s->nodes[from].distance, cost);
    if (!cost_is_less(distance, s->nodes[to].distance))
        return false;
    s->nodes[to].distance = distance;
    s->nodes[to].parent = from;
    return true;
}

/* Runs one round of the Bellman-Ford algorithm over a member's arcs. Returns true if a distance fell. */
static bool relax_member(struct sticky *s, uint32_t member)
{
    const struct assign_member *m = &s->problem->members[member];
    bool fell = relax(s, s->sink, member, total_cost(s, member, -1));
    for (size_t i = 0; i < m->topic_count; i++) {
        const struct share *share = share_of(s, member, m->topics[i]);
        uint32_t topic = s->first_topic + m->topics[i];
        fell |= relax(s, topic, member, gain_cost(s, share));
        if (share->planned > 0)
            fell |= relax(s, member, topic, loss_cost(s, share));
    }
    s->steps += m->topic_count + 1;
    return relax(s, member, s->sink, total_cost(s, member, 1)) || fell;
}

/* Returns true if the cycle of parents through `start` can carry a partition, and that lowers the cost. */
static bool cycle_is_negative(struct sticky *s, uint32_t start)
{
    struct cost sum = {0};
    uint32_t to = start;
    do {
        uint32_t from = s->nodes[to].parent;
        if (from == s->sink) {
            sum = cost_add(sum, total_cost(s, to, -1));
        } else if (to == s->sink) {
            sum = cost_add(sum, total_cost(s, from, 1));
        } else if (from >= s->first_topic) {
            sum = cost_add(sum, gain_cost(s, share_of(s, to, from - s->first_topic)));
        } else {
            const struct share *share = share_of(s, from, to - s->first_topic);
            if (share->planned == 0)
                return false;
            sum = cost_add(sum, loss_cost(s, share));
        }
        s->steps++;
        to = from;
    } while (to != start);
    return cost_is_less(sum, (struct cost){0});
}

static void cancel_cycle(struct sticky *s, uint32_t start)
{
    while (s->steps < STEPS_MAX && cycle_is_negative(s, start)) {
        uint32_t to = start;
        do {
            uint32_t from = s->nodes[to].parent;
            if (from != s->sink && to != s->sink) {
                if (from >= s->first_topic)
                    plan_gain(s, to, from - s->first_topic);
                else
                    plan_loss(s, from, to - s->first_topic);
            }
            to = from;
        } while (to != start);
    }
    /* The costs of these arcs have changed. The distances can stay, because any values are a valid start. */
    for (uint32_t at = start, next; (next = s->nodes[at].parent) != NO_NODE; at = next)
        s->nodes[at].parent = NO_NODE;
}

static void cancel_parent_cycles(struct sticky *s)
{
    for (uint32_t i = 0; i <= s->sink; i++)
        s->nodes[i].walk = NO_NODE;
    for (uint32_t start = 0; start <= s->sink; start++) {
        uint32_t at = start;
        for (; at != NO_NODE && s->nodes[at].walk == NO_NODE; at = s->nodes[at].parent)
            s->nodes[at].walk = start;
        if (at != NO_NODE && s->nodes[at].walk == start)
            cancel_cycle(s, at);
    }
    s->steps += s->sink;
}

/* Improves the plan until no distance falls, which proves it optimal, or until the limit on steps. */
static void optimize(struct sticky *s)
{
    for (uint32_t i = 0; i <= s->sink; i++)
        s->nodes[i] = (struct vertex){.parent = NO_NODE};
    for (bool fell = true; fell && s->steps < STEPS_MAX;) {
        fell = false;
        for (uint32_t m = 0; m < s->problem->member_count && s->steps < STEPS_MAX; m++)
            fell |= relax_member(s, m);
        cancel_parent_cycles(s);
    }
}

/* ---- choosing the partitions ---- */

static bool is_near(const struct sticky *s, uint32_t topic, uint32_t partition, uint32_t member)
{
    const struct assign_problem *p = s->problem;
    const char *rack = p->members[member].rack;
    return rack[0] != '\0' && p->in_rack != NULL && p->in_rack(p->data, topic, partition, rack);
}

static bool has_surplus(const struct sticky *s, int32_t owner, uint32_t topic)
{
    const struct share *share = share_of(s, (uint32_t)owner, topic);
    return share->owned > share->planned;
}

/* Takes partitions from the members that own more than planned. `far_only` spares those in their racks. */
static void release_surplus(struct sticky *s, uint32_t topic, bool far_only)
{
    const struct assign_topic *t = &s->problem->topics[topic];
    for (uint32_t i = t->count; i-- > 0;) {
        int32_t *owner = &s->problem->owner[t->first + i];
        if (*owner == ASSIGN_NONE || !has_surplus(s, *owner, topic) ||
            (far_only && is_near(s, topic, i, (uint32_t)*owner)))
            continue;
        share_of(s, (uint32_t)*owner, topic)->owned--;
        *owner = ASSIGN_NONE;
    }
}

/* Gives each unowned or surplus partition to the candidate that lacks the most. `near_only` requires a
 * replica in the candidate's rack. */
static void fill_shares(struct sticky *s, uint32_t topic, bool near_only)
{
    const struct assign_topic *t = &s->problem->topics[topic];
    for (uint32_t i = 0; i < t->count; i++) {
        int32_t *owner = &s->problem->owner[t->first + i];
        if (*owner != ASSIGN_NONE && !has_surplus(s, *owner, topic))
            continue;
        uint32_t best = NO_NODE, most = 0;
        for (uint32_t j = 0; j < s->candidate_count; j++) {
            uint32_t m = s->candidates[j];
            const struct share *share = share_of(s, m, topic);
            if (share->planned - share->owned > most && (!near_only || is_near(s, topic, i, m))) {
                best = m;
                most = share->planned - share->owned;
            }
        }
        if (best == NO_NODE)
            continue;
        if (*owner != ASSIGN_NONE)
            share_of(s, (uint32_t)*owner, topic)->owned--;
        share_of(s, best, topic)->owned++;
        *owner = (int32_t)best;
    }
}

static void apply_plan(struct sticky *s, uint32_t topic)
{
    if (!s->topics[topic].has_changed)
        return;
    bool has_racks = false;
    s->candidate_count = 0;
    for (uint32_t m = 0; m < s->problem->member_count; m++) {
        if (share_of(s, m, topic)->planned > share_of(s, m, topic)->owned) {
            s->candidates[s->candidate_count++] = m;
            has_racks |= s->problem->members[m].rack[0] != '\0';
        }
    }
    release_surplus(s, topic, true);
    if (has_racks)
        fill_shares(s, topic, true);
    release_surplus(s, topic, false);
    fill_shares(s, topic, false);
}

void assign_sticky(struct assign_problem *p)
{
    size_t members = p->member_count + 1, topics = p->topic_count + 1;
    struct sticky s = {
        .problem = p,
        .shares = memory_zalloc(members * topics * sizeof(struct share)),
        .subscribed = memory_zalloc(members * topics * sizeof(bool)),
        .members = memory_zalloc(members * sizeof(struct member_plan)),
        .topics = memory_zalloc(topics * sizeof(struct topic_plan)),
        .nodes = memory_alloc((members + topics) * sizeof(struct vertex)),
        .first_topic = (uint32_t)p->member_count,
        .sink = (uint32_t)(p->member_count + p->topic_count),
        .candidates = memory_alloc(members * sizeof(uint32_t)),
        .weighs_spread = true,
    };
    for (size_t m = 0; m < p->member_count; m++)
        for (size_t i = 0; i < p->members[m].topic_count; i++)
            subscribers_of(&s, p->members[m].topics[i])[m] = true;
    for (uint32_t t = 0; t < p->topic_count; t++)
        keep_owners(&s, t);
    for (uint32_t t = 0; t < p->topic_count; t++)
        place_unowned(&s, t);
    while (greedy_pass(&s)) {
    }
    /* The spread gets only the steps that the totals and the moves leave over. */
    s.steps = 0;
    s.weighs_spread = false;
    optimize(&s);
    s.weighs_spread = true;
    optimize(&s);
    for (uint32_t t = 0; t < p->topic_count; t++)
        apply_plan(&s, t);
    free(s.shares);
    free(s.subscribed);
    free(s.members);
    free(s.topics);
    free(s.nodes);
    free(s.candidates);
}
