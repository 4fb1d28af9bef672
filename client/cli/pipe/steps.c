/* A list with an expression runs in a child process, which keeps no state between messages and so can be
 * replaced at any time. One exchange covers all steps of a message and of those that were announced with it.
 * Each conversion takes another, because only the parent can reach the schema registry.
 *
 *    parent                         child
 *                              <-   an empty frame
 *    STEP, for each step       ->   an empty frame
 *    RUN, with inputs          ->   CONVERT or RESULT
 *    the converted value       ->   CONVERT or RESULT
 *
 * RESULT has the results of the first inputs, at least one. */
#include "client/cli/pipe/interpreter.h"

#include "client/cli/base/cli.h"
#include "proto/arena.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <unistd.h>

enum frame_kind { FRAME_STEP, FRAME_RUN, FRAME_CONVERT, FRAME_RESULT };

#define NO_STEP UINT32_MAX

enum {
    PREVIEW_COUNT_MAX = 64,
    PREVIEW_BYTES_MAX = 32 << 10,
    /* The child starts no further input after these, so that a transaction does not wait for later messages.
     */
    RESULTS_BYTES_MAX = 256 << 10,
    RESULTS_DELAY_NS = 10 * 1000 * 1000,
};

struct pipe_steps {
    struct step_list list;
    bool has_expressions;
    struct codec *codec; /* NULL before pipe_steps_bind, and in the child. */
    struct bytes decoded;
    struct interpreter *interpreter;
    struct child child;
    struct arena arena;   /* The arrays of the last message or result that was received. */
    struct bytes input;   /* The encoding of the current input. In the child, of all inputs. */
    struct bytes results; /* Used only in the child. */
    struct bytes preview; /* The announced inputs. */
    size_t preview_count;
    struct reader inputs_ahead,
        results_ahead; /* The announced inputs that have a result, and those results. */
    size_t runs_without_preview;
};

/* ---- the fields of frames ---- */

static void put_data(struct bytes *out, const void *data, size_t size)
{
    bytes_put_u32(out, data != NULL ? (uint32_t)size + 1 : 0);
    if (data == NULL)
        return;
    bytes_append(out, data, size);
    bytes_put_u8(out, 0);
}

/* Returns NULL or terminated data within the frame. */
static const char *get_data(struct reader *in, size_t *size)
{
    uint32_t stored = reader_u32(in);
    const char *data = stored > 0 ? (const char *)reader_bytes(in, stored) : NULL;
    *size = data != NULL ? stored - 1 : 0;
    in->failed |= data != NULL && data[*size] != 0;
    return in->failed ? NULL : data;
}

static void put_text(struct bytes *out, const char *text)
{
    put_data(out, text, text != NULL ? strlen(text) : 0);
}

static const char *get_text(struct reader *in)
{
    return get_data(in, &(size_t){0});
}

static const char *get_error_text(struct reader *in)
{
    const char *text = get_text(in);
    return text != NULL ? text : "";
}

/* Reads the length of an array and allocates it. An element takes at least 8 bytes of the frame. */
static void *get_array(struct pipe_steps *s, struct reader *in, size_t element_size, size_t *count)
{
    *count = reader_u32(in);
    in->failed |= *count > reader_left(in) / 8;
    if (in->failed)
        *count = 0;
    return memory_checked(arena_alloc(&s->arena, *count * element_size));
}

static void put_message(struct bytes *out, const struct pipe_message *m)
{
    put_data(out, m->key, m->key_size);
    put_data(out, m->value, m->value_size);
    bytes_put_u64(out, (uint64_t)m->timestamp_ms);
    bytes_put_u32(out, (uint32_t)m->header_count);
    for (size_t i = 0; i < m->header_count; i++) {
        put_data(out, m->headers[i].key, m->headers[i].key_size);
        put_data(out, m->headers[i].value, m->headers[i].value_size);
    }
}

static void get_message(struct pipe_steps *s, struct reader *in, struct pipe_message *m)
{
    m->key = get_data(in, &m->key_size);
    m->value = get_data(in, &m->value_size);
    m->timestamp_ms = (int64_t)reader_u64(in);
    struct flotilla_header *headers = get_array(s, in, sizeof(*headers), &m->header_count);
    for (size_t i = 0; i < m->header_count; i++) {
        headers[i].key = get_data(in, &headers[i].key_size);
        headers[i].value = get_data(in, &headers[i].value_size);
    }
    m->headers = headers;
}

