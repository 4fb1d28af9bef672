/* Finds stalled consumer groups; see stalls.h. */
#include "node/monitor/stalls.h"
#include "node/cluster/cluster.h"
#include "node/monitor/alert_table.h"
#include "node/monitor/record_probe.h"
#include "node/service/service.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum {
    FIRST_PROBE_MS = 30000, /* A group that commits more often costs no read. */
    PROBE_INTERVAL_MS = 10000,
};

/* A position that waits for a commit. Its times are those of its watch. */
struct suspect {
    struct stall_position position;
    uint64_t waiting_since_ms, deadline_ms;
};

/* A group with members. Its times are those of env_now_ms. */
struct stall {
    /* The findings of the current refresh. */
    bool is_observed, has_stalled_position;
    struct suspect first; /* The most overdue one that needs a probe. Its lag is 0 if there is none. */

    bool is_stalled;
    bool is_inherited; /* True in the first refresh, if the previous coordinator had raised the alert. */
    uint64_t moved_ms; /* The last refresh that found a commit in any partition. */
    int64_t producer_id;

    struct probe *probe; /* In flight, or NULL. */
    uint64_t next_probe_ms;
    struct suspect probed;
    enum { FOUND_NOTHING_YET, FOUND_RECORD, FOUND_NO_RECORD } finding; /* It lasts until the next refresh. */

    UT_hash_handle hh;
    char name[];
};

/* ---- probes ---- */

static void on_probed(struct probe **handle, const probe_result *result)
{
    struct stall *g = container_of(handle, struct stall, probe);
    if (result == NULL)
        return;
    g->finding = result->has_record ? FOUND_RECORD : FOUND_NO_RECORD;
    g->producer_id = result->blocking_producer_id;
    if (!result->has_record)
        g->next_probe_ms = 0; /* Another partition may have one. */
}

static void start_probe(struct service *s, struct stall *g)
{
    g->probed = g->first;
    const struct stall_position *at = &g->probed.position;
    g->next_probe_ms = env_now_ms(s->env) + PROBE_INTERVAL_MS;
    probe_start(s, at->leader_id, at->id, at->next_offset, &g->probe, on_probed);
}

/* ---- groups ---- */

static struct stall *find_or_add(struct stalls *all, const char *name)
{
    struct stall *g;
    HASH_FIND_STR(all->groups, name, g);
    if (g != NULL)
        return g;
    g = memory_zalloc(sizeof(*g) + strlen(name) + 1);
    memcpy(g->name, name, strlen(name));
    HASH_ADD_KEYPTR(hh, all->groups, g->name, strlen(name), g);
    g->producer_id = -1;
    /* After an election, the alert of the previous coordinator continues. */
    char key[ALERT_KEY_SIZE];
    alert_table_key(&(struct alert_condition){"group_stalled", .name = name}, key);
    g->is_inherited = alert_is_shown(alert_table_find(all->alerts, key));
    return g;
}

static void remove_group(struct stalls *all, struct stall *g)
{
    probe_stop(&g->probe);
    HASH_DEL(all->groups, g);
    free(g);
}

/* A finding is void if the position has moved since the start of the probe. */
static void apply_finding(const struct stall *g, const struct stall_position *position, struct stall_watch *w,
                          uint64_t now_ms)
{
    const struct stall_position *probed = &g->probed.position;
    if (w->waiting_since_ms != g->probed.waiting_since_ms || position->id.index != probed->id.index ||
        memcmp(position->id.topic, probed->id.topic, PARTITION_ID_TOPIC_SIZE) != 0)
        return;
    if (g->finding == FOUND_NO_RECORD)
        w->empty_end = probed->end_offset;
    else if (g->finding == FOUND_RECORD &&
             w->due_ms == 0) /* The record may be new, even if the lag is old. */
        w->due_ms = now_ms + w->patience_ms - FIRST_PROBE_MS;
}

/* A slow member works through a large batch of one partition at a time. While the group commits in other
 * partitions, a position therefore gets the longest patience. */
static bool is_overdue(const struct stall *g, const struct stall_watch *w, uint64_t now_ms)
{
    bool is_group_idle = now_ms - g->moved_ms >= w->patience_ms || g->moved_ms <= w->waiting_since_ms;
    return w->due_ms != 0 && now_ms >= w->due_ms + (is_group_idle ? 0 : STALL_MAX_MS - w->patience_ms);
}

/* Returns true if the position has a backlog and has not moved. An unknown lag neither begins nor ends a
 * stall. */
