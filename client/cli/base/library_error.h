/* Turns a failure of the client library, which writes its message to a buffer, into a struct error:
 *
 *     return library_result(error, flotilla_topic_delete(client, name, timeout_ms, LIBRARY_ERROR(error)));
 *
 * `error` may be NULL. */
#ifndef CLI_BASE_LIBRARY_ERROR_H
#define CLI_BASE_LIBRARY_ERROR_H

#include "proto/error.h"
#include <stddef.h>

static inline char *library_message(struct error *error)
{
    return error != NULL ? error->message : NULL;
}

/* Expands to the last two arguments of a library call. The call sets only the message. */
#define LIBRARY_ERROR(error) library_message(error), ERROR_MESSAGE_SIZE

/* Completes the error with the call's result, and returns that result. */
static inline int library_result(struct error *error, int status)
{
    if (error != NULL && status != 0) {
        error->code = status;
        error->may_quote_secret = error->may_quote_message = false;
    }
    return status;
}

#endif
