/* Implements the parts that all coordinators of a node share: metrics, membership logging and group
 * queries. */
#include "node/base/assert.h"
#include "node/coordinator/coordinator_internal.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* Rate limit for membership log messages, so a mass join cannot fill the disk. */
enum { LOG_LINES_PER_S = 50 };

/* ---- metrics ---- */

struct group_counts {
    const struct group_coordinator *coordinator;
    size_t groups, members;
};

/* Counts a classic group, unless a native group with the same name is already counted. */
static void count_classic(void *data, const struct classic_view *view)
{
    struct group_counts *counts = data;
    counts->groups += group_table_find(&counts->coordinator->state->groups, view->group) == NULL;
    counts->members += view->member_count;
}

static struct group_counts count_groups(const struct groups *g)
{
    struct group_counts counts = {0};
    LIST_FOR_EACH (node, &g->coordinators) {
        const struct group_coordinator *c = counts.coordinator =
            LIST_ITEM(node, struct group_coordinator, node);
        counts.groups += HASH_COUNT(c->state->groups.groups);
        counts.members += engine_member_count(c->engine);
        classic_each(classic_coordinator_groups(c->classic), count_classic, &counts);
    }
    return counts;
}

static double read_groups(void *data)
{
    return (double)count_groups(data).groups;
}

static double read_members(void *data)
{
    return (double)count_groups(data).members;
}

static double read_reconciling(void *data)
{
    const struct groups *g = data;
    size_t count = 0;
    LIST_FOR_EACH (node, &g->coordinators) {
        const struct group_coordinator *c = LIST_ITEM(node, struct group_coordinator, node);
        for (const struct consumer_group *stored = c->state->groups.groups; stored != NULL;
             stored = stored->hh.next)
            count += !consumer_group_is_stable(stored);
    }
    return (double)count;
}

static void add_metrics(struct groups *g)
{
    const struct groups_stats *s = &g->stats;
    const struct {
        const char *name, *help, *labels;
        const uint64_t *value;
    } counters[GROUPS_METRICS] = {
        {"flotilla_group_changes_total", "Consumer group membership changes.", "change=\"joined\"",
         &s->joined},
        {"flotilla_group_changes_total", "Consumer group membership changes.", "change=\"returned\"",
         &s->returned},
        {"flotilla_group_changes_total", "Consumer group membership changes.", "change=\"replaced\"",
         &s->replaced},
        {"flotilla_group_changes_total", "Consumer group membership changes.", "change=\"left\"", &s->left},
        {"flotilla_group_changes_total", "Consumer group membership changes.", "change=\"died\"", &s->died},
        {"flotilla_group_transitions_total",
         "Consumer group state transitions committed by this node as coordinator.", "", &s->steps},
        {"flotilla_group_offsets_expired_total", "Committed offsets deleted by expiry.", "",
         &s->expired_offsets},
    };
    for (unsigned i = 0; i < GROUPS_METRICS; i++)
        metrics_add_counter(g->options.metrics, &g->counters[i], counters[i].name, counters[i].help,
                            counters[i].labels, counters[i].value);
    metrics_add_gauge(g->options.metrics, &g->gauges[0], "flotilla_groups",
                      "Native and Kafka consumer groups that this node coordinates, including empty ones.",
                      "", read_groups, g);
    metrics_add_gauge(g->options.metrics, &g->gauges[1], "flotilla_group_members",
                      "Members of the groups that this node coordinates.", "", read_members, g);
    metrics_add_gauge(g->options.metrics, &g->gauges[2], "flotilla_groups_reconciling",
                      "Native consumer groups that have not reached their target assignment.", "",
                      read_reconciling, g);
}

static void remove_metrics(struct groups *g)
{
    for (unsigned i = 0; i < GROUPS_METRICS; i++)
        metrics_remove(&g->counters[i]);
    for (unsigned i = 0; i < GROUPS_GAUGES; i++)
        metrics_remove(&g->gauges[i]);
}

/* ---- create, destroy ---- */

struct groups *groups_create(const struct groups_options *options)
{
    struct groups *g = memory_zalloc(sizeof(*g));
    g->options = *options;
    g->options.classic.settings.node_bytes = &g->classic_bytes;
    g->machine = offsets_state_machine;
    g->machine.data = g;
    list_init(&g->coordinators);
    g->options.engine.env = g->options.classic.settings.env = options->env;
    groups_watch_limits(g);
    add_metrics(g);
    return g;
}

void groups_destroy(struct groups *g)
{
    ASSERT(list_empty(&g->coordinators) && g->classic_bytes == 0);
    limit_unwatch(g->options.env, g);
    remove_metrics(g);
    free(g);
}

const struct partition_state_machine *groups_state_machine(const struct groups *g)
{
    return &g->machine;
}

const struct groups_stats *groups_stats(const struct groups *g)
{
    return &g->stats;
}

/* ---- membership logging ---- */

