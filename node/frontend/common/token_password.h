/* Recognizes a token in a password, for protocols whose clients have no other way to send one. */
#ifndef FRONTEND_COMMON_TOKEN_PASSWORD_H
#define FRONTEND_COMMON_TOKEN_PASSWORD_H

#include "node/frontend/common/connection.h"
#include <string.h>

/* Returns true if an issuer is configured and the password has the form of a JSON Web Token: its header is a
 * JSON object in base64, and two dots separate its three parts. */
static inline bool password_is_token(const struct connection *c, const char *password, size_t size)
{
    size_t dots = 0;
    for (size_t i = 0; i < size; i++)
        dots += password[i] == '.';
    return dots == 2 && size > 3 && memcmp(password, "eyJ", 3) == 0 &&
           connection_login_offers(c, SASL_OAUTHBEARER);
}

#endif
