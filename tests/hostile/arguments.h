/* Generates hostile arguments from the rows of an operation of any dialect of the API. */
#ifndef HOSTILE_ARGUMENTS_H
#define HOSTILE_ARGUMENTS_H

#include "node/frontend/common/api/dialect.h"
#include "node/frontend/common/frontend.h"
#include "tests/hostile/hostile.h"

/* A plain request names existing objects, and asks for the largest result. The largest ones enlarge one field
 * of it at a time, so that the rejection of one does not hide the cost of another. The last shape reads one
 * record of 15 MiB. */
enum argument_shape { ARGUMENTS_PLAIN, ARGUMENTS_LARGEST, ARGUMENTS_HUGE_RECORD };
enum { OPERATIONS_MAX = 512, ARGUMENT_BYTES = 1000 * 1000 };

/* Returns a new string of about `bytes`: letters, or JSON with as many values as fit. */
json_t *arguments_text(size_t bytes, bool is_json);
/* Returns a name without slashes, or NULL if the dialect has no such operation. */
const char *arguments_type_name(const struct api_dialect *dialect, unsigned type);
const char *arguments_shape_name(const struct api_operation *o, unsigned shape);
/* Returns the arguments of a plain request. */
json_t *arguments_plain(const struct api_operation *o);
/* Creates the objects that the requests name, and returns a new array with the arguments of each. */
json_t *arguments_prepare(struct attack *a, const struct api_operation *o);
/* Works likewise, and opens an http_port.h with these requests. */
void arguments_prepare_http(struct attack *a, const struct frontend *frontend, const struct api_operation *o);

#endif