static void put_input(struct bytes *out, const struct pipe_message *input, const char *origin)
{
    put_text(out, origin);
    put_message(out, input);
}

static void put_expression(struct bytes *out, const struct expression *e)
{
    put_text(out, e != NULL ? expression_text(e) : NULL);
}

/* The parent has compiled the same text. */
static struct expression *get_expression(struct reader *in)
{
    const char *text = get_text(in);
    return text != NULL ? memory_checked(expression_compile(text, &(struct expression_error){0})) : NULL;
}

static void put_step(struct bytes *out, const struct step *step)
{
    bytes_put_u8(out, (uint8_t)step->kind);
    bytes_put_u64(out, step->line);
    put_expression(out, step->expression);
    bytes_put_u64(out, step->translation.line);
    bytes_put_u8(out, step->translation.schema != NULL);
    bytes_put_u8(out, step->aggregate.by_correlation_id);
    bytes_put_u32(out, step->aggregate.fixed_count);
    put_expression(out, step->aggregate.count);
    put_expression(out, step->aggregate.part);
}

/* The child needs neither the destination nor the name of the schema. */
static void get_step(struct reader *in, struct step *step)
{
    *step = (struct step){.kind = reader_u8(in)};
    step->line = reader_u64(in);
    step->expression = get_expression(in);
    step->translation.line = reader_u64(in);
    step->translation.schema = reader_u8(in) ? "" : NULL;
    step->aggregate.by_correlation_id = reader_u8(in);
    step->aggregate.fixed_count = reader_u32(in);
    step->aggregate.count = get_expression(in);
    step->aggregate.part = get_expression(in);
}

static void put_step_index(const struct pipe_steps *s, struct bytes *out, const struct step *step)
{
    bytes_put_u32(out, step != NULL ? (uint32_t)(step - s->list.steps) : NO_STEP);
}

static const struct step *get_step_index(const struct pipe_steps *s, struct reader *in)
{
    uint32_t index = reader_u32(in);
    in->failed |= index != NO_STEP && index >= s->list.count;
    return index < s->list.count ? &s->list.steps[index] : NULL;
}

static void put_result(const struct pipe_steps *s, struct bytes *out, const struct pipe_result *result)
{
    bytes_put_u32(out, (uint32_t)result->status);
    put_text(out, result->error);
    bytes_put_u32(out, (uint32_t)result->count);
    for (size_t i = 0; i < result->count; i++) {
        const struct pipe_output *o = &result->outputs[i];
        put_message(out, &o->message);
        put_step_index(s, out, o->route);
        put_text(out, o->part.group);
        put_text(out, o->part.id);
        bytes_put_u32(out, o->part.count);
    }
}

static void get_result(struct pipe_steps *s, struct reader *in, struct pipe_result *result)
{
    result->status = (int)reader_u32(in);
    snprintf(result->error, sizeof(result->error), "%s", get_error_text(in));
    struct pipe_output *outputs = get_array(s, in, sizeof(*outputs), &result->count);
    for (struct pipe_output *o = outputs; o < outputs + result->count; o++) {
        get_message(s, in, &o->message);
        o->route = get_step_index(s, in);
        o->to = o->route != NULL ? o->route->to : NULL;
        o->part.group = get_text(in);
        o->part.id = get_text(in);
        o->part.count = reader_u32(in);
        in->failed |= o->to == NULL && (o->part.group == NULL || o->part.id == NULL);
    }
    result->outputs = outputs;
}

static struct bytes *begin_frame(struct pipe_steps *s, enum frame_kind kind)
{
    struct bytes *out = child_begin_frame(&s->child);
    bytes_put_u8(out, (uint8_t)kind);
    return out;
}

/* ---- the child ---- */

static int convert_in_parent(void *data, const struct step *step, const void **value, size_t *size,
                             struct error *error)
{
    struct pipe_steps *s = data;
    struct bytes *out = begin_frame(s, FRAME_CONVERT);
    put_step_index(s, out, step);
    put_data(out, *value, *size);
    struct reader in;
    if (!child_exchange(&s->child, &in))
        _exit(CLI_FAILED);
    int status = (int)reader_u32(&in);
    const char *message = get_error_text(&in);
    if (status != 0)
        (void)error_set(error, status, "%s", message);
    *value = get_data(&in, size);
    return status;
}

