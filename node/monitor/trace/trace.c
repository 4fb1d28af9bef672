/* Distributes a trace among the nodes, and combines their results; see trace.h. */
#include "node/monitor/trace/trace.h"
#include "node/cluster/cluster.h"
#include "node/config/config.h"
#include "node/env/sabotage.h"
#include "node/monitor/trace/indexer.h"
#include "node/monitor/trace/message_history.h"
#include "node/monitor/trace/node_search.h"
#include "node/monitor/trace/timeline.h"
#include "node/monitor/trace/traced_log.h"
#include "node/monitor/trace/tracer.h"
#include "node/service/metadata_view.h"
#include "node/session/access.h"
#include "node/session/pools.h"
#include "proto/node_id.h"
#include "proto/trace_id.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    /* The shares of the timeout. A node stops before its request times out, to return what it has found. */
    FIRST_STEP_PERCENT = 60,
    SECOND_STEP_PERCENT = 20,
    RESPONSE_PERCENT = 10,
};

/* One node's share of a step. Once it is sent, only its response frees it. */
struct part {
    struct list node;
    struct trace *trace; /* NULL if the trace has ended. */
    uint32_t node_id;
    struct bytes log_ids;
    struct node_search *local; /* NULL if the part runs on another node. */
    struct relay_ticket ticket;
};

struct trace {
    struct list node; /* Link in tracer.traces. */
    struct tracer *tracer;
    struct session session;
    struct fair_hold slot;
    Flotilla__Trace__PeerRequest request;
    uint32_t timeout_ms;
    uint64_t started_ns;
    struct list parts;
    struct env_task next;
    struct findings findings;
    struct trace_req *req;
};

static void on_step_ended(struct env_task *task);

/* ---- parts ---- */

static struct part *part_of(struct trace *t, uint32_t node_id)
{
    struct part *part = NULL;
    LIST_FOR_EACH (node, &t->parts)
        if (LIST_ITEM(node, struct part, node)->node_id == node_id)
            part = LIST_ITEM(node, struct part, node);
    if (part == NULL) {
        part = memory_alloc(sizeof(*part));
        *part = (struct part){.trace = t, .node_id = node_id};
        list_push(&t->parts, &part->node);
    }
    return part;
}

static void assign(struct trace *t, uint32_t node_id, uint64_t log_id)
{
    bytes_append(&part_of(t, node_id)->log_ids, &log_id, sizeof(log_id));
}

static int merge_response(struct trace *t, struct slice response)
{
    Flotilla__Trace__PeerResponse *m =
        response.size <= 2 * TRACE_MESSAGE_BYTES_MAX
            ? flotilla__trace__peer_response__unpack(NULL, response.size, response.data)
            : NULL;
    if (m == NULL)
        return ERR_PROTOCOL;
    findings_merge(&t->findings, m);
    flotilla__trace__peer_response__free_unpacked(m, NULL);
    return 0;
}

static void on_response(void *data, int status, struct slice response)
{
    struct part *part = data;
    struct trace *t = part->trace;
    list_remove(&part->node);
    if (t != NULL) {
        struct env *env = t->session.service->env;
        if (status == 0)
            status = merge_response(t, response);
        if (status != 0 && !env_sabotaged(env, SABOTAGE_TRACE_FAILURE_HIDDEN))
            findings_add_problem(&t->findings, "the %s of node %s are missing: %s",
                                 t->request.is_second_step ? "events and consumer groups" : "messages",
                                 NODE_LABEL(part->node_id), error_text(status));
        if (list_empty(&t->parts))
            env_defer(env, &t->next, on_step_ended);
    }
    bytes_close(&part->log_ids);
    free(part);
}

static int send_part(struct trace *t, struct part *part, uint32_t percent)
{
    Flotilla__Trace__PeerRequest m = t->request;
    m.log_ids = (void *)part->log_ids.data;
    m.n_log_ids = part->log_ids.size / sizeof(*m.log_ids);
    m.timeout_ms = t->timeout_ms * percent / 100;
    struct slice request = trace_pack(&m.base);
    if (part->node_id != t->session.service->config->node_id)
        return relay_send(&t->session, RELAY_TRACE, part->node_id, request,
                          t->timeout_ms * (percent + RESPONSE_PERCENT) / 100 + 1, &part->ticket, on_response,
                          part);
    int status = node_search_start(t->tracer, &t->session, request, &part->local, on_response, part);
    slice_unref(&request);
    return status;
}

