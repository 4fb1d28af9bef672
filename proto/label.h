/* Labels are text that users keep with a topic, a queue or an exchange. The nodes never interpret them. A
 * label is stored, changed and shown as a setting named "label.KEY". Applying a metadata command depends on
 * these limits, so a different value changes the format.
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_LABEL_H
#define PROTO_LABEL_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>

#define LABEL_PREFIX "label."

enum {
    LABEL_KEY_MAX = 200, /* In bytes, without the prefix. A key is not empty, but a value may be. */
    LABEL_VALUE_MAX = 4096,
    LABELS_MAX = 64,             /* Limit on the labels of one queue or topic. */
    LABELS_BYTES_MAX = 64 << 10, /* Limit on the sum of their keys and values. */
};

/* Returns the KEY of a setting named "label.KEY", or NULL for any other name. */
const char *label_key(const char *name);

/* The size of one object's labels. It starts out zeroed. */
struct label_usage {
    size_t count, bytes;
};
/* Adds the label with the setting name `name`. Returns 0, or ERR_INVALID_CONFIG with a reason if the label or
 * the sum exceeds a limit. */
int label_usage_add(struct label_usage *usage, const char *name, const char *value, struct error *error);

#endif
