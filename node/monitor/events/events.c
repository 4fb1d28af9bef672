/* The life cycle and the metrics of the log of events, and the drafts of alerts. */
#include "node/cluster/clock/cluster_time.h"
#include "node/coordinator/coordinator.h"
#include "node/coordinator/missed_records.h"
#include "node/monitor/events/internal.h"
#include "node/service/groups/coordinators.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/utf8.h"
#include <stdio.h>

uint32_t events_self(const struct cluster_events *e)
{
    return e->service->config->node_id;
}

bool events_is_witness(const struct cluster_events *e)
{
    return core_of_node(events_self(e)) == 0;
}

void cluster_events_note_restart(struct cluster_events *e)
{
    e->has_unreported_start = events_is_witness(e);
}

void cluster_events_note_alert(struct cluster_events *e, const struct alert_change *change)
{
    /* The alerts of a node that is cut off describe its own view, and not the cluster. */
    if (!events_is_witness(e) || !cluster_clock_trusted(e->service->cluster) ||
        (hosts_is_blind(e) && e->minority_since_ms != 0))
        return;
    struct event_draft *d = draft_create(e, EVENT_TYPE(ALERT), change->node_id, events_now_ms(e));
    if (d == NULL)
        return;
    d->event.fires = change->fires;
    snprintf(d->name, sizeof(d->name), "%s", change->code);
    snprintf(d->subject, sizeof(d->subject), "%s", change->subject);
    utf8_repair(d->subject);
    if (change->fires) {
        d->event.severity = change->is_error ? EVENT_SEVERITY(ERROR) : EVENT_SEVERITY(WARNING);
        draft_describe(d, "the alert %s fires for %s: %s", change->code, change->subject, change->message);
    } else {
        draft_describe(d, "the alert %s is resolved for %s", change->code, change->subject);
    }
}

struct cluster_events *cluster_events_create(struct service *s, alert_confirmer confirm, void *data)
{
    struct cluster_events *e = memory_zalloc(sizeof(*e));
    e->service = s;
    e->confirm = confirm;
    e->confirm_data = data;
    e->last_id = rpc_session(s->rpc);
    list_init(&e->drafts);
    hosts_start(e);
    groups_observe_rebalances(coordinators_groups(s->coordinators), rebalances_note, e);
    groups_observe_missed(coordinators_groups(s->coordinators), missed_note, e);

    for (unsigned type = 0; type < EVENT_TYPES; type++) {
        char labels[48];
        snprintf(labels, sizeof(labels), "type=\"%s\"", event_type_name(type));
        metrics_add_counter(
            s->metrics, &e->recorded_metrics[type], "flotilla_cluster_events_total",
            "Events that this node has recorded. The sum over all nodes counts each event once.", labels,
            &e->recorded[type]);
    }
    metrics_add_histogram(
        s->metrics, &e->leaderless_metric, "flotilla_failover_seconds",
        "Time without a leader, for each partition that this node has taken over after a failure.", "",
        &e->leaderless);
    return e;
}

void cluster_events_tick(struct cluster_events *e)
{
    e->rebalances = 0;
    hosts_tick(e);
    leader_moves_tick(e);
    drafts_tick(e);
    exchange_tick(e);
}

const struct event_log *cluster_events_log(const struct cluster_events *e)
{
    return &e->log;
}

void cluster_events_stop(struct cluster_events *e)
{
    e->is_stopped = true;
    groups_observe_rebalances(coordinators_groups(e->service->coordinators), NULL, NULL);
    groups_observe_missed(coordinators_groups(e->service->coordinators), NULL, NULL);
    hosts_stop(e);
    leader_moves_close(e);
    drafts_close(e);
    exchange_close(e);
}

void cluster_events_destroy(struct cluster_events *e)
{
    for (unsigned type = 0; type < EVENT_TYPES; type++)
        metrics_remove(&e->recorded_metrics[type]);
    metrics_remove(&e->leaderless_metric);
    event_log_close(&e->log);
    free(e);
}
