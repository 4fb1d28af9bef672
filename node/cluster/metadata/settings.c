/* Implements the sorted list of settings. */
#include "node/cluster/metadata/metadata.h"
#include "node/cluster/metadata/settings.h"
#include "proto/error.h"
#include "proto/label.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* Returns the setting's index, or the index at which to insert it. */
static size_t position(const struct settings *s, const char *name, bool *found)
{
    size_t i = 0;
    while (i < s->count && strcmp(s->names[i], name) < 0) {
        i++;
    }
    *found = i < s->count && strcmp(s->names[i], name) == 0;
    return i;
}

const char *settings_get(const struct settings *s, const char *name)
{
    bool found;
    size_t at = position(s, name, &found);
    return found ? s->values[at] : NULL;
}

const char *settings_get_text(const struct settings *s, const char *name)
{
    const char *value = settings_get(s, name);
    return value != NULL && value[0] != '\0' ? value : NULL;
}

static void insert(struct settings *s, size_t at, const char *name, const char *value)
{
    size_t after = s->count - at;
    size_t size = (s->count + 1) * sizeof(char *);
    s->names = memory_realloc(s->names, size);
    s->values = memory_realloc(s->values, size);
    memmove(s->names + at + 1, s->names + at, after * sizeof(char *));
    memmove(s->values + at + 1, s->values + at, after * sizeof(char *));
    s->names[at] = memory_strdup(name);
    s->values[at] = memory_strdup(value);
    s->count++;
}

enum setting_class { ORDINARY, LABEL, OF_NODE };

static enum setting_class class_of(const char *name)
{
    return label_key(name) != NULL ? LABEL : strncmp(name, "node.", 5) == 0 ? OF_NODE : ORDINARY;
}

/* Each class has its own limit. A node can have two settings (move_rates.h). */
static bool has_capacity(const struct settings *s, const char *name)
{
    static const size_t limits[] = {
        [ORDINARY] = TOPIC_CONFIG_ENTRIES_MAX, [LABEL] = LABELS_MAX, [OF_NODE] = 2 * CLUSTER_HOSTS_MAX};
    const enum setting_class wanted = class_of(name);
    size_t count = 0;
    for (size_t i = 0; i < s->count; i++) {
        count += class_of(s->names[i]) == wanted;
    }
    return count < limits[wanted];
}

void settings_set(struct settings *s, const char *name, const char *value)
{
    bool found;
    size_t at = position(s, name, &found);
    if (found) {
        free(s->values[at]);
        s->values[at] = memory_strdup(value);
    } else {
        insert(s, at, name, value);
    }
}

int settings_put(struct settings *s, const char *name, const char *value)
{
    if (name[0] == '\0' || strlen(name) > TOPIC_NAME_MAX || strlen(value) > topic_config_value_max(name) ||
        (settings_get(s, name) == NULL && !has_capacity(s, name))) {
        return ERR_INVALID_CONFIG;
    }
    settings_set(s, name, value);
    return 0;
}

void settings_remove(struct settings *s, const char *name)
{
    bool found;
    size_t at = position(s, name, &found);
    if (!found) {
        return;
    }
    free(s->names[at]);
    free(s->values[at]);
    s->count--;
    size_t after = (s->count - at) * sizeof(char *);
    memmove(s->names + at, s->names + at + 1, after);
    memmove(s->values + at, s->values + at + 1, after);
}

struct settings settings_copy(const struct settings *s)
{
    struct settings copy = {0};
    for (size_t i = 0; i < s->count; i++) {
        insert(&copy, i, s->names[i], s->values[i]);
    }
    return copy;
}

void settings_clear(struct settings *s)
{
    for (size_t i = 0; i < s->count; i++) {
        free(s->names[i]);
        free(s->values[i]);
    }
    free(s->names);
    free(s->values);
    *s = (struct settings){0};
}

Flotilla__TopicConfigRecord **settings_records(const struct settings *s)
{
    Flotilla__TopicConfigRecord **list = memory_alloc((s->count + 1) * (sizeof *list + sizeof **list));
    Flotilla__TopicConfigRecord *records = (void *)(list + s->count + 1);
    for (size_t i = 0; i < s->count; i++) {
        flotilla__topic_config_record__init(&records[i]);
        records[i].name = s->names[i];
        records[i].value = s->values[i];
        list[i] = &records[i];
    }
    return list;
}
