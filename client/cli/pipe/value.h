/* Converts between JSON text and libjq's values without changing the data.
 *
 * libjq alone would accept text that is not JSON, replace malformed UTF-8, and print NaN
 * and deep values as something else. The functions here report these cases. They borrow their jv arguments.
 */
#ifndef CLI_PIPE_VALUE_H
#define CLI_PIPE_VALUE_H

#include <jv.h>
#include <stdbool.h>
#include <stddef.h>

enum { VALUE_BYTES_MAX = 16 << 20, VALUE_DEPTH_MAX = 128 };

bool value_is_utf8(const void *text, size_t size);

/* Returns the value, which the caller frees, or an invalid one with a message. */
jv value_parse(const void *text, size_t size);

/* Returns NULL if a value can be printed faithfully, or else the reason. Sets `size` to a lower bound of the
 * printed size. */
const char *value_check(jv value, size_t *size);

#endif
