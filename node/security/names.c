/* Validates names; see names.h. */
#include "node/security/names.h"
#include "proto/security/acl.h"
#include <stdint.h>
#include <string.h>

_Static_assert(USER_NAME_MAX == 255 && ACL_NAME_MAX == 255, "NAME_RULE states the limit");

/* Decodes one character (RFC 3629) and advances `*text`. Returns 0 if the encoding is invalid. */
static uint32_t next_character(const unsigned char **text)
{
    static const uint32_t lowest[] = {0, 0x80, 0x800, 0x10000};
    uint32_t c = *(*text)++;
    if (c < 0x80)
        return c;
    if (c < 0xc0 || c > 0xf4)
        return 0;
    unsigned continuations = c < 0xe0 ? 1 : c < 0xf0 ? 2 : 3;
    c &= 0x3fu >> continuations;
    for (unsigned i = 0; i < continuations; i++) {
        if ((**text & 0xc0) != 0x80)
            return 0;
        c = c << 6 | (*(*text)++ & 0x3fu);
    }
    bool is_surrogate = c >= 0xd800 && c <= 0xdfff;
    return c < lowest[continuations] || c > 0x10ffff || is_surrogate ? 0 : c;
}

bool access_name_is_valid(const char *name)
{
    if (name == NULL || name[0] == '\0' || strlen(name) > ACL_NAME_MAX)
        return false;
    for (const unsigned char *text = (const unsigned char *)name; *text != '\0';) {
        uint32_t c = next_character(&text);
        if (c < 0x20 || (c >= 0x7f && c <= 0x9f))
            return false;
    }
    return true;
}

bool user_name_is_valid(const char *name)
{
    return access_name_is_valid(name) && strcmp(name, ACL_WILDCARD) != 0 &&
           strcmp(name, ANONYMOUS_USER) != 0 && acl_user_of(name) == NULL && acl_role_of(name) == NULL &&
           strncmp(name, ACL_SCOPE_PREFIX, strlen(ACL_SCOPE_PREFIX)) != 0;
}
