/* Checks the JSON objects of requests against tables, and formats the values of responses. */
#ifndef FRONTEND_NATS_JETSTREAM_REQUESTS_FIELDS_H
#define FRONTEND_NATS_JETSTREAM_REQUESTS_FIELDS_H

#include "node/frontend/nats/jetstream/requests/errors.h"
#include <stdint.h>

/* The manager of streams and consumers, and the attribute that stores one of their fields. */
#define JS_MANAGER          "nats"
#define JS_ATTRIBUTE(field) JS_MANAGER "." field

enum js_field_type {
    JS_UNSUPPORTED, /* Only an empty value or `accepted` is allowed. */
    JS_BOOLEAN,
    JS_INTEGER,
    JS_STRING,
    JS_OBJECT,
    JS_INTEGERS,   /* An array. */
    JS_STRINGS,    /* An array. */
    JS_STRING_MAP, /* An object whose values are strings. */
};

/* A table ends with a row that has no name. */
struct js_field {
    const char *name;
    enum js_field_type type;
    const char *accepted; /* The default of an unsupported field, such as "-1" or "limits". May be NULL. */
    const char *hint;     /* Follows the rejection of an unsupported field. May be NULL. */
};

/* Returns false if a field has the wrong type (JS_INVALID_JSON) or is not supported (`code`). Any field may
 * be null. A field that the table lacks is unsupported, so newer clients work until they use it. */
bool js_fields_check(json_t *object, const struct js_field *fields, enum js_error_code code,
                     struct js_error *error);
/* Returns true for NULL, null, false, 0, "", [], and an object that has only such values. */
bool js_is_empty(json_t *value);

/* These return 0, false and "" for a field that is missing or has another type. */
int64_t js_integer(const json_t *object, const char *name);
bool js_boolean(const json_t *object, const char *name);
const char *js_string(const json_t *object, const char *name);

/* Returns a new RFC 3339 string. A time that is negative or after the year 9999 becomes Go's zero time. */
json_t *js_time(int64_t time_ms);
json_t *js_exact_time(int64_t time_us);

#endif
