/* Creates, changes and deletes virtual hosts, queues, exchanges and bindings.
 *
 * Each call checks the session's rights (docs/reference/permissions.md), and writes a change to the audit
 * log. A call that changes nothing writes nothing to the metadata log. A call first passes name_gate.h, and
 * can fail with its errors. No call reports that something is missing before this node has also caught up
 * with the changes that are still completing.
 *
 * The caller owns the request and keeps it, and everything that the arguments point to, in place until the
 * callback. env/async.h has the contract. The session must remain
 * valid until then, or until async_cancel. */
#ifndef SERVICE_QUEUES_DEFINITIONS_DEFINITIONS_H
#define SERVICE_QUEUES_DEFINITIONS_DEFINITIONS_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/env/async.h"
#include "node/service/service.h"

/* The state of this module. The service owns it. */
struct queue_definitions *queue_definitions_create(void);
void queue_definitions_destroy(struct queue_definitions *d);

struct definition_req {
    /* `error` names the object. A canceled request no longer uses its
     * session. */
    ASYNC_HEADER;

    /* Results. */
    bool created;                  /* False if a declaration found an equivalent definition. */
    uint64_t queue_id;             /* The queue that the call has created, found or compared. */
    char name[QUEUE_NAME_MAX + 1]; /* Its name. */

    struct definition_op *op; /* Private. */
};
typedef void (*definition_cb)(struct definition_req *req, int status);

/* ---- virtual hosts ---- */

/* Succeeds if the virtual host exists. */
void vhost_create(const struct session *session, struct definition_req *req, const char *vhost,
                  definition_cb cb);
/* Fails with ERR_IN_USE while the virtual host has queues or exchanges of its own. */
void vhost_delete(const struct session *session, struct definition_req *req, const char *vhost,
                  definition_cb cb);
/* Fails with ERR_UNKNOWN_VHOST. It needs no right, and skips the gate, so clients can always connect. */
void vhost_find(const struct session *session, struct definition_req *req, const char *vhost,
                definition_cb cb);

/* ---- queues ---- */

enum settings_origin {
    SETTINGS_OF_PROTOCOL, /* They are stored as they are. */
    SETTINGS_OF_API,      /* They imply what they need, or are rejected (proto/queue/dependencies.h). */
    SETTINGS_OF_DOCUMENT, /* They imply it too, but a plan has checked them, and a reset is literal. */
};

struct queue_declaration {
    const char *vhost;
    const char *name; /* If empty, the node chooses a name. */
    const struct queue_setting *settings;
    size_t setting_count;
    bool is_transient; /* The queue lives in this process's memory. */
    bool is_exclusive; /* The queue is transient, only this session may use it, and it ends with the session.
                        */
    bool must_be_new;  /* Fail with ERR_EXISTS instead of comparing. */
    /* An existing queue is equivalent if it has the same declaration. If either one is empty, it is
     * equivalent if it has the values of the first `compared_count` settings. */
    struct declaration declaration;
    size_t compared_count;
    bool has_arguments; /* That of struct amqp_queue_plan. The cluster's own NAME.dead could not show them. */
    uint32_t unsubscribed_partitions; /* See struct queue_meta. */
    struct management management;
    size_t compared_attribute_count; /* It must also have the values of the first so many attributes. */
    /* A new queue is atomically bound to amq.topic with this key. If NULL, virtual_topic_of its name applies.
     */
    const char *topic_key;
    enum settings_origin origin;
};

/* Creates the queue, unless an equivalent one exists. A queue that is about to end by itself is replaced. The
 * queue's leaders may not be ready yet; queue_describe waits for them. Errors: ERR_DEFINITION_DIFFERS,
 * ERR_QUEUE_LOCKED, ERR_RESERVED_NAME, ERR_INVALID_CONFIG, ERR_INVALID_SELECTOR, ERR_UNKNOWN_TOPIC,
 * ERR_UNKNOWN_VHOST, ERR_TOO_LARGE at a limit, and denials. */
void queue_declare(const struct session *session, struct definition_req *req,
                   const struct queue_declaration *d, definition_cb cb);
/* Finds a queue on which the session may perform `operation`. Errors: ERR_QUEUE_DENIED, ERR_UNKNOWN_QUEUE,
 * ERR_QUEUE_LOCKED. */
void queue_find(const struct session *session, struct definition_req *req, const char *vhost,
                const char *name, enum acl_operation operation, definition_cb cb);
/* Works like queue_find, but skips the gate. It is for the API, whose operations have their own rule. */
void queue_find_ungated(const struct session *session, struct definition_req *req, const char *vhost,
                        const char *name, enum acl_operation operation, definition_cb cb);
void queue_alter(const struct session *session, struct definition_req *req, const char *vhost,
                 const char *name, const struct queue_setting *changes, size_t count, definition_cb cb);
/* Works like queue_alter, which is for SETTINGS_OF_PROTOCOL. */
void queue_alter_from(const struct session *session, struct definition_req *req, const char *vhost,
                      const char *name, const struct queue_setting *changes, size_t count,
                      enum settings_origin origin, definition_cb cb);
