/* The routes of the management API, and the functions that their handlers share.
 *
 * A route is a struct api_operation, whose handler ends its call with the functions of node/api/call.h. The
 * first row that matches a request applies. The arguments hold the parameters and the members of the body
 * that the row declares, and under ARGUMENT_BODY the whole body. Like RabbitMQ, the dialect ignores the rest.
 * A client gets api_fail and the failures of operations in RabbitMQ's format. */
#ifndef FRONTEND_MANAGEMENT_ROUTES_H
#define FRONTEND_MANAGEMENT_ROUTES_H

#include "node/api/operations.h"
#include "node/frontend/common/api/dialect.h"

/* management.c lists these tables. */
extern const struct api_operation management_cluster_routes[], management_health_routes[],
    management_vhost_routes[], management_queue_routes[], management_exchange_routes[],
    management_binding_routes[], management_message_routes[], management_connection_routes[],
    management_policy_routes[];
extern const struct api_operation management_user_routes[], management_definition_routes[],
    management_missing_feature_routes[];

/* A row. Its id, which the log shows for a slow operation, is its method and path. */
#define ROUTE(verb, pattern, ...)                                                                            \
    {                                                                                                        \
        verb " " pattern, verb, "/api" pattern, __VA_ARGS__                                                  \
    }
#define FIELDS(...)                                                                                          \
    (const struct field[])                                                                                   \
    {                                                                                                        \
        __VA_ARGS__,                                                                                         \
        {                                                                                                    \
            0                                                                                                \
        }                                                                                                    \
    }
/* A name in the path. Rows with and without it can share their parameters. */
#define PATH_NAME(name) STRING_IN(name, OPTIONAL, 1, 255, "")

/* ---- running operations, with the client's session. These functions take over `arguments`, which may be
 * NULL. They collect all pages of a list. `next` never runs before they return, and its result lives as long
 * as the call. If the call is canceled, or the results exceed the user's memory, they fail the call. ---- */

typedef void (*management_cb)(struct api_call *call, json_t *result);

/* Fails the call if the operation fails. */
void management_run(struct api_call *call, const char *id, json_t *arguments, management_cb next);
/* Passes a failure to `next`, as problem details. */
void management_try(struct api_call *call, const char *id, json_t *arguments, management_cb next);
/* Runs the operation once for each item of the array `arguments`, several at a time. `next` gets an array of
 * the results or problem details, in the same order. */
void management_try_each(struct api_call *call, const struct api_operation *operation, json_t *arguments,
                         management_cb next);
/* Runs a list operation in the virtual host of the path, or else in all. `next` gets an array of the items,
 * each of which gains the member "vhost". */
void management_list(struct api_call *call, const char *id, json_t *arguments, management_cb next);

/* Returns the error of problem details, or 0 for any other result. */
int management_error(const json_t *result);
/* Fails the call and returns true if `result` is problem details. */
bool management_failed(struct api_call *call, json_t *result);

/* ---- responding ---- */

/* These implement management_cb. The first responds with 204, and the second with 201 instead if the
 * result's member "created" is true. */
void management_respond_done(struct api_call *call, json_t *result);
void management_respond_put(struct api_call *call, json_t *result);

#define COLUMNS_PARAMETER STRING("columns", OPTIONAL, "")
#define LIST_PARAMETERS                                                                                      \
    COLUMNS_PARAMETER, INTEGER_IN("page", OPTIONAL, 1, INT32_MAX, ""),                                       \
        INTEGER_IN("page_size", OPTIONAL, 1, 500, ""), STRING("name", OPTIONAL, ""),                         \
        BOOLEAN("use_regex", OPTIONAL, ""), STRING("sort", OPTIONAL, ""),                                    \
        BOOLEAN("sort_reverse", OPTIONAL, "")

/* Takes over `item`, and responds with its COLUMNS_PARAMETER, or with 404 if it is NULL. */
void management_respond_item(struct api_call *call, json_t *item);

/* Turns the items of a list into RabbitMQ's objects, as far as the response needs them. Beforehand, an item
 * needs only the members "name" and "vhost" of its object, if that has them. */
struct management_kind {
    /* May be NULL. Gets the arguments "vhost" and "items", and adds members to those items in place. */
    const struct api_operation *measure;
    /* Returns a new object, or NULL if the item no longer exists. */
    json_t *(*describe)(struct api_call *call, json_t *item);
    /* May be NULL. Fails the call and returns false if the response must not have this measured item. */
    bool (*check)(struct api_call *call, const json_t *item);
};

/* Runs the `measure` of a kind on the items, which must live as long as the call. */
void management_measure(struct api_call *call, const struct api_operation *measure, json_t *items,
                        management_cb next);

/* Responds with the selection of LIST_PARAMETERS from `items`, which it takes over. `kind` is NULL if the
 * items are RabbitMQ's objects already. */
void management_respond_list(struct api_call *call, json_t *items, const struct management_kind *kind);

/* ---- values ---- */

/* Returns a string member, or "" if it is absent. */
const char *management_text(const json_t *object, const char *name);
/* Copies the member `from` of `source` to the member `to` of `target`, if it exists. */
void management_copy(json_t *target, const char *to, const json_t *source, const char *from);
/* Returns a new string with the name under which clients know a node. */
json_t *management_node_name(json_int_t node_id);

#endif
