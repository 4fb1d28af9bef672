/* Implements message_history.h. */
#include "node/monitor/trace/message_history.h"
#include "node/monitor/trace/timeline.h"
#include "node/monitor/trace/traced_log.h"
#include "node/queue/history/event.h"
#include "node/queue/table/table.h"
#include "node/service/queue_access.h"
#include "node/session/authorize.h"
#include <stdlib.h>

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

/* The checks of events against messages in one trace. They hold the event loop for some milliseconds. */
enum { COMPARISONS_MAX = 4 * 1000 * 1000, SHOWN_EVENTS_MAX = 20000 };

struct found_event {
    struct stored_event place;
    struct message_event event;
};

static int compare_places(const void *left, const void *right)
{
    const struct stored_event *a = left, *b = right;
    return a->log_id != b->log_id       ? COMPARE(a->log_id, b->log_id)
           : a->queue_id != b->queue_id ? COMPARE(a->queue_id, b->queue_id)
           : a->index != b->index       ? COMPARE(a->index, b->index)
                                        : COMPARE(a->ordinal, b->ordinal);
}

/* Stores the events in `list`, in the order of their logs and without the replicas' copies. */
static size_t sort_events(const struct findings *f, struct bytes *list)
{
    struct reader r;
    struct found_event e;
    for (reader_init(&r, f->events.data, f->events.size); stored_event_read(&r, &e.place, &e.event);)
        bytes_append(list, &e, sizeof e);
    struct found_event *all = (void *)list->data;
    const size_t count = list->size / sizeof e;
    size_t kept = 0;
    if (count > 0)
        qsort(all, count, sizeof e, compare_places);
    for (size_t i = 0; i < count; i++)
        if (kept == 0 || compare_places(&all[kept - 1], &all[i]) != 0)
            all[kept++] = all[i];
    return kept;
}

/* ---- deleted messages ---- */

static Flotilla__Trace__Message *find_message(const struct findings *f, uint64_t log_id, int64_t offset)
{
    for (size_t i = 0; i < f->found.n_messages; i++)
        if (f->found.messages[i]->log_id == log_id && f->found.messages[i]->event_offset == offset)
            return f->found.messages[i];
    return NULL;
}

static bool has_queue(const Flotilla__Trace__Message *m, uint64_t queue_id)
{
    for (size_t i = 0; i < m->n_queues; i++)
        if (m->queues[i]->id == queue_id)
            return true;
    return false;
}

static void add_deleted(struct findings *f, const struct session *session, const struct found_event *e)
{
    static const char *const arrivals[] = {[ARRIVAL_PUBLISHED] = TRACE_PUBLISHED,
                                           [ARRIVAL_DEAD_LETTER] = TRACE_DEAD_LETTERED,
                                           [ARRIVAL_REDRIVEN] = TRACE_REDRIVEN};
    struct traced_log log;
    const struct queue_meta *q;
    Flotilla__Trace__Message *m = find_message(f, e->place.log_id, e->event.first);
    if ((m != NULL && (!m->is_absent || has_queue(m, e->place.queue_id))) ||
        e->event.cause > ARRIVAL_REDRIVEN || !traced_log_find(&log, session, e->place.log_id) ||
        (q = traced_log_queue(&log, e->place.queue_id)) == NULL ||
        authorize_queue(session, NULL, ACL_READ, q->vhost, q->name) != 0)
        return;
    if (m == NULL) {
        m = findings_allocate(f, sizeof *m);
        flotilla__trace__message__init(m);
        m->name = findings_text(f, log.topic != NULL ? log.topic->name : q->name);
        m->vhost = findings_text(f, log.topic != NULL ? "" : q->vhost);
        m->partition = log.partition;
        m->offset = e->event.first + log.first_offset;
        m->timestamp_ms = e->event.other_ms;
        m->event = findings_text(f, arrivals[e->event.cause]);
        m->log_id = log.id;
        m->event_offset = e->event.first;
        m->is_absent = true;
        findings_add_message(f, m);
    }
    traced_log_add_queue(m, q,
                         &(struct message_fate){MESSAGE_FATE_SETTLED, .level = e->event.level,
                                                .record_due_ms = e->event.due_ms},
                         f);
}

void message_history_add_deleted(struct findings *f, const struct session *session,
                                 Flotilla__Trace__PeerRequest *request)
{
    struct bytes list = {0};
    const size_t count = sort_events(f, &list);
    const struct found_event *all = (const void *)list.data;
    for (size_t i = 0; i < count && !f->is_full; i++) {
        if (i * f->found.n_messages > COMPARISONS_MAX) {
            findings_add_problem(f, TOO_MANY_EVENTS);
            break;
        }
        add_deleted(f, session, &all[i]);
    }
    bytes_close(&list);
    bytes_clear(&f->events);

    request->key_logs = findings_allocate(f, (f->found.n_messages + 1) * sizeof *request->key_logs);
    request->key_offsets = findings_allocate(f, (f->found.n_messages + 1) * sizeof *request->key_offsets);
    for (size_t i = 0; i < f->found.n_messages; i++) {
        if (f->found.messages[i]->n_queues == 0)
            continue;
        request->key_logs[request->n_key_logs++] = f->found.messages[i]->log_id;
        request->key_offsets[request->n_key_offsets++] = f->found.messages[i]->event_offset;
    }
}

