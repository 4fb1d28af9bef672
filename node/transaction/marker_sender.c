/* Sends markers to local and remote partition leaders, and retries them (see markers.h). */
#include "node/transaction/markers.h"

#include "node/base/assert.h"
#include "node/partition/transactions.h"
#include "proto/schema/transaction.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    IN_FLIGHT_MAX = 10 * MARKERS_PER_REQUEST,
    REQUEST_TIMEOUT_MS = 3000,
    /* No event reports that an elected leader has become ready, or that a topic was deleted. */
    RETRY_DELAY_MIN_MS = 5,
    RETRY_DELAY_MAX_MS = 200,
};

/* One partition of a job. */
struct target {
    struct marker_job *job;
    uint64_t raft_group_id;
    uint32_t sent_to; /* The node that has the latest copy in flight, or 0. */
    bool was_sent;
    bool is_done;
};

struct marker_job {
    struct marker_sender *sender;
    struct list node;
    struct marker marker;
    uint64_t creator;
    void (*done)(void *data); /* NULL once the job has finished or is canceled. */
    void *data;
    struct env_task finish;
    size_t references; /* One for each copy in flight, and one while `done` is set. */
    size_t remaining;
    size_t count;
    struct target targets[];
};

static void on_pass(struct env_task *task);

/* ---- jobs ---- */

static void release(struct marker_job *job)
{
    if (--job->references == 0)
        free(job);
}

void marker_job_stop(struct marker_job *job)
{
    job->sender->pending -= job->remaining;
    job->done = NULL;
    list_remove(&job->node);
    env_task_stop(job->sender->env, &job->finish);
    release(job);
}

static void on_finish(struct env_task *task)
{
    struct marker_job *job = container_of(task, struct marker_job, finish);
    void (*done)(void *data) = job->done;
    void *data = job->data;
    marker_job_stop(job);
    done(data);
}

struct marker_job *marker_job_start(struct marker_sender *s, const struct marker *marker, uint64_t creator,
                                    const uint64_t *partitions, size_t count, void (*done)(void *data),
                                    void *data)
{
    struct marker_job *job = memory_zalloc(sizeof(*job) + count * sizeof(job->targets[0]));
    job->sender = s;
    job->marker = *marker;
    job->creator = creator;
    job->done = done;
    job->data = data;
    job->references = 1;
    job->remaining = job->count = count;
    for (size_t i = 0; i < count; i++)
        job->targets[i] = (struct target){.job = job, .raft_group_id = partitions[i]};
    s->pending += count;
    list_push(&s->fresh, &job->node);
    if (count == 0)
        env_defer(s->env, &job->finish, on_finish);
    else
        env_defer(s->env, &s->task, on_pass);
    return job;
}

/* ---- results ---- */

static void check_all_soon(struct marker_sender *s)
{
    s->checks_all = true;
    env_defer(s->env, &s->task, on_pass);
}

static void on_retry(struct env_timer *timer)
{
    struct marker_sender *s = container_of(timer, struct marker_sender, retry);
    s->retry_delay_ms =
        2 * s->retry_delay_ms < RETRY_DELAY_MAX_MS ? 2 * s->retry_delay_ms : RETRY_DELAY_MAX_MS;
    check_all_soon(s);
}

static void retry_later(struct marker_sender *s)
{
    if (!env_timer_running(&s->retry))
        env_timer_start(s->env, &s->retry, s->retry_delay_ms * NS_PER_MS, on_retry);
}

static void finish_target(struct target *t)
{
    struct marker_job *job = t->job;
    ASSERT(!t->is_done && job->remaining > 0 && job->sender->pending >= job->remaining);
    t->is_done = true;
    job->sender->pending--;
    if (--job->remaining == 0)
        env_defer(job->sender->env, &job->finish, on_finish);
}

static void begin_copy(struct target *t, uint32_t node_id)
{
    struct marker_sender *s = t->job->sender;
    s->resent += t->was_sent;
    s->in_flight++;
    t->was_sent = true;
    t->sent_to = node_id;
    t->job->references++;
}

static void end_copy(struct target *t, uint32_t node_id, int status)
{
    struct marker_job *job = t->job;
    bool is_wanted = job->done != NULL && !t->is_done;
    ASSERT(job->sender->in_flight > 0 && job->references > (job->done != NULL ? 1u : 0u));
    job->sender->in_flight--;
    if (is_wanted && status == 0) {
        finish_target(t);
    } else if (is_wanted && t->sent_to == node_id) {
        t->sent_to = 0;
        retry_later(job->sender);
    }
    release(job);
}

/* ---- local leaders ---- */

struct local_write {
    struct marker_req req;
    struct target *target;
    uint32_t node_id;
};

static void on_written(struct marker_req *req, int status)
{
    struct local_write *w = container_of(req, struct local_write, req);
    end_copy(w->target, w->node_id, status);
    free(w);
}

static void write_locally(struct marker_sender *s, struct target *t)
{
    struct partition *p = broker_partition(s->broker, t->raft_group_id);
    if (p == NULL) {
        retry_later(s);
        return;
    }
    struct local_write *w = memory_zalloc(sizeof(*w));
    w->target = t;
    w->node_id = cluster_self(s->cluster);
    begin_copy(t, w->node_id);
    w->req.creator = t->job->creator;
    partition_write_marker(p, &w->req, &t->job->marker, on_written);
}

/* ---- remote leaders ---- */

/* The markers of one request. */
struct remote_write {
    struct rpc_request request;
    struct list node;
    uint32_t node_id;
    size_t count;
    struct target *targets[MARKERS_PER_REQUEST];
};

