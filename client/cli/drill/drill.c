/* The life cycle of a drill, and its definitions in the cluster; see drill.h. */
#include "client/cli/drill/drill_internal.h"

#include "client/cli/util/operation.h"
#include "flotilla_queues.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    /* A generous limit on the log space of one small record in its own batch, with the queue's entries. */
    RECORD_BYTES_MAX = 2048,
    SEGMENTS = 4,
    POLL_MS = 10,
};

struct drill *drill_create(const struct drill_plan *plan)
{
    struct drill *d = memory_zalloc(sizeof(*d));
    d->plan = *plan;
    d->origin_ns = cli_now_ns();
    d->members_wanted = 1;
    pthread_mutex_init(&d->lock, NULL);
    d->checker.partition_count = plan->partitions;
    d->checker.retained =
        plan->retention_bytes > 0 ? plan->retention_bytes / plan->partitions / RECORD_BYTES_MAX : UINT64_MAX;
    d->pauses.min_ms = plan->pause_min_ms;
    return d;
}

int64_t drill_now_ms(const struct drill *d)
{
    return (int64_t)((cli_now_ns() - d->origin_ns) / NS_PER_MS);
}

int drill_check_topic(struct drill *d, struct flotilla_client *client, int timeout_ms, struct error *error)
{
    static const uint8_t unknown[sizeof(d->topic_id)];
    const struct flotilla_topic_info *topic = NULL;
    int status = flotilla_topic_describe(client, d->plan.topic, timeout_ms, &topic, LIBRARY_ERROR(error));
    if (status != 0 && status != FLOTILLA_ERR_UNKNOWN_TOPIC)
        return library_result(error, status);
    pthread_mutex_lock(&d->lock);
    if (memcmp(d->topic_id, unknown, sizeof(unknown)) != 0)
        d->checker.is_topic_deleted = status != 0 || memcmp(d->topic_id, topic->id, sizeof(unknown)) != 0;
    else if (status == 0)
        memcpy(d->topic_id, topic->id, sizeof(unknown));
    pthread_mutex_unlock(&d->lock);
    flotilla_result_free(topic);
    return 0;
}

int drill_define(struct drill *d, struct flotilla_client *client, bool *has_topic, struct error *error)
{
    const struct drill_plan *plan = &d->plan;
    char retention[24], segment[24];
    snprintf(retention, sizeof(retention), "%" PRIu64, plan->retention_bytes / plan->partitions);
    snprintf(segment, sizeof(segment), "%" PRIu64, plan->retention_bytes / plan->partitions / SEGMENTS);
    /* The checker knows what a limit on the size keeps, but not what one on the age would. */
    const char *const limits[] = {"retention.bytes", retention,      "segment.bytes",
                                  segment,           "retention.ms", "-1"};
    struct flotilla_topic topic =
        FLOTILLA_TOPIC(.name = plan->topic, .partitions = plan->partitions, .settings = limits,
                       .setting_count = plan->retention_bytes > 0 ? CLI_COUNT(limits) / 2 : 0);
    /* Each broken connection counts as a failure, and no number of them may make a dead letter. */
    const char *const settings[] = {"topic", plan->topic,   "start", "earliest", "max-attempts",
                                    "none",  "backoff-max", "1s",    "lease",    "10s"};
    struct flotilla_queue queue =
        FLOTILLA_QUEUE(.name = plan->queue, .settings = settings, .setting_count = CLI_COUNT(settings) / 2);
    int status = flotilla_topic_create(client, &topic, plan->timeout_ms, LIBRARY_ERROR(error));
    *has_topic = status == 0;
    if (status == 0)
        status = flotilla_queue_create(client, &queue, plan->timeout_ms, NULL, LIBRARY_ERROR(error));
    return status == 0 ? drill_check_topic(d, client, plan->timeout_ms, error)
                       : library_result(error, status);
}