static bool update(struct stall *g, struct stall_watch *w, const struct stall_position *position,
                   uint64_t now_ms)
{
    if (position->has_moved) {
        w->patience_ms = min_u64(max_u64(2 * (now_ms - w->waiting_since_ms), STALL_MIN_MS), STALL_MAX_MS);
        w->empty_end = 0;
        g->moved_ms = now_ms;
    }
    if (position->has_moved || position->lag == 0 || position->end_offset == w->empty_end) {
        w->waiting_since_ms = now_ms;
        w->due_ms = 0;
        w->is_stalled = false;
        return false;
    }
    w->is_stalled |= position->lag > 0 && is_overdue(g, w, now_ms);
    return position->lag > 0;
}

void stalls_observe(struct stalls *all, const char *group, const struct stall_position *position,
                    struct stall_watch *w)
{
    struct stall *g = find_or_add(all, group);
    uint64_t now_ms = env_now_ms(all->service->env);
    if (w->refresh == 0 || w->refresh != all->refreshes) /* The wait begins with the subscription. */
        *w = (struct stall_watch){
            .waiting_since_ms = now_ms, .patience_ms = STALL_MIN_MS, .is_stalled = g->is_inherited};
    w->refresh = all->refreshes + 1;
    apply_finding(g, position, w, now_ms);
    bool needs_probe = update(g, w, position, now_ms) && position->leader_id != 0 &&
                       (w->is_stalled || now_ms - w->waiting_since_ms >= FIRST_PROBE_MS);
    /* A stalled position is probed for its cause. One with a known record yields to those without. */
    uint64_t deadline_ms = w->due_ms == 0 ? w->waiting_since_ms + w->patience_ms : UINT64_MAX;
    if (w->is_stalled)
        deadline_ms = 0;
    g->is_observed = true;
    g->has_stalled_position |= w->is_stalled;
    if (needs_probe && (g->first.position.lag == 0 || deadline_ms < g->first.deadline_ms))
        g->first = (struct suspect){*position, w->waiting_since_ms, deadline_ms};
}

void stalls_exclude(struct stalls *all, const char *group)
{
    struct stall *g;
    HASH_FIND_STR(all->groups, group, g);
    if (g != NULL)
        remove_group(all, g);
}

static bool is_probe_due(const struct stall *g, uint64_t now_ms)
{
    return g->first.position.lag > 0 && g->probe == NULL && now_ms >= g->next_probe_ms;
}

void stalls_evaluate(struct stalls *all)
{
    uint64_t now_ms = env_now_ms(all->service->env);
    struct stall *g, *next, *started[PROBES_MAX];
    unsigned in_flight = 0, count = 0;
    all->refreshes++;
    for (g = all->groups; g != NULL; g = g->hh.next)
        in_flight += g->probe != NULL;
    HASH_ITER (hh, all->groups, g, next) {
        if (!g->is_observed) {
            remove_group(all, g);
            continue;
        }
        g->is_stalled = g->has_stalled_position;
        g->is_observed = g->has_stalled_position = g->is_inherited = false;
        g->finding = FOUND_NOTHING_YET;
        if (in_flight + count < PROBES_MAX && is_probe_due(g, now_ms))
            start_probe(all->service, started[count++] = g);
        g->first.position.lag = 0;
    }
    for (unsigned i = 0; i < count; i++) { /* The other groups come first next time. */
        g = started[i];
        HASH_DEL(all->groups, g);
        HASH_ADD_KEYPTR(hh, all->groups, g->name, strlen(g->name), g);
    }
}

void stalls_each(const struct stalls *all, void (*each)(void *data, const char *group, int64_t producer_id),
                 void *data)
{
    for (const struct stall *g = all->groups; g != NULL; g = g->hh.next)
        if (g->is_stalled)
            each(data, g->name, g->producer_id);
}

static double count_stalled(void *data)
{
    const struct stalls *all = data;
    unsigned count = 0;
    for (const struct stall *g = all->groups; g != NULL; g = g->hh.next)
        count += g->is_stalled;
    return count;
}

void stalls_start(struct stalls *all, struct service *s, const struct alert_table *alerts)
{
    all->service = s;
    all->alerts = alerts;
    metrics_add_gauge(
        s->metrics, &all->metric, "flotilla_consumer_stalled_groups",
        "Consumer groups of this coordinator that have members and a backlog, and commit nothing.", "",
        count_stalled, all);
}

void stalls_stop(struct stalls *all)
{
    metrics_remove(&all->metric);
    while (all->groups != NULL)
        remove_group(all, all->groups);
}
