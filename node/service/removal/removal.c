/* The steps of a deletion:
 *
 *    count --> catch up --> fence and check --> submit
 *      ^                          |               |
 *      +----------- lift <--------+---------------+      after a timeout or ERR_CONFLICT
 *
 * The count has no fence, so a deletion whose condition is plainly false, or one of whose partitions is down,
 * delays no other client. Catching up proves that a controller could lift the fences. Without a condition,
 * the count is followed by the submission. A purge, a discard or a seek is a single round. */
#include "node/service/removal/removal.h"
#include "node/service/removal/events.h"

#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/streams.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/role/role.h"
#include "node/cluster/served_time.h"
#include "node/env/sabotage.h"
#include "node/queue/runtime.h"
#include "node/rpc/rpc.h"
#include "node/service/data/stream_removal.h"
#include "node/service/queue_access.h"
#include "node/service/removal/survey.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    TIMEOUT_DEFAULT_MS = 30000,
    COUNT_WAIT_MS = 2000,              /* For the counts that only the log line needs. */
    FENCE_WAIT_MS = FENCE_MS * 2 / 3,  /* Leaves time for the submission. */
    SESSION_QUEUES_COUNTED_MAX = 1024, /* Limits the size of the command. */
};

#define DISCARD_ADVICE "delete the topic with --discard-messages (discard_messages in the API)"

struct removal {
    struct queue_router *router;
    struct list node;
    struct cluster_op *op;
    struct removal_spec spec; /* It points to the next two fields. */
    struct session session;
    char *name;       /* Of the topic, or of the queue once it is found. */
    char *vhost;      /* Of that queue, or of an SNS topic. */
    char *subscriber; /* The queue of an SNS subscription. */
    uint64_t deadline_ns;
    struct removal_survey survey;
    struct env_timer timer;
    struct env_task complete;
    struct cluster_op change;
    bool has_topic;      /* The survey has the id of the topic that is being deleted. */
    bool is_conditional; /* As in the message Removal. */
    bool has_fences, is_canceled;
};

static void begin(struct removal *r);

static struct cluster *cluster_of(const struct removal *r)
{
    return r->router->service->cluster;
}

static bool is_purge(const struct removal *r)
{
    return r->spec.action == REMOVE_WAITING || r->spec.action == REMOVE_UNHELD ||
           r->spec.action == REMOVE_UNLEASED || r->spec.action == REMOVE_UNSETTLED ||
           r->spec.selection != NULL;
}

static uint64_t remaining_ms(const struct removal *r)
{
    uint64_t now_ns = env_now_ns(r->router->env);
    return now_ns < r->deadline_ns ? (r->deadline_ns - now_ns) / NS_PER_MS : 0;
}

/* ---- the record of a removal ---- */

static Flotilla__Removal encode_cause(enum removal_cause cause, const struct session *session)
{
    Flotilla__Removal record = FLOTILLA__REMOVAL__INIT;
    record.cause = cause;
    if (session != NULL) {
        record.user = (char *)session->user;
        record.client = (char *)session->peer;
        record.frontend = (char *)(session->frontend != NULL ? session->frontend : "");
    }
    return record;
}

/* The caller frees the result's `objects`. */
static Flotilla__Removal encode(struct removal *r)
{
    struct removal_survey *s = &r->survey;
    Flotilla__Removal record = encode_cause(r->spec.cause, r->spec.session);
    /* Only the leaders know which of a queue's two rules has come into effect. */
    unsigned findings =
        r->spec.cause != REMOVAL_REQUEST && s->target_count > 0 ? s->targets[0].found_in_any : 0;
    if (findings & FLOTILLA__CHECK_FINDING__FINDING_ABANDONED)
        record.cause = REMOVAL_AUTO_DELETE;
    else if (findings & FLOTILLA__CHECK_FINDING__FINDING_EXPIRED)
        record.cause = REMOVAL_EXPIRES;
    record.is_conditional = r->is_conditional;
    record.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, s->topic_id};
    record.objects = memory_alloc((s->target_count + 1) * sizeof *record.objects);
    for (size_t i = 0; i < s->target_count; i++)
        record.objects[record.n_objects++] = &s->targets[i].object;
    return record;
}