static void send_parts(struct trace *t, uint32_t percent)
{
    if (list_empty(&t->parts))
        env_defer(t->session.service->env, &t->next, on_step_ended);
    for (struct list *node = list_first(&t->parts), *next; node != &t->parts; node = next) {
        struct part *part = LIST_ITEM(node, struct part, node);
        next = node->next;
        int status = send_part(t, part, percent);
        if (status != 0)
            on_response(part, status, slice_none());
    }
}

/* ---- steps ---- */

/* What a queue's owner writes must not make a trace look complete. */
static bool find_log(struct trace *t, struct traced_log *log, uint64_t log_id)
{
    const bool is_found = traced_log_find(log, &t->session, log_id);
    if (!is_found && log->closed != NULL)
        findings_add_problem(&t->findings, "queue %s was not searched, because its Policy denies reading it",
                             log->closed->name);
    return is_found;
}

static void assign_topic(void *data, const struct topic_meta *topic)
{
    struct trace *t = data;
    struct traced_log log;
    if (!find_log(t, &log, topic->partitions[0].raft_group_id))
        return;
    for (; log.partition < topic->partition_count; log.partition++) {
        const struct partition_meta *p = &topic->partitions[log.partition];
        uint32_t leader = view_leader(t->session.service, p, NULL);
        if (leader != 0)
            assign(t, leader, p->raft_group_id);
        else
            traced_log_add_problem(&log, "it has no leader", &t->findings);
    }
}

static void assign_transient_queue(void *data, const struct queue_meta *q)
{
    struct trace *t = data;
    struct traced_log log;
    if (q->storage == QUEUE_TRANSIENT && find_log(t, &log, q->id | QUEUE_LOG_TRANSIENT))
        assign(t, q->owner.node_id, log.id);
}

static void assign_coordinators(struct trace *t)
{
    const struct topic_meta *topic = metadata_topic(view_metadata(t->session.service), OFFSETS_TOPIC);
    for (uint32_t i = 0; topic != NULL && i < topic->partition_count; i++) {
        uint32_t leader = view_leader(t->session.service, &topic->partitions[i], NULL);
        if (leader != 0)
            assign(t, leader, topic->partitions[i].raft_group_id);
        else
            findings_add_problem(&t->findings, COORDINATOR_MISSING);
    }
}

/* Any node may have events or stream readers. */
static void assign_live_nodes(struct trace *t)
{
    const struct service *s = t->session.service;
    for (unsigned i = 0; i < cluster_peer_count(s->cluster); i++) {
        uint32_t id = cluster_peer_at(s->cluster, i).id;
        if (view_node_is_alive(s, id))
            (void)part_of(t, id);
    }
}

static void finish(struct trace *t)
{
    struct service *s = t->session.service;
    Flotilla__Trace__Response result = FLOTILLA__TRACE__RESPONSE__INIT;
    message_history_attach(&t->findings, &t->session);
    timeline_arrange(&t->findings);
    timeline_add_groups(&t->findings, &t->request);
    result.messages = t->findings.found.messages;
    result.n_messages = t->findings.found.n_messages;
    result.problems = t->findings.found.problems;
    result.n_problems = t->findings.found.n_problems;
    session_charge(&t->session, QUOTA_FETCH, protobuf_c_message_get_packed_size(&result.base));
    histogram_record(&t->tracer->durations_ns, env_now_ns(s->env) - t->started_ns);
    t->tracer->incomplete += result.n_problems > 0;
    fair_hold_close(&t->slot);
    list_remove(&t->node);
    t->req->result = &result;
    async_complete(&t->req->async, 0);
    env_task_stop(s->env, &t->next);
    findings_close(&t->findings);
    free(t);
}

static void on_step_ended(struct env_task *task)
{
    struct trace *t = container_of(task, struct trace, next);
    Flotilla__Trace__PeerRequest *r = &t->request;
    const bool is_first = !r->is_second_step;
    if (is_first) {
        message_history_add_deleted(&t->findings, &t->session, r);
        timeline_list_partitions(&t->findings, r);
    }
    r->is_second_step = true;
    if (is_first && r->n_partitions + r->n_key_logs > 0 && !t->req->async.is_canceled) {
        if (r->n_partitions > 0)
            assign_coordinators(t);
        assign_live_nodes(t);
        send_parts(t, SECOND_STEP_PERCENT);
    } else {
        finish(t);
    }
}

ASYNC_DEFINE_DELIVER(deliver, struct trace_req)

