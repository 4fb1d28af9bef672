/* Units of time and size. A time is in nanoseconds if its name ends in _ns. */
#ifndef PROTO_UTIL_UNITS_H
#define PROTO_UTIL_UNITS_H

#include <stdbool.h>
#include <stdint.h>

#define NS_PER_MS UINT64_C(1000000)
#define NS_PER_S  UINT64_C(1000000000)

/* Parses a size such as "4096", "64k", "1.5MiB" or "10 MB", in any locale. K, M, G, KiB, MiB, GiB and TiB
 * are powers of 1024, and KB to TB are powers of 1000; case is ignored. A fraction of a byte is dropped.
 * Returns false and leaves `bytes` unchanged if the text is not a size or exceeds INT64_MAX. */
bool units_parse_size(const char *text, int64_t *bytes);
/* Parses a duration such as "250ms", "1.5s", "5m", "5min", "2h" or "7d" in the same way. A number without a
 * unit is in milliseconds. The ambiguous unit "M" is rejected. */
bool units_parse_duration(const char *text, int64_t *milliseconds);

enum { UNITS_TEXT_SIZE = 24 };

/* These write a value in the largest unit that divides it evenly, such as "64KiB" or "90s", and return `out`.
 */
const char *units_format_size(uint64_t bytes, char out[UNITS_TEXT_SIZE]);
const char *units_format_duration(uint64_t milliseconds, char out[UNITS_TEXT_SIZE]);

#endif
