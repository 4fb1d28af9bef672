/* Matches paths, and parses parameters and bodies; see operation_match.h. */
#include "node/frontend/common/api/operation_match.h"
#include "node/api/operations.h"
#include "node/frontend/common/api/json_count.h"
#include "node/frontend/common/http/trace_context.h"
#include "proto/util/memory.h"
#include "proto/util/utf8.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The longest parameter is a filter of 1 KiB, and encoding can triple its size. */
enum { ENCODED_PARAMETER_SIZE = 3 * 1024 + 1 };

static size_t segment_size(const char *path)
{
    return strcspn(path, "/");
}

/* Both paths are still percent-encoded, so a name can contain a slash. */
static bool path_matches(const char *pattern, const char *path, bool ignores_final_slash)
{
    while (*pattern == '/' && *path == '/') {
        size_t pattern_size = segment_size(++pattern), size = segment_size(++path);
        if (*pattern == '{' ? size == 0 : size != pattern_size || memcmp(pattern, path, size) != 0)
            return false;
        pattern += pattern_size;
        path += size;
    }
    return *pattern == '\0' && (*path == '\0' || (ignores_final_slash && strcmp(path, "/") == 0));
}

const struct api_operation *api_route(const struct api_dialect *dialect, const struct http_request *request,
                                      char allowed[HTTP_ALLOW_SIZE])
{
    const char *method = http_is_read(request) ? "GET" : request->method;
    const struct api_operation *o;
    allowed[0] = '\0';
    for (size_t i = 0; (o = dialect->operation_at(i)) != NULL; i++) {
        const bool ignores_final_slash =
            dialect->final_slash == FINAL_SLASH_IGNORED ||
            (dialect->final_slash == FINAL_SLASH_COUNTS_FOR_DELETE && strcmp(o->method, "DELETE") != 0);
        if (!path_matches(o->path, request->path, ignores_final_slash))
            continue;
        if (strcmp(o->method, method) == 0)
            break;
        size_t used = strlen(allowed);
        snprintf(allowed + used, HTTP_ALLOW_SIZE - used, "%s%s", used > 0 ? ", " : "", o->method);
    }
    return o;
}

/* ---- arguments ---- */

static bool add_parameter(json_t *parameters, const struct api_operation *o, const char *name,
                          const char *encoded, size_t encoded_size, struct error *reason)
{
    static const struct field unknown = STRING("", OPTIONAL, "");
    const struct field *field = schema_find(o->parameters, name);
    char text[ENCODED_PARAMETER_SIZE];
    const char *problem = NULL;
    if (json_object_get(parameters, name) != NULL)
        problem = "is given twice";
    else if (!http_decode(encoded, encoded_size, text, sizeof(text)))
        problem = "is too long or contains a zero byte";
    else if (json_object_set_new(parameters, name, schema_parse_parameter(field ? field : &unknown, text)) !=
             0)
        problem = "is not UTF-8";
    if (problem != NULL)
        error_set(reason, ERR_INVALID_ARGUMENT, "the parameter \"%.100s\" %s", name, problem);
    return problem == NULL;
}

static bool add_path_parameters(json_t *parameters, const struct api_operation *o, const char *path,
                                struct error *reason)
{
    for (const char *pattern = o->path; *pattern != '\0';) {
        size_t pattern_size = segment_size(++pattern), size = segment_size(++path);
        char name[32];
        if (*pattern == '{') {
            snprintf(name, sizeof(name), "%.*s", (int)pattern_size - 2, pattern + 1);
            if (!add_parameter(parameters, o, name, path, size, reason))
                return false;
        }
        pattern += pattern_size;
        path += size;
    }
    return true;
}

static bool add_query_parameters(json_t *parameters, const struct api_dialect *dialect,
                                 const struct api_operation *o, const struct http_request *request,
                                 struct error *reason)
{
    for (unsigned i = 0; i < request->query_count; i++) {
        const struct http_parameter *p = &request->query[i];
        bool is_ignored =
            dialect->is_lenient && (schema_find(o->parameters, p->name) == NULL || p->value[0] == '\0');
        if (!is_ignored && !add_parameter(parameters, o, p->name, p->value, strlen(p->value), reason))
            return false;
    }
    return true;
}

