/* Exchanges the reports, and feeds them to the history and the alerts; see monitor.h. */
#include "node/monitor/monitor.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/config/cores.h"
#include "node/coordinator/offsets.h"
#include "node/env/corruption.h"
#include "node/env/limit_usage.h"
#include "node/monitor/alert_metrics.h"
#include "node/monitor/event_writer.h"
#include "node/monitor/events/events.h"
#include "node/monitor/limit_gauges.h"
#include "node/monitor/observer.h"
#include "node/service/backup/backup_state.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/schema/monitor_peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

enum {
    TICK_MS = 500,
    REQUEST_TIMEOUT_MS = 3000,
    REPORT_EXPIRY_MS = 3 * HISTORY_INTERVAL_MS,
    /* After its start, a node needs this long to connect to the others and to receive their reports. */
    STARTUP_MS = 5000,
    MEMORY_PER_SERIES = 16 * 1024, /* The history then takes at most a tenth of the memory. */
    FEWEST_SERIES = 10000,
    HISTORY_BYTES_MAX = HISTORY_SAMPLES * 256,
    ALL_REPORTS_NODES_MAX = 128, /* A larger cluster omits the reports that repeat the previous one. */
};

/* A node of the cluster, which may be this one. */
struct member {
    uint32_t id;
    Flotilla__Monitor__Report *report; /* Its last report, or NULL. */
    uint64_t received_ms;
    int64_t sample_time_ms; /* Reports repeat the last sample, which must count once. */
    bool needs_report;      /* True until this node's last report has been sent to it. */
    bool is_sending;
    struct rpc_request request;
    UT_hash_handle hh;
};

struct monitor {
    struct service *service;
    struct env_timer tick;
    struct observer observer;
    struct member *members; /* Hash table, keyed by id. */

    struct history_ring history;
    struct series_table series;
    bool has_requested_history;
    struct rpc_request history_request;

    struct alert_table alerts;
    struct cluster_events *events;
    struct event_writer *writer;
    struct alert_metrics *alert_metrics;
    struct metric remote_failing_metric, remote_damaged_metric;
    struct metric losses_metric, corruption_metric, corruptions_metric;
    struct metric cores_metric, wanted_cores_metric, utilization_metric;
    char definitions_failure[ALERT_MESSAGE_SIZE - 40]; /* Empty if there is none. */
};

static uint64_t uptime_ms(const struct monitor *m)
{
    return (env_now_ns(m->service->env) - m->service->started_ns) / NS_PER_MS;
}

/* ---- members ---- */

static struct member *member_of(struct monitor *m, uint32_t id)
{
    struct member *member;
    HASH_FIND(hh, m->members, &id, sizeof(id), member);
    if (member == NULL) {
        member = memory_zalloc(sizeof(*member));
        member->id = id;
        HASH_ADD(hh, m->members, id, sizeof(member->id), member);
    }
    return member;
}

static struct member *member_at(struct monitor *m, unsigned index)
{
    return member_of(m, cluster_peer_at(m->service->cluster, index).id);
}

static void remove_member(struct monitor *m, struct member *member)
{
    HASH_DEL(m->members, member);
    flotilla__monitor__report__free_unpacked(member->report, NULL);
    free(member);
}

static void remove_retired_members(struct monitor *m)
{
    struct member *member, *next;
    HASH_ITER (hh, m->members, member, next)
        if (!member->is_sending && !cluster_has_peer(m->service->cluster, member->id))
            remove_member(m, member);
}

/* Returns the report of the member's running process, or NULL. */
static const Flotilla__Monitor__Report *current_report(const struct monitor *m, const struct member *member)
{
    const struct service *s = m->service;
    bool is_current = member->report != NULL && view_node_is_alive(s, member->id) &&
                      env_now_ms(s->env) - member->received_ms < REPORT_EXPIRY_MS &&
                      !rpc_session_has_ended(s->rpc, member->id, member->report->session);
    return is_current ? member->report : NULL;
}

/* ---- the history before this node's start, which it copies from the node that has run longest ---- */

static bool precedes_start(const struct monitor *m, int64_t time_ms)
{
    return time_ms <= cluster_time_ms(m->service->cluster) - (int64_t)uptime_ms(m);
}

