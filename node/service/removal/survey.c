#include "node/service/removal/survey.h"
#include "node/env/sabotage.h"
#include "node/queue/engine.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>

#define FOUND(findings, name) (((findings)&FLOTILLA__CHECK_FINDING__FINDING_##name) != 0)

enum { PROBES_MAX = 1024 }; /* Limits the requests in flight. */

/* Asks one log after another. */
struct survey_probe {
    struct removal_survey *survey;
    struct survey_target *target;
    struct log_client client;
    struct log_request request;
};

/* ---- targets ---- */

static struct survey_target *add_target(struct removal_survey *s, uint64_t queue_id, unsigned conditions)
{
    s->targets = memory_realloc(s->targets, (s->target_count + 1) * sizeof *s->targets);
    struct survey_target *t = &s->targets[s->target_count++];
    *t = (struct survey_target){FLOTILLA__REMOVED_OBJECT__INIT, .conditions = conditions};
    t->object.queue_id = queue_id;
    return t;
}

void survey_add_queue(struct removal_survey *s, const struct queue_meta *q, unsigned conditions)
{
    struct survey_target *t = add_target(s, q->id, conditions);
    t->partitions = queue_partition_count(router_metadata(s->router), q);
    t->object.logs = t->partitions + (q->inbox != NULL);
}

void survey_add_topic(struct removal_survey *s, const struct topic_meta *topic, unsigned conditions)
{
    struct survey_target *t = add_target(s, 0, conditions);
    t->object.logs = t->partitions = topic->partition_count;
    memcpy(s->topic_id, topic->id, TOPIC_ID_SIZE);
}

void survey_add_counted(struct removal_survey *s, uint64_t queue_id, uint64_t messages)
{
    struct survey_target *t = add_target(s, queue_id, 0);
    t->object.messages = messages;
    t->object.precision = COUNT_EXACT;
}

/* Returns 0 if the target has been deleted. */
static uint64_t log_of(const struct removal_survey *s, const struct survey_target *t, uint32_t index)
{
    const struct metadata *m = router_metadata(s->router);
    if (t->object.queue_id == 0) {
        const struct topic_meta *topic = metadata_topic_by_id(m, s->topic_id);
        return topic != NULL ? topic->partitions[index].raft_group_id : 0;
    }
    const struct queue_meta *q = metadata_queue_by_id(m, t->object.queue_id);
    if (q == NULL)
        return 0;
    if (s->selection != NULL)
        return s->selection->log_id;
    return index < t->partitions ? queue_log_id(m, q, index) : queue_input_log_id(m, q, 0);
}

static uint32_t logs_to_ask(const struct removal_survey *s, const struct survey_target *t)
{
    if (s->selection != NULL)
        return 1;
    if (t->conditions == 0)
        return s->round == SURVEY_FENCE ? 0 : t->object.logs;
    return env_sabotaged(s->router->env, SABOTAGE_REMOVAL_ASKS_ONE_LOG) ? 1 : t->object.logs;
}

bool survey_is_outdated(const struct removal_survey *s)
{
    for (size_t i = 0; s->probes != NULL && i < s->target_count; i++)
        if (log_of(s, &s->targets[i], 0) == 0)
            return true;
    return false;
}

bool survey_is_conclusive(const struct removal_survey *s)
{
    for (size_t i = 0; i < s->target_count; i++)
        if (s->targets[i].conditions != 0 && s->targets[i].object.precision == COUNT_UNKNOWN)
            return false;
    return true;
}

static bool is_doomed(const struct survey_target *t)
{
    return t->conditions == IF_INACTIVE && FOUND(t->found_in_any, DOOMED);
}

bool survey_needs_fence(const struct removal_survey *s)
{
    for (size_t i = 0; i < s->target_count; i++)
        if (s->targets[i].conditions != 0 && !is_doomed(&s->targets[i]))
            return true;
    return false;
}

/* ---- judging ---- */

