#include "client/cli/pipe/plan.h"

#include "client/cli/pipe/steps_build.h"
#include "client/cli/util/yaml_mistakes.h"
#include "node/cluster/metadata/metadata.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include <errno.h>
#include <stdlib.h>

enum {
    PIPE_NAME_MAX = 200, /* Leaves room for the names that are derived from it. */
    STEPS_MAX = 64,
    RULES_MAX = 256,
    EXPRESSION_BYTES_MAX = 16 << 10,
    DEFAULT_TIMEOUT_MS = 30 * 1000,
    DEFAULT_REMEMBER_MS = 3600 * 1000,
    DURATION_DAYS_MAX = 365,
};

/* Every mapping that names an endpoint has these as its first fields. */
enum { TOPIC, QUEUE, ENDPOINT_FIELDS };

/* A plan and the memory that it points to. */
struct stored_plan {
    struct pipe_plan plan;
    struct pipe_endpoint destinations[RULES_MAX + 1];
    struct arena names;
    const char *path;
};

struct loader {
    struct document file;
    struct mistakes mistakes;
    struct stored_plan *stored;
    struct pipe_plan *plan;
    struct pipe_steps *steps; /* The list that receives the next step. */
    size_t route_line;        /* 0 before the route step. */
};

static const char *keep(struct loader *l, const char *name)
{
    const char *copy = memory_checked(arena_strndup(&l->stored->names, name, strlen(name)));
    return copy;
}

/* Returns the position of a field's value among two names. The first is the default. */
static size_t read_choice(struct loader *l, const struct document_entry *field, const char *first,
                          const char *second)
{
    const char *const names[] = {first, second};
    const char *text = document_field_text(&l->file, field, first);
    return text != NULL ? document_choose(&l->file, field->line, "value", text, names, CLI_COUNT(names)) : 0;
}

/* ---- endpoints ---- */

/* After a mistake, an endpoint has no name and equals no other. */
static bool endpoints_equal(struct pipe_endpoint a, struct pipe_endpoint b)
{
    return a.name != NULL && b.name != NULL && a.kind == b.kind && strcmp(a.name, b.name) == 0;
}

static struct pipe_endpoint read_endpoint(struct loader *l, const struct document_entry *fields,
                                          const char *subject, size_t line)
{
    bool is_topic = fields[TOPIC].key != NULL;
    struct pipe_endpoint endpoint = {0};
    if (is_topic == (fields[QUEUE].key != NULL)) {
        mistake(&l->mistakes, line, "%s needs either topic or queue", subject);
        return endpoint;
    }
    const struct document_entry *field = &fields[is_topic ? TOPIC : QUEUE];
    const char *name = document_value(&l->file, field);
    if (name == NULL)
        return endpoint;
    if (is_topic && topic_name_check(name) != 0)
        mistake(&l->mistakes, field->line,
                "\"%s\" is not a topic name; use 1 to %d letters, digits, '.', '_' and '-'", name,
                TOPIC_NAME_MAX);
    else if (name[0] == 0 || strlen(name) > QUEUE_NAME_MAX)
        mistake(&l->mistakes, field->line, "a queue name has 1 to %d bytes", QUEUE_NAME_MAX);
    else
        endpoint = (struct pipe_endpoint){is_topic ? PIPE_TOPIC : PIPE_QUEUE, keep(l, name)};
    return endpoint;
}

static void read_source(struct loader *l, const struct document_entry *from)
{
    enum { START = ENDPOINT_FIELDS, COUNT };
    static const char *const keys[COUNT] = {"topic", "queue", "start"};
    struct document_entry fields[COUNT] = {{0}};
    if (!document_read_fields(&l->file, from->value, from->key, keys, COUNT, fields))
        return;
    l->plan->from = read_endpoint(l, fields, from->key, from->line);
    l->plan->starts_at_end = read_choice(l, &fields[START], "beginning", "end") == 1;
    if (fields[START].key != NULL && l->plan->from.kind == PIPE_QUEUE)
        mistake(&l->mistakes, fields[START].line, "start applies only to a topic; remove it");
}

/* Reads an endpoint that the pipe writes to. */
static struct pipe_endpoint read_target(struct loader *l, const struct document_entry *fields,
                                        const char *subject, size_t line)
{
    struct pipe_endpoint target = read_endpoint(l, fields, subject, line);
    if (endpoints_equal(target, l->plan->from))
        mistake(&l->mistakes, line,
                "%s is the source of the pipe, which would read its own output; choose another destination",
                target.name);
    else if (target.kind == PIPE_TOPIC && topic_name_is_internal(target.name))
        mistake(&l->mistakes, line, "only the cluster writes to %s; choose another topic", target.name);
    return target;
}

