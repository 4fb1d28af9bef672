/* Runs the nodes' operations with JSON values, for flotilla_call and for the typed calls that wrap an
 * operation. Private to client/api. */
#ifndef CLIENT_API_ADMIN_CALL_H
#define CLIENT_API_ADMIN_CALL_H

#include "client/api/client.h"
#include <jansson.h>

/* These work like flotilla_call and flotilla_call_all. They take over `arguments`; NULL, which json_pack
 * returns for a missing or malformed name, is ERR_INVALID_ARGUMENT. `result`, which may be NULL, receives a
 * new object, or NULL after an error. */
int client_operation(struct flotilla_client *client, const char *operation, json_t *arguments, int timeout_ms,
                     json_t **result, char *error, size_t error_size);
int client_operation_all(struct flotilla_client *client, const char *operation, json_t *arguments,
                         int timeout_ms, json_t **result, char *error, size_t error_size);
/* Returns the argument "settings" for `count` pairs of name and value, or NULL if one is missing or invalid.
 */
json_t *client_pack_settings(const char *const *pairs, size_t count);
/* Takes over the `result` of a call that has returned `rc`, and stores it as text in `out`, which may be
 * NULL. Returns `rc` or an error. */
int client_store_json(int rc, json_t *result, const char **out, char *error, size_t error_size);

#endif
