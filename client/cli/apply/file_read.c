/* Turns a YAML document into definitions. Reading continues after a mistake, so that one run reports many. */
#include "client/cli/apply/file.h"

#include "proto/util/nearest.h"
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

enum {
    FILE_BYTES_MAX = 64 << 20,
    MEMORY_BYTES_MAX = 256 << 20, /* Aliases let a small file expand to any number of definitions. */
    TEXT_BYTES_MAX = 4096,
};

struct reader {
    yaml_document_t document;
    struct definitions *set;
    struct mistakes *mistakes;
};

/* One pair of a mapping. Starts zeroed; see next_entry. */
struct entry {
    const char *key;
    size_t line;
    yaml_node_t *value;
    size_t next;
};

/* ---- nodes ---- */

bool file_spells_null(const char *text)
{
    return text[0] == 0 || strcmp(text, "~") == 0 || strcmp(text, "null") == 0 || strcmp(text, "Null") == 0 ||
           strcmp(text, "NULL") == 0;
}

static size_t line_of(const yaml_node_t *node)
{
    return node->start_mark.line + 1;
}

static bool is_null(const yaml_node_t *node)
{
    return node->type == YAML_SCALAR_NODE && node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           file_spells_null((const char *)node->data.scalar.value);
}

static bool is_too_large(const struct reader *r)
{
    return r->set->arena.allocated_bytes > MEMORY_BYTES_MAX;
}

static bool must_stop(const struct reader *r)
{
    return r->mistakes->count > MISTAKES_PRINTED_MAX || is_too_large(r);
}

/* Returns the text of a scalar, or NULL after reporting a mistake that names `subject`. */
static const char *text_of(struct reader *r, const yaml_node_t *node, const char *subject)
{
    if (node->type != YAML_SCALAR_NODE) {
        mistake(r->mistakes, line_of(node), "%s must be a single value, not a list or a mapping", subject);
        return NULL;
    }
    const char *text = (const char *)node->data.scalar.value;
    if (strcmp((const char *)node->tag, YAML_STR_TAG) != 0)
        mistake(r->mistakes, line_of(node), "%s has a YAML tag; remove it, or quote the value", subject);
    else if (node->data.scalar.length > TEXT_BYTES_MAX || strlen(text) != node->data.scalar.length)
        mistake(r->mistakes, line_of(node), "%s must have at most %d bytes and no zero byte", subject,
                TEXT_BYTES_MAX);
    else
        return text;
    return NULL;
}

/* Works like text_of for the value of an entry, which must not be null. */
static const char *value_of(struct reader *r, const struct entry *e)
{
    if (!is_null(e->value))
        return text_of(r, e->value, e->key);
    mistake(r->mistakes, e->line, "%s has no value; add one, write \"\" for empty text, or remove the line",
            e->key);
    return NULL;
}

/* Advances `e` to the next pair of a mapping, and returns false at the end. Null is the empty mapping. */
static bool next_entry(struct reader *r, const yaml_node_t *node, const char *subject, struct entry *e)
{
    if (node->type != YAML_MAPPING_NODE) {
        if (!is_null(node))
            mistake(r->mistakes, line_of(node), "%s must be a mapping, with lines such as \"NAME: ...\"",
                    subject);
        return false;
    }
    while (!must_stop(r) && node->data.mapping.pairs.start + e->next < node->data.mapping.pairs.top) {
        const yaml_node_pair_t *pair = &node->data.mapping.pairs.start[e->next++];
        const yaml_node_t *key = yaml_document_get_node(&r->document, pair->key);
        e->value = yaml_document_get_node(&r->document, pair->value);
        e->line = line_of(key);
        e->key = text_of(r, key, "a key");
        if (e->key != NULL)
            return true;
    }
    return false;
}

/* Returns an item of a list, or NULL after the last one. Null is the empty list. */
static const yaml_node_t *item_of(struct reader *r, const struct entry *list, size_t index)
{
    const yaml_node_t *node = list->value;
    if (node->type != YAML_SEQUENCE_NODE) {
        if (!is_null(node))
            mistake(r->mistakes, list->line,
                    "%s must be a list; write [A, B], or begin each item with \"- \"", list->key);
        return NULL;
    }
    if (must_stop(r) || node->data.sequence.items.start + index >= node->data.sequence.items.top)
        return NULL;
    return yaml_document_get_node(&r->document, node->data.sequence.items.start[index]);
}

