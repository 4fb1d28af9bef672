/* Validates JSON against the tables of schema.h, and translates them to JSON Schema. */
#include "node/api/schema.h"
#include "node/base/assert.h"
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PATH_SIZE = 160, SCHEMA_NAME_SIZE = 128 };

#define FIELDS_FOREACH(f, fields) for (const struct field *f = (fields); f != NULL && f->name != NULL; f++)

const struct field *schema_find(const struct field *fields, const char *name)
{
    FIELDS_FOREACH (f, fields)
        if (strcmp(f->name, name) == 0)
            return f;
    return NULL;
}

/* ---- validation. `path` names the value for the client, such as records[2].key ---- */

struct check {
    size_t max_items; /* Of each list and map. */
    struct error *reason;
    bool has_paths; /* Formatting them costs more than the checks, so only a second pass does it. */
};

__attribute__((format(printf, 2, 3))) static bool reject(struct error *reason, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    (void)error_vset(reason, ERR_INVALID_ARGUMENT, format, values);
    va_end(values);
    return false;
}

static bool is_in_range(const struct field *f, int64_t value)
{
    return f->max == 0 || (value >= f->min && value <= f->max);
}

static bool check_map(json_t *map, const char *path, const struct check *c)
{
    const char *name;
    json_t *value;
    if (!json_is_object(map) || json_object_size(map) > c->max_items)
        return reject(c->reason, "%s must be an object with at most %zu members", path, c->max_items);
    json_object_foreach (map, name, value)
        if (!json_is_string(value) && !json_is_null(value))
            return reject(c->reason, "%s.%.100s must be a string or null; put numbers in quotes", path, name);
    return true;
}

static bool check_object(const struct field *fields, json_t *object, const char *path, const struct check *c);

static bool check_value(const struct field *f, json_t *value, const char *path, const struct check *c)
{
    if (json_is_null(value) && !(f->flags & REQUIRED))
        return reject(c->reason, "%s cannot be null; omit it instead", path);
    switch (f->type) {
    case FIELD_STRING:
        if (!json_is_string(value))
            return reject(c->reason, "%s must be a string", path);
        return is_in_range(f, (int64_t)json_string_length(value)) ||
               reject(c->reason, "%s must have %" PRId64 " to %" PRId64 " bytes", path, f->min, f->max);
    case FIELD_INTEGER:
        if (!json_is_integer(value))
            return reject(c->reason, "%s must be an integer", path);
        return is_in_range(f, json_integer_value(value)) ||
               reject(c->reason, "%s must be %" PRId64 " to %" PRId64, path, f->min, f->max);
    case FIELD_NUMBER:
        return json_is_number(value) || reject(c->reason, "%s must be a number", path);
    case FIELD_BOOLEAN:
        return json_is_boolean(value) || reject(c->reason, "%s must be true or false", path);
    case FIELD_MAP:
        return check_map(value, path, c);
    default:
        return check_object(f->members, value, path, c);
    }
}

static bool check_list(const struct field *f, json_t *list, const char *path, const struct check *c)
{
    if (!json_is_array(list) || json_array_size(list) > c->max_items)
        return reject(c->reason, "%s must be an array of at most %zu items", path, c->max_items);
    for (size_t i = 0; i < json_array_size(list); i++) {
        char item[PATH_SIZE];
        item[0] = '\0';
        if (c->has_paths)
            snprintf(item, sizeof(item), "%.120s[%zu]", path, i);
        if (!check_value(f, json_array_get(list, i), item, c))
            return false;
    }
    return true;
}

static bool reject_unknown(const struct field *fields, const char *name, struct error *reason)
{
    (void)error_set(reason, ERR_INVALID_ARGUMENT, "\"%.100s\" is not known here", name);
    FIELDS_FOREACH (f, fields)
        error_append(reason, "%s%s", f == fields ? "; use " : ", ", f->name);
    return false;
}

static bool check_object(const struct field *fields, json_t *object, const char *path, const struct check *c)
{
    const char *name;
    json_t *value;
    if (!json_is_object(object))
        return reject(c->reason, "%s must be a JSON object", path[0] != '\0' ? path : "the body");
    json_object_foreach (object, name, value)
        if (schema_find(fields, name) == NULL)
            return reject_unknown(fields, name, c->reason);
    FIELDS_FOREACH (f, fields) {
        char member[PATH_SIZE];
        member[0] = '\0';
        if (c->has_paths)
            snprintf(member, sizeof(member), "%.100s%s%.40s", path, path[0] != '\0' ? "." : "", f->name);
        value = json_object_get(object, f->name);
        if (value == NULL && (f->flags & REQUIRED))
            return reject(c->reason, "%s is required", member);
        if (value != NULL && !((f->flags & LIST) ? check_list : check_value)(f, value, member, c))
            return false;
    }
    return true;
}

