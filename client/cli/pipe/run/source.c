#include "client/cli/pipe/run/source.h"

#include <inttypes.h>

struct pipe_message pipe_message_of_record(const struct flotilla_record *r)
{
    return (struct pipe_message){r->key,     r->key_size,     r->value,       r->value_size,
                                 r->headers, r->header_count, r->timestamp_ms};
}

static void set_origin(struct pipe_input *input, int32_t partition, int64_t offset)
{
    input->partition = partition;
    snprintf(input->origin, sizeof(input->origin), "%" PRId32 "/%" PRId64, partition, offset);
}

/* ---- topics ---- */

static void topic_open(struct pipe_source *s, const char *group, flotilla_rebalance_cb cb, void *data)
{
    struct pipe_instance *p = s->pipe;
    struct flotilla_options *options = pipe_options("group", group, "processing", "exactly-once", NULL);
    struct flotilla_subscription subscription =
        FLOTILLA_SUBSCRIPTION(.topics = &s->from.name, .topic_count = 1, .rebalance_cb = cb, .data = data);
    if (pipe_check(p, flotilla_consumer_create(&s->consumer, p->client, options, PIPE_ERROR(p))) &&
        pipe_check(p, flotilla_consumer_join(s->consumer, &subscription, PIPE_ERROR(p))))
        s->fd = flotilla_consumer_fd(s->consumer, NULL, 0);
    flotilla_options_destroy(options);
}

static bool topic_next(struct pipe_source *s, int wait_ms, struct pipe_input *input)
{
    while (s->pipe->error.code == 0) {
        if (s->batch == NULL && wait_ms != PIPE_REST_OF_BATCH) {
            int status = flotilla_consumer_poll(s->consumer, wait_ms, &s->batch, PIPE_ERROR(s->pipe));
            if (status != FLOTILLA_ERR_TIMED_OUT)
                pipe_check(s->pipe, status);
        }
        if (s->batch == NULL)
            break;
        const struct flotilla_record *record = flotilla_batch_next(s->batch);
        if (record != NULL) {
            input->message = pipe_message_of_record(record);
            set_origin(input, record->partition, record->offset);
            return true;
        }
        flotilla_batch_release(s->batch);
        s->batch = NULL;
    }
    return false;
}

static bool topic_is_at_end(struct pipe_source *s)
{
    struct pipe_instance *p = s->pipe;
    const struct flotilla_membership *member;
    if (flotilla_consumer_membership(s->consumer, &member, NULL, 0) != 0)
        return false;
    bool is_at_end = member->is_stable;
    for (size_t i = 0; is_at_end && i < member->partition_count; i++) {
        int32_t partition = member->partitions[i]->partition;
        int64_t end;
        int status = flotilla_offset_list(p->client, s->from.name, partition, FLOTILLA_OFFSET_END,
                                          p->timeout_ms, &end, NULL, 0);
        is_at_end = status == 0 && flotilla_consumer_position(s->consumer, s->from.name, partition) >= end;
    }
    flotilla_result_free(member);
    return is_at_end;
}

/* ---- queues ---- */

static void queue_open(struct pipe_source *s)
{
    struct pipe_instance *p = s->pipe;
    char prefetch[16];
    /* The messages of the next transaction arrive during the commit. */
    snprintf(prefetch, sizeof(prefetch), "%d", 2 * PIPE_HELD_MAX);
    struct flotilla_options *options = pipe_options("prefetch.messages", prefetch, NULL);
    while (pipe_should_repeat(p, flotilla_receiver_create(&s->receiver, p->client, s->from.name, options,
                                                          p->timeout_ms, PIPE_ERROR(p))))
        continue;
    if (p->error.code == 0)
        s->fd = flotilla_receiver_fd(s->receiver, NULL, 0);
    flotilla_options_destroy(options);
}

