/* Formats records with a template that uses kcat's tokens. */
#ifndef CLI_UTIL_FORMAT_H
#define CLI_UTIL_FORMAT_H

#include "flotilla.h"
#include "proto/error.h"
#include <stddef.h>
#include <stdio.h>

/* Returns 0 if the template is valid. */
int format_check(const char *format, struct error *error);
/* Writes a record according to a template that has passed format_check.
 *
 * The tokens are %s (value), %k (key), %o (offset), %p (partition), %t (topic), %T (timestamp in ms), %h
 * (headers as a=b,c=d), %S and %K (size of value and key, -1 if null) and %% (percent sign). The escapes are
 * \n, \t, \r, \0, \\ and \xHH. */
void format_record(FILE *out, const char *format, const struct flotilla_record *record);

#endif
