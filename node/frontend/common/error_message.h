/* No error reaches a client without a text. The function that encodes a protocol's errors ensures that, and
 * the test clients of all protocols check every error that they receive. */
#ifndef FRONTEND_COMMON_ERROR_MESSAGE_H
#define FRONTEND_COMMON_ERROR_MESSAGE_H

#include "proto/error.h"
#include <stddef.h>

/* Returns `message`, or the text of the code if `message` is NULL or empty. */
static inline const char *error_message_or_text(int code, const char *message)
{
    return message != NULL && message[0] != '\0' ? message : error_text(code);
}

#endif
