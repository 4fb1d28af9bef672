/* Keeps the events in order and within their quotas; see event_log.h. */
#include "node/monitor/events/event_log.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "proto/util/utf8.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum event_class event_class_of(Flotilla__Monitor__Event__Type type)
{
    if (type == EVENT_TYPE(ALERT) ||
        type == EVENT_TYPE(RECORDS_MISSED)) /* Rebalances must not displace it. */
        return EVENTS_OF_ALERTS;
    return type == EVENT_TYPE(GROUP_REBALANCED) ? EVENTS_OF_GROUPS : EVENTS_OF_NODES;
}

const char *event_type_name(unsigned type)
{
    static const char *const names[EVENT_TYPES] = {
        [EVENT_TYPE(NODE_LEFT)] = "node_left",
        [EVENT_TYPE(NODE_RETURNED)] = "node_returned",
        [EVENT_TYPE(NODE_ISOLATED)] = "node_isolated",
        [EVENT_TYPE(LEADERS_MOVED)] = "leaders_moved",
        [EVENT_TYPE(REPLICAS_CAUGHT_UP)] = "replicas_caught_up",
        [EVENT_TYPE(GROUP_REBALANCED)] = "group_rebalanced",
        [EVENT_TYPE(ALERT)] = "alert",
        [EVENT_TYPE(RECORDS_MISSED)] = "records_missed",
    };
    return names[type];
}

static void set_known(json_t *object, const char *name, uint64_t value)
{
    if (value != 0)
        json_object_set_new(object, name, json_integer((json_int_t)value));
}

json_t *event_to_json(const cluster_event *e)
{
    static const char *const severities[] = {"info", "warning", "error"};
    char id[17];
    snprintf(id, sizeof(id), "%016" PRIx64, e->id);
    json_t *object =
        json_pack("{ss ss sI ss ss}", "id", id, "type", event_type_name(e->type), "time_ms",
                  (json_int_t)e->time_ms, "severity", severities[e->severity], "message", e->message);
    set_known(object, "duration_ms", e->duration_ms);
    set_known(object, "node", e->node);
    if (e->type == EVENT_TYPE(ALERT)) {
        json_object_update_new(object, json_pack("{ss ss ss}", "code", e->name, "state",
                                                 e->fires ? "firing" : "resolved", "subject", e->subject));
    } else if (e->type == EVENT_TYPE(RECORDS_MISSED)) {
        json_object_update_new(object,
                               json_pack("{ss sI}", "group", e->name, "records", (json_int_t)e->records));
    } else if (e->type != EVENT_TYPE(GROUP_REBALANCED)) {
        set_known(object, "partitions", e->count);
    } else if (e->name[0] != '\0') {
        json_object_update_new(object,
                               json_pack("{ss sI}", "group", e->name, "members", (json_int_t)e->members));
    }
    return object;
}

static bool is_text(const char *text)
{
    size_t size = strlen(text);
    return size < EVENT_TEXT_SIZE && utf8_span(text, size) == size;
}

/* The bound keeps sums of times from overflowing, and is exact in JSON. */
static bool is_time(uint64_t ms)
{
    return ms < UINT64_C(1) << 53;
}

static bool is_valid(const cluster_event *e)
{
    return (unsigned)e->type < EVENT_TYPES && (unsigned)e->severity <= EVENT_SEVERITY(ERROR) &&
           is_text(e->message) && is_text(e->name) && is_text(e->subject) && is_time((uint64_t)e->time_ms) &&
           is_time((uint64_t)e->end_ms) && is_time((uint64_t)e->final_ms) && is_time(e->duration_ms);
}

/* Leaves out the fields of later versions, because their size has no limit. */
static cluster_event *copy_event(const cluster_event *event)
{
    cluster_event known = *event;
    known.base.n_unknown_fields = 0;
    uint8_t *packed = memory_alloc(flotilla__monitor__event__get_packed_size(&known) + 1);
    cluster_event *copy =
        flotilla__monitor__event__unpack(NULL, flotilla__monitor__event__pack(&known, packed), packed);
    ASSERT(copy != NULL);
    free(packed);
    return copy;
}

static uint64_t digest_of(const cluster_event *e)
{
    return (e->id ^ e->id >> 29) * (2 * (uint64_t)e->version + 1);
}

/* Events of the same millisecond follow the order of their types, in which a cause precedes its effects. */
static bool precedes(const cluster_event *a, const cluster_event *b)
{
    if (a->time_ms != b->time_ms)
        return a->time_ms < b->time_ms;
    return a->type != b->type ? a->type < b->type : a->id < b->id;
}

static bool share_subject(const cluster_event *a, const cluster_event *b)
{
    return a->type == b->type && a->node == b->node && strcmp(a->name, b->name) == 0;
}

static bool share_class(const cluster_event *a, const cluster_event *b)
{
    return event_class_of(a->type) == event_class_of(b->type);
}

static void remove_at(struct event_log *log, size_t index)
{
    struct logged_event *entry = &log->entries[index];
    log->digest -= digest_of(entry->event);
    flotilla__monitor__event__free_unpacked(entry->event, NULL);
    memmove(entry, entry + 1, (--log->count - index) * sizeof(*entry));
}

/* Removes the oldest of the events that are related to `added`, if there are more than `quota`. */
static void enforce_quota(struct event_log *log, const cluster_event *added, size_t quota,
                          bool (*are_related)(const cluster_event *a, const cluster_event *b))
{
    size_t related = 0;
    for (size_t i = log->count; i-- > 0;)
        if (are_related(log->entries[i].event, added) && ++related > quota)
            remove_at(log, i);
}

void event_log_put(struct event_log *log, const cluster_event *event, int64_t changed_ms)
{
    if (!is_valid(event))
        return;
    for (size_t i = log->count; i-- > 0;) {
        if (log->entries[i].event->id != event->id)
            continue;
        if (log->entries[i].event->version >= event->version)
            return;
        remove_at(log, i);
        break;
    }

    size_t index = log->count++;
    for (; index > 0 && precedes(event, log->entries[index - 1].event); index--)
        log->entries[index] = log->entries[index - 1];
    log->entries[index] = (struct logged_event){copy_event(event), ++log->sequence, changed_ms};
    log->digest += digest_of(event);

    enforce_quota(log, event, EVENTS_PER_SUBJECT, share_subject);
    enforce_quota(log, event, EVENTS_PER_CLASS, share_class);
    ASSERT(log->count <= EVENTS_KEPT);
}

void event_log_close(struct event_log *log)
{
    while (log->count > 0)
        remove_at(log, log->count - 1);
}