/* `vhost` is NULL for a topic. */
static void log_messages(const struct session *session, const char *action, const char *vhost,
                         const char *name, uint64_t messages, enum count_precision precision)
{
    char fields[REMOVAL_FIELDS_SIZE], quoted_vhost[2 * QUEUE_NAME_MAX], quoted[2 * QUEUE_NAME_MAX];
    const Flotilla__Removal record = encode_cause(REMOVAL_REQUEST, session);
    struct logger *logger = session->service->logger;
    removal_format(fields, &record, messages, precision);
    if (vhost == NULL)
        LOG(logger, LOG_INFO, "removed messages from a topic", "topic=%s action=%s %s", name, action, fields);
    else
        LOG(logger, LOG_INFO, "removed messages from a queue", "vhost=%s queue=%s action=%s %s",
            logger_quote(quoted_vhost, sizeof quoted_vhost, vhost), logger_quote(quoted, sizeof quoted, name),
            action, fields);
}

/* A purge that fails may have taken effect in some partitions. */
static void log_purge(const struct removal *r)
{
    const struct removal_survey *s = &r->survey;
    if (s->target_count == 0)
        return;
    /* This is how the node settles a message of its own, such as a FIFO topic's original. */
    if (s->round == SURVEY_DISCARD && r->session.is_internal && queue_name_is_internal(r->name))
        return;
    const char *action = s->selection == NULL              ? "purge"
                         : s->round == SURVEY_DISCARD      ? "discard"
                         : s->selection->seek.unsubscribes ? "unsubscribe"
                                                           : "seek";
    bool has_effect = s->selection != NULL ? s->targets[0].object.messages > 0 : s->targets[0].responses > 0;
    if (has_effect || s->unanswered > 0)
        log_messages(r->spec.session, action, r->vhost, r->name, s->targets[0].object.messages,
                     s->unanswered == 0 ? s->targets[0].object.precision : COUNT_UNKNOWN);
}

/* ---- ending ---- */

static void on_complete(struct env_task *task)
{
    struct removal *r = container_of(task, struct removal, complete);
    struct cluster_op *op = r->op;
    if (is_purge(r))
        log_purge(r);
    if (r->spec.count != NULL && r->survey.target_count > 0)
        *r->spec.count = r->survey.targets[0].ready;
    if (r->spec.details != NULL && r->survey.target_count > 0)
        *r->spec.details = r->survey.targets[0].details;
    survey_clear(&r->survey);
    list_remove(&r->node);
    free(r->name);
    free(r->vhost);
    free(r->subscriber);
    free(r);
    async_complete(&op->async, op->status);
}

static void stop_round(struct removal *r)
{
    survey_stop(&r->survey);
    env_timer_stop(r->router->env, &r->timer);
}

/* If this fails, the leaders lift their fences themselves. */
static void lift_fences(struct removal *r, void (*cb)(struct cluster_op *change))
{
    Flotilla__Removal record = encode(r);
    r->has_fences = false;
    cluster_submit(cluster_of(r), &r->change, METADATA_COMMAND(LIFT_FENCES, .lift_fences = &record), cb);
    free(record.objects);
}

static void on_lifted(struct cluster_op *change)
{
    on_complete(&container_of(change, struct removal, change)->complete);
}

__attribute__((format(printf, 3, 4))) static void finish(struct removal *r, int status, const char *format,
                                                         ...)
{
    va_list arguments;
    va_start(arguments, format);
    async_vexplain(&r->op->async, format, arguments);
    va_end(arguments);
    r->op->status = status;
    stop_round(r);
    if (r->has_fences && !r->router->is_stopped)
        lift_fences(r, on_lifted);
    else
        env_defer(r->router->env, &r->complete, on_complete);
}

static void time_out(struct removal *r)
{
    if (r->spec.action == REMOVE_TOPIC)
        finish(r, ERR_TIMED_OUT,
               "a partition's leader did not report its messages in time, so nothing was deleted; check the "
               "cluster's health, or " DISCARD_ADVICE);
    else
        finish(r, ERR_TIMED_OUT, "the queue's leader did not respond in time; check the cluster's health");
}

