/* Reads the configuration file, a YAML mapping of settings. It uses libyaml's event API, so every error has a
 * line number. */
#include "node/base/assert.h"
#include "node/config/settings.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <yaml.h>

enum { REASON_SIZE = 320 };

struct file_reader {
    yaml_parser_t parser;
    struct settings_state *state;
    const char *path;
    struct error *error;
    char key[64];
    unsigned long key_line;
};

static int fail(struct file_reader *r, unsigned long line, const char *text)
{
    return error_set(r->error, ERR_INVALID_CONFIG, "%s line %lu: %s", r->path, line, text);
}

static int next_event(struct file_reader *r, yaml_event_t *event)
{
    if (yaml_parser_parse(&r->parser, event))
        return 0;
    const char *problem = r->parser.problem != NULL ? r->parser.problem : "not valid YAML";
    return fail(r, r->parser.problem_mark.line + 1, problem);
}

/* Returns `value`, or the path relative to the file in `out`. Symbolic links are not resolved, because
 * Kubernetes replaces a mounted file by changing a link. */
static const char *resolve_path(const struct file_reader *r, const char *value, char *out, size_t out_size)
{
    const char *slash = strrchr(r->path, '/');
    if (value[0] == '\0' || value[0] == '/' || slash == NULL)
        return value;
    snprintf(out, out_size, "%.*s/%s", (int)(slash - r->path), r->path, value);
    return out;
}

static int assign(struct file_reader *r, const char *value)
{
    /* A path that `path` truncates is too long for its setting, and is rejected. */
    char origin[300], path[CONFIG_PATH_SIZE + 1];
    const struct setting *s = settings_find(r->key);
    if (s != NULL && s->kind == SETTING_PATH)
        value = resolve_path(r, value, path, sizeof(path));
    snprintf(origin, sizeof(origin), "%.200s line %lu", r->path, r->key_line);
    return settings_assign(r->state, r->key, value, SOURCE_FILE, origin, r->error);
}

/* Reads a list and assigns it as one value with separators. The caller has consumed the SEQUENCE-START
 * event. */
static int read_list(struct file_reader *r)
{
    /* A user name can contain commas, because it can be the subject of a certificate. */
    const char *separator = strcmp(r->key, "super-users") == 0 ? ";" : ",";
    char joined[4096] = "";
    size_t used = 0;
    for (;;) {
        yaml_event_t event;
        int rv = next_event(r, &event);
        if (rv != 0)
            return rv;
        if (event.type == YAML_SEQUENCE_END_EVENT) {
            yaml_event_delete(&event);
            return assign(r, joined);
        }
        if (event.type != YAML_SCALAR_EVENT) {
            rv = fail(r, event.start_mark.line + 1, "a list may hold plain values only");
        } else {
            int n = snprintf(joined + used, sizeof(joined) - used, "%s%s", used > 0 ? separator : "",
                             (const char *)event.data.scalar.value);
            if (n < 0 || (size_t)n >= sizeof(joined) - used)
                rv = fail(r, event.start_mark.line + 1, "the list is too long");
            else
                used += (size_t)n;
        }
        yaml_event_delete(&event);
        if (rv != 0)
            return rv;
    }
}

static int fail_listener(struct file_reader *r, const yaml_event_t *event, const char *reason)
{
    char text[REASON_SIZE + sizeof("listeners: ")];
    snprintf(text, sizeof(text), "listeners: %s", reason);
    return fail(r, event->start_mark.line + 1, text);
}

static int read_listener_value(struct file_reader *r, struct listener_draft *draft, const yaml_event_t *key)
{
    struct error error;
    yaml_event_t value;
    int rv = next_event(r, &value);
    if (rv != 0)
        return rv;
    if (key->type != YAML_SCALAR_EVENT || value.type != YAML_SCALAR_EVENT)
        rv = fail_listener(r, key, "expected \"key: value\"; put an address that begins with [ in quotes");
    else if (listener_draft_set(draft, (const char *)key->data.scalar.value,
                                (const char *)value.data.scalar.value, &error) != 0)
        rv = fail_listener(r, key, error_describe(&error));
    yaml_event_delete(&value);
    return rv;
}