static struct sample unpack_sample(const Flotilla__Monitor__Sample *packed)
{
    struct sample sample = {.time_ms = packed->time_ms};
    for (size_t i = 0; i < packed->n_values && i < SAMPLE_VALUES; i++)
        sample.values[i] = packed->values[i];
    return sample;
}

struct packed_history {
    Flotilla__Monitor__History message;
    Flotilla__Monitor__Sample *pointers[HISTORY_SAMPLES], samples[HISTORY_SAMPLES];
};

static void pack_sample(void *data, const struct sample *sample)
{
    struct packed_history *h = data;
    Flotilla__Monitor__Sample *packed = &h->samples[h->message.n_samples];
    flotilla__monitor__sample__init(packed);
    packed->time_ms = sample->time_ms;
    packed->values = (uint64_t *)(uintptr_t)sample->values;
    packed->n_values = SAMPLE_VALUES;
    h->pointers[h->message.n_samples++] = packed;
}

static void on_history_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    const struct monitor *m = data;
    if (request->header_size > 0) {
        cluster_events_serve(m->events, call, request);
        return;
    }
    struct packed_history h = {.message = FLOTILLA__MONITOR__HISTORY__INIT};
    h.message.samples = h.pointers;
    history_ring_each(&m->history, cluster_time_ms(m->service->cluster), 0, pack_sample, &h);
    rpc_respond(call, 0, &(struct rpc_body){.header = &h.message.base});
}

static void on_history(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct monitor *m = container_of(req, struct monitor, history_request);
    m->has_requested_history = status == 0;
    if (status != 0 || !env_timer_running(&m->tick) || response->header_size > HISTORY_BYTES_MAX)
        return;
    Flotilla__Monitor__History *h =
        flotilla__monitor__history__unpack(NULL, response->header_size, response->header);
    for (size_t i = 0; h != NULL && i < h->n_samples; i++) {
        struct sample sample = unpack_sample(h->samples[i]);
        if (precedes_start(m, sample.time_ms))
            history_ring_restore(&m->history, &sample);
    }
    flotilla__monitor__history__free_unpacked(h, NULL);
}

/* Returns the other node that has run longest, or NULL. */
static const struct member *oldest_peer(const struct monitor *m)
{
    const struct member *oldest = NULL;
    for (const struct member *member = m->members; member != NULL; member = member->hh.next)
        if (member->id != m->service->config->node_id && current_report(m, member) != NULL &&
            (oldest == NULL || member->report->uptime_ms > oldest->report->uptime_ms))
            oldest = member;
    return oldest;
}

static void request_history(struct monitor *m)
{
    if (m->has_requested_history || uptime_ms(m) < 2 * HISTORY_SETTLE_MS)
        return;
    const struct member *oldest = oldest_peer(m);
    m->has_requested_history =
        oldest != NULL &&
        rpc_request_send(m->service->rpc, &m->history_request, oldest->id, RPC_REQUEST_HISTORY,
                         &(struct rpc_body){0}, REQUEST_TIMEOUT_MS, on_history) == 0;
}

/* ---- reports ---- */

/* Subtracts all that the contributions must cover from this node's contribution; see SAMPLE_COVERED_NODES. */
static void subtract_totals(const struct service *s, struct sample *contribution)
{
    const struct topic_meta *offsets = metadata_topic(view_metadata(s), OFFSETS_TOPIC);
    /* A node that was down during the whole interval had no traffic. */
    for (unsigned i = 0; i < cluster_peer_count(s->cluster); i++)
        contribution->values[SAMPLE_COVERED_NODES] -=
            !view_node_is_down(s, cluster_peer_at(s->cluster, i).id, HISTORY_INTERVAL_MS * NS_PER_MS);
    uint64_t coordinators = offsets != NULL ? offsets->partition_count : 0;
    /* Without the metadata, the totals are unknown, and no sum may match them. */
    contribution->values[SAMPLE_COVERED_COORDINATORS] -= view_is_loaded(s) ? coordinators : UINT32_MAX;
    contribution->values[SAMPLE_COVERED_QUEUE_PARTITIONS] -=
        view_is_loaded(s) ? metadata_queue_partitions(view_metadata(s)) : UINT32_MAX;
}

