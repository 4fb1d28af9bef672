#include "tests/sim/exchanges/copies.h"
#include "node/base/assert.h"
#include <inttypes.h>
#include <stdio.h>

enum { HASH_TARGETS = 1 << TARGET_LEFT | 1 << TARGET_RIGHT, CLOCK_SLACK_MS = 50 };

static bool has(unsigned mask, unsigned bit)
{
    return (mask >> bit & 1) != 0;
}

static const char *describe(const struct copies *c, const struct routed_message *m)
{
    static char text[160];
    const int source = m->route.source;
    const struct topology *t = c->topology;
    const char *color = topology_colors[m->shape.color];
    snprintf(text, sizeof text, "%s %td (%s, exchange %s, key %s, color %s, x-delay %u)",
             source == TOPOLOGY_NONE ? "message" : "dead letter", m - c->messages,
             source == TOPOLOGY_NONE ? "published" : death_reason_name(t->sources[source].reason),
             t->exchanges[source == TOPOLOGY_NONE ? m->shape.exchange : t->sources[source].exchange].name,
             topology_keys[m->shape.key], color != NULL ? color : "none", m->shape.delay_ms);
    return text;
}

/* Returns the true time before which the queue cannot have the copy. One node's clock starts the delay, and
 * another's ends it. */
static int64_t earliest_ms(const struct copies *c, const struct routed_message *m, enum topology_queue queue)
{
    const int64_t error_ms = c->cluster->time_ahead_ms + c->cluster->time_behind_ms + CLOCK_SLACK_MS;
    return m->sent_ms +
           (has(m->route.delayed, queue) && m->shape.delay_ms > error_ms ? m->shape.delay_ms - error_ms : 0);
}

static bool fails_without_route(const struct routed_message *m)
{
    return m->route.source == SOURCE_FAILING && m->route.is_unroutable;
}

static void send_to_rescue(struct routed_message *m)
{
    m->route = (struct modeled_route){SOURCE_FAILING, 1u << TARGET_RESCUE, .hashed_key = TOPOLOGY_NONE,
                                      .is_unroutable = m->route.is_unroutable};
}

/* Returns true if the dead letter may take the new route although it does not have to. One that is not stored
 * may still have been waiting for its only target. */
static bool may_be_rescued(const struct copies *c, const struct routed_message *m)
{
    return c->is_rerouted && m->route.source == SOURCE_FAILING && (m->route.is_unroutable || !m->is_stored);
}

/* Omits the choice of a hash exchange until a delivery has shown it. */
static unsigned targets_of(const struct copies *c, const struct routed_message *m)
{
    if (m->route.is_held && !c->is_released)
        return 0;
    return m->route.targets | (m->route.hashed_key != TOPOLOGY_NONE ? c->hashed[m->route.hashed_key] : 0);
}

unsigned copies_sent(struct copies *c, const struct shape *shape, const struct modeled_route *route,
                     unsigned publisher)
{
    ASSERT(c->count < COPIES_MESSAGES_MAX);
    c->messages[c->count] =
        (struct routed_message){*shape, *route, publisher, sim_wall_ms(c->cluster->sim), .source_offset = -1};
    return c->count++;
}

void copies_confirmed(struct copies *c, unsigned number, int64_t offset)
{
    c->messages[number].is_stored = true;
    c->messages[number].source_offset = offset;
}

void copies_delivered(struct copies *c, unsigned number, enum topology_queue queue, int64_t offset)
{
    ASSERT(number < c->count);
    struct routed_message *m = &c->messages[number];
    const char *name = topology_queue_names[queue];
    if (queue == TARGET_RESCUE && may_be_rescued(c, m))
        send_to_rescue(m);
    const int key = m->route.hashed_key;
    if (key != TOPOLOGY_NONE && c->hashed[key] == 0 && has(HASH_TARGETS & ~m->route.targets, queue))
        c->hashed[key] = 1u << queue;
    if (!has(targets_of(c, m), queue) && !(m->may_be_late && queue == TARGET_DECLINING))
        history_fail(c->history, "routing: queue %s must not get %s", name, describe(c, m));
    if (has(m->delivered, queue) && m->offsets[queue] != offset)
        history_fail(c->history, "routing: queue %s has %s twice", name, describe(c, m));
    if (sim_wall_ms(c->cluster->sim) < earliest_ms(c, m, queue))
        history_fail(c->history, "routing: queue %s ignores the delay, and delivers %s after %" PRId64 " ms",
                     name, describe(c, m), sim_wall_ms(c->cluster->sim) - m->sent_ms);
    m->is_stored |= m->route.source != TOPOLOGY_NONE;
    m->delivered |= 1u << queue;
    m->offsets[queue] = offset;
}

