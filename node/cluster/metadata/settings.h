/* A list of settings as text, sorted by name. It does not interpret the values, and stores names that this
 * version does not know, so that nodes of different versions keep identical metadata. */
#ifndef CLUSTER_METADATA_SETTINGS_H
#define CLUSTER_METADATA_SETTINGS_H

#include "proto/schema/metadata.pb-c.h"

/* A zeroed struct is an empty list. The list owns its strings. */
struct settings {
    char **names;
    char **values;
    size_t count;
};

/* Returns the value, or NULL if it is not set. */
const char *settings_get(const struct settings *s, const char *name);
/* Also returns NULL for an empty value. */
const char *settings_get_text(const struct settings *s, const char *name);
/* Adds or replaces a setting. */
void settings_set(struct settings *s, const char *name, const char *value);
/* Works likewise. Returns 0, or ERR_INVALID_CONFIG if it exceeds a limit of topic_config.h. */
int settings_put(struct settings *s, const char *name, const char *value);
void settings_remove(struct settings *s, const char *name);
struct settings settings_copy(const struct settings *s);
void settings_clear(struct settings *s);
/* Returns `s->count` records that point into `s`, as one block that the caller frees. */
Flotilla__TopicConfigRecord **settings_records(const struct settings *s);

#endif