static void fail_condition(struct removal *r, int status, const struct survey_target *t)
{
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(r->router), t->object.queue_id);
    if (t->absent_node != 0)
        finish(r, status,
               "queue '%.50s' in vhost '%.20s' in use by a consumer at node %u, which is unreachable; try "
               "again when "
               "the node is back or in %d minutes, or delete the queue without if-unused",
               r->name, r->vhost, host_of_node(t->absent_node), SILENT_NODE_WAIT_MS / 60000);
    else if (t == r->survey.targets && r->spec.action == REMOVE_QUEUE)
        finish(r, status, "queue '%s' in vhost '%s' %s", r->name, r->vhost,
               status == ERR_IN_USE ? "in use" : "not empty");
    else if (t == r->survey.targets && (r->spec.conditions & IF_EMPTY))
        finish(r, status, "the topic holds records");
    else if (t == r->survey.targets)
        finish(r, status,
               "the topic is a stream or a work queue, and holds messages; to lose them, " DISCARD_ADVICE);
    else if (q != NULL && permits_in_vhost(r->spec.session, ACL_DESCRIBE, ACL_QUEUE, q->vhost, q->name))
        finish(r, status,
               "queue '%.70s' in vhost '%.30s' reads the topic and holds messages; consume them, "
               "or " DISCARD_ADVICE,
               q->name, q->vhost);
    else
        finish(r, status, "a queue of the topic holds messages; to lose them, " DISCARD_ADVICE);
}

/* Returns true if the removal may take its next step. Otherwise finishes it. */
static bool may_continue(struct removal *r)
{
    int status = r->router->is_stopped ? ERR_SHUTTING_DOWN : r->is_canceled ? ERR_CANCELED : 0;
    if (status != 0)
        finish(r, status, "%s", error_text(status));
    else if (r->change.status != 0)
        finish(r, r->change.status, "%s", r->change.error->message);
    else
        return true;
    return false;
}

/* ---- starting again ---- */

static void on_refreshed(struct cluster_op *change)
{
    begin(container_of(change, struct removal, change));
}

/* Either request also brings this node's metadata up to date. */
static void start_again(struct removal *r)
{
    stop_round(r);
    if (is_purge(r))
        finish(r, ERR_UNKNOWN_QUEUE, "the queue has been deleted");
    else if (remaining_ms(r) == 0)
        time_out(r);
    else if (r->has_fences)
        lift_fences(r, on_refreshed);
    else
        cluster_catch_up(cluster_of(r), &r->change, on_refreshed);
}

/* ---- submitting ---- */

static void on_submitted(struct cluster_op *change)
{
    struct removal *r = container_of(change, struct removal, change);
    if (r->spec.action == REMOVE_QUEUE && change->status != 0 &&
        error_class_of(change->status) != ERROR_OUTCOME_UNKNOWN)
        queue_runtime_expect_deletion(r->router->service->queue_runtime, r->spec.id, false);
    if (change->status == ERR_CONFLICT && !r->router->is_stopped) {
        start_again(r);
        return;
    }
    /* A topic outlives a stream that does not own it, and so would its fence. After other errors, a lift
     * would fail too. */
    r->has_fences &=
        change->status == ERR_IN_USE ||
        (change->status == 0 && metadata_topic_by_id(router_metadata(r->router), r->survey.topic_id) != NULL);
    finish(r, change->status, "%s", change->error->message);
}

