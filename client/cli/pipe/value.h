/* Converts between JSON text and libjq's values without changing the data.
 *
 * libjq alone would accept text that is not JSON, replace malformed UTF-8, round long integers, and print NaN
 * and deep values as something else. The functions here report these cases. They borrow their jv arguments.
 */
#ifndef CLI_PIPE_VALUE_H
#define CLI_PIPE_VALUE_H

#include <jv.h>
#include <stdbool.h>
#include <stddef.h>

enum { VALUE_BYTES_MAX = 16 << 20, VALUE_DEPTH_MAX = 128 };

/* Returns true if this libjq keeps the digits of the numbers that it only copies, as it does from 1.7. */
bool value_keeps_digits(void);
bool value_is_utf8(const void *text, size_t size);

/* Returns the value, which the caller frees, or an invalid one with a message. Sets `is_rounded` if the text
 * has a long number, which the value may not represent exactly: one from 2^53, or with over 17 digits. */
jv value_parse(const void *text, size_t size, bool *is_rounded);

enum value_substitute { VALUE_EXACT_STRING, VALUE_LOWER_NUMBER, VALUE_SUBSTITUTES };

/* Parses text that value_parse has accepted, with a substitute for each long number. */
jv value_parse_substituted(const void *text, size_t size, enum value_substitute substitute);

/* Returns NULL if a value can be printed faithfully, or else the reason. Sets `size` to a lower bound of the
 * printed size. */
const char *value_check(jv value, size_t *size);

#endif