static void serve_run(struct pipe_steps *s, struct reader *request)
{
    s->list.decodes = reader_u8(request);
    /* A conversion reuses the buffers of both frames. */
    bytes_clear(&s->input);
    bytes_append(&s->input, request->at, reader_left(request));
    bytes_clear(&s->results);
    struct reader in;
    reader_init(&in, s->input.data, s->input.size);
    uint64_t deadline_ns = cli_now_ns() + RESULTS_DELAY_NS;
    for (;; s->child.progress->message++) {
        arena_reset(&s->arena);
        const char *origin = get_text(&in);
        struct pipe_message input;
        get_message(s, &in, &input);
        struct pipe_result result;
        interpreter_run(s->interpreter, &input, origin, &result);
        put_result(s, &s->results, &result);
        if (reader_left(&in) == 0 || result.status != 0 || s->results.size > RESULTS_BYTES_MAX ||
            cli_now_ns() > deadline_ns)
            break;
    }
    bytes_append(begin_frame(s, FRAME_RESULT), s->results.data, s->results.size);
}

int pipe_steps_serve(void)
{
    struct pipe_steps *s = pipe_steps_create();
    if (!child_enter(&s->child)) {
        fputs("flotilla: only `flotilla pipe` can use " CHILD_ARGUMENT "\n", stderr);
        pipe_steps_destroy(s);
        return CLI_USAGE;
    }
    s->list.convert = convert_in_parent;
    s->list.progress = s->child.progress;
    child_begin_frame(&s->child);
    for (struct reader in; child_exchange(&s->child, &in);) {
        s->child.progress->cpu_ms = 0;
        if (reader_u8(&in) == FRAME_RUN) {
            serve_run(s, &in);
        } else {
            struct step step;
            get_step(&in, &step);
            pipe_steps_add(s, &step);
            child_begin_frame(&s->child);
        }
    }
    _exit(CLI_OK);
}

/* ---- the parent ---- */

static int convert(void *data, const struct step *step, const void **value, size_t *size, struct error *error)
{
    struct pipe_steps *s = data;
    if (step != NULL)
        return encoder_encode(step->translation.encoder, value, size, error);
    int status = codec_decode(s->codec, *value, *size, &s->decoded, error);
    *value = s->decoded.data;
    *size = s->decoded.size;
    return status;
}

static bool serve_convert(struct pipe_steps *s, struct reader *in)
{
    const struct step *step = get_step_index(s, in);
    size_t size;
    const void *value = get_data(in, &size);
    if (value == NULL || (step == NULL && (s->codec == NULL || schema_prefix_id(value, size) == 0)))
        return false;
    struct error error;
    int status = convert(s, step, &value, &size, &error);
    struct bytes *out = child_begin_frame(&s->child);
    bytes_put_u32(out, (uint32_t)status);
    put_text(out, status != 0 ? error_describe(&error) : "");
    put_data(out, status == 0 ? value : NULL, size);
    return true;
}

static bool start_child(struct pipe_steps *s, struct pipe_result *result)
{
    int error = child_start(&s->child);
    struct reader in;
    bool is_ready = error == 0 && child_receive(&s->child, &in);
    for (size_t i = 0; is_ready && i < s->list.count; i++) {
        put_step(begin_frame(s, FRAME_STEP), &s->list.steps[i]);
        is_ready = child_exchange(&s->child, &in);
    }
    if (is_ready)
        return true;
    *result = (struct pipe_result){.status = FLOTILLA_ERR_IO};
    snprintf(result->error, sizeof(result->error), "cannot start a process for the expressions: %s",
             error != 0 ? strerror(error) : child_stop(&s->child, &(bool){false}));
    return false;
}

static bool take_result(struct pipe_steps *s, struct pipe_result *result)
{
    arena_reset(&s->arena);
    get_result(s, &s->results_ahead, result);
    return !s->results_ahead.failed;
}

/* Returns true if the current input is the next one that was evaluated in advance. */
static bool take_result_ahead(struct pipe_steps *s, struct pipe_result *result)
{
    if (reader_left(&s->results_ahead) == 0)
        return false;
    const void *announced = reader_bytes(&s->inputs_ahead, s->input.size);
    return announced != NULL && memcmp(announced, s->input.data, s->input.size) == 0 &&
           take_result(s, result);
}

