#include "client/cli/pipe/run/stage.h"

#include "client/cli/util/connect.h"
#include "proto/crc32c.h"
#include "proto/queue/death.h"
#include "proto/util/backoff.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

#define HEADER_ORIGIN "pipe-origin"

enum {
    COMMIT_MS = 100, /* A transaction of this age ends with its current batch. */
    CUT_MS = 2000,   /* One of this age ends within the batch, to stay well below its timeout. */
    QUIET_MS = 5,    /* A transaction also ends if no input arrives for this long. */
    BACKOFF_MIN_MS = 50,
    BACKOFF_MAX_MS = 2000,
    MESSAGE_ID_SIZE = PIPE_ORIGIN_SIZE + 16,
};

void pipe_stage_open(struct pipe_stage *s, struct pipe_instance *p, struct pipe_steps *steps)
{
    *s = (struct pipe_stage){.pipe = p, .steps = steps, .rejections = json_object(), .handled = json_array()};
    bytes_init(&s->part);
    pipe_writer_open(&s->writer, p);
}

void pipe_stage_close(struct pipe_stage *s)
{
    pipe_writer_close(&s->writer);
    pipe_source_close(&s->source);
    json_decref(s->rejections);
    json_decref(s->handled);
    bytes_close(&s->part);
}

/* ---- dead letters ---- */

static struct flotilla_header text_header(const char *name, const char *text)
{
    return (struct flotilla_header){name, strlen(name), text, strlen(text)};
}

static bool has_prefix(const struct flotilla_header *h, const char *prefix)
{
    return h->key_size >= strlen(prefix) && memcmp(h->key, prefix, strlen(prefix)) == 0;
}

void pipe_stage_dead_letter(struct pipe_stage *s, const struct pipe_message *m, const char *origin,
                            const char *error)
{
    struct pipe_instance *p = s->pipe;
    const struct pipe_endpoint *from = &s->source.from;
    char place[2 * PIPE_NAME_SIZE];
    snprintf(place, sizeof(place), "%s %s/%s", from->kind == PIPE_QUEUE ? "queue" : "topic", from->name,
             origin);
    /* The tools group dead letters by this queue, and redrive them to it. A topic's name must not appear
     * there, because an unrelated queue can have it too. */
    const struct flotilla_header added[] = {
        text_header(HEADER_DEAD_QUEUE, from->kind == PIPE_QUEUE ? from->name : p->group),
        text_header(HEADER_DEAD_REASON, death_reason_name(DEATH_REJECTED)),
        text_header(HEADER_DEAD_ERROR, error),
        text_header(HEADER_DEAD_REPORT, ""),
        text_header(HEADER_ORIGIN, place),
    };
    struct flotilla_header *headers = pipe_allocate(m->header_count + CLI_COUNT(added), sizeof(*headers));
    size_t count = 0;
    for (size_t i = 0; i < m->header_count; i++)
        if (!has_prefix(&m->headers[i], HEADER_RESERVED_PREFIX) && !has_prefix(&m->headers[i], HEADER_ORIGIN))
            headers[count++] = m->headers[i];
    memcpy(headers + count, added, sizeof(added));

    struct pipe_message letter = *m;
    letter.headers = headers;
    letter.header_count = count + CLI_COUNT(added);
    letter.timestamp_ms = FLOTILLA_TIMESTAMP_NOW;
    pipe_writer_put(&s->writer, &p->plan->dead_letter, &letter);
    p->counters.dead++;
    free(headers);
}

/* ---- outputs ---- */

/* Finds the usual causes of a rejection without the cost of an abort. Returns false after setting r->error.
 */
static bool check_limits(const struct pipe_instance *p, struct pipe_result *r)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct pipe_output *o = &r->outputs[i];
        if (o->to == NULL)
            continue;
        const struct pipe_limits *limits = &p->limits[o->to - p->plan->destinations];
        if (limits->needs_key && o->message.key == NULL) {
            snprintf(r->error, sizeof(r->error), "an output needs a key for the compacted topic %s",
                     o->to->name);
            return false;
        }
        if (limits->max_body_bytes > 0 && o->message.value_size > limits->max_body_bytes) {
            snprintf(r->error, sizeof(r->error),
                     "an output is too large for the queue %s, which has max-message-bytes=%zu", o->to->name,
                     limits->max_body_bytes);
            return false;
        }
        if (limits->max_bytes > 0 && o->message.key_size + o->message.value_size > limits->max_bytes) {
            snprintf(r->error, sizeof(r->error),
                     "an output is too large for the topic %s, which has max.message.bytes=%zu", o->to->name,
                     limits->max_bytes);
            return false;
        }
    }
    return true;
}

static void write_part(struct pipe_stage *s, const struct pipe_output *o)
{
    int64_t now_ms = cli_wall_ms();
    aggregator_encode_part(&s->part, &o->message, &o->part, now_ms);
    struct pipe_message record = {.key = o->part.group,
                                  .key_size = strlen(o->part.group),
                                  .value = s->part.data,
                                  .value_size = s->part.size,
                                  .timestamp_ms = now_ms};
    pipe_writer_produce(&s->writer, s->pipe->parts_topic, pipe_partition_of_group(s->pipe, o->part.group),
                        &record);
}

static void write_outputs_to(struct pipe_stage *s, const struct pipe_result *r, enum pipe_endpoint_kind kind)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct pipe_output *o = &r->outputs[i];
        if (o->to == NULL && kind == PIPE_TOPIC) {
            write_part(s, o);
        } else if (o->to != NULL && o->to->kind == kind) {
            pipe_writer_put(&s->writer, o->to, &o->message);
            s->pipe->counters.written++;
        }
    }
}