static int accept_report(struct monitor *m, uint32_t node_id, const void *packed, size_t size)
{
    Flotilla__Monitor__Report *report = flotilla__monitor__report__unpack(NULL, size, packed);
    if (report == NULL || report->sample == NULL || report->n_conditions > REPORT_CONDITIONS_MAX) {
        flotilla__monitor__report__free_unpacked(report, NULL);
        return ERR_PROTOCOL;
    }
    struct member *member = member_of(m, node_id);
    struct sample contribution = unpack_sample(report->sample);
    flotilla__monitor__report__free_unpacked(member->report, NULL);
    member->report = report;
    member->received_ms = env_now_ms(m->service->env);
    if (contribution.time_ms != member->sample_time_ms && !precedes_start(m, contribution.time_ms)) {
        if (node_id == m->service->config->node_id)
            subtract_totals(m->service, &contribution);
        history_ring_add(&m->history, cluster_time_ms(m->service->cluster), &contribution,
                         report->latency_counts, report->n_latency_counts);
        objects_add_contributions(&m->series, contribution.time_ms, report->objects.data,
                                  report->objects.len);
    }
    member->sample_time_ms = contribution.time_ms;
    if (node_id != m->service->config->node_id)
        cluster_events_note_report(m->events, node_id, report);
    return 0;
}

static void on_report(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    rpc_respond(call, accept_report(data, rpc_call_sender(call), request->header, request->header_size),
                NULL);
}

/* A lost report is not repeated, because the next one follows within an interval. */
static void on_report_sent(struct rpc_request *req, int status, const struct rpc_received *response)
{
    (void)status, (void)response;
    container_of(req, struct member, request)->is_sending = false;
}

static bool conditions_equal(const Flotilla__Monitor__Condition *a, const Flotilla__Monitor__Condition *b)
{
    return strcmp(a->code, b->code) == 0 && strcmp(a->vhost, b->vhost) == 0 && strcmp(a->name, b->name) == 0;
}

/* Ignores the figures and the messages, which can wait for the next sample. */
static bool reports_equal(const Flotilla__Monitor__Report *a, const Flotilla__Monitor__Report *b)
{
    bool is_equal = a->sample->time_ms == b->sample->time_ms && a->n_conditions == b->n_conditions &&
                    (a->under_replicated == 0) == (b->under_replicated == 0);
    for (size_t i = 0; is_equal && i < a->n_conditions; i++)
        is_equal = conditions_equal(a->conditions[i], b->conditions[i]);
    return is_equal;
}

/* Returns true if the other nodes need the new report. While any host is down, every node checks its health
 * each second, which would multiply the traffic of a large cluster by five just when it has work to do. */
static bool update_own_report(struct monitor *m)
{
    size_t size;
    struct member *self = member_of(m, m->service->config->node_id);
    Flotilla__Monitor__Report *previous = self->report;
    void *packed = observer_pack_report(&m->observer, &size);
    self->report = NULL;
    int status = accept_report(m, self->id, packed, size);
    free(packed);
    if (status != 0) {
        self->report = previous;
        return true;
    }
    bool is_needed = previous == NULL || cluster_peer_count(m->service->cluster) <= ALL_REPORTS_NODES_MAX ||
                     !reports_equal(previous, self->report);
    flotilla__monitor__report__free_unpacked(previous, NULL);
    return is_needed;
}

static void send_reports(struct monitor *m, bool has_changed)
{
    const struct service *s = m->service;
    const struct member *self = member_of(m, s->config->node_id);
    for (unsigned i = 0; self->report != NULL && i < cluster_peer_count(s->cluster); i++) {
        struct member *member = member_at(m, i);
        member->needs_report |= has_changed;
        if (member == self || !member->needs_report || member->is_sending)
            continue;
        self->report->event_digest = cluster_events_log(m->events)->digest;
        self->report->event_sequence = cluster_events_log(m->events)->sequence;
        member->is_sending = rpc_request_send(s->rpc, &member->request, member->id, RPC_REQUEST_REPORT,
                                              &(struct rpc_body){.header = &self->report->base},
                                              REQUEST_TIMEOUT_MS, on_report_sent) == 0;
        member->needs_report = !member->is_sending;
    }
}

