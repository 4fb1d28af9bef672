/* Implements flotilla_call and flotilla_call_all; see also call.h. */
#include "client/api/admin/call.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum {
    ARGUMENTS_MAX_BYTES = 1000 * 1000, /* A node closes a connection whose header exceeds 1 MiB. */
    PAGE_ITEMS = 1000,
    LIST_MAX_ITEMS = 1000 * 1000,
    RESTARTS_MAX = 3,
};

static int send_call(struct flotilla_client *client, const char *operation, const char *arguments,
                     int timeout_ms, json_t **result, char *error, size_t error_size)
{
    Flotilla__CallRequest m = FLOTILLA__CALL_REQUEST__INIT;
    ProtobufCBinaryData body = {0};
    /* Calls stay on one node, so that a read shows the changes before it. Each node also has its own
     * super-users, so the caller must be able to choose it. */
    const struct client_request request = {.call = {.type = FRAME_CALL,
                                                    .prefers_bootstrap = true,
                                                    .timeout_ns = client_timeout_ns(timeout_ms),
                                                    .is_retry = &m.is_retry},
                                           .message = &m.base,
                                           .payload = &body};
    struct arena arena;
    m.operation = (char *)operation;
    m.arguments = (char *)arguments;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    arena_init(&arena, 2 * FRAME_MAX_SIZE);
    bool maybe_applied = false;
    int rc = client_request_run(client, &request, &arena, NULL, NULL, &maybe_applied, error, error_size);
    /* These errors of a retry that did not reach the operation must not suggest that nothing has changed. */
    if (maybe_applied && rc == ERR_AUTHENTICATION_FAILED)
        rc = client_error(
            error, error_size, ERR_OUTCOME_UNKNOWN,
            "a response was lost and the login now fails: the call may have changed this client's own user");
    else if (maybe_applied && rc != 0 && error_class_of(rc) == ERROR_RETRIABLE)
        rc = ERR_TIMED_OUT;
    if (rc == 0 && result != NULL) {
        *result = body.len > 0 ? json_loadb((const char *)body.data, body.len, 0, NULL) : json_object();
        if (*result == NULL)
            rc = client_error(error, error_size, ERR_PROTOCOL, "the result of %s is not JSON", operation);
    }
    arena_close(&arena);
    return rc;
}

int client_operation(struct flotilla_client *client, const char *operation, json_t *arguments, int timeout_ms,
                     json_t **result, char *error, size_t error_size)
{
    char *text = json_is_object(arguments) ? json_dumps(arguments, JSON_COMPACT) : NULL;
    int rc;
    json_decref(arguments);
    if (result != NULL)
        *result = NULL;
    if (operation == NULL || text == NULL)
        rc = client_error(error, error_size, ERR_INVALID_ARGUMENT,
                          "an argument is missing, or is not valid UTF-8 or JSON");
    else if (strlen(operation) + strlen(text) > ARGUMENTS_MAX_BYTES)
        rc = client_error(error, error_size, ERR_TOO_LARGE, "the arguments may have at most 1 MB");
    else
        rc = send_call(client, operation, text, timeout_ms, result, error, error_size);
    if (text != NULL)
        explicit_bzero(text, strlen(text));
    free(text);
    return rc;
}

static json_int_t total_of(const json_t *page)
{
    return json_integer_value(json_object_get(page, "total"));
}

/* Appends a page to `*list`, and takes it over. Returns true if the list is complete. A changed total shows
 * that items have moved between pages, so the list starts again. */
static bool add_page(json_t **list, json_t *page, unsigned *restarts)
{
    json_t *items = json_object_get(page, "items");
    bool is_empty = json_array_size(items) == 0;
    if (*list == NULL) {
        *list = page;
    } else if (total_of(page) != total_of(*list) && (*restarts)++ < RESTARTS_MAX) {
        json_decref(page);
        json_decref(*list);
        *list = NULL;
        return false;
    } else {
        json_array_extend(json_object_get(*list, "items"), items);
        json_object_update_missing(*list, page);
        json_decref(page);
    }
    return is_empty || (json_int_t)json_array_size(json_object_get(*list, "items")) >= total_of(*list);
}

int client_operation_all(struct flotilla_client *client, const char *operation, json_t *arguments,
                         int timeout_ms, json_t **result, char *error, size_t error_size)
{
    json_t *list = NULL, *page;
    unsigned restarts = 0;
    int rc;
    json_object_set_new(arguments, "limit", json_integer(PAGE_ITEMS));
    do {
        size_t skip = json_array_size(json_object_get(list, "items"));
        json_object_set_new(arguments, "skip", json_integer((json_int_t)skip));
        rc = skip < LIST_MAX_ITEMS ? client_operation(client, operation, json_incref(arguments), timeout_ms,
                                                      &page, error, error_size)
                                   : client_error(error, error_size, ERR_TOO_LARGE, "the list is too long");
    } while (rc == 0 && !add_page(&list, page, &restarts));
    json_decref(arguments);
    if (result != NULL)
        *result = rc == 0 ? json_incref(list) : NULL;
    json_decref(list);
    return rc;
}

json_t *client_pack_settings(const char *const *pairs, size_t count)
{
    json_t *map = json_object();
    for (const char *const *pair = pairs; count > 0; count--, pair += 2) {
        if (pairs == NULL ||
            json_object_set_new(map, pair[0], pair[1] != NULL ? json_string(pair[1]) : json_null()) != 0) {
            json_decref(map);
            return NULL;
        }
    }
    return map;
}

static json_t *parse_arguments(const char *text)
{
    return text != NULL ? json_loads(text, JSON_REJECT_DUPLICATES, NULL) : json_object();
}

int client_store_json(int rc, json_t *result, const char **out, char *error, size_t error_size)
{
    if (out != NULL) {
        size_t size = rc == 0 ? json_dumpb(result, NULL, 0, JSON_COMPACT) : 0;
        char *text = rc == 0 ? client_result_create(size + 1) : NULL;
        if (text != NULL)
            json_dumpb(result, text, size, JSON_COMPACT);
        else if (rc == 0)
            rc = client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
        *out = text;
    }
    json_decref(result);
    return rc;
}

int flotilla_call(struct flotilla_client *client, const char *operation, const char *arguments,
                  int timeout_ms, const char **result, char *error, size_t error_size)
{
    json_t *value;
    int rc = client_operation(client, operation, parse_arguments(arguments), timeout_ms, &value, error,
                              error_size);
    return client_store_json(rc, value, result, error, error_size);
}

int flotilla_call_all(struct flotilla_client *client, const char *operation, const char *arguments,
                      int timeout_ms, const char **result, char *error, size_t error_size)
{
    json_t *value;
    int rc = client_operation_all(client, operation, parse_arguments(arguments), timeout_ms, &value, error,
                                  error_size);
    return client_store_json(rc, value, result, error, error_size);
}