/* Returns 0, the error of a condition that the log rules out, or ERR_QUEUE_LOADING to ask it again. */
static int judge_log(struct survey_target *t, const Flotilla__QueueResult *r)
{
    unsigned conditions = t->conditions;
    if ((conditions & IF_UNUSED) && FOUND(r->findings, IN_USE)) {
        const Flotilla__QueueHolder *absent = r->n_holders > 0 ? r->holders[0] : NULL;
        if (absent == NULL || (conditions & IGNORING_LOST_CONSUMERS) == 0) {
            t->absent_node = absent != NULL ? absent->node_id : 0;
            return ERR_IN_USE;
        }
        if (absent->time_ms < HOLDER_GRACE_MS)
            return ERR_QUEUE_LOADING;
    }
    /* A new consumer may be waiting for this result, which a partition that is down must not delay. */
    if (((conditions & IF_INACTIVE) && !FOUND(r->findings, VACANT) && !FOUND(r->findings, DOOMED)) ||
        ((conditions & IF_UNSUBSCRIBED) && !FOUND(r->findings, UNSUBSCRIBED)))
        return ERR_IN_USE;
    if ((conditions & IF_EMPTY) && r->count > 0)
        return ERR_QUEUE_NOT_EMPTY;
    return 0;
}

/* `auto-delete` needs a consumer that has left one log, and `expires` needs the timers of all. */
static bool is_inactive(const struct survey_target *t)
{
    return FOUND(t->found_in_all, EXPIRED) ||
           (FOUND(t->found_in_any, ABANDONED) && FOUND(t->found_in_all, VACANT));
}

/* Returns 0. The last response for IF_INACTIVE can also yield ERR_IN_USE, which admits new consumers, or
 * ERR_QUEUE_NOT_EMPTY if only moves keep the queue. */
static int add_response(const struct removal_survey *s, struct survey_target *t,
                        const Flotilla__QueueResult *r)
{
    t->object.messages += r->count;
    t->ready += r->stats != NULL ? r->stats->ready : r->count;
    t->moving += r->stats != NULL ? r->stats->moving : 0;
    t->details.spared += r->spared;
    t->details.in_flight += r->in_flight;
    t->details.moving += r->moving;
    t->details.in_doubt += r->in_doubt;
    t->found_in_any |= r->findings;
    t->found_in_all &= r->findings;
    if (++t->responses < logs_to_ask(s, t))
        return 0;
    t->object.precision = FOUND(t->found_in_any, ESTIMATE) ? COUNT_ESTIMATED : COUNT_EXACT;
    if ((t->conditions & IF_INACTIVE) == 0 || is_doomed(t))
        return 0;
    return !is_inactive(t) ? ERR_IN_USE : t->moving > 0 ? ERR_QUEUE_NOT_EMPTY : 0;
}

/* ---- rounds ---- */

static bool ask_next(struct survey_probe *p);

static void end_round(struct removal_survey *s, int status, const struct survey_target *t, const char *text)
{
    survey_stop(s);
    s->done(s, status, t, text);
}

static void on_result(struct log_request *request, const Flotilla__QueueResult *result,
                      const struct slice *payload)
{
    struct survey_probe *p = container_of(request, struct survey_probe, request);
    struct removal_survey *s = p->survey;
    (void)payload;
    s->unanswered -= result->error != ERR_OUTCOME_UNKNOWN;
    if (s->selection != NULL) {
        s->selection->response = *result;
        s->selection->response.message = s->selection->message;
        snprintf(s->selection->message, sizeof s->selection->message, "%s", result->message);
        s->selection->leader_id = p->client.leader.node_id;
    }
    int status = result->error != 0 ? result->error : judge_log(p->target, result);
    if (status == 0)
        status = add_response(s, p->target, result);
    if (status == 0) {
        log_client_close(&p->client);
        ask_next(p);
    } else if (retry_can_help(status)) {
        log_client_retry(&p->client);
    } else {
        end_round(s, status == ERR_UNKNOWN_QUEUE ? ERR_CONFLICT : status, p->target,
                  result->error != 0 ? log_result_text(result) : NULL);
    }
}