void copies_release(struct copies *c)
{
    c->is_released = true;
    for (struct routed_message *m = c->messages; m < c->messages + c->count; m++)
        m->may_be_late = m->delivered == 0 && has(m->route.declined, TARGET_DECLINING);
}

void copies_reroute(struct copies *c)
{
    c->is_rerouted = true;
    for (struct routed_message *m = c->messages; m < c->messages + c->count; m++)
        if (c->unroutable == UNROUTABLE_WAITS && fails_without_route(m))
            send_to_rescue(m);
}

/* Counts the stored dead letters of SOURCE_FAILING that had no route, and that no target has delivered. */
static unsigned count_unrouted(const struct copies *c)
{
    unsigned count = 0;
    for (const struct routed_message *m = c->messages; m < c->messages + c->count; m++)
        count += m->is_stored && fails_without_route(m) && m->delivered == 0;
    return count;
}

unsigned copies_stranded(const struct copies *c)
{
    return c->unroutable == UNROUTABLE_WAITS && !c->is_rerouted ? count_unrouted(c) : 0;
}

unsigned copies_expected(const struct copies *c, enum topology_queue queue)
{
    unsigned count = 0;
    for (const struct routed_message *m = c->messages; m < c->messages + c->count; m++)
        count += has(m->delivered | (m->is_stored ? targets_of(c, m) : 0), queue);
    return count;
}

bool copies_are_delivered(const struct copies *c, unsigned targets, char *why, size_t why_size)
{
    for (const struct routed_message *m = c->messages; m < c->messages + c->count; m++) {
        unsigned missing = targets_of(c, m) & ~m->delivered;
        if (m->route.hashed_key != TOPOLOGY_NONE && (m->delivered & HASH_TARGETS) == 0)
            missing |= c->hashed[m->route.hashed_key] == 0 ? HASH_TARGETS : 0;
        if (earliest_ms(c, m, TARGET_PURGED) <= c->purged_ms)
            missing &= ~(1u << TARGET_PURGED);
        if (!m->is_stored || (missing & targets) == 0)
            continue;
        const unsigned queue = (unsigned)__builtin_ctz(missing & targets);
        const bool is_spared = queue == TARGET_PURGED && m->sent_ms <= c->purged_ms;
        snprintf(why, why_size, "queue %s lacks %s%s%s", topology_queue_names[queue], describe(c, m),
                 is_spared                ? ", which a purge had to spare"
                 : m->route.is_unroutable ? ", which had to wait for a route"
                                          : "",
                 m->route.declined != 0 ? ", which a sibling declines" : "");
        return false;
    }
    return true;
}

static bool counts_declines(const struct copies *c, enum topology_queue queue,
                            const struct queue_stats *stats, char *why, size_t why_size)
{
    /* A copy that is too large must be a dead letter. A policy drops it. */
    const bool keeps = queue == TARGET_DECLINING && c->topology->decline_rule == DECLINES_LARGE;
    const uint64_t counted = keeps ? c->kept : stats->removed[QUEUE_RULE_DECLINED];
    uint64_t least = 0, most = 0;
    for (const struct routed_message *m = c->messages; m < c->messages + c->count; m++) {
        if (!has(m->route.declined, queue))
            continue;
        least += m->is_stored && !m->may_be_late &&
                 (keeps || m->route.source == TOPOLOGY_NONE || !stats->has_estimated_totals);
        most++;
    }
    const bool may_repeat = !keeps && (stats->has_estimated_totals || (c->has_new_leader && most > 0));
    if (counted >= least && (counted <= most || may_repeat))
        return true;
    snprintf(why, why_size,
             "queue %s counts %" PRIu64 " declined messages instead of %" PRIu64 " to %" PRIu64,
             topology_queue_names[queue], counted, least, most);
    return false;
}