/* Returns false if the child has ended, or has sent a malformed frame. */
static bool run_in_child(struct pipe_steps *s, struct pipe_result *result)
{
    *s->child.progress = (struct child_progress){0};
    reader_init(&s->inputs_ahead, s->preview.data, s->preview_count > 0 ? s->preview.size : 0);
    s->preview_count = 0;
    struct bytes *out = begin_frame(s, FRAME_RUN);
    bytes_put_u8(out, s->list.decodes);
    bytes_append(out, s->input.data, s->input.size);
    bytes_append(out, s->inputs_ahead.at, reader_left(&s->inputs_ahead));
    for (struct reader in; child_exchange(&s->child, &in);) {
        if (reader_u8(&in) == FRAME_RESULT) {
            s->results_ahead = in;
            return take_result(s, result);
        }
        if (!serve_convert(s, &in))
            break;
    }
    return false;
}

bool pipe_steps_run(struct pipe_steps *s, const struct pipe_message *input, const char *origin,
                    struct pipe_result *result)
{
    if (!s->has_expressions)
        return interpreter_run(s->interpreter, input, origin, result);
    s->runs_without_preview -= s->runs_without_preview > 0;
    bytes_clear(&s->input);
    put_input(&s->input, input, origin);
    if (take_result_ahead(s, result))
        return result->error[0] == 0;
    for (;;) {
        s->results_ahead = (struct reader){0};
        bool is_new = s->child.pid == 0, is_slow;
        if (is_new && !start_child(s, result))
            return false;
        if (run_in_child(s, result))
            return result->error[0] == 0;
        s->results_ahead = (struct reader){0};
        const struct step *step = &s->list.steps[(size_t)s->child.progress->step % s->list.count];
        /* If an announced message has ended the child, those before it must not meet it again. */
        s->runs_without_preview = (size_t)s->child.progress->message % (PREVIEW_COUNT_MAX + 1);
        const char *reason = child_stop(&s->child, &is_slow);
        /* A used child may have been killed while it was idle, or an earlier message may have corrupted its
         * heap. The message then gets a second attempt. */
        if (s->runs_without_preview == 0 && (is_new || is_slow)) {
            *result = (struct pipe_result){0};
            size_t size = step_begin_error(step, result->error);
            snprintf(result->error + size, sizeof(result->error) - size, "%s", reason);
            return false;
        }
    }
}

bool pipe_steps_begin_preview(struct pipe_steps *s)
{
    if (!s->has_expressions || s->runs_without_preview > 0 || reader_left(&s->results_ahead) > 0)
        return false;
    bytes_clear(&s->preview);
    s->preview_count = 0;
    return true;
}

bool pipe_steps_preview(struct pipe_steps *s, const struct pipe_message *input, const char *origin)
{
    if (s->preview.size + input->key_size + input->value_size > PREVIEW_BYTES_MAX)
        return false;
    put_input(&s->preview, input, origin);
    return ++s->preview_count < PREVIEW_COUNT_MAX;
}

/* ---- building ---- */

struct pipe_steps *pipe_steps_create(void)
{
    struct pipe_steps *s = memory_checked(calloc(1, sizeof(*s)));
    s->list = (struct step_list){.convert = convert, .data = s};
    s->interpreter = interpreter_create(&s->list);
    arena_init(&s->arena, SIZE_MAX / 2); /* The size of a frame limits it. */
    return s;
}

void pipe_steps_add(struct pipe_steps *s, const struct step *step)
{
    s->list.steps = memory_checked(reallocarray(s->list.steps, s->list.count + 1, sizeof(*step)));
    s->list.steps[s->list.count++] = *step;
    s->has_expressions |= step_has_expression(step);
}

int pipe_steps_bind(struct pipe_steps *s, struct codec *codec, size_t *line, struct error *error)
{
    int status = 0;
    s->codec = codec;
    s->list.decodes = true;
    for (size_t i = 0; status == 0 && i < s->list.count; i++) {
        struct translation *t = &s->list.steps[i].translation;
        *line = t->line;
        if (t->schema != NULL && t->encoder == NULL)
            status = encoder_create(&t->encoder, codec, t->schema, t->type, error);
    }
    return status;
}

void pipe_steps_destroy(struct pipe_steps *s)
{
    if (s == NULL)
        return;
    child_stop(&s->child, &(bool){false});
    for (size_t i = 0; i < s->list.count; i++) {
        const struct step *step = &s->list.steps[i];
        expression_destroy(step->expression);
        expression_destroy(step->aggregate.count);
        expression_destroy(step->aggregate.part);
        encoder_destroy(step->translation.encoder);
    }
    interpreter_destroy(s->interpreter);
    bytes_close(&s->decoded);
    bytes_close(&s->input);
    bytes_close(&s->results);
    bytes_close(&s->preview);
    arena_close(&s->arena);
    free(s->list.steps);
    free(s);
}
