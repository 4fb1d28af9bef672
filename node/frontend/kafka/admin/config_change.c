/* Builds the list of setting changes for one topic. */
#include "node/frontend/kafka/admin/config_change.h"
#include "proto/label.h"

bool config_change_init(struct config_change *c, struct admin_item *item, size_t capacity)
{
    *c = (struct config_change){.item = item};
    c->entries = arena_alloc(&item->call->request->arena, capacity * sizeof(*c->entries));
    if (c->entries == NULL)
        admin_reject(item, KAFKA_ERR_INVALID_REQUEST, "too many settings in one request");
    return c->entries != NULL;
}

static bool reject(struct config_change *c, const char *reason)
{
    admin_reject(c->item, KAFKA_ERR_INVALID_CONFIG, reason);
    return false;
}

bool config_change_add(struct config_change *c, struct kafka_string name,
                       enum topic_config_operation operation, struct kafka_string value)
{
    struct request *r = c->item->call->request;
    if (kafka_string_is_null(value))
        return reject(c, "a setting has a null value");
    const char *name_text = kafka_request_text(r, name), *value_text = kafka_request_text(r, value);
    if (name_text == NULL || value_text == NULL)
        return reject(c, "a setting contains a zero byte or is too large");
    c->entries[c->count++] = (struct topic_config_entry){name_text, value_text, operation};
    return true;
}

bool config_change_reset(struct config_change *c, struct kafka_string name)
{
    const char *text = kafka_request_text(c->item->call->request, name);
    if (text == NULL)
        return reject(c, "a setting contains a zero byte or is too large");
    if (c->item->name == NULL || topic_config_key(text) != NULL || label_key(text) != NULL)
        c->entries[c->count++] = (struct topic_config_entry){.name = text};
    return true;
}
