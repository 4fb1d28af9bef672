/* Decides which observations become events, so that the log has each once, although many nodes make it. */
#include "node/cluster/cluster.h"
#include "node/env/sabotage.h"
#include "node/monitor/events/internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "proto/util/utf8.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    DRAFTS_PER_CLASS = 128,
    TURN_MS = 1000, /* A witness leaves this much time to each one before it. */
    /* All nodes tick together. The witnesses act at different moments of a tick, so that one whose
     * observation is late does not record it at the same time as the next. */
    SLOTS = 4,
    SLOT_MS = 100,
    SUMMARY_MS = 30000,    /* A summary ends after this time, even if its observations continue. */
    LAST_CHANGE_MS = 1000, /* After the end of a summary. It is below the wait of event_writer.c. */
    CLOCK_ERROR_MS = 100,  /* Between the cluster times of two nodes. */
    /* A leader that is frozen or cut off learns of its successor up to this much later than the others, even
     * if it is not blind. */
    LATE_MOVE_MS = 2000,
};

/* ---- observations ---- */

struct event_draft *draft_create(struct cluster_events *e, Flotilla__Monitor__Event__Type type,
                                 uint32_t host_id, uint64_t since_ms)
{
    if (e->draft_counts[event_class_of(type)] == DRAFTS_PER_CLASS)
        return NULL;
    struct event_draft *d = memory_zalloc(sizeof(*d));
    flotilla__monitor__event__init(&d->event);
    d->event.type = type;
    d->event.node = host_id;
    d->event.message = d->message;
    d->event.name = d->name;
    d->event.subject = d->subject;
    d->created_ms = d->until_ms = d->open_until_ms = events_now_ms(e);
    d->since_ms = min_u64(since_ms, d->until_ms);
    d->blind_since_ms = hosts_is_blind(e) ? e->blind_since_ms : 0;
    d->has_changed = true;
    e->draft_counts[event_class_of(type)]++;
    list_push(&e->drafts, &d->node);
    return d;
}

struct event_draft *draft_extend(struct cluster_events *e, Flotilla__Monitor__Event__Type type,
                                 uint32_t host_id, const char *name, uint64_t since_ms, uint64_t quiet_ms)
{
    const uint64_t now_ms = events_now_ms(e);
    struct event_draft *d = NULL;
    LIST_FOR_EACH (node, &e->drafts) {
        struct event_draft *other = LIST_ITEM(node, struct event_draft, node);
        if (other->event.type == type && other->event.node == host_id && now_ms < other->open_until_ms &&
            strcmp(other->name, name) == 0)
            d = other;
    }
    if (d == NULL && (d = draft_create(e, type, host_id, since_ms)) == NULL)
        return NULL;
    snprintf(d->name, sizeof(d->name), "%s", name);
    d->since_ms = min_u64(d->since_ms, since_ms);
    d->until_ms = now_ms;
    d->open_until_ms = min_u64(now_ms + quiet_ms, d->created_ms + SUMMARY_MS);
    d->has_changed = true;
    return d;
}

void draft_describe(struct event_draft *d, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(d->message, sizeof(d->message), format, arguments);
    va_end(arguments);
    utf8_repair(d->message);
}

static void remove_draft(struct cluster_events *e, struct event_draft *d)
{
    e->draft_counts[event_class_of(d->event.type)]--;
    list_remove(&d->node);
    free(d);
}

/* ---- comparing a draft with the log ---- */

static int64_t cluster_time_at(const struct cluster_events *e, uint64_t ms)
{
    return (int64_t)ms + e->clock_offset_ms;
}

const cluster_event *events_find_newest(const struct cluster_events *e,
                                        bool (*matches)(const cluster_event *event, const void *data),
                                        const void *data)
{
    for (size_t i = e->log.count; i-- > 0;)
        if (matches(e->log.entries[i].event, data))
            return e->log.entries[i].event;
    return NULL;
}

static bool is_same_alert(const cluster_event *event, const void *data)
{
    const struct event_draft *d = data;
    return event->type == EVENT_TYPE(ALERT) && strcmp(event->name, d->name) == 0 &&
           strcmp(event->subject, d->subject) == 0;
}

static bool is_news_of_alert(const struct cluster_events *e, const struct event_draft *d)
{
    const cluster_event *last = events_find_newest(e, is_same_alert, d);
    return (last != NULL && last->fires) != d->event.fires &&
           e->confirm(e->confirm_data, d->name, d->subject, d->event.fires);
}

struct comparison {
    const struct event_draft *draft;
    uint32_t self;
    int64_t since_ms, until_ms; /* Cluster times. */
};

static bool is_same_observation(const cluster_event *event, const void *data)
{
    const struct comparison *c = data;
    const struct event_draft *d = c->draft;
    /* A return is recorded at its end, but describes the absence before it. */
    int64_t since_ms =
        event->time_ms - (event->type == EVENT_TYPE(NODE_RETURNED) ? (int64_t)event->duration_ms : 0);
    if (event->type != d->event.type || event->author == c->self || since_ms > c->until_ms ||
        event->end_ms < c->since_ms)
        return false;
    if (event->type != EVENT_TYPE(LEADERS_MOVED))
        return event->node == d->event.node;
    if (strcmp(d->name, MOVES_OF_OUTAGE) == 0)
        return event->severity == EVENT_SEVERITY(WARNING);
    /* The author of an earlier summary may be the node that stops, which cannot add its own transfers. */
    if (strcmp(d->name, MOVES_OF_STOP) == 0 && strcmp(event->name, MOVES_OF_STOP) != 0)
        return false;
    /* This node may have missed the failure or the stop that has moved the leaders. */
    return (d->sources.count == 1 && event->node == d->sources.ids[0]) ||
           (d->event.node == 0 && event->name[0] == '\0' && event->severity == EVENT_SEVERITY(INFO));
}

