/* Validates and applies the ChangeSchemas command. The check changes nothing, and what follows it cannot
 * fail. The controller runs the check to explain a rejection, and every node runs it on the committed
 * command. */
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "proto/error.h"
#include <stdarg.h>
#include <string.h>

struct check {
    const struct metadata *m;
    const Flotilla__ChangeSchemas *change;
    struct error *error;                  /* May be NULL. */
    const struct schema_subject *subject; /* NULL if it is missing, or the change is global. */
    enum schema_mode mode;

    /* What a registration stores. */
    int32_t version;
    struct schema_meta schema;
    struct schema_reference references[SCHEMA_REFERENCES_MAX];
};

__attribute__((format(printf, 3, 4))) static int reject(const struct check *c, int code, const char *format,
                                                        ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(c->error, code, format, arguments);
    va_end(arguments);
    return code;
}

static bool is_global(const Flotilla__ChangeSchemas *change)
{
    return change->subject[0] == '\0' &&
           (change->action == SCHEMA_SET_COMPATIBILITY || change->action == SCHEMA_SET_MODE);
}

static int reject_at_limit(const struct check *c, enum limit_id id)
{
    return command_reject_at_limit(&(struct command_check){.m = c->m, .error = c->error}, id);
}

static int check_space(const struct check *c, size_t added_bytes)
{
    if (c->subject == NULL && !is_global(c->change))
        added_bytes += schema_subject_cost(c->change->subject);
    if (c->m->schemas->bytes + added_bytes <= metadata_limit(c->m, LIMIT_REGISTRY_BYTES))
        return 0;
    return reject_at_limit(c, LIMIT_REGISTRY_BYTES);
}

/* ---- registration ---- */

static int check_import(const struct check *c)
{
    if (c->schema.id == 0)
        return reject(c, ERR_PERMISSION, "the subject is in IMPORT mode, so a schema needs an id");
    if (c->schema.id > SCHEMA_IMPORTED_NUMBER_MAX || c->version > SCHEMA_IMPORTED_NUMBER_MAX)
        return reject(c, ERR_INVALID_ARGUMENT, "an imported id or version must be at most %d",
                      SCHEMA_IMPORTED_NUMBER_MAX);
    const struct schema_meta *owner = metadata_schema(c->m, c->schema.id);
    if (owner != NULL && !schema_equals(owner, &c->schema))
        return reject(c, ERR_EXISTS, "id %d belongs to another schema", owner->id);
    const struct schema_version *v = schema_subject_version(c->subject, c->version, true);
    if (v != NULL && v->schema != owner)
        return reject(c, ERR_EXISTS, "version %d already has the schema with id %d", v->version,
                      v->schema->id);
    return 0;
}

/* Chooses the id and the version, unless the change has them. */
static int assign_numbers(struct check *c)
{
    const struct schema_tables *t = c->m->schemas;
    const struct schema_version *same = schema_subject_find(c->subject, &c->schema, false);
    const struct schema_version *latest = schema_subject_latest(c->subject, true);
    int32_t last_version = latest != NULL ? latest->version : 0;
    if (t->last_id == INT32_MAX || last_version == INT32_MAX)
        return reject(c, ERR_TOO_LARGE, "all schema ids or version numbers have been used");
    if (c->schema.id == 0) {
        const struct schema_meta *equal = same != NULL ? same->schema : schema_tables_find(t, &c->schema);
        c->schema.id = equal != NULL ? equal->id : t->last_id + 1;
    }
    if (c->version == 0)
        c->version = same != NULL && same->schema->id == c->schema.id ? same->version : last_version + 1;
    return 0;
}

