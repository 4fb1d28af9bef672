/* Handles QUEUE_LIST, which returns definitions from this node's metadata. The response is built and sent in
 * one loop iteration, so it points into the metadata. */
#include "node/frontend/native/admin/access_call.h"
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/queues/queue_call.h"
#include "node/service/metadata_view.h"
#include "proto/schema/client_queues.pb-c.h"

static char *text(const char *value)
{
    return (char *)(uintptr_t)(value != NULL ? value : "");
}

static ProtobufCBinaryData binary(const void *data, size_t size)
{
    return (ProtobufCBinaryData){size, (uint8_t *)(uintptr_t)data};
}

/* Returns an array of `count` initialized messages, or NULL after marking the page as failed. */
static void *message_array(struct page *page, size_t count, const ProtobufCMessageDescriptor *type)
{
    void **pointers = request_array(page->request, count, sizeof(*pointers));
    char *messages = request_array(page->request, count, type->sizeof_message);
    page->out_of_memory |= pointers == NULL || messages == NULL;
    if (page->out_of_memory)
        return NULL;
    for (size_t i = 0; i < count; i++)
        protobuf_c_message_init(type, pointers[i] = messages + i * type->sizeof_message);
    return pointers;
}

static void add_vhost(void *data, const char *vhost)
{
    Flotilla__Queues__Vhost *entry = page_add(data, &flotilla__queues__vhost__descriptor);
    if (entry != NULL)
        entry->name = text(vhost);
}

static void add_settings(struct page *page, Flotilla__Queues__Queue *entry, const struct queue_meta *q)
{
    size_t count = 0;
    while (queue_setting_key(count) != NULL)
        count++;
    entry->settings = message_array(page, count + q->set_count, &flotilla__queues__setting__descriptor);
    for (size_t i = 0; entry->settings != NULL && i < count; i++) {
        const struct queue_setting_key *key = queue_setting_key(i);
        const char *value =
            queue_setting_shown(key->name, queue_setting_value(q->set, q->set_count, key->name));
        Flotilla__Queues__Setting *setting = entry->settings[entry->n_settings++];
        setting->name = text(key->name);
        setting->value = text(value != NULL ? value : key->default_value);
        setting->is_default = value == NULL;
    }
    for (size_t i = 0; entry->settings != NULL && i < q->set_count; i++) {
        if (label_key(q->set[i].name) == NULL)
            continue;
        Flotilla__Queues__Setting *label = entry->settings[entry->n_settings++];
        label->name = text(q->set[i].name);
        label->value = text(q->set[i].value);
    }
}

/* Returns 0 for an attached queue whose topic the user may not describe. */
static uint32_t partition_count(const struct session *session, const struct queue_meta *q)
{
    if (q->storage != QUEUE_ATTACHED)
        return q->settings.partitions;
    const struct topic_meta *topic = view_visible_topic_by_id(session, q->topic_id);
    return topic != NULL ? topic->partition_count : 0;
}

static void add_queue(void *data, const struct queue_meta *q)
{
    static const char *const paused[] = {
        [QUEUE_RUNNING] = "false", [QUEUE_PAUSED_BY_USER] = "true", [QUEUE_PAUSED_BY_BREAKER] = "breaker"};
    struct page *page = data;
    const Flotilla__Queues__ListRequest *m = page->request->message;
    Flotilla__Queues__Queue *entry = page_add(page, &flotilla__queues__queue__descriptor);
    if (entry == NULL)
        return;
    entry->name = text(q->name);
    entry->storage = q->storage;
    entry->created_ms = q->created_ms;
    entry->changed_ms = q->changed_ms;
    entry->topic = text(q->settings.topic);
    entry->partition_count = partition_count(request_session(page->request), q);
    entry->paused = text(paused[q->settings.paused]);
    if (q->settings.dead_letter == DEAD_LETTER_QUEUE) {
        char name[QUEUE_NAME_MAX + 1];
        queue_dead_letter_name(q->name, &q->settings, name);
        entry->dead_letter_queue = page_copy(page, name);
    }
    if (m->name[0] != '\0')
        add_settings(page, entry, q);
}

static void add_exchange(void *data, const struct exchange_meta *e)
{
    Flotilla__Queues__Exchange *entry = page_add(data, &flotilla__queues__exchange__descriptor);
    if (entry == NULL)
        return;
    entry->name = text(e->name);
    entry->type = text(exchange_type_name(e->type));
    entry->alternate = text(e->alternate);
    entry->is_internal = e->is_internal;
    entry->auto_delete = e->auto_delete;
}

static bool is_selected(const Flotilla__Queues__ListRequest *m, const struct binding_meta *b)
{
    return (m->name[0] == '\0' || strcmp(m->name, b->source) == 0) &&
           (m->bound_queue[0] == '\0' || (!b->to_exchange && strcmp(m->bound_queue, b->destination) == 0));
}

