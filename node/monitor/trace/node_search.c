/* Searches the logs that this node leads; see node_search.h. */
#include "node/monitor/trace/node_search.h"
#include "node/config/config.h"
#include "node/coordinator/coordinator.h"
#include "node/env/limit_usage.h"
#include "node/env/turn_queue.h"
#include "node/monitor/trace/log_search.h"
#include "node/monitor/trace/traced_log.h"
#include "node/monitor/trace/tracer.h"
#include "node/queue/history/event_store.h"
#include "node/queue/runtime.h"
#include "node/rpc/access_order.h"
#include "node/service/groups/positions.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/consume/stream_reader.h"
#include "node/session/authorize.h"
#include "node/session/pools.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    LANES = 2, /* The logs that one search reads concurrently. All lanes together leave half of the workers
                  free. */
    LOGS_PER_STEP = 256,
    OFFSET_LOOKUPS_PER_LOG_MAX = 50000,
    OWNED_PARTITIONS_PER_LOG_MAX = 50000,
    REQUEST_BYTES_MAX = 2 * 1024 * 1024,
};

struct lane {
    struct node_search *owner;
    uint64_t log_id;
    struct log_search *search; /* NULL if the lane is free. */
};

struct node_search {
    struct list node; /* Link in tracer.searches. */
    struct tracer *tracer;
    struct session session;
    Flotilla__Trace__PeerRequest *request;
    struct trace_id id;
    size_t next_log;
    struct lane lanes[LANES];
    struct event_search *events; /* NULL unless it is running. */
    uint64_t checked_queue_id;   /* That of the last event, and the user's right to read it. */
    bool may_read_checked;
    struct env_timer step, deadline;
    struct findings findings;
    relay_cb cb;
    void *data;
    struct fair_hold share;
};

static void on_step(struct env_timer *timer);

static void finish(struct node_search *n)
{
    struct service *s = n->session.service;
    for (unsigned i = 0; i < LANES; i++)
        if (n->lanes[i].search != NULL)
            log_search_stop(n->lanes[i].search);
    if (n->events != NULL)
        event_search_stop(n->events);
    env_timer_stop(s->env, &n->step);
    env_timer_stop(s->env, &n->deadline);
    list_remove(&n->node);
    n->tracer->search_count--;
    fair_hold_close(&n->share);
    n->findings.found.events = (ProtobufCBinaryData){n->findings.events.size, n->findings.events.data};
    struct slice response = trace_pack(&n->findings.found.base);
    findings_close(&n->findings);
    n->cb(n->data, 0, response);
    slice_unref(&response);
    flotilla__trace__peer_request__free_unpacked(n->request, NULL);
    free(n);
}

static void on_deadline(struct env_timer *timer)
{
    struct node_search *n = container_of(timer, struct node_search, deadline);
    findings_add_problem(
        &n->findings,
        "node %u did not finish its search in time; a new trace continues with the index that it has built",
        host_of_node(n->session.service->config->node_id));
    finish(n);
}

/* ---- messages ---- */

/* The requesting node has found the log readable, so a failure means that the metadata differs. */
static bool find_log(struct lane *lane, struct traced_log *log)
{
    struct node_search *n = lane->owner;
    if (traced_log_find(log, &n->session, lane->log_id))
        return true;
    findings_add_problem(&n->findings, "a topic, a queue or an ACL has changed during the trace");
    return false;
}

static bool on_found(void *data, const struct batch_header *batch, bool is_aborted,
                     const struct record *record)
{
    struct lane *lane = data;
    struct traced_log log;
    if (lane->owner->findings.is_full || !find_log(lane, &log))
        return false;
    if (rpc_access_is_behind(lane->owner->session.service->rpc)) {
        traced_log_add_problem(&log, "its leader has not applied the latest ACLs yet",
                               &lane->owner->findings);
        return false;
    }
    traced_log_add_record(&log, batch, is_aborted, record, &lane->owner->findings);
    return !lane->owner->findings.is_full;
}

static void report_status(struct lane *lane, int status)
{
    struct traced_log log;
    if (status != 0 && find_log(lane, &log))
        traced_log_add_problem(&log, status == ERR_NOT_LEADER ? "its leader is changing" : error_text(status),
                               &lane->owner->findings);
}

