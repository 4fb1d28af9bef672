/* The interface that Avro, Protobuf and JSON Schema implement. Nodes and the tool share it.
 *
 * Schemas and payloads are untrusted. No function does I/O, fetches a reference, prints, or lets an exception
 * escape. A compiled schema is immutable, so any number of threads may use it concurrently. */
#ifndef SCHEMA_FORMAT_H
#define SCHEMA_FORMAT_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

struct bytes;

enum {
    SCHEMA_TEXT_MAX = 1024 * 1024,        /* Limit in bytes on one schema. */
    SCHEMA_DEPTH_MAX = 100,               /* Limit on the nesting of schemas and payloads. */
    SCHEMA_OUTPUT_MAX = 64 * 1024 * 1024, /* Limit in bytes on a converted payload. */
};

struct schema_source {
    const char *name; /* The type name, import path or URI by which other schemas refer to this one. */
    const char *text;
    size_t size;
};

struct schema_problem {
    char path[256];   /* The offending field, such as "$.lines[2].quantity". */
    const char *rule; /* For incompatibility, a constant such as "READER_FIELD_MISSING_DEFAULT_VALUE". */
    /* Set if an Avro reader has no counterpart for a type of the writer: that type's name, which points into
     * the writer's schema. Otherwise NULL. */
    const char *unreadable_type;
    bool has_other_root_kind; /* The two Avro schemas differ at the top, such as a record and a map. */
    struct error error;       /* The code is ERR_INCOMPATIBLE_SCHEMA for a broken rule. */
};

/* Leaves the problem without a path, a rule and an error. Unlike zeroing, it is cheap enough for each record.
 */
static inline void schema_problem_clear(struct schema_problem *problem)
{
    problem->path[0] = '\0';
    problem->rule = problem->unreadable_type = NULL;
    problem->has_other_root_kind = false;
    error_clear(&problem->error);
}

/* The limit and the error of a call. Several calls may share the limit. */
struct schema_work {
    /* Calls subtract the work that they do, and return ERR_TOO_LARGE if it runs out. A step is about 100 ns
     * of CPU time. Unlike a clock, steps give the same result on every node and in the simulator. */
    int64_t steps_left;
    bool ignores_record_names;     /* A comparison matches Avro records by their fields, except in unions. */
    struct schema_problem problem; /* Set after a failure. */
};

static inline void schema_work_init(struct schema_work *work, int64_t steps)
{
    work->steps_left = steps;
    work->ignores_record_names = false;
    schema_problem_clear(&work->problem);
}

/* The functions return 0, ERR_INVALID_ARGUMENT, ERR_UNSUPPORTED or ERR_TOO_LARGE. They append to `out`, and
 * leave it unchanged if they fail. A payload is what follows the schema id in Confluent's wire format, so for
 * Protobuf it starts with the message indexes. */
struct schema_format {
    const char *name; /* "AVRO", "PROTOBUF" or "JSON". */

    /* Compiles the last source. The others are its direct and indirect references, dependencies first. The
     * result does not point into the sources. */
    int (*compile)(const struct schema_source *sources, size_t count, void **schema,
                   struct schema_work *work);
    void (*destroy)(void *schema);
    /* Returns a mistake in the last source that `compile` tolerates, because other registries have stored
     * such schemas, or NULL. A new schema must not have one. The function is NULL if the format tolerates
     * none. */
    const struct schema_problem *(*flaw)(const void *schema);

    /* Writes the text to store, which `compile` accepts. Sources that differ only in layout have the same. */
    void (*print)(const void *schema, struct bytes *out);
    /* Writes the form for `?format=serialized`. NULL if the format has none. */
    void (*print_serialized)(const void *schema, struct bytes *out);

    /* Reports each reason why `reader` cannot read the data of `writer`. Returns 0 if the check is complete.
     */
    int (*compare)(const void *reader, const void *writer,
                   void (*report)(void *data, const struct schema_problem *problem), void *data,
                   struct schema_work *work);

    /* Returns ERR_UNSUPPORTED for every payload if the schema has a constraint that cannot be enforced. */
    int (*validate)(const void *schema, const void *payload, size_t size, struct schema_work *work);
    /* These two functions also validate, `to_json` only if it can. `type` names a Protobuf message; NULL
     * selects the first one. */
    int (*to_json)(const void *schema, const void *payload, size_t size, struct bytes *out,
                   struct schema_work *work);
    int (*from_json)(const void *schema, const char *type, const char *json, size_t size, struct bytes *out,
                     struct schema_work *work);
};

extern const struct schema_format schema_avro, schema_protobuf, schema_json;

#ifdef __cplusplus
}
#endif

#endif
