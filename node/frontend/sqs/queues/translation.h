/* Translates between the attributes and tags of SQS and the settings and attributes of a queue
 * (docs/reference/sqs.md). A function that returns false has filled `error`. Internal to the frontend. */
#ifndef FRONTEND_SQS_QUEUES_TRANSLATION_H
#define FRONTEND_SQS_QUEUES_TRANSLATION_H

#include "node/frontend/sqs/call/call.h"
#include "proto/queue/stats.h"

/* The settings of a declaration or a change. It starts out zeroed, and owns its strings. */
struct sqs_settings {
    struct queue_setting items[QUEUE_SETTINGS_MAX];
    size_t count;
    size_t compared_count; /* An existing queue must agree with the first so many. */
    struct queue_setting attributes[ATTRIBUTES_MAX];
    size_t attribute_count, compared_attribute_count;
};
void sqs_settings_close(struct sqs_settings *settings);

/* These add to `settings`. `q` is NULL for a new queue. The JSON argument may be NULL. */
bool sqs_settings_add_attributes(struct sqs_settings *settings, const struct session *session,
                                 const char *name, const struct queue_meta *q, json_t *attributes,
                                 struct sqs_error *error);
bool sqs_settings_add_tags(struct sqs_settings *settings, const char *name, const struct queue_meta *q,
                           json_t *tags, struct sqs_error *error);
bool sqs_settings_remove_tags(struct sqs_settings *settings, json_t *keys, struct sqs_error *error);
void sqs_settings_add_policy(struct sqs_settings *settings, const char *text); /* Empty to remove it. */
/* Adds the defaults of SQS for the settings that a new queue does not have yet. */
void sqs_settings_add_defaults(struct sqs_settings *settings, const struct session *session,
                               const char *name);

/* Checks the parameter AttributeNames, and reports whether it selects a count of messages. */
bool sqs_check_attribute_names(json_t *names, bool *needs_stats, struct sqs_error *error);
/* These return new objects. */
json_t *sqs_queue_attributes(const struct sqs_call *call, const struct queue_meta *q,
                             const struct queue_stats *stats, json_t *names);
json_t *sqs_queue_tags(const struct queue_meta *q);
/* Writes the dead-letter queue of the queue's RedrivePolicy. Returns false if it has no such policy. */
bool sqs_redrive_target(const struct queue_meta *q, char name[QUEUE_NAME_MAX + 1]);

#endif