/* ---- alerts ---- */

static void observe_partitions(struct monitor *m, const char *code, uint64_t count, const char *lack)
{
    char message[ALERT_MESSAGE_SIZE];
    if (count == 0)
        return;
    snprintf(message, sizeof(message), "%" PRIu64 " %s %s", count,
             count == 1 ? "partition has" : "partitions have", lack);
    alert_table_observe(&m->alerts, &(struct alert_condition){code, .message = message});
}

static bool is_down(const struct monitor *m, const struct member *member)
{
    const struct service *s = m->service;
    const Flotilla__NodeRecord *node = view_node(s, member->id);
    if (view_node_is_alive(s, member->id))
        return false;
    bool was_up = rpc_peer_session(s->rpc, member->id) != 0;
    return was_up || (uptime_ms(m) >= STARTUP_MS && (node == NULL || node->state != NODE_JOINING));
}

/* A host is down only if all its cores are. */
static void observe_down(struct monitor *m, uint32_t node_id)
{
    char message[64];
    uint32_t host_id = host_of_node(node_id);
    const Flotilla__NodeRecord *node = view_node(m->service, node_id);
    if (view_live_core(m->service, host_id) == 0) {
        if (node_id == host_id)
            alert_table_observe(&m->alerts,
                                &(struct alert_condition){"node_down", "the node is down or unreachable",
                                                          .node_id = host_id});
    } else if (node != NULL) { /* A core that has been removed stops on purpose. */
        snprintf(message, sizeof(message), "core %" PRIu32 " does not respond", core_of_node(node_id));
        alert_table_observe(&m->alerts,
                            &(struct alert_condition){"core_unresponsive", message, .node_id = host_id});
    }
}

/* Only a running node reports its conditions, and only a leader its replicas, so their absence proves nothing
 * otherwise. */
static void keep_unknown_alerts(struct monitor *m)
{
    for (const struct alert_entry *e = m->alerts.entries; e != NULL; e = e->hh.next) {
        if (e->holds || e->state != ALERT_FIRING)
            continue;
        const struct alert a = e->alert;
        char key[ALERT_KEY_SIZE];
        alert_table_key(&(struct alert_condition){"node_down", .node_id = a.node_id}, key);
        const struct alert_entry *down = alert_table_find(&m->alerts, key);
        if (a.rule->scope == ALERT_ON_NODE
                ? down != NULL && down->holds
                : m->observer.status.leaderless > 0 && strcmp(a.rule->code, "under_replicated") == 0)
            alert_table_observe(&m->alerts,
                                &(struct alert_condition){a.rule->code, a.message, .node_id = a.node_id});
    }
}

static void evaluate_alerts(struct monitor *m)
{
    const struct service *s = m->service;
    const struct cluster_status *status = &m->observer.status;
    uint64_t under_replicated = 0;
    for (unsigned i = 0; i < cluster_peer_count(s->cluster); i++) {
        const struct member *member = member_at(m, i);
        const Flotilla__Monitor__Report *report = current_report(m, member);
        if (is_down(m, member))
            observe_down(m, member->id);
        if (report == NULL)
            continue;
        under_replicated += report->under_replicated;
        for (size_t k = 0; k < report->n_conditions; k++) {
            const Flotilla__Monitor__Condition *c = report->conditions[k];
            alert_table_observe(&m->alerts, &(struct alert_condition){c->code, c->message, member->id,
                                                                      c->vhost, c->name, c->owner});
        }
    }
    observe_partitions(m, "leaderless", status->leaderless, "no leader");
    observe_partitions(m, "under_replicated", under_replicated, "too few replicas in sync");
    observe_partitions(m, "replica_missing", status->on_retired_nodes, "a replica on a removed node");
    observe_partitions(m, "majority_lost", status->without_majority, "no majority without the removed nodes");
    keep_unknown_alerts(m);
    alert_table_evaluate(&m->alerts, env_now_ms(s->env), cluster_wall_ms(s->cluster));
}