static struct pipe_endpoint read_target_entry(struct loader *l, const struct document_entry *e)
{
    static const char *const keys[ENDPOINT_FIELDS] = {"topic", "queue"};
    struct document_entry fields[ENDPOINT_FIELDS] = {{0}};
    if (!document_read_fields(&l->file, e->value, e->key, keys, ENDPOINT_FIELDS, fields))
        return (struct pipe_endpoint){0};
    return read_target(l, fields, e->key, e->line);
}

/* ---- steps ---- */

/* Returns NULL if the field is absent, or after a mistake. */
static struct expression *read_expression(struct loader *l, const struct document_entry *field)
{
    if (field->key != NULL && field->value->type != YAML_SCALAR_NODE) {
        mistake(&l->mistakes, field->line,
                "%s must be a jq expression; put it in single quotes if it begins with { or [", field->key);
        return NULL;
    }
    const char *text = document_field_text(&l->file, field, NULL);
    if (text == NULL)
        return NULL;
    struct expression_error error;
    struct expression *e = expression_compile(text, &error);
    if (e == NULL) {
        /* Only a literal block keeps its line breaks. Its text begins on the line after the "|". */
        bool is_literal = field->value->data.scalar.style == YAML_LITERAL_SCALAR_STYLE;
        mistake(&l->mistakes, document_line(field->value) + (is_literal ? error.line : 0),
                "invalid jq expression in %s: %s", field->key, error_describe(&error.cause));
    }
    return e;
}

static int64_t read_duration(struct loader *l, const struct document_entry *field, int64_t default_ms,
                             int min_ms)
{
    const char *text = document_field_text(&l->file, field, NULL);
    int64_t ms = default_ms;
    if (text != NULL &&
        (!cli_parse_duration(text, &ms) || ms < min_ms || ms > DURATION_DAYS_MAX * INT64_C(86400000)))
        mistake(&l->mistakes, field->line, "%s must be a duration with a unit from %dms to %dd, such as 30s",
                field->key, min_ms, DURATION_DAYS_MAX);
    return ms;
}

static void read_count(struct loader *l, const struct document_entry *field, struct step *step)
{
    bool is_scalar = field->key != NULL && field->value->type == YAML_SCALAR_NODE;
    const char *text = is_scalar ? (const char *)field->value->data.scalar.value : "";
    char *end;
    strtod(text, &end);
    if (end == text || *end != 0)
        step->aggregate.count = read_expression(l, field);
    else if ((step->aggregate.fixed_count = step_parse_count(text)) == 0 ||
             step->aggregate.fixed_count > AGGREGATE_MAX_PARTS)
        mistake(&l->mistakes, field->line, "count must be an integer from 1 to %d, or a jq expression",
                AGGREGATE_MAX_PARTS);
}

static void read_aggregate(struct loader *l, const struct document_entry *e)
{
    enum { BY, PART_COUNT, PART, TIMEOUT, REMEMBER, COUNT };
    static const char *const keys[COUNT] = {"by", "count", "part", "timeout", "remember"};
    struct document_entry fields[COUNT] = {{0}};
    if (l->plan->final_steps != NULL) {
        mistake(&l->mistakes, e->line,
                "a pipe has at most one aggregate step; move this one to a second pipe");
        return;
    }
    document_read_fields(&l->file, e->value, e->key, keys, COUNT, fields);
    struct step step = {.kind = STEP_AGGREGATE, .line = e->line};
    step.aggregate.by_correlation_id = read_choice(l, &fields[BY], "key", HEADER_CORRELATION_ID) == 1;
    read_count(l, &fields[PART_COUNT], &step);
    step.aggregate.part = read_expression(l, &fields[PART]);
    l->plan->aggregate.timeout_ms = read_duration(l, &fields[TIMEOUT], DEFAULT_TIMEOUT_MS, 1);
    l->plan->aggregate.remember_ms = read_duration(l, &fields[REMEMBER], DEFAULT_REMEMBER_MS, 0);
    pipe_steps_add(l->steps, &step);
    l->steps = l->plan->final_steps = pipe_steps_create();
}

static const char *keep_field(struct loader *l, const struct document_entry *field)
{
    const char *text = document_field_text(&l->file, field, NULL);
    return text != NULL ? keep(l, text) : NULL;
}

static struct translation read_translation(struct loader *l, const struct document_entry *e)
{
    enum { SCHEMA, TYPE, COUNT };
    static const char *const keys[COUNT] = {"schema", "message-type"};
    struct document_entry fields[COUNT] = {{0}};
    if (e->key == NULL)
        return (struct translation){0};
    struct translation t = {.line = e->line};
    if (e->value->type == YAML_SCALAR_NODE && strcmp((const char *)e->value->data.scalar.value, "json") == 0)
        return t;
    if (e->value->type == YAML_MAPPING_NODE &&
        !document_read_fields(&l->file, e->value, e->key, keys, COUNT, fields))
        return t;
    if (fields[SCHEMA].key == NULL)
        mistake(&l->mistakes, e->line,
                "translate takes json, or {schema: SUBJECT} for Avro, Protobuf and JSON Schema");
    t.schema = keep_field(l, &fields[SCHEMA]);
    t.type = keep_field(l, &fields[TYPE]);
    l->plan->names_schemas = true;
    return t;
}