/* Returns the position of `name` among the names, or `count` after reporting a mistake. */
static size_t choose(struct reader *r, size_t line, const char *noun, const char *name,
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
        mistake(r->mistakes, line, "unknown %s \"%s\"; did you mean %s?", noun, name, nearest);
    else
        mistake(r->mistakes, line, "unknown %s \"%s\"; allowed: %s", noun, name, allowed);
    return count;
}

/* Reads a mapping with fixed keys into `fields`, which is zeroed and parallel to `keys`. The key of an absent
 * field stays NULL. Returns false after a mistake. */
static bool read_fields(struct reader *r, const yaml_node_t *node, const char *subject,
                        const char *const *keys, size_t count, struct entry *fields)
{
    size_t before = r->mistakes->count;
    for (struct entry e = {0}; next_entry(r, node, subject, &e);) {
        size_t i = choose(r, e.line, "key", e.key, keys, count);
        if (i < count && fields[i].key != NULL)
            mistake(r->mistakes, e.line, "%s is already on line %zu; merge the two", e.key, fields[i].line);
        else if (i < count)
            fields[i] = e;
    }
    return r->mistakes->count == before;
}

/* Returns the value of a field, `fallback` if it is absent, or NULL after a mistake. */
static const char *field_text(struct reader *r, const struct entry *field, const char *fallback)
{
    return field->key != NULL ? value_of(r, field) : fallback;
}

static bool field_is_true(struct reader *r, const struct entry *field)
{
    static const char *const booleans[] = {"false", "true"};
    const char *text = field_text(r, field, "false");
    return text != NULL && choose(r, field->line, "value", text, booleans, CLI_COUNT(booleans)) == 1;
}

/* ---- topics, queues and exchanges ---- */

static void read_property(struct reader *r, struct definition *d, const struct entry *e)
{
    bool is_bare_condition = d->kind == KIND_BINDING && is_null(e->value);
    const char *value = is_bare_condition ? NULL : value_of(r, e);
    for (size_t i = 0; i < d->property_count; i++) {
        if (strcmp(d->properties[i].name, e->key) == 0) {
            mistake(r->mistakes, e->line, "%s is already on line %zu; remove one of them", e->key,
                    d->properties[i].line);
            return;
        }
    }
    if (d->property_count == PROPERTIES_MAX)
        mistake(r->mistakes, e->line, "a definition has at most %d keys; remove %s", PROPERTIES_MAX, e->key);
    else if (value != NULL || is_bare_condition)
        definitions_add_property(r->set, d, (struct property){e->key, value, e->line});
}

static void read_binding(struct reader *r, const struct definition *source, const yaml_node_t *node)
{
    enum { QUEUE, EXCHANGE, ROUTING_KEY, MATCH, COUNT };
    static const char *const keys[COUNT] = {"queue", "exchange", "routing-key", "match"};
    struct entry fields[COUNT] = {{0}};
    if (!read_fields(r, node, "a binding", keys, COUNT, fields))
        return;
    bool to_queue = fields[QUEUE].key != NULL;
    if (to_queue == (fields[EXCHANGE].key != NULL)) {
        mistake(r->mistakes, line_of(node), "a binding needs one destination; give either queue or exchange");
        return;
    }
    const char *destination = value_of(r, &fields[to_queue ? QUEUE : EXCHANGE]);
    const char *routing_key = field_text(r, &fields[ROUTING_KEY], "");
    if (destination == NULL || routing_key == NULL)
        return;
    struct definition *d = definitions_add(r->set, KIND_BINDING, source->vhost, source->name, line_of(node));
    d->destination.kind = to_queue ? KIND_QUEUE : KIND_EXCHANGE;
    d->destination.name = definitions_copy(r->set, destination, strlen(destination));
    d->destination.routing_key = definitions_copy(r->set, routing_key, strlen(routing_key));
    for (struct entry e = {0}; fields[MATCH].key != NULL && next_entry(r, fields[MATCH].value, "match", &e);)
        read_property(r, d, &e);
}