/* Reads one item of `listeners`: a mapping, or a scalar in the compact form. `start` is its first event. */
static int read_listener(struct file_reader *r, const yaml_event_t *start)
{
    struct listener_list *list = &r->state->config->listeners;
    struct listener_draft draft = {.protocols = r->state->config->protocols};
    struct error error;
    if (start->type == YAML_SCALAR_EVENT) {
        int rv = listener_list_parse(list, draft.protocols, (const char *)start->data.scalar.value, &error);
        return rv == 0 ? 0 : fail_listener(r, start, error_describe(&error));
    }
    if (start->type != YAML_MAPPING_START_EVENT)
        return fail_listener(r, start, "expected the keys name, protocol, bind, advertise and security");
    for (bool end = false; !end;) {
        yaml_event_t key;
        int rv = next_event(r, &key);
        if (rv != 0)
            return rv;
        end = key.type == YAML_MAPPING_END_EVENT;
        if (!end)
            rv = read_listener_value(r, &draft, &key);
        yaml_event_delete(&key);
        if (rv != 0)
            return rv;
    }
    return listener_list_add(list, &draft, &error) == 0 ? 0 : fail_listener(r, start, error_describe(&error));
}

/* Reads the list of listeners. The caller has consumed the SEQUENCE-START event. */
static int read_listeners(struct file_reader *r)
{
    /* Assigning an empty list records that the file sets `listeners`; the items are then appended. */
    int rv = assign(r, "");
    for (bool end = false; rv == 0 && !end;) {
        yaml_event_t event;
        if ((rv = next_event(r, &event)) != 0)
            return rv;
        end = event.type == YAML_SEQUENCE_END_EVENT;
        if (!end)
            rv = read_listener(r, &event);
        yaml_event_delete(&event);
    }
    return rv;
}

static int read_value(struct file_reader *r)
{
    yaml_event_t event;
    int rv = next_event(r, &event);
    if (rv != 0)
        return rv;
    char text[160];
    switch (event.type) {
    case YAML_SCALAR_EVENT:
        rv = assign(r, (const char *)event.data.scalar.value);
        break;
    case YAML_SEQUENCE_START_EVENT:
        yaml_event_delete(&event);
        return strcmp(r->key, "listeners") == 0 ? read_listeners(r) : read_list(r);
    default:
        snprintf(text, sizeof(text), "\"%s\" must be a single value or a list, not a nested block", r->key);
        rv = fail(r, event.start_mark.line + 1, text);
    }
    yaml_event_delete(&event);
    return rv;
}

static int take_key(struct file_reader *r, const yaml_event_t *event)
{
    unsigned long line = event->start_mark.line + 1;
    if (event->type != YAML_SCALAR_EVENT)
        return fail(r, line, "expected \"setting: value\"");
    const char *key = (const char *)event->data.scalar.value;
    if (strlen(key) >= sizeof(r->key))
        return fail(r, line, "the setting's name is too long");
    memcpy(r->key, key, strlen(key) + 1);
    r->key_line = line;
    return read_value(r);
}

static int read_mapping(struct file_reader *r)
{
    for (;;) {
        yaml_event_t event;
        int rv = next_event(r, &event);
        if (rv != 0)
            return rv;
        bool end = event.type == YAML_MAPPING_END_EVENT;
        if (!end)
            rv = take_key(r, &event);
        yaml_event_delete(&event);
        if (end || rv != 0)
            return rv;
    }
}

/* Returns true for the empty scalar that libyaml reports for an empty document. */
static bool is_null(const yaml_event_t *event)
{
    return event->type == YAML_SCALAR_EVENT && event->data.scalar.length == 0;
}

static int read_stream(struct file_reader *r)
{
    for (;;) {
        yaml_event_t event;
        int rv = next_event(r, &event);
        if (rv != 0)
            return rv;
        yaml_event_type_t type = event.type;
        bool null = is_null(&event);
        unsigned long line = event.start_mark.line + 1;
        yaml_event_delete(&event);
        if (type == YAML_STREAM_END_EVENT)
            return 0;
        if (type == YAML_MAPPING_START_EVENT)
            rv = read_mapping(r);
        else if (!null && type != YAML_STREAM_START_EVENT && type != YAML_DOCUMENT_START_EVENT &&
                 type != YAML_DOCUMENT_END_EVENT)
            rv = fail(r, line, "expected lines of the form \"setting: value\"");
        if (rv != 0)
            return rv;
    }
}

int config_file_load(struct settings_state *state, const char *path, struct error *error)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return error_set(error, ERR_INVALID_CONFIG, "can't read the configuration file %s: %s%s", path,
                         strerror(errno), errno == EACCES ? ": let the user that runs the node read it" : "");
    }
    struct file_reader r = {.state = state, .path = path, .error = error};
    ASSERT(yaml_parser_initialize(&r.parser));
    yaml_parser_set_input_file(&r.parser, file);
    int rv = read_stream(&r);
    yaml_parser_delete(&r.parser);
    fclose(file);
    return rv;
}
