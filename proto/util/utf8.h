/* Validates UTF-8 (RFC 3629, section 3). */
#ifndef PROTO_UTIL_UTF8_H
#define PROTO_UTIL_UTF8_H

#include <stddef.h>

/* Returns the size of the longest prefix that is valid UTF-8. A zero byte is valid. */
size_t utf8_span(const void *data, size_t size);
/* Returns the size to which `data` must be cut to fit into `max` bytes, which is at least 4. It splits no
 * character, so text stays valid. */
size_t utf8_cut(const void *data, size_t size, size_t max);
/* Replaces each byte of a string that is not part of a valid character with a question mark. A text that
 * quotes a client or a path, or that has been truncated, needs this before it goes into a UTF-8 field. */
void utf8_repair(char *text);

#endif
