/* Prints the canonical form. Clients parse and rewrite a schema before they look it up, so the form must not
 * depend on the order of attributes or on how names are qualified. Checked names need no escapes. */
#include "schema/avro/avro.h"
#include <float.h>

enum { OBJECT_STEPS = 16, STEPS_PER_BYTE = 3 };

struct printer {
    struct avro_walk *walk;
    size_t defined; /* The last ordinal that is imported or printed. */
};

static bool print_type(struct printer *p, const struct avro_type *type, const struct avro_type *scope);

static bool print_quoted(struct avro_walk *w, const char *before, const char *name)
{
    return avro_write_text(w, before) && avro_write_text(w, "\"") && avro_write_text(w, name) &&
           avro_write_text(w, "\"");
}

/* Replaces `text` with the JSON, and returns whether `digits` digits preserve all of its numbers. */
static bool dump(const json_t *json, int digits, struct bytes *text)
{
    size_t flags = JSON_COMPACT | JSON_SORT_KEYS | JSON_REAL_PRECISION((size_t)digits);
    size_t size = json_dumpb(json, NULL, 0, flags);
    bytes_clear(text);
    json_dumpb(json, (char *)bytes_extend(text, size), size, flags);
    json_t *parsed = json_loadb((const char *)text->data, size, JSON_ALLOW_NUL, NULL);
    bool is_exact = json_equal(json, parsed);
    json_decref(parsed);
    return is_exact;
}

/* Prints the attributes other than `printed`, which ends with NULL, and closes the object. */
static bool print_rest(struct avro_walk *w, json_t *definition, const char *const *printed)
{
    json_t *rest = json_copy(definition);
    for (; *printed != NULL; printed++)
        json_object_del(rest, *printed);
    struct bytes text;
    bytes_init(&text);
    /* The first attempt prints 0.1 instead of 0.10000000000000001. */
    bool ok = avro_check_memory(w, rest != NULL &&
                                       (dump(rest, DBL_DIG, &text) || dump(rest, DBL_DECIMAL_DIG, &text))) &&
              avro_spend(w, OBJECT_STEPS + text.size * STEPS_PER_BYTE) &&
              avro_write_text(w, json_object_size(rest) > 0 ? "," : "") &&
              avro_write(w, text.data + 1, text.size - 1);
    bytes_close(&text);
    json_decref(rest);
    return ok;
}

static bool print_field(struct printer *p, const struct avro_member *field, const struct avro_type *scope)
{
    return print_quoted(p->walk, "{\"name\":", field->name) && avro_write_text(p->walk, ",\"type\":") &&
           print_type(p, field->type, scope) &&
           print_rest(p->walk, field->definition, (const char *[]){"name", "type", NULL});
}

static bool print_members(struct printer *p, const struct avro_type *type, const struct avro_type *scope)
{
    bool ok = avro_write_text(p->walk, "[");
    for (size_t i = 0; ok && i < type->member_count; i++) {
        const struct avro_member *m = &type->members[i];
        ok = avro_write_text(p->walk, i > 0 ? "," : "") &&
             (type->kind == AVRO_UNION ? print_type(p, m->type, scope) : print_field(p, m, scope));
    }
    return ok && avro_write_text(p->walk, "]");
}

static bool print_named(struct printer *p, const struct avro_type *type, const struct avro_type *scope)
{
    struct avro_walk *w = p->walk;
    size_t prefix = avro_prefix_size(type);
    bool inherits =
        prefix == avro_prefix_size(scope) && (prefix == 0 || memcmp(type->name, scope->name, prefix) == 0);
    if (type->ordinal <= p->defined)
        return print_quoted(w, "", inherits ? type->short_name : type->name);
    p->defined = type->ordinal;
    bool is_record = type->kind == AVRO_RECORD;
    bool ok = print_quoted(w, "{\"type\":", json_string_value(json_object_get(type->definition, "type"))) &&
              print_quoted(w, ",\"name\":", type->short_name);
    if (ok && !inherits)
        ok = avro_write_text(w, ",\"namespace\":\"") &&
             avro_write(w, type->name, prefix > 0 ? prefix - 1 : 0) && avro_write_text(w, "\"");
    if (ok && is_record)
        ok = avro_write_text(w, ",\"fields\":") && print_members(p, type, type);
    const char *printed[] = {"type", "name", "namespace", is_record ? "fields" : NULL, NULL};
    return ok && print_rest(w, type->definition, printed);
}

/* The recursion follows that of the parser, which has limited its depth. */
static bool print_type(struct printer *p, const struct avro_type *type, const struct avro_type *scope)
{
    struct avro_walk *w = p->walk;
    if (type->ordinal != 0)
        return print_named(p, type, scope);
    if (type->kind == AVRO_UNION)
        return print_members(p, type, scope);
    if (json_object_size(type->definition) <= 1)
        return print_quoted(w, "", type->name);
    const char *element = type->kind == AVRO_ARRAY ? "items" : type->kind == AVRO_MAP ? "values" : NULL;
    bool ok = print_quoted(w, "{\"type\":", type->name);
    if (ok && element != NULL)
        ok = print_quoted(w, ",", element) && avro_write_text(w, ":") && print_type(p, type->element, scope);
    return ok && print_rest(w, type->definition, (const char *[]){"type", element, NULL});
}

bool avro_print(struct avro_walk *w, const struct avro_schema *schema)
{
    return print_type(&(struct printer){w, schema->imported_count}, schema->root, NULL);
}