static bool confirm_alert(void *data, const char *code, const char *subject, bool fires)
{
    const struct monitor *m = data;
    char key[ALERT_KEY_SIZE];
    snprintf(key, sizeof(key), "%s/%s", code, subject);
    const struct alert_entry *e = alert_table_find(&m->alerts, key);
    return fires ? e != NULL && e->state == ALERT_FIRING : e == NULL || e->state == ALERT_INACTIVE;
}

/* Every node gets the event, and shows it to all who may monitor the cluster, so it names no user. */
static void note_alert(struct monitor *m, struct alert alert, bool fires)
{
    limit_gauges_hide_user(alert.rule->code, alert.message, sizeof(alert.message));
    cluster_events_note_alert(m->events,
                              &(struct alert_change){alert.rule->code, alert.subject, alert.message,
                                                     alert.rule->scope == ALERT_ON_NODE ? alert.node_id : 0,
                                                     alert.rule->is_error, fires});
}

static void on_alert_changed(void *data, const struct alert *alert, bool fires)
{
    struct monitor *m = data;
    char subject[ALERT_SUBJECT_SIZE];
    alert_metrics_count(m->alert_metrics, alert->rule, fires);
    if (core_of_node(m->service->config->node_id) != 0) /* The cores share one log. */
        return;
    note_alert(m, *alert, fires);
    logger_quote(subject, sizeof(subject), alert->subject);
    if (fires)
        LOG(m->service->logger, LOG_INFO, "an alert fires", "code=%s subject=%s", alert->rule->code, subject);
    else
        LOG(m->service->logger, LOG_INFO, "an alert is resolved", "code=%s subject=%s", alert->rule->code,
            subject);
}

/* ---- life cycle ---- */

static void on_tick(struct env_timer *timer)
{
    struct monitor *m = container_of(timer, struct monitor, tick);
    const struct service *s = m->service;
    m->series.capacity = limit_value(s->env, LIMIT_HISTORY_SERIES);
    series_table_advance(&m->series, cluster_time_ms(s->cluster));
    limit_report(s->env, LIMIT_HISTORY_SERIES, m, series_table_count(&m->series));
    send_reports(m, observer_update(&m->observer) && update_own_report(m));
    request_history(m);
    cluster_events_tick(m->events);
    evaluate_alerts(m);
    event_writer_update(m->writer, uptime_ms(m) >= STARTUP_MS && view_is_loaded(s));
    remove_retired_members(m);
    /* The ticks follow the cluster's clock, so that all nodes take their samples together. */
    uint64_t delay_ms = TICK_MS + 1 - (uint64_t)cluster_time_ms(s->cluster) % TICK_MS;
    env_timer_start(s->env, &m->tick, delay_ms * NS_PER_MS, on_tick);
}

static double read_cores(void *data)
{
    const struct service *s = data;
    unsigned count = 0;
    for (uint32_t core = 0; !s->is_stopped && core < HOST_CORES_MAX; core++)
        count += view_node_is_alive(s, node_id_of(host_of_node(s->config->node_id), core));
    return count;
}

static double read_wanted_cores(void *data)
{
    return (double)max_u64(1, ((const struct service *)data)->config->cores);
}

static double read_utilization(void *data)
{
    const struct observer *o = data;
    return o->utilization_permille != 0 ? o->utilization_permille / 1000.0 : NAN;
}

static void add_core_metrics(struct monitor *m)
{
    struct service *s = m->service;
    char labels[32];
    snprintf(labels, sizeof(labels), "core=\"%" PRIu32 "\"", core_of_node(s->config->node_id));
    metrics_add_gauge(s->metrics, &m->cores_metric, "flotilla_cores",
                      "Cores of this node that run and respond.", "", read_cores, s);
    metrics_add_gauge(s->metrics, &m->wanted_cores_metric, "flotilla_cores_wanted", "The setting cores.", "",
                      read_wanted_cores, s);
    metrics_add_gauge(s->metrics, &m->utilization_metric, "flotilla_event_loop_utilization_ratio",
                      "Share of the last 5 s in which the event loop of a core was busy.", labels,
                      read_utilization, &m->observer);
}

