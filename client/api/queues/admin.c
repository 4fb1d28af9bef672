/* Runs the requests that change and list definitions; see admin.h. */
#include "client/api/queues/admin.h"
#include "proto/queue/message.h"
#include "proto/util/units.h"

struct queue_admin queue_admin_start(struct flotilla_client *client, int timeout_ms, char *error,
                                     size_t error_size)
{
    return (struct queue_admin){client, client_now_ns() + client_timeout_ns(timeout_ms), error, error_size};
}

int queue_admin_remaining_ms(const struct queue_admin *call)
{
    uint64_t now = client_now_ns();

    return call->deadline_ns > now ? (int)((call->deadline_ns - now) / NS_PER_MS) : 0;
}

int queue_admin_check_name(const char *kind, const char *name, char *error, size_t error_size)
{
    if (name != NULL && name[0] != '\0' && strlen(name) <= QUEUE_NAME_MAX)
        return 0;
    return client_error(error, error_size, ERR_INVALID_ARGUMENT, "the name of the %s must have 1 to %d bytes",
                        kind, QUEUE_NAME_MAX);
}

char *wire_text(const char *text)
{
    return (char *)(uintptr_t)(text != NULL ? text : "");
}

void *queue_admin_result(void *result, int status)
{
    if (status == 0)
        return result;
    flotilla_result_free(result);
    return NULL;
}

static struct access_call request_of(const struct queue_admin *call, uint16_t type, const ProtobufCMessage *m)
{
    return (struct access_call){call->client,     type, m, queue_admin_remaining_ms(call), call->error,
                                call->error_size, false};
}

int queue_admin_change(const struct queue_admin *call, Flotilla__Queues__ChangeRequest *m, int gone,
                       int *created, uint64_t *count)
{
    struct access_call request = request_of(call, FRAME_QUEUE_CHANGE, &m->base);
    Flotilla__Queues__ChangeResponse *response = NULL;
    void *result = client_result_create(0);

    if (m->vhost[0] == '\0')
        m->vhost = call->client->settings.vhost;
    m->timeout_ms = client_node_timeout_ms(request.timeout_ms);
    int rc = access_call_run(&request, result, &flotilla__queues__change_response__descriptor, &response);
    if (created != NULL)
        *created = rc == 0 && response->created;
    if (count != NULL)
        *count = rc == 0 ? response->count : 0;
    flotilla_result_free(result);
    if (rc != 0 && rc == gone && request.maybe_applied)
        return client_error(call->error, call->error_size, 0, "%s", "");
    return rc;
}

/* ---- lists ---- */

static struct access_page page_of_vhosts(const void *response)
{
    const Flotilla__Queues__ListResponse *m = response;
    return (struct access_page){m->page, (void **)m->vhosts, m->n_vhosts};
}

static struct access_page page_of_queues(const void *response)
{
    const Flotilla__Queues__ListResponse *m = response;
    return (struct access_page){m->page, (void **)m->queues, m->n_queues};
}

static struct access_page page_of_exchanges(const void *response)
{
    const Flotilla__Queues__ListResponse *m = response;
    return (struct access_page){m->page, (void **)m->exchanges, m->n_exchanges};
}

static struct access_page page_of_bindings(const void *response)
{
    const Flotilla__Queues__ListResponse *m = response;
    return (struct access_page){m->page, (void **)m->bindings, m->n_bindings};
}

static struct access_page (*const page_of[])(const void *response) = {
    [FLOTILLA__QUEUES__LIST_KIND__VHOSTS] = page_of_vhosts,
    [FLOTILLA__QUEUES__LIST_KIND__QUEUES] = page_of_queues,
    [FLOTILLA__QUEUES__LIST_KIND__EXCHANGES] = page_of_exchanges,
    [FLOTILLA__QUEUES__LIST_KIND__BINDINGS] = page_of_bindings,
};

int queue_admin_list(const struct queue_admin *call, Flotilla__Queues__ListRequest *m, void *result,
                     struct access_page *list)
{
    struct access_call request = request_of(call, FRAME_QUEUE_LIST, &m->base);

    m->vhost = call->client->settings.vhost;
    return access_call_list(&request, &m->skip, result, &flotilla__queues__list_response__descriptor,
                            page_of[m->kind], list);
}

int queue_admin_find(const struct queue_admin *call, Flotilla__Queues__ListKind kind, const char *name,
                     void *result, void *entry)
{
    Flotilla__Queues__ListRequest m = FLOTILLA__QUEUES__LIST_REQUEST__INIT;
    struct access_call request = request_of(call, FRAME_QUEUE_LIST, &m.base);
    void *response;

    m.kind = kind;
    m.vhost = call->client->settings.vhost;
    m.name = wire_text(name);
    int rc = access_call_run(&request, result, &flotilla__queues__list_response__descriptor, &response);
    if (rc != 0)
        return rc;
    const struct access_page page = page_of[kind](response);
    if (page.count != 1)
        return client_error(call->error, call->error_size, ERR_PROTOCOL, "the response has no entry");
    *(void **)entry = page.entries[0];
    return 0;
}

/* protobuf-c decodes empty bytes as NULL, which would be a null value. */
static const void *bytes_of(ProtobufCBinaryData data)
{
    return data.len > 0 ? (const void *)data.data : "";
}

static struct flotilla_binding *unpack_binding(void *result, const Flotilla__Queues__Binding *m)
{
    struct flotilla_binding *binding = client_result_alloc(result, sizeof(*binding));
    struct flotilla_header *arguments = client_result_alloc(result, m->n_arguments * sizeof(*arguments));

    for (size_t i = 0; i < m->n_arguments; i++) {
        const Flotilla__Queues__BindingArgument *a = m->arguments[i];
        arguments[i] =
            (struct flotilla_header){bytes_of(a->name), a->name.len, a->is_null ? NULL : bytes_of(a->value),
                                     a->is_null ? 0 : a->value.len};
    }
    *binding = (struct flotilla_binding){m->source,      m->destination, m->to_exchange,
                                         m->routing_key, arguments,      m->n_arguments};
    return binding;
}

static int compare_bindings(const void *left, const void *right)
{
    const struct flotilla_binding *a = *(void *const *)left, *b = *(void *const *)right;
    int order = strcmp(a->exchange, b->exchange);

    if (order == 0)
        order = strcmp(a->destination, b->destination);
    return order != 0 ? order : strcmp(a->routing_key, b->routing_key);
}

int queue_admin_list_bindings(const struct queue_admin *call, const char *exchange, const char *queue,
                              void *result, const struct flotilla_binding *const **bindings, size_t *count)
{
    Flotilla__Queues__ListRequest m = FLOTILLA__QUEUES__LIST_REQUEST__INIT;
    struct access_page list;

    m.kind = FLOTILLA__QUEUES__LIST_KIND__BINDINGS;
    m.name = wire_text(exchange);
    m.bound_queue = wire_text(queue);
    int rc = queue_admin_list(call, &m, result, &list);
    if (rc != 0)
        return rc;
    for (size_t i = 0; i < list.count; i++)
        list.entries[i] = unpack_binding(result, list.entries[i]);
    qsort(list.entries, list.count, sizeof(list.entries[0]), compare_bindings);
    *bindings = (const struct flotilla_binding *const *)list.entries;
    *count = list.count;
    return 0;
}
