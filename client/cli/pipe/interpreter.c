/* A run keeps a list of items, which are the messages that the input has become so far. Each step handles all
 * items before the next step begins. An item's position in the list is therefore its part number, however
 * many splits and filters came before. The input is decoded and parsed when the first step needs it, and
 * values are printed after the last step. */
#include "client/cli/pipe/interpreter.h"

#include "client/cli/pipe/number.h"
#include "client/cli/pipe/value.h"
#include "proto/arena.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    OUTPUTS_MAX = 10000,
    OUTPUT_BYTES_MAX = 64 << 20, /* Limit on all outputs of one input. */
    NAME_BYTES_MAX = 64 << 10,   /* Limit on a computed key, a group and a part id. */
};

const char *const step_names[STEP_KINDS] = {"filter",    "transform", "key",  "split",
                                            "translate", "aggregate", "route"};

struct item {
    jv value;                  /* Owned. Invalid until the bytes in `output` have been parsed. */
    bool is_changed;           /* If false, the output keeps these bytes. */
    bool is_part;              /* The item comes from a split. */
    struct pipe_output output; /* Its headers are those of the input until the run ends. */
};

struct items {
    struct item *at;
    size_t count, capacity;
};

struct interpreter {
    const struct step_list *list;

    /* The state of the current run. */
    const struct step *step;
    const char *origin;
    char *error;
    struct items items, next; /* The input and the output of `step`. */
    size_t produced_bytes;    /* By `step`. */
    int status;
    struct arena arena;
};

/* ---- memory and errors ---- */

/* Returns a terminated copy that is valid until the next run. */
static const char *keep_bytes(struct interpreter *s, const void *data, size_t size)
{
    char *copy = memory_checked(arena_alloc(&s->arena, size + 1));
    memcpy(copy, data, size);
    copy[size] = 0;
    return copy;
}

/* Works like keep_bytes, and consumes the string. */
static const char *keep(struct interpreter *s, jv string, size_t *size)
{
    *size = (size_t)jv_string_length_bytes(jv_copy(string));
    const char *copy = keep_bytes(s, jv_string_value(string), *size);
    jv_free(string);
    return copy;
}

static struct item *items_append_copy(struct items *list, const struct item *item)
{
    if (list->count == list->capacity) {
        list->capacity = 2 * list->capacity + 1;
        list->at = memory_checked(reallocarray(list->at, list->capacity, sizeof(*list->at)));
    }
    struct item *copy = &list->at[list->count++];
    *copy = *item;
    copy->value = jv_copy(item->value);
    return copy;
}

static void items_clear(struct items *list)
{
    while (list->count > 0)
        jv_free(list->at[--list->count].value);
}

size_t step_begin_error(const struct step *step, char error[PIPE_ERROR_SIZE])
{
    bool is_to = step->kind == STEP_ROUTE && step->expression == NULL;
    return (size_t)snprintf(error, PIPE_ERROR_SIZE, "%s on line %zu: ", is_to ? "to" : step_names[step->kind],
                            step->line);
}

/* Sets the error of the run and returns false. */
__attribute__((format(printf, 2, 3))) static bool fail(struct interpreter *s, const char *format, ...)
{
    size_t size = step_begin_error(s->step, s->error);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(s->error + size, PIPE_ERROR_SIZE - size, format, arguments);
    va_end(arguments);
    /* Truncation may have divided a character. */
    for (size = strlen(s->error); !value_is_utf8(s->error, size);)
        s->error[--size] = 0;
    return false;
}

static jv to_string(jv value)
{
    return jv_get_kind(value) == JV_KIND_STRING ? value : jv_dump_string(value, 0);
}

/* Consumes an invalid value. Fails if it has a message. */
static bool check_end(struct interpreter *s, jv invalid)
{
    if (!jv_invalid_has_msg(jv_copy(invalid))) {
        jv_free(invalid);
        return true;
    }
    jv message = to_string(jv_invalid_get_msg(invalid));
    fail(s, "%s", jv_string_value(message));
    jv_free(message);
    return false;
}

static bool count_bytes(struct interpreter *s, size_t size)
{
    s->produced_bytes += size;
    if (s->produced_bytes > OUTPUT_BYTES_MAX || s->arena.allocated_bytes > 2 * OUTPUT_BYTES_MAX)
        return fail(s, "the outputs of one message are larger than %d MiB", OUTPUT_BYTES_MAX >> 20);
    return true;
}

/* ---- headers ---- */

static bool header_has_prefix(const struct flotilla_header *h, const char *prefix)
{
    return h->key_size >= strlen(prefix) && memcmp(h->key, prefix, strlen(prefix)) == 0;
}

