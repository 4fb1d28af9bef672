/* Units of compilation and their cache. */
#include "node/service/schemas/compiler.h"
#include "node/base/memory.h"
#include <stdatomic.h>
#include <stdlib.h>

enum {
    COMPILE_STEPS = 20 * 1000 * 1000,
    /* The formats do not report their memory, so the cache estimates it from the text. */
    MEMORY_PER_SOURCE = 4096,
    MEMORY_PER_TEXT_BYTE = 32,
};

struct dependency {
    const struct schema_reference *reference;
    const struct schema_meta *schema;
};

struct schema_unit {
    unsigned refs;
    struct schema_meta schema;
    struct dependency *dependencies; /* Each comes after those that it refers to. */
    size_t dependency_count;
    size_t text_bytes;
    _Atomic(void *) compiled;

    /* The key in the cache. An id would not do, because an import can reuse that of a deleted schema. */
    const struct schema_meta *stored;
    struct list node;
    UT_hash_handle hh;
};

struct schema_compiler {
    struct schema_unit *units;
    struct list by_use; /* The least recently used unit is first. */
    size_t bytes, bytes_max;
    uint64_t misses;
    struct metric bytes_metric, misses_metric;
};

const struct schema_format *schema_format_of(enum schema_type type)
{
    static const struct schema_format *const formats[SCHEMA_TYPES] = {
        [SCHEMA_AVRO] = &schema_avro, [SCHEMA_PROTOBUF] = &schema_protobuf, [SCHEMA_JSON] = &schema_json};
    return formats[type];
}

/* ---- units ---- */

struct seen_name {
    UT_hash_handle hh;
};

struct resolution {
    const struct metadata *metadata;
    struct schema_unit *unit;
    struct seen_name *seen, slots[SCHEMA_UNIT_REFERENCES_MAX];
};

/* Adds the dependencies of `schema` depth first. As in Confluent's registry, the first reference with a name
 * defines that name. Returns false at a limit, which also bounds the recursion. */
static bool resolve(struct resolution *r, const struct schema_meta *schema)
{
    struct schema_unit *unit = r->unit;
    for (size_t i = 0; i < schema->reference_count; i++) {
        const struct schema_reference *reference = &schema->references[i];
        struct seen_name *name;
        HASH_FIND_STR(r->seen, reference->name, name);
        if (name != NULL)
            continue;
        if (HASH_COUNT(r->seen) == SCHEMA_UNIT_REFERENCES_MAX)
            return false;
        name = &r->slots[HASH_COUNT(r->seen)];
        HASH_ADD_KEYPTR(hh, r->seen, reference->name, strlen(reference->name), name);
        const struct schema_meta *target = metadata_schema(r->metadata, reference->id);
        if (!resolve(r, target))
            return false;
        unit->dependencies =
            memory_realloc(unit->dependencies, (unit->dependency_count + 1) * sizeof(struct dependency));
        unit->dependencies[unit->dependency_count++] =
            (struct dependency){reference, schema_meta_ref(target)};
    }
    unit->text_bytes += schema->size;
    return unit->text_bytes <= SCHEMA_UNIT_BYTES_MAX;
}

struct schema_unit *schema_unit_create(const struct metadata *m, const struct schema_meta *schema)
{
    struct schema_unit *unit = memory_alloc(sizeof(*unit));
    *unit = (struct schema_unit){.refs = 1, .schema = *schema};
    struct resolution r = {.metadata = m, .unit = unit};
    bool fits = resolve(&r, schema);
    HASH_CLEAR(hh, r.seen);
    if (fits)
        return unit;
    schema_unit_unref(unit);
    return NULL;
}

void schema_unit_unref(struct schema_unit *unit)
{
    if (unit == NULL || --unit->refs > 0)
        return;
    if (unit->compiled != NULL)
        schema_format_of(unit->schema.type)->destroy(unit->compiled);
    for (size_t i = 0; i < unit->dependency_count; i++)
        schema_meta_unref(unit->dependencies[i].schema);
    if (unit->stored != NULL)
        schema_meta_unref(unit->stored);
    free(unit->dependencies);
    free(unit);
}

