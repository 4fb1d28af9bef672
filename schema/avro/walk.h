/* The state of one traversal of a schema or a value: its path, its output and its limits. Every recursion
 * passes through avro_enter, every loop through avro_spend and all output through avro_write, which bounds
 * the stack, the time and the memory. The functions return false or NULL after they have recorded a failure.
 */
#ifndef SCHEMA_AVRO_WALK_H
#define SCHEMA_AVRO_WALK_H

#include "proto/bytes.h"
#include "proto/error.h"
#include "proto/util/utf8.h"
#include "schema/format.h"
#include <jansson.h>

enum { AVRO_BYTES_PER_STEP = 32 };

struct avro_segment {
    const char *name; /* A field or a map key, or NULL for an array index. */
    size_t number;    /* The size of the name, or the index. */
};

#define AVRO_FIELD(name) ((struct avro_segment){name, strlen(name)})
#define AVRO_ANY_ELEMENT ((struct avro_segment){NULL, SIZE_MAX})

struct avro_walk {
    struct schema_work *work;
    struct bytes *out; /* NULL discards the output. */
    size_t out_start;
    int status;
    size_t depth;         /* The length of `path`. */
    size_t problem_depth; /* The depth of the last problem. */
    struct avro_segment path[SCHEMA_DEPTH_MAX];
};

void avro_walk_start(struct avro_walk *w, struct schema_work *work, struct bytes *out);
/* Returns the status, and removes the output if the walk has failed. */
int avro_walk_finish(struct avro_walk *w);

/* Describes a problem at the current path, and sets the status. Always returns false. */
__attribute__((format(printf, 3, 4))) bool avro_fail(struct avro_walk *w, int status, const char *format,
                                                     ...);
#define avro_reject(w, ...) avro_fail(w, ERR_INVALID_ARGUMENT, __VA_ARGS__)
bool avro_check_memory(struct avro_walk *w, bool is_allocated);

bool avro_spend(struct avro_walk *w, size_t steps);
/* Extends the path. The name must stay valid until avro_leave, which returns `result`. */
bool avro_enter(struct avro_walk *w, struct avro_segment segment);
bool avro_leave(struct avro_walk *w, bool result);

bool avro_write(struct avro_walk *w, const void *data, size_t size);
bool avro_write_text(struct avro_walk *w, const char *text);
/* Parses JSON with additional flags of json_loadb. The caller owns the result. */
json_t *avro_load_json(struct avro_walk *w, const char *text, size_t size, size_t flags);

#endif