static void submit(struct removal *r)
{
    const struct removal_spec *spec = &r->spec;
    struct cluster *c = cluster_of(r);
    stop_round(r);
    if (r->has_topic && metadata_topic_by_id(router_metadata(r->router), r->survey.topic_id) == NULL) {
        start_again(r); /* The name may belong to a new topic. */
        return;
    }
    Flotilla__Removal record = encode(r);
    r->change = (struct cluster_op){
        .requester = r->op->requester, .removal = &record, .if_unused = (spec->conditions & IF_UNUSED) != 0};
    if (spec->action == REMOVE_QUEUE)
        queue_runtime_expect_deletion(r->router->service->queue_runtime, spec->id, true);
    if (spec->action == REMOVE_TOPIC) {
        r->change.timeout_ms = max_u64(remaining_ms(r), 1);
        cluster_delete_topic(c, &r->change, r->name, on_submitted);
    } else if (spec->action == REMOVE_SESSION_QUEUES)
        cluster_delete_session_queues(c, &r->change, spec->id, spec->cause_version, on_submitted);
    else if (spec->cause == REMOVAL_REQUEST)
        cluster_delete_queue(c, &r->change, spec->id, on_submitted);
    else
        cluster_clean_up_queue(c, &r->change, spec->id, spec->cause_version, on_submitted);
    r->change.removal = NULL;
    r->change.timeout_ms = 0; /* The fences are lifted also after the deadline. */
    free(record.objects);
}

/* ---- removals that ask no leader ---- */

static void log_routing_removal(const struct removal *r, const char *outcome)
{
    char fields[REMOVAL_FIELDS_SIZE], vhost[2 * QUEUE_NAME_MAX], topic[2 * QUEUE_NAME_MAX],
        queue[2 * QUEUE_NAME_MAX];
    const Flotilla__Removal record = encode_cause(r->spec.cause, r->spec.session);
    struct logger *logger = r->router->service->logger;
    removal_format(fields, &record, 0, COUNT_EXACT);
    logger_quote(vhost, sizeof vhost, r->vhost);
    logger_quote(topic, sizeof topic, r->name);
    if (r->subscriber == NULL)
        LOG(logger, LOG_INFO, "deleted a notification exchange", "vhost=%s topic=%s %s%s", vhost, topic,
            fields, outcome);
    else
        LOG(logger, LOG_INFO, "deleted a subscription of an exchange", "vhost=%s topic=%s queue=%s %s%s",
            vhost, topic, logger_quote(queue, sizeof queue, r->subscriber), fields, outcome);
}

static void on_changed(struct cluster_op *change)
{
    struct removal *r = container_of(change, struct removal, change);
    bool is_done = change->status == 0;
    if (is_done || error_class_of(change->status) == ERROR_OUTCOME_UNKNOWN) {
        if (r->spec.offsets > 0)
            log_messages(r->spec.session, "trim", NULL, r->name, r->spec.offsets,
                         is_done ? COUNT_ESTIMATED : COUNT_UNKNOWN);
        else if (r->vhost != NULL)
            log_routing_removal(r, is_done ? "" : " outcome=unknown");
    }
    r->op->status = change->status;
    async_explain_with(&r->op->async, change->error);
    on_complete(&r->complete);
}

static void submit_trim(struct removal *r)
{
    r->change.timeout_ms = remaining_ms(r);
    cluster_delete_records(cluster_of(r), &r->change, metadata_topic(router_metadata(r->router), r->name)->id,
                           r->spec.starts, r->spec.start_count, on_changed);
}

static void submit_routing_change(struct removal *r)
{
    const struct removal_spec *spec = &r->spec;
    if (metadata_exchange(router_metadata(r->router), spec->vhost, r->name)->type == EXCHANGE_NOTIFICATION) {
        r->vhost = memory_strdup(spec->vhost);
        r->subscriber = spec->binding != NULL ? memory_strdup(spec->binding->destination) : NULL;
    }
    if (spec->action == REMOVE_BINDING)
        cluster_remove_binding(cluster_of(r), &r->change, spec->vhost, spec->binding, on_changed);
    else
        cluster_delete_exchange(cluster_of(r), &r->change, spec->vhost, r->name,
                                (spec->conditions & IF_UNUSED) != 0, on_changed);
}

/* ---- the messages of a stream ---- */

static void on_stream_changed(void *data, int status)
{
    struct removal *r = data;
    const struct stream_removal *s = r->spec.stream;
    if (s->topic != NULL)
        log_messages(r->spec.session, s->request.action == STREAM_PURGE ? "purge" : "discard", NULL,
                     s->topic->name, s->messages, s->precision);
    r->op->status = status;
    on_complete(&r->complete);
}

