#include "node/partition/produce_req.h"

#include <stdarg.h>
#include <stdio.h>

int produce_fail(struct produce_req *req, int status, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(req->message, sizeof req->message, format, arguments);
    va_end(arguments);
    return status;
}

int produce_fail_with(struct produce_req *req, const struct error *error)
{
    return produce_fail(req, error->code, "%s", error->message);
}