/* ---- the history of a message in one queue ---- */

struct story {
    struct findings *findings;
    const struct session *session;
    bool sees_all_users;
    size_t shown; /* In the whole trace. */

    Flotilla__Trace__Queue *queue;
    uint32_t deliveries; /* The number of the latest one. */
    uint32_t deliveries_before_redrive;
    bool is_held;    /* That delivery has no recorded end. */
    const char *end; /* The state, if the latest event is an end. */
};

static Flotilla__Trace__Event *append(struct story *s, const char *type, int64_t time_ms)
{
    Flotilla__Trace__Queue *q = s->queue;
    Flotilla__Trace__Event *e = findings_allocate(s->findings, sizeof *e);
    flotilla__trace__event__init(e);
    e->type = (char *)type;
    e->time_ms = time_ms;
    q->events = findings_grow(s->findings, q->events, q->n_events);
    q->events[q->n_events++] = e;
    s->shown++;
    return e;
}

static Flotilla__Trace__Event *latest_if(const struct story *s, const char *type)
{
    Flotilla__Trace__Event *e = s->queue->n_events > 0 ? s->queue->events[s->queue->n_events - 1] : NULL;
    return e != NULL && strcmp(e->type, type) == 0 ? e : NULL;
}

static char *reason_text(const char *name)
{
    return (char *)(name != NULL ? name : protobuf_c_empty_string);
}

static char *copy_of(struct story *s, struct event_text text)
{
    return findings_copy(s->findings, text.size > 0 ? text.data : "", text.size);
}

/* As in the list of consumers, another user's client needs the right to describe the cluster. */
static void name_client(struct story *s, const struct message_event *from, Flotilla__Trace__Event *to)
{
    char *user = copy_of(s, from->user);
    if (!s->sees_all_users && !(s->session->is_authenticated && strcmp(user, s->session->user) == 0))
        return;
    to->user = user;
    to->consumer = copy_of(s, from->client);
    to->address = copy_of(s, from->address);
}

static void add_delivery(struct story *s, const struct message_event *from)
{
    if (s->is_held && from->deliveries == s->deliveries && latest_if(s, "delivered") != NULL)
        s->queue->n_events--; /* Only an unsent delivery gives its number back. */
    else if (s->is_held || from->deliveries > s->deliveries + 1)
        append(s, TRACE_UNKNOWN, 0);
    Flotilla__Trace__Event *e = append(s, "delivered", from->time_ms);
    e->delivery = from->deliveries;
    name_client(s, from, e);
}

static void add_end(struct story *s, const struct message_event *from)
{
    s->end = message_end_name(from->cause);
    const bool has_moved =
        from->cause == TOTAL_DEAD_LETTERED || from->cause == TOTAL_REMOVED + QUEUE_RULE_REDRIVE;
    const Flotilla__Trace__Event *departure = has_moved ? latest_if(s, "moving") : NULL;
    s->queue->n_events -= departure != NULL;
    Flotilla__Trace__Event *e = append(s, s->end, from->time_ms);
    e->reason = departure != NULL ? departure->reason : reason_text(message_end_rule(from->cause));
    name_client(s, from, e);
}

static void add_edit(struct story *s, const struct message_event *from)
{
    static const char *const parts[] = {
        [EDITED_BODY] = "body", [EDITED_KEY] = "key", [EDITED_HEADERS] = "headers"};
    Flotilla__Trace__Event *e = append(s, "edited", from->time_ms);
    for (unsigned part = EDITED_BODY; part <= EDITED_HEADERS; part *= 2) {
        if ((from->cause & part) == 0)
            continue;
        e->changed = findings_grow(s->findings, e->changed, e->n_changed);
        e->changed[e->n_changed++] = (char *)parts[part];
    }
    e->has_value = (from->cause & EDITED_BODY) != 0;
    e->value = (ProtobufCBinaryData){from->body.size, (uint8_t *)copy_of(s, from->body)};
    name_client(s, from, e);
}

