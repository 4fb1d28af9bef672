/* Converts the schema registry to and from its protobuf records. */
#include "node/base/assert.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "proto/error.h"
#include <string.h>

/* ---- encoding ---- */

static void *allocate(struct arena *arena, size_t size)
{
    void *memory = arena_alloc(arena, size);
    ASSERT(memory != NULL);
    return memory;
}

static void *new_record(struct arena *arena, const ProtobufCMessageDescriptor *type)
{
    void *record = allocate(arena, type->sizeof_message);
    protobuf_c_message_init(type, record);
    return record;
}

Flotilla__SchemaRecord *schema_encode(const struct schema_meta *schema, struct arena *arena)
{
    Flotilla__SchemaRecord *record = new_record(arena, &flotilla__schema_record__descriptor);
    record->id = schema->id;
    record->type = schema->type;
    record->text = (ProtobufCBinaryData){schema->size, (uint8_t *)schema->text};
    record->references = allocate(arena, schema->reference_count * sizeof(void *));
    for (size_t i = 0; i < schema->reference_count; i++) {
        Flotilla__SchemaReferenceRecord *r =
            new_record(arena, &flotilla__schema_reference_record__descriptor);
        r->name = (char *)schema->references[i].name;
        r->subject = (char *)schema->references[i].subject;
        r->version = schema->references[i].version;
        r->id = schema->references[i].id;
        record->references[record->n_references++] = r;
    }
    return record;
}

static Flotilla__SchemaSubjectRecord *encode_subject(const struct schema_subject *s, struct arena *arena)
{
    Flotilla__SchemaSubjectRecord *record = new_record(arena, &flotilla__schema_subject_record__descriptor);
    record->name = s->name;
    record->revision = s->changed;
    record->compatibility = s->compatibility;
    record->mode = s->mode;
    record->creator = s->creator;
    record->versions = allocate(arena, s->version_count * sizeof(void *));
    for (size_t i = 0; i < s->version_count; i++) {
        Flotilla__SchemaVersionRecord *v = new_record(arena, &flotilla__schema_version_record__descriptor);
        v->version = s->versions[i].version;
        v->creator = s->versions[i].creator;
        v->id = s->versions[i].schema->id;
        v->is_deleted = s->versions[i].is_deleted;
        record->versions[record->n_versions++] = v;
    }
    return record;
}

Flotilla__SchemasSnapshot *schemas_encode(const struct schema_tables *t, struct arena *arena)
{
    Flotilla__SchemasSnapshot *snapshot = new_record(arena, &flotilla__schemas_snapshot__descriptor);
    snapshot->last_id = t->last_id;
    snapshot->global = encode_subject(&t->global, arena);
    snapshot->schemas = allocate(arena, t->by_id.count * sizeof(void *));
    for (size_t i = 0; i < t->by_id.count; i++)
        snapshot->schemas[snapshot->n_schemas++] = schema_encode(t->by_id.items[i], arena);
    snapshot->subjects = allocate(arena, t->subjects.count * sizeof(void *));
    for (size_t i = 0; i < t->subjects.count; i++)
        snapshot->subjects[snapshot->n_subjects++] = encode_subject(t->subjects.items[i], arena);
    snapshot->receipts = allocate(arena, t->receipt_count * sizeof(void *));
    for (size_t i = 0; i < t->receipt_count; i++) {
        Flotilla__SchemaReceipt *r = new_record(arena, &flotilla__schema_receipt__descriptor);
        r->change_id = t->receipts[i].change_id;
        r->id = t->receipts[i].id;
        r->version = t->receipts[i].version;
        snapshot->receipts[snapshot->n_receipts++] = r;
    }
    return snapshot;
}

/* ---- decoding ---- */

static bool is_within_limits(const Flotilla__SchemaRecord *record)
{
    for (size_t i = 0; i < record->n_references; i++)
        if (strlen(record->references[i]->name) > SCHEMA_REFERENCE_NAME_MAX)
            return false;
    return record->text.len <= SCHEMA_STORED_TEXT_MAX && record->n_references <= SCHEMA_REFERENCES_MAX;
}