static bool header_is(const struct flotilla_header *h, const char *name)
{
    return h->key_size == strlen(name) && header_has_prefix(h, name);
}

/* Returns the last header with this name that is not empty, or NULL. */
static const struct flotilla_header *find_header(const struct pipe_message *m, const char *name)
{
    for (size_t i = m->header_count; i-- > 0;)
        if (header_is(&m->headers[i], name) && m->headers[i].value_size > 0)
            return &m->headers[i];
    return NULL;
}

/* Appends a separator and a decimal number to the value of a header. */
static struct flotilla_header with_number(struct interpreter *s, struct flotilla_header h,
                                          const char *separator, size_t number)
{
    enum { SUFFIX_SIZE = 24 };
    char *value = memory_checked(arena_alloc(&s->arena, h.value_size + SUFFIX_SIZE));
    memcpy(value, h.value, h.value_size);
    h.value_size += (size_t)snprintf(value + h.value_size, SUFFIX_SIZE, "%s%zu", separator, number);
    h.value = value;
    return h;
}

/* Returns the message of one of s->items with the headers that it has at this point. */
static struct pipe_message with_headers(struct interpreter *s, const struct item *item, bool keeps_reserved)
{
    static const struct flotilla_header part = {PIPE_HEADER_PART, sizeof(PIPE_HEADER_PART) - 1, "", 0};
    static const struct flotilla_header parts = {PIPE_HEADER_PARTS, sizeof(PIPE_HEADER_PARTS) - 1, "", 0};
    struct pipe_message m = item->output.message;
    struct flotilla_header *headers =
        memory_checked(arena_alloc(&s->arena, (m.header_count + 2) * sizeof(*headers)));
    size_t count = 0, position = (size_t)(item - s->items.at);
    for (size_t i = 0; i < m.header_count; i++) {
        const struct flotilla_header *h = &m.headers[i];
        if (!keeps_reserved && header_has_prefix(h, HEADER_RESERVED_PREFIX))
            continue;
        if (item->is_part && (header_is(h, part.key) || header_is(h, parts.key)))
            continue;
        /* A destination that detects duplicates would keep only one of several parts with the same id. */
        bool needs_own_id = item->is_part && header_is(h, HEADER_MESSAGE_ID) && h->value_size > 0;
        headers[count++] = needs_own_id ? with_number(s, *h, "/", position) : *h;
    }
    if (item->is_part) {
        headers[count++] = with_number(s, part, "", position);
        headers[count++] = with_number(s, parts, "", s->items.count);
    }
    m.headers = headers;
    m.header_count = count;
    return m;
}

/* ---- evaluating expressions ---- */

static jv string_or_null(const void *text, size_t size)
{
    return text != NULL ? jv_string_sized(text, (int)size) : jv_null();
}

static jv headers_object(struct interpreter *s, const struct item *item)
{
    struct pipe_message m = with_headers(s, item, true);
    jv object = jv_object();
    for (size_t i = 0; i < m.header_count; i++) {
        const struct flotilla_header *h = &m.headers[i];
        if (h->key != NULL && value_is_utf8(h->key, h->key_size) && value_is_utf8(h->value, h->value_size))
            object = jv_object_set(object, jv_string_sized(h->key, (int)h->key_size),
                                   string_or_null(h->value, h->value_size));
    }
    return object;
}

static bool is_tombstone(const struct item *item)
{
    return item->output.message.value == NULL;
}

static bool is_encoded(const struct interpreter *s, const struct pipe_message *m)
{
    return s->list->decodes && schema_prefix_id(m->value, m->value_size) != 0;
}

/* Replaces an encoded value with its JSON, which is valid until the next conversion. */
static bool decode(struct interpreter *s, struct pipe_message *m)
{
    struct error error;
    int status = s->list->convert(s->list->data, NULL, &m->value, &m->value_size, &error);
    if (status != CODEC_ERR_CONTENT)
        s->status = status;
    return status == 0 || fail(s, "cannot decode the value: %s", error_describe(&error));
}

static bool parse(struct interpreter *s, struct item *item)
{
    struct pipe_message m = item->output.message;
    if (jv_is_valid(item->value))
        return true;
    if (is_encoded(s, &m) && !decode(s, &m))
        return false;
    item->value = is_tombstone(item) ? jv_null() : value_parse(m.value, m.value_size);
    return jv_is_valid(item->value) || check_end(s, jv_copy(item->value));
}

