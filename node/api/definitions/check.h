/* Checks names and values with the controller's rules, so that a file is rejected before its first change.
 * This needs no cluster. */
#ifndef API_DEFINITIONS_CHECK_H
#define API_DEFINITIONS_CHECK_H

#include "node/api/definitions/definitions.h"
#include "proto/queue/settings.h"

/* Reports the mistakes in the result of definitions_read. Rewrites values that a cluster stores in another
 * form, and leaves the set sorted. */
void definitions_check(struct definitions *set, struct mistakes *mistakes);

/* Returns true if two values of a topic setting have the same meaning. */
bool check_topic_values_agree(const char *name, const char *a, const char *b);
/* Parses the properties of a queue. Returns false if they are invalid. */
bool check_queue_settings(const struct definition *queue, struct queue_settings *settings,
                          struct error *error);
/* Returns true if the setting, even with its default value, means something else than its absence. */
bool check_presence_matters(const struct definition *queue, const char *name, const char *value);

#endif
