/* Builds and checks the types of a schema. A `scope` is the nearest enclosing named type, or NULL. */
#include "schema/avro/avro.h"
#include "schema/json_text.h"
#include <stdio.h>
#include <strings.h>

enum { NAME_SIZE = 512, TYPE_STEPS = 8, PARSED_BYTES_MAX = 48 << 20 };

static const char *const kind_names[] = {"null",   "boolean", "int",  "long",  "float", "double", "bytes",
                                         "string", "record",  "enum", "fixed", "array", "map",    "union"};

struct parser {
    struct avro_walk *walk;
    struct avro_schema *schema;
    struct bytes named;    /* Pointers to the named types. */
    struct bytes unions;   /* Pointers to the unions. */
    json_t *named_indexes; /* By full name. */
    size_t parsed_bytes;   /* The estimated memory of the JSON that the schema keeps. */
};

static struct avro_type *parse_type(struct parser *p, json_t *json, const struct avro_type *scope);

static void *allocate(struct parser *p, size_t size)
{
    void *memory = arena_alloc(&p->schema->arena, size);
    return avro_check_memory(p->walk, memory != NULL) ? memset(memory, 0, size) : NULL;
}

/* Counts the memory of JSON values before they are created. */
static bool reserve(struct parser *p, size_t bytes)
{
    p->parsed_bytes += bytes;
    return p->parsed_bytes <= PARSED_BYTES_MAX ||
           avro_fail(p->walk, ERR_TOO_LARGE,
                     "the schema and its references need more than %d MiB of memory; simplify them",
                     PARSED_BYTES_MAX >> 20);
}

/* Passes the ownership of a value to the schema. */
static bool keep(struct parser *p, json_t *json)
{
    return avro_check_memory(p->walk, json_array_append_new(p->schema->owned, json) == 0);
}

/* Maps a new name to the next index. */
static bool add_index(struct parser *p, json_t *indexes, const char *what, const char *name)
{
    if (json_object_get(indexes, name) != NULL)
        return avro_reject(p->walk, "the %s \"%s\" is defined twice", what, name);
    if (!reserve(p, PARSED_STRING_BYTES + PARSED_ENTRY_BYTES + strlen(name)))
        return false;
    json_t *index = json_integer((json_int_t)json_object_size(indexes));
    return avro_check_memory(p->walk, json_object_set_new(indexes, name, index) == 0);
}

static const char *get_text(struct parser *p, const json_t *json, const char *what)
{
    const char *text = json_string_value(json);
    if (text != NULL && strnlen(text, NAME_SIZE - 1) == json_string_length(json))
        return text;
    avro_reject(p->walk, "the %s must be a string of less than %d bytes", what, NAME_SIZE);
    return NULL;
}

/* Turns the failure of the walk into a flaw of the schema, unless it has reached a limit. */
static bool tolerate(struct parser *p)
{
    if (p->walk->status != ERR_INVALID_ARGUMENT)
        return false;
    if (p->schema->flaw.error.code == 0)
        p->schema->flaw = p->walk->work->problem;
    p->walk->status = 0;
    return true;
}

/* Accepts characters beyond ASCII too, because the Java library accepts the letters among them. That library
 * did not check namespaces before version 1.12, so many have a hyphen. Other mistakes are tolerated if the
 * name needs no escapes and none of its parts is empty. */
static bool check_name(struct parser *p, const char *name, bool allows_dots)
{
    const char *last_dot = allows_dots ? strrchr(name, '.') : NULL;
    bool is_start = true, is_valid = true, is_usable = true;
    for (const char *at = name; *at != '\0'; at++) {
        const unsigned char c = (unsigned char)*at;
        bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_' || c >= 0x80;
        bool may_follow =
            (c >= '0' && c <= '9') || (last_dot != NULL && at <= last_dot && strchr(".-", c) != NULL);
        is_valid &= is_letter || (may_follow && !is_start);
        is_usable &= c >= ' ' && c != '"' && c != '\\' && (c != '.' || (allows_dots && !is_start));
        is_start = c == '.';
    }
    if (is_valid && !is_start)
        return true;
    avro_reject(p->walk, "\"%s\" is not a name: use letters, \"_\" and, except at the start, digits", name);
    return is_usable && !is_start && tolerate(p);
}

/* Builds a full name. A `space` of NULL selects the namespace of the scope. */
static bool qualify(struct parser *p, const char *name, const char *space, const struct avro_type *scope,
                    char full[NAME_SIZE])
{
    int size;
    if (strchr(name, '.') != NULL || (space != NULL ? space[0] == '\0' : scope == NULL))
        size = snprintf(full, NAME_SIZE, "%s", name);
    else if (space != NULL)
        size = snprintf(full, NAME_SIZE, "%s.%s", space, name);
    else
        size = snprintf(full, NAME_SIZE, "%.*s%s", (int)avro_prefix_size(scope), scope->name, name);
    if (size >= NAME_SIZE)
        return avro_reject(p->walk, "the full name of \"%s\" must have less than %d bytes", name, NAME_SIZE);
    return avro_spend(p->walk, (size_t)size / AVRO_BYTES_PER_STEP);
}

