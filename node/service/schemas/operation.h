/* An operation of the registry in progress. Private to this folder.
 *
 * An operation is a chain of steps on the event loop. Each step returns the operation's status, or
 * SCHEMA_OP_PENDING after it has arranged for the next step. ERR_CONFLICT starts a new attempt. The metadata
 * may change between steps. */
#ifndef SERVICE_SCHEMAS_OPERATION_H
#define SERVICE_SCHEMAS_OPERATION_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/operations/schema_changes.h"
#include "node/cluster/schemas/compiler.h"
#include "node/env/decode_pool.h"
#include "node/service/schemas/registry.h"
#include "node/session/pools.h"
#include "proto/arena.h"
#include "proto/error.h"

enum { SCHEMA_OP_PENDING = 1, SCHEMA_PROBLEMS_MAX = 20 };

struct schema_op;
typedef int schema_step(struct schema_op *op);

/* The state that a new attempt discards. While a job runs, it belongs to the worker thread. */
struct schema_attempt {
    struct arena arena;
    struct registry_result result;
    struct bytes entries; /* An array of struct registry_entry. */
    const char *problems[SCHEMA_PROBLEMS_MAX];
    struct schema_change change;

    struct schema_unit *candidate; /* The schema of the request. */
    struct schema_unit *stored;    /* The schema that is being compared or serialized. */
    struct bytes text, serialized;
    const char *flaw; /* Why the candidate cannot be a new schema, or NULL. */
    enum schema_compatibility level;
    size_t unvisited; /* The subject's versions below this index remain to be compared. */
    int32_t compared_version;
    struct schema_work work;
    bool has_worked;
};

struct schema_op {
    struct session session;
    struct registry_request request;
    bool has_caught_up;
    struct schema_attempt attempt;

    /* Private to registry.c. */
    struct registry *registry;
    struct registry_call *call;
    uint64_t deadline_ns;
    bool has_proposed;
    struct fair_hold hold; /* Open once the operation has had to wait. */
    schema_step *next, *job_step;
    int job_status;
    struct turn turn;
    struct env_task task;
    struct decode_job job;
    struct cluster_op catch_up;
    struct cluster_op proposal;
};

/* ---- registry.c: these functions return SCHEMA_OP_PENDING ---- */

/* Runs `next` when it is the operation's turn to use a worker thread. The turn lasts until the operation
 * proposes a change or its attempt ends. It may return ERR_OVERLOADED instead. */
int schema_op_await_turn(struct schema_op *op, schema_step *next);
/* Runs `job` on a worker thread, and then `next` unless the job has failed or `next` is NULL. Only `next` may
 * start a further job of the attempt. */
int schema_op_work(struct schema_op *op, schema_step *job, schema_step *next);
/* Proposes `attempt.change`, and completes the operation with the outcome. */
int schema_op_propose(struct schema_op *op);

/* ---- operation.c ---- */

const struct metadata *schema_op_metadata(const struct schema_op *op);
/* Returns the subject of the request, or NULL. */
const struct schema_subject *schema_op_subject(const struct schema_op *op);
/* These two return memory that lives as long as the attempt. */
void *schema_op_alloc(struct schema_op *op, size_t size);
__attribute__((format(printf, 2, 3))) const char *schema_op_print(struct schema_op *op, const char *format,
                                                                  ...);
/* Sets the result's message, and yields `status`. */
#define SCHEMA_OP_FAIL(op, status, ...)                                                                      \
    ((op)->attempt.result.message = schema_op_print(op, __VA_ARGS__), (status))
/* Sets the result's cause and message, which is not copied, and returns ERR_INVALID_ARGUMENT. */
int schema_op_reject(struct schema_op *op, enum registry_cause cause, const char *message);
/* Returns 0 or a denial. A NULL subject stands for the cluster. */
int schema_op_require(struct schema_op *op, enum acl_operation right, const char *subject);
/* Finds a version, or REGISTRY_LATEST, of the request's subject. Returns 0 or the error for what is missing.
 */
int schema_op_find(struct schema_op *op, int32_t number, bool deleted, const struct schema_version **version);
/* Adds an entry to the result. It points to `subject`, and with `has_schema` into the version's schema. */
void schema_op_add(struct schema_op *op, const char *subject, const struct schema_version *version,
                   bool has_schema);

/* ---- reads.c ---- */

struct schema_use {
    const char *subject;
    const struct schema_version *version;
};
/* Finds a version through which the session may read a stored id, if possible in the subject `preferred`,
 * which may be NULL. Soft-deleted versions count, because records still have their ids. If it returns false,
 * `use` is any version with the id. */
bool schema_find_readable_use(const struct session *session, int32_t id, const char *preferred,
                              struct schema_use *use);

/* ---- the first steps, in candidate.c, reads.c and changes.c ---- */

schema_step schema_op_examine;
schema_step schema_op_read_version, schema_op_read_id, schema_op_list, schema_op_list_versions,
    schema_op_list_uses, schema_op_list_referrers;
/* Returns the level that a rehearsal assumes. */
enum schema_compatibility schema_op_assumed_level(const struct schema_op *op);
schema_step schema_op_delete_version, schema_op_delete_subject, schema_op_get_setting, schema_op_set_setting;

#endif
