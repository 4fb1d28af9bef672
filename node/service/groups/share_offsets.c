/* Runs the calls of share_offsets.h as a sequence of calls on the group's queues. */
#include "node/service/groups/share_offsets.h"
#include "node/cluster/queue_changes.h"
#include "node/env/sabotage.h"
#include "node/service/data/partition_query.h"
#include "node/service/groups/group_fair_share.h"
#include "node/service/groups/group_op.h"
#include "node/service/groups/share_groups.h"
#include "node/service/groups/share_queues.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/session/creators.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum { STEP_TIMEOUT_MS = 10000, POSITIONS_BYTES_MAX = 16 << 20, END_QUERIES_MAX = 16 };

struct job {
    struct group_req *req;
    struct fair_hold memory; /* One request can start thousands of jobs. */
    /* Submits the next call on a queue. Returns false if there is none. */
    bool (*step)(struct job *job);
    int status; /* The result once `step` has returned false. */
    group_cb done;
    struct share_topic_offsets *topic; /* The current one. */
    size_t topics_left;
    size_t next_offset;     /* An index into the current topic's offsets. */
    struct session session; /* Has every right, and the client's identity for the audit log. */
    struct inspect_req inspect;
    struct definition_req creation;
    struct cluster_op change;
    struct end_query {
        struct partition_query query;
        struct job *job;
        struct share_offset *offset;
    } end_queries[END_QUERIES_MAX];
    unsigned pending_queries;
    int query_status; /* After an error, the remaining lags are unknown. */
};

static void advance(struct job *job, int status)
{
    struct group_req *req = job->req;
    if (status == 0)
        status = group_req_authorize(req);
    if (status == 0)
        status = share_group_check(req);
    /* A new coordinator may not know the members yet, but the queues know their consumers. */
    if (status == ERR_IN_USE ||
        (status == 0 && req->op->change != NULL && share_group_has_members(req->service, req->group)))
        status = ERR_GROUP_NOT_EMPTY;
    if (status == 0 && job->step(job))
        return;
    fair_hold_close(&job->memory);
    job->done(req, status != 0 ? status : job->status);
    free(job);
}

static void start_job(struct group_req *req, bool (*step)(struct job *job),
                      struct share_topic_offsets *topics, size_t count, group_cb done)
{
    struct job *job = memory_zalloc(sizeof(*job));
    job->req = req;
    job->step = step;
    job->done = done;
    job->topic = topics;
    job->topics_left = count;
    job->session = *req->session;
    job->session.is_internal = true;
    job->inspect.data = job->creation.data = job->change.data = job;
    job->inspect.timeout_ms = STEP_TIMEOUT_MS;

    const bool has_memory = session_take(req->session, POOL_CLIENT_STATE_BYTES, sizeof(*job), &job->memory);
    if (!has_memory)
        async_explain(&req->async, "%s", session_pool_message(req->session, POOL_CLIENT_STATE_BYTES));
    advance(job, has_memory ? 0 : ERR_OVERLOADED);
}

static void next_topic(struct job *job)
{
    job->topic++;
    job->topics_left--;
    job->next_offset = 0;
}

/* Looks up the current topic and sets its results. Returns NULL if it is denied or missing. */
static const struct topic_meta *find_topic(struct job *job, enum acl_operation operation)
{
    struct share_topic_offsets *t = job->topic;
    const struct topic_meta *topic;
    t->status = view_topic_by_name(job->req->session, operation, t->name, strlen(t->name), &topic);
    if (topic != NULL)
        memcpy(t->id, topic->id, sizeof(t->id));
    else if (t->status == 0)
        t->status = view_missing_error(job->req->service, ERR_UNKNOWN_TOPIC);
    return topic;
}

static const struct queue_meta *current_queue(const struct job *job)
{
    return share_queue(job->req->service, job->req->group, job->topic->name);
}

/* ---- describe ---- */

static void query_ends(struct job *job);

static void on_end(struct partition_query *query, int status)
{
    const struct end_query *q = container_of(query, struct end_query, query);
    struct share_offset *o = q->offset;
    if (status != 0) {
        o->lag = -1;
        q->job->query_status = status;
    } else if (query->next_offset > o->counted_end) {
        o->lag += partition_query_count(query, o->counted_end, query->next_offset);
    }
    if (--q->job->pending_queries == 0)
        query_ends(q->job);
}