int schema_check_size(const Flotilla__SchemaRecord *record, struct error *error)
{
    if (record == NULL || is_within_limits(record))
        return 0;
    return error_set(error, ERR_TOO_LARGE,
                     "a schema is limited to %d bytes, and to %d references with names of %d bytes",
                     SCHEMA_STORED_TEXT_MAX, SCHEMA_REFERENCES_MAX, SCHEMA_REFERENCE_NAME_MAX);
}

bool schema_decode(const Flotilla__SchemaRecord *record, struct schema_meta *schema,
                   struct schema_reference references[SCHEMA_REFERENCES_MAX])
{
    if (record->id < 0 || record->type >= SCHEMA_TYPES || !is_within_limits(record))
        return false;
    for (size_t i = 0; i < record->n_references; i++) {
        const Flotilla__SchemaReferenceRecord *r = record->references[i];
        references[i] = (struct schema_reference){r->name, r->subject, r->version, r->id};
    }
    const char *text = record->text.len > 0 ? (const char *)record->text.data : "";
    *schema = (struct schema_meta){record->id,       record->type, text,
                                   record->text.len, references,   record->n_references};
    return true;
}

static bool restore_schema(struct metadata *m, const Flotilla__SchemaRecord *record)
{
    struct schema_meta schema;
    struct schema_reference references[SCHEMA_REFERENCES_MAX];
    if (!schema_decode(record, &schema, references) || schema.id <= m->schemas->last_id)
        return false;
    schema_tables_put(m->schemas, &schema);
    return true;
}

static bool restore_settings(struct schema_subject *s, const Flotilla__SchemaSubjectRecord *record)
{
    s->changed = record->revision;
    s->compatibility = record->compatibility;
    s->mode = record->mode;
    s->creator = record->creator;
    return record->compatibility < SCHEMA_COMPATIBILITIES && record->mode < SCHEMA_MODES;
}

static bool restore_subject(struct metadata *m, const Flotilla__SchemaSubjectRecord *record)
{
    if (!schema_subject_name_is_valid(record->name) || metadata_schema_subject(m, record->name) != NULL)
        return false;
    struct schema_subject *s = schema_tables_put_subject(m->schemas, record->name);
    for (size_t i = 0; i < record->n_versions; i++) {
        const Flotilla__SchemaVersionRecord *r = record->versions[i];
        const struct schema_version v = {r->version, r->is_deleted, metadata_schema(m, r->id), r->creator};
        if (v.schema == NULL || v.version <= (i > 0 ? record->versions[i - 1]->version : 0))
            return false;
        schema_tables_put_version(m->schemas, s, v);
    }
    return restore_settings(s, record);
}

/* Returns true if every schema has a subject, and every reference a version. */
static bool links_hold(const struct metadata *m)
{
    for (size_t i = 0; i < m->schemas->by_id.count; i++) {
        const struct schema_meta *schema = m->schemas->by_id.items[i];
        if (schema_meta_subject_at(schema, 0) == NULL)
            return false;
        for (size_t j = 0; j < schema->reference_count; j++)
            if (!schema_reference_holds(m, &schema->references[j]))
                return false;
    }
    return true;
}

int schemas_restore(struct metadata *m, const Flotilla__SchemasSnapshot *snapshot)
{
    struct schema_tables *t = m->schemas;
    bool is_valid = snapshot->global != NULL && restore_settings(&t->global, snapshot->global);
    for (size_t i = 0; is_valid && i < snapshot->n_schemas; i++)
        is_valid = restore_schema(m, snapshot->schemas[i]);
    for (size_t i = 0; is_valid && i < snapshot->n_subjects; i++)
        is_valid = restore_subject(m, snapshot->subjects[i]);
    if (!is_valid || snapshot->last_id < t->last_id || !links_hold(m))
        return ERR_CORRUPT;
    t->last_id = snapshot->last_id;
    for (size_t i = 0; i < snapshot->n_receipts; i++) {
        const Flotilla__SchemaReceipt *r = snapshot->receipts[i];
        schema_tables_put_receipt(t, (struct schema_receipt){r->change_id, r->id, r->version});
    }
    return 0;
}