struct inheritance {
    json_t *body;
    const char *rejected; /* The name of a header that JSON cannot hold, or NULL. */
};

static void inherit_header(void *data, const char *name, const char *value)
{
    struct inheritance *i = data;
    if (json_object_get(i->body, "headers") == NULL)
        json_object_set_new(i->body, "headers", json_object());
    if (json_object_set_new(json_object_get(i->body, "headers"), name, json_string(value)) != 0)
        i->rejected = name;
}

/* The ids become part of the body, so they reach whichever node executes the operation. The operations that
 * publish are those that take an idempotency key. */
static bool add_trace_context(json_t *body, const struct api_operation *o, const struct http_request *request,
                              struct error *reason)
{
    struct inheritance inheritance = {.body = body};
    json_t *headers = json_object_get(body, "headers");
    unsigned own_kinds = 0;
    if (!o->takes_idempotency_key || schema_find(o->body, "headers") == NULL || !json_is_object(body) ||
        (headers != NULL && !json_is_object(headers)))
        return true;
    for (void *at = json_object_iter(headers); at != NULL; at = json_object_iter_next(headers, at))
        own_kinds |= trace_context_kind_of(json_object_iter_key(at), strlen(json_object_iter_key(at)));
    trace_context_inherit(request, own_kinds, inherit_header, &inheritance);
    if (inheritance.rejected != NULL)
        error_set(reason, ERR_INVALID_ARGUMENT, "the HTTP header with the %s must be UTF-8",
                  inheritance.rejected);
    return inheritance.rejected == NULL;
}

/* Moves `body` into the arguments, and returns a new object with the members that the operation declares. */
static json_t *select_declared(json_t *arguments, const struct api_operation *o, json_t *body)
{
    json_t *declared = json_object();
    for (const struct field *f = o->body; f != NULL && f->name != NULL; f++) {
        json_t *value = json_object_get(body, f->name);
        if (json_is_string(value) && f->type != FIELD_STRING)
            json_object_set_new(declared, f->name, schema_parse_parameter(f, json_string_value(value)));
        else if (value != NULL && !json_is_null(value))
            json_object_set(declared, f->name, value);
    }
    json_object_set_new(arguments, ARGUMENT_BODY, body);
    return declared;
}

/* Jansson's message ends with a quotation of the input, which may be a password. It has no other form. */
static void remove_quoted_input(json_error_t *error)
{
    char *quotation = strstr(error->text, " near '");
    if (quotation != NULL)
        *quotation = '\0';
}

/* Returns the UTF-16 code unit of an escape sequence \uXXXX, or -1. */
static long escaped_unit(const char *text)
{
    char digits[5] = "";
    if (strncmp(text, "\\u", 2) != 0 || strnlen(text + 2, 4) < 4)
        return -1;
    memcpy(digits, text + 2, 4);
    return strspn(digits, "0123456789abcdefABCDEF") == 4 ? strtol(digits, NULL, 16) : -1;
}

/* Parses JSON whose strings have invalid UTF-8, a zero or half a surrogate pair, as the text of an exception
 * may. */
static json_t *load_repaired(const void *data, size_t size, json_error_t *error)
{
    enum { ESCAPE_SIZE = 6, SURROGATE_MASK = 0xfc00, HIGH = 0xd800, LOW = 0xdc00 };
    char *text = memory_zalloc(size + 1);
    memcpy(text, data, size);
    utf8_repair(text);
    for (char *at = text; (at = strchr(at, '\\')) != NULL && at[1] != '\0'; at += 2) {
        const long unit = escaped_unit(at), half = unit & SURROGATE_MASK;
        if (half == HIGH && (escaped_unit(at + ESCAPE_SIZE) & SURROGATE_MASK) == LOW)
            at += ESCAPE_SIZE;
        else if (unit == 0 || half == HIGH || half == LOW)
            memcpy(at, "\\ufffd", ESCAPE_SIZE);
    }
    json_t *body = json_loadb(text, size, JSON_REJECT_DUPLICATES, error);
    free(text);
    return body;
}

