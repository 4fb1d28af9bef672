/* Stores and looks up schemas, subjects and versions. */
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* The fixed costs exceed the encoded sizes, so that the limit also bounds memory and the length of scans. */
enum { OBJECT_BYTES = 256, LINK_BYTES = 32 };

struct use {
    const struct schema_subject *subject;
    size_t versions; /* The subject's versions that have the schema. */
};

/* One allocation, in which the strings follow the references. */
struct stored_schema {
    struct schema_meta meta;
    size_t holders;         /* The tables, and the callers of schema_meta_ref. */
    struct sorted_set uses; /* Of struct use, by subject. It belongs to the tables. */
    struct schema_reference references[];
};

static struct stored_schema *stored(const struct schema_meta *schema)
{
    return (struct stored_schema *)schema;
}

/* ---- orders ---- */

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

static int compare_references(const struct schema_reference *a, const struct schema_reference *b)
{
    int order = COMPARE(a->version, b->version);
    order = order != 0 ? order : strcmp(a->subject, b->subject);
    return order != 0 ? order : strcmp(a->name, b->name);
}

static int compare_content(const void *key, const void *item)
{
    const struct schema_meta *a = key, *b = item;
    int order = COMPARE(a->size, b->size);
    order = order != 0 ? order : COMPARE(a->type, b->type);
    order = order != 0 ? order : COMPARE(a->reference_count, b->reference_count);
    order = order != 0 ? order : memcmp(a->text, b->text, a->size);
    for (size_t i = 0; order == 0 && i < a->reference_count; i++)
        order = compare_references(&a->references[i], &b->references[i]);
    return order;
}

static int compare_id(const void *key, const void *item)
{
    const struct schema_meta *a = key, *b = item;
    return COMPARE(a->id, b->id);
}

static int compare_content_and_id(const void *key, const void *item)
{
    int order = compare_content(key, item);
    return order != 0 ? order : compare_id(key, item);
}

static int compare_name(const void *key, const void *item)
{
    return strcmp(key, ((const struct schema_subject *)item)->name);
}

static int compare_use(const void *key, const void *item)
{
    return compare_name(key, ((const struct use *)item)->subject);
}

static int compare_version(const void *key, const void *item)
{
    return COMPARE(*(const int32_t *)key, ((const struct schema_version *)item)->version);
}

/* ---- schemas ---- */

bool schema_equals(const struct schema_meta *a, const struct schema_meta *b)
{
    return compare_content(a, b) == 0;
}

static size_t string_bytes(const struct schema_meta *schema)
{
    size_t bytes = schema->size + 1;
    for (size_t i = 0; i < schema->reference_count; i++)
        bytes += strlen(schema->references[i].name) + strlen(schema->references[i].subject) + 2;
    return bytes;
}

size_t schema_cost(const struct schema_meta *schema)
{
    return OBJECT_BYTES + string_bytes(schema);
}

static const char *append_string(char **at, const char *text, size_t size)
{
    char *copy = memcpy(*at, text, size);
    copy[size] = '\0';
    *at += size + 1;
    return copy;
}

static struct schema_meta *copy_schema(const struct schema_meta *schema)
{
    size_t count = schema->reference_count;
    struct stored_schema *s =
        memory_alloc(sizeof *s + count * sizeof s->references[0] + string_bytes(schema));
    char *strings = (char *)(s->references + count);
    *s = (struct stored_schema){.meta = *schema, .holders = 1};
    s->meta.text = append_string(&strings, schema->text, schema->size);
    s->meta.references = s->references;
    for (size_t i = 0; i < count; i++) {
        struct schema_reference r = schema->references[i];
        r.name = append_string(&strings, r.name, strlen(r.name));
        r.subject = append_string(&strings, r.subject, strlen(r.subject));
        s->references[i] = r;
    }
    return &s->meta;
}

const struct schema_meta *schema_meta_ref(const struct schema_meta *schema)
{
    stored(schema)->holders++;
    return schema;
}

void schema_meta_unref(const struct schema_meta *schema)
{
    if (schema != NULL && --stored(schema)->holders == 0)
        free(stored(schema));
}

