/* Units of compilation and their cache. */
#include "node/cluster/schemas/compiler.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"
#include <stdatomic.h>
#include <stdlib.h>

enum { MEMORY_PER_UNIT = 10 << 10, MILLION = 1000 * 1000 };

/* The libraries do not report their memory, so it is estimated from the text and from the steps of the
 * compilation. The text alone would miss built-in imports and the expansion of patterns. The factors are the
 * worst cases that unit/service/schemas/compiler measures. */
static const struct {
    size_t memory_per_text_byte, memory_per_step;
    int64_t steps_max;
} costs[SCHEMA_TYPES] = {
    [SCHEMA_AVRO] = {80, 4, 20 * MILLION},
    [SCHEMA_PROTOBUF] = {4, 6, 20 * MILLION},
    [SCHEMA_JSON] = {4, 44, 3 * MILLION},
};

struct dependency {
    const struct schema_reference *reference;
    const struct schema_meta *schema;
    bool is_stored;
};

struct schema_unit {
    unsigned refs;
    struct schema_meta schema;
    struct dependency *dependencies; /* Each comes after those that it refers to. */
    size_t dependency_count;
    size_t text_bytes;
    _Atomic(void *) compiled;
    _Atomic(struct schema_problem *) failure; /* Kept, so that not every record repeats the attempt. */
    atomic_size_t compile_steps;

    struct schema_compiler *cache; /* NULL unless the unit is in it. */
    size_t charged_bytes;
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

static void update_charge(struct schema_unit *unit);

struct seen_name {
    UT_hash_handle hh;
};

struct resolution {
    const struct metadata *metadata;
    const struct schema_meta *planned;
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
        bool is_stored = r->planned == NULL || reference->version >= 0;
        const struct schema_meta *target =
            is_stored ? metadata_schema(r->metadata, reference->id) : &r->planned[-1 - reference->version];
        if (!resolve(r, target))
            return false;
        unit->dependencies =
            memory_realloc(unit->dependencies, (unit->dependency_count + 1) * sizeof(struct dependency));
        unit->dependencies[unit->dependency_count++] =
            (struct dependency){reference, is_stored ? schema_meta_ref(target) : target, is_stored};
    }
    unit->text_bytes += schema->size;
    return unit->text_bytes <= SCHEMA_UNIT_BYTES_MAX;
}

struct schema_unit *schema_unit_create(const struct metadata *m, const struct schema_meta *schema)
{
    return schema_unit_create_planned(m, schema, NULL);
}

struct schema_unit *schema_unit_create_planned(const struct metadata *m, const struct schema_meta *schema,
                                               const struct schema_meta *planned)
{
    struct schema_unit *unit = memory_alloc(sizeof(*unit));
    *unit = (struct schema_unit){.refs = 1, .schema = *schema};
    struct resolution r = {.metadata = m, .planned = planned, .unit = unit};
    bool fits = resolve(&r, schema);
    HASH_CLEAR(hh, r.seen);
    if (fits)
        return unit;
    schema_unit_unref(unit);
    return NULL;
}