/* ---- rounds ---- */

static void on_timer(struct env_timer *timer);

static void wait_for(struct removal *r, uint64_t limit_ms)
{
    env_timer_start(r->router->env, &r->timer, min_u64(limit_ms, remaining_ms(r)) * NS_PER_MS, on_timer);
}

static void on_caught_up(struct cluster_op *change)
{
    struct removal *r = container_of(change, struct removal, change);
    if (!may_continue(r))
        return;
    r->has_fences = true;
    survey_start(&r->survey, SURVEY_FENCE);
    wait_for(r, FENCE_WAIT_MS);
}

static void end_count(struct removal *r)
{
    bool needs_fence = survey_needs_fence(&r->survey);
    stop_round(r);
    /* Even a topic without queues has a condition to protect, because it may gain one. */
    r->is_conditional &=
        (needs_fence || r->has_topic) && !env_sabotaged(r->router->env, SABOTAGE_REMOVAL_UNFENCED);
    if (r->is_conditional && needs_fence)
        cluster_catch_up(cluster_of(r), &r->change, on_caught_up);
    else
        submit(r);
}

static void on_timer(struct env_timer *timer)
{
    struct removal *r = container_of(timer, struct removal, timer);
    if (r->survey.round == SURVEY_FENCE)
        start_again(r);
    else if (r->survey.round == SURVEY_COUNT && survey_is_conclusive(&r->survey))
        end_count(r);
    else if (r->router->service->draining)
        finish(r, ERR_SHUTTING_DOWN, "%s", error_text(ERR_SHUTTING_DOWN));
    else if (remaining_ms(r) == 0)
        time_out(r);
    else
        wait_for(r, COUNT_WAIT_MS);
}

static void on_surveyed(struct removal_survey *s, int status, const struct survey_target *target,
                        const char *text)
{
    struct removal *r = container_of(s, struct removal, survey);
    if (status == ERR_CONFLICT)
        start_again(r);
    else if (status != 0 && text == NULL)
        fail_condition(r, status, target);
    else if (status != 0 || is_purge(r))
        finish(r, status, "%s", status != 0 ? text : "");
    else if (s->round == SURVEY_COUNT)
        end_count(r);
    else
        submit(r);
}

/* ---- the targets. The object that the spec names is the first one, and a stream appears as its topic. ----
 */

static void add_queue_of_topic(void *data, const struct queue_meta *q)
{
    struct removal *r = data;
    survey_add_queue(&r->survey, q, r->is_conditional ? IF_EMPTY : 0);
}

static void add_topic(struct removal *r, const struct topic_meta *topic)
{
    const struct queue_meta *stream = topic_stream(router_metadata(r->router), topic->id);
    bool protects_stream = r->is_conditional && stream != NULL && stream->id != r->spec.id &&
                           (r->spec.conditions & IF_UNUSED) == 0;
    /* Each record of a work queue is an unfinished job, even while no queue reads it. */
    bool protects_jobs = r->spec.action == REMOVE_TOPIC && (r->spec.conditions & IF_QUEUES_EMPTY) != 0 &&
                         topic->config.retention_policy == TOPIC_RETAIN_WORK_QUEUE;
    r->has_topic = true;
    survey_add_topic(&r->survey, topic,
                     protects_stream || protects_jobs ? IF_EMPTY : r->spec.conditions & IF_EMPTY);
    /* With IF_UNUSED, the metadata rejects any queue. */
    if ((r->spec.conditions & IF_UNUSED) == 0)
        metadata_each_queue_of_topic(router_metadata(r->router), topic->id, add_queue_of_topic, r);
}

/* These two return false if they have finished the removal. */

static bool find_topic(struct removal *r)
{
    const struct metadata *m = router_metadata(r->router);
    const struct topic_meta *topic =
        r->has_topic ? metadata_topic_by_id(m, r->survey.topic_id) : metadata_topic(m, r->name);
    if (topic == NULL && r->has_topic) {
        finish(r, ERR_UNKNOWN_TOPIC, "the topic has been deleted");
        return false;
    }
    if (topic != NULL && !topic->internal) /* Otherwise the controller decides. */
        add_topic(r, topic);
    return true;
}

