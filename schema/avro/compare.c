/* Decides whether a reader can read all data of a writer, by the specification's "Schema Resolution".
 *
 * As in the subtyping of recursive types, a pair of records is assumed to be compatible while its fields are
 * compared. If the pair then fails, the successes since that assumption are forgotten. Failures are final, so
 * the work is polynomial. The functions return true for compatible types. */
#include "schema/avro/avro.h"

enum { PAIR_STEPS = 8 };
enum verdict { UNKNOWN, COMPATIBLE, INCOMPATIBLE, REPORTED };

struct pair {
    const struct avro_type *reader, *writer;
};

struct comparison {
    struct avro_walk *walk;
    void (*report)(void *data, const struct schema_problem *problem);
    void *data;
    bool is_quiet;        /* True while the branches of a union are tried. */
    json_t *verdicts;     /* The keys are the bytes of pairs. */
    struct bytes assumed; /* A stack of the pairs that are COMPATIBLE. */
};

static bool compare_types(struct comparison *c, const struct avro_type *reader,
                          const struct avro_type *writer);

static bool report_rule(struct comparison *c, const char *rule)
{
    c->walk->work->problem.rule = rule;
    c->report(c->data, &c->walk->work->problem);
    avro_spend(c->walk, 1);
    return false;
}

/* Reports a broken rule without failing the walk, and evaluates to false. */
#define BREAKS(c, rule, ...) (!(c)->is_quiet && (avro_fail((c)->walk, 0, __VA_ARGS__), report_rule(c, rule)))

/* Reports that the reader has no counterpart for the writer's type. Returns false. */
static bool report_mismatch(struct comparison *c, const struct avro_type *reader,
                            const struct avro_type *writer)
{
    struct avro_walk *w = c->walk;
    const char *rule;
    if (c->is_quiet)
        return false;

    if (reader->kind == AVRO_UNION) {
        rule = "MISSING_UNION_BRANCH";
        avro_fail(w, 0, "the reader's union has no branch for the writer's %s", writer->name);
    } else if (reader->kind == writer->kind) {
        rule = "NAME_MISMATCH";
        avro_fail(w, 0, "the reader's %s has no alias for the writer's %s", reader->name, writer->name);
    } else {
        rule = "TYPE_MISMATCH";
        avro_fail(w, 0, "the reader's %s cannot read the writer's %s", reader->name, writer->name);
        w->work->problem.has_other_root_kind = w->depth == 0;
    }
    w->work->problem.unreadable_type = writer->name;
    return report_rule(c, rule);
}

/* Pays for looking up or comparing a name. Returns false once the walk has reached a limit. */
static bool spend_on(struct comparison *c, const char *name)
{
    return c->walk->status == 0 && avro_spend(c->walk, 1 + strlen(name) / AVRO_BYTES_PER_STEP);
}

static bool is_promotion(enum avro_kind reader, enum avro_kind writer)
{
    return (AVRO_INT <= writer && writer < reader && reader <= AVRO_DOUBLE) ||
           (reader == AVRO_STRING && writer == AVRO_BYTES) || (reader == AVRO_BYTES && writer == AVRO_STRING);
}

/* Compares only the kinds and the names. */
static bool corresponds(const struct avro_type *reader, const struct avro_type *writer)
{
    if (reader->kind != writer->kind)
        return is_promotion(reader->kind, writer->kind);
    return strcmp(reader->short_name, writer->short_name) == 0 ||
           json_object_get(reader->aliases, writer->name) != NULL;
}

static bool compare_field(struct comparison *c, const struct avro_member *field,
                          const struct avro_type *writer)
{
    const struct avro_member *match = avro_member_find(writer, field->name, strlen(field->name));
    const json_t *aliases = json_object_get(field->definition, "aliases");
    for (size_t i = 0; i < json_array_size(aliases); i++) {
        const char *alias = json_string_value(json_array_get(aliases, i));
        if (!spend_on(c, alias))
            return false;
        const struct avro_member *other = avro_member_find(writer, alias, strlen(alias));
        if (match == NULL)
            match = other;
        else if (other != NULL && other != match)
            return BREAKS(c, "AMBIGUOUS_FIELD_ALIAS",
                          "the field matches both \"%s\" and \"%s\" of the writer", match->name, alias);
    }
    if (match != NULL)
        return compare_types(c, field->type, match->type);
    return json_object_get(field->definition, "default") != NULL ||
           BREAKS(c, "READER_FIELD_MISSING_DEFAULT_VALUE",
                  "the writer lacks the field \"%s\", and the reader has no default for it", field->name);
}

static bool remember(struct comparison *c, struct pair pair, enum verdict verdict)
{
    int status =
        json_object_setn_new_nocheck(c->verdicts, (const char *)&pair, sizeof pair, json_integer(verdict));
    return avro_check_memory(c->walk, status == 0);
}