static const char *const changes[] = {
    [MEMBER_JOINED] = "a member joined",
    [MEMBER_RETURNED] = "a member reconnected",
    [MEMBER_REPLACED] = "a static member was replaced",
    [MEMBER_LEFT] = "a member left",
    [MEMBER_DIED] = "a member timed out",
};

static void count_log_event(struct groups_stats *s, enum engine_change change)
{
    uint64_t *counters[] = {
        [MEMBER_JOINED] = &s->joined, [MEMBER_RETURNED] = &s->returned, [MEMBER_REPLACED] = &s->replaced,
        [MEMBER_LEFT] = &s->left,     [MEMBER_DIED] = &s->died,
    };
    (*counters[change])++;
}

static bool may_log(struct groups *g)
{
    uint64_t second = env_now_ms(g->options.env) / 1000;
    if (second != g->log_window_s) {
        if (g->log_suppressed > 0)
            LOG(g->options.logger, LOG_INFO, "membership log messages suppressed by rate limit",
                "lines_left_out=%u", g->log_suppressed);
        g->log_window_s = second;
        g->log_lines = g->log_suppressed = 0;
    }
    if (g->log_lines == LOG_LINES_PER_S) {
        g->log_suppressed++;
        return false;
    }
    g->log_lines++;
    return true;
}

void groups_log_event(struct groups *g, const struct engine_log_event *n)
{
    char group[GROUP_NAME_MAX * 4 + 3], member[GROUP_CLASSIC_ID_MAX * 4 + 3],
        instance[GROUP_NAME_MAX * 4 + 3];
    char reason[96];
    count_log_event(&g->stats, n->change);
    if (!may_log(g))
        return;
    LOG(g->options.logger, LOG_INFO, changes[n->change],
        "consumer_group=%s member=%s instance=%s members=%zu epoch=%" PRId64 " reason=%s",
        logger_quote(group, sizeof(group), n->group), logger_quote(member, sizeof(member), n->member_id),
        logger_quote(instance, sizeof(instance), n->instance_id), n->members, n->epoch,
        logger_quote(reason, sizeof(reason), n->reason));
}

void groups_observe_rebalances(struct groups *g, rebalance_observer observer, void *data)
{
    g->rebalanced = observer;
    g->rebalanced_data = data;
}

void groups_note_rebalance(struct groups *g, const char *group, size_t members, uint64_t duration_ms)
{
    if (g->rebalanced != NULL)
        g->rebalanced(g->rebalanced_data, group, members, duration_ms);
}

void groups_note_classic(struct groups *g, const char *group, const char *member_id, const char *message,
                         int32_t generation, size_t members)
{
    char name[GROUP_NAME_MAX * 4 + 3], member[512];
    if (!may_log(g))
        return;
    LOG(g->options.logger, LOG_INFO, message, "consumer_group=%s member=%s members=%zu generation=%" PRId32,
        logger_quote(name, sizeof(name), group), logger_quote(member, sizeof(member), member_id), members,
        generation);
}

/* ---- queries ---- */

/* Returns the name by which the members know their assignor. An empty name selects the default one, which
 * Kafka's consumers call "uniform". */
static const char *assignor_name(const struct consumer_group *g)
{
    if (g->members == NULL || (g->assignor[0] != '\0' && strcmp(g->assignor, "sticky") != 0))
        return g->assignor;
    for (const struct consumer_member *m = g->members; m != NULL; m = m->hh.next)
        if (!m->value->polls)
            return "sticky";
    return "uniform";
}

/* Native members and those of KIP-848 share one engine, so only the members reveal the protocol. */
static const char *protocol_name(const struct consumer_group *g)
{
    bool has_native = false, has_kafka = false;
    for (const struct consumer_member *m = g->members; m != NULL; m = m->hh.next) {
        has_kafka |= m->value->polls;
        has_native |= !m->value->polls;
    }
    if (has_kafka)
        return has_native ? "mixed" : "consumer";
    return has_native ? "native" : "";
}

static struct group_info describe(const char *name, const struct consumer_group *g)
{
    struct group_info info = {.name = name, .protocol = "", .assignor = "", .group = g};
    if (g == NULL)
        return info;
    info.protocol = protocol_name(g);
    info.assignor = assignor_name(g);
    info.epoch = g->epoch;
    info.members = consumer_group_size(g);
    if (info.members > 0)
        info.state = consumer_group_is_stable(g) ? GROUP_STATE_STABLE : GROUP_STATE_RECONCILING;
    return info;
}

static bool has_classic_state(const struct group_coordinator *c, const char *name)
{
    struct classic_view view;
    if (!classic_get_view(classic_coordinator_groups(c->classic), name, &view))
        return false;
    classic_view_close(&view);
    return true;
}

/* A name can be in the native table, among the classic groups and in the table of offsets. It is listed from
 * the first of these that has it. */
struct listing {
    const struct group_coordinator *coordinator;
    void (*each)(void *data, const char *name);
    void *data;
};

static void list_unless_native(const struct listing *l, const char *name)
{
    if (group_table_find(&l->coordinator->state->groups, name) == NULL)
        l->each(l->data, name);
}

