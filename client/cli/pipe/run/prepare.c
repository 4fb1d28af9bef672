#include "client/cli/pipe/run/prepare.h"

#include "flotilla_queues.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { BATCH_BYTES_MIN = 1024, BATCH_BYTES_MAX = 256 * 1024 };

/* The parts topic accepts the largest message of a queue, and the state topic accepts every part. Small
 * segments are compacted sooner, which shortens a restore. */
static const char *const parts_config[] = {"cleanup.policy", "delete", "max.message.bytes", "20971520"};
static const char *const state_config[] = {"cleanup.policy", "compact",       "max.message.bytes",
                                           "33554432",       "segment.bytes", "33554432"};

struct description {
    size_t partitions; /* 0 for a queue. */
    struct pipe_limits limits;
};

static int describe_topic(struct pipe_instance *p, const char *name, struct description *out)
{
    const struct flotilla_topic_info *topic;
    int status = flotilla_topic_describe(p->client, name, p->timeout_ms, &topic, PIPE_ERROR(p));
    if (status == FLOTILLA_ERR_TOPIC_DENIED)
        (void)error_set(&p->call_error, status, "not authorized to describe the topic %s", name);
    if (status != 0)
        return status;
    out->partitions = topic->partition_count;
    for (size_t i = 0; i < topic->config_count; i++) {
        const struct flotilla_config_entry *setting = topic->config[i];
        if (strcmp(setting->name, "max.message.bytes") == 0)
            out->limits.max_bytes = strtoull(setting->value, NULL, 10);
        else if (strcmp(setting->name, "cleanup.policy") == 0)
            out->limits.needs_key = strstr(setting->value, "compact") != NULL;
    }
    flotilla_result_free(topic);
    return 0;
}

static int describe_queue(struct pipe_instance *p, const char *name, struct description *out)
{
    const struct flotilla_queue_info *queue = NULL;
    int status = flotilla_queue_describe(p->client, name, p->timeout_ms, &queue, PIPE_ERROR(p));
    for (size_t i = 0; status == 0 && i < queue->setting_count; i++) {
        const struct flotilla_config_entry *setting = queue->settings[i];
        int64_t bytes;
        if (strcmp(setting->name, "max-message-bytes") == 0 && units_parse_size(setting->value, &bytes))
            out->limits.max_body_bytes = (size_t)bytes;
    }
    flotilla_result_free(queue);
    return status;
}

static int describe(struct pipe_instance *p, const struct pipe_endpoint *e, struct description *out)
{
    return e->kind == PIPE_TOPIC ? describe_topic(p, e->name, out) : describe_queue(p, e->name, out);
}

static struct pipe_limits check_destination(struct pipe_instance *p, const struct pipe_endpoint *to)
{
    struct description d = {0};
    while (p->error.code == 0 && pipe_should_repeat(p, describe(p, to, &d)))
        continue;
    size_t batch_bytes = d.limits.max_bytes;
    if (batch_bytes > 0 && batch_bytes < p->batch_bytes)
        p->batch_bytes = batch_bytes > BATCH_BYTES_MIN ? batch_bytes : BATCH_BYTES_MIN;
    return d.limits;
}

/* This function and the next look first, so that a pipe needs no right to create what exists. */
static int ensure_queue(struct pipe_instance *p, const char *name)
{
    int status = describe_queue(p, name, &(struct description){0});
    if (status != FLOTILLA_ERR_UNKNOWN_QUEUE)
        return status;
    return flotilla_queue_create(p->client, &FLOTILLA_QUEUE(.name = name), p->timeout_ms, NULL,
                                 PIPE_ERROR(p));
}

static int ensure_topic(struct pipe_instance *p, const char *name, size_t partitions,
                        const char *const *config, size_t config_count, struct description *out)
{
    int status = describe_topic(p, name, out);
    if (status != FLOTILLA_ERR_UNKNOWN_TOPIC)
        return status;
    struct flotilla_topic definition = FLOTILLA_TOPIC(.name = name, .partitions = (uint32_t)partitions,
                                                      .settings = config, .setting_count = config_count);
    status = flotilla_topic_create(p->client, &definition, p->timeout_ms, PIPE_ERROR(p));
    if (status == FLOTILLA_ERR_TOPIC_DENIED)
        (void)error_set(&p->call_error, status, "not authorized to create the topic %s", name);
    if (status == 0 || status == FLOTILLA_ERR_TOPIC_EXISTS)
        status = describe_topic(p, name, out);
    /* A node may not know yet of a topic that another instance has just created. */
    return status == FLOTILLA_ERR_UNKNOWN_TOPIC ? FLOTILLA_ERR_LEADER_NOT_AVAILABLE : status;
}