static void cancel(struct async *a)
{
    struct trace *t = container_of(a, struct trace_req, async)->trace;
    findings_add_problem(&t->findings, "the trace was canceled");
    while (!list_empty(&t->parts)) {
        struct part *part = LIST_ITEM(list_first(&t->parts), struct part, node);
        list_remove(&part->node);
        part->trace = NULL;
        if (part->local != NULL)
            node_search_cancel(part->local);
        else
            relay_cancel(t->session.service, part->ticket);
    }
    env_defer(t->session.service->env, &t->next, on_step_ended);
}

static const struct async_type trace_type = {.deliver = deliver, .cancel = cancel, .has_timeout = true};

int trace_start(struct tracer *tracer, const struct session *session, struct trace_req *req, const void *id,
                size_t id_size, void (*cb)(struct trace_req *req, int status))
{
    struct service *s = session->service;
    struct trace_id parsed;
    if (id_size > TRACE_ID_MAX || !trace_id_parse(id, id_size, &parsed))
        return ERR_INVALID_ARGUMENT;
    if (tracer == NULL || s->draining)
        return ERR_SHUTTING_DOWN;
    if (!view_is_loaded(s) || !access_is_ready(&s->sessions))
        return ERR_LEADER_NOT_AVAILABLE;
    struct fair_hold slot = {0};
    if (session_charge(session, QUOTA_FETCH, 0) > 0 || !session_take(session, POOL_TRACES, 1, &slot))
        return ERR_OVERLOADED;

    uint64_t timeout_ms = req->timeout_ms > 0 ? req->timeout_ms : TRACE_TIMEOUT_DEFAULT_MS;
    struct trace *t = req->trace = memory_alloc(sizeof(*t));
    *t = (struct trace){.tracer = tracer,
                        .session = *session,
                        .slot = slot,
                        .request = FLOTILLA__TRACE__PEER_REQUEST__INIT,
                        .timeout_ms =
                            timeout_ms < TRACE_TIMEOUT_MAX_MS ? (uint32_t)timeout_ms : TRACE_TIMEOUT_MAX_MS,
                        .started_ns = env_now_ns(s->env),
                        .req = req};
    req->cb = cb;
    async_begin(&req->async, &trace_type, s->env);
    findings_init(&t->findings);
    t->request.id.len = id_size;
    t->request.id.data = findings_copy(&t->findings, id, id_size);
    list_init(&t->parts);
    list_push(&tracer->traces, &t->node);
    metadata_each_stored_topic(view_metadata(s), assign_topic, t);
    metadata_each_queue(view_metadata(s), assign_transient_queue, t);
    assign_live_nodes(t);
    send_parts(t, FIRST_STEP_PERCENT);
    async_submitted(&req->async);
    return 0;
}

const char *trace_start_error(int error)
{
    switch (error) {
    case ERR_INVALID_ARGUMENT:
        return "the id must have 1 to 255 bytes";
    case ERR_OVERLOADED:
        return "this node runs too many traces, or the client is over its fetch quota; try again shortly";
    case ERR_LEADER_NOT_AVAILABLE:
        return "this node is still loading the cluster metadata; try again shortly";
    default:
        return NULL;
    }
}

/* ---- the tracer ---- */

struct tracer *tracer_start(struct service *s)
{
    struct tracer *tracer = memory_zalloc(sizeof(*tracer));
    list_init(&tracer->traces);
    list_init(&tracer->searches);
    tracer->indexer = trace_indexer_start(s);
    tracer->relay = (struct relay_server){
        .service = s, .channel = RELAY_TRACE, .handler = node_search_serve, .data = tracer};
    relay_start(&tracer->relay);
    metrics_add_histogram(s->metrics, &tracer->durations_metric, "flotilla_trace_seconds",
                          "Duration of the traces that clients requested from this node.", "",
                          &tracer->durations_ns);
    metrics_add_counter(s->metrics, &tracer->incomplete_metric, "flotilla_traces_incomplete_total",
                        "Traces whose result reported a problem.", "", &tracer->incomplete);
    metrics_add_counter(s->metrics, &tracer->read_metric, "flotilla_trace_read_bytes_total",
                        "Bytes of records that traces read on this node, to search or to index them.", "",
                        &tracer->read_bytes);
    return tracer;
}

void tracer_stop(struct tracer *tracer)
{
    while (!list_empty(&tracer->traces)) {
        struct trace *t = LIST_ITEM(list_first(&tracer->traces), struct trace, node);
        async_cancel(&t->req->async);
        on_step_ended(&t->next);
    }
    node_search_end_all(tracer);
    relay_stop(&tracer->relay);
    trace_indexer_stop(tracer->indexer);
    metrics_remove(&tracer->durations_metric);
    metrics_remove(&tracer->incomplete_metric);
    metrics_remove(&tracer->read_metric);
    free(tracer);
}