static bool find_queue(struct removal *r)
{
    const struct metadata *m = router_metadata(r->router);
    const struct queue_meta *q = metadata_queue_by_id(m, r->spec.id);
    if (q == NULL) {
        finish(r, ERR_UNKNOWN_QUEUE, "the queue has been deleted");
        return false;
    }
    if (r->name == NULL) {
        r->name = memory_strdup(q->name);
        r->vhost = memory_strdup(q->vhost);
    }
    if (stream_owns_topic(q))
        add_topic(r, metadata_topic_by_id(m, q->topic_id));
    else if (q->storage == QUEUE_STREAM)
        survey_add_topic(&r->survey, metadata_topic_by_id(m, q->topic_id), r->spec.conditions & IF_EMPTY);
    else
        survey_add_queue(&r->survey, q, r->spec.conditions & ~(unsigned)IF_QUEUES_EMPTY);
    return true;
}

static void add_session_queue(void *data, uint64_t queue_id, const struct queue_stats *stats)
{
    struct removal_survey *s = data;
    if (s->target_count < SESSION_QUEUES_COUNTED_MAX)
        survey_add_counted(s, queue_id, stats->ready + stats->in_flight + stats->delayed + stats->moving);
}

static void begin(struct removal *r)
{
    if (!may_continue(r))
        return;
    survey_clear(&r->survey);
    r->is_conditional = r->spec.conditions != 0;
    if (!(r->spec.action == REMOVE_TOPIC ? find_topic(r) : find_queue(r)))
        return;
    if (is_purge(r)) {
        static const enum survey_round rounds[] = {
            [REMOVE_WAITING] = SURVEY_PURGE,          [REMOVE_UNHELD] = SURVEY_PURGE_DETACHED,
            [REMOVE_UNLEASED] = SURVEY_PURGE_DELAYED, [REMOVE_UNSETTLED] = SURVEY_PURGE_ALL,
            [REMOVE_SELECTED] = SURVEY_DISCARD,       [REMOVE_SKIPPED] = SURVEY_SEEK};
        survey_start(&r->survey, rounds[r->spec.action]);
        wait_for(r, UINT64_MAX);
    } else if (r->survey.target_count == 0 || cluster_write_rejection(cluster_of(r)) != NULL) {
        submit(r); /* The controller explains the error. If this node is behind, it demands the fences. */
    } else if (r->spec.cause == REMOVAL_NODE_ENDED) {
        submit(r); /* Only that node could count the messages. */
    } else {
        survey_start(&r->survey, SURVEY_COUNT);
        wait_for(r, min_u64(COUNT_WAIT_MS, remaining_ms(r) / 2));
    }
}

/* ---- the interface ---- */

struct removal *removal_start(struct service *s, struct cluster_op *op, const struct removal_spec *spec,
                              void (*cb)(struct cluster_op *op))
{
    struct removal *r = memory_zalloc(sizeof *r);
    r->router = r->survey.router = s->queue_router;
    r->survey.done = on_surveyed;
    r->survey.selection = spec->selection;
    r->op = op;
    cluster_op_begin(op, s->env, cb);
    op->queue_id = 0;
    r->spec = *spec;
    if (spec->session != NULL) {
        r->session = *spec->session;
        r->spec.session = &r->session;
        snprintf(r->survey.user, sizeof r->survey.user, "%s", spec->session->user);
    }
    if (spec->topic != NULL)
        r->spec.topic = r->name = memory_strdup(spec->topic);
    r->deadline_ns =
        env_now_ns(s->env) + (spec->timeout_ms > 0 ? spec->timeout_ms : TIMEOUT_DEFAULT_MS) * NS_PER_MS;
    list_push(&r->router->removals, &r->node);
    if (spec->action == REMOVE_QUEUE && spec->conditions == 0)
        queue_runtime_end_queue(s->queue_runtime, spec->id);
    if (spec->action == REMOVE_SESSION_QUEUES) {
        queue_runtime_each_of_session(s->queue_runtime, spec->id, add_session_queue, &r->survey);
        submit(r);
    } else if (spec->action == REMOVE_INDEXED) {
        stream_removal_send(spec->stream, on_stream_changed, r);
    } else if (spec->action >= REMOVE_RECORDS) {
        r->change.requester = op->requester;
        (spec->action == REMOVE_RECORDS ? submit_trim : submit_routing_change)(r);
    } else {
        begin(r);
    }
    async_submitted(&op->async);
    return r;
}

