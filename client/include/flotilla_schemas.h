/* The schema registry in libflotilla. flotilla.h describes the conventions and the errors.
 *
 * A subject is a named sequence of versions. Each version is a schema, whose id is unique in the cluster.
 * Nodes parse and compare schemas. The library treats them as text, and does not encode messages.
 * flotilla_call registers, lists, checks and deletes schemas, and changes the registry's settings.
 *
 * Each call waits up to timeout_ms, and retries after node failures. The caller owns each result and frees it
 * with flotilla_result_free; it is NULL after an error. Any call may return FLOTILLA_ERR_SCHEMA_DENIED. */
#ifndef FLOTILLA_SCHEMAS_H
#define FLOTILLA_SCHEMAS_H

#include "flotilla.h"

#ifdef __cplusplus
extern "C" {
#endif

enum { FLOTILLA_SCHEMA_LATEST = -1 }; /* In place of a version number. */

enum { FLOTILLA_SCHEMA_DELETED = 1 }; /* A flag: a read includes soft-deleted versions. */

struct flotilla_schema_reference {
    const char *name; /* Avro's full type name, Protobuf's import path, or JSON Schema's $ref. */
    const char *subject;
    int32_t version;
};
struct flotilla_schema {
    const char *format; /* "AVRO", "PROTOBUF" or "JSON". */
    const char *text;   /* A zero byte follows it. */
    size_t size;
    const struct flotilla_schema_reference *const *references; /* Only the direct ones. */
    size_t reference_count;
};
struct flotilla_schema_version {
    const char *subject;
    int32_t version;
    int32_t id;
    int deleted; /* Nonzero if the version is soft-deleted. */
    const struct flotilla_schema *schema;
};

/* Reads a version, which may be FLOTILLA_SCHEMA_LATEST. Returns FLOTILLA_ERR_UNKNOWN_SCHEMA_SUBJECT or
 * FLOTILLA_ERR_UNKNOWN_SCHEMA_VERSION if it does not exist. Pass FLOTILLA_SCHEMA_DELETED to follow a
 * reference, because a soft-deleted schema may refer to another. */
int flotilla_schema_read(struct flotilla_client *client, const char *subject, int32_t version, unsigned flags,
                         int timeout_ms, const struct flotilla_schema_version **out, char *error,
                         size_t error_size);
/* Reads one of the versions that have this id, even if it is soft-deleted. Returns
 * FLOTILLA_ERR_UNKNOWN_SCHEMA if there is none. */
int flotilla_schema_read_id(struct flotilla_client *client, int32_t id, int timeout_ms,
                            const struct flotilla_schema_version **out, char *error, size_t error_size);
#ifdef __cplusplus
}
#endif

#endif