static bool has_bucket_problem(const struct service *s, const char *code)
{
    struct problem_list list;
    list.count = 0;
    backup_add_problems(s, &list);
    for (unsigned i = 0; i < list.count; i++)
        if (strcmp(list.items[i].code, code) == 0)
            return true;
    return false;
}

static double read_remote_failing(void *data)
{
    return has_bucket_problem(data, "remote_storage_failing");
}

static double read_remote_damaged(void *data)
{
    return has_bucket_problem(data, "remote_object_damaged");
}

static double read_open_losses(void *data)
{
    return view_is_loaded(data) ? (double)known_losses_open(view_metadata(data), NULL) : 0;
}

static double read_corruption_is_recent(void *data)
{
    struct corruption_summary c;
    corruption_summarize(data, &c);
    return c.is_recent;
}

static double read_corruptions(void *data)
{
    struct corruption_summary c;
    corruption_summarize(data, &c);
    return (double)(c.counts[CORRUPTION_FOUND] + c.counts[CORRUPTION_REPAIRED]);
}

static void add_damage_metrics(struct monitor *m)
{
    struct service *s = m->service;
    metrics_add_gauge(s->metrics, &m->losses_metric, "flotilla_losses_unaccepted",
                      "Known losses of records that no operator has accepted.", "", read_open_losses, s);
    metrics_add_gauge(s->metrics, &m->corruption_metric, "flotilla_corruption_recent",
                      "1 if the node has found or repaired corruption in its files in the last hour.", "",
                      read_corruption_is_recent, s->env);
    metrics_add_computed_counter(s->metrics, &m->corruptions_metric, "flotilla_corruptions_total",
                                 "Times that the node has found or repaired corruption in its files.", "",
                                 read_corruptions, s->env);
}

struct monitor *monitor_create(const struct monitoring *monitoring, bool has_existing_data)
{
    struct service *s = monitoring->service;
    struct monitor *m = memory_zalloc(sizeof(*m));
    m->service = s;
    m->series.env = s->env;
    m->series.capacity = limit_configure(s->env, LIMIT_HISTORY_SERIES,
                                         max_u64(s->config->memory_bytes / MEMORY_PER_SERIES, FEWEST_SERIES));
    m->alerts = (struct alert_table){.changed = on_alert_changed, .data = m, .env = s->env};
    m->events = cluster_events_create(s, confirm_alert, m);
    if (has_existing_data)
        cluster_events_note_restart(m->events);
    m->writer = event_writer_create(s, &m->alerts, cluster_events_log(m->events));
    observer_start(&m->observer, monitoring, &m->alerts);
    (void)update_own_report(m);
    m->alert_metrics = alert_metrics_create(s->metrics);
    add_core_metrics(m);
    add_damage_metrics(m);
    metrics_add_gauge(s->metrics, &m->remote_failing_metric, "flotilla_remote_failing",
                      "1 if the node cannot read or upload the old records of topics.", "",
                      read_remote_failing, s);
    metrics_add_gauge(s->metrics, &m->remote_damaged_metric, "flotilla_remote_damaged",
                      "1 if an object with old records is corrupt or missing.", "", read_remote_damaged, s);
    rpc_set_request_handler(s->rpc, RPC_REQUEST_REPORT, on_report, m);
    rpc_set_request_handler(s->rpc, RPC_REQUEST_HISTORY, on_history_request, m);
    env_timer_start(s->env, &m->tick, TICK_MS * NS_PER_MS, on_tick);
    return m;
}

const struct consumer_lag *monitor_consumer_lag(const struct monitor *m)
{
    return m != NULL ? &m->observer.lag : NULL;
}

void monitor_stop(struct monitor *m)
{
    env_timer_stop(m->service->env, &m->tick);
    rpc_set_request_handler(m->service->rpc, RPC_REQUEST_REPORT, NULL, NULL);
    rpc_set_request_handler(m->service->rpc, RPC_REQUEST_HISTORY, NULL, NULL);
    limit_report(m->service->env, LIMIT_HISTORY_SERIES, m, 0);
    observer_stop(&m->observer);
    event_writer_stop(m->writer);
    cluster_events_stop(m->events);
}