static void list_classic(void *listing, const struct classic_view *view)
{
    list_unless_native(listing, view->group);
}

static void list_with_offsets(void *data, const char *name)
{
    const struct listing *l = data;
    if (!has_classic_state(l->coordinator, name))
        list_unless_native(l, name);
}

void coordinator_each_group(const struct group_coordinator *c, void (*each)(void *data, const char *name),
                            void *data)
{
    struct listing l = {c, each, data};
    for (const struct consumer_group *g = c->state->groups.groups; g != NULL; g = g->hh.next)
        each(data, g->name);
    if (!env_sabotaged(c->service->options.env, SABOTAGE_CLASSIC_GROUPS_UNLISTED))
        classic_each(classic_coordinator_groups(c->classic), list_classic, &l);
    offsets_table_each_group(c->state->offsets, list_with_offsets, &l);
}

bool coordinator_find_group(const struct group_coordinator *c, const char *name, struct group_info *info)
{
    const struct consumer_group *g = group_table_find(&c->state->groups, name);
    *info = describe(name, g);
    return g != NULL || offsets_table_has_group(c->state->offsets, name);
}

double coordinator_fullness(const struct group_coordinator *c)
{
    size_t count =
        max_size(HASH_COUNT(c->state->groups.groups), offsets_table_group_count(c->state->offsets));
    count = max_size(count, HASH_COUNT(c->state->classic.entries));
    uint32_t count_max = c->service->options.engine.groups_max;
    return count_max != 0 ? (double)count / count_max : 0;
}

bool coordinator_knows_group(const struct group_coordinator *c, const char *name)
{
    return group_table_find(&c->state->groups, name) != NULL ||
           offsets_table_has_group(c->state->offsets, name) || has_classic_state(c, name);
}

bool coordinator_is_native(const struct group_coordinator *c, const char *name)
{
    const struct consumer_group *g = group_table_find(&c->state->groups, name);
    return g != NULL && (g->members != NULL || !has_classic_state(c, name));
}

/* Adds the topics that the regular expressions of the group select. Every partition of a selected topic is in
 * the target of some member, so no expression needs to be matched again. */
static void add_targets(const struct group_coordinator *c, const struct consumer_group *g,
                        struct subscriptions *out)
{
    const struct groups_options *o = &c->service->options;
    for (const struct consumer_member *m = g->members; m != NULL; m = m->hh.next)
        for (size_t i = 0; i < m->share.target.count; i++)
            if (m->share.target.items[i].partition == 0)
                subscriptions_add_topic(out, o->topic_name(o->data, m->share.target.items[i].topic_id));
}

static void add_native_subscriptions(const struct group_coordinator *c, const struct consumer_group *g,
                                     struct group_subscriptions *out)
{
    bool has_regex = false;
    out->stable = consumer_group_is_stable(g);
    for (const struct consumer_member *m = g->members; m != NULL; m = m->hh.next) {
        if (m->value == NULL)
            continue;
        subscriptions_add_native(&out->topics, m->value);
        has_regex |= m->value->regex[0] != '\0';
    }
    if (has_regex)
        add_targets(c, g, &out->topics);
}

static void add_classic_subscriptions(const struct classic_view *view, struct group_subscriptions *out)
{
    if (view->member_count == 0)
        return;
    out->stable = view->state == CLASSIC_STABLE;
    out->not_consumers = strcmp(view->protocol_type, CONSUMER_PROTOCOL_TYPE) != 0;
    out->topics.unknown |= out->not_consumers;
    /* Until the group has chosen a protocol, the subscriptions are empty and fail to decode, which marks the
     * set as unknown. */
    for (size_t i = 0; i < view->member_count; i++)
        subscriptions_add_classic(&out->topics, view->members[i].subscription.data,
                                  view->members[i].subscription.size);
}

void coordinator_subscriptions(const struct group_coordinator *c, const char *group,
                               struct group_subscriptions *out)
{
    const struct consumer_group *native = group_table_find(&c->state->groups, group);
    struct classic_view view;
    /* A native member that is joining is not in the table yet. */
    *out = (struct group_subscriptions){.topics.unknown = !engine_is_idle(c->engine, group)};
    if (native != NULL && native->members != NULL)
        add_native_subscriptions(c, native, out);
    if (classic_get_view(classic_coordinator_groups(c->classic), group, &view)) {
        add_classic_subscriptions(&view, out);
        classic_view_close(&view);
    }
}

bool coordinator_is_subscribed(const struct group_coordinator *c, const struct subscriptions *topics,
                               const uint8_t topic_id[TOPIC_ID_SIZE])
{
    const struct groups_options *o = &c->service->options;
    const char *name = o->topic_name(o->data, topic_id);
    return name == NULL || subscriptions_include(topics, name);
}

uint64_t coordinator_heartbeat_age_ms(const struct group_coordinator *c, const char *group,
                                      const char *member_id)
{
    return engine_heartbeat_age_ms(c->engine, group, member_id, coordinator_time(c));
}