static bool compare_records(struct comparison *c, struct pair pair)
{
    struct avro_walk *w = c->walk;
    json_int_t known = json_integer_value(json_object_getn(c->verdicts, (const char *)&pair, sizeof pair));
    bool needs_report = known == INCOMPATIBLE && !c->is_quiet;
    if (known != UNKNOWN && !needs_report)
        return known == COMPATIBLE;
    if (!avro_spend(w, PAIR_STEPS) || !remember(c, pair, needs_report ? REPORTED : COMPATIBLE))
        return false;
    size_t start = c->assumed.size;
    bool ok = !needs_report;
    for (size_t i = 0; i < pair.reader->member_count && w->status == 0; i++) {
        const struct avro_member *field = &pair.reader->members[i];
        ok &= avro_enter(w, AVRO_FIELD(field->name)) && avro_leave(w, compare_field(c, field, pair.writer));
    }
    if (ok) {
        bytes_append(&c->assumed, &pair, sizeof pair);
        return true;
    }
    for (size_t at = start; at < c->assumed.size; at += sizeof pair)
        json_object_deln(c->verdicts, (const char *)c->assumed.data + at, sizeof pair);
    c->assumed.size = start;
    remember(c, pair, c->is_quiet ? INCOMPATIBLE : REPORTED);
    return false;
}

static bool compare_enums(struct comparison *c, const struct avro_type *reader,
                          const struct avro_type *writer)
{
    if (json_is_string(json_object_get(reader->definition, "default")))
        return true;
    bool ok = true;
    for (size_t i = 0; i < writer->member_count; i++) {
        const char *symbol = writer->members[i].name;
        if (!spend_on(c, symbol))
            return false;
        if (avro_member_find(reader, symbol, strlen(symbol)) == NULL)
            ok = BREAKS(c, "MISSING_ENUM_SYMBOLS",
                        "the reader's %s lacks the symbol \"%s\" and has no default", reader->name, symbol);
    }
    return ok;
}

static bool find_branch(struct comparison *c, const struct avro_type *reader, const struct avro_type *writer)
{
    const struct avro_type *candidate = NULL;
    bool was_quiet = c->is_quiet, is_found = false;
    c->is_quiet = true;
    for (size_t i = 0; !is_found && i < reader->member_count && spend_on(c, writer->name); i++) {
        if (corresponds(reader->members[i].type, writer)) {
            candidate = reader->members[i].type;
            is_found = compare_types(c, candidate, writer);
        }
    }
    c->is_quiet = was_quiet;
    if (is_found || was_quiet || c->walk->status != 0)
        return is_found;
    /* The field that is wrong inside an optional record says more than a missing branch. */
    if (candidate != NULL)
        return compare_types(c, candidate, writer);
    return report_mismatch(c, reader, writer);
}

static bool compare_types(struct comparison *c, const struct avro_type *reader,
                          const struct avro_type *writer)
{
    if (!spend_on(c, writer->name))
        return false;
    if (writer->kind == AVRO_UNION) {
        bool ok = true;
        for (size_t i = 0; i < writer->member_count && c->walk->status == 0; i++)
            ok &= compare_types(c, reader, writer->members[i].type);
        return ok;
    }
    if (reader->kind == AVRO_UNION)
        return find_branch(c, reader, writer);
    bool are_records = reader->kind == AVRO_RECORD && writer->kind == AVRO_RECORD;
    if (!corresponds(reader, writer) && !(are_records && c->walk->work->ignores_record_names))
        return report_mismatch(c, reader, writer);

    switch (reader->kind) {
    case AVRO_RECORD:
        return compare_records(c, (struct pair){reader, writer});
    case AVRO_ENUM:
        return compare_enums(c, reader, writer);
    case AVRO_FIXED:
        return reader->fixed_size == writer->fixed_size ||
               BREAKS(c, "FIXED_SIZE_MISMATCH", "the reader's %s has %zu bytes, and the writer's has %zu",
                      reader->name, reader->fixed_size, writer->fixed_size);
    case AVRO_ARRAY:
    case AVRO_MAP:
        return avro_enter(c->walk, AVRO_ANY_ELEMENT) &&
               avro_leave(c->walk, compare_types(c, reader->element, writer->element));
    default:
        return true;
    }
}

void avro_compare(struct avro_walk *w, const struct avro_type *reader, const struct avro_type *writer,
                  void (*report)(void *data, const struct schema_problem *problem), void *data)
{
    struct comparison c = {.walk = w, .report = report, .data = data, .verdicts = json_object()};
    bytes_init(&c.assumed);
    compare_types(&c, reader, writer);
    bytes_close(&c.assumed);
    json_decref(c.verdicts);
}
