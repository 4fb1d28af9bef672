/* One node's copy of the cluster's log of events (docs/reference/alerts.md#events), in memory.
 *
 * The log keeps the highest version of each event, the newest EVENTS_PER_SUBJECT events of each subject, and
 * of those the newest of each class. That result does not depend on the order in which the events arrive, so
 * nodes that exchange their events agree. It also keeps a flapping node from displacing the events of other
 * nodes, and groups and alerts from displacing failures. */
#ifndef MONITOR_EVENTS_EVENT_LOG_H
#define MONITOR_EVENTS_EVENT_LOG_H

#include "proto/schema/monitor_peer.pb-c.h"
#include <jansson.h>
#include <stdbool.h>

typedef Flotilla__Monitor__Event cluster_event;

#define EVENT_TYPE(name)     FLOTILLA__MONITOR__EVENT__TYPE__##name
#define EVENT_SEVERITY(name) FLOTILLA__MONITOR__EVENT__SEVERITY__##name

enum event_class { EVENTS_OF_NODES, EVENTS_OF_GROUPS, EVENTS_OF_ALERTS, EVENT_CLASSES };

enum {
    EVENT_TYPES = EVENT_TYPE(RECORDS_MISSED) + 1,
    EVENTS_PER_SUBJECT = 32, /* A subject is a type with a node, a group or an alert's code. */
    EVENTS_PER_CLASS = 320,
    EVENTS_KEPT = EVENT_CLASSES * EVENTS_PER_CLASS,
    EVENT_TEXT_SIZE = 1024, /* Of each string, with its terminator. */
};

struct logged_event {
    cluster_event *event;
    uint64_t sequence;  /* That of the log, when it stored this version. */
    int64_t changed_ms; /* The cluster time from which clients of this node could see this version. */
};

/* The fields are read-only. A zeroed log is empty. */
struct event_log {
    struct logged_event entries[EVENTS_KEPT + 1]; /* Oldest first. */
    size_t count;
    uint64_t sequence; /* Counts the changes. */
    uint64_t digest;   /* Equal for logs with the same versions of the same events. */
};

enum event_class event_class_of(Flotilla__Monitor__Event__Type type);
/* Returns the name that clients see, such as "node_left". `type` is below EVENT_TYPES. */
const char *event_type_name(unsigned type);
/* Returns a new object, which the API and the topic __events share. Its time is a cluster time. */
json_t *event_to_json(const cluster_event *event);

/* Stores a copy, unless the event is invalid or the log has this version or a later one. Pointers to other
 * events become invalid. */
void event_log_put(struct event_log *log, const cluster_event *event, int64_t changed_ms);
void event_log_close(struct event_log *log);

#endif