static int check_registration(struct check *c)
{
    if (c->change->setting >= SCHEMA_COMPATIBILITIES)
        return reject(c, ERR_INVALID_ARGUMENT, "unknown compatibility level");
    c->version = c->change->version;
    if (c->version < 0 || c->change->schema == NULL ||
        !schema_decode(c->change->schema, &c->schema, c->references))
        return reject(c, ERR_INVALID_ARGUMENT, "the schema's type, id, version or size is invalid");
    for (size_t i = 0; i < c->schema.reference_count; i++)
        if (!schema_reference_holds(c->m, &c->references[i]))
            return reject(c, ERR_CONFLICT, "a referenced version was deleted meanwhile");
    if (c->mode != SCHEMA_IMPORT && (c->schema.id != 0 || c->version != 0))
        return reject(c, ERR_PERMISSION, "an id or a version can be chosen only in IMPORT mode");
    int rc = c->mode == SCHEMA_IMPORT ? check_import(c) : 0;
    rc = rc != 0 ? rc : assign_numbers(c);
    if (rc != 0 || schema_subject_version(c->subject, c->version, true) != NULL)
        return rc;
    if (c->subject != NULL && c->subject->version_count >= metadata_limit(c->m, LIMIT_SUBJECT_VERSIONS))
        return reject_at_limit(c, LIMIT_SUBJECT_VERSIONS);
    bool is_new = metadata_schema(c->m, c->schema.id) == NULL;
    return check_space(c, schema_version_cost(&c->schema) + (is_new ? schema_cost(&c->schema) : 0));
}

static bool takes_initial_level(const struct schema_tables *t, const struct schema_subject *s)
{
    return s->compatibility == SCHEMA_COMPATIBILITY_UNSET &&
           t->global.compatibility == SCHEMA_COMPATIBILITY_UNSET && schema_subject_latest(s, false) == NULL;
}

/* ---- deletion ---- */

static bool deletes(const Flotilla__ChangeSchemas *change, const char *subject, int32_t version)
{
    return (change->version == 0 || change->version == version) && strcmp(change->subject, subject) == 0;
}

/* A soft-deleted schema can still be read by its id, so it prevents the permanent deletion of its references.
 */
static int check_referrer(const struct check *c, const char *subject, const struct schema_version *v)
{
    if ((v->is_deleted && c->change->action == SCHEMA_DELETE_SOFTLY) ||
        deletes(c->change, subject, v->version))
        return 0;
    for (size_t i = 0; i < v->schema->reference_count; i++) {
        const struct schema_reference *r = &v->schema->references[i];
        if (deletes(c->change, r->subject, r->version))
            return reject(c, ERR_IN_USE, "the schema with id %d refers to version %d: delete it%s first",
                          v->schema->id, r->version, v->is_deleted ? " permanently" : "");
    }
    return 0;
}

static bool has_target(const struct check *c, bool deleted)
{
    return c->change->version == 0 ? schema_subject_latest(c->subject, deleted) != NULL
                                   : schema_subject_version(c->subject, c->change->version, deleted) != NULL;
}

static int check_deletion(const struct check *c)
{
    bool is_permanent = c->change->action == SCHEMA_DELETE_PERMANENTLY;
    if (schema_subject_latest(c->subject, is_permanent) == NULL)
        return reject(c, ERR_UNKNOWN_SCHEMA_SUBJECT, "there is no subject %s", c->change->subject);
    if (!has_target(c, is_permanent))
        return reject(c, ERR_UNKNOWN_SCHEMA_VERSION, "the subject has no version %d", c->change->version);
    if (is_permanent && has_target(c, false))
        return reject(c, ERR_UNSAFE, "a permanent deletion requires a soft deletion first");
    int rc = 0;
    for (size_t i = 0; i < metadata_schema_subject_count(c->m); i++) {
        const struct schema_subject *s = metadata_schema_subject_at(c->m, i);
        for (size_t j = 0; rc == 0 && j < s->version_count; j++)
            rc = check_referrer(c, s->name, &s->versions[j]);
    }
    return rc;
}

static void delete_versions(struct schema_tables *t, struct schema_subject *s,
                            const Flotilla__ChangeSchemas *change)
{
    for (size_t i = s->version_count; i-- > 0;) {
        if (!deletes(change, s->name, s->versions[i].version))
            continue;
        if (change->action == SCHEMA_DELETE_PERMANENTLY)
            schema_tables_remove_version(t, s, i);
        else
            s->versions[i].is_deleted = true;
    }
    /* As in Confluent's registry, the settings end with the last visible version. */
    if (change->action == SCHEMA_DELETE_SOFTLY && schema_subject_latest(s, false) == NULL) {
        s->compatibility = SCHEMA_COMPATIBILITY_UNSET;
        s->mode = SCHEMA_MODE_UNSET;
    }
}

