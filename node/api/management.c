#include "node/api/management.h"
#include "node/api/values.h"
#include "proto/error.h"

void api_set_setting_list(json_t *result, const char *member, const struct queue_setting *list, size_t count)
{
    if (count > 0)
        json_object_set_new(result, member, json_object());
    for (size_t i = 0; i < count; i++)
        json_object_set_new(json_object_get(result, member), list[i].name, value_of_text(list[i].value));
}

void api_set_management(json_t *result, const struct management *m)
{
    char names[RULES_TEXT_SIZE];
    if (m->manager != NULL)
        json_object_set_new(result, "managed_by", json_string(m->manager));
    if (m->rules != 0)
        json_object_set_new(result, "rules", json_string(rules_format(m->rules, names)));
    api_set_setting_list(result, "attributes", m->attributes, m->attribute_count);
}

const struct queue_setting *api_setting_list(struct api_call *call, const char *member, size_t *count)
{
    json_t *map = json_object_get(call->arguments, member), *value;
    struct queue_setting *list = api_allocate(call, json_object_size(map) * sizeof(*list) + 1);
    const char *name;
    *count = 0;
    json_object_foreach (map, name, value)
        list[(*count)++] = (struct queue_setting){name, json_string_value(value)};
    return list;
}

bool api_management(struct api_call *call, struct management *m)
{
    *m = (struct management){.manager = api_string(call, "managed_by", NULL)};
    m->attributes = api_setting_list(call, "attributes", &m->attribute_count);
    if (rules_parse(api_string(call, "rules", ""), &m->rules))
        return true;
    api_fail(call, ERR_INVALID_CONFIG, RULES_UNKNOWN_TEXT);
    return false;
}

bool api_management_agrees(struct api_call *call, const struct management *stored)
{
    struct management given;
    if (!api_management(call, &given))
        return false;
    if ((given.manager == NULL || management_is_by(stored, given.manager)) &&
        (given.rules == 0 || given.rules == stored->rules) &&
        queue_settings_difference(stored->attributes, stored->attribute_count, given.attributes,
                                  given.attribute_count) == NULL)
        return true;
    api_fail(call, ERR_DEFINITION_DIFFERS,
             "it exists with other values of managed_by, rules or attributes, which only its protocol can "
             "change; omit them");
    return false;
}