/* Adds the offsets that the current topic's queue has not counted, which lie behind an open transaction. */
static void query_ends(struct job *job)
{
    while (job->next_offset < job->topic->count && job->pending_queries < END_QUERIES_MAX) {
        struct share_offset *o = &job->topic->offsets[job->next_offset++];
        if (job->query_status != 0)
            o->lag = -1;
        if (o->lag < 0)
            continue;
        struct end_query *q = &job->end_queries[job->pending_queries++];
        *q = (struct end_query){{.topic_id = job->topic->id, .partition = o->partition}, job, o};
        partition_query_locate(&job->session, &q->query, LOCATE_END, on_end);
    }
    if (job->pending_queries > 0)
        return;
    next_topic(job);
    advance(job, job->query_status == ERR_SHUTTING_DOWN ? ERR_SHUTTING_DOWN : 0);
}

static void on_described(struct inspect_req *inspect, int status)
{
    struct job *job = inspect->data;
    const struct service *s = job->req->service;
    const struct topic_meta *topic = metadata_public_topic_by_id(view_metadata(s), job->topic->id);
    for (size_t i = 0; status == 0 && topic != NULL && i < job->topic->count; i++) {
        struct share_offset *o = &job->topic->offsets[i];
        if (o->partition >= inspect->partition_count || o->partition >= topic->partition_count)
            continue;
        const struct queue_stats *stats = &inspect->partitions[o->partition];
        o->start_offset = stats->position.ack_floor;
        if (env_sabotaged(s->env, SABOTAGE_SHARE_START_STUCK))
            o->start_offset /= 2;
        o->lag = (int64_t)(stats->ready + stats->in_flight + stats->delayed + stats->moving);
        o->counted_end = stats->position.end_offset;
        (void)view_leader(s, &topic->partitions[o->partition], &o->leader_epoch);
    }
    const struct queue_meta *q = status == 0 ? current_queue(job) : NULL;
    if (q != NULL && !q->settings.reads_uncommitted) {
        query_ends(job);
        return;
    }
    next_topic(job);
    advance(job, status == ERR_UNKNOWN_QUEUE ? 0 : status);
}

static bool describe_next(struct job *job)
{
    for (; job->topics_left > 0; next_topic(job)) {
        const struct queue_meta *q = find_topic(job, ACL_DESCRIBE) != NULL ? current_queue(job) : NULL;
        if (q != NULL) {
            queue_describe(&job->session, &job->inspect, q->id, false, on_described);
            return true;
        }
        if (job->topic->status == ERR_UNKNOWN_TOPIC)
            job->topic->status = 0;
    }
    return false;
}

struct share_positions {
    const struct session *session;
    struct arena *arena;
    struct share_topic_offsets *topics;
    size_t count;
};

static void add_visible_topic(void *data, const struct queue_meta *q)
{
    struct share_positions *p = data;
    const struct topic_meta *topic = view_visible_topic_by_id(p->session, q->topic_id);
    if (topic == NULL || p->arena->ran_out)
        return;
    struct share_topic_offsets t = {.name = arena_strndup(p->arena, topic->name, strlen(topic->name)),
                                    .count = topic->partition_count};
    t.offsets = arena_alloc(p->arena, t.count * sizeof(t.offsets[0]));
    for (uint32_t i = 0; t.offsets != NULL && i < t.count; i++)
        t.offsets[i] = (struct share_offset){i, .start_offset = -1, .lag = -1};
    p->topics[p->count++] = t;
}

/* Lists the group's visible topics. The list is empty if the arena runs out. */
static struct share_positions list_topics(const struct group_req *req, struct arena *arena)
{
    struct share_positions p = {.session = req->session, .arena = arena};
    p.topics =
        arena_alloc(arena, share_each_queue(req->service, req->group, NULL, NULL) * sizeof(p.topics[0]));
    (void)share_each_queue(req->service, req->group, add_visible_topic, &p);
    if (arena->ran_out)
        p.count = 0;
    return p;
}