int drill_undefine(struct drill *d, struct flotilla_client *client, struct error *error)
{
    const struct drill_plan *plan = &d->plan;
    int status = drill_check_topic(d, client, plan->timeout_ms, error);
    /* The queue is deleted with its topic. */
    if (status == 0 && !d->checker.is_topic_deleted)
        status = cli_client_call(client, "deleteTopic",
                                 json_pack("{ss sb}", "topic", plan->topic, "discard_messages", true), false,
                                 plan->timeout_ms, NULL, error);
    if (status != 0 && status != FLOTILLA_ERR_UNKNOWN_TOPIC)
        return status;
    if (!d->has_group)
        return 0;
    /* A member that could not leave during a fault stays in the group until its session ends. */
    for (int64_t deadline_ms = drill_now_ms(d) + plan->timeout_ms;; cli_sleep_ms(20 * POLL_MS)) {
        status = cli_client_call(client, "deleteGroup", json_pack("{ss}", "group", plan->group), false,
                                 plan->timeout_ms, NULL, error);
        if (status != FLOTILLA_ERR_GROUP_NOT_EMPTY || drill_now_ms(d) > deadline_ms)
            return status == FLOTILLA_ERR_UNKNOWN_GROUP ? 0 : status;
    }
}

void drill_advance(struct drill *d, enum drill_phase phase)
{
    pthread_mutex_lock(&d->lock);
    if (d->phase < phase) {
        d->progress_ms = drill_now_ms(d);
        d->phase = phase;
    }
    pthread_mutex_unlock(&d->lock);
}

void drill_fail(struct drill *d, const struct error *error)
{
    pthread_mutex_lock(&d->lock);
    if (d->error.code == 0)
        d->error = *error;
    pthread_mutex_unlock(&d->lock);
    drill_end_load(d);
}

int drill_start(struct drill *d, struct error *error)
{
    drill_clients_start(d);
    int64_t deadline_ms = drill_now_ms(d) + d->plan.timeout_ms;
    while (d->phase == DRILL_STARTING && (!d->has_group || !d->has_worker)) {
        if (drill_now_ms(d) > deadline_ms)
            return error_set(error, FLOTILLA_ERR_TIMED_OUT,
                             "the %s did not accept a consumer in time; check `flotilla cluster status`",
                             d->has_worker ? "group" : "queue");
        cli_sleep_ms(POLL_MS);
    }
    drill_advance(d, DRILL_LOADING);
    pthread_mutex_lock(&d->lock);
    *error = d->error;
    pthread_mutex_unlock(&d->lock);
    return error->code;
}

void drill_end_load(struct drill *d)
{
    drill_advance(d, DRILL_FLUSHING);
}

bool drill_is_over(struct drill *d)
{
    if (d->phase < DRILL_FLUSHING)
        return false;
    pthread_mutex_lock(&d->lock);
    const struct checker *c = &d->checker;
    bool is_over = (checker_is_complete(c, READER_AUDIT) && checker_is_complete(c, READER_TAIL) &&
                    checker_is_complete(c, READER_GROUP) && checker_is_complete(c, READER_QUEUE)) ||
                   (d->error.code != 0 && c->acknowledged == 0) || c->is_topic_deleted;
    pthread_mutex_unlock(&d->lock);
    return is_over || drill_now_ms(d) - d->progress_ms > d->plan.timeout_ms;
}

void drill_stop(struct drill *d)
{
    pthread_mutex_lock(&d->lock);
    pauses_finish(&d->pauses, drill_now_ms(d));
    pthread_mutex_unlock(&d->lock);
    drill_advance(d, DRILL_ENDED);
    for (struct drill_thread *t = d->threads; t < d->threads + DRILL_THREADS; t++) {
        if (t->is_started)
            pthread_join(t->id, NULL);
        t->is_started = false;
    }
}

void drill_destroy(struct drill *d)
{
    drill_stop(d);
    checker_close(&d->checker);
    pauses_close(&d->pauses);
    pthread_mutex_destroy(&d->lock);
    free(d);
}
