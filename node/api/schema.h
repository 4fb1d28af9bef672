/* Describes the parameters, bodies and results of the API's operations. The same tables validate requests and
 * generate the OpenAPI document, so the two cannot disagree. */
#ifndef API_SCHEMA_H
#define API_SCHEMA_H

#include "proto/error.h"
#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

enum field_type {
    FIELD_STRING,
    FIELD_INTEGER,
    FIELD_NUMBER,
    FIELD_BOOLEAN,
    FIELD_MAP, /* An object with any names, whose values are strings or null. */
    FIELD_OBJECT,
};

enum field_flag {
    OPTIONAL = 0,
    REQUIRED = 1,
    LIST = 2,         /* The value is an array of the type. */
    CLUSTER_TIME = 4, /* An operation returns a cluster time, and the client gets a timestamp (times.h). */
};

enum { SCHEMA_ITEMS_MAX = 1000 }; /* Limit on the size of a list or map in a request. */

/* An array of fields ends with {0} or with NAMED. */
struct field {
    const char *name;
    enum field_type type;
    unsigned flags;
    const char *description;
    /* The range of an integer, or of a string's size in bytes. If `max` is 0, there is no limit. */
    int64_t min, max;
    const struct field *members; /* For FIELD_OBJECT. */
};

#define FIELD_OF(type, name, flags, text, min, max, members)                                                 \
    {                                                                                                        \
        name, type, flags, text, min, max, members                                                           \
    }
#define STRING(name, flags, text)               FIELD_OF(FIELD_STRING, name, flags, text, 0, 0, NULL)
#define STRING_IN(name, flags, min, max, text)  FIELD_OF(FIELD_STRING, name, flags, text, min, max, NULL)
#define INTEGER(name, flags, text)              FIELD_OF(FIELD_INTEGER, name, flags, text, 0, 0, NULL)
#define INTEGER_IN(name, flags, min, max, text) FIELD_OF(FIELD_INTEGER, name, flags, text, min, max, NULL)
#define NUMBER(name, flags, text)               FIELD_OF(FIELD_NUMBER, name, flags, text, 0, 0, NULL)
#define BOOLEAN(name, flags, text)              FIELD_OF(FIELD_BOOLEAN, name, flags, text, 0, 0, NULL)
#define MAP(name, flags, text)                  FIELD_OF(FIELD_MAP, name, flags, text, 0, 0, NULL)
#define OBJECT(name, flags, members, text)      FIELD_OF(FIELD_OBJECT, name, flags, text, 0, 0, members)
/* Ends an array, and names its schema. Generated clients use that as the name of a type. */
#define NAMED(schema_name)                                                                                   \
    {                                                                                                        \
        .description = schema_name                                                                           \
    }

/* Returns the field with this name, or NULL. `fields` may be NULL. */
const struct field *schema_find(const struct field *fields, const char *name);
/* Returns true if `object` has the required fields, no others than `fields`, and valid values. Otherwise
 * writes a reason that names the offending field. `fields` may be NULL, which allows only an empty object. */
bool schema_check(const struct field *fields, json_t *object, struct error *reason);
/* Does the same without SCHEMA_ITEMS_MAX. */
bool schema_check_result(const struct field *fields, json_t *object, struct error *reason);
/* Converts the text of a parameter to the field's type. Returns a string if the text does not have that type,
 * so that schema_check reports it, and NULL if the text is not UTF-8. */
json_t *schema_parse_parameter(const struct field *field, const char *text);

/* The place of a schema in the OpenAPI document. */
struct schema_place {
    json_t *components; /* The schemas of all objects, by name. */
    /* If true, objects allow no other members, and the names from NAMED get the suffix "Input". A result is
     * open, because later versions may add fields. */
    bool is_request;
    /* For an array without NAMED: it takes the name of an equal schema, or else these two words together. */
    const char *owner, *role;
};

/* These return a new JSON Schema, in the dialect of OpenAPI 3.1. It refers to `components` for each object,
 * and adds those that are missing there. Two different schemas with one name abort. */
json_t *schema_of_field(const struct field *field, struct schema_place place);
json_t *schema_of_object(const struct field *fields, struct schema_place place);

#endif