void monitor_destroy(struct monitor *m)
{
    while (m->members != NULL)
        remove_member(m, m->members);
    alert_metrics_destroy(m->alert_metrics);
    metrics_remove(&m->remote_failing_metric);
    metrics_remove(&m->remote_damaged_metric);
    metrics_remove(&m->losses_metric);
    metrics_remove(&m->corruption_metric);
    metrics_remove(&m->corruptions_metric);
    metrics_remove(&m->cores_metric);
    metrics_remove(&m->wanted_cores_metric);
    metrics_remove(&m->utilization_metric);
    event_writer_destroy(m->writer);
    cluster_events_destroy(m->events);
    alert_table_close(&m->alerts);
    series_table_close(&m->series);
    free(m);
}

void monitor_leader_changed(struct monitor *m, uint64_t raft_group_id, uint32_t node_id)
{
    if (m != NULL)
        cluster_events_note_leader(m->events, raft_group_id, node_id);
}

void monitor_set_definitions_failure(struct monitor *m, const char *reason)
{
    snprintf(m->definitions_failure, sizeof(m->definitions_failure), "%s", reason != NULL ? reason : "");
}

static void check_shares(const struct service *s, struct problem_list *list)
{
    const char *users[LIMIT_NAMED_USERS];
    for (enum limit_id id = 0; id < LIMIT_IDS; id++)
        if (limit_gauges_users(s, id, true, users) > 0)
            problem_add(list, PROBLEM_SHARE_REACHED, "user '%s' is at its share of the limit %s", users[0],
                        limit_spec(id)->name);
}

static void check_coverage(const struct monitor *m, struct problem_list *list)
{
    struct env *env = m->service->env;
    if (m->observer.lag.omitted_groups > 0)
        problem_add(list, PROBLEM_MONITORING_INCOMPLETE, "%s", limit_message(env, LIMIT_LAG_SERIES));
    else if (series_table_omits(&m->series))
        problem_add(list, PROBLEM_MONITORING_INCOMPLETE, "%s", limit_message(env, LIMIT_HISTORY_SERIES));
    else if (limit_used(env, LIMIT_HISTORY_REPORT_BYTES) > limit_value(env, LIMIT_HISTORY_REPORT_BYTES))
        problem_add(list, PROBLEM_MONITORING_INCOMPLETE, "%s",
                    limit_message(env, LIMIT_HISTORY_REPORT_BYTES));
}

void monitor_add_problems(const struct monitor *m, struct problem_list *list)
{
    if (m == NULL)
        return;
    const struct node_config *config = m->service->config;
    unsigned cores = cluster_peer_count(m->service->cluster);
    if (core_of_node(config->node_id) == 0 && cores > config_reserved_links(config))
        problem_add(list, PROBLEM_CORES_LIMITED,
                    "the cluster has %u cores, but the limit of %" PRIu64
                    " open files covers links to %" PRIu32 "; raise it to 1048576 (ulimit -n)",
                    cores, config->file_limit, config_reserved_links(config));
    check_coverage(m, list);
    check_shares(m->service, list);
    if (m->definitions_failure[0] != '\0')
        problem_add(list, PROBLEM_DEFINITIONS_FAILED, "cannot apply definitions-file: %s",
                    m->definitions_failure);
}

/* ---- queries ---- */