/* Two nodes have seen the same thing if their periods overlap. */
static bool is_news(const struct cluster_events *e, const struct event_draft *d)
{
    if (d->event.type == EVENT_TYPE(ALERT))
        return is_news_of_alert(e, d);
    uint64_t since_ms = d->blind_since_ms != 0 ? min_u64(d->since_ms, d->blind_since_ms) : d->since_ms;
    int64_t margin_ms = d->event.type == EVENT_TYPE(LEADERS_MOVED) ? LATE_MOVE_MS : CLOCK_ERROR_MS;
    const struct comparison c = {d, events_self(e), cluster_time_at(e, since_ms) - margin_ms,
                                 cluster_time_at(e, d->until_ms) + CLOCK_ERROR_MS};
    return events_find_newest(e, is_same_observation, &c) == NULL ||
           env_sabotaged(e->service->env, SABOTAGE_EVENT_OF_EACH_WITNESS);
}

/* ---- recording ---- */

static void record(struct cluster_events *e, struct event_draft *d)
{
    cluster_event event = d->event;
    if (d->event.version == 0) {
        d->event.id = event.id = e->last_id += UINT64_C(0x9e3779b97f4a7c15);
        e->recorded[event.type]++;
    }
    event.version = ++d->event.version;
    event.author = events_self(e);
    event.time_ms =
        cluster_time_at(e, d->since_ms + (event.type == EVENT_TYPE(NODE_RETURNED) ? event.duration_ms : 0));
    event.end_ms = cluster_time_at(e, d->until_ms);
    d->final_ms = d->open_until_ms;
    event.final_ms = cluster_time_at(e, d->final_ms);
    if (event.node == 0 && d->sources.count == 1 && strcmp(d->name, MOVES_OF_OUTAGE) != 0)
        event.node = d->sources.ids[0];
    d->has_changed = false;
    event_log_put(&e->log, &event, cluster_time_ms(e->service->cluster));
}

static bool has_one_witness(const struct event_draft *d)
{
    return d->event.type == EVENT_TYPE(GROUP_REBALANCED) || d->event.type == EVENT_TYPE(RECORDS_MISSED) ||
           d->event.type == EVENT_TYPE(NODE_ISOLATED) ||
           (d->event.type == EVENT_TYPE(NODE_RETURNED) && d->event.node == 0);
}

/* A node that is about to stop could not complete a summary. */
static bool may_record(struct cluster_events *e)
{
    return (!hosts_is_blind(e) || env_sabotaged(e->service->env, SABOTAGE_EVENT_BLAMES_PEERS)) &&
           !rpc_peer_status(e->service->rpc, events_self(e)).is_stopping;
}

/* Returns true if the draft is no longer needed. */
static bool advance(struct cluster_events *e, struct event_draft *d)
{
    const uint64_t now_ms = events_now_ms(e);
    /* After a stall, __events may have the recorded version, so the changes need a new id. */
    if (d->has_changed && now_ms > d->final_ms + LAST_CHANGE_MS)
        d->event.version = 0;
    if (d->event.version == 0 && !has_one_witness(d)) {
        if (!is_news(e, d))
            return true;
        if (!may_record(e) || now_ms - d->created_ms < (uint64_t)hosts_rank(e, d->event.node) * TURN_MS)
            return false;
    }
    if (d->has_changed)
        record(e, d);
    return now_ms >= d->open_until_ms;
}

static void on_turn(struct env_timer *timer)
{
    struct cluster_events *e = container_of(timer, struct cluster_events, turn);
    const uint64_t sequence = e->log.sequence;
    const int64_t offset_ms = cluster_time_ms(e->service->cluster) - (int64_t)events_now_ms(e);
    /* Both clocks are rounded, which must not reorder the events of one millisecond. */
    if (llabs(offset_ms - e->clock_offset_ms) > 2)
        e->clock_offset_ms = offset_ms;
    for (struct list *node = list_first(&e->drafts), *next; node != &e->drafts; node = next) {
        struct event_draft *d = LIST_ITEM(node, struct event_draft, node);
        next = node->next;
        if (advance(e, d))
            remove_draft(e, d);
    }
    if (e->log.sequence != sequence)
        exchange_push(e, sequence);
}

void drafts_tick(struct cluster_events *e)
{
    if (!list_empty(&e->drafts) && cluster_clock_trusted(e->service->cluster) && !env_timer_running(&e->turn))
        env_timer_start(e->service->env, &e->turn, hosts_rank(e, 0) % SLOTS * (SLOT_MS * NS_PER_MS), on_turn);
}

void drafts_close(struct cluster_events *e)
{
    env_timer_stop(e->service->env, &e->turn);
    while (!list_empty(&e->drafts))
        remove_draft(e, LIST_ITEM(list_first(&e->drafts), struct event_draft, node));
}
