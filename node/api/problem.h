/* Translates the errors of proto/error.h to HTTP statuses and problem details (RFC 9457). */
#ifndef API_PROBLEM_H
#define API_PROBLEM_H

#include "node/api/schema.h"

#define PROBLEM_CONTENT_TYPE "application/problem+json"

extern const struct field problem_fields[];

/* Returns 503 if the request had no effect and can be repeated, and 504 if its outcome is unknown. */
unsigned problem_status(int error);
/* Returns new problem details. If `detail` is NULL or empty, the error's standard text replaces it. */
json_t *problem_create(unsigned status, int error, const char *detail);
/* Returns the error that problem details name, or ERR_UNKNOWN. */
int problem_error(const json_t *problem);

#endif