const struct schema_meta *schema_tables_put(struct schema_tables *t, const struct schema_meta *schema)
{
    struct schema_meta *s = sorted_set_find(&t->by_id, schema, compare_id);
    if (s != NULL)
        return s;
    s = copy_schema(schema);
    sorted_set_insert(&t->by_id, s, compare_id, s);
    sorted_set_insert(&t->by_content, s, compare_content_and_id, s);
    t->bytes += schema_cost(s);
    if (s->id > t->last_id)
        t->last_id = s->id;
    return s;
}

const struct schema_meta *schema_tables_find(const struct schema_tables *t, const struct schema_meta *schema)
{
    return sorted_set_find(&t->by_content, schema, compare_content);
}

const struct schema_meta *metadata_schema(const struct metadata *m, int32_t id)
{
    return sorted_set_find(&m->schemas->by_id, &(struct schema_meta){.id = id}, compare_id);
}

size_t metadata_schema_count(const struct metadata *m)
{
    return m->schemas->by_id.count;
}

int32_t metadata_schema_last_id(const struct metadata *m)
{
    return m->schemas->last_id;
}

size_t metadata_schema_bytes(const struct metadata *m)
{
    return m->schemas->bytes;
}

/* ---- uses ---- */

static void add_use(const struct schema_meta *schema, const struct schema_subject *s)
{
    struct use *use = sorted_set_find(&stored(schema)->uses, s->name, compare_use);
    if (use == NULL) {
        use = memory_zalloc(sizeof *use);
        use->subject = s;
        sorted_set_insert(&stored(schema)->uses, s->name, compare_use, use);
    }
    use->versions++;
}

static void remove_use(const struct schema_meta *schema, const struct schema_subject *s)
{
    struct use *use = sorted_set_find(&stored(schema)->uses, s->name, compare_use);
    if (--use->versions == 0)
        free(sorted_set_remove(&stored(schema)->uses, s->name, compare_use));
}

const struct schema_subject *schema_meta_subject_at(const struct schema_meta *schema, size_t index)
{
    const struct sorted_set *uses = &stored(schema)->uses;
    return index < uses->count ? ((const struct use *)uses->items[index])->subject : NULL;
}

/* Ends the tables' hold on a schema. */
static void release_schema(void *schema)
{
    sorted_set_clear(&stored(schema)->uses, free);
    schema_meta_unref(schema);
}

/* ---- versions ---- */

size_t schema_version_cost(const struct schema_meta *schema)
{
    return LINK_BYTES * (1 + schema->reference_count);
}

const struct schema_version *schema_subject_version(const struct schema_subject *s, int32_t version,
                                                    bool deleted)
{
    if (s == NULL || s->version_count == 0)
        return NULL;
    const struct schema_version *v =
        bsearch(&version, s->versions, s->version_count, sizeof *v, compare_version);
    return v != NULL && (deleted || !v->is_deleted) ? v : NULL;
}

const struct schema_version *schema_subject_latest(const struct schema_subject *s, bool deleted)
{
    for (size_t i = s != NULL ? s->version_count : 0; i-- > 0;)
        if (deleted || !s->versions[i].is_deleted)
            return &s->versions[i];
    return NULL;
}

const struct schema_version *schema_subject_find(const struct schema_subject *s,
                                                 const struct schema_meta *schema, bool deleted)
{
    for (size_t i = s != NULL ? s->version_count : 0; i-- > 0;)
        if ((deleted || !s->versions[i].is_deleted) && schema_equals(s->versions[i].schema, schema))
            return &s->versions[i];
    return NULL;
}

bool schema_reference_holds(const struct metadata *m, const struct schema_reference *reference)
{
    const struct schema_version *v =
        schema_subject_version(metadata_schema_subject(m, reference->subject), reference->version, true);
    return v != NULL && v->schema->id == reference->id;
}

void schema_tables_put_version(struct schema_tables *t, struct schema_subject *s,
                               struct schema_version version)
{
    size_t at = s->version_count;
    while (at > 0 && s->versions[at - 1].version >= version.version)
        at--;
    if (at == s->version_count || s->versions[at].version != version.version) {
        s->versions = memory_realloc(s->versions, (s->version_count + 1) * sizeof version);
        memmove(s->versions + at + 1, s->versions + at, (s->version_count++ - at) * sizeof version);
        add_use(version.schema, s);
        t->bytes += schema_version_cost(version.schema);
    }
    s->versions[at] = version;
}

