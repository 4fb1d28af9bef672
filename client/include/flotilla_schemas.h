/* The schema registry in libflotilla. flotilla.h describes the conventions and the errors.
 *
 * A subject is a named sequence of versions. Each version is a schema, whose id is unique in the cluster.
 * Nodes parse and compare schemas. The library treats them as text, and does not encode messages.
 *
 * Each call waits up to timeout_ms, and retries after node failures. The caller owns each result and frees it
 * with flotilla_result_free; it is NULL after an error. Any call may return FLOTILLA_ERR_SCHEMA_DENIED, or
 * FLOTILLA_ERR_UNSUPPORTED if the cluster is too old to have a registry. */
#ifndef FLOTILLA_SCHEMAS_H
#define FLOTILLA_SCHEMAS_H

#include "flotilla.h"

#ifdef __cplusplus
extern "C" {
#endif

enum { FLOTILLA_SCHEMA_LATEST = -1 }; /* In place of a version number. */

enum flotilla_schema_flag {
    FLOTILLA_SCHEMA_DELETED = 1,   /* A read or a list includes soft-deleted versions. */
    FLOTILLA_SCHEMA_PERMANENT = 2, /* A deletion removes versions that are already soft-deleted. */
    FLOTILLA_SCHEMA_FORCE = 4      /* The mode may become IMPORT although versions exist. */
};

struct flotilla_schema_reference {
    const char *name; /* Avro's full type name, Protobuf's import path, or JSON Schema's $ref. */
    const char *subject;
    int32_t version; /* In an argument, it may be FLOTILLA_SCHEMA_LATEST. */
};
struct flotilla_schema {
    const char *format; /* "AVRO", "PROTOBUF" or "JSON". */
    const char *text;   /* In a result, a zero byte follows it. */
    size_t size;
    const struct flotilla_schema_reference *references; /* Only the direct ones. */
    size_t reference_count;
};
struct flotilla_schema_version {
    const char *subject;
    int32_t version;
    int32_t id;
    int deleted;                   /* Nonzero if the version is soft-deleted. */
    struct flotilla_schema schema; /* In a list, it has only the format. */
};
struct flotilla_schema_versions {
    const struct flotilla_schema_version *const *versions; /* Sorted by subject and version. */
    size_t count;
};

/* ---- reads ---- */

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
/* Lists the latest version of each subject that the user may describe. `prefix` may be NULL. */
int flotilla_schema_list_subjects(struct flotilla_client *client, const char *prefix, unsigned flags,
                                  int timeout_ms, const struct flotilla_schema_versions **out, char *error,
                                  size_t error_size);
int flotilla_schema_list_versions(struct flotilla_client *client, const char *subject, unsigned flags,
                                  int timeout_ms, const struct flotilla_schema_versions **out, char *error,
                                  size_t error_size);

/* ---- changes ---- */

/* Adds a version to a subject, or finds the version that already has this schema. Returns
 * FLOTILLA_ERR_INVALID_SCHEMA or FLOTILLA_ERR_INCOMPATIBLE_SCHEMA if the schema is rejected. */
int flotilla_schema_register(struct flotilla_client *client, const char *subject,
                             const struct flotilla_schema *schema, int timeout_ms,
                             const struct flotilla_schema_version **out, char *error, size_t error_size);

struct flotilla_schema_problems {
    const char *const *problems; /* Each names a field, the rule that it breaks, and the other version. */
    size_t count;                /* 0 if the schema is compatible. */
};
/* Compares a schema with one version, or if `version` is 0 with those that a registration would check. It
 * changes nothing. An incompatible schema is not an error, but an invalid one is. */
int flotilla_schema_check(struct flotilla_client *client, const char *subject, int32_t version,
                          const struct flotilla_schema *schema, int timeout_ms,
                          const struct flotilla_schema_problems **out, char *error, size_t error_size);

/* Deletes one version, or all versions if `version` is 0. After a soft deletion, the schema can still be read
 * by its id. FLOTILLA_SCHEMA_LATEST is rejected, because a retry could delete a second version. */
int flotilla_schema_delete(struct flotilla_client *client, const char *subject, int32_t version,
                           unsigned flags, int timeout_ms, char *error, size_t error_size);

/* ---- settings ----
 *
 * A NULL subject selects the global setting, which applies to subjects without their own. */

enum flotilla_schema_setting {
    /* NONE, BACKWARD, FORWARD, FULL, BACKWARD_TRANSITIVE, FORWARD_TRANSITIVE or FULL_TRANSITIVE. */
    FLOTILLA_SCHEMA_COMPATIBILITY,
    FLOTILLA_SCHEMA_MODE /* READWRITE, READONLY, READONLY_OVERRIDE or IMPORT. */
};
/* The result has `is_default` if the subject inherits the global setting. */
int flotilla_schema_setting_get(struct flotilla_client *client, const char *subject,
                                enum flotilla_schema_setting setting, int timeout_ms,
                                const struct flotilla_config_entry **out, char *error, size_t error_size);
/* Sets a value, in upper or lower case. NULL resets the setting, and succeeds also if it was not set. */
int flotilla_schema_setting_set(struct flotilla_client *client, const char *subject,
                                enum flotilla_schema_setting setting, const char *value, unsigned flags,
                                int timeout_ms, char *error, size_t error_size);

#ifdef __cplusplus
}
#endif

#endif
