/* Labels are text that users and frontends keep with a queue or a topic. The nodes interpret only reserved
 * ones. A label is stored, changed and shown as a setting named "label.KEY". Applying a metadata command
 * depends on these limits, so a different value changes the format.
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_LABEL_H
#define PROTO_LABEL_H

#include <stdbool.h>
#include <stddef.h>

#define LABEL_PREFIX    "label."
#define LABEL_SUBJECTS  "label.nats.subjects"  /* Patterns, separated by single spaces. */
#define LABEL_STORAGE   "label.nats.storage"   /* "memory", or not set. */
#define LABEL_REPUBLISH "label.nats.republish" /* See topic_subjects.h. */

/* The attributes of SQS that apply to every protocol. */
#define LABEL_POLICY        LABEL_PREFIX "sqs.Policy"
#define LABEL_REDRIVE_ALLOW LABEL_PREFIX "sqs.RedriveAllowPolicy"
#define LABEL_ENCRYPTED     LABEL_PREFIX "sqs.SqsManagedSseEnabled"

enum {
    LABEL_KEY_MAX = 200, /* In bytes, without the prefix. A key is not empty, but a value may be. */
    LABEL_VALUE_MAX = 4096,
    LABEL_SUBJECTS_MAX = 16 << 10, /* Replaces the former for LABEL_SUBJECTS. */
    LABEL_POLICY_MAX = 20 << 10,   /* Likewise for LABEL_POLICY. */
    LABELS_MAX = 64,               /* Limit on the labels of one queue or topic. */
    LABELS_BYTES_MAX = 64 << 10,   /* Limit on the sum of their keys and values. */
};

/* Returns the KEY of a setting named "label.KEY", or NULL for any other name. */
const char *label_key(const char *name);
/* Returns the limit on the value of the label with this setting name, in bytes. */
size_t label_value_max(const char *name);
/* Returns true for a label in which a frontend keeps attributes: its key begins with "sqs." or "nats.". */
bool label_is_reserved(const char *name);

/* The size of one object's labels. It starts out zeroed. */
struct label_usage {
    size_t count, bytes;
};
/* Adds the label with the setting name `name`. Returns 0, or ERR_INVALID_CONFIG with a reason if the label or
 * the sum exceeds a limit. */
int label_usage_add(struct label_usage *usage, const char *name, const char *value, char *reason,
                    size_t reason_size);

#endif