static void run_describe(struct group_req *base, struct partition *partition,
                         struct group_coordinator *coordinator)
{
    struct share_offsets_req *req = container_of(base, struct share_offsets_req, base);
    (void)partition;
    (void)coordinator;
    if (req->all_topics != NULL) {
        struct share_positions all = list_topics(base, req->all_topics);
        req->topics = all.topics;
        req->count = all.count;
    }
    start_job(base, describe_next, req->topics, req->count, group_req_finish);
}

void share_offsets_describe(const struct session *session, struct share_offsets_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_DESCRIBE, .run = run_describe};
    group_req_start(session, &req->base, &op, cb);
}

/* ---- positions as committed offsets ---- */

struct loading {
    struct share_positions positions;
    struct arena arena;
};

static void on_loaded(struct group_req *base, int status)
{
    struct group_read_req *req = container_of(base, struct group_read_req, base);
    struct loading *l = container_of(req->positions, struct loading, positions);
    req->partition = status == 0 ? group_req_partition(base) : NULL;
    if (req->partition != NULL)
        req->read(req);
    else
        group_req_finish(base, status != 0 ? status : ERR_NOT_LEADER);
    arena_close(&l->arena);
    free(l);
}

void share_offsets_load(struct group_read_req *req)
{
    struct loading *l = memory_alloc(sizeof(*l));
    arena_init(&l->arena, POSITIONS_BYTES_MAX);
    l->positions = list_topics(&req->base, &l->arena);
    req->positions = &l->positions;
    if (l->arena.ran_out)
        on_loaded(&req->base, ERR_TOO_LARGE);
    else
        start_job(&req->base, describe_next, l->positions.topics, l->positions.count, on_loaded);
}

void share_offsets_each(const struct group_read_req *req,
                        void (*each)(void *data, const struct offset_commit *offset), void *data)
{
    for (size_t i = 0; i < req->positions->count; i++) {
        const struct share_topic_offsets *t = &req->positions->topics[i];
        struct offset_commit commit = {.commit_time_ms = cluster_time_ms(req->base.service->cluster)};
        memcpy(commit.topic_id, t->id, TOPIC_ID_SIZE);
        for (size_t k = 0; t->status == 0 && k < t->count; k++) {
            commit.partition = t->offsets[k].partition;
            commit.offset = t->offsets[k].start_offset;
            commit.leader_epoch = t->offsets[k].leader_epoch;
            each(data, &commit);
        }
    }
}

void share_offsets_each_lag(const struct group_read_req *req,
                            void (*each)(void *data, const uint8_t *topic_id,
                                         const struct share_offset *offset),
                            void *data)
{
    for (size_t i = 0; i < req->positions->count; i++) {
        const struct share_topic_offsets *t = &req->positions->topics[i];
        for (size_t k = 0; t->status == 0 && k < t->count; k++)
            if (t->offsets[k].start_offset >= 0)
                each(data, t->id, &t->offsets[k]);
    }
}

/* ---- alter ---- */

static void on_opened(struct definition_req *creation, int status)
{
    struct job *job = creation->data;
    job->session.is_internal = true;
    async_explain_with(&job->req->async, creation->error);
    advance(job, status);
}

static void on_sought(struct inspect_req *inspect, int status)
{
    struct job *job = inspect->data;
    bool is_invalid = status == ERR_UNKNOWN_PARTITION || status == ERR_INVALID_ARGUMENT;
    if (status != ERR_UNKNOWN_QUEUE)
        job->topic->offsets[job->next_offset++].status = status;
    advance(job, is_invalid || status == ERR_UNKNOWN_QUEUE ? 0 : status);
}

static bool alter_next(struct job *job)
{
    while (job->topics_left > 0 &&
           (find_topic(job, ACL_READ) == NULL || job->next_offset == job->topic->count))
        next_topic(job);
    if (job->topics_left == 0)
        return false;
    const struct share_offset *o = &job->topic->offsets[job->next_offset];
    const struct queue_meta *q = current_queue(job);
    if (q != NULL) {
        queue_seek(&job->session, &job->inspect, q->id, o->partition, o->start_offset, on_sought);
    } else {
        job->session.is_internal = false; /* A new queue is subject to the client's rights. */
        share_queue_open(&job->session, &job->creation, job->req->group, job->topic->name, on_opened);
    }
    return true;
}