/* Returns AVRO_UNION, which a schema cannot name, if `name` is not a kind. */
static enum avro_kind find_kind(const char *name)
{
    enum avro_kind kind = AVRO_NULL;
    while (kind < AVRO_UNION && strcmp(name, kind_names[kind]) != 0)
        kind++;
    return strcmp(name, "error") == 0 ? AVRO_RECORD : kind;
}

static struct avro_type *named_at(const struct parser *p, size_t index)
{
    return ((struct avro_type **)p->named.data)[index];
}

static struct avro_type *resolve(struct parser *p, const char *name, const struct avro_type *scope)
{
    char full[NAME_SIZE];
    if (!qualify(p, name, NULL, scope, full))
        return NULL;
    const json_t *index = json_object_get(p->named_indexes, full);
    if (index == NULL)
        index = json_object_get(p->named_indexes, name);
    if (index != NULL)
        return named_at(p, (size_t)json_integer_value(index));
    avro_reject(p->walk, "the type \"%s\" is unknown; define it before its use, or add a reference", full);
    return NULL;
}

static bool check_aliases(struct parser *p, const json_t *aliases)
{
    for (size_t i = 0; i < json_array_size(aliases); i++)
        if (get_text(p, json_array_get(aliases, i), "alias") == NULL)
            return false;
    return aliases == NULL || json_is_array(aliases) || avro_reject(p->walk, "the aliases must be an array");
}

static bool parse_type_aliases(struct parser *p, struct avro_type *type)
{
    const json_t *aliases = json_object_get(type->definition, "aliases");
    if (aliases == NULL)
        return true;
    if (!check_aliases(p, aliases) || !keep(p, type->aliases = json_object()))
        return false;
    for (size_t i = 0; i < json_array_size(aliases); i++) {
        char full[NAME_SIZE];
        if (!qualify(p, json_string_value(json_array_get(aliases, i)), NULL, type, full))
            return false;
        const char *alias = full[0] == '.' ? full + 1 : full; /* A leading dot means no namespace. */
        if (!reserve(p, PARSED_STRING_BYTES + strlen(alias)) ||
            !avro_check_memory(p->walk, json_object_set_new(type->aliases, alias, json_null()) == 0))
            return false;
    }
    return true;
}

static bool define_name(struct parser *p, struct avro_type *type, const struct avro_type *scope)
{
    const json_t *space = json_object_get(type->definition, "namespace");
    if (space != NULL && !json_is_null(space) && get_text(p, space, "namespace") == NULL)
        return false;
    const char *name = get_text(p, json_object_get(type->definition, "name"), "name");
    char full[NAME_SIZE];
    if (name == NULL || !qualify(p, name, json_string_value(space), scope, full) ||
        !check_name(p, full, true))
        return false;
    type->name = arena_strndup(&p->schema->arena, full, strlen(full));
    if (!avro_check_memory(p->walk, type->name != NULL) || !add_index(p, p->named_indexes, "type", full))
        return false;
    bytes_append(&p->named, &type, sizeof type);
    type->ordinal = json_object_size(p->named_indexes);
    const char *dot = strrchr(type->name, '.');
    type->short_name = dot != NULL ? dot + 1 : type->name;
    if (find_kind(type->short_name) <= AVRO_STRING)
        return avro_reject(p->walk, "\"%s\" is the name of a primitive type", type->short_name);
    return parse_type_aliases(p, type);
}

static bool check_order(struct parser *p, const json_t *order)
{
    const char *text = json_is_string(order) ? json_string_value(order) : "";
    return order == NULL || strcasecmp(text, "ascending") == 0 || strcasecmp(text, "descending") == 0 ||
           strcasecmp(text, "ignore") == 0 ||
           avro_reject(p->walk, "the order must be \"ascending\", \"descending\" or \"ignore\"");
}

typedef bool member_parser(struct parser *p, struct avro_member *member, const struct avro_type *scope);

static bool parse_field(struct parser *p, struct avro_member *field, const struct avro_type *scope)
{
    const json_t *json = field->definition;
    field->name = get_text(p, json_object_get(json, "name"), "name of a field");
    if (field->name == NULL || !check_name(p, field->name, false) ||
        !avro_enter(p->walk, AVRO_FIELD(field->name)))
        return false;
    if (check_aliases(p, json_object_get(json, "aliases")) && check_order(p, json_object_get(json, "order")))
        field->type = parse_type(p, json_object_get(json, "type"), scope);
    return avro_leave(p->walk, field->type != NULL);
}