static bool counts_unroutable(const struct copies *c, const struct queue_stats *stats, char *why,
                              size_t why_size)
{
    const uint64_t dropped = stats->removed[QUEUE_RULE_NO_ROUTE], unrouted = count_unrouted(c);
    const uint64_t waiting = c->unroutable != UNROUTABLE_DROPPED ? stats->waiting : 0;
    if (c->unroutable == UNROUTABLE_WAITS ? dropped == 0 && waiting >= unrouted
                                          : dropped + waiting >= unrouted || stats->has_estimated_totals)
        return true;
    snprintf(why, why_size,
             "queue %s has had %" PRIu64 " dead letters without a route, but %" PRIu64 " wait and %" PRIu64
             " count as dropped",
             topology_queue_names[SOURCE_FAILING], unrouted, stats->waiting, dropped);
    return false;
}

bool copies_are_counted(const struct copies *c, const struct queue_stats stats[TOPOLOGY_QUEUES], char *why,
                        size_t why_size)
{
    for (unsigned queue = TOPOLOGY_SOURCES; queue < TOPOLOGY_QUEUES; queue++)
        if (!counts_declines(c, queue, &stats[queue], why, why_size))
            return false;
    if (!counts_unroutable(c, &stats[SOURCE_FAILING], why, why_size))
        return false;
    const uint64_t purged = stats[TARGET_PURGED].removed[QUEUE_RULE_PURGE];
    uint64_t missing = 0;
    for (const struct routed_message *m = c->messages; m < c->messages + c->count; m++)
        missing += m->is_stored && has(m->route.targets & ~m->delivered, TARGET_PURGED);
    if (missing <= purged || stats[TARGET_PURGED].has_estimated_totals)
        return true;
    snprintf(why, why_size, "queue %s lacks %" PRIu64 " messages, but counts %" PRIu64 " as purged",
             topology_queue_names[TARGET_PURGED], missing, purged);
    return false;
}

/* Messages expire in the order of their source. A worker fails them in no certain order. */
static bool precedes(const struct routed_message *a, const struct routed_message *b)
{
    if (a->route.source != b->route.source || a->route.source == SOURCE_FAILING)
        return false;
    if (a->route.source == SOURCE_EXPIRING && a->source_offset >= 0 && b->source_offset >= 0)
        return a->source_offset < b->source_offset;
    return a->publisher == b->publisher && a < b;
}

/* Compares each copy with the previous one of the same origin. A publisher's messages are consecutive. */
static void check_order(const struct copies *c, enum topology_queue queue)
{
    const struct routed_message *previous[1 + TOPOLOGY_SOURCES] = {NULL};
    for (const struct routed_message *m = c->messages; m < c->messages + c->count; m++) {
        if (!has(m->delivered & ~m->route.delayed, queue) || m->route.is_held || m->may_be_late)
            continue;
        const struct routed_message *p = previous[1 + m->route.source];
        previous[1 + m->route.source] = m;
        if (p != NULL && (p->offsets[queue] < m->offsets[queue] ? precedes(m, p) : precedes(p, m)))
            history_fail(c->history, "routing: queue %s has %s and number %td in the wrong order",
                         topology_queue_names[queue], describe(c, m), p - c->messages);
    }
}

static void count_route(const struct copies *c, const struct routed_message *m)
{
    struct counters *counters = c->cluster->counters;
    if (m->route.source == TOPOLOGY_NONE) {
        counters_add(counters, "routed_publishes", 1);
        return;
    }
    counters_add(counters, "routed_letters", 1);
    counters_add(counters, "routed_letters_by_reason", m->route.uses_reason);
    counters_add(counters, "routed_letters_by_alternate", m->route.uses_alternate);
    counters_add(counters, "routed_letters_declined", m->route.declined != 0);
    counters_add(counters, "routed_letters_rescued", m->route.is_unroutable);
    counters_add(counters, "routed_letters_delayed", (m->delivered & m->route.delayed) != 0);
}

void copies_finish(const struct copies *c)
{
    for (unsigned queue = TOPOLOGY_SOURCES; queue < TOPOLOGY_QUEUES; queue++)
        check_order(c, queue);
    for (const struct routed_message *m = c->messages; m < c->messages + c->count; m++) {
        if (m->delivered != 0)
            count_route(c, m);
        if (has(m->delivered, TARGET_PURGED) && m->sent_ms < c->purged_ms &&
            earliest_ms(c, m, TARGET_PURGED) > c->purged_ms)
            counters_add(c->cluster->counters, "routed_copies_spared", 1);
    }
}