/* Also applies a change of the management, atomically. */
void queue_alter_managed(const struct session *session, struct definition_req *req, const char *vhost,
                         const char *name, const struct queue_setting *changes, size_t count,
                         const struct management *management, definition_cb cb);
/* Deletes the queue with its messages. queue_delete_if in inspect.h adds conditions. */
void queue_delete(const struct session *session, struct definition_req *req, const char *vhost,
                  const char *name, definition_cb cb);
/* Deletes the session's exclusive queues. A frontend calls this once when a connection that may have some
 * closes. The names are free for new declarations on this node immediately. */
void queues_end_session(const struct session *session);

/* Closes the connection of a session whose exclusive queue the cluster has deleted, so that its client
 * declares the queue again. Only the owner of the service calls it. */
void queues_report_lost(struct service *s, uint64_t session_id);

/* ---- exchanges and bindings ---- */

/* Equivalence is decided as for queues. Errors: ERR_DEFINITION_DIFFERS, ERR_RESERVED_NAME, ERR_UNKNOWN_VHOST.
 */
void exchange_declare(const struct session *session, struct definition_req *req,
                      const struct exchange_meta *exchange, definition_cb cb);
/* Applies `set` and `management` as changes to the exchange with that name and type. Unless they have no
 * effect, it needs the right to alter. Errors: ERR_UNKNOWN_EXCHANGE, ERR_INVALID_CONFIG and denials. */
void exchange_alter(const struct session *session, struct definition_req *req,
                    const struct exchange_meta *change, definition_cb cb);
/* Needs the right to describe, except for the default exchange. Errors: ERR_EXCHANGE_DENIED,
 * ERR_UNKNOWN_EXCHANGE. */
void exchange_find(const struct session *session, struct definition_req *req, const char *vhost,
                   const char *name, definition_cb cb);
/* Errors: ERR_UNKNOWN_EXCHANGE, ERR_RESERVED_NAME, and with `if_unused` ERR_IN_USE. */
void exchange_delete(const struct session *session, struct definition_req *req, const char *vhost,
                     const char *name, bool if_unused, definition_cb cb);
/* Adding a binding that exists succeeds. Errors: ERR_UNKNOWN_EXCHANGE, ERR_UNKNOWN_QUEUE, ERR_QUEUE_LOCKED,
 * ERR_RESERVED_NAME for the default exchange, ERR_INVALID_ARGUMENT for an invalid x-match. */
void binding_add(const struct session *session, struct definition_req *req, const char *vhost,
                 const struct binding_meta *binding, definition_cb cb);
/* Removing a binding that does not exist succeeds. */
void binding_remove(const struct session *session, struct definition_req *req, const char *vhost,
                    const struct binding_meta *binding, definition_cb cb);

/* ---- this node's view, limited to what the session may describe. Pointers are valid during the loop
 * iteration. */

const struct queue_meta *view_queue(const struct session *session, uint64_t queue_id); /* NULL if unknown. */
/* These two check no right. The first is for an id that an authorized call has returned to the same client,
 * and returns NULL once the queue is deleted. The result of the second must not reach a client. */
const struct queue_meta *view_opened_queue(const struct service *s, uint64_t queue_id);
bool view_has_queue(const struct service *s, const char *vhost, const char *name);
/* Returns false if the session may not describe this name. Otherwise sets `*q` to the queue, or to NULL. */
bool view_queue_by_name(const struct session *session, const char *vhost, const char *name,
                        const struct queue_meta **q);
/* Returns true and the name of the queue that has the dead letters of `q`. If `q` drops them by a protocol's
 * default, that can still be the queue for the copies that it has declined. */
bool view_dead_letter_queue(const struct session *session, const struct queue_meta *q,
                            char name[QUEUE_NAME_MAX + 1]);
const struct exchange_meta *view_exchange(const struct session *session, const char *vhost, const char *name);
void view_each_vhost(const struct session *session, void (*each)(void *data, const char *vhost), void *data);
/* Also visits the virtual hosts that a client may not list, for a search in all. Their names must not reach a
 * client except with an object that it may describe. */
void view_each_vhost_name(const struct service *s, void (*each)(void *data, const char *vhost), void *data);
uint64_t view_created_queues(const struct service *s); /* Includes the deleted ones. */
void view_each_queue(const struct session *session, const char *vhost,
                     void (*each)(void *data, const struct queue_meta *q), void *data);
void view_each_dead_letter_source(const struct session *session, const char *vhost, const char *target,
                                  void (*each)(void *data, const struct queue_meta *q), void *data);
void view_each_queue_of_topic(const struct session *session, const uint8_t topic_id[TOPIC_ID_SIZE],
                              void (*each)(void *data, const struct queue_meta *q), void *data);
void view_each_exchange(const struct session *session, const char *vhost,
                        void (*each)(void *data, const struct exchange_meta *e), void *data);
/* Visits only the bindings from the exchange `source` and to `queue`. NULL selects all. */
void view_each_binding(const struct session *session, const char *vhost, const char *source,
                       const char *queue, void (*each)(void *data, const struct binding_meta *b), void *data);

#endif
