/* Finds pauses, and matches them with events; see pauses.h. */
#include "client/cli/drill/pauses.h"

#include "client/cli/util/operation.h"
#include <string.h>

/* Covers the error of mapping the cluster's time, and a client's back-off before it notices a change. */
enum { SLACK_MS = 150 };
enum { NOTABLE_MS = 250 };
/* A pause can exceed its cause by the clients' reaction, and after a failure by a session or a lease. */
enum { REACTION_MS = 500, DETECTION_MS = 2000, CLIENT_TIMEOUT_MS = 10000 + DETECTION_MS };

bool pause_is_notable(const struct pause *p)
{
    return p->length_ms >= NOTABLE_MS || (p->event != NULL && cli_member(p->event, "group") == NULL);
}

bool pause_outranks(const struct pause *a, const struct pause *b)
{
    if (pause_is_notable(a) != pause_is_notable(b))
        return pause_is_notable(a);
    return a->length_ms != b->length_ms ? a->length_ms > b->length_ms : a > b;
}

static void drop(struct pauses *p, size_t index)
{
    json_decref(p->items[index].event);
    memmove(p->items + index, p->items + index + 1, (--p->count - index) * sizeof(*p->items));
}

static void add(struct pauses *p, struct pause added)
{
    for (size_t i = p->count; i > 0 && p->items[i - 1].end_ms > added.start_ms; i--) {
        if (p->items[i - 1].flow != added.flow)
            continue;
        if (p->items[i - 1].length_ms >= added.length_ms)
            return;
        drop(p, i - 1);
    }
    if (p->count == PAUSES_MAX) {
        /* The newest pauses are kept, because their events may not have been read yet. */
        size_t least = 0;
        for (size_t i = 1; i < PAUSES_MAX * 3 / 4; i++)
            least = pause_outranks(&p->items[least], &p->items[i]) ? i : least;
        drop(p, least);
        p->omitted++;
    }
    p->items[p->count++] = added;
}

static void end_wait(struct pauses *p, enum pause_flow flow, unsigned partition, int64_t now_ms,
                     bool is_unfinished)
{
    int64_t since_ms = p->waits[flow][partition].since_ms;
    if (p->waits[flow][partition].is_waiting && now_ms - since_ms >= p->min_ms)
        add(p, (struct pause){flow, since_ms, now_ms, now_ms - since_ms, .is_unfinished = is_unfinished});
    p->waits[flow][partition].is_waiting = false;
}

void pauses_expect(struct pauses *p, enum pause_flow flow, unsigned partition, int64_t now_ms)
{
    if (!p->waits[flow][partition].is_waiting)
        p->waits[flow][partition].since_ms = now_ms;
    p->waits[flow][partition].is_waiting = true;
}

void pauses_progress(struct pauses *p, enum pause_flow flow, unsigned partition, int64_t now_ms)
{
    end_wait(p, flow, partition, now_ms, false);
}

int64_t pauses_current_ms(const struct pauses *p, enum pause_flow flow, int64_t now_ms)
{
    int64_t since_ms = now_ms;
    for (unsigned i = 0; i < CHECKER_PARTITIONS_MAX; i++)
        if (p->waits[flow][i].is_waiting && p->waits[flow][i].since_ms < since_ms)
            since_ms = p->waits[flow][i].since_ms;
    return now_ms - since_ms;
}

void pauses_finish(struct pauses *p, int64_t now_ms)
{
    for (enum pause_flow flow = 0; flow < FLOWS; flow++)
        for (unsigned i = 0; i < CHECKER_PARTITIONS_MAX; i++)
            end_wait(p, flow, i, now_ms, true);
}

/* In the order of their gravity. */
enum cause { NO_CAUSE, REBALANCE, HANDOVER, DEPARTURE, FAILOVER, FULL_RESTART, ISOLATION };

static enum cause cause_of(const json_t *event, enum pause_flow flow, const char *group)
{
    const char *type = cli_member_text(event, "type");
    if (strcmp(type, "node_isolated") == 0)
        return ISOLATION;
    /* The length of an absence is unknown if no node has stayed to see it. */
    if (strcmp(type, "node_returned") == 0 && cli_member(event, "duration_ms") == NULL)
        return FULL_RESTART;
    if (strcmp(type, "leaders_moved") == 0)
        return strcmp(cli_member_text(event, "severity"), "info") == 0 ? HANDOVER : FAILOVER;
    if (strcmp(type, "node_left") == 0)
        return DEPARTURE;
    bool is_ours = flow == FLOW_GROUP && strcmp(cli_member_text(event, "group"), group) == 0;
    return is_ours && strcmp(type, "group_rebalanced") == 0 ? REBALANCE : NO_CAUSE;
}

/* Returns true if the event's time and length fit the pause. `origin_ms` is the drill's start in the
 * cluster's time. */
static bool accounts_for(const json_t *event, enum cause cause, const struct pause *pause, int64_t origin_ms)
{
    const int64_t duration_ms = json_integer_value(cli_member(event, "duration_ms"));
    const int64_t start_ms = cli_member_integer(event, "time_ms") - origin_ms,
                  end_ms = start_ms + duration_ms;
    if (cause == NO_CAUSE || start_ms - SLACK_MS > pause->end_ms || end_ms + SLACK_MS < pause->start_ms)
        return false;
    if (cause <= HANDOVER)
        return pause->length_ms <= duration_ms + REACTION_MS;
    /* A failure precedes its pause, but a full restart is recorded only at its end. */
    if (cause != FULL_RESTART && start_ms > pause->start_ms + DETECTION_MS)
        return false;
    if (cause == ISOLATION && duration_ms == 0) /* It has not ended. */
        return true;
    /* The majority serves the clients while a minority is isolated. */
    if (cause == ISOLATION && pause->start_ms > start_ms + DETECTION_MS &&
        pause->end_ms < end_ms - DETECTION_MS)
        return false;
    return pause->end_ms <= end_ms + CLIENT_TIMEOUT_MS;
}

static void consider(struct pause *pause, const json_t *event, const char *group, int64_t origin_ms)
{
    /* An event can change under its id, so its new version is judged afresh. */
    if (json_equal(cli_member(event, "id"), cli_member(pause->event, "id"))) {
        json_decref(pause->event);
        pause->event = NULL;
    }
    enum cause cause = cause_of(event, pause->flow, group), best = cause_of(pause->event, pause->flow, group);
    bool is_longer =
        cli_member_integer(event, "duration_ms") > cli_member_integer(pause->event, "duration_ms");
    if ((cause > best || (cause == best && is_longer)) && accounts_for(event, cause, pause, origin_ms)) {
        json_decref(pause->event);
        pause->event = json_deep_copy(event);
    }
}

void pauses_explain(struct pauses *p, const json_t *events, const char *group, int64_t now_ms)
{
    const int64_t origin_ms = cli_member_integer(events, "now_ms") - now_ms;
    json_t *event;
    size_t i;
    json_array_foreach(cli_member(events, "items"), i, event)
    {
        for (struct pause *pause = p->items; pause < p->items + p->count; pause++)
            consider(pause, event, group, origin_ms);
    }
    for (i = 0; i < p->count; i++)
        p->items[i].is_looked_up = true;
}

void pauses_close(struct pauses *p)
{
    while (p->count > 0)
        json_decref(p->items[--p->count].event);
}
