/* Strict base64 (RFC 4648, section 4, with padding), on top of OpenSSL. */
#ifndef PROTO_SECURITY_BASE64_H
#define PROTO_SECURITY_BASE64_H

#include <stddef.h>
#include <sys/types.h>

/* The size of the text for `size` bytes, including the terminating zero. */
#define BASE64_TEXT_SIZE(size) (((size) + 2) / 3 * 4 + 1)

/* Writes BASE64_TEXT_SIZE(size) bytes to `text`. */
void base64_encode(const void *data, size_t size, char *text);
/* Returns the number of bytes written to `out`, or -1 if `text` is not canonical base64 or does not fit. */
ssize_t base64_decode(const char *text, size_t text_size, void *out, size_t out_size);

#endif