static void add_route(struct loader *l, size_t line, struct expression *condition, struct pipe_endpoint to,
                      const struct document_entry *translate)
{
    struct pipe_endpoint *known = l->stored->destinations;
    size_t i = 0;
    while (i < l->plan->destination_count && !endpoints_equal(known[i], to))
        i++;
    if (i == l->plan->destination_count)
        known[l->plan->destination_count++] = to;
    pipe_steps_add(l->steps, &(struct step){.kind = STEP_ROUTE,
                                            .line = line,
                                            .expression = condition,
                                            .to = &known[i],
                                            .translation = read_translation(l, translate)});
}

static void read_rule(struct loader *l, const yaml_node_t *node)
{
    enum { WHEN = ENDPOINT_FIELDS, TRANSLATE, COUNT };
    static const char *const keys[COUNT] = {"topic", "queue", "when", "translate"};
    struct document_entry fields[COUNT] = {{0}};
    size_t line = document_line(node);
    if (!document_read_fields(&l->file, node, "a rule", keys, COUNT, fields))
        return;
    if (fields[WHEN].key == NULL)
        mistake(&l->mistakes, line, "a rule needs when; give the default destination with `to`");
    struct expression *condition = read_expression(l, &fields[WHEN]);
    add_route(l, line, condition, read_target(l, fields, "a rule", line), &fields[TRANSLATE]);
}

static void read_default_route(struct loader *l, const struct document_entry *e)
{
    enum { TRANSLATE = ENDPOINT_FIELDS, COUNT };
    static const char *const keys[COUNT] = {"topic", "queue", "translate"};
    struct document_entry fields[COUNT] = {{0}};
    if (document_read_fields(&l->file, e->value, e->key, keys, COUNT, fields))
        add_route(l, e->line, NULL, read_target(l, fields, e->key, e->line), &fields[TRANSLATE]);
}

/* Calls `read_item` for each item of a list, and returns their number. */
static size_t read_list(struct loader *l, const struct document_entry *list, size_t max,
                        void (*read_item)(struct loader *, const yaml_node_t *))
{
    const yaml_node_t *item;
    size_t count = 0;
    for (; (item = document_item(&l->file, list, count)) != NULL && count < max; count++)
        read_item(l, item);
    if (item != NULL)
        mistake(&l->mistakes, document_line(item), "%s has more than %zu items; use a second pipe", list->key,
                max);
    return count;
}

static void read_route(struct loader *l, const struct document_entry *e)
{
    size_t before = l->mistakes.count;
    l->route_line = e->line;
    if (read_list(l, e, RULES_MAX, read_rule) == 0 && l->mistakes.count == before)
        mistake(&l->mistakes, e->line, "route needs rules such as \"- {when: .urgent, queue: NAME}\"");
}

static void read_step(struct loader *l, const yaml_node_t *node)
{
    struct document_entry e = {0};
    if (node->type != YAML_MAPPING_NODE ||
        node->data.mapping.pairs.top - node->data.mapping.pairs.start != 1) {
        mistake(&l->mistakes, document_line(node),
                "a step has exactly one key, as in \"- filter: .paid\"; begin each step with \"- \"");
        return;
    }
    if (!document_next_entry(&l->file, node, "a step", &e))
        return;
    enum step_kind kind =
        (enum step_kind)document_choose(&l->file, e.line, "step", e.key, step_names, STEP_KINDS);
    if (l->route_line != 0)
        mistake(&l->mistakes, e.line, "the route on line %zu must be the last step", l->route_line);
    else if (kind == STEP_ROUTE)
        read_route(l, &e);
    else if (kind == STEP_AGGREGATE)
        read_aggregate(l, &e);
    else if (kind == STEP_TRANSLATE)
        pipe_steps_add(l->steps,
                       &(struct step){.kind = kind, .line = e.line, .translation = read_translation(l, &e)});
    else if (kind != STEP_KINDS)
        pipe_steps_add(l->steps,
                       &(struct step){.kind = kind, .line = e.line, .expression = read_expression(l, &e)});
}

/* ---- the file ---- */

