/* Parses and checks the parameters of an action; see input.h. */
#include "node/frontend/sqs/call/input.h"
#include "node/frontend/common/api/json_count.h"
#include <string.h>

static const char *type_name(json_type type)
{
    switch (type) {
    case JSON_OBJECT:
        return "an object";
    case JSON_ARRAY:
        return "a list";
    case JSON_STRING:
        return "a string";
    case JSON_INTEGER:
        return "an integer";
    case JSON_TRUE:
        return "true or false";
    default:
        return "of another type";
    }
}

bool sqs_check_parameters(json_t *object, const struct sqs_parameter *parameters, struct sqs_error *error)
{
    if (!json_is_object(object))
        return sqs_error_set(error, "InvalidParameterValue", "The parameters must be a JSON object.");
    const char *name;
    json_t *value;
    void *next;
    json_object_foreach_safe (object, next, name, value) {
        const struct sqs_parameter *p = parameters;
        while (p->name != NULL && strcmp(p->name, name) != 0)
            p++;
        if (json_is_null(value)) /* The protocol treats null as absent. */
            json_object_del(object, name);
        else if (p->name == NULL)
            return sqs_error_set(error, "InvalidParameterValue", "The parameter %.128s is not supported.",
                                 name);
        else if ((json_is_boolean(value) ? JSON_TRUE : json_typeof(value)) != p->type)
            return sqs_error_set(error, "InvalidParameterValue", "The parameter %s must be %s.", name,
                                 type_name(p->type));
    }
    for (const struct sqs_parameter *p = parameters; p->name != NULL; p++) {
        if (p->is_required && json_object_get(object, p->name) == NULL)
            return sqs_error_set(error, "MissingParameter", "The request must contain the parameter %s.",
                                 p->name);
    }
    return true;
}

json_t *sqs_input_parse(const struct bytes *body, const struct sqs_parameter *parameters,
                        struct sqs_error *error)
{
    if (body->size > SQS_VALUES_MAX && json_count_values(body->data, body->size) > SQS_VALUES_MAX) {
        sqs_error_set(error, "InvalidParameterValue", "A request may contain at most %d JSON values.",
                      SQS_VALUES_MAX);
        return NULL;
    }
    json_error_t cause;
    json_t *input = body->size == 0
                        ? json_object()
                        : json_loadb((const char *)body->data, body->size, JSON_REJECT_DUPLICATES, &cause);
    if (input == NULL && json_error_code(&cause) == json_error_null_character)
        sqs_error_set(error, "InvalidMessageContents", "The character #x0 is not allowed.");
    else if (input == NULL)
        sqs_error_set(error, "SerializationException", "The body is not valid JSON at byte %d: %s",
                      cause.position, cause.text);
    else if (sqs_check_parameters(input, parameters, error))
        return input;
    json_decref(input);
    return NULL;
}
