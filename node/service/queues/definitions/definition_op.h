/* The steps that all calls of definitions.h share. Internal to the service layer.
 *
 * A call is a function that evaluates the request against this node's metadata. It ends in one of three ways:
 * it returns the result, it waits for the node to catch up and then runs again, or it submits a change. If
 * the change finds that another one has created the object meanwhile, the function also runs again, so that
 * two equivalent declarations both succeed. */
#ifndef SERVICE_QUEUES_DEFINITIONS_DEFINITION_OP_H
#define SERVICE_QUEUES_DEFINITIONS_DEFINITION_OP_H

#include "node/cluster/queue_changes.h"
#include "node/service/forwarding.h"
#include "node/service/name_gate.h"
#include "node/service/queue_access.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/definitions/vhost_settings.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/session/access.h"

#define RESERVED_PREFIX "amq."
enum { OP_PENDING = 1 }; /* Unlike a result, it is positive. */

struct definition_op {
    /* The caller of definition_op_start sets these fields. `kind` is "queue", "group" and so on. */
    int (*evaluate)(struct definition_op *op); /* Returns the result or OP_PENDING. */
    const char *kind, *vhost, *name;
    struct binding_meta binding; /* Of a call for a binding, or of a new queue that subscribes to a topic. */
    union {
        struct queue_declaration queue;
        struct exchange_meta exchange;
        const struct policy *policy;
        struct vhost_settings vhost_changes;
        struct {
            const struct queue_setting *changes;
            size_t count;
            struct management management;
            enum settings_origin origin;
            uint64_t chosen; /* Set while the changes are merged. */
        } alter;
        struct {
            const struct share_settings_change *change;
            uint64_t last_queue_id;
        } share;
        struct {
            const char *id, *token;
            const struct record_header *changes;
            size_t count;
            char *confirmed_id;
        } subscription;
        enum acl_operation operation;
        bool if_unused;
    };
    bool skips_gate; /* The call may find an object that has been deleted. */

    struct service *service;
    const struct session *session; /* NULL once the call is canceled. */
    struct definition_req *req;
    struct cluster_op change;
    struct {
        struct inspect_req req;
        uint64_t queue_id;
        unsigned count; /* Of the responses for that queue. */
    } probe;            /* Belongs to cleanup.c. */

    /* Private. */
    definition_cb cb;
    struct name_wait names;
    bool has_caught_up, creates;
    unsigned changes;
    Flotilla__Author author; /* The storage of `change.author`. */
    char requester[USER_NAME_MAX + 1];
    struct audited_change *audit;
};

/* Copies `call`, and runs its function once it has passed name_gate.h, which is usually before returning. */
void definition_op_start(const struct session *session, struct definition_req *req,
                         const struct definition_op *call, definition_cb cb);
const struct metadata *op_metadata(const struct definition_op *op);

/* Continues a pending call: runs its function again, or ends it with `status`. */
void op_evaluate_again(struct definition_op *op);
void op_finish(struct definition_op *op, int status);

/* Writes the request's message and returns `error`. */
__attribute__((format(printf, 3, 4))) int op_fail(struct definition_op *op, int error, const char *format,
                                                  ...);
/* Returns `status`, which depends on something being absent, if the node has caught up during this call.
 * Otherwise starts to catch up and returns OP_PENDING. The gate is not enough for that: a client may have
 * seen the object on another node while its creation was still completing. */
int op_confirm(struct definition_op *op, int status);
/* Ends a call that has found its object as it should be. Returns 0, or OP_PENDING while another node may
 * still route without the object. */
int op_unchanged(struct definition_op *op);
/* Creates EVENTS_TOPIC, evaluates the call again, and returns OP_PENDING. */
int op_create_events_topic(struct definition_op *op);
/* Works like op_confirm, with a message for ERR_UNKNOWN_QUEUE, ERR_UNKNOWN_EXCHANGE or ERR_UNKNOWN_VHOST. */
int op_missing(struct definition_op *op, int error, const char *name);
/* Returns 0 if `name` may be given to a new object, and otherwise works like op_confirm. */
int op_check_new_name(struct definition_op *op);

/* These return 0, or the denial with a message. Queues and exchanges are in the call's virtual host. */
int op_require(struct definition_op *op, enum acl_operation operation, enum acl_resource resource,
               const char *name);
/* A push consumer publishes on behalf of the user who sets its deliver subject, through any protocol. */
int op_require_deliver_subject(struct definition_op *op, const struct queue_setting *set, size_t count);
/* Requires the right to declare the call's object: create, or describe if it exists. May return OP_PENDING.
 */
int op_require_declare(struct definition_op *op, enum acl_resource resource, bool exists);
/* Checks what a declaration or a change asks of protection.h. `settings` is the result of the changes. */
int op_check_protection(struct definition_op *op, const struct queue_setting *changes, size_t count,
                        const struct queue_settings *settings);
/* Returns true if `applies` does for a deny rule on the virtual host's queues or exchanges. A right on all
 * names says nothing about the names that such a rule takes out. */
bool op_has_deny_rule(const struct definition_op *op,
                      bool (*applies)(const void *data, const struct acl *rule), const void *data);
/* Requires the right to send dead letters to a queue. Unlike op_require, it also applies the queue's policy,
 * because a dead letter has no session to which that could apply later. */
