/* Serves callers that still describe an error in a buffer of their own. */
#ifndef PROTO_ERROR_BUFFER_H
#define PROTO_ERROR_BUFFER_H

#include "proto/error.h"
#include <stdio.h>

/* Returns `status`. Unless that is 0, it also writes the description of `error` to `out`. */
static inline int error_to_buffer(int status, const struct error *error, char *out, size_t size)
{
    if (status != 0)
        (void)snprintf(out, size, "%s", error_describe(error));
    return status;
}

#endif