void schema_tables_remove_version(struct schema_tables *t, struct schema_subject *s, size_t index)
{
    const struct schema_meta *schema = s->versions[index].schema;
    memmove(s->versions + index, s->versions + index + 1, (--s->version_count - index) * sizeof *s->versions);
    t->bytes -= schema_version_cost(schema);
    remove_use(schema, s);
    if (stored(schema)->uses.count > 0)
        return;
    sorted_set_remove(&t->by_id, schema, compare_id);
    sorted_set_remove(&t->by_content, schema, compare_content_and_id);
    t->bytes -= schema_cost(schema);
    release_schema(stored(schema));
}

/* ---- subjects ---- */

size_t schema_subject_cost(const char *name)
{
    return OBJECT_BYTES + strlen(name);
}

struct schema_subject *schema_tables_put_subject(struct schema_tables *t, const char *name)
{
    struct schema_subject *s =
        name[0] == '\0' ? &t->global : sorted_set_find(&t->subjects, name, compare_name);
    if (s == NULL) {
        s = memory_zalloc(sizeof *s);
        s->name = memory_strdup(name);
        sorted_set_insert(&t->subjects, name, compare_name, s);
        t->bytes += schema_subject_cost(name);
    }
    return s;
}

static void free_subject(void *item)
{
    struct schema_subject *s = item;
    free(s->versions);
    free(s->name);
    free(s);
}

void schema_tables_prune(struct schema_tables *t, struct schema_subject *s)
{
    if (s == &t->global || s->version_count > 0 || s->compatibility != SCHEMA_COMPATIBILITY_UNSET ||
        s->mode != SCHEMA_MODE_UNSET)
        return;
    t->bytes -= schema_subject_cost(s->name);
    free_subject(sorted_set_remove(&t->subjects, s->name, compare_name));
}

const struct schema_subject *metadata_schema_subject(const struct metadata *m, const char *name)
{
    return name != NULL ? sorted_set_find(&m->schemas->subjects, name, compare_name) : NULL;
}

size_t metadata_schema_subject_count(const struct metadata *m)
{
    return m->schemas->subjects.count;
}

const struct schema_subject *metadata_schema_subject_at(const struct metadata *m, size_t index)
{
    return m->schemas->subjects.items[index];
}

enum schema_compatibility metadata_schema_compatibility(const struct metadata *m, const char *subject)
{
    const struct schema_subject *s = metadata_schema_subject(m, subject);
    if (s == NULL || s->compatibility == SCHEMA_COMPATIBILITY_UNSET)
        s = &m->schemas->global;
    return s->compatibility != SCHEMA_COMPATIBILITY_UNSET ? s->compatibility : SCHEMA_BACKWARD;
}

enum schema_mode metadata_schema_mode(const struct metadata *m, const char *subject)
{
    const struct schema_subject *s = metadata_schema_subject(m, subject);
    if (s == NULL || s->mode == SCHEMA_MODE_UNSET || m->schemas->global.mode == SCHEMA_READONLY_OVERRIDE)
        s = &m->schemas->global;
    return s->mode != SCHEMA_MODE_UNSET ? s->mode : SCHEMA_READWRITE;
}

uint64_t metadata_schema_revision(const struct metadata *m, const char *subject)
{
    /* Both terms are metadata versions, so each change gives a sum above all earlier ones. The lowest bit
     * separates those sums from the revisions of a missing subject. */
    const struct schema_subject *s = metadata_schema_subject(m, subject);
    return 2 * m->schemas->global.changed + (s != NULL ? 2 * s->changed + 1 : 0);
}

/* ---- receipts ---- */

void schema_tables_put_receipt(struct schema_tables *t, struct schema_receipt receipt)
{
    if (t->receipt_count == SCHEMA_RECEIPTS_MAX)
        memmove(t->receipts, t->receipts + 1, --t->receipt_count * sizeof receipt);
    t->receipts[t->receipt_count++] = receipt;
}

const struct schema_receipt *schemas_receipt(const struct metadata *m, uint64_t change_id)
{
    for (size_t i = m->schemas->receipt_count; i-- > 0;)
        if (m->schemas->receipts[i].change_id == change_id)
            return &m->schemas->receipts[i];
    return NULL;
}

void schema_tables_close(struct schema_tables *t)
{
    sorted_set_clear(&t->by_id, release_schema);
    sorted_set_clear(&t->by_content, NULL);
    sorted_set_clear(&t->subjects, free_subject);
}