static void run_alter(struct group_req *base, struct partition *partition,
                      struct group_coordinator *coordinator)
{
    struct share_offsets_req *req = container_of(base, struct share_offsets_req, base);
    (void)partition;
    (void)coordinator;
    start_job(base, alter_next, req->topics, req->count, group_req_finish);
}

void share_offsets_alter(const struct session *session, struct share_offsets_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_READ, .change = "alter-offsets", .run = run_alter};
    group_req_start(session, &req->base, &op, cb);
}

/* ---- delete ---- */

static void on_deleted(struct inspect_req *inspect, int status)
{
    advance(inspect->data, status == ERR_UNKNOWN_QUEUE ? 0 : status);
}

static bool delete_queue(struct job *job, const struct queue_meta *q)
{
    if (q != NULL)
        queue_delete_if(&job->session, &job->inspect, q->id, true, false, on_deleted);
    return q != NULL;
}

static bool deny_deletion(struct job *job)
{
    job->status = ERR_GROUP_DENIED;
    async_explain_text(&job->req->async, SHARE_QUEUE_DENIED_MESSAGE("delete"));
    return false;
}

static void on_marked(struct cluster_op *change)
{
    advance(change->data, change->status);
}

/* Sets or clears SHARE_KEPT_MARK. Returns false if there is nothing to change. */
static bool mark_as_kept(struct job *job, bool is_kept)
{
    const struct service *s = job->req->service;
    const struct queue_setting mark = {SHARE_KEPT_MARK, is_kept ? "true" : NULL};
    if (is_kept == (metadata_group_setting(view_metadata(s), job->req->group, mark.name) != NULL))
        return false;
    creators_charge(&job->session, &job->change);
    cluster_alter_group(s->cluster, &job->change, job->req->group, &mark, 1, on_marked);
    return true;
}

static bool delete_next(struct job *job)
{
    if (!group_may_have_settings(&job->session, job->req->group)) {
        job->status = ERR_TOO_LARGE;
        async_explain_text(&job->req->async, GROUP_SETTINGS_SHARE_MESSAGE);
        return false;
    }
    if (mark_as_kept(job, true))
        return true;
    const struct queue_meta *q = NULL;
    for (; q == NULL && job->topics_left > 0; next_topic(job))
        if (find_topic(job, ACL_READ) != NULL && (q = current_queue(job)) == NULL)
            job->topic->status = ERR_UNKNOWN_TOPIC;
    if (q != NULL && !share_queue_permits(job->req->session, ACL_DELETE, q))
        return deny_deletion(job);
    return delete_queue(job, q);
}

static void run_delete(struct group_req *base, struct partition *partition,
                       struct group_coordinator *coordinator)
{
    struct share_offsets_req *req = container_of(base, struct share_offsets_req, base);
    (void)partition;
    (void)coordinator;
    if (share_group_exists(base->service, base->group))
        start_job(base, delete_next, req->topics, req->count, group_req_finish);
    else
        group_req_finish(base, view_missing_error(base->service, ERR_UNKNOWN_GROUP));
}

void share_offsets_delete(const struct session *session, struct share_offsets_req *req, group_cb cb)
{
    static const struct group_op op = {
        .operation = ACL_DELETE, .change = "delete-offsets", .run = run_delete};
    group_req_start(session, &req->base, &op, cb);
}

static void note_queue(void *data, const struct queue_meta *q)
{
    *(const struct queue_meta **)data = q;
}

static bool delete_any(struct job *job)
{
    const struct queue_meta *q = NULL;
    if (!share_queues_permit(job->req->session, ACL_DELETE, job->req->group))
        return deny_deletion(job);
    (void)share_each_queue(job->req->service, job->req->group, note_queue, &q);
    return delete_queue(job, q) || mark_as_kept(job, false);
}

void share_offsets_delete_all(struct group_req *req)
{
    start_job(req, delete_any, NULL, 0, group_req_finish);
}