/* Reads a section that maps names to settings. The section may be absent. */
static void read_section(struct reader *r, const struct entry *section, enum definition_kind kind,
                         const char *vhost)
{
    for (struct entry named = {0};
         section->key != NULL && next_entry(r, section->value, section->key, &named);) {
        struct definition *d = definitions_add(r->set, kind, vhost, named.key, named.line);
        for (struct entry e = {0}; next_entry(r, named.value, named.key, &e);) {
            const yaml_node_t *item;
            if (kind != KIND_EXCHANGE || strcmp(e.key, "bindings") != 0)
                read_property(r, d, &e);
            else
                for (size_t i = 0; (item = item_of(r, &e, i)) != NULL; i++)
                    read_binding(r, d, item);
        }
    }
}

static void read_vhost(struct reader *r, const struct entry *vhost)
{
    static const char *const keys[] = {"exchanges", "queues"};
    struct entry fields[CLI_COUNT(keys)] = {{0}};
    if (strcmp(vhost->key, DEFAULT_VHOST) == 0) {
        mistake(r->mistakes, vhost->line,
                "move the queues and exchanges of the default virtual host to the top level of the file");
        return;
    }
    definitions_add(r->set, KIND_VHOST, vhost->key, vhost->key, vhost->line);
    read_fields(r, vhost->value, vhost->key, keys, CLI_COUNT(keys), fields);
    read_section(r, &fields[0], KIND_EXCHANGE, vhost->key);
    read_section(r, &fields[1], KIND_QUEUE, vhost->key);
}

/* ---- ACLs ---- */

/* Adds a copy of `rule` for each operation of the list, which may be absent. Returns their number. */
static size_t read_operations(struct reader *r, const struct entry *list, struct acl rule,
                              enum acl_permission permission)
{
    const char *names[ACL_IDEMPOTENT_WRITE - ACL_ALL + 1];
    for (size_t i = 0; i < CLI_COUNT(names); i++)
        names[i] = acl_operation_name((enum acl_operation)(ACL_ALL + i));
    const yaml_node_t *item;
    size_t count = 0;
    for (; list->key != NULL && (item = item_of(r, list, count)) != NULL; count++) {
        const char *name = text_of(r, item, "an operation");
        size_t index =
            name != NULL ? choose(r, line_of(item), "operation", name, names, CLI_COUNT(names)) : 0;
        rule.operation = (enum acl_operation)(ACL_ALL + index);
        rule.permission = permission;
        if (name != NULL && index < CLI_COUNT(names))
            definitions_add_rule(r->set, &rule, line_of(item));
    }
    return count;
}

static void read_acl(struct reader *r, const yaml_node_t *node)
{
    enum { CLUSTER = 6, USER, PREFIX, HOST, ALLOW, DENY, COUNT };
    static const enum acl_resource resources[CLUSTER] = {ACL_TOPIC, ACL_GROUP,    ACL_TRANSACTIONAL_ID,
                                                         ACL_QUEUE, ACL_EXCHANGE, ACL_SUBJECT};
    static const char *const keys[COUNT] = {
        "topic",   "group", "transactional-id", "queue", "exchange", "subject",
        "cluster", "user",  "prefix",           "host",  "allow",    "deny"};
    struct entry fields[COUNT] = {{0}};
    size_t before = r->mistakes->count;
    if (!read_fields(r, node, "an ACL", keys, COUNT, fields))
        return;
    struct acl rule = {.resource = ACL_CLUSTER, .name = ACL_CLUSTER_NAME};
    size_t resource_count = field_is_true(r, &fields[CLUSTER]);
    for (size_t i = 0; i < CLUSTER; i++) {
        if (fields[i].key != NULL) {
            rule = (struct acl){.resource = resources[i], .name = value_of(r, &fields[i])};
            resource_count++;
        }
    }
    rule.pattern = field_is_true(r, &fields[PREFIX]) ? ACL_PREFIXED : ACL_LITERAL;
    rule.host = field_text(r, &fields[HOST], ACL_WILDCARD);
    const char *user = field_text(r, &fields[USER], NULL);
    if (resource_count != 1 || fields[USER].key == NULL)
        mistake(r->mistakes, line_of(node),
                "an ACL needs user, and exactly one of topic, group, transactional-id, queue, exchange, "
                "subject and \"cluster: true\"");
    if (r->mistakes->count > before)
        return;
    char principal[sizeof(ACL_USER_PREFIX) + TEXT_BYTES_MAX];
    bool has_prefix = strncmp(user, ACL_USER_PREFIX, strlen(ACL_USER_PREFIX)) == 0;
    snprintf(principal, sizeof(principal), "%s%s", has_prefix ? "" : ACL_USER_PREFIX, user);
    rule.principal = principal;
    size_t count = read_operations(r, &fields[ALLOW], rule, ACL_ALLOW);
    count += read_operations(r, &fields[DENY], rule, ACL_DENY);
    if (count == 0 && r->mistakes->count == before)
        mistake(r->mistakes, line_of(node), "an ACL needs operations; add a line such as \"allow: [read]\"");
}