static void read_name(struct loader *l, const struct document_entry *e)
{
    const char *name = document_value(&l->file, e);
    if (name != NULL && (strlen(name) > PIPE_NAME_MAX || topic_name_check(name) != 0))
        mistake(&l->mistakes, e->line,
                "\"%s\" is not a pipe name; use 1 to %d letters, digits, '.', '_' and '-'", name,
                PIPE_NAME_MAX);
    else if (name != NULL)
        l->plan->name = keep(l, name);
}

static void set_default_dead_letter(struct loader *l, size_t source_line)
{
    char name[PIPE_NAME_MAX + sizeof(".dead")];
    snprintf(name, sizeof(name), "%s.dead", l->plan->name);
    l->plan->dead_letter = (struct pipe_endpoint){PIPE_QUEUE, keep(l, name)};
    if (endpoints_equal(l->plan->dead_letter, l->plan->from))
        mistake(&l->mistakes, source_line,
                "%s receives the dead letters of this pipe; set dead-letter, or rename the pipe", name);
}

static void read_root(struct loader *l, const yaml_node_t *root)
{
    enum { NAME, FROM, STEPS, TO, DEAD_LETTER, COUNT };
    static const char *const keys[COUNT] = {"name", "from", "steps", "to", "dead-letter"};
    struct document_entry fields[COUNT] = {{0}};
    size_t line = document_line(root);
    /* A misspelled key is not also reported as missing. */
    bool knows_keys = document_read_fields(&l->file, root, "the file", keys, COUNT, fields);
    if (fields[NAME].key != NULL)
        read_name(l, &fields[NAME]);
    else if (knows_keys)
        mistake(&l->mistakes, line, "the pipe has no name; add \"name: NAME\"");
    if (fields[FROM].key != NULL)
        read_source(l, &fields[FROM]);
    else if (knows_keys)
        mistake(&l->mistakes, line, "the pipe has no source; add \"from: {topic: NAME}\"");
    if (fields[STEPS].key != NULL)
        read_list(l, &fields[STEPS], STEPS_MAX, read_step);
    if (fields[TO].key != NULL)
        read_default_route(l, &fields[TO]);
    else if (knows_keys && l->route_line == 0)
        mistake(&l->mistakes, line, "the pipe has no destination; add \"to: {topic: NAME}\" or a route step");
    if (fields[DEAD_LETTER].key != NULL)
        l->plan->dead_letter = read_target_entry(l, &fields[DEAD_LETTER]);
    else if (l->plan->name != NULL)
        set_default_dead_letter(l, fields[FROM].line);
}

struct pipe_plan *pipe_plan_load(const char *path)
{
    static const struct cli_command command = {.name = "pipe"};
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        cli_error(&command, "cannot open %s: %s", path, strerror(errno));
        return NULL;
    }
    struct stored_plan *stored = memory_zalloc(sizeof(*stored));
    arena_init(&stored->names, DOCUMENT_RESULT_BYTES_MAX);
    stored->plan = (struct pipe_plan){.destinations = stored->destinations, .steps = pipe_steps_create()};
    struct loader l = {
        .file = {.mistakes = &l.mistakes, .text_bytes_max = EXPRESSION_BYTES_MAX, .result = &stored->names},
        .mistakes = cli_mistakes(&command, path),
        .stored = stored,
        .plan = &stored->plan,
        .steps = stored->plan.steps,
    };
    stored->path = keep(&l, path);
    size_t size;
    char *text = cli_read_document(file, &size, &l.mistakes);
    const yaml_node_t *root =
        text != NULL ? document_load(&l.file, text, size, "a pipe needs the keys name, from and to") : NULL;
    free(text);
    if (root != NULL)
        read_root(&l, root);
    document_close(&l.file);
    fclose(file);
    if (l.mistakes.count == 0)
        return l.plan;
    pipe_plan_destroy(l.plan);
    return NULL;
}

int pipe_plan_bind(struct pipe_plan *plan, struct flotilla_client *client, int timeout_ms,
                   struct error *error)
{
    size_t line = 0;
    /* A remembered failure would make dead letters of messages whose schema was registered since. */
    if (plan->codec == NULL)
        plan->codec = codec_create(client, timeout_ms, 0);
    int status = pipe_steps_bind(plan->steps, plan->codec, &line, error);
    if (status == 0 && plan->final_steps != NULL)
        status = pipe_steps_bind(plan->final_steps, plan->codec, &line, error);
    if (status != 0)
        error_wrap(error, "%s:%zu", ((struct stored_plan *)plan)->path, line);
    return status;
}

void pipe_plan_destroy(struct pipe_plan *plan)
{
    struct stored_plan *stored = (struct stored_plan *)plan;
    if (plan == NULL)
        return;
    pipe_steps_destroy(plan->steps);
    pipe_steps_destroy(plan->final_steps);
    codec_destroy(plan->codec);
    arena_close(&stored->names);
    free(stored);
}
