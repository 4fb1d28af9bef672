/* Implements the administration calls for exchanges, bindings and virtual hosts. */
#include "client/api/queues/admin.h"

/* ---- exchanges ---- */

int flotilla_exchange_create(struct flotilla_client *client, const struct flotilla_exchange *exchange,
                             int timeout_ms, int *created, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    Flotilla__Queues__ChangeRequest m = FLOTILLA__QUEUES__CHANGE_REQUEST__INIT;
    Flotilla__Queues__Exchange packed = FLOTILLA__QUEUES__EXCHANGE__INIT;
    int rc = queue_admin_check_name("exchange", exchange->name, error, error_size);

    packed.name = wire_text(exchange->name);
    packed.type = wire_text(exchange->type);
    packed.alternate = wire_text(exchange->alternate);
    packed.is_internal = exchange->internal != 0;
    packed.auto_delete = exchange->auto_delete != 0;
    m.action = FLOTILLA__QUEUES__ACTION__CREATE_EXCHANGE;
    m.exchange = &packed;
    return rc != 0 ? rc : queue_admin_change(&call, &m, 0, created, NULL);
}

int flotilla_exchange_delete(struct flotilla_client *client, const char *exchange, unsigned conditions,
                             int timeout_ms, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    Flotilla__Queues__ChangeRequest m = FLOTILLA__QUEUES__CHANGE_REQUEST__INIT;
    int rc = queue_admin_check_name("exchange", exchange, error, error_size);

    if ((conditions & ~(unsigned)FLOTILLA_IF_UNUSED) != 0)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the only condition for deleting an exchange is FLOTILLA_IF_UNUSED");
    m.action = FLOTILLA__QUEUES__ACTION__DELETE_EXCHANGE;
    m.name = wire_text(exchange);
    m.if_unused = conditions != 0;
    return rc != 0 ? rc : queue_admin_change(&call, &m, ERR_UNKNOWN_EXCHANGE, NULL, NULL);
}

static const struct flotilla_exchange *unpack_exchange(void *result, const Flotilla__Queues__Exchange *m)
{
    struct flotilla_exchange *exchange = client_result_alloc(result, sizeof(*exchange));

    *exchange = (struct flotilla_exchange){m->name, m->type, m->alternate[0] != '\0' ? m->alternate : NULL,
                                           m->is_internal, m->auto_delete};
    return exchange;
}

static int compare_exchanges(const void *left, const void *right)
{
    const struct flotilla_exchange_info *a = *(void *const *)left, *b = *(void *const *)right;

    return strcmp(a->exchange->name, b->exchange->name);
}

/* Merges the sorted exchanges with all bindings, which are sorted by their source. */
static int count_bindings(const struct queue_admin *call, struct flotilla_exchange_info **infos, size_t count)
{
    void *scratch = client_result_create(0);
    const struct flotilla_binding *const *bindings;
    size_t binding_count;
    int rc = queue_admin_list_bindings(call, NULL, NULL, scratch, &bindings, &binding_count);

    for (size_t i = 0, j = 0; rc == 0 && i < count && j < binding_count;) {
        int order = strcmp(infos[i]->exchange->name, bindings[j]->exchange);
        infos[i]->binding_count += order == 0;
        if (order < 0)
            i++;
        else
            j++;
    }
    flotilla_result_free(scratch);
    return rc;
}

static int list_exchanges(const struct queue_admin *call, struct flotilla_exchanges *result)
{
    Flotilla__Queues__ListRequest m = FLOTILLA__QUEUES__LIST_REQUEST__INIT;
    struct access_page list;

    m.kind = FLOTILLA__QUEUES__LIST_KIND__EXCHANGES;
    int rc = queue_admin_list(call, &m, result, &list);
    if (rc != 0)
        return rc;
    struct flotilla_exchange_info **infos = client_result_alloc(result, list.count * sizeof(*infos));
    for (size_t i = 0; i < list.count; i++) {
        infos[i] = client_result_alloc(result, sizeof(**infos));
        infos[i]->exchange = unpack_exchange(result, list.entries[i]);
    }
    qsort(infos, list.count, sizeof(*infos), compare_exchanges);
    *result = (struct flotilla_exchanges){(const struct flotilla_exchange_info *const *)infos, list.count};
    return count_bindings(call, infos, list.count);
}

int flotilla_exchange_list(struct flotilla_client *client, int timeout_ms,
                           const struct flotilla_exchanges **out, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    struct flotilla_exchanges *result = client_result_create(sizeof(*result));
    int rc = list_exchanges(&call, result);

    *out = queue_admin_result(result, rc);
    return rc;
}