static bool parse_symbol(struct parser *p, struct avro_member *symbol, const struct avro_type *scope)
{
    (void)scope;
    symbol->name = get_text(p, symbol->definition, "symbol");
    return symbol->name != NULL && check_name(p, symbol->name, false);
}

static bool parse_branch(struct parser *p, struct avro_member *branch, const struct avro_type *scope)
{
    if (json_is_array(branch->definition))
        return avro_reject(p->walk, "a union cannot directly contain a union");
    branch->type = parse_type(p, branch->definition, scope);
    if (branch->type == NULL)
        return false;
    branch->name = branch->type->name;
    return true;
}

static bool parse_members(struct parser *p, struct avro_type *type, const json_t *list, const char *what,
                          member_parser *parse, const struct avro_type *scope)
{
    if (!json_is_array(list))
        return avro_reject(p->walk, "%s needs an array \"%ss\"", type->name, what);
    type->member_count = json_array_size(list);
    type->members = allocate(p, type->member_count * sizeof *type->members);
    if (type->members == NULL || !keep(p, type->member_indexes = json_object()))
        return false;
    for (size_t i = 0; i < type->member_count; i++) {
        struct avro_member *member = &type->members[i];
        member->definition = json_array_get(list, i);
        if (!parse(p, member, scope) || !add_index(p, type->member_indexes, what, member->name))
            return false;
    }
    return true;
}

static bool parse_size(struct parser *p, struct avro_type *type, const json_t *size)
{
    if (!json_is_integer(size) || json_integer_value(size) < 0 || json_integer_value(size) > INT32_MAX)
        return avro_reject(p->walk, "the size of %s must be an integer from 0 to %d", type->name, INT32_MAX);
    type->fixed_size = (size_t)json_integer_value(size);
    avro_decimal_parse(type);
    return true;
}

static bool parse_attributes(struct parser *p, struct avro_type *type, const struct avro_type *scope)
{
    const json_t *json = type->definition;
    switch (type->kind) {
    case AVRO_RECORD:
        return define_name(p, type, scope) &&
               parse_members(p, type, json_object_get(json, "fields"), "field", parse_field, type);
    case AVRO_ENUM:
        return define_name(p, type, scope) &&
               parse_members(p, type, json_object_get(json, "symbols"), "symbol", parse_symbol, type);
    case AVRO_FIXED:
        return define_name(p, type, scope) && parse_size(p, type, json_object_get(json, "size"));
    case AVRO_BYTES:
        avro_decimal_parse(type);
        return true;
    case AVRO_UNION:
        bytes_append(&p->unions, &type, sizeof type);
        return parse_members(p, type, json, "union branch", parse_branch, scope);
    case AVRO_ARRAY:
    case AVRO_MAP:
        if (!avro_enter(p->walk, AVRO_ANY_ELEMENT))
            return false;
        type->element =
            parse_type(p, json_object_get(json, type->kind == AVRO_MAP ? "values" : "items"), scope);
        return avro_leave(p->walk, type->element != NULL);
    default:
        return true;
    }
}

static struct avro_type *parse_type(struct parser *p, json_t *json, const struct avro_type *scope)
{
    if (!avro_spend(p->walk, TYPE_STEPS))
        return NULL;
    if (json == NULL) {
        avro_reject(p->walk, "a field needs \"type\", an array \"items\" and a map \"values\"");
        return NULL;
    }
    enum avro_kind kind = AVRO_UNION;
    if (!json_is_array(json)) {
        const char *name = get_text(p, json_is_object(json) ? json_object_get(json, "type") : json, "type");
        if (name == NULL)
            return NULL;
        kind = find_kind(name);
        if (kind == AVRO_UNION || (kind > AVRO_STRING && json_is_string(json)))
            return resolve(p, name, scope);
    }
    struct avro_type *type = allocate(p, sizeof *type);
    if (type == NULL)
        return NULL;
    type->kind = kind;
    type->name = type->short_name = kind_names[kind];
    type->definition = json;
    return parse_attributes(p, type, scope) ? type : NULL;
}

static bool check_default(struct parser *p, const struct avro_type *type, json_t *value)
{
    struct avro_walk *w = p->walk;
    if (value == NULL || avro_encode(w, type, value, true))
        return true;
    struct error cause;
    error_copy(&cause, &w->work->problem.error);
    avro_fail(w, w->status, "the default is invalid: %s", error_describe(&cause));
    return tolerate(p);
}

/* Checks each definition once; `checked` is the last ordinal seen. This is a second pass because a default
 * can be a value of a record that encloses its field. */
