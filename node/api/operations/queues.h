/* Declarations that the operations on queues, exchanges and messages share. */
#ifndef API_OPERATIONS_QUEUES_H
#define API_OPERATIONS_QUEUES_H

#include "node/api/operations.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"

#define VHOST_PARAMETER    STRING_IN("vhost", OPTIONAL, 1, QUEUE_NAME_MAX, "The virtual host. The default is /.")
#define QUEUE_PARAMETER    STRING_IN("queue", REQUIRED, 1, QUEUE_NAME_MAX, "The queue's name.")
#define EXCHANGE_PARAMETER STRING_IN("exchange", REQUIRED, 1, QUEUE_NAME_MAX, "The exchange's name.")

extern const struct field queue_parameters[], exchange_parameters[], created_fields[], binding_fields[];

/* These return a request whose `data` is the call, and which lives as long as the call. */
struct definition_req *api_definition_req(struct api_call *call);
struct inspect_req *api_inspect_req(struct api_call *call);
/* Works like api_inspect_req for a call's last request, which ends if the call is canceled. It uses `state`.
 */
struct inspect_req *api_cancelable_inspect_req(struct api_call *call);
/* Looks up the queue that the argument "queue" names. */
void api_find_queue(struct api_call *call, enum acl_operation operation, definition_cb cb);
/* Fails the request's call and returns true if `status` is an error. */
bool api_definition_failed(struct definition_req *req, int status);
/* Implements definition_cb for an operation without a result. */
void api_finish_definition(struct definition_req *req, int status);
/* Implements definition_cb for an operation whose result is `created_fields`. */
void api_finish_creation(struct definition_req *req, int status);

#define INEXACT_FIELD                                                                                        \
    BOOLEAN("inexact", OPTIONAL, "True if JSON cannot hold a part of the definition, such as binary text.")
/* Sets INEXACT_FIELD if `text`, which may be NULL, is not UTF-8. AMQP allows such names. */
void api_note_inexact(json_t *item, const char *text);

#define BINDING_LIST_FIELDS                                                                                  \
    OBJECT("bindings", REQUIRED | LIST, binding_fields, "The first 1,000 bindings; listBindings has all."),  \
        INTEGER("binding_count", REQUIRED, "The number of bindings.")
/* Sets BINDING_LIST_FIELDS to the bindings from the argument "exchange", or to the argument "queue". */
void api_set_bindings(struct api_call *call, json_t *result);

/* ---- declarations as by an AMQP client, in exchanges.c ---- */

#define AMQP_FIELD(members)                                                                                  \
    STRING("amqp", OPTIONAL,                                                                                 \
           "Replaces the settings: JSON text with " members ", as in RabbitMQ's definitions.")

struct amqp_argument_error;
void api_fail_amqp(struct api_call *call, const struct amqp_argument_error *error);
/* Returns a copy that lives as long as the call. */
struct declaration api_copy_declaration(struct api_call *call, const struct bytes *table);

#endif
