/* Creates the queue router, and passes the frames of the link and the events of the node to its parts. */
#include "node/service/assembly/queue_router.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/changes.h"
#include "node/cluster/role/role.h"
#include "node/env/limit_usage.h"
#include "node/queue/runtime.h"
#include "node/service/queue_router/appender.h"
#include "node/service/queue_router/declines.h"
#include "node/service/queue_router/key_locator.h"
#include "node/service/queue_router/name_claims.h"
#include "node/service/queues/consume/events.h"
#include "node/service/queues/consume/holder.h"
#include "node/service/queues/consume/takers.h"
#include "node/service/queues/inspect/events.h"
#include "node/service/queues/publish/events.h"
#include "node/service/queues/publish/placement.h"
#include "node/service/queues/transactions/events.h"
#include "node/service/removal/events.h"
#include "proto/util/memory.h"
#include <stdlib.h>

static void publish_advisory(struct queue_router *r, const Flotilla__QueueAdvisory *advisory)
{
    const struct subject_bus *bus = r->service->extensions.subjects;
    if (bus != NULL)
        bus->advise(r->service, advisory->subject, advisory->body.data, advisory->body.len);
}

static void on_frame(void *data, struct queue_peer from, const Flotilla__QueueFrame *frame,
                     const struct slice *payload)
{
    struct queue_router *r = data;
    switch (frame->body_case) {
    case FLOTILLA__QUEUE_FRAME__BODY_RESULT:
        log_clients_receive(r, frame, payload);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_REPLY:
        replies_receive(r, from, frame->reply, payload);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_REPLY_RECEIVED:
        replies_received(r, from.node_id, frame->reply_received->bytes);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_ADVISORY:
        publish_advisory(r, frame->advisory);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_NAME_QUERY:
        name_claims_receive(r, from, frame);
        break;
    default:
        if (!holders_dispatch(r, frame, payload))
            lease_clients_dispatch(r, frame);
    }
}

static void on_link_reset(void *data, uint32_t node_id)
{
    log_clients_link_reset(data, node_id);
    replies_link_reset(data, node_id);
}

static void on_access_changed(struct access_observer *observer)
{
    struct queue_router *r = container_of(observer, struct queue_router, access_observer);
    receivers_check_access(r);
    lease_clients_check_access(r);
    stream_readers_check(r);
}

static void on_queue_changed(void *r, uint64_t queue_id)
{
    appenders_check_log(r, QUEUE_LOG_TRANSIENT | queue_id);
    declines_check_queue(r, queue_id);
    receivers_check_queue(r, queue_id);
    lease_clients_check_queue(r, queue_id);
    stream_readers_check_source(r, queue_id);
}

static void on_group_deleted(void *r, uint64_t raft_group_id)
{
    appenders_check_log(r, raft_group_id);
    stream_readers_check_source(r, raft_group_id);
}

static void check_definitions(struct env_task *task)
{
    struct queue_router *r = container_of(task, struct queue_router, definitions_task);
    const struct change_visitor visitor = {on_queue_changed, on_group_deleted};
    /* A cluster that rejects writes ends all consumers. */
    if (!metadata_read_changes(router_metadata(r), &r->change_cursor, visitor, r) ||
        cluster_write_rejection(r->service->cluster) != NULL) {
        appenders_check_logs(r);
        receivers_check_queues(r);
        lease_clients_check_queues(r);
        stream_readers_check(r);
    }
    commits_check_logs(r);
    takers_check_queues(r->takers, router_metadata(r));
    inspections_check_queues(r);
    removals_check_targets(r);
}

void queue_router_definitions_changed(struct queue_router *r)
{
    if (!r->is_stopped)
        env_defer(r->env, &r->definitions_task, check_definitions);
    if (r->service->extensions.subjects != NULL)
        r->service->extensions.subjects->queues_changed(r->service);
}

void queue_router_leader_changed(struct queue_router *r, uint64_t raft_group_id)
{
    log_clients_leader_changed(r, raft_group_id);
}

/* ---- metrics ---- */

static double read_size(void *data)
{
    return (double)*(const size_t *)data;
}

