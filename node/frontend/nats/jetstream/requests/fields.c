#include "node/frontend/nats/jetstream/requests/fields.h"

#include "proto/util/memory.h"
#include <string.h>
#include <time.h>

bool js_is_empty(json_t *value)
{
    for (void *it = json_object_iter(value); it != NULL; it = json_object_iter_next(value, it))
        if (!js_is_empty(json_object_iter_value(it)))
            return false;
    return !json_is_true(value) && json_number_value(value) == 0 && json_string_length(value) == 0 &&
           json_array_size(value) == 0;
}

static bool has_only(json_t *container, json_type type)
{
    for (size_t i = 0; i < json_array_size(container); i++)
        if (json_typeof(json_array_get(container, i)) != type)
            return false;
    for (void *it = json_object_iter(container); it != NULL; it = json_object_iter_next(container, it))
        if (json_typeof(json_object_iter_value(it)) != type)
            return false;
    return true;
}

/* Returns NULL if the value has the type, and otherwise the type's name. */
static const char *missed_type(json_t *value, enum js_field_type type)
{
    switch (type) {
    case JS_BOOLEAN:
        return json_is_boolean(value) ? NULL : "a boolean";
    case JS_INTEGER:
        return json_is_integer(value) ? NULL : "an integer";
    case JS_STRING:
        return json_is_string(value) ? NULL : "a string";
    case JS_OBJECT:
        return json_is_object(value) ? NULL : "an object";
    case JS_INTEGERS:
        return json_is_array(value) && has_only(value, JSON_INTEGER) ? NULL : "an array of integers";
    case JS_STRINGS:
        return json_is_array(value) && has_only(value, JSON_STRING) ? NULL : "an array of strings";
    case JS_STRING_MAP:
        return json_is_object(value) && has_only(value, JSON_STRING) ? NULL : "an object of strings";
    case JS_UNSUPPORTED:
        break;
    }
    return NULL;
}

static bool check_unsupported(const char *name, json_t *value, const struct js_field *field,
                              enum js_error_code code, struct js_error *error)
{
    char text[64] = "";
    if (json_is_string(value))
        snprintf(text, sizeof text, "%s", json_string_value(value));
    else if (json_is_integer(value))
        snprintf(text, sizeof text, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
    if (js_is_empty(value) || (field->accepted != NULL && strcmp(text, field->accepted) == 0))
        return true;
    return js_error_set(error, code, "%.100s%s%s is not supported%s%s", name, text[0] != '\0' ? "=" : "",
                        text, field->hint != NULL ? "; " : "", field->hint != NULL ? field->hint : "");
}

bool js_fields_check(json_t *object, const struct js_field *fields, enum js_error_code code,
                     struct js_error *error)
{
    for (void *it = json_object_iter(object); it != NULL; it = json_object_iter_next(object, it)) {
        const char *name = json_object_iter_key(it);
        json_t *value = json_object_iter_value(it);
        const struct js_field *field = fields;
        while (field->name != NULL && strcmp(field->name, name) != 0)
            field++;
        if (field->type == JS_UNSUPPORTED && !check_unsupported(name, value, field, code, error))
            return false;
        const char *type = missed_type(value, field->type);
        if (type != NULL && !json_is_null(value))
            return js_error_set(error, JS_INVALID_JSON, "invalid JSON: %s must be %s", name, type);
    }
    return true;
}

int64_t js_integer(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

bool js_boolean(const json_t *object, const char *name)
{
    return json_is_true(json_object_get(object, name));
}

const char *js_string(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}

json_t *js_time(int64_t time_ms)
{
    static const int64_t year_10000_ms = INT64_C(253402300800000);
    return js_exact_time(time_ms >= 0 && time_ms < year_10000_ms ? time_ms * 1000 : -1);
}

json_t *js_exact_time(int64_t time_us)
{
    if (time_us < 0)
        return json_string("0001-01-01T00:00:00Z");
    time_t seconds = time_us / 1000000;
    struct tm parts;
    char text[32];
    strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", gmtime_r(&seconds, &parts));
    return json_sprintf("%s.%06dZ", text, (int)(time_us % 1000000));
}