static bool queue_next(struct pipe_source *s, int wait_ms, struct pipe_input *input)
{
    if (s->pipe->error.code != 0 || wait_ms == PIPE_REST_OF_BATCH || s->taken == PIPE_HELD_MAX)
        return false;
    if (s->taken == s->held_count) {
        int status = flotilla_receive(s->receiver, wait_ms, &s->held[s->held_count], PIPE_ERROR(s->pipe));
        if (status == FLOTILLA_ERR_TIMED_OUT || !pipe_check(s->pipe, status))
            return false;
        s->held_count++;
    }
    const struct flotilla_message *m = s->held[s->taken++];
    input->message = (struct pipe_message){m->key,     m->key_size,     m->body,        m->body_size,
                                           m->headers, m->header_count, m->timestamp_ms};
    set_origin(input, (int32_t)m->partition, m->offset);
    return true;
}

/* A lost lease needs no handling here, because the queue delivers the message again. */
static void queue_settle(struct pipe_source *s, bool has_committed)
{
    size_t done = has_committed ? s->taken : 0;
    for (size_t i = 0; i < done; i++)
        flotilla_ack(s->held[i], NULL, 0);
    for (size_t i = done; i < s->held_count; i++) {
        flotilla_extend(s->held[i], FLOTILLA_QUEUE_DEFAULT, NULL, 0);
        s->held[i - done] = s->held[i];
    }
    s->held_count -= done;
    s->taken = 0;
}

static bool queue_is_at_end(struct pipe_source *s)
{
    const struct flotilla_queue_info *queue;
    if (flotilla_queue_describe(s->pipe->client, s->from.name, s->pipe->timeout_ms, &queue, NULL, 0) != 0)
        return false;
    bool is_at_end = queue->stats != NULL && queue->stats->ready == 0 && queue->stats->in_flight == 0;
    flotilla_result_free(queue);
    return is_at_end;
}

/* ---- both ---- */

void pipe_source_open(struct pipe_source *s, struct pipe_instance *p, struct pipe_endpoint from,
                      const char *group, flotilla_rebalance_cb cb, void *data)
{
    *s = (struct pipe_source){.pipe = p, .from = from, .fd = -1};
    if (p->error.code != 0)
        return;
    if (from.kind == PIPE_TOPIC)
        topic_open(s, group, cb, data);
    else
        queue_open(s);
}

void pipe_source_close(struct pipe_source *s)
{
    if (s->receiver != NULL)
        flotilla_receiver_stop(s->receiver);
    for (size_t i = 0; i < s->held_count; i++)
        flotilla_release(s->held[i], NULL, 0);
    flotilla_receiver_destroy(s->receiver);
    flotilla_consumer_destroy(s->consumer);
}

bool pipe_source_next(struct pipe_source *s, int wait_ms, struct pipe_input *input)
{
    return s->from.kind == PIPE_TOPIC ? topic_next(s, wait_ms, input) : queue_next(s, wait_ms, input);
}

static int preview_record(void *steps, const struct flotilla_record *record)
{
    struct pipe_input input = {.message = pipe_message_of_record(record)};
    set_origin(&input, record->partition, record->offset);
    return pipe_steps_preview(steps, &input.message, input.origin);
}

void pipe_source_preview(const struct pipe_source *s, struct pipe_steps *steps)
{
    if (s->batch != NULL && pipe_steps_begin_preview(steps))
        flotilla_batch_preview(s->batch, preview_record, steps);
}

void pipe_source_stop(struct pipe_source *s)
{
    flotilla_batch_release(s->batch);
    s->batch = NULL;
}

void pipe_source_settle(struct pipe_source *s, bool has_committed)
{
    if (s->from.kind == PIPE_QUEUE)
        queue_settle(s, has_committed);
}

bool pipe_source_is_at_end(struct pipe_source *s)
{
    return s->from.kind == PIPE_TOPIC ? topic_is_at_end(s) : queue_is_at_end(s);
}