static void add_metrics(struct queue_router *r)
{
    struct metrics *m = r->service->metrics;
    struct router_counters *c = &r->counters;
    struct metric *next = r->metrics;
    metrics_add_counter(m, next++, "flotilla_queue_published_total",
                        "Messages that this node's clients have published", NULL, &c->published);
    metrics_add_counter(m, next++, "flotilla_queue_publishes_confirmed_total",
                        "Published messages that all of their queues have committed", NULL, &c->confirmed);
    metrics_add_counter(m, next++, "flotilla_queue_publishes_rejected_total",
                        "Published messages that failed or timed out", NULL, &c->rejected);
    metrics_add_counter(m, next++, "flotilla_queue_publishes_unroutable_total",
                        "Published messages that matched no queue", NULL, &c->unroutable);
    metrics_add_counter(m, next++, "flotilla_queue_publishes_declined_total",
                        "Copies of published messages that a queue or stream has declined", NULL,
                        &c->declined);
    metrics_add_counter(m, next++, "flotilla_queue_publish_resends_total",
                        "Batches that were sent to a queue's leader again", NULL, &c->resends);
    metrics_add_counter(m, next++, "flotilla_queue_delivered_total",
                        "Messages that were delivered to this node's clients", NULL, &c->delivered);
    metrics_add_counter(m, next++, "flotilla_queue_replies_dropped_total",
                        "Replies whose address was closed, unreachable or overloaded", NULL,
                        &c->dropped_replies);
    metrics_add_gauge(m, next++, "flotilla_queue_publish_bytes",
                      "Memory of published messages that are not committed yet", NULL, read_size,
                      &r->publish_bytes);
    metrics_add_gauge(m, next++, "flotilla_queue_buffered_bytes",
                      "Bytes of leased messages that wait for this node's clients", NULL, read_size,
                      &r->buffered_bytes);
    metrics_add_gauge(m, next++, "flotilla_queue_receivers", "Consumers and pollers of queues on this node",
                      NULL, read_size, &r->receiver_count);
    metrics_add_gauge(m, next++, "flotilla_queue_pending_receives",
                      "Receive requests on this node, including long polls", NULL, read_size, &r->poll_count);
    metrics_add_counter(m, next++, "flotilla_queue_late_settlements_total",
                        "Settlements by receipt that had no effect because the lease had ended", NULL,
                        &c->late_settlements);
    metrics_add_counter(m, next++, "flotilla_queue_edits_total",
                        "Dead letters that this node's clients have edited and redriven", NULL, &c->edits);
    metrics_add_counter(m, next++, "flotilla_queue_commits_total",
                        "Queue transactions of this node's clients that have taken effect", NULL,
                        &c->commits);
    metrics_add_counter(m, next++, "flotilla_queue_commits_coordinated_total",
                        "Commits that needed a transaction coordinator", NULL, &c->coordinated_commits);
    metrics_add_counter(m, next++, "flotilla_queue_commits_failed_total",
                        "Commits that failed and had no effect", NULL, &c->failed_commits);
    metrics_add_counter(m, next++, "flotilla_queue_commits_unknown_total",
                        "Commits whose outcome this node could not learn", NULL, &c->unknown_commits);
    metrics_add_counter(m, next++, "flotilla_queue_rollbacks_total",
                        "Queue transactions that their clients have rolled back", NULL, &c->rollbacks);
    metrics_add_counter(m, next++, "flotilla_producer_name_checks_skipped_total",
                        "Times that a peer could not be asked whether a producer's name is in use", NULL,
                        &c->skipped_name_checks);
    ASSERT(next == r->metrics + ROUTER_METRICS);
}

const char *queue_router_last_unroutable(const struct queue_router *r, uint64_t window_ms)
{
    bool is_recent =
        r->unroutable.reason[0] != '\0' && env_now_ms(r->env) - r->unroutable.time_ms < window_ms;
    return is_recent ? r->unroutable.reason : NULL;
}

struct traffic queue_router_delivered(const struct queue_router *r)
{
    return (struct traffic){r->counters.delivered, r->counters.delivered_bytes};
}

/* ---- lifecycle ---- */

struct queue_router *queue_router_create(struct service *s)
{
    struct queue_router *r = memory_zalloc(sizeof *r);
    r->service = s;
    r->env = s->env;
    r->link = queue_runtime_link(s->queue_runtime);
    r->link_receiver = (struct queue_link_receiver){.data = r, .frame = on_frame, .reset = on_link_reset};
    r->access_observer.changed = on_access_changed;
    r->stalled = removals_note_stalled;
    r->placer = placer_create(r);
    r->takers = takers_create();
    list_init(&r->publishers);
    list_init(&r->full_publishers);
    list_init(&r->receivers);
    fair_pool_init(&r->transactions.pool, r->env, NULL, LIMIT_COMMIT_BYTES);
    fair_pool_init(&r->copies, r->env, NULL, LIMIT_IDS);
    fair_pool_resize(&r->transactions.pool, r->service->config->queue_publish_bytes);
    list_init(&r->transactions.commits);
    list_init(&r->transactions.watched_receivers);
    list_init(&r->transactions.waiting);
    list_init(&r->transactions.idle_producers);
    list_init(&r->inspections);
    list_init(&r->removals);
    list_init(&r->stream_readers);
    session_init_internal(&r->own_session, &s->sessions);
    queue_link_set_receiver(r->link, QUEUE_LINK_ROUTER, &r->link_receiver);
    access_add_observer(&s->sessions, &r->access_observer);
    add_metrics(r);
    return r;
}

void queue_router_stop(struct queue_router *r)
{
    if (r->is_stopped)
        return;
    r->is_stopped = true;
    queue_link_set_receiver(r->link, QUEUE_LINK_ROUTER, NULL);
    access_remove_observer(&r->access_observer);
    env_task_stop(r->env, &r->definitions_task);
    appenders_stop(r);
    key_locator_stop(r);
    declines_stop(r);
    commits_stop(r);
    env_timer_stop(r->env, &r->transactions.pause_check);
    publishers_stop(r);
    receivers_stop(r);
    lease_clients_stop(r);
    inspections_stop(r);
    removals_stop(r);
    stream_readers_check(r);
}

void queue_router_destroy(struct queue_router *r)
{
    queue_router_stop(r);
    commits_destroy(r);
    publishers_destroy(r);
    receivers_destroy(r);
    replies_destroy(r);
    placer_destroy(r->placer);
    takers_destroy(r->takers);
    fair_pool_close(&r->transactions.pool);
    ASSERT(r->logs == NULL && list_empty(&r->inspections) && list_empty(&r->removals) &&
           list_empty(&r->stream_readers));
    for (size_t i = 0; i < ROUTER_METRICS; i++)
        metrics_remove(&r->metrics[i]);
    free(r);
}
