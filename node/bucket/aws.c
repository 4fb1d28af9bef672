#include "node/bucket/aws.h"
#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

const char *aws_variable(const struct archive_config *config, const char *name)
{
    size_t length = strlen(name);
    for (char *const *v = config->environment; v != NULL && *v != NULL; v++)
        if (strncmp(*v, name, length) == 0 && (*v)[length] == '=' && (*v)[length + 1] != '\0')
            return *v + length + 1;
    return NULL;
}

const char *aws_domain(const char *region)
{
    return strncmp(region, "cn-", strlen("cn-")) == 0 ? "amazonaws.com.cn" : "amazonaws.com";
}

void aws_append(struct bytes *text, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    size_t size = (size_t)vsnprintf(NULL, 0, format, arguments) + 1;
    va_end(arguments);
    va_start(arguments, format);
    vsnprintf((char *)bytes_extend(text, size), size, format, arguments);
    va_end(arguments);
    text->size--;
}

void aws_append_encoded(struct bytes *text, const char *value, const char *kept)
{
    for (const unsigned char *c = (const unsigned char *)value; *c != '\0'; c++) {
        if (isalnum(*c) || strchr("-._~", *c) != NULL || strchr(kept, *c) != NULL)
            bytes_put_u8(text, *c);
        else
            aws_append(text, "%%%02X", *c);
    }
    aws_append(text, "%s", "");
}

/* Returns the character at `*at`, and advances past it. A control character becomes a space. */
static char next_character(const char **at, const char *end)
{
    static const char *const entities[] = {"&&amp;",  "<&lt;",   ">&gt;", "\"&quot;",
                                           "'&apos;", "\"&#34;", "'&#39;"};
    for (size_t i = 0; **at == '&' && i < sizeof entities / sizeof entities[0]; i++) {
        size_t length = strlen(entities[i] + 1);
        if ((size_t)(end - *at) >= length && memcmp(*at, entities[i] + 1, length) == 0) {
            *at += length;
            return entities[i][0];
        }
    }
    char c = *(*at)++;
    return iscntrl((unsigned char)c) ? ' ' : c;
}

bool aws_xml_text(struct slice xml, size_t *position, const char *name, char *out, size_t out_size)
{
    char tag[64];
    size_t from = position != NULL ? *position : 0, length = 0;
    size_t tag_length = (size_t)snprintf(tag, sizeof tag, "<%s>", name);
    const char *text = (const char *)xml.data;
    const char *at = from < xml.size ? memmem(text + from, xml.size - from, tag, tag_length) : NULL;
    const char *end = at != NULL ? memchr(at + 1, '<', xml.size - (size_t)(at + 1 - text)) : NULL;
    out[0] = '\0';
    if (end == NULL)
        return false;
    for (at += tag_length; at < end && length < out_size - 1;)
        out[length++] = next_character(&at, end);
    out[at == end ? length : 0] = '\0';
    if (position != NULL)
        *position = (size_t)(end - text);
    return true;
}
