#include "node/config/document.h"

#include "proto/util/nearest.h"
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum { NODE_COST_BYTES = 32, MISTAKE_SIZE = 2048, TOKENS_MAX = 1000 * 1000, DEPTH_MAX = 64, NAMES_MAX = 256 };

void mistake(struct mistakes *m, size_t line, const char *format, ...)
{
    if (m->count++ >= MISTAKES_REPORTED_MAX)
        return;
    char text[MISTAKE_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    m->report(m, line, text);
}

/* ---- nodes ---- */

bool document_spells_null(const char *text)
{
    return text[0] == 0 || strcmp(text, "~") == 0 || strcmp(text, "null") == 0 || strcmp(text, "Null") == 0 ||
           strcmp(text, "NULL") == 0;
}

size_t document_line(const yaml_node_t *node)
{
    return node->start_mark.line + 1;
}

bool document_is_null(const yaml_node_t *node)
{
    return node->type == YAML_SCALAR_NODE && node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           document_spells_null((const char *)node->data.scalar.value);
}

bool document_is_too_large(const struct document *d)
{
    return d->result->allocated_bytes > DOCUMENT_RESULT_BYTES_MAX ||
           d->read_bytes > DOCUMENT_RESULT_BYTES_MAX;
}

static bool must_stop(const struct document *d)
{
    return d->mistakes->count > MISTAKES_REPORTED_MAX || document_is_too_large(d) ||
           allowance_has_ended(d->allowance);
}

const char *document_text(struct document *d, const yaml_node_t *node, const char *subject)
{
    if (node->type != YAML_SCALAR_NODE) {
        mistake(d->mistakes, document_line(node), "%s must be a single value, not a list or a mapping",
                subject);
        return NULL;
    }
    const char *text = (const char *)node->data.scalar.value;
    d->read_bytes += node->data.scalar.length;
    if (strcmp((const char *)node->tag, YAML_STR_TAG) != 0)
        mistake(d->mistakes, document_line(node), "%s has a YAML tag; remove it, or quote the value",
                subject);
    else if (node->data.scalar.length > d->text_bytes_max || strlen(text) != node->data.scalar.length)
        mistake(d->mistakes, document_line(node), "%s must have at most %zu bytes and no zero byte", subject,
                d->text_bytes_max);
    else
        return text;
    return NULL;
}

const char *document_value(struct document *d, const struct document_entry *e)
{
    if (!document_is_null(e->value))
        return document_text(d, e->value, e->key);
    mistake(d->mistakes, e->line, "%s has no value; add one, write \"\" for empty text, or remove the line",
            e->key);
    return NULL;
}

bool document_next_entry(struct document *d, const yaml_node_t *node, const char *subject,
                         struct document_entry *e)
{
    if (node->type != YAML_MAPPING_NODE) {
        if (!document_is_null(node))
            mistake(d->mistakes, document_line(node),
                    "%s must be a mapping, with lines such as \"NAME: ...\"", subject);
        return false;
    }
    while (!must_stop(d) && node->data.mapping.pairs.start + e->next < node->data.mapping.pairs.top) {
        const yaml_node_pair_t *pair = &node->data.mapping.pairs.start[e->next++];
        const yaml_node_t *key = yaml_document_get_node(&d->yaml, pair->key);
        d->read_bytes += NODE_COST_BYTES;
        e->value = yaml_document_get_node(&d->yaml, pair->value);
        e->line = document_line(key);
        e->key = document_text(d, key, "a key");
        if (e->key != NULL && strcmp(e->key, "<<") == 0 && key->data.scalar.style == YAML_PLAIN_SCALAR_STYLE)
            mistake(d->mistakes, e->line,
                    "YAML's merge key << is not supported; repeat the keys, or use an alias for the whole "
                    "mapping");
        else if (e->key != NULL)
            return true;
    }
    return false;
}

const yaml_node_t *document_item(struct document *d, const struct document_entry *list, size_t index)
{
    const yaml_node_t *node = list->value;
    if (node->type != YAML_SEQUENCE_NODE) {
        if (!document_is_null(node))
            mistake(d->mistakes, list->line,
                    "%s must be a list; write [A, B], or begin each item with \"- \"", list->key);
        return NULL;
    }
    if (must_stop(d) || node->data.sequence.items.start + index >= node->data.sequence.items.top)
        return NULL;
    d->read_bytes += NODE_COST_BYTES;
    return yaml_document_get_node(&d->yaml, node->data.sequence.items.start[index]);
}

size_t document_choose(struct document *d, size_t line, const char *noun, const char *name,
                       const char *const *names, size_t count)
{
    char allowed[256] = "";
    for (size_t i = 0, used = 0; i < count; i++, used = strlen(allowed)) {
        if (strcmp(names[i], name) == 0)
            return i;
        snprintf(allowed + used, sizeof(allowed) - used, "%s%s", i > 0 ? ", " : "", names[i]);
    }
    const char *nearest = nearest_name(name, names, count);
    if (nearest != NULL)
        mistake(d->mistakes, line, "unknown %s \"%s\"; did you mean %s?", noun, name, nearest);
    else
        mistake(d->mistakes, line, "unknown %s \"%s\"; allowed: %s", noun, name, allowed);
    return count;
}

bool document_read_fields(struct document *d, const yaml_node_t *node, const char *subject,
                          const char *const *keys, size_t count, struct document_entry *fields)
{
    size_t before = d->mistakes->count;
    for (struct document_entry e = {0}; document_next_entry(d, node, subject, &e);) {
        size_t i = document_choose(d, e.line, "key", e.key, keys, count);
        if (i < count && fields[i].key != NULL)
            mistake(d->mistakes, e.line, "%s is already on line %zu; merge the two", e.key, fields[i].line);
        else if (i < count)
            fields[i] = e;
    }
    return d->mistakes->count == before;
}

const char *document_field_text(struct document *d, const struct document_entry *field, const char *fallback)
{
    return field->key != NULL ? document_value(d, field) : fallback;
}

/* ---- the file ---- */

static void open_parser(yaml_parser_t *parser, const char *text, size_t size)
{
    if (!yaml_parser_initialize(parser))
        abort();
    yaml_parser_set_input_string(parser, (const unsigned char *)text, size);
}

/* libyaml needs a hundred bytes for a node, and quadratic time for nesting, anchors and tag directives.
 * Returns false after reporting an excess of these. Errors of syntax are left to the loader. */
static bool check_cost(struct document *d, const char *text, size_t size)
{
    yaml_parser_t parser;
    yaml_token_t token;
    const char *excess = NULL;
    size_t tokens = 0, depth = 0, names = 0;
    open_parser(&parser, text, size);
    while (excess == NULL && yaml_parser_scan(&parser, &token) && token.type != YAML_NO_TOKEN) {
        yaml_token_type_t type = token.type;
        depth += type == YAML_BLOCK_SEQUENCE_START_TOKEN || type == YAML_BLOCK_MAPPING_START_TOKEN ||
                 type == YAML_FLOW_SEQUENCE_START_TOKEN || type == YAML_FLOW_MAPPING_START_TOKEN;
        depth -= depth > 0 && (type == YAML_BLOCK_END_TOKEN || type == YAML_FLOW_SEQUENCE_END_TOKEN ||
                               type == YAML_FLOW_MAPPING_END_TOKEN);
        names += type == YAML_ANCHOR_TOKEN;
        excess = ++tokens > TOKENS_MAX              ? "has too many values; split it"
                 : depth > DEPTH_MAX                ? "is nested too deeply"
                 : names > NAMES_MAX                ? "has more than 256 anchors"
                 : type == YAML_TAG_DIRECTIVE_TOKEN ? "has a TAG directive; remove it"
                                                    : NULL;
        if (excess != NULL)
            mistake(d->mistakes, token.start_mark.line + 1, "the file %s", excess);
        yaml_token_delete(&token);
    }
    yaml_parser_delete(&parser);
    return excess == NULL;
}

/* Returns an upper estimate of the memory of libyaml's nodes, without their text. Their table doubles. */
static size_t node_memory(const char *text, size_t size)
{
    enum { SCALAR_BYTES = 80, COLLECTION_BYTES = 192, ALIAS_BYTES = 16 };
    yaml_parser_t parser;
    yaml_event_t event;
    size_t bytes = 0, nodes = 0, capacity = 0;
    open_parser(&parser, text, size);
    while (yaml_parser_parse(&parser, &event) && event.type != YAML_NO_EVENT) {
        bool is_scalar = event.type == YAML_SCALAR_EVENT;
        bool is_collection =
            event.type == YAML_SEQUENCE_START_EVENT || event.type == YAML_MAPPING_START_EVENT;
        if (event.type == YAML_DOCUMENT_START_EVENT) {
            nodes = 0;
            capacity = 1;
        }
        bytes += is_scalar ? SCALAR_BYTES : is_collection ? COLLECTION_BYTES : ALIAS_BYTES;
        nodes += is_scalar || is_collection;
        if (nodes > capacity) {
            bytes += capacity * sizeof(yaml_node_t);
            capacity *= 2;
        }
        yaml_event_delete(&event);
    }
    yaml_parser_delete(&parser);
    return bytes;
}

static bool take_memory(struct document *d, size_t bytes)
{
    d->yaml_bytes += bytes;
    return allowance_take(d->allowance, bytes);
}

/* Loads the next document, which the caller deletes. Returns false after reporting a mistake. */
static bool load(struct document *d, yaml_parser_t *parser)
{
    if (yaml_parser_load(parser, &d->yaml))
        return true;
    if (parser->problem == NULL)
        abort(); /* libyaml is out of memory. */
    if (parser->error == YAML_READER_ERROR)
        mistake(d->mistakes, parser->mark.line + 1, "%s at byte %zu; save the file as UTF-8 text",
                parser->problem, parser->problem_offset);
    else
        mistake(
            d->mistakes, parser->problem_mark.line + 1,
            "invalid YAML: %s; indent with spaces, and quote values that contain characters such as * : #",
            parser->problem);
    return false;
}

const yaml_node_t *document_load(struct document *d, const char *text, size_t size, const char *advice)
{
    enum { TEXT_FACTOR = 4 }; /* The buffer of a scalar doubles, and so does that of the spaces in it. */
    if (!take_memory(d, TEXT_FACTOR * size) || !check_cost(d, text, size) ||
        (d->allowance != NULL && !take_memory(d, node_memory(text, size))))
        return NULL;
    struct document second = {.mistakes = d->mistakes};
    const yaml_node_t *root = NULL, *extra;
    yaml_parser_t parser;
    open_parser(&parser, text, size);
    if (load(d, &parser) && (root = yaml_document_get_root_node(&d->yaml)) == NULL)
        mistake(d->mistakes, 1, "the file is empty; %s", advice);
    if (root != NULL && load(&second, &parser) && (extra = yaml_document_get_root_node(&second.yaml)) != NULL)
        mistake(d->mistakes, document_line(extra),
                "a second YAML document begins here; merge it into the first");
    document_close(&second);
    yaml_parser_delete(&parser);
    return root;
}

void document_close(struct document *d)
{
    yaml_document_delete(&d->yaml);
    allowance_release(d->allowance, d->yaml_bytes);
}