/* The Content-Type is not checked, because `curl -d` sends a wrong one. An empty body counts as {}, except
 * where that would store an empty message. */
static bool add_body(json_t *arguments, const struct api_dialect *dialect, const struct api_operation *o,
                     const struct http_request *request, struct error *reason)
{
    const struct bytes *text = &request->body;
    if (text->size == 0 && schema_find(o->body, "value") != NULL) {
        error_set(reason, ERR_INVALID_ARGUMENT, "the body is empty; send JSON such as {\"value\": \"text\"}");
        return false;
    }
    if (schema_find(o->body, ARGUMENT_TEXT) != NULL) {
        error_set(reason, ERR_INVALID_ARGUMENT, "the body must be UTF-8");
        return json_object_set_new(arguments, ARGUMENT_TEXT,
                                   json_stringn((const char *)text->data, text->size)) == 0;
    }
    if (json_count_values(text->data, text->size) > JSON_ARGUMENT_VALUES_MAX) {
        error_set(reason, ERR_INVALID_ARGUMENT, "the body may have at most %d JSON values; split the request",
                  JSON_ARGUMENT_VALUES_MAX);
        return false;
    }
    json_error_t error;
    json_t *body = text->size == 0
                       ? json_object()
                       : json_loadb((const char *)text->data, text->size, JSON_REJECT_DUPLICATES, &error);
    if (body == NULL && o->repairs_text)
        body = load_repaired(text->data, text->size, &error);
    if (body == NULL) {
        remove_quoted_input(&error);
        error_set(reason, ERR_INVALID_ARGUMENT, "the body is not a JSON object: line %d, column %d: %s",
                  error.line, error.column, error.text);
        return false;
    }
    if (dialect->is_lenient && json_is_object(body))
        body = select_declared(arguments, o, body);
    bool is_valid = (dialect->prepare_body == NULL || dialect->prepare_body(body, reason)) &&
                    add_trace_context(body, o, request, reason) && schema_check(o->body, body, reason) &&
                    json_object_update(arguments, body) == 0;
    json_decref(body);
    return is_valid;
}

/* Other operations reject a key, because the client would wrongly believe that a retry is safe. */
static bool add_idempotency_key(json_t *arguments, const struct api_operation *o, const char *key,
                                struct error *reason)
{
    if (key == NULL || strcmp(o->method, "POST") != 0)
        return true;
    if (!o->takes_idempotency_key)
        error_set(reason, ERR_INVALID_ARGUMENT, "this operation does not support the header Idempotency-Key");
    else if (key[0] == '\0' || strlen(key) > IDEMPOTENCY_KEY_MAX ||
             json_object_set_new(arguments, ARGUMENT_IDEMPOTENCY_KEY, json_string(key)) != 0)
        error_set(reason, ERR_INVALID_ARGUMENT, "Idempotency-Key must have 1 to %d bytes of UTF-8",
                  IDEMPOTENCY_KEY_MAX);
    else
        return true;
    return false;
}

static bool add_last_event_id(json_t *arguments, const struct api_operation *o, const char *id,
                              struct error *reason)
{
    if (id == NULL || !o->is_stream ||
        json_object_set_new(arguments, ARGUMENT_LAST_EVENT_ID, json_string(id)) == 0)
        return true;
    error_set(reason, ERR_INVALID_ARGUMENT, "Last-Event-ID must be UTF-8");
    return false;
}

json_t *api_collect_arguments(const struct api_dialect *dialect, const struct api_operation *operation,
                              const struct http_request *request, const char *last_event_id,
                              struct error *reason)
{
    json_t *arguments = json_object();
    error_clear(reason);
    if (add_path_parameters(arguments, operation, request->path, reason) &&
        add_query_parameters(arguments, dialect, operation, request, reason) &&
        add_last_event_id(arguments, operation, last_event_id, reason) &&
        schema_check(operation->parameters, arguments, reason) &&
        add_body(arguments, dialect, operation, request, reason) &&
        add_idempotency_key(arguments, operation, request->idempotency_key, reason))
        return arguments;
    json_decref(arguments);
    return NULL;
}