static int authorize_query(const struct session *session)
{
    return authorize(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
}

void monitor_health(struct monitor *m, struct cluster_status *status)
{
    observer_refresh(&m->observer);
    *status = m->observer.status;
    status->uptime_ms = uptime_ms(m);
}

uint32_t monitor_utilization_permille(const struct monitor *m)
{
    return m->observer.utilization_permille;
}

int monitor_cluster_status(struct monitor *m, const struct session *session, struct cluster_status *status,
                           struct node_view *nodes, size_t node_count)
{
    struct observer *o = &m->observer;
    int denial = authorize_query(session);
    if (denial != 0)
        return denial;
    monitor_health(m, status);
    for (struct node_view *node = nodes; node < nodes + node_count; node++) {
        for (const struct node_view *counted = o->nodes; counted < o->nodes + o->node_count; counted++) {
            if (counted->id != node->id)
                continue;
            node->replicas = counted->replicas;
            node->leaders = counted->leaders;
            node->preferred_leaders = counted->preferred_leaders;
        }
    }
    return 0;
}

/* The disk and the memory are those of the process, so one core's report suffices for them. */
static void add_core(const struct monitor *m, const struct member *member, struct node_figures *host)
{
    const Flotilla__Monitor__Report *r = current_report(m, member);
    host->cores++;
    host->has_reported &= r != NULL;
    if (r == NULL)
        return;
    if (host->uptime_ms == 0) {
        host->uptime_ms = r->uptime_ms + env_now_ms(m->service->env) - member->received_ms;
        host->disk_bytes = r->disk_bytes;
        host->disk_used_bytes = r->disk_used_bytes;
        host->memory_bytes = r->memory_bytes;
    }
    host->memory_limit_bytes += r->memory_limit_bytes; /* Each core has a part of memory-bytes. */
    host->connections += r->connections;
    host->utilization_permille = (uint32_t)max_u64(host->utilization_permille, r->utilization_permille);
}

static struct node_figures figures_of(struct monitor *m, uint32_t host_id)
{
    const Flotilla__NodeRecord *node = view_node(m->service, host_id);
    struct node_figures host = {
        .id = host_id, .wanted_cores = node != NULL ? node->cores : 0, .has_reported = true};
    for (uint32_t core = 0; core < HOST_CORES_MAX; core++)
        if (view_node_is_alive(m->service, node_id_of(host_id, core)))
            add_core(m, member_of(m, node_id_of(host_id, core)), &host);
    host.is_reachable = host.cores > 0;
    host.has_reported &= host.is_reachable;
    return host;
}

int monitor_each_node(struct monitor *m, const struct session *session,
                      void (*each)(void *data, const struct node_figures *node), void *data)
{
    const struct service *s = session->service;
    int denial = authorize_query(session);
    for (unsigned i = 0; denial == 0 && i < cluster_peer_count(s->cluster); i++) {
        uint32_t id = cluster_peer_at(s->cluster, i).id;
        if (core_of_node(id) != 0)
            continue;
        struct node_figures figures = figures_of(m, id);
        each(data, &figures);
    }
    return denial;
}

int monitor_each_sample(struct monitor *m, const struct session *session, int64_t since_ms,
                        sample_visitor each, void *data)
{
    const struct service *s = session->service;
    int denial = authorize_query(session);
    if (denial == 0)
        history_ring_each(&m->history, cluster_time_ms(s->cluster), since_ms, each, data);
    return denial;
}

int monitor_events(const struct monitor *m, const struct session *session, const struct event_log **log)
{
    int denial = authorize_query(session);
    *log = denial == 0 ? cluster_events_log(m->events) : NULL;
    return denial;
}

const struct series_table *monitor_series(const struct monitor *m)
{
    return &m->series;
}

uint32_t monitor_node_with_older_series(const struct monitor *m, int64_t since_ms)
{
    /* A node needs a few intervals until it has all contributions, and then a rate. */
    enum { WARM_UP_MS = 4 * HISTORY_INTERVAL_MS };
    const struct member *oldest = oldest_peer(m);
    bool is_complete = uptime_ms(m) > HISTORY_SAMPLES * HISTORY_INTERVAL_MS + WARM_UP_MS ||
                       !precedes_start(m, since_ms - WARM_UP_MS);
    return !is_complete && oldest != NULL && oldest->report->uptime_ms > uptime_ms(m) ? oldest->id : 0;
}

int monitor_each_alert(struct monitor *m, const struct session *session,
                       void (*each)(void *data, const struct alert *alert), void *data)
{
    int denial = authorize_query(session);
    for (const struct alert_entry *e = m->alerts.entries; denial == 0 && e != NULL; e = e->hh.next) {
        if (!alert_is_shown(e))
            continue;
        struct alert alert = e->alert;
        if (!limit_gauges_may_name_users(session))
            limit_gauges_hide_user(alert.rule->code, alert.message, sizeof(alert.message));
        each(data, &alert);
    }
    return denial;
}
