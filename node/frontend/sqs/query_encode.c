/* Writes the XML of responses. The names of its elements are constants of the actions and of the tables, so
 * only text needs escapes. */
#include "node/frontend/sqs/query.h"
#include <stdio.h>
#include <string.h>

struct writer {
    const struct query_call *call;
    struct bytes *out;
};

const char *query_flattened_name(const struct sqs_member *member, const struct sqs_action *action,
                                 char buffer[QUERY_NAME_SIZE])
{
    if (member->flattened[0] != '*')
        return member->flattened;
    snprintf(buffer, QUERY_NAME_SIZE, "%s%s", action->name, member->flattened + 1);
    return buffer;
}

static void append(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text));
}

/* Returns the replacement for the `*size` bytes at `text`, or NULL. A parser would turn a literal carriage
 * return into a line feed. XML 1.0 cannot carry the remaining control characters, U+FFFE and U+FFFF, which
 * only tags and error messages can contain. */
static const char *escape_of(const unsigned char *text, size_t *size)
{
    bool is_noncharacter = text[0] == 0xef && text[1] == 0xbf && text[2] >= 0xbe;
    *size = is_noncharacter ? 3 : 1;
    switch (text[0]) {
    case '&':
        return "&amp;";
    case '<':
        return "&lt;";
    case '>':
        return "&gt;";
    case '\r':
        return "&#xD;";
    case '\n':
    case '\t':
        return NULL;
    default:
        return text[0] < ' ' || is_noncharacter ? "\xef\xbf\xbd" : NULL;
    }
}

static void write_text(struct bytes *out, const char *text)
{
    const char *plain = text;
    for (size_t size; *text != '\0'; text += size) {
        const char *escape = escape_of((const unsigned char *)text, &size);
        if (escape == NULL)
            continue;
        bytes_append(out, plain, (size_t)(text - plain));
        append(out, escape);
        plain = text + size;
    }
    append(out, plain);
}

static void write_tag(struct bytes *out, const char *start, const char *name)
{
    append(out, start);
    append(out, name);
    append(out, ">");
}

static void write_string(struct bytes *out, const char *name, const char *text)
{
    write_tag(out, "<", name);
    write_text(out, text);
    write_tag(out, "</", name);
}

static void write_member(const struct writer *w, const char *name, json_t *value);

static void write_element(const struct writer *w, const char *name, json_t *value)
{
    char number[24];
    const char *key;
    json_t *child;
    write_tag(w->out, "<", name);
    if (json_is_string(value))
        write_text(w->out, json_string_value(value));
    if (json_is_boolean(value))
        append(w->out, json_is_true(value) ? "true" : "false");
    if (json_is_integer(value)) {
        snprintf(number, sizeof(number), "%" JSON_INTEGER_FORMAT, json_integer_value(value));
        append(w->out, number);
    }
    for (size_t i = 0; i < json_array_size(value); i++)
        write_element(w, "member", json_array_get(value, i));
    json_object_foreach (value, key, child)
        write_member(w, key, child);
    write_tag(w->out, "</", name);
}

static void write_collection(const struct writer *w, const struct sqs_member *m, json_t *collection)
{
    char buffer[QUERY_NAME_SIZE];
    const char *key, *element = m->flattened != NULL    ? query_flattened_name(m, w->call->action, buffer)
                                : m->kind == MEMBER_MAP ? "entry"
                                                        : "member";
    json_t *value;
    if (m->flattened == NULL)
        write_tag(w->out, "<", m->name);
    for (size_t i = 0; i < json_array_size(collection); i++)
        write_element(w, element, json_array_get(collection, i));
    json_object_foreach (collection, key, value) {
        write_tag(w->out, "<", element);
        write_string(w->out, m->key, key);
        write_element(w, m->value, value);
        write_tag(w->out, "</", element);
    }
    if (m->flattened == NULL)
        write_tag(w->out, "</", m->name);
}

static void write_member(const struct writer *w, const char *name, json_t *value)
{
    const struct sqs_member *m = w->call->service->members;
    while (m->name != NULL && strcmp(m->name, name) != 0)
        m++;
    if (m->name != NULL && (json_is_array(value) || (m->kind == MEMBER_MAP && json_is_object(value))))
        write_collection(w, m, value);
    else if (!json_is_null(value))
        write_element(w, name, value);
}

static void begin_document(const struct writer *w, const char *root)
{
    append(w->out, "<?xml version=\"1.0\" encoding=\"UTF-8\"?><");
    append(w->out, root);
    append(w->out, " xmlns=\"");
    append(w->out, w->call->service->xml_namespace);
    append(w->out, "\">");
}

/* SDKs need the element for an empty result, and ignore it if the action has none. */
void query_encode_result(const struct query_call *call, json_t *output, const char *request_id,
                         struct bytes *out)
{
    const struct writer w = {call, out};
    char root[QUERY_NAME_SIZE], result[QUERY_NAME_SIZE];
    snprintf(root, sizeof(root), "%sResponse", call->action->name);
    snprintf(result, sizeof(result), "%sResult", call->action->name);
    begin_document(&w, root);
    write_element(&w, result, output);
    write_tag(out, "<", "ResponseMetadata");
    write_string(out, "RequestId", request_id);
    write_tag(out, "</", "ResponseMetadata");
    write_tag(out, "</", root);
}

void query_encode_error(const struct sqs_service *service, json_t *error, const char *request_id,
                        struct bytes *out)
{
    const struct writer w = {&(struct query_call){.service = service}, out};
    begin_document(&w, "ErrorResponse");
    write_element(&w, "Error", error);
    write_string(out, "RequestId", request_id);
    write_tag(out, "</", "ErrorResponse");
}
