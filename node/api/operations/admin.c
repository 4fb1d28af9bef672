/* Helpers for administrative operations; see admin.h. */
#include "node/api/operations/admin.h"
#include "proto/util/setting_value.h"

struct admin_req *api_admin_req(struct api_call *call)
{
    struct admin_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    req->timeout_ms = call->timeout_ms;
    return req;
}

void api_finish_admin(struct admin_req *req, int status)
{
    api_finish_from(req->data, status, req->error);
}

/* A value with a wrong unit stays as it is, and the controller rejects it. */
static const char *without_unit(struct api_call *call, const char *name, const char *value)
{
    if (value == NULL)
        return NULL;
    const char *plain = setting_convert(name, value, api_allocate(call, SETTING_NUMBER_SIZE), NULL);
    return plain != NULL ? plain : value;
}

const struct topic_config_entry *api_settings(struct api_call *call, size_t *count)
{
    json_t *settings = json_object_get(call->arguments, "settings"), *value;
    struct topic_config_entry *entries = api_allocate(call, json_object_size(settings) * sizeof(*entries));
    const char *name;
    *count = 0;
    json_object_foreach (settings, name, value)
        entries[(*count)++] = (struct topic_config_entry){
            .name = name, .value = without_unit(call, name, json_string_value(value))};
    return entries;
}

void api_finish_page(struct api_call *call, struct api_page *page, int status, const char *detail)
{
    if (status == 0) {
        api_respond_page(call, page);
        return;
    }
    json_decref(page->items);
    api_fail(call, status, detail);
}