/* Between two rounds, the next step checks this itself. */
static void interrupt(struct removal *r)
{
    if (env_timer_running(&r->timer))
        may_continue(r);
}

void removal_cancel(struct removal *r)
{
    r->is_canceled = is_purge(r) || r->spec.conditions != 0;
    interrupt(r);
}

void removals_check_targets(struct queue_router *router)
{
    LIST_FOR_EACH (node, &router->removals) {
        struct removal *r = LIST_ITEM(node, struct removal, node);
        if (survey_is_outdated(&r->survey))
            start_again(r);
    }
}

void removals_stop(struct queue_router *router)
{
    LIST_FOR_EACH (node, &router->removals)
        interrupt(LIST_ITEM(node, struct removal, node));
}

/* ---- unused queues ---- */

struct unused_queue {
    uint64_t id;
    uint64_t reported_ns;
    struct cluster_op op;
    UT_hash_handle hh;
};

/* After a failure, the leaders repeat their reports. */
static void on_unused_removed(struct cluster_op *op)
{
    struct queue_router *router = op->data;
    struct unused_queue *u = container_of(op, struct unused_queue, op);
    if (op->status == ERR_IN_USE && !router->is_stopped)
        queue_runtime_note_in_use(router->service->queue_runtime, u->id, u->reported_ns);
    HASH_DEL(router->unused_queues, u);
    free(u);
}

/* Starts the removal of a queue, unless one is pending. */
static void start_once(struct queue_router *router, const struct removal_spec *spec)
{
    struct unused_queue *u;
    HASH_FIND(hh, router->unused_queues, &spec->id, sizeof spec->id, u);
    if (u != NULL || router->is_stopped)
        return;
    u = memory_zalloc(sizeof *u);
    u->id = spec->id;
    u->reported_ns = env_now_ns(router->env);
    u->op.data = router;
    HASH_ADD(hh, router->unused_queues, id, sizeof u->id, u);
    removal_start(router->service, &u->op, spec, on_unused_removed);
}

void removal_note_unused(struct service *s, uint64_t queue_id, uint64_t cause_version)
{
    start_once(s->queue_router,
               &(struct removal_spec){REMOVE_QUEUE, queue_id, .conditions = IF_INACTIVE,
                                      .cause = REMOVAL_EXPIRES, .cause_version = cause_version});
}

/* The verdict of silence needs a third node's agreement, and ends when the link breaks. A broken link counts
 * only if this node has not been cut off itself. */
static bool is_unresponsive(const struct service *s, uint32_t node_id)
{
    /* Back-pressure also stalls a message, and a node counts as silent after a much shorter pause. */
    if (env_now_ms(s->env) < rpc_peer_received_ms(s->rpc, node_id) + TRANSIENT_STALL_MS)
        return false;
    return rpc_peer_is_silent(s->rpc, node_id) ||
           (cluster_had_majority_for(s->cluster, TRANSIENT_OWNER_DOWN_MS) &&
            cluster_node_down_for(s->cluster, node_id, 0));
}

void removals_note_stalled(struct queue_router *r, uint64_t queue_id)
{
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(r), queue_id);
    if (q != NULL && (q->management.rules & RULE_ENDS_WHEN_STALLED) != 0 &&
        is_unresponsive(r->service, q->owner.node_id))
        start_once(r, &(struct removal_spec){REMOVE_QUEUE, queue_id, .cause = REMOVAL_NODE_ENDED});
}