static void add_event(struct story *s, const struct message_event *from)
{
    Flotilla__Trace__Event *e;
    if (from->kind != MESSAGE_DELIVERED && from->kind != MESSAGE_UNSENT && from->deliveries > s->deliveries)
        append(s, TRACE_UNKNOWN, 0);
    s->end = NULL;
    switch (from->kind) {
    case MESSAGE_DELIVERED:
        add_delivery(s, from);
        break;
    case MESSAGE_UNSENT:
        s->queue->n_events -=
            s->is_held && from->deliveries == s->deliveries && latest_if(s, "delivered") != NULL;
        break;
    case MESSAGE_FAILED:
        e = append(s, "failed", from->time_ms);
        e->reason = reason_text(message_failure_name(from->cause));
        e->error = copy_of(s, from->error);
        break;
    case MESSAGE_RELEASED:
        append(s, "released", from->time_ms);
        break;
    case MESSAGE_WAITING:
        append(s, "waiting", from->time_ms)->until_ms = from->other_ms;
        break;
    case MESSAGE_DEPARTING:
        append(s, "moving", from->time_ms)->reason =
            reason_text(from->cause == DEPARTURE_EDITED ? "edited" : message_departure_reason(from->cause));
        break;
    case MESSAGE_EDITED:
        add_edit(s, from);
        return; /* It precedes a reopening, which still needs the number of deliveries. */
    case MESSAGE_REOPENED:
        append(s, "reopened", from->time_ms);
        s->deliveries_before_redrive += s->deliveries;
        break;
    case MESSAGE_ENDED:
    case MESSAGE_BACKLOG_ENDED:
        add_end(s, from);
        break;
    default:
        append(s, TRACE_UNKNOWN, 0);
    }
    if (from->kind != MESSAGE_UNSENT || from->deliveries <= s->deliveries + 1)
        s->deliveries = from->deliveries - (from->kind == MESSAGE_UNSENT);
    s->is_held = from->kind == MESSAGE_DELIVERED;
}

/* A duplicate is no step of the message's own story, whose events depend on their neighbors. */
static void insert_duplicate(struct story *s, int64_t time_ms)
{
    Flotilla__Trace__Event *e = append(s, "duplicate_dropped", time_ms), **events = s->queue->events;
    size_t at = s->queue->n_events - 1;
    for (; at > 0 && events[at - 1]->time_ms > time_ms; at--)
        events[at] = events[at - 1];
    events[at] = e;
}

static bool concerns(const struct message_event *e, int64_t offset, const Flotilla__Trace__Queue *q)
{
    if (offset < e->first || offset >= e->end)
        return false;
    return e->kind != MESSAGE_BACKLOG_ENDED ||
           (e->level <= q->level && q->level <= e->last_level &&
            (e->due_ms == 0 || (q->record_due_ms > e->due_ms && q->n_events == 0)));
}

static size_t first_of_queue(const struct found_event *all, size_t count, const struct stored_event *probe)
{
    size_t low = 0;
    for (size_t high = count; low < high;) {
        const size_t middle = low + (high - low) / 2;
        if (compare_places(&all[middle], probe) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns the number of events that it has compared. */
static size_t tell(struct story *s, const Flotilla__Trace__Message *m, const struct found_event *all,
                   size_t count)
{
    Flotilla__Trace__Queue *q = s->queue;
    const size_t first = first_of_queue(all, count, &(struct stored_event){m->log_id, .queue_id = q->id});
    size_t at = first;
    s->deliveries = s->deliveries_before_redrive = 0;
    s->is_held = false;
    s->end = NULL;
    for (; at < count && all[at].place.log_id == m->log_id && all[at].place.queue_id == q->id; at++)
        if (all[at].event.kind != MESSAGE_DUPLICATED && concerns(&all[at].event, m->event_offset, q))
            add_event(s, &all[at].event);
    if (strcmp(q->state, TRACE_UNKNOWN) == 0 && s->end != NULL) {
        q->state = (char *)s->end;
        q->deliveries = s->deliveries_before_redrive + s->deliveries;
    } else if (q->deliveries > (int64_t)s->deliveries) {
        append(s, TRACE_UNKNOWN, 0);
    }
    for (size_t i = first; i < at && s->shown <= SHOWN_EVENTS_MAX; i++)
        if (all[i].event.kind == MESSAGE_DUPLICATED && concerns(&all[i].event, m->event_offset, q))
            insert_duplicate(s, all[i].event.time_ms);
    return at - first;
}

void message_history_attach(struct findings *f, const struct session *session)
{
    struct bytes list = {0};
    const size_t count = sort_events(f, &list);
    size_t compared = 0;
    struct story s = {f, session,
                      .sees_all_users =
                          authorize_permits(session, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME)};
    for (size_t i = 0; i < f->found.n_messages; i++) {
        const Flotilla__Trace__Message *m = f->found.messages[i];
        for (size_t k = 0; k < m->n_queues; k++) {
            s.queue = m->queues[k];
            if (compared > COMPARISONS_MAX || s.shown > SHOWN_EVENTS_MAX)
                findings_add_problem(f, TOO_MANY_EVENTS);
            else if (strcmp(s.queue->state, "filtered") != 0 && strcmp(s.queue->state, "skipped") != 0)
                compared += tell(&s, m, (const void *)list.data, count);
        }
    }
    bytes_close(&list);
}