const struct schema_reference *schema_unit_reference(const struct schema_unit *unit, size_t index)
{
    return index < unit->dependency_count ? unit->dependencies[index].reference : NULL;
}

const void *schema_unit_compile(struct schema_unit *unit, struct schema_problem *problem)
{
    void *existing = atomic_load(&unit->compiled), *compiled;
    if (existing != NULL)
        return existing;

    struct schema_source sources[SCHEMA_UNIT_REFERENCES_MAX + 1];
    for (size_t i = 0; i < unit->dependency_count; i++) {
        const struct dependency *d = &unit->dependencies[i];
        sources[i] = (struct schema_source){d->reference->name, d->schema->text, d->schema->size};
    }
    sources[unit->dependency_count] = (struct schema_source){"", unit->schema.text, unit->schema.size};
    const struct schema_format *format = schema_format_of(unit->schema.type);
    struct schema_work work = {.steps_left = COMPILE_STEPS};
    if (format->compile(sources, unit->dependency_count + 1, &compiled, &work) != 0) {
        *problem = work.problem;
        return NULL;
    }
    if (atomic_compare_exchange_strong(&unit->compiled, &existing, compiled))
        return compiled;
    format->destroy(compiled); /* Another thread was faster. */
    return existing;
}

/* ---- the cache ---- */

static size_t estimate_memory(const struct schema_unit *unit)
{
    return (unit->dependency_count + 1) * MEMORY_PER_SOURCE + unit->text_bytes * MEMORY_PER_TEXT_BYTE;
}

static void evict_oldest(struct schema_compiler *compiler)
{
    struct schema_unit *unit = LIST_ITEM(list_first(&compiler->by_use), struct schema_unit, node);
    list_remove(&unit->node);
    HASH_DEL(compiler->units, unit);
    compiler->bytes -= estimate_memory(unit);
    schema_unit_unref(unit);
}

struct schema_unit *schema_compiler_get(struct schema_compiler *compiler, const struct metadata *m,
                                        const struct schema_meta *stored)
{
    struct schema_unit *unit;
    HASH_FIND_PTR(compiler->units, &stored, unit);
    if (unit != NULL) {
        list_remove(&unit->node);
    } else {
        compiler->misses++;
        unit = schema_unit_create(m, stored);
        if (unit == NULL)
            return NULL;
        unit->stored = schema_meta_ref(stored);
        compiler->bytes += estimate_memory(unit);
        while (compiler->bytes > compiler->bytes_max && compiler->units != NULL)
            evict_oldest(compiler);
        HASH_ADD_PTR(compiler->units, stored, unit);
    }
    list_push(&compiler->by_use, &unit->node);
    unit->refs++;
    return unit;
}

static double read_bytes(void *data)
{
    const struct schema_compiler *compiler = data;
    return (double)compiler->bytes;
}

struct schema_compiler *schema_compiler_create(struct metrics *metrics, size_t cache_bytes)
{
    struct schema_compiler *compiler = memory_zalloc(sizeof(*compiler));
    compiler->bytes_max = cache_bytes;
    list_init(&compiler->by_use);
    metrics_add_gauge(metrics, &compiler->bytes_metric, "flotilla_schema_cache_bytes",
                      "Estimated memory of the cached compiled schemas.", "", read_bytes, compiler);
    metrics_add_counter(metrics, &compiler->misses_metric, "flotilla_schema_cache_misses_total",
                        "Times that a stored schema had to be compiled.", "", &compiler->misses);
    return compiler;
}

void schema_compiler_destroy(struct schema_compiler *compiler)
{
    while (compiler->units != NULL)
        evict_oldest(compiler);
    metrics_remove(&compiler->bytes_metric);
    metrics_remove(&compiler->misses_metric);
    free(compiler);
}
