/* The state of the schema registry, which is part of the cluster metadata (decision 49).
 *
 * A subject is a list of versions, each of which points to a schema. This module never parses a schema: two
 * schemas are equal if their types, texts and references are. Invariants:
 *
 * - A schema exists for as long as a version has it, including a soft-deleted one.
 * - An id is assigned only once, and equal schemas share it. Only an import chooses its own id.
 * - Every reference names a stored version, so every stored schema can be compiled.
 *
 * A returned pointer is valid until the next apply or restore. Lookups return NULL if there is no match. */
#ifndef CLUSTER_METADATA_SCHEMAS_SCHEMAS_H
#define CLUSTER_METADATA_SCHEMAS_SCHEMAS_H

#include "node/cluster/metadata/topic_config.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct metadata;

/* These limits decide whether a command succeeds, so changing one changes the format. */
enum {
    SCHEMA_REFERENCE_NAME_MAX = 1024,     /* Bytes in the name of a reference. */
    SCHEMA_REFERENCES_MAX = 100,          /* Direct references of one schema. */
    SCHEMA_IMPORTED_NUMBER_MAX = 1 << 30, /* An import cannot use up the ids or the version numbers. */
    SCHEMA_STORED_TEXT_MAX = 1 << 20,
};

/* The values of these enums are stored in the metadata log. */
enum schema_type { SCHEMA_AVRO = 0, SCHEMA_PROTOBUF = 1, SCHEMA_JSON = 2, SCHEMA_TYPES };
enum schema_compatibility {
    SCHEMA_COMPATIBILITY_UNSET = 0,
    SCHEMA_NONE = 1,
    SCHEMA_BACKWARD = 2, /* The default. */
    SCHEMA_BACKWARD_TRANSITIVE = 3,
    SCHEMA_FORWARD = 4,
    SCHEMA_FORWARD_TRANSITIVE = 5,
    SCHEMA_FULL = 6,
    SCHEMA_FULL_TRANSITIVE = 7,
    SCHEMA_COMPATIBILITIES,
};
enum schema_mode {
    SCHEMA_MODE_UNSET = 0,
    SCHEMA_READWRITE = 1, /* The default. */
    SCHEMA_READONLY = 2,
    SCHEMA_READONLY_OVERRIDE = 3, /* As the global mode, it overrides the modes of the subjects. */
    SCHEMA_IMPORT = 4,
    SCHEMA_MODES,
};
enum schema_action {
    SCHEMA_REGISTER = 1,
    SCHEMA_DELETE_SOFTLY = 2,
    SCHEMA_DELETE_PERMANENTLY = 3,
    SCHEMA_SET_COMPATIBILITY = 4,
    SCHEMA_SET_MODE = 5,
};

struct schema_reference {
    const char *name;
    const char *subject;
    int32_t version;
    int32_t id; /* The schema of that version. */
};

struct schema_meta {
    int32_t id;
    enum schema_type type;
    const char *text; /* In a stored schema, a zero byte follows it. */
    size_t size;
    const struct schema_reference *references;
    size_t reference_count;
};

struct schema_version {
    int32_t version;
    bool is_deleted; /* Soft-deleted. */
    const struct schema_meta *schema;
    uint64_t creator; /* A user_tag, or 0. */
};

/* A subject exists for as long as it has a version or a setting. */
struct schema_subject {
    char *name;
    enum schema_compatibility compatibility; /* The subject's own settings, which may be unset. */
    enum schema_mode mode;
    struct schema_version *versions; /* In ascending order. */
    size_t version_count;
    uint64_t creator; /* A user_tag, or 0. */
    uint64_t changed; /* Private: see metadata_schema_revision. */
};

const struct schema_meta *metadata_schema(const struct metadata *m, int32_t id);
size_t metadata_schema_count(const struct metadata *m);
int32_t metadata_schema_last_id(const struct metadata *m); /* The highest that a schema has ever had, or 0. */
/* Returns an upper bound on the size of all schemas, subjects and versions in a snapshot. */
size_t metadata_schema_bytes(const struct metadata *m);

const struct schema_subject *metadata_schema_subject(const struct metadata *m, const char *name);
/* Iterate over the subjects in name order. */
size_t metadata_schema_subject_count(const struct metadata *m);
const struct schema_subject *metadata_schema_subject_at(const struct metadata *m, size_t index);
/* Iterates over the subjects that have a stored schema, in name order, until the result is NULL. */
const struct schema_subject *schema_meta_subject_at(const struct schema_meta *schema, size_t index);

/* Return the setting in effect, which is never unset. A NULL subject selects the global one. */
enum schema_compatibility metadata_schema_compatibility(const struct metadata *m, const char *subject);
enum schema_mode metadata_schema_mode(const struct metadata *m, const char *subject);
/* Returns a number that is equal at two times, or on two nodes, only if the subject has the same versions and
 * the same settings in effect. The subject may be missing or NULL. */
uint64_t metadata_schema_revision(const struct metadata *m, const char *subject);

/* These lookups accept a NULL subject. They skip soft-deleted versions unless `deleted` is true. */
const struct schema_version *schema_subject_version(const struct schema_subject *s, int32_t version,
                                                    bool deleted);
const struct schema_version *schema_subject_latest(const struct schema_subject *s, bool deleted);
/* Returns the latest version whose schema equals `schema`, regardless of its id. */
const struct schema_version *schema_subject_find(const struct schema_subject *s,
                                                 const struct schema_meta *schema, bool deleted);

/* Keep a stored schema beyond changes of the metadata. It is immutable, so a worker thread may read it, but
 * only the event loop may call these functions. */
const struct schema_meta *schema_meta_ref(const struct schema_meta *schema);
void schema_meta_unref(const struct schema_meta *schema);

#endif
