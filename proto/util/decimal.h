/* Formats numbers on the data path. */
#ifndef PROTO_UTIL_DECIMAL_H
#define PROTO_UTIL_DECIMAL_H

#include <stdint.h>

/* Writes the separator, up to 20 decimal digits and a zero byte, and returns the address of that byte.
 * snprintf would cost more than the rest of a delivery. */
static inline char *decimal_put(char *at, char separator, uint64_t number)
{
    char *end = at + 2;
    for (uint64_t power = 1; power <= number / 10; power *= 10)
        end++;
    for (char *digit = end - 1; digit > at; digit--, number /= 10)
        *digit = (char)('0' + number % 10);
    *at = separator;
    *end = '\0';
    return end;
}

#endif
