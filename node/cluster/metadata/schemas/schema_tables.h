/* The private data structures behind schemas.h, and the command that changes them. */
#ifndef CLUSTER_METADATA_SCHEMAS_SCHEMA_TABLES_H
#define CLUSTER_METADATA_SCHEMAS_SCHEMA_TABLES_H

#include "node/base/sorted_set.h"
#include "node/cluster/metadata/metadata.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/schemas/schemas.h"
#include "proto/arena.h"
#include "proto/error.h"

enum { SCHEMA_RECEIPTS_MAX = 256 };

struct schema_receipt {
    uint64_t change_id;
    int32_t id, version; /* The result of a registration. */
};

/* A zeroed struct is an empty registry. */
struct schema_tables {
    struct sorted_set by_id;      /* Of struct schema_meta. */
    struct sorted_set by_content; /* The same schemas. Equal ones, which imports can add, are in id order. */
    struct sorted_set subjects;   /* By name. */
    struct schema_subject global; /* Holds the global settings. */
    int32_t last_id;
    size_t bytes;
    struct schema_receipt receipts[SCHEMA_RECEIPTS_MAX]; /* The most recent changes, oldest first. */
    size_t receipt_count;
};

/* ---- schema_tables.c ---- */

bool schema_equals(const struct schema_meta *a, const struct schema_meta *b);
/* Returns false if the version that `reference` names is missing or has another schema. */
bool schema_reference_holds(const struct metadata *m, const struct schema_reference *reference);

/* Return the bytes that an object counts against LIMIT_REGISTRY_BYTES. */
size_t schema_cost(const struct schema_meta *schema);
size_t schema_version_cost(const struct schema_meta *schema);
size_t schema_subject_cost(const char *name);

/* Returns the equal schema with the lowest id, or NULL. */
const struct schema_meta *schema_tables_find(const struct schema_tables *t, const struct schema_meta *schema);
/* Returns the schema with the id of `schema`, which it copies if there is none. */
const struct schema_meta *schema_tables_put(struct schema_tables *t, const struct schema_meta *schema);
/* Returns the subject, which it adds if necessary. The empty name selects the global settings. */
struct schema_subject *schema_tables_put_subject(struct schema_tables *t, const char *name);
/* Adds a version. If the number exists, it must have the same schema, and only `is_deleted` changes. */
void schema_tables_put_version(struct schema_tables *t, struct schema_subject *s,
                               struct schema_version version);
/* Also removes the schema, unless another version has it. */
void schema_tables_remove_version(struct schema_tables *t, struct schema_subject *s, size_t index);
/* Removes the subject if it has neither versions nor settings. */
void schema_tables_prune(struct schema_tables *t, struct schema_subject *s);
void schema_tables_put_receipt(struct schema_tables *t, struct schema_receipt receipt);
void schema_tables_close(struct schema_tables *t);
/* Returns the result of a recently applied change, or NULL. */
const struct schema_receipt *schemas_receipt(const struct metadata *m, uint64_t change_id);

/* ---- schema_apply.c ---- */

/* Returns what applying the change would return (cluster/operations/schema_changes.h), and explains an error.
 */
int schemas_check(const struct metadata *m, const Flotilla__ChangeSchemas *change, struct error *error);

/* ---- schema_records.c ---- */

/* The results point into the first argument and into the arena, which must have no limit. */
Flotilla__SchemaRecord *schema_encode(const struct schema_meta *schema, struct arena *arena);
Flotilla__SchemasSnapshot *schemas_encode(const struct schema_tables *t, struct arena *arena);
/* Returns 0 or ERR_TOO_LARGE. */
int schema_check_size(const Flotilla__SchemaRecord *record, struct error *error);
/* Fills `schema`, which then points into the other arguments. Returns false if the record is invalid. */
bool schema_decode(const Flotilla__SchemaRecord *record, struct schema_meta *schema,
                   struct schema_reference references[SCHEMA_REFERENCES_MAX]);
/* Fills the empty registry of `m`. Returns 0 or ERR_CORRUPT. */
int schemas_restore(struct metadata *m, const Flotilla__SchemasSnapshot *snapshot);

command_apply_fn command_change_schemas;

#endif