/* A full queue can take any time, and the first write to a topic starts the transaction's timeout. */
static void write_outputs(struct pipe_stage *s, const struct pipe_result *r)
{
    write_outputs_to(s, r, PIPE_QUEUE);
    write_outputs_to(s, r, PIPE_TOPIC);
}

static void write_outputs_carefully(struct pipe_stage *s, const struct pipe_result *r, const char *id)
{
    pipe_writer_flush(&s->writer); /* An earlier dead letter or state record is not this message's fault. */
    if (s->pipe->error.code != 0)
        return;
    write_outputs(s, r);
    pipe_writer_flush(&s->writer);
    s->has_found_rejection = s->writer.is_rejected;
    if (s->has_found_rejection)
        json_object_set_new(s->rejections, id, cli_json_text(s->pipe->error.message));
}

void pipe_stage_process(struct pipe_stage *s, const struct pipe_message *m, const char *origin)
{
    if (s->pipe->error.code !=
        0) /* One tick can end many aggregates, and each would wait for the registry. */
        return;
    char id[MESSAGE_ID_SIZE] = "";
    if (s->writer.is_careful || json_object_size(s->rejections) > 0)
        snprintf(id, sizeof(id), "%s/%" PRIx32, origin, m->key != NULL ? crc32c(0, m->key, m->key_size) : 0);
    const char *rejection = json_string_value(json_object_get(s->rejections, id));
    struct pipe_result result;
    if (rejection != NULL) {
        pipe_stage_dead_letter(s, m, origin, rejection);
        json_array_append_new(s->handled, json_string(id));
    } else if (!pipe_steps_run(s->steps, m, origin, &result) || !check_limits(s->pipe, &result)) {
        if (result.status != 0)
            pipe_fail(s->pipe, result.status, "message %s: %s", origin, result.error);
        else
            pipe_stage_dead_letter(s, m, origin, result.error);
    } else if (result.count == 0) {
        s->pipe->counters.filtered++;
    } else if (s->writer.is_careful) {
        write_outputs_carefully(s, &result, id);
    } else {
        write_outputs(s, &result);
    }
}

/* ---- transactions ---- */

bool pipe_stage_begin(struct pipe_stage *s)
{
    pipe_writer_begin(&s->writer, s->source.consumer);
    s->writer.is_careful = s->careful_inputs > 0;
    s->counters_at_begin = s->pipe->counters;
    s->began_ns = cli_now_ns();
    s->inputs = 0;
    s->has_found_rejection = false;
    json_array_clear(s->handled);
    return s->pipe->error.code == 0;
}

bool pipe_stage_next(struct pipe_stage *s, struct pipe_input *input)
{
    int wait_ms = 0;
    if (s->inputs > 0) {
        uint64_t age_ms = (cli_now_ns() - s->began_ns) / NS_PER_MS;
        /* A handled rejection is committed at once, or the next one would repeat its dead letter. */
        if (age_ms >= (s->writer.is_careful ? COMMIT_MS : CUT_MS) || json_array_size(s->handled) > 0)
            return false;
        /* After a failure the first input commits alone, because a later one may outlast the timeout again.
         */
        if (s->writer.is_careful && s->backoff_ms > 0)
            return false;
        wait_ms = age_ms >= COMMIT_MS ? PIPE_REST_OF_BATCH : QUIET_MS;
    }
    if (!pipe_source_next(&s->source, wait_ms, input))
        return false;
    s->inputs++;
    return true;
}

static void back_off(struct pipe_stage *s)
{
    s->backoff_ms = backoff_next(BACKOFF_MIN_MS, BACKOFF_MAX_MS, s->backoff_ms);
    cli_sleep_ms((int64_t)s->backoff_ms);
}

/* Aborts the failed transaction and clears its error, unless another attempt would fail too. */
static void recover(struct pipe_stage *s)
{
    struct pipe_instance *p = s->pipe;
    bool is_rejected = s->writer.is_rejected;
    cli_progress_end(&p->progress);
    if (is_rejected && s->writer.is_careful && !s->has_found_rejection) {
        cli_error(p->command, "stopping, because a dead letter or a state record cannot be stored; change "
                              "the settings of its topic or queue");
        return;
    }
    /* After a signal, a transient error may be a commit whose outcome is unknown. */
    bool is_transient = pipe_may_repeat(p, p->error.code);
    if (!is_rejected && !is_transient && p->error.code != FLOTILLA_ERR_TRANSACTION_FAILED)
        return;
    if (!s->has_found_rejection)
        cli_error(p->command, "repeating a transaction: %s", p->error.message);
    /* A queue may never have space for all outputs of a transaction at once. */
    if ((is_rejected || p->error.code == FLOTILLA_ERR_QUEUE_FULL) && !s->writer.is_careful)
        s->careful_inputs = s->inputs + 1;
    s->aborts++;
    pipe_writer_abort(&s->writer);
    pipe_source_settle(&s->source, false);
    if (!is_rejected)
        back_off(s);
}

enum pipe_outcome pipe_stage_end(struct pipe_stage *s)
{
    struct pipe_instance *p = s->pipe;
    pipe_source_stop(&s->source);
    pipe_writer_commit(&s->writer);
    if (p->error.code != 0) {
        p->counters = s->counters_at_begin;
        recover(s);
        return PIPE_FAILED;
    }
    pipe_source_settle(&s->source, true);
    cli_obstacle_note(&p->obstacle, &p->progress, "");
    if (s->inputs == 0)
        return PIPE_IDLE;
    for (size_t i = 0; i < json_array_size(s->handled); i++)
        json_object_del(s->rejections, json_string_value(json_array_get(s->handled, i)));
    s->careful_inputs -= s->inputs < s->careful_inputs ? s->inputs : s->careful_inputs;
    s->backoff_ms = 0;
    return PIPE_COMMITTED;
}
