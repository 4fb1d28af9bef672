/* Measures JSON before it is parsed, because a value of three bytes can need hundreds in memory. */
#ifndef FRONTEND_COMMON_API_JSON_COUNT_H
#define FRONTEND_COMMON_API_JSON_COUNT_H

#include <stddef.h>

enum { JSON_ARGUMENT_VALUES_MAX = 65536 }; /* Limit on the arguments of an operation of the API. */

/* Returns an upper limit on the number of nested values. */
size_t json_count_values(const unsigned char *text, size_t size);

#endif