static bool start(struct interpreter *s, struct expression *e, struct item *item)
{
    const struct pipe_message *m = &item->output.message;
    bool uses_key = expression_uses(e, EXPRESSION_KEY);
    if (!parse(s, item))
        return false;
    if (uses_key && !value_is_utf8(m->key, m->key_size))
        return fail(s, "the expression uses $key, but the key is not UTF-8");
    const jv variables[EXPRESSION_VARIABLES] = {
        [EXPRESSION_KEY] = uses_key ? string_or_null(m->key, m->key_size) : jv_null(),
        [EXPRESSION_HEADERS] = expression_uses(e, EXPRESSION_HEADERS) ? headers_object(s, item) : jv_null(),
        [EXPRESSION_TIMESTAMP] = jv_number((double)m->timestamp_ms),
    };
    expression_start(e, jv_copy(item->value), variables);
    return true;
}

/* Evaluates an expression that has at most one result. After success the caller frees `result`, which is
 * invalid if there was none. */
static bool evaluate(struct interpreter *s, struct expression *e, struct item *item, jv *result)
{
    *result = jv_invalid();
    if (!start(s, e, item))
        return false;
    jv next = expression_next(e);
    if (jv_is_valid(next)) {
        *result = next;
        next = expression_next(e);
    }
    if (jv_is_valid(next)) {
        jv_free(next);
        fail(s, "the expression has more than one result; use [...], any(...) or a split step");
    } else if (check_end(s, next)) {
        return true;
    }
    jv_free(*result);
    return false;
}

static bool evaluate_condition(struct interpreter *s, struct item *item, bool *holds)
{
    jv result;
    if (!evaluate(s, s->step->expression, item, &result))
        return false;
    jv_kind kind = jv_get_kind(result);
    *holds = kind != JV_KIND_INVALID && kind != JV_KIND_NULL && kind != JV_KIND_FALSE;
    jv_free(result);
    return true;
}

/* Checks a result that becomes part of an output, and frees it after a failure. */
static bool check_result(struct interpreter *s, jv result)
{
    size_t size = 0;
    const char *problem;
    if (!jv_is_valid(result))
        problem = "the expression has no result; use a filter step to drop messages";
    else
        problem = value_check(result, &size);
    bool is_good = problem != NULL ? fail(s, "%s", problem) : count_bytes(s, size);
    if (!is_good)
        jv_free(result);
    return is_good;
}

/* Returns a string result as it is, any other as JSON, and NULL after a failure. */
static const char *evaluate_text(struct interpreter *s, struct expression *e, struct item *item,
                                 const char *subject, size_t *size)
{
    jv result;
    if (!evaluate(s, e, item, &result) || !check_result(s, result))
        return NULL;
    if (jv_get_kind(result) == JV_KIND_NULL) {
        fail(s, "%s is null; check that the message has the field", subject);
        return NULL;
    }
    const char *text = keep(s, to_string(result), size);
    if (*size <= NAME_BYTES_MAX)
        return text;
    fail(s, "%s is larger than %d KiB", subject, NAME_BYTES_MAX >> 10);
    return NULL;
}

/* ---- steps ---- */

static bool pass_on(struct interpreter *s, const struct item *item)
{
    items_append_copy(&s->next, item);
    return true;
}

/* Passes an item on with another value, which is consumed. */
static bool pass_on_value(struct interpreter *s, const struct item *item, jv value)
{
    if (!check_result(s, value))
        return false;
    struct item *copy = items_append_copy(&s->next, item);
    copy->is_changed |= !jv_identical(copy->value, jv_copy(value));
    copy->is_part |= s->step->kind == STEP_SPLIT;
    copy->value = value;
    return s->next.count <= OUTPUTS_MAX || fail(s, "one message has more than %d outputs", OUTPUTS_MAX);
}

static bool run_filter(struct interpreter *s, struct item *item)
{
    bool holds;
    return evaluate_condition(s, item, &holds) && (!holds || pass_on(s, item));
}

static bool run_transform(struct interpreter *s, struct item *item)
{
    jv value;
    if (is_tombstone(item)) /* With a value, it would no longer delete its key. */
        return pass_on(s, item);
    return evaluate(s, s->step->expression, item, &value) && pass_on_value(s, item, value);
}

static bool run_key(struct interpreter *s, struct item *item)
{
    size_t size = 0;
    item->output.message.key = evaluate_text(s, s->step->expression, item, "the key", &size);
    item->output.message.key_size = size;
    return item->output.message.key != NULL && pass_on(s, item);
}

static bool reject_tombstone(struct interpreter *s)
{
    return fail(s, "the message is a tombstone; drop those with \"filter: . != null\"");
}