/* ---- the document ---- */

static void read_root(struct reader *r, const yaml_node_t *root)
{
    enum { TOPICS, EXCHANGES, QUEUES, VHOSTS, ACLS, COUNT };
    static const char *const keys[COUNT] = {"topics", "exchanges", "queues", "vhosts", "acls"};
    struct entry fields[COUNT] = {{0}};
    read_fields(r, root, "the file", keys, COUNT, fields);
    read_section(r, &fields[TOPICS], KIND_TOPIC, DEFAULT_VHOST);
    read_section(r, &fields[EXCHANGES], KIND_EXCHANGE, DEFAULT_VHOST);
    read_section(r, &fields[QUEUES], KIND_QUEUE, DEFAULT_VHOST);
    for (struct entry e = {0};
         fields[VHOSTS].key != NULL && next_entry(r, fields[VHOSTS].value, "vhosts", &e);)
        read_vhost(r, &e);
    const yaml_node_t *item;
    for (size_t i = 0; fields[ACLS].key != NULL && (item = item_of(r, &fields[ACLS], i)) != NULL; i++)
        read_acl(r, item);
    if (is_too_large(r))
        mistake(r->mistakes, 1, "the definitions need more than %d MiB; split the file",
                MEMORY_BYTES_MAX >> 20);
}

struct input {
    FILE *file;
    size_t bytes;
    int error; /* An errno value. */
};

static int read_input(void *data, unsigned char *buffer, size_t size, size_t *count)
{
    struct input *in = data;
    *count = fread(buffer, 1, size, in->file);
    in->bytes += *count;
    in->error = ferror(in->file) ? errno : in->bytes > FILE_BYTES_MAX ? EFBIG : 0;
    return in->error == 0;
}

/* Loads the next document, which the caller deletes. Returns false after reporting a mistake. */
static bool load(struct reader *r, yaml_parser_t *parser, const struct input *in)
{
    if (yaml_parser_load(parser, &r->document))
        return true;
    if (parser->problem == NULL)
        abort(); /* libyaml is out of memory. */
    if (in->error != 0)
        mistake(r->mistakes, parser->mark.line + 1,
                "cannot read the file: %s; give a YAML file of up to %d MiB", strerror(in->error),
                FILE_BYTES_MAX >> 20);
    else if (parser->error == YAML_READER_ERROR)
        mistake(r->mistakes, parser->mark.line + 1, "%s at byte %zu; save the file as UTF-8 text",
                parser->problem, parser->problem_offset);
    else
        mistake(
            r->mistakes, parser->problem_mark.line + 1,
            "invalid YAML: %s; indent with spaces, and quote values that contain characters such as * : #",
            parser->problem);
    return false;
}

void file_read(FILE *file, struct definitions *set, struct mistakes *mistakes)
{
    struct reader r = {.set = set, .mistakes = mistakes};
    struct input in = {.file = file};
    yaml_parser_t parser;
    if (!yaml_parser_initialize(&parser))
        abort();
    yaml_parser_set_input(&parser, read_input, &in);
    for (int i = 0; i < 2 && load(&r, &parser, &in); i++) {
        const yaml_node_t *root = yaml_document_get_root_node(&r.document);
        if (i == 0 && root != NULL)
            read_root(&r, root);
        else if (i == 0)
            mistake(mistakes, 1, "the file is empty; `flotilla export` prints one to start from");
        else if (root != NULL)
            mistake(mistakes, line_of(root), "a second YAML document begins here; merge it into the first");
        yaml_document_delete(&r.document);
    }
    yaml_parser_delete(&parser);
    definitions_sort(set);
}