static void on_searched(void *data, int status)
{
    struct lane *lane = data;
    lane->search = NULL;
    report_status(lane, status);
    on_step(&lane->owner->step);
}

static void start_lanes(struct node_search *n)
{
    static const struct log_search_callbacks callbacks = {on_found, on_searched};
    size_t end = n->next_log + LOGS_PER_STEP;
    for (struct lane *lane = n->lanes; lane < n->lanes + LANES; lane++) {
        while (lane->search == NULL && n->next_log < end && n->next_log < n->request->n_log_ids) {
            *lane = (struct lane){.owner = n, .log_id = n->request->log_ids[n->next_log++]};
            report_status(lane,
                          log_search_start(n->session.service, n->tracer, turn_owner_of(n->session.account),
                                           lane->log_id, &n->id, &callbacks, lane, &lane->search));
        }
    }
}

/* ---- events ---- */

static bool on_event(void *data, const struct stored_event *event)
{
    struct node_search *n = data;
    struct traced_log log;
    if (event->queue_id != n->checked_queue_id)
        n->may_read_checked = !rpc_access_is_behind(n->session.service->rpc) &&
                              traced_log_find(&log, &n->session, event->log_id) &&
                              traced_log_queue(&log, event->queue_id) != NULL;
    n->checked_queue_id = event->queue_id;
    if (!n->may_read_checked)
        return true;
    if (n->findings.events.size >= TRACE_EVENT_BYTES_MAX / 4) {
        findings_add_problem(&n->findings, TOO_MANY_EVENTS);
        return false;
    }
    stored_event_encode(event, &n->findings.events);
    return true;
}

static void on_events_searched(void *data)
{
    struct node_search *n = data;
    n->events = NULL;
    env_timer_start(n->session.service->env, &n->step, 0, on_step);
}

static void search_events(struct node_search *n)
{
    const Flotilla__Trace__PeerRequest *m = n->request;
    const size_t count = min_u64(min_u64(m->n_key_logs, m->n_key_offsets), TRACE_MESSAGES_MAX);
    struct event_key keys[TRACE_MESSAGES_MAX];
    if (m->is_second_step && count == 0)
        return;
    for (size_t i = 0; i < count; i++)
        keys[i] = (struct event_key){m->key_logs[i], m->key_offsets[i]};
    n->events = event_search_start(
        queue_runtime_events(n->session.service->queue_runtime),
        &(struct event_query){keys, count, message_event_hash(&n->id), on_event, on_events_searched, n});
}

/* ---- consumer groups. A share group appears as its queue. ---- */

struct group_walk {
    struct node_search *search;
    size_t lookups, owner_budget;
    bool is_truncated;
};

/* A trace has few partitions, so it looks their offsets up instead of visiting all of a group's positions. */
static void add_commits_of_group(void *data, const struct group_summary *group)
{
    struct group_walk *walk = data;
    struct node_search *n = walk->search;
    struct partition_set subscribed = {0};
    walk->lookups += n->request->n_partitions;
    if (walk->lookups > OFFSET_LOOKUPS_PER_LOG_MAX ||
        !authorize_permits(&n->session, ACL_DESCRIBE, ACL_GROUP, group->name))
        return;
    walk->is_truncated |= !group_find_subscribed(n->session.service, group, &walk->owner_budget, &subscribed);
    for (uint32_t i = 0; i < n->request->n_partitions; i++) {
        const Flotilla__Trace__Partition *p = n->request->partitions[i];
        const struct topic_meta *topic = metadata_topic(view_metadata(n->session.service), p->topic);
        struct topic_partition key = {.partition = p->index};
        struct offset_commit commit;
        if (topic == NULL)
            continue;
        memcpy(key.topic_id, topic->id, TOPIC_ID_SIZE);
        if (offsets_find(group->replica, group->name, topic->id, p->index, &commit))
            findings_add_commit(&n->findings, group->name, i, commit.offset);
        else if (partition_set_has(&subscribed, &key))
            findings_add_commit(&n->findings, group->name, i, -1);
    }
    partition_set_close(&subscribed);
}