static int ensure_aggregate_topics(struct pipe_instance *p, size_t partitions)
{
    struct description parts = {0}, state = {0};
    int status =
        ensure_topic(p, p->parts_topic, partitions, parts_config, CLI_COUNT(parts_config) / 2, &parts);
    if (status == 0)
        status = ensure_topic(p, p->state_topic, parts.partitions, state_config, CLI_COUNT(state_config) / 2,
                              &state);
    if (status != 0)
        return status;
    if (state.limits.max_bytes > 0 && !state.limits.needs_key)
        pipe_fail(p, FLOTILLA_ERR_INVALID_CONFIG,
                  "the topic %s needs cleanup.policy=compact, or retention would delete open aggregates",
                  p->state_topic);
    /* Adding partitions to one of the topics must not separate parts from their aggregates. */
    p->state_partitions = parts.partitions < state.partitions ? parts.partitions : state.partitions;
    return 0;
}

static bool has_offset(const struct flotilla_offsets *offsets, uint32_t partition)
{
    for (size_t i = 0; offsets != NULL && i < offsets->count; i++)
        if (offsets->offsets[i]->partition == partition)
            return true;
    return false;
}

/* Commits the end of each partition that has no offset. With offset.reset=latest instead, a restart before a
 * partition's first commit would skip records. */
static int commit_end_offsets(struct pipe_instance *p, size_t partitions)
{
    const char *topic = p->plan->from.name;
    const struct flotilla_offsets *offsets = NULL;
    int status = flotilla_group_offsets(p->client, p->group, topic, p->timeout_ms, &offsets, PIPE_ERROR(p));
    if (status == FLOTILLA_ERR_UNKNOWN_GROUP)
        status = 0;
    for (int32_t i = 0; status == 0 && (size_t)i < partitions; i++) {
        int64_t end;
        if (has_offset(offsets, (uint32_t)i))
            continue;
        status = flotilla_offset_list(p->client, topic, i, FLOTILLA_OFFSET_END, p->timeout_ms, &end,
                                      PIPE_ERROR(p));
        if (status == 0)
            status = flotilla_group_commit(p->client, p->group,
                                           &FLOTILLA_COMMIT(.topic = topic, .partition = i, .offset = end),
                                           p->timeout_ms, PIPE_ERROR(p));
    }
    flotilla_result_free(offsets);
    /* A member has done the same before it joined. */
    return status == FLOTILLA_ERR_GROUP_NOT_EMPTY ? 0 : status;
}

static int create_missing(struct pipe_instance *p, size_t source_partitions)
{
    const struct pipe_plan *plan = p->plan;
    int status = plan->dead_letter.kind == PIPE_QUEUE ? ensure_queue(p, plan->dead_letter.name) : 0;
    if (status == 0 && plan->final_steps != NULL)
        status = ensure_aggregate_topics(p, source_partitions);
    if (status == 0 && plan->starts_at_end)
        status = commit_end_offsets(p, source_partitions);
    return status;
}

void pipe_prepare(struct pipe_instance *p)
{
    const struct pipe_plan *plan = p->plan;
    snprintf(p->group, sizeof(p->group), "pipe.%s", plan->name);
    snprintf(p->parts_topic, sizeof(p->parts_topic), "pipe.%s.parts", plan->name);
    snprintf(p->state_topic, sizeof(p->state_topic), "pipe.%s.state", plan->name);
    p->limits = pipe_allocate(plan->destination_count, sizeof(*p->limits));
    p->batch_bytes = BATCH_BYTES_MAX;

    /* The first call is repeated only for a restore, so that a wrong address ends this command like any
     * other. */
    struct description source = {0};
    int status = describe(p, &plan->from, &source);
    if (status == FLOTILLA_ERR_NOT_PRIMARY) {
        while (pipe_should_repeat(p, describe(p, &plan->from, &source)))
            continue;
    } else {
        pipe_check(p, status);
    }
    while (p->error.code == 0 &&
           pipe_should_repeat(p, pipe_plan_bind(p->plan, p->client, p->timeout_ms, &p->call_error)))
        continue;
    for (size_t i = 0; i < plan->destination_count; i++)
        p->limits[i] = check_destination(p, &plan->destinations[i]);
    if (plan->dead_letter.kind == PIPE_TOPIC)
        check_destination(p, &plan->dead_letter);
    while (p->error.code == 0 && pipe_should_repeat(p, create_missing(p, source.partitions)))
        continue;
}