static bool check_root(const struct field *fields, json_t *object, size_t max_items, struct error *reason)
{
    return check_object(fields, object, "", &(struct check){max_items, reason, false}) ||
           check_object(fields, object, "", &(struct check){max_items, reason, true});
}

bool schema_check(const struct field *fields, json_t *object, struct error *reason)
{
    return check_root(fields, object, SCHEMA_ITEMS_MAX, reason);
}

bool schema_check_result(const struct field *fields, json_t *object, struct error *reason)
{
    return check_root(fields, object, SIZE_MAX, reason);
}

json_t *schema_parse_parameter(const struct field *field, const char *text)
{
    if (field->type == FIELD_BOOLEAN && (strcasecmp(text, "true") == 0 || strcasecmp(text, "false") == 0))
        return json_boolean(strcasecmp(text, "true") == 0);
    if (field->type == FIELD_INTEGER) {
        char *end;
        errno = 0;
        long long number = strtoll(text, &end, 10);
        if (end != text && *end == '\0' && errno == 0)
            return json_integer(number);
    }
    return json_string(text);
}

/* ---- JSON Schema ---- */

static json_t *schema_of_value(const struct field *f, struct schema_place place)
{
    json_int_t min = f->min, max = f->max;
    switch (f->type) {
    case FIELD_STRING:
        return max == 0 ? json_pack("{ss}", "type", "string")
                        : json_pack("{ss sI sI}", "type", "string", "minLength", min, "maxLength", max);
    case FIELD_INTEGER:
        return max == 0 ? json_pack("{ss ss}", "type", "integer", "format", "int64")
                        : json_pack("{ss ss sI sI}", "type", "integer", "format", "int64", "minimum", min,
                                    "maximum", max);
    case FIELD_NUMBER:
        return json_pack("{ss}", "type", "number");
    case FIELD_BOOLEAN:
        return json_pack("{ss}", "type", "boolean");
    case FIELD_MAP:
        return json_pack("{ss s{s[ss]}}", "type", "object", "additionalProperties", "type", "string", "null");
    default:
        return schema_of_object(f->members, place);
    }
}

json_t *schema_of_field(const struct field *field, struct schema_place place)
{
    place.role = field->name;
    json_t *schema = schema_of_value(field, place);
    if (field->flags & LIST)
        schema = json_pack("{ss so}", "type", "array", "items", schema);
    json_object_set_new(schema, "description", json_string(field->description));
    return schema;
}

/* Appends a word in camel case or snake case, so that "retry_changes" becomes "RetryChanges". */
static void append_capitalized(char name[SCHEMA_NAME_SIZE], const char *word)
{
    size_t size = strlen(name);
    ASSERT(size + strlen(word) < SCHEMA_NAME_SIZE);
    for (const char *at = word; *at != '\0'; at++)
        if (*at != '_')
            name[size++] = at == word || at[-1] == '_' ? (char)toupper((unsigned char)*at) : *at;
    name[size] = '\0';
}

/* Returns the argument of NAMED, or NULL. */
static const char *given_name(const struct field *fields)
{
    while (fields->name != NULL)
        fields++;
    return fields->description;
}

static const char *find_equal(json_t *components, const json_t *schema)
{
    const char *name;
    json_t *component;
    json_object_foreach (components, name, component)
        if (json_equal(component, schema))
            return name;
    return NULL;
}

static json_t *describe_members(const struct field *fields, struct schema_place place)
{
    json_t *properties = json_object(), *required = json_array();
    FIELDS_FOREACH (f, fields) {
        json_object_set_new(properties, f->name, schema_of_field(f, place));
        if (f->flags & REQUIRED)
            json_array_append_new(required, json_string(f->name));
    }
    return json_pack("{ss so so sb}", "type", "object", "properties", properties, "required", required,
                     "additionalProperties", !place.is_request);
}

json_t *schema_of_object(const struct field *fields, struct schema_place place)
{
    const char *given = given_name(fields);
    char own[SCHEMA_NAME_SIZE] = "";
    append_capitalized(own, given != NULL ? given : place.owner);
    append_capitalized(own, given == NULL ? place.role : place.is_request ? "Input" : "");
    place.owner = own;

    json_t *schema = describe_members(fields, place);
    const char *equal = given == NULL ? find_equal(place.components, schema) : NULL;
    const char *name = equal != NULL ? equal : own;
    const json_t *previous = json_object_get(place.components, name);
    if (previous == NULL)
        json_object_set(place.components, name, schema);
    else if (!json_equal(previous, schema))
        assert_failed("two different schemas have this name", __FILE__, __LINE__, name);
    json_decref(schema);
    return json_pack("{ss+}", "$ref", "#/components/schemas/", name);
}