static void on_response(struct rpc_request *request, int status, const struct rpc_received *response)
{
    struct remote_write *w = container_of(request, struct remote_write, request);
    Flotilla__MarkersResponse *m =
        status == 0 ? flotilla__markers_response__unpack(NULL, response->header_size, response->header)
                    : NULL;
    bool has_results = m != NULL && m->n_errors == w->count;
    for (size_t i = 0; i < w->count; i++)
        end_copy(w->targets[i], w->node_id, has_results ? m->errors[i] : ERR_OUTCOME_UNKNOWN);
    if (m != NULL)
        flotilla__markers_response__free_unpacked(m, NULL);
    free(w);
}

static void encode_marker(const struct target *t, Flotilla__MarkerWrite *out)
{
    const struct marker *marker = &t->job->marker;
    flotilla__marker_write__init(out);
    out->raft_group_id = t->raft_group_id;
    out->producer_id = marker->producer_id;
    out->producer_epoch = marker->producer_epoch;
    out->commits = marker->commits;
    out->coordinator_epoch = marker->coordinator_epoch;
    out->decision = marker->decision;
    out->creator = t->job->creator;
}

static void send_request(struct marker_sender *s, struct remote_write *w)
{
    Flotilla__MarkersRequest request = FLOTILLA__MARKERS_REQUEST__INIT;
    Flotilla__MarkerWrite *markers = memory_alloc(w->count * sizeof(*markers));
    request.markers = memory_alloc(w->count * sizeof(request.markers[0]));
    request.n_markers = w->count;
    for (size_t i = 0; i < w->count; i++) {
        encode_marker(w->targets[i], &markers[i]);
        request.markers[i] = &markers[i];
    }
    list_remove(&w->node);
    int status =
        rpc_request_send(s->rpc, &w->request, w->node_id, RPC_REQUEST_WRITE_MARKERS,
                         &(struct rpc_body){.header = &request.base}, REQUEST_TIMEOUT_MS, on_response);
    free(request.markers);
    free(markers);
    if (status != 0)
        on_response(&w->request, status, NULL);
}

/* Returns the node's request among the `unsent` ones, and adds it if there is none. */
static struct remote_write *request_for(struct list *unsent, uint32_t node_id)
{
    LIST_FOR_EACH (node, unsent) {
        struct remote_write *w = LIST_ITEM(node, struct remote_write, node);
        if (w->node_id == node_id)
            return w;
    }
    struct remote_write *w = memory_zalloc(sizeof(*w));
    w->node_id = node_id;
    list_push(unsent, &w->node);
    return w;
}

static void write_remotely(struct marker_sender *s, struct target *t, uint32_t node_id, struct list *unsent)
{
    struct remote_write *w = request_for(unsent, node_id);
    begin_copy(t, node_id);
    w->targets[w->count++] = t;
    if (w->count == MARKERS_PER_REQUEST)
        send_request(s, w);
}

/* ---- passes ---- */

static void check_target(struct marker_sender *s, struct target *t, struct list *unsent)
{
    /* Metadata that lags never shows a partition as deleted: it has not assigned the id yet. */
    if (metadata_group_was_deleted(cluster_metadata(s->cluster), t->raft_group_id)) {
        finish_target(t);
        return;
    }
    uint32_t leader = cluster_leader(s->cluster, t->raft_group_id, NULL);
    if (t->sent_to != 0 && t->sent_to == leader)
        return;
    if (leader == 0 || !cluster_node_alive(s->cluster, leader) || s->in_flight >= IN_FLIGHT_MAX)
        retry_later(s);
    else if (leader == cluster_self(s->cluster))
        write_locally(s, t);
    else
        write_remotely(s, t, leader, unsent);
}

static void check_job(struct marker_sender *s, struct marker_job *job, struct list *unsent)
{
    for (size_t i = 0; i < job->count; i++)
        if (!job->targets[i].is_done)
            check_target(s, &job->targets[i], unsent);
}

static void on_pass(struct env_task *task)
{
    struct marker_sender *s = container_of(task, struct marker_sender, task);
    struct list unsent;
    list_init(&unsent);
    if (list_empty(&s->jobs))
        s->retry_delay_ms = RETRY_DELAY_MIN_MS;
    if (s->checks_all)
        LIST_FOR_EACH (node, &s->jobs)
            check_job(s, LIST_ITEM(node, struct marker_job, node), &unsent);
    s->checks_all = false;
    while (!list_empty(&s->fresh)) {
        struct marker_job *job = LIST_ITEM(list_first(&s->fresh), struct marker_job, node);
        list_remove(&job->node);
        list_push(&s->jobs, &job->node);
        check_job(s, job, &unsent);
    }
    while (!list_empty(&unsent))
        send_request(s, LIST_ITEM(list_first(&unsent), struct remote_write, node));
}

/* ---- the sender ---- */

void marker_sender_init(struct marker_sender *s, struct env *env, struct rpc *rpc, struct broker *broker,
                        struct cluster *cluster)
{
    *s = (struct marker_sender){
        .env = env, .rpc = rpc, .broker = broker, .cluster = cluster, .retry_delay_ms = RETRY_DELAY_MIN_MS};
    list_init(&s->fresh);
    list_init(&s->jobs);
}

void marker_sender_stop(struct marker_sender *s)
{
    ASSERT(list_empty(&s->fresh) && list_empty(&s->jobs));
    env_task_stop(s->env, &s->task);
    env_timer_stop(s->env, &s->retry);
}

void marker_sender_leader_changed(struct marker_sender *s)
{
    if (list_empty(&s->jobs))
        return;
    s->retry_delay_ms = RETRY_DELAY_MIN_MS;
    env_timer_stop(s->env, &s->retry);
    check_all_soon(s);
}
