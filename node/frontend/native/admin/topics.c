/* Handles CLUSTER_SETTINGS, which changes the defaults of topics. */
#include "node/frontend/native/dispatch.h"
#include "node/service/admin/admin.h"
#include "proto/error.h"

static struct admin_req *create_call(struct request *r, uint32_t timeout_ms)
{
    struct admin_req *req = request_state(r, sizeof(*req));
    req->data = r;
    req->timeout_ms = timeout_ms;
    return req;
}

/* Returns the entries to set, followed by those to reset; NULL if the arena is full. */
static struct topic_config_entry *decode_config(struct request *r, Flotilla__ConfigEntry **set,
                                                size_t set_count, char **reset, size_t reset_count)
{
    struct topic_config_entry *entries = request_array(r, set_count + reset_count, sizeof(*entries));
    if (entries == NULL)
        return NULL;
    for (size_t i = 0; i < set_count; i++)
        entries[i] = (struct topic_config_entry){.name = set[i]->name, .value = set[i]->value};
    for (size_t i = 0; i < reset_count; i++)
        entries[set_count + i] = (struct topic_config_entry){.name = reset[i]};
    return entries;
}

static void on_done(struct admin_req *req, int status)
{
    request_fail(req->data, status, req->message);
}

void native_cluster_settings(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__ClusterSettingsRequest *m = (const Flotilla__ClusterSettingsRequest *)message;
    size_t count = m->n_config + m->n_reset;
    const struct topic_config_entry *config = decode_config(r, m->config, m->n_config, m->reset, m->n_reset);
    if (count == 0)
        native_describe_defaults(r);
    else if (config == NULL)
        request_fail(r, ERR_TOO_LARGE, NULL);
    else
        admin_alter_defaults(request_session(r), create_call(r, m->timeout_ms), config, count, false,
                             on_done);
}