static void add_commits(struct node_search *n, uint64_t log_id)
{
    struct group_walk walk = {.search = n, .owner_budget = OWNED_PARTITIONS_PER_LOG_MAX};
    struct partition *replica = broker_partition(n->session.service->broker, log_id);
    bool stores_offsets = replica != NULL && strcmp(partition_topic(replica), OFFSETS_TOPIC) == 0;
    if (stores_offsets && coordinator_of(replica) != NULL)
        group_each_stored(replica, add_commits_of_group, &walk);
    else
        findings_add_problem(&n->findings, COORDINATOR_MISSING);
    if (walk.is_truncated || walk.lookups > OFFSET_LOOKUPS_PER_LOG_MAX)
        findings_add_problem(&n->findings, TOO_MANY_GROUPS);
}

static void add_reader(void *data, const char *group, const struct group_position *position)
{
    struct node_search *n = data;
    for (uint32_t i = 0; i < n->request->n_partitions; i++) {
        const Flotilla__Trace__Partition *p = n->request->partitions[i];
        if (p->index == position->partition && strcmp(p->topic, position->topic->name) == 0 &&
            authorize_permits(&n->session, ACL_DESCRIBE, ACL_GROUP, group))
            findings_add_commit(&n->findings, group, i, position->committed);
    }
}

/* ---- life cycle ---- */

static void on_step(struct env_timer *timer)
{
    struct node_search *n = container_of(timer, struct node_search, step);
    if (!n->request->is_second_step)
        start_lanes(n);
    else if (n->next_log < n->request->n_log_ids)
        add_commits(n, n->request->log_ids[n->next_log++]);

    unsigned busy = 0;
    for (unsigned i = 0; i < LANES; i++)
        busy += n->lanes[i].search != NULL;
    bool has_more = n->next_log < n->request->n_log_ids;
    if (n->findings.is_full || (!has_more && busy == 0 && n->events == NULL))
        finish(n);
    else if (has_more && busy < LANES)
        env_timer_start(n->session.service->env, timer, 0, on_step);
}

int node_search_start(struct tracer *tracer, const struct session *session, struct slice request,
                      struct node_search **search, relay_cb cb, void *data)
{
    struct service *s = session->service;
    struct trace_id id;
    struct fair_hold share = {0};
    if (!limit_admits(s->env, LIMIT_TRACE_SEARCHES, tracer->search_count + 1) ||
        !fair_table_take(&share, s->env, LIMIT_TRACE_SEARCHES, NULL, session_pool_user(session), 1))
        return ERR_OVERLOADED;
    Flotilla__Trace__PeerRequest *m =
        request.size <= REQUEST_BYTES_MAX
            ? flotilla__trace__peer_request__unpack(NULL, request.size, request.data)
            : NULL;
    if (m == NULL || !trace_id_parse(m->id.data, m->id.len, &id)) {
        flotilla__trace__peer_request__free_unpacked(m, NULL);
        fair_hold_close(&share);
        return ERR_PROTOCOL;
    }
    struct node_search *n = *search = memory_alloc(sizeof(*n));
    *n = (struct node_search){.tracer = tracer,
                              .session = *session,
                              .request = m,
                              .share = share,
                              .id = id,
                              .cb = cb,
                              .data = data};
    findings_init(&n->findings);
    if (m->n_partitions > 0)
        stream_readers_each_position(s, add_reader, n);
    search_events(n);
    list_push(&tracer->searches, &n->node);
    tracer->search_count++;
    env_timer_start(s->env, &n->step, 0, on_step);
    env_timer_start(s->env, &n->deadline, m->timeout_ms * NS_PER_MS, on_deadline);
    return 0;
}

void node_search_cancel(void *search)
{
    struct node_search *n = search;
    env_timer_start(n->session.service->env, &n->deadline, 0, on_deadline);
}

void node_search_end_all(struct tracer *tracer)
{
    while (!list_empty(&tracer->searches)) {
        struct node_search *n = LIST_ITEM(list_first(&tracer->searches), struct node_search, node);
        findings_add_problem(&n->findings, "node %u is stopping",
                             host_of_node(n->session.service->config->node_id));
        finish(n);
    }
}

static void respond_to_peer(void *relayed, int status, struct slice response)
{
    relay_respond(relayed, status, slice_ref(response));
}

void node_search_serve(void *data, struct relayed_request *r, const struct session *session,
                       struct slice request)
{
    struct node_search *n;
    int status = node_search_start(data, session, request, &n, respond_to_peer, r);
    if (status == 0)
        relay_on_cancel(r, node_search_cancel, n);
    else
        relay_respond(r, status, slice_none());
}
