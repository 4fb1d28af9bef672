/* Validates UTF-8 (RFC 3629, section 3). */
#ifndef PROTO_UTIL_UTF8_H
#define PROTO_UTIL_UTF8_H

#include <stddef.h>

/* Returns the size of the longest prefix that is valid UTF-8. A zero byte is valid. */
size_t utf8_span(const void *data, size_t size);

#endif