static bool check_defaults(struct parser *p, const struct avro_type *type, size_t *checked)
{
    struct avro_walk *w = p->walk;
    if (type->ordinal > *checked)
        *checked = type->ordinal;
    else if (type->ordinal != 0)
        return true;
    if (type->element != NULL)
        return avro_enter(w, AVRO_ANY_ELEMENT) && avro_leave(w, check_defaults(p, type->element, checked));
    if (type->kind == AVRO_ENUM) {
        json_t *symbol = json_object_get(type->definition, "default");
        return json_is_null(symbol) || check_default(p, type, symbol);
    }
    bool ok = true;
    for (size_t i = 0; ok && i < type->member_count; i++) {
        const struct avro_member *m = &type->members[i];
        if (type->kind == AVRO_UNION)
            ok = check_defaults(p, m->type, checked);
        else
            ok = avro_enter(w, AVRO_FIELD(m->name)) &&
                 avro_leave(w, check_defaults(p, m->type, checked) &&
                                   check_default(p, m->type, json_object_get(m->definition, "default")));
    }
    return ok;
}

static bool parse_source(struct parser *p, const struct schema_source *source)
{
    if (source->size > SCHEMA_TEXT_MAX)
        return avro_fail(p->walk, ERR_TOO_LARGE, "the schema is larger than %d bytes", SCHEMA_TEXT_MAX);
    if (!reserve(p, json_text_memory(source->text, source->size)))
        return false;
    schema_problem_clear(&p->schema->flaw);
    size_t checked = p->schema->imported_count = json_object_size(p->named_indexes);
    json_t *json = avro_load_json(p->walk, source->text, source->size, 0);
    struct avro_type *root = json != NULL && keep(p, json) ? parse_type(p, json, NULL) : NULL;
    if (root == NULL)
        return false;
    root->is_unframed = root->kind == AVRO_BYTES;
    p->schema->root = root;
    return check_defaults(p, root, &checked);
}

static bool is_text(enum avro_kind kind)
{
    return kind == AVRO_STRING || kind == AVRO_ENUM || kind == AVRO_BYTES || kind == AVRO_FIXED;
}

/* Returns true if `other` may accept the JSON of `type`. Of two records, only the field names count. */
static bool resembles(struct avro_walk *w, const struct avro_type *type, const struct avro_type *other)
{
    if (type->kind != AVRO_RECORD)
        return is_text(type->kind) && is_text(other->kind);
    if (other->kind != AVRO_RECORD)
        return other->kind == AVRO_MAP;
    size_t shared = 0;
    for (size_t i = 0; i < other->member_count; i++) {
        const struct avro_member *field = &other->members[i];
        size_t size = strlen(field->name);
        if (!avro_spend(w, 1 + size / AVRO_BYTES_PER_STEP))
            return false;
        if (avro_member_find(type, field->name, size) != NULL)
            shared++;
        else if (json_object_get(field->definition, "default") == NULL)
            return false;
    }
    return shared == type->member_count;
}

/* Runs after parsing, because a branch can be a record that encloses its union. */
static bool find_ambiguity(struct avro_walk *w, struct avro_type *type)
{
    for (size_t i = 0; !type->is_ambiguous && i < type->member_count && avro_spend(w, type->member_count);
         i++)
        for (size_t k = 0; !type->is_ambiguous && k < type->member_count; k++)
            type->is_ambiguous = i != k && resembles(w, type->members[i].type, type->members[k].type);
    return w->status == 0;
}

/* Schemas may refer to the same one under different names. */
static bool repeats_earlier(const struct schema_source *sources, size_t index)
{
    const struct schema_source *s = &sources[index];
    for (size_t i = 0; i < index; i++)
        if (sources[i].size == s->size && memcmp(sources[i].text, s->text, s->size) == 0)
            return true;
    return false;
}

bool avro_parse(struct avro_walk *w, struct avro_schema *schema, const struct schema_source *sources,
                size_t count)
{
    struct parser p = {.walk = w, .schema = schema, .named_indexes = json_object()};
    bytes_init(&p.named);
    bytes_init(&p.unions);
    bool ok = count > 0 || avro_reject(w, "the schema is missing");
    for (size_t i = 0; ok && i < count; i++)
        if (i == count - 1 || !repeats_earlier(sources, i))
            ok = parse_source(&p, &sources[i]);
    struct avro_type **unions = (struct avro_type **)p.unions.data;
    for (size_t i = 0; ok && i < p.unions.size / sizeof *unions; i++)
        ok = find_ambiguity(w, unions[i]);
    json_decref(p.named_indexes);
    bytes_close(&p.unions);
    bytes_close(&p.named);
    return ok;
}