static bool run_split(struct interpreter *s, struct item *item)
{
    if (is_tombstone(item))
        return reject_tombstone(s);
    if (!start(s, s->step->expression, item))
        return false;
    jv value;
    while (jv_is_valid(value = expression_next(s->step->expression)))
        if (!pass_on_value(s, item, value))
            return false;
    return check_end(s, value);
}

static bool check_size(struct interpreter *s, const struct pipe_message *m)
{
    return m->value_size <= VALUE_BYTES_MAX ||
           fail(s, "the result is larger than %d MiB", VALUE_BYTES_MAX >> 20);
}

/* Makes the bytes of an item the JSON text of its value. */
static bool make_text(struct interpreter *s, struct item *item)
{
    struct pipe_message *m = &item->output.message;
    if (item->is_changed) {
        m->value = keep(s, jv_dump_string(jv_copy(item->value), 0), &m->value_size);
        item->is_changed = false;
    } else if (!is_encoded(s, m)) {
        return parse(s, item);
    } else if (decode(s, m)) {
        m->value = keep_bytes(s, m->value, m->value_size);
    } else {
        return false;
    }
    return check_size(s, m);
}

static bool encode(struct interpreter *s, struct item *item)
{
    struct pipe_message *m = &item->output.message;
    struct error error;
    if (s->list->convert(s->list->data, s->step, &m->value, &m->value_size, &error) != 0)
        return fail(s, "%s", error_describe(&error));
    m->value = keep_bytes(s, m->value, m->value_size);
    /* Later steps see what a consumer would, such as the schema's defaults. */
    jv_free(item->value);
    item->value = jv_invalid();
    return check_size(s, m);
}

static bool run_translate(struct interpreter *s, struct item *item)
{
    const struct translation *t = &s->step->translation;
    if (t->line == 0 || is_tombstone(item))
        return pass_on(s, item);
    return make_text(s, item) && (t->schema == NULL || encode(s, item)) && pass_on(s, item);
}

/* Stores a terminated copy of text that describes a part. */
static bool set_text(struct interpreter *s, const char **out, const char *subject, const void *text,
                     size_t size)
{
    if (size == 0)
        return fail(s, "%s is missing or empty", subject);
    if (size > NAME_BYTES_MAX || !value_is_utf8(text, size) || memchr(text, 0, size) != NULL)
        return fail(s, "%s must be UTF-8 text of at most %d KiB without a zero byte", subject,
                    NAME_BYTES_MAX >> 10);
    *out = memory_checked(arena_strndup(&s->arena, text, size));
    return true;
}

/* Stores the result of `e`, or else the value of `header`. Does nothing if both are NULL. */
static bool choose_text(struct interpreter *s, struct item *item, const char **out, const char *subject,
                        struct expression *e, const struct flotilla_header *header)
{
    if (e == NULL)
        return header == NULL || set_text(s, out, subject, header->value, header->value_size);
    size_t size;
    const char *text = evaluate_text(s, e, item, subject, &size);
    return text != NULL && set_text(s, out, subject, text, size);
}

uint32_t step_parse_count(const char *text)
{
    char *end;
    unsigned long long count = strtoull(text, &end, 10);
    if (*end == '.') /* libjq 1.7 prints 2.0 where 1.6 prints 2. */
        end += 1 + strspn(end + 1, "0");
    return text[0] >= '0' && *end == 0 && count <= UINT32_MAX ? (uint32_t)count : 0;
}

static bool set_group(struct interpreter *s, struct item *item, const struct pipe_message *m)
{
    if (!s->step->aggregate.by_correlation_id)
        return set_text(s, &item->output.part.group, "the key", m->key, m->key_size);
    const struct flotilla_header *h = find_header(m, HEADER_CORRELATION_ID);
    if (h == NULL)
        return fail(s, "the header " HEADER_CORRELATION_ID " is missing or empty");
    return set_text(s, &item->output.part.group, "the correlation id", h->value, h->value_size);
}

static bool set_part_id(struct interpreter *s, struct item *item, const struct pipe_message *m)
{
    const struct flotilla_header *h = find_header(m, PIPE_HEADER_PART);
    const struct flotilla_header origin = {.value = s->origin, .value_size = strlen(s->origin)};
    if (h == NULL)
        h = find_header(m, HEADER_MESSAGE_ID);
    return choose_text(s, item, &item->output.part.id, "the part id", s->step->aggregate.part,
                       h != NULL ? h : &origin);
}

