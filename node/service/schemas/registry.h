/* The operations of the schema registry, for every protocol.
 *
 * The state is part of the cluster metadata, so any node serves any operation. The receiving node compiles
 * and compares schemas on a worker thread. It proposes a new version on the condition that the subject has
 * not changed meanwhile, and starts again otherwise.
 *
 * An operation sees every change that completed before it, on any node. The exception is a read by id or by
 * version number, which asks the controller only if the schema is missing, so that consumers work without a
 * controller. It may return a schema that was just deleted.
 *
 * Each operation checks the session's rights (docs/reference/permissions.md). Lists omit the subjects that
 * the session may not describe. The outcome of a change is written to the audit log. */
#ifndef SERVICE_SCHEMAS_REGISTRY_H
#define SERVICE_SCHEMAS_REGISTRY_H

#include "node/env/async.h"
#include "node/service/service.h"

enum { REGISTRY_LATEST = -1 };

/* The comments name the fields of the request that an operation reads, and then those of its result. */
enum registry_operation {
    /* subject, schema, and in IMPORT mode id and version: one entry, with its schema. */
    REGISTRY_REGISTER,
    REGISTRY_LOOK_UP, /* subject, schema, deleted: one entry, with its schema. */
    /* subject, schema, version (0 selects those that a registration would check): problems. An incompatible
     * schema is not an error. */
    REGISTRY_CHECK,
    /* subject, schema, setting, planned: problems. Tests a registration as if the subject had the level
     * `setting`, or none of its own for NULL, and as if the planned schemas had been registered. */
    REGISTRY_REHEARSE,
    REGISTRY_READ_VERSION, /* subject, version, deleted: one entry, with its schema. */
    REGISTRY_READ_ID,      /* id, optional subject: one entry, with its schema. */

    REGISTRY_LIST_SUBJECTS,  /* prefix, deleted: the latest version of each subject. */
    REGISTRY_LIST_VERSIONS,  /* subject, deleted: its versions. */
    REGISTRY_LIST_SCHEMAS,   /* prefix, deleted, latest_only: versions, with their schemas. */
    REGISTRY_LIST_USES,      /* id, deleted: the versions that have this id. */
    REGISTRY_LIST_REFERRERS, /* subject, version: the versions that refer to it. */

    REGISTRY_DELETE_VERSION, /* subject, version, permanent: the deleted version. */
    REGISTRY_DELETE_SUBJECT, /* subject, permanent: the deleted versions. */

    /* A NULL subject selects the global setting. */
    REGISTRY_GET_COMPATIBILITY, /* subject: setting, is_inherited. */
    REGISTRY_GET_MODE,
    /* subject, setting, and for the mode force: the new setting, or the previous one after a reset. */
    REGISTRY_SET_COMPATIBILITY,
    REGISTRY_SET_MODE,
};

struct registry_reference {
    const char *name;
    const char *subject;
    int32_t version; /* In a request, it may be REGISTRY_LATEST. */
};

struct registry_schema {
    const char *format; /* "AVRO", "PROTOBUF" or "JSON". In a request, NULL means Avro. */
    const char *text;   /* In a result, a zero byte follows it. */
    size_t size;
    const struct registry_reference *references;
    size_t reference_count;
};

struct registry_request {
    enum registry_operation operation;
    const char *subject;
    const char *prefix; /* Of the subjects to list. May be NULL. */
    int32_t version;    /* Positive, REGISTRY_LATEST, or 0 for none. */
    int32_t id;         /* 0 for none. */
    struct registry_schema schema;
    const char *setting; /* A name such as "FULL_TRANSITIVE" or "IMPORT". NULL resets the setting. */
    bool deleted;        /* Includes soft-deleted versions. */
    bool latest_only;
    bool permanent;
    /* A first version gives its subject the level FULL, unless the subject or the registry has a level set.
     */
    bool defaults_to_full;
    /* A check tests only that the schema can read the subject's data, and fails if the subject is missing. */
    bool only_reads;
    bool ignores_record_names; /* As in struct schema_work. */
    bool force;                /* Allows IMPORT mode although versions exist. */
    bool serialized;           /* Returns a single schema in its serialized form, if its format has one. */
    /* The next versions of other subjects, each after those to which it refers. Only the subject and the
     * schema are used. */
    const struct registry_entry *planned;
    size_t planned_count;
};

struct registry_entry {
    const char *subject;
    int32_t version;
    int32_t id;
    bool is_deleted;
    struct registry_schema schema; /* Has only the format, unless the operation returns schemas. */
};

/* Refines an error for which protocols have several codes. */
enum registry_cause {
    REGISTRY_CAUSE_NONE,
    REGISTRY_INVALID_SUBJECT,
    REGISTRY_INVALID_VERSION,
    REGISTRY_INVALID_SETTING,
    REGISTRY_NOT_PERMITTED,    /* The mode forbids the change, or an imported id or version is taken. */
    REGISTRY_REFERENCED,       /* Another schema refers to a version that would be deleted. */
    REGISTRY_SOFT_DELETED,     /* A soft deletion was repeated. */
    REGISTRY_NOT_SOFT_DELETED, /* A permanent deletion requires a soft one first. */
};

struct registry_result {
    /* 0, ERR_UNKNOWN_SCHEMA_SUBJECT, ERR_UNKNOWN_SCHEMA_VERSION, ERR_UNKNOWN_SCHEMA, ERR_INVALID_SCHEMA,
     * ERR_INCOMPATIBLE_SCHEMA, ERR_INVALID_ARGUMENT, a denial, or an error of the cluster. */
    int status;
    enum registry_cause cause;
    const char *message;                  /* Explains an error, including the first problems. Never NULL. */
    const struct registry_entry *entries; /* Sorted by subject and version. */
    size_t count;
    const char *const *problems; /* Each names a field, the rule that it breaks, and the other version. */
    size_t problem_count;
    const char *unreadable_type; /* Of the first problem, as in struct schema_problem. May be NULL. */
    bool has_other_root_kind;    /* Of the first problem. */
    const char *setting;
    bool is_inherited; /* The subject has no setting of its own, so `setting` is the global one. */
};

struct registry_call;
/* The result is valid only during the callback. */
typedef void (*registry_cb)(struct registry_call *call, const struct registry_result *result);

/* A canceled call runs to its end. */
struct registry_call {
    ASYNC_HEADER;

    /* Private. */
    registry_cb cb;
    const struct registry_result *result;
};

/* Starts an operation. The session and `request` are copied, but everything that the request points to must
 * stay in place until the callback. */
void registry_submit(const struct session *session, struct registry_call *call,
                     const struct registry_request *request, registry_cb cb);

/* The service owns the registry. Every operation must have completed before it is destroyed. */
struct registry *registry_create(struct service *s);
/* Makes operations fail, and calls `stopped`, possibly before it returns, once none uses a worker thread.
 * Those that wait for the controller complete when the cluster closes. */
void registry_stop(struct registry *registry, void (*stopped)(void *data), void *data);
void registry_destroy(struct registry *registry);

/* Returns false if REGISTRY_LIST_SUBJECTS omits a subject for the session. */
bool registry_shows_all_subjects(const struct session *session);

#endif
