/* A dialect is a set of operations with its own conventions for bodies and errors. All dialects share the
 * origin check, the login, the validation, the limits and the metrics of api.c. */
#ifndef FRONTEND_COMMON_API_DIALECT_H
#define FRONTEND_COMMON_API_DIALECT_H

#include "node/api/call.h"
#include "node/frontend/common/http/http.h"

#define ARGUMENT_BODY "(body)" /* See api_dialect.is_lenient. */
/* An operation whose body has this one field gets the text of the body in it, and parses that itself. */
#define ARGUMENT_TEXT "(text)"

struct api_dialect {
    /* Enumerates the operations, from index 0 until the result is NULL. */
    const struct api_operation *(*operation_at)(size_t index);
    /* Returns the message for a path that no operation has. */
    const char *(*explain_missing)(const char *path);
    /* May be NULL. Changes the body of a request before its validation, or returns false and a reason. */
    bool (*prepare_body)(json_t *body, struct error *reason);
    /* Adapts a complete response, which holds a result or problem details, to the client. It must use
     * only its arguments, because api_reject calls it on the HTTP thread. */
    void (*finish)(const struct http_request *request, struct http_response *response);
    /* Before a final slash of a DELETE, an empty variable in a script may select more than was meant. */
    enum { FINAL_SLASH_COUNTS, FINAL_SLASH_COUNTS_FOR_DELETE, FINAL_SLASH_IGNORED } final_slash;
    /* If true, a request may have parameters and members that the operation does not declare, null stands for
     * an absent member, and a string may hold a number or a boolean. ARGUMENT_BODY has the whole body. */
    bool is_lenient;
};

#endif