/* ---- settings ---- */

static int check_setting(const struct check *c, unsigned limit)
{
    if (c->change->setting >= limit)
        return reject(c, ERR_INVALID_ARGUMENT, "unknown compatibility level or mode");
    return c->change->setting != 0 ? check_space(c, 0) : 0;
}

static bool affects_versions(const struct check *c)
{
    for (size_t i = 0; is_global(c->change) && i < metadata_schema_subject_count(c->m); i++)
        if (schema_subject_latest(metadata_schema_subject_at(c->m, i), false) != NULL)
            return true;
    return schema_subject_latest(c->subject, false) != NULL;
}

static int check_mode(const struct check *c)
{
    if (c->change->setting == SCHEMA_IMPORT && c->mode != SCHEMA_IMPORT && !c->change->force &&
        affects_versions(c))
        return reject(c, ERR_PERMISSION, "versions exist already, so IMPORT mode must be forced");
    return check_setting(c, SCHEMA_MODES);
}

/* ---- the command ---- */

static int check_change(struct check *c)
{
    const char *name = c->change->subject;
    if (!is_global(c->change) && !schema_subject_name_is_valid(name))
        return reject(c, ERR_INVALID_ARGUMENT, "a subject has 1 to %d bytes and no control characters",
                      SCHEMA_SUBJECT_MAX);
    if (c->change->revision != metadata_schema_revision(c->m, name))
        return reject(c, ERR_CONFLICT, "the subject was changed meanwhile: try again");
    c->subject = metadata_schema_subject(c->m, name);
    c->mode = metadata_schema_mode(c->m, name);
    if ((c->mode == SCHEMA_READONLY || c->mode == SCHEMA_READONLY_OVERRIDE) &&
        c->change->action != SCHEMA_SET_MODE)
        return reject(c, ERR_PERMISSION, "the %s is in read-only mode",
                      is_global(c->change) ? "registry" : "subject");
    switch (c->change->action) {
    case SCHEMA_REGISTER:
        return check_registration(c);
    case SCHEMA_DELETE_SOFTLY:
    case SCHEMA_DELETE_PERMANENTLY:
        return check_deletion(c);
    case SCHEMA_SET_COMPATIBILITY:
        return check_setting(c, SCHEMA_COMPATIBILITIES);
    case SCHEMA_SET_MODE:
        return check_mode(c);
    default:
        return reject(c, ERR_UNSUPPORTED_VERSION, "unknown change of the schema registry");
    }
}

int schemas_check(const struct metadata *m, const Flotilla__ChangeSchemas *change, struct error *error)
{
    struct check c = {.m = m, .change = change, .error = error};
    return schemas_receipt(m, change->id) != NULL ? 0 : check_change(&c);
}

int command_change_schemas(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__ChangeSchemas *change = message->change_schemas;
    if (schemas_receipt(m, change->id) != NULL)
        return 0;
    struct check c = {.m = m, .change = change};
    int rc = check_change(&c);
    if (rc != 0)
        return rc;
    struct schema_tables *t = m->schemas;
    struct schema_subject *s = schema_tables_put_subject(t, change->subject);
    if (change->action == SCHEMA_REGISTER && takes_initial_level(t, s))
        s->compatibility = change->setting;
    if (change->action == SCHEMA_REGISTER)
        schema_tables_put_version(
            t, s,
            (struct schema_version){c.version, false, schema_tables_put(t, &c.schema), change->creator});
    else if (change->action == SCHEMA_SET_COMPATIBILITY)
        s->compatibility = change->setting;
    else if (change->action == SCHEMA_SET_MODE)
        s->mode = change->setting;
    else
        delete_versions(t, s, change);
    if (s->creator == 0)
        s->creator = change->creator;
    s->changed = m->version + 1;
    schema_tables_prune(t, s);
    schema_tables_put_receipt(t, (struct schema_receipt){change->id, c.schema.id, c.version});
    return 0;
}