static bool set_count(struct interpreter *s, struct item *item, const struct pipe_message *m)
{
    uint32_t *count = &item->output.part.count;
    const char *text = NULL;
    *count = s->step->aggregate.fixed_count;
    if (*count == 0 && !choose_text(s, item, &text, "the count", s->step->aggregate.count,
                                    find_header(m, PIPE_HEADER_PARTS)))
        return false;
    if (text != NULL && (*count = step_parse_count(text)) == 0)
        return fail(s, "the count must be a positive 32-bit integer, but is %s", text);
    return true;
}

static bool run_aggregate(struct interpreter *s, struct item *item)
{
    if (is_tombstone(item))
        return reject_tombstone(s);
    struct pipe_message m = with_headers(s, item, false);
    return make_text(s, item) && set_group(s, item, &m) && set_part_id(s, item, &m) &&
           set_count(s, item, &m) && pass_on(s, item);
}

static bool run_route(struct interpreter *s, struct item *item)
{
    bool matches = true;
    if (item->output.route != NULL)
        return pass_on(s, item);
    if (s->step->expression != NULL && !evaluate_condition(s, item, &matches))
        return false;
    if (matches) {
        item->output.route = s->step;
        item->output.to = s->step->to;
        return run_translate(s, item);
    }
    if (s->step == &s->list->steps[s->list->count - 1])
        return fail(s, "no rule matches; add one, or give the pipe a default destination with `to`");
    return pass_on(s, item);
}

/* ---- runs ---- */

bool step_has_expression(const struct step *step)
{
    return step->expression != NULL || step->aggregate.count != NULL || step->aggregate.part != NULL;
}

static bool run_step(struct interpreter *s, const struct step *step)
{
    static bool (*const run[STEP_KINDS])(struct interpreter *, struct item *) = {
        [STEP_FILTER] = run_filter, [STEP_TRANSFORM] = run_transform, [STEP_KEY] = run_key,
        [STEP_SPLIT] = run_split,   [STEP_TRANSLATE] = run_translate, [STEP_AGGREGATE] = run_aggregate,
        [STEP_ROUTE] = run_route,
    };
    s->step = step;
    if (s->list->progress != NULL) {
        s->list->progress->step = (sig_atomic_t)(step - s->list->steps);
        s->list->progress->cpu_ms = 0;
    }
    s->produced_bytes = 0;
    bool is_good = true;
    for (size_t i = 0; is_good && i < s->items.count; i++)
        is_good = run[step->kind](s, &s->items.at[i]) && count_bytes(s, 0);
    /* This also replaces an error, which the rounded number may have caused. */
    if (step_has_expression(step) && number_problem() != NULL)
        is_good = fail(s, "%s", number_problem());
    struct items done = s->items;
    items_clear(&done);
    s->items = s->next;
    s->next = done;
    return is_good;
}

static bool make_output(struct interpreter *s, struct item *item, struct pipe_output *output)
{
    struct pipe_message *m = &output->message;
    if (item->is_changed && !make_text(s, item))
        return false;
    *output = item->output;
    *m = with_headers(s, item, false);
    size_t size = m->key_size + m->value_size;
    for (size_t i = 0; i < m->header_count; i++)
        size += m->headers[i].key_size + m->headers[i].value_size;
    return count_bytes(s, size);
}

bool interpreter_run(struct interpreter *s, const struct pipe_message *input, const char *origin,
                     struct pipe_result *result)
{
    arena_reset(&s->arena);
    number_reset();
    s->origin = origin;
    s->error = result->error;
    s->error[0] = 0;
    s->status = 0;
    items_append_copy(&s->items, &(struct item){.value = jv_invalid(), .output.message = *input});
    bool is_good = true;
    for (size_t i = 0; is_good && i < s->list->count; i++)
        is_good = run_step(s, &s->list->steps[i]);

    struct pipe_output *outputs = memory_checked(arena_alloc(&s->arena, s->items.count * sizeof(*outputs)));
    s->produced_bytes = 0;
    for (size_t i = 0; is_good && i < s->items.count; i++)
        is_good = make_output(s, &s->items.at[i], &outputs[i]);
    result->outputs = outputs;
    result->status = s->status;
    result->count = is_good ? s->items.count : 0;
    items_clear(&s->items);
    return is_good;
}

struct interpreter *interpreter_create(const struct step_list *list)
{
    struct interpreter *s = memory_checked(calloc(1, sizeof(*s)));
    s->list = list;
    arena_init(&s->arena, SIZE_MAX / 2); /* count_bytes enforces the limit. */
    return s;
}

void interpreter_destroy(struct interpreter *s)
{
    arena_close(&s->arena);
    free(s->items.at);
    free(s->next.at);
    free(s);
}
