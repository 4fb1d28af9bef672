/* The length of a password, as the setting min-password-length counts it. */
#ifndef PROTO_SECURITY_PASSWORD_LENGTH_H
#define PROTO_SECURITY_PASSWORD_LENGTH_H

#include <stddef.h>

/* Takes the minimum as an unsigned int. */
#define PASSWORD_TOO_SHORT_FORMAT                                                                            \
    "the password is too short: min-password-length requires at least %u characters"

/* Returns the number of UTF-8 characters. */
static inline size_t password_length(const char *password)
{
    size_t length = 0;
    for (; *password != '\0'; password++)
        length += (*password & 0xc0) != 0x80;
    return length;
}

#endif
