/* Recognizes and translates the text of a definitions.json, and summarizes the report. */
#include "node/api/definitions/rabbitmq.h"
#include "node/api/definitions/rabbitmq_translate.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum { VALUES_MAX = 1000 * 1000, NAMES_SHOWN = 10, FINDINGS_MAX = 500 };
enum { TEXT_FACTOR = 3 }; /* The parser's buffer for a token doubles, and is copied for that. */

static const char *text_of(const json_t *object, const char *name)
{
    return json_string_value(json_object_get(object, name));
}

/* A parsed value needs far more memory than its text. The YAML reader rejects a document with more. */
static bool has_too_many_values(const char *text, size_t size)
{
    size_t count = 0;
    for (size_t i = 0; i < size; i++)
        count += text[i] == ',' || text[i] == '[' || text[i] == '{';
    return count > VALUES_MAX;
}

static json_t *title_of(const json_t *finding)
{
    const char *vhost = text_of(finding, "vhost");
    bool has_vhost = vhost != NULL && strcmp(vhost, DEFAULT_VHOST) != 0;
    return json_sprintf("\"%s\"%s%s%s", text_of(finding, "name"), has_vhost ? " in vhost \"" : "",
                        has_vhost ? vhost : "", has_vhost ? "\"" : "");
}

/* Appends one text for each reason that findings of this outcome have, with the first of their names. */
static void summarize(const json_t *report, const char *outcome, json_t *texts)
{
    json_t *groups = json_object(), *finding, *group;
    const char *key;
    for (size_t i = 0; (finding = json_array_get(report, i)) != NULL; i++) {
        if (strcmp(text_of(finding, "outcome"), outcome) != 0)
            continue;
        json_t *id = json_sprintf("%s %s", text_of(finding, "kind"), text_of(finding, "reason"));
        if (json_object_get(groups, json_string_value(id)) == NULL)
            json_object_set_new(groups, json_string_value(id), json_array());
        json_array_append(json_object_get(groups, json_string_value(id)), finding);
        json_decref(id);
    }
    json_object_foreach (groups, key, group) {
        char *text;
        size_t size, count = json_array_size(group);
        FILE *out = memory_checked(open_memstream(&text, &size));
        fprintf(out, "%s: %s", outcome, text_of(json_array_get(group, 0), "kind"));
        for (size_t i = 0; i < count && i < NAMES_SHOWN; i++) {
            json_t *title = title_of(json_array_get(group, i));
            fprintf(out, "%s %s", i > 0 ? "," : "", json_string_value(title));
            json_decref(title);
        }
        if (count > NAMES_SHOWN)
            fprintf(out, " and %zu more", count - NAMES_SHOWN);
        fprintf(out, ": %s", text_of(json_array_get(group, 0), "reason"));
        fclose(out);
        json_array_append_new(texts, json_string(text));
        free(text);
    }
    json_decref(groups);
}

char *rabbitmq_convert(struct definitions *set, const char *text, size_t size, struct mistakes *mistakes)
{
    static const char byte_order_mark[] = "\xEF\xBB\xBF";
    size_t start = size >= 3 && memcmp(text, byte_order_mark, 3) == 0 ? 3 : 0;
    while (start < size && isspace((unsigned char)text[start]))
        start++;
    const size_t used_bytes = allowance_used(set->allowance);
    if (start == size || text[start] != '{' || has_too_many_values(text, size) ||
        !allowance_take(set->allowance, json_text_memory(text, size) + TEXT_FACTOR * size))
        return NULL;
    json_t *root = json_loadb(text + start, size - start, 0, NULL);
    if (!rabbitmq_is_definitions(root)) {
        json_decref(root);
        allowance_release(set->allowance, allowance_used(set->allowance) - used_bytes);
        return NULL;
    }
    struct rabbitmq_translation translation = rabbitmq_consume(root, set->only_vhost, set->allowance);
    json_decref(root);
    set->findings = json_array();
    summarize(translation.report, "invalid", set->findings);
    for (size_t i = 0; i < json_array_size(set->findings); i++)
        mistake(mistakes, 1, "%s", json_string_value(json_array_get(set->findings, i)));
    json_array_clear(set->findings);
    summarize(translation.report, "unsupported", set->findings);
    summarize(translation.report, "differs", set->findings);
    size_t count = json_array_size(set->findings);
    while (json_array_size(set->findings) > FINDINGS_MAX)
        json_array_remove(set->findings, json_array_size(set->findings) - 1);
    if (count > FINDINGS_MAX)
        json_array_append_new(
            set->findings,
            json_sprintf("%zu more findings; flotilla migrate check lists all", count - FINDINGS_MAX));
    const size_t flags = JSON_COMPACT | JSON_ENSURE_ASCII,
                 length = json_dumpb(translation.document, NULL, 0, flags);
    char *document = allowance_take(set->allowance, length) ? memory_zalloc(length + 1) : NULL;
    if (document != NULL)
        (void)json_dumpb(translation.document, document, length, flags);
    rabbitmq_translation_close(&translation);
    allowance_release(set->allowance, allowance_used(set->allowance) - used_bytes - length);
    (void)allowance_take(set->allowance, TEXT_FACTOR * json_dumpb(set->findings, NULL, 0, 0));
    return document;
}
