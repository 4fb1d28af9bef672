/* Finds the closest match to a mistyped name, for "Did you mean ...?" messages. */
#ifndef PROTO_UTIL_NEAREST_H
#define PROTO_UTIL_NEAREST_H

#include <stddef.h>

/* Returns the first entry of `names` with the smallest Levenshtein distance to `name`, or NULL if none is
 * close enough to be a typo. Ignores case and treats `-`, `_` and `.` as equal. If `name` is another broker's
 * term for an entry, that entry is returned instead. */
const char *nearest_name(const char *name, const char *const *names, size_t count);

#endif