int op_require_queue_target(struct definition_op *op, const char *name);
/* Requires the right to send messages to an exchange, which need not exist. For the default
 * exchange, `routing_key` names the queue; NULL stands for any. */
int op_require_exchange_target(struct definition_op *op, const char *exchange, const char *routing_key);
/* Does the same for dead letters, and rejects an SNS topic. */
int op_require_dead_letter_exchange(struct definition_op *op, const char *exchange, const char *routing_key);

/* Must precede a call of queue_changes.h with `change` and op_on_changed. `operation` is static, and names
 * the change in the audit log. */
void op_begin_change(struct definition_op *op, const char *operation, const char *detail);
/* Works like op_begin_change for a change that creates the object. */
void op_begin_creation(struct definition_op *op, const char *operation, const char *detail);
void op_on_changed(struct cluster_op *change);
/* The callback of a change that is not the last one. It evaluates the call again. */
void op_on_step(struct cluster_op *change);

/* Returns true if both declarations exist. They then decide whether two definitions are equivalent. */
static inline bool declarations_are_comparable(struct declaration a, struct declaration b)
{
    return a.size > 0 && b.size > 0;
}
bool declarations_equal(struct declaration a, struct declaration b);

/* ---- definition_view.c ---- */

bool vhost_is_listed(const struct session *session, const char *vhost);

/* ---- policy_calls.c ---- */

/* Returns 0 if the policies can match one more queue, stream or exchange in time, and otherwise works like
 * op_confirm. */
int op_check_matching_time(struct definition_op *op, bool is_stream);

/* ---- queue_calls.c ---- */

/* Checks and creates `op->queue`, without requiring a right on the queue itself. */
int op_create_queue(struct definition_op *op);
void op_describe_settings(const struct queue_setting *set, size_t count, char detail[AUDITED_DETAIL_SIZE]);

/* Returns 0 if the changes of a queue's settings are valid, and the user has the rights for the dead letters
 * that they can cause. */
int op_check_changes_of(const struct definition_op *op, const struct queue_meta *q,
                        const struct queue_setting *changes, size_t count);

/* ---- exchange_calls.c ---- */

/* Checks the arguments and the cost of the call's binding, whose source exists. It never returns OP_PENDING.
 */
int op_check_new_binding(struct definition_op *op);

/* ---- notifications.c ---- */

/* Checks the arguments, and the right on the dead-letter queue. */
int op_check_subscription(struct definition_op *op, const struct binding_meta *binding);
/* Returns 0 unless the queue `name`, or with NULL any queue, belongs to an HTTP subscription of the call's
 * exchange. Otherwise deletes it, returns OP_PENDING, and evaluates the call again. */
int op_delete_subscription_queue(struct definition_op *op, const char *name);
/* Works likewise for the queue of fifo_claim.h that a deleted topic of the same name has left. */
int op_delete_former_originals(struct definition_op *op);
/* Works like op_on_changed, and also deletes that queue. */
void op_on_exchange_deleted(struct cluster_op *change);

/* ---- stream_topics.c ---- */

/* Finds the topic for the new stream `op->queue`, and checks the rights on it. If the stream must create its
 * topic, the function starts that, returns OP_PENDING, and evaluates the call again. */
int op_prepare_stream_topic(struct definition_op *op, const struct queue_settings *settings,
                            const struct topic_meta **topic);
/* Returns 0 if the topic can obey the stream's settings. */
int op_check_stream_retention(struct definition_op *op, const struct topic_meta *topic,
                              const struct queue_settings *settings);

/* ---- cleanup.c ---- */

/* Returns 0 if the existing queue outlasts this declaration. Otherwise, returns OP_PENDING and evaluates the
 * call again after asking the queue's leader, and after deleting the queue if it has ended. */
int op_check_queue_lasts(struct definition_op *op, const struct queue_meta *q, bool is_equivalent);
/* Works like op_unchanged for an equivalent exchange, and keeps a pending cleanup from deleting it. */
int op_keep_exchange(struct definition_op *op, const struct exchange_meta *e);

/* ---- exclusive_queues.c ---- */

/* Records that the session may own exclusive queues. */
void exclusive_queues_note_owner(const struct session *session);
/* Returns the queue with this name, or NULL. A queue whose owner on this node has ended counts as deleted. */
const struct queue_meta *op_queue(const struct definition_op *op, const char *name);
/* Returns 0, or ERR_QUEUE_LOCKED with a message. */
int op_check_owner(struct definition_op *op, const struct queue_meta *q);

/* ---- definition_fair_share.c ---- */

#define COSTLY_BINDINGS_ADVICE                                                                               \
    "remove bindings that have headers, selectors, many wildcards or an exchange as their destination"

/* These return 0, or ERR_TOO_LARGE if the call's new object would exceed one of the user's shares. The first
 * is for the memory of a queue that is attached to `topic`, or transient if that is NULL. */
int op_require_share_of_memory(struct definition_op *op, const char *topic);
/* For the queues that are attached to a topic, which may be NULL. */
int op_require_share_of_topic(struct definition_op *op, const char *topic);
/* For a binding with this binding_cost. */
int op_require_share_of_routing(struct definition_op *op, uint64_t cost);

/* Makes the caller the author of an existing binding whose author has lost its right. Returns OP_PENDING,
 * after which the call is evaluated again, or 0 if there is nothing to do. */
int op_take_over_binding(struct definition_op *op, const struct binding_meta *b);

#endif