static void add_binding(void *data, const struct binding_meta *b)
{
    struct page *page = data;
    if (!is_selected(page->request->message, b))
        return;
    Flotilla__Queues__Binding *entry = page_add(page, &flotilla__queues__binding__descriptor);
    if (entry == NULL)
        return;
    entry->source = text(b->source);
    entry->destination = text(b->destination);
    entry->to_exchange = b->to_exchange;
    entry->routing_key = text(b->routing_key);
    entry->arguments =
        message_array(page, b->argument_count, &flotilla__queues__binding_argument__descriptor);
    for (size_t i = 0; entry->arguments != NULL && i < b->argument_count; i++) {
        Flotilla__Queues__BindingArgument *argument = entry->arguments[entry->n_arguments++];
        argument->name = binary(b->arguments[i].key, b->arguments[i].key_size);
        argument->value = binary(b->arguments[i].value, b->arguments[i].value_size);
        argument->is_null = b->arguments[i].value == NULL;
    }
}

/* These two functions return an error if the named object was deleted since it was found. */
static int list_queues(struct page *page, const Flotilla__Queues__ListRequest *m, uint64_t found_id)
{
    const struct session *session = request_session(page->request);
    const struct queue_meta *q = m->name[0] != '\0' ? view_queue(session, found_id) : NULL;
    if (m->name[0] == '\0')
        view_each_queue(session, m->vhost, add_queue, page);
    else if (q != NULL)
        add_queue(page, q);
    else
        return ERR_UNKNOWN_QUEUE;
    return 0;
}

static int list_exchanges(struct page *page, const Flotilla__Queues__ListRequest *m)
{
    const struct session *session = request_session(page->request);
    const struct exchange_meta *e = m->name[0] != '\0' ? view_exchange(session, m->vhost, m->name) : NULL;
    if (m->name[0] == '\0')
        view_each_exchange(session, m->vhost, add_exchange, page);
    else if (e != NULL)
        add_exchange(page, e);
    else
        return ERR_UNKNOWN_EXCHANGE;
    return 0;
}

static void on_found(struct definition_req *req, int status)
{
    struct request *r = req->data;
    const Flotilla__Queues__ListRequest *m = r->message;
    Flotilla__Status ok = status_make(0, NULL);
    Flotilla__Queues__ListResponse response = FLOTILLA__QUEUES__LIST_RESPONSE__INIT;
    struct page page;
    if (!queue_call_may_continue(req, status != 0 ? status : request_check_output(r)))
        return;
    page_init(&page, r, m->skip);
    response.status = &ok;
    response.page = &page.info;
    if (m->kind == FLOTILLA__QUEUES__LIST_KIND__VHOSTS) {
        view_each_vhost(request_session(r), add_vhost, &page);
        response.vhosts = (void *)page.entries;
        response.n_vhosts = page.count;
    } else if (m->kind == FLOTILLA__QUEUES__LIST_KIND__QUEUES) {
        status = list_queues(&page, m, req->queue_id);
        response.queues = (void *)page.entries;
        response.n_queues = page.count;
    } else if (m->kind == FLOTILLA__QUEUES__LIST_KIND__EXCHANGES) {
        status = list_exchanges(&page, m);
        response.exchanges = (void *)page.entries;
        response.n_exchanges = page.count;
    } else {
        view_each_binding(request_session(r), m->vhost, add_binding, &page);
        response.bindings = (void *)page.entries;
        response.n_bindings = page.count;
    }
    if (!page.out_of_memory && protobuf_c_message_get_packed_size(&response.base) > FRAME_MAX_HEADER_SIZE / 2)
        status = ERR_TOO_LARGE;
    page_respond(&page, status, &response.base);
}

void native_queue_list(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Queues__ListRequest *m = (const Flotilla__Queues__ListRequest *)message;
    const struct session *session = request_session(r);
    if ((unsigned)m->kind > FLOTILLA__QUEUES__LIST_KIND__BINDINGS) {
        request_fail(r, ERR_UNSUPPORTED, "this node does not know the kind of list");
        return;
    }
    struct definition_req *req = queue_call_definition(queue_call_create(r, sizeof(struct queue_call), 0));
    if (m->kind == FLOTILLA__QUEUES__LIST_KIND__VHOSTS)
        vhost_find(session, req, VHOST_DEFAULT, on_found);
    else if (m->kind == FLOTILLA__QUEUES__LIST_KIND__QUEUES && m->name[0] != '\0')
        queue_find(session, req, m->vhost, m->name, ACL_DESCRIBE, on_found);
    else if (m->kind == FLOTILLA__QUEUES__LIST_KIND__EXCHANGES && m->name[0] != '\0')
        exchange_find(session, req, m->vhost, m->name, on_found);
    else
        vhost_find(session, req, m->vhost, on_found);
}