int flotilla_exchange_describe(struct flotilla_client *client, const char *exchange, int timeout_ms,
                               const struct flotilla_exchange_info **out, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    struct flotilla_exchange_info *info = client_result_create(sizeof(*info));
    const struct flotilla_binding *const *bindings;
    Flotilla__Queues__Exchange *m;
    size_t binding_count;
    int rc = queue_admin_check_name("exchange", exchange, error, error_size);

    if (rc == 0)
        rc = queue_admin_list_bindings(&call, exchange, NULL, info, &bindings, &binding_count);
    if (rc == 0)
        rc = queue_admin_find(&call, FLOTILLA__QUEUES__LIST_KIND__EXCHANGES, exchange, info, &m);
    if (rc == 0)
        *info = (struct flotilla_exchange_info){unpack_exchange(info, m), binding_count, bindings};
    *out = queue_admin_result(info, rc);
    return rc;
}

/* ---- bindings ---- */

static ProtobufCBinaryData binary(const void *data, size_t size)
{
    return (ProtobufCBinaryData){data != NULL ? size : 0, (uint8_t *)(uintptr_t)data};
}

static int change_binding(const struct queue_admin *call, Flotilla__Queues__Action action,
                          const struct flotilla_binding *b)
{
    Flotilla__Queues__ChangeRequest m = FLOTILLA__QUEUES__CHANGE_REQUEST__INIT;
    Flotilla__Queues__Binding packed = FLOTILLA__QUEUES__BINDING__INIT;
    int rc = queue_admin_check_name("exchange", b->exchange, call->error, call->error_size);

    if (rc == 0)
        rc = queue_admin_check_name("destination", b->destination, call->error, call->error_size);
    if (rc != 0)
        return rc;
    Flotilla__Queues__BindingArgument *arguments = core_alloc((b->argument_count + 1) * sizeof(*arguments));
    packed.source = wire_text(b->exchange);
    packed.destination = wire_text(b->destination);
    packed.to_exchange = b->to_exchange != 0;
    packed.routing_key = wire_text(b->routing_key);
    packed.arguments = core_alloc((b->argument_count + 1) * sizeof(packed.arguments[0]));
    packed.n_arguments = b->argument_count;
    for (size_t i = 0; i < b->argument_count; i++) {
        flotilla__queues__binding_argument__init(packed.arguments[i] = &arguments[i]);
        arguments[i].name = binary(b->arguments[i].key, b->arguments[i].key_size);
        arguments[i].value = binary(b->arguments[i].value, b->arguments[i].value_size);
        arguments[i].is_null = b->arguments[i].value == NULL;
    }
    m.action = action;
    m.binding = &packed;
    rc = queue_admin_change(call, &m, 0, NULL, NULL);
    free(packed.arguments);
    free(arguments);
    return rc;
}

int flotilla_bind(struct flotilla_client *client, const struct flotilla_binding *binding, int timeout_ms,
                  char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);

    return change_binding(&call, FLOTILLA__QUEUES__ACTION__BIND, binding);
}

int flotilla_unbind(struct flotilla_client *client, const struct flotilla_binding *binding, int timeout_ms,
                    char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);

    return change_binding(&call, FLOTILLA__QUEUES__ACTION__UNBIND, binding);
}

/* ---- virtual hosts ---- */

int flotilla_vhost_create(struct flotilla_client *client, const char *vhost, int timeout_ms, int *created,
                          char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    Flotilla__Queues__ChangeRequest m = FLOTILLA__QUEUES__CHANGE_REQUEST__INIT;
    int rc = queue_admin_check_name("virtual host", vhost, error, error_size);

    m.action = FLOTILLA__QUEUES__ACTION__CREATE_VHOST;
    m.vhost = wire_text(vhost);
    return rc != 0 ? rc : queue_admin_change(&call, &m, 0, created, NULL);
}

int flotilla_vhost_delete(struct flotilla_client *client, const char *vhost, int timeout_ms, char *error,
                          size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    Flotilla__Queues__ChangeRequest m = FLOTILLA__QUEUES__CHANGE_REQUEST__INIT;
    int rc = queue_admin_check_name("virtual host", vhost, error, error_size);

    m.action = FLOTILLA__QUEUES__ACTION__DELETE_VHOST;
    m.vhost = wire_text(vhost);
    return rc != 0 ? rc : queue_admin_change(&call, &m, ERR_UNKNOWN_VHOST, NULL, NULL);
}

static int compare_names(const void *left, const void *right)
{
    return strcmp(*(void *const *)left, *(void *const *)right);
}

int flotilla_vhost_list(struct flotilla_client *client, int timeout_ms, const struct flotilla_vhosts **out,
                        char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    Flotilla__Queues__ListRequest m = FLOTILLA__QUEUES__LIST_REQUEST__INIT;
    struct flotilla_vhosts *result = client_result_create(sizeof(*result));
    struct access_page list;

    m.kind = FLOTILLA__QUEUES__LIST_KIND__VHOSTS;
    int rc = queue_admin_list(&call, &m, result, &list);
    if (rc == 0) {
        for (size_t i = 0; i < list.count; i++)
            list.entries[i] = ((Flotilla__Queues__Vhost *)list.entries[i])->name;
        qsort(list.entries, list.count, sizeof(list.entries[0]), compare_names);
        *result = (struct flotilla_vhosts){(const char *const *)list.entries, list.count};
    }
    *out = queue_admin_result(result, rc);
    return rc;
}
