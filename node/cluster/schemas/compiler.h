/* Resolves the references of schemas, compiles them, and caches the stored schemas in compiled form.
 *
 * The event loop obtains a unit, which holds a schema and everything that it refers to, and passes it to a
 * worker thread, which compiles it on first use. Units are reference-counted, and stay valid after their
 * schemas are deleted or evicted. Only schema_unit_compile and schema_unit_memory may be called outside the
 * event loop. */
#ifndef CLUSTER_SCHEMAS_COMPILER_H
#define CLUSTER_SCHEMAS_COMPILER_H

#include "node/base/metrics.h"
#include "node/cluster/metadata/schemas/schemas.h"
#include "schema/format.h"

enum {
    SCHEMA_UNIT_REFERENCES_MAX = 256, /* Direct and indirect references. */
    SCHEMA_UNIT_BYTES_MAX = 4 << 20,  /* The text of a schema and of these references. */
};

struct schema_unit;

const struct schema_format *schema_format_of(enum schema_type type);

/* The cache evicts the least recently used units, but never the last one, while its estimated memory exceeds
 * `cache_bytes`. Units may outlive it. */
struct schema_compiler *schema_compiler_create(struct metrics *metrics, size_t cache_bytes);
void schema_compiler_destroy(struct schema_compiler *compiler);

/* Returns a reference to the unit of a schema that is stored in `m`, or NULL if it exceeds a limit. */
struct schema_unit *schema_compiler_get(struct schema_compiler *compiler, const struct metadata *m,
                                        const struct schema_meta *stored);
/* Returns an uncached unit, or NULL if it exceeds a limit. The references must be stored in `m`, and what
 * `schema` points to must outlive the unit. */
struct schema_unit *schema_unit_create(const struct metadata *m, const struct schema_meta *schema);
/* Works likewise, but a reference with the version -1 - N stands for `planned[N]`, which is not stored. */
struct schema_unit *schema_unit_create_planned(const struct metadata *m, const struct schema_meta *schema,
                                               const struct schema_meta *planned);
void schema_unit_unref(struct schema_unit *unit); /* Accepts NULL. */
/* Returns the estimated bytes of the unit in compiled form. The estimate grows with the compilation. */
size_t schema_unit_memory(const struct schema_unit *unit);
/* Returns a pessimistic estimate of the bytes that schema_unit_compile adds, which is 0 once it has run. */
size_t schema_unit_compile_memory(const struct schema_unit *unit);
/* Returns the memory of the parsed JSON of the schema and its references, which is 0 for Protobuf. */
size_t schema_unit_parse_memory(const struct schema_unit *unit);

/* Returns a direct or indirect reference, or NULL after the last one. */
const struct schema_reference *schema_unit_reference(const struct schema_unit *unit, size_t index);
/* Returns the argument for the functions of the schema's format, which lives as long as the unit, or NULL and
 * a problem. Any number of worker threads may call this concurrently. Compilation has its own step limit, so
 * the outcome of the caller's work does not depend on the cache. */
const void *schema_unit_compile(struct schema_unit *unit, struct schema_problem *problem);

#endif
