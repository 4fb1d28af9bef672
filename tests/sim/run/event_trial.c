/* Checks the cluster's log of events. After the other faults, one host is killed, frozen or cut off.
 * - Progress: every core comes to have the same log, which has the outage and its end, and __events has both.
 * - Safety: the log has each of the two once, and reports no other host as gone. */
#include "node/monitor/events/event_log.h"
#include "node/monitor/monitor.h"
#include "proto/util/units.h"
#include "tests/sim/corruption/calls.h"
#include "tests/sim/run/choices.h"
#include <inttypes.h>

enum outage { OUTAGE_KILL, OUTAGE_FREEZE, OUTAGE_CUT, OUTAGES };
enum {
    LONGEST_OUTAGE_MS = 6000, /* Outlasts the timeout of a link. */
    LATE_WITNESS_MS = 6000,   /* A witness that was cut off has recorded or discarded its drafts by then. */
};

static const char *const outage_names[] = {"kill", "freeze", "cut"};

struct trial {
    struct run *run;
    struct sim_node *victim;
    int64_t since_ms; /* A cluster time. */
};

static const struct event_log *log_of(const struct sim_node *n)
{
    struct session session;
    const struct event_log *log;
    session_init_internal(&session, &n->node->service.sessions);
    (void)monitor_events(n->node->monitoring.monitor, &session, &log);
    return log;
}

/* Counts the events of the trial that concern the victim, or the other hosts. */
static unsigned count(const struct trial *t, const struct sim_node *n, unsigned type, bool of_victim)
{
    const struct event_log *log = log_of(n);
    unsigned found = 0;
    for (size_t i = 0; i < log->count; i++) {
        const cluster_event *e = log->entries[i].event;
        /* A node that reports its own start does that late, so the event may belong to the earlier faults. */
        const int64_t time_ms = type == EVENT_TYPE(NODE_RETURNED) ? e->time_ms : e->end_ms;
        found += e->type == type && time_ms >= t->since_ms && (e->node == t->victim->id) == of_victim;
    }
    return found;
}

static bool others_know_of_outage(const struct trial *t)
{
    CLUSTER_FOR_EACH_NODE (n, &t->run->cluster)
        if (n->first_core != t->victim && cluster_node_is_up(n) &&
            count(t, n, EVENT_TYPE(NODE_LEFT), true) == 0)
            return false;
    return true;
}

static bool logs_agree(const struct trial *t)
{
    if (!cluster_host_is_up(t->victim))
        return false;
    CLUSTER_FOR_EACH_NODE (n, &t->run->cluster)
        if (cluster_node_is_up(n) && log_of(n)->digest != log_of(t->victim)->digest)
            return false;
    return true;
}

static bool all_know_of_return(const struct trial *t)
{
    return logs_agree(t) && count(t, t->victim, EVENT_TYPE(NODE_RETURNED), true) > 0;
}

static bool topic_has_outage(const struct trial *t)
{
    if (!alert_events_are_current(&t->run->events))
        return false;
    const struct event_log *log = log_of(alert_events_writer(&t->run->events));
    for (size_t i = 0; i < log->count; i++) {
        const cluster_event *e = log->entries[i].event;
        char id[17];
        snprintf(id, sizeof(id), "%016" PRIx64, e->id);
        if (e->type <= EVENT_TYPE(NODE_RETURNED) && json_object_get(t->run->events.ids, id) == NULL)
            return false;
    }
    return true;
}

static bool await(const struct trial *t, bool (*holds)(const struct trial *t), const char *expectation)
{
    FOR_STEPS (t->run, RUN_CONVERGE_MS)
        if (holds(t))
            return true;
    history_fail(&t->run->history, "no progress: after %d s, %s (node %" PRIu32 ")", RUN_CONVERGE_MS / 1000,
                 expectation, t->victim->id);
    return false;
}

static void pass_time(struct run *r, uint64_t duration_ms)
{
    FOR_STEPS (r, duration_ms)
        continue;
}

static bool suffer(const struct trial *t, enum outage outage)
{
    struct run *r = t->run;
    if (outage == OUTAGE_KILL) {
        cluster_kill(t->victim,
                     sim_random(r->sim, sim_random(r->sim, 2) == 0 ? 200 : LONGEST_OUTAGE_MS) * NS_PER_MS);
        return true;
    }
    if (outage == OUTAGE_FREEZE)
        cluster_freeze(t->victim);
    else
        sim_host_isolate(t->victim->host);
    const bool is_known = await(t, others_know_of_outage, "the events of a node lack an outage");
    pass_time(r, sim_random(r->sim, LONGEST_OUTAGE_MS));
    if (outage == OUTAGE_FREEZE)
        cluster_thaw(t->victim);
    else
        sim_host_rejoin(t->victim->host);
    return is_known;
}

static void try_outage(struct run *r, enum outage outage)
{
    struct trial t = {.run = r, .victim = cluster_draw_node(&r->cluster, cluster_members(&r->cluster))};
    if (!await(&t, logs_agree, "the nodes have different events"))
        return;
    run_note(r, outage_names[outage]);
    t.since_ms = service_time_ms(&t.victim->node->service) - 1000;
    if (!suffer(&t, outage) || !await(&t, all_know_of_return, "the events of a node lack a return"))
        return;
    pass_time(r, LATE_WITNESS_MS);
    if (!await(&t, topic_has_outage, EVENTS_TOPIC " lacks an event") || !cluster_node_is_up(t.victim))
        return;

    const unsigned left = count(&t, t.victim, EVENT_TYPE(NODE_LEFT), true),
                   returned = count(&t, t.victim, EVENT_TYPE(NODE_RETURNED), true),
                   others = count(&t, t.victim, EVENT_TYPE(NODE_LEFT), false);
    if (left != 1 || returned != 1 || others != 0)
        history_fail(&r->history,
                     "after one %s of node %" PRIu32
                     ", the events have %u departures and %u returns of it, and %u "
                     "departures of other nodes",
                     outage_names[outage], t.victim->id, left, returned, others);
    counters_add(r->counters, "outage_events_checked", 1);
}

void event_trial_run(struct run *r)
{
    if (!run_has_events(r))
        return;
    pass_time(r, LATE_WITNESS_MS); /* The events of the earlier faults are no part of the trial. */
    if (r->options->sabotage == SABOTAGE_NONE)
        try_outage(r, (enum outage)sim_random(r->sim, OUTAGES));
    else
        for (enum outage outage = 0; outage < OUTAGES; outage++)
            try_outage(r, outage);
}