void schema_unit_unref(struct schema_unit *unit)
{
    if (unit != NULL && unit->cache != NULL)
        update_charge(unit); /* The holder may have compiled it. */
    if (unit == NULL || --unit->refs > 0)
        return;
    if (unit->compiled != NULL)
        schema_format_of(unit->schema.type)->destroy(unit->compiled);
    for (size_t i = 0; i < unit->dependency_count; i++)
        if (unit->dependencies[i].is_stored)
            schema_meta_unref(unit->dependencies[i].schema);
    if (unit->stored != NULL)
        schema_meta_unref(unit->stored);
    free(unit->failure);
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
    struct schema_problem *failure = atomic_load(&unit->failure);
    if (failure != NULL) {
        *problem = *failure;
        return NULL;
    }

    struct schema_source sources[SCHEMA_UNIT_REFERENCES_MAX + 1];
    for (size_t i = 0; i < unit->dependency_count; i++) {
        const struct dependency *d = &unit->dependencies[i];
        sources[i] = (struct schema_source){d->reference->name, d->schema->text, d->schema->size};
    }
    sources[unit->dependency_count] = (struct schema_source){"", unit->schema.text, unit->schema.size};
    const struct schema_format *format = schema_format_of(unit->schema.type);
    int64_t steps_max = costs[unit->schema.type].steps_max;
    struct schema_work work = {.steps_left = steps_max};
    if (format->compile(sources, unit->dependency_count + 1, &compiled, &work) != 0) {
        struct schema_problem *copy = memory_alloc(sizeof(*copy));
        *problem = *copy = work.problem;
        if (!atomic_compare_exchange_strong(&unit->failure, &failure, copy))
            free(copy);
        return NULL;
    }
    atomic_store(&unit->compile_steps, (size_t)(steps_max - work.steps_left));
    if (atomic_compare_exchange_strong(&unit->compiled, &existing, compiled))
        return compiled;
    format->destroy(compiled); /* Another thread was faster. */
    return existing;
}

/* ---- the cache ---- */

size_t schema_unit_memory(const struct schema_unit *unit)
{
    return MEMORY_PER_UNIT + unit->text_bytes * costs[unit->schema.type].memory_per_text_byte +
           atomic_load(&unit->compile_steps) * costs[unit->schema.type].memory_per_step;
}

/* PCRE2 copies a group for each of its counted repetitions, up to its limit on a compiled pattern. */
static size_t patterns_memory(const struct schema_meta *schema)
{
    enum { PATTERN_BYTES_MAX = 64 << 10 };
    size_t bytes = 0;
    for (size_t i = 1; schema->type == SCHEMA_JSON && i < schema->size; i++)
        bytes += schema->text[i - 1] == ')' && schema->text[i] == '{' ? PATTERN_BYTES_MAX : 0;
    return bytes;
}

size_t schema_unit_compile_memory(const struct schema_unit *unit)
{
    enum { BYTES_PER_TEXT_BYTE = 128 };
    if (atomic_load(&unit->compiled) != NULL || atomic_load(&unit->failure) != NULL)
        return 0;
    size_t bytes = unit->text_bytes * BYTES_PER_TEXT_BYTE + patterns_memory(&unit->schema);
    for (size_t i = 0; i < unit->dependency_count; i++)
        bytes += patterns_memory(unit->dependencies[i].schema);
    return bytes;
}

size_t schema_unit_parse_memory(const struct schema_unit *unit)
{
    if (unit->schema.type == SCHEMA_PROTOBUF)
        return 0;
    size_t bytes = json_text_memory(unit->schema.text, unit->schema.size);
    for (size_t i = 0; i < unit->dependency_count; i++)
        bytes += json_text_memory(unit->dependencies[i].schema->text, unit->dependencies[i].schema->size);
    return bytes;
}

static void evict_oldest(struct schema_compiler *compiler)
{
    struct schema_unit *unit = LIST_ITEM(list_first(&compiler->by_use), struct schema_unit, node);
    list_remove(&unit->node);
    HASH_DEL(compiler->units, unit);
    compiler->bytes -= unit->charged_bytes;
    unit->cache = NULL;
    schema_unit_unref(unit);
}

/* The caller must hold a reference, because this may evict the unit. */
static void update_charge(struct schema_unit *unit)
{
    struct schema_compiler *compiler = unit->cache;
    size_t bytes = schema_unit_memory(unit);
    compiler->bytes += bytes - unit->charged_bytes;
    unit->charged_bytes = bytes;
    while (compiler->bytes > compiler->bytes_max && HASH_COUNT(compiler->units) > 1)
        evict_oldest(compiler);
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
        unit->cache = compiler;
        HASH_ADD_PTR(compiler->units, stored, unit);
    }
    list_push(&compiler->by_use, &unit->node);
    unit->refs++;
    update_charge(unit);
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