static void on_connected(struct log_client *c)
{
    struct survey_probe *p = container_of(c, struct survey_probe, client);
    struct removal_survey *s = p->survey;
    Flotilla__QueueCheck check = FLOTILLA__QUEUE_CHECK__INIT;
    Flotilla__QueuePurge purge = FLOTILLA__QUEUE_PURGE__INIT;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.queue_id = p->target->object.queue_id;
    frame.requester = s->user;
    if (s->round == SURVEY_COUNT || s->round == SURVEY_FENCE) {
        check.fence = p->target->object.fence;
        check.stops_topic = (p->target->conditions & IF_EMPTY) != 0;
        frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_CHECK;
        frame.check = &check;
    } else if (s->round == SURVEY_DISCARD) {
        s->selection->scan.action = FLOTILLA__SCAN_ACTION__SCAN_DISCARD;
        s->selection->requests_sent++;
        frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_SCAN;
        frame.scan = &s->selection->scan;
    } else if (s->round == SURVEY_SEEK) {
        frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_SEEK;
        frame.seek = &s->selection->seek;
    } else {
        purge.includes_detached = s->round == SURVEY_PURGE_DETACHED;
        purge.includes_delayed = s->round == SURVEY_PURGE_DELAYED;
        purge.includes_all = s->round == SURVEY_PURGE_ALL;
        frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_PURGE;
        frame.purge = &purge;
    }
    s->unanswered++;
    log_client_request(c, &p->request, &frame, NULL, on_result);
}

/* Gives the probe the next log, if one is left. Returns false if the round has ended. */
static bool ask_next(struct survey_probe *p)
{
    static const struct log_client_callbacks callbacks = {.connected = on_connected};
    struct removal_survey *s = p->survey;
    while (s->next_target < s->target_count && s->next_log == logs_to_ask(s, &s->targets[s->next_target])) {
        s->next_target++;
        s->next_log = 0;
    }
    if (s->next_target == s->target_count) {
        if (--s->busy_probes > 0)
            return true;
        end_round(s, 0, NULL, NULL);
        return false;
    }
    p->target = &s->targets[s->next_target];
    uint64_t log_id = log_of(s, p->target, s->next_log++);
    if (log_id != 0)
        log_client_open(&p->client, s->router, log_id, &callbacks);
    else
        end_round(s, ERR_CONFLICT, p->target, "");
    return log_id != 0;
}

static void start_probes(struct env_task *task)
{
    struct removal_survey *s = container_of(task, struct removal_survey, task);
    for (size_t i = 0; i < s->probe_count; i++) {
        s->probes[i].survey = s;
        if (!ask_next(&s->probes[i]))
            return;
    }
}

void survey_start(struct removal_survey *s, enum survey_round round)
{
    uint64_t logs = 0;
    s->round = round;
    for (size_t i = 0; i < s->target_count; i++) {
        struct survey_target *t = &s->targets[i];
        if (logs_to_ask(s, t) == 0)
            continue;
        logs += logs_to_ask(s, t);
        *t = (struct survey_target){t->object, t->conditions, t->partitions, .found_in_all = ~0u};
        t->object.messages = 0;
        t->object.precision = COUNT_UNKNOWN;
        if (round == SURVEY_FENCE)
            t->object.fence =
                metadata_lifted_fence(router_metadata(s->router), s->topic_id, t->object.queue_id) + 1;
    }
    s->next_target = s->next_log = 0;
    s->busy_probes = s->probe_count = min_u64(max_u64(logs, 1), PROBES_MAX);
    s->probes = memory_zalloc(s->probe_count * sizeof *s->probes);
    env_defer(s->router->env, &s->task, start_probes);
}

void survey_stop(struct removal_survey *s)
{
    env_task_stop(s->router->env, &s->task);
    for (size_t i = 0; i < s->probe_count; i++)
        log_client_close(&s->probes[i].client);
    free(s->probes);
    s->probes = NULL;
    s->probe_count = 0;
}

void survey_clear(struct removal_survey *s)
{
    survey_stop(s);
    free(s->targets);
    s->targets = NULL;
    s->target_count = 0;
}
