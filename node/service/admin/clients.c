/* Implements the list of client connections; see clients.h. */
#include "node/service/admin/clients.h"
#include "node/cluster/cluster.h"
#include "node/service/data/fetch_origins.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/schema/monitor_peer.pb-c.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>

enum {
    LIST_TIMEOUT_MS = 500,
    DISCONNECT_TIMEOUT_MS = 3000,
    ID_SIZE = CLIENTS_ID_SIZE,
    REQUEST_BYTES_MAX = 2 * CLIENTS_TEXT_MAX
};

typedef Flotilla__Monitor__ConnectionsResponse connection_page;

void clients_add(struct client_entry *entry)
{
    struct service *s = entry->session->service;
    entry->connected_ms = env_wall_ms(s->env);
    list_push(&s->clients, &entry->node);
    id_lists_push(&s->clients_by_session, entry->session->id, &entry->in_session);
}

void clients_remove(struct client_entry *entry)
{
    list_remove(&entry->node);
    id_lists_remove(&entry->session->service->clients_by_session, entry->session->id, &entry->in_session);
    fetch_origins_remove(entry->session);
}

struct client_entry *clients_find(struct service *s, uint64_t session_id)
{
    const struct list *found = id_lists_find(&s->clients_by_session, session_id);
    return list_empty(found) ? NULL : LIST_ITEM(list_first(found), struct client_entry, in_session);
}

void clients_close(struct service *s, uint64_t session_id, const char *reason)
{
    struct client_entry *entry = clients_find(s, session_id);
    if (entry != NULL)
        entry->disconnect(entry, reason);
}

/* An id is HOST-PROCESS-SESSION, with .CORE after the host unless that is 0. The random middle part keeps an
 * old id from matching after a restart. */
void clients_format_id(const struct service *s, uint64_t session_id, char id[CLIENTS_ID_SIZE])
{
    char core[12] = "";
    if (core_of_node(s->config->node_id) != 0)
        snprintf(core, sizeof(core), ".%" PRIu32, core_of_node(s->config->node_id) % HOST_CORES_MAX);
    snprintf(id, ID_SIZE, "%" PRIu32 "%.3s-%08" PRIx32 "-%" PRIu64, host_of_node(s->config->node_id), core,
             (uint32_t)rpc_session(s->rpc), session_id);
}

uint32_t clients_node_of_id(const char *id)
{
    char *end;
    unsigned long host = strtoul(id, &end, 10), core = *end == '.' ? strtoul(end + 1, NULL, 10) : 0;
    return host <= HOST_ID_MAX && core < HOST_CORES_MAX ? node_id_of((uint32_t)host, (uint32_t)core) : 0;
}

static const char *id_of(const struct client_entry *entry, char id[ID_SIZE])
{
    clients_format_id(entry->session->service, entry->session->id, id);
    return id;
}

ASYNC_DEFINE_DELIVER(deliver, struct clients_req)

static const struct async_type status_type = {.deliver = deliver};

static void reject(struct service *s, struct clients_req *req, int status)
{
    async_begin(&req->async, &status_type, s->env);
    async_complete_later(&req->async, status);
    async_submitted(&req->async);
}

/* ---- listing ---- */

static bool matches(const struct session *session, const char *search)
{
    const char *texts[] = {session->frontend, session->listener, session->peer, session->user,
                           session->client_id};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        if (strcasestr(texts[i], search) != NULL)
            return true;
    return false;
}

static Flotilla__Monitor__Connection *describe(const struct client_entry *entry)
{
    char id[ID_SIZE];
    const struct session *session = entry->session;
    Flotilla__Monitor__Connection *c = memory_alloc(sizeof(*c));
    flotilla__monitor__connection__init(c);
    c->id = memory_strdup(id_of(entry, id));
    c->node_id = host_of_node(session->service->config->node_id);
    c->protocol = memory_strdup(session->frontend);
    c->listener = memory_strdup(session->listener);
    c->peer = memory_strdup(session->peer);
    c->user = memory_strdup(session->user);
    c->client_id = memory_strdup(session->client_id);
    c->encrypted = entry->is_encrypted;
    c->connected_ms = entry->connected_ms;
    c->bytes_in = entry->bytes_in;
    c->bytes_out = entry->bytes_out;
    return c;
}

/* Returns this node's first `limit` matches, allocated like an unpacked message. */
static connection_page *list_local(struct service *s, const Flotilla__Monitor__ConnectionsRequest *request)
{
    connection_page *page = memory_alloc(sizeof(*page));
    flotilla__monitor__connections_response__init(page);
    page->connections = memory_alloc((request->limit + 1) * sizeof(*page->connections));
    LIST_FOR_EACH (node, &s->clients) {
        const struct client_entry *entry = LIST_ITEM(node, struct client_entry, node);
        if (matches(entry->session, request->search) && page->total++ < request->limit)
            page->connections[page->n_connections++] = describe(entry);
    }
    return page;
}

static void on_list_request(void *data, struct rpc_call *call, const struct rpc_received *received)
{
    Flotilla__Monitor__ConnectionsRequest *request =
        received->header_size <= REQUEST_BYTES_MAX
            ? flotilla__monitor__connections_request__unpack(NULL, received->header_size, received->header)
            : NULL;
    if (request == NULL || request->limit > CLIENTS_SKIP_MAX + CLIENTS_PAGE_MAX) {
        rpc_respond(call, ERR_PROTOCOL, NULL);
    } else {
        connection_page *page = list_local(data, request);
        rpc_respond(call, 0, &(struct rpc_body){.header = &page->base});
        flotilla__monitor__connections_response__free_unpacked(page, NULL);
    }
    flotilla__monitor__connections_request__free_unpacked(request, NULL);
}

struct client_listing {
    struct clients_req *req;
    uint32_t skip, limit;
    unsigned pending, node_count;
    struct node_listing {
        uint32_t id;
        struct rpc_request request;
        connection_page *page; /* NULL if the node has not responded. */
    } nodes[];
};

static void deliver_page(struct async *a)
{
    struct clients_req *req = container_of(a, struct clients_req, async);
    struct client_listing *l = req->listing;
    connection_page page = FLOTILLA__MONITOR__CONNECTIONS_RESPONSE__INIT;
    Flotilla__Monitor__Connection *connections[CLIENTS_PAGE_MAX];
    uint32_t missing[CLUSTER_NODES_MAX];
    page.connections = connections;
    page.missing_nodes = missing;
    for (const struct node_listing *n = l->nodes; n < l->nodes + l->node_count; n++) {
        if (n->page == NULL) {
            if (page.n_missing_nodes == 0 || missing[page.n_missing_nodes - 1] != host_of_node(n->id))
                missing[page.n_missing_nodes++] = host_of_node(n->id);
            continue;
        }
        for (size_t i = 0; i < n->page->n_connections && page.n_connections < l->limit; i++)
            if (page.total + i >= l->skip)
                connections[page.n_connections++] = n->page->connections[i];
        page.total += n->page->total;
    }
    req->page = &page;
    req->cb(req, 0);
    for (unsigned i = 0; i < l->node_count; i++)
        flotilla__monitor__connections_response__free_unpacked(l->nodes[i].page, NULL);
    free(l);
}

static const struct async_type page_type = {.deliver = deliver_page};

static void release_listing(struct client_listing *l)
{
    if (--l->pending == 0)
        async_complete_soon(&l->req->async, 0);
}

static void on_listed(struct rpc_request *req, int status, const struct rpc_received *response)
{
    if (status == 0)
        container_of(req, struct node_listing, request)->page =
            flotilla__monitor__connections_response__unpack(NULL, response->header_size, response->header);
    release_listing(req->data);
}

static int compare_by_host(const void *a, const void *b)
{
    uint32_t x = ((const struct node_listing *)a)->id, y = ((const struct node_listing *)b)->id;
    if (!nodes_share_host(x, y))
        return host_of_node(x) < host_of_node(y) ? -1 : 1;
    return (x > y) - (x < y);
}

void clients_list(const struct session *session, struct clients_req *req, const char *search, uint32_t skip,
                  uint32_t limit, clients_cb cb)
{
    struct service *s = session->service;
    req->cb = cb;
    int status = authorize(session, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (status == 0 &&
        (skip > CLIENTS_SKIP_MAX || limit > CLIENTS_PAGE_MAX || strlen(search) > CLIENTS_TEXT_MAX))
        status = ERR_INVALID_ARGUMENT;
    if (status != 0) {
        reject(s, req, status);
        return;
    }
    Flotilla__Monitor__ConnectionsRequest request = FLOTILLA__MONITOR__CONNECTIONS_REQUEST__INIT;
    request.search = (char *)(uintptr_t)search;
    request.limit = skip + limit;
    unsigned count = cluster_peer_count(s->cluster);
    struct client_listing *l = memory_zalloc(sizeof(*l) + count * sizeof(l->nodes[0]));
    *l = (struct client_listing){req, skip, limit, .pending = 1, .node_count = count};
    req->listing = l;
    async_begin(&req->async, &page_type, s->env);
    for (unsigned i = 0; i < count; i++)
        l->nodes[i].id = cluster_peer_at(s->cluster, i).id;
    qsort(l->nodes, count, sizeof(l->nodes[0]), compare_by_host);
    for (unsigned i = 0; i < count; i++) {
        struct node_listing *n = &l->nodes[i];
        n->request.data = l;
        if (n->id == s->config->node_id)
            n->page = list_local(s, &request);
        else if (rpc_request_send(s->rpc, &n->request, n->id, RPC_REQUEST_CONNECTIONS,
                                  &(struct rpc_body){.header = &request.base}, LIST_TIMEOUT_MS,
                                  on_listed) == 0)
            l->pending++;
    }
    release_listing(l);
    async_submitted(&req->async);
}

int clients_each_with_channels(const struct session *session,
                               void (*each)(void *data, const struct client_entry *entry), void *data)
{
    int status = authorize(session, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (status != 0)
        return status;
    LIST_FOR_EACH (node, &session->service->clients) {
        const struct client_entry *entry = LIST_ITEM(node, struct client_entry, node);
        if (entry->describe != NULL && entry->describe(entry, NULL, NULL))
            each(data, entry);
    }
    return 0;
}

/* ---- closing ---- */

static int disconnect_local(struct service *s, const char *wanted_id)
{
    char id[ID_SIZE];
    LIST_FOR_EACH (node, &s->clients) {
        struct client_entry *entry = LIST_ITEM(node, struct client_entry, node);
        if (strcmp(id_of(entry, id), wanted_id) == 0) {
            entry->disconnect(entry, "an administrator has closed this connection");
            return 0;
        }
    }
    return ERR_NOT_FOUND;
}

static void on_disconnect_request(void *data, struct rpc_call *call, const struct rpc_received *received)
{
    Flotilla__Monitor__DisconnectRequest *request =
        received->header_size <= REQUEST_BYTES_MAX
            ? flotilla__monitor__disconnect_request__unpack(NULL, received->header_size, received->header)
            : NULL;
    rpc_respond(call, request != NULL ? disconnect_local(data, request->id) : ERR_PROTOCOL, NULL);
    flotilla__monitor__disconnect_request__free_unpacked(request, NULL);
}

struct disconnection {
    struct rpc_request request;
    struct audited_change *change;
};

static void on_disconnected(struct rpc_request *req, int status, const struct rpc_received *response)
{
    (void)response;
    struct disconnection *d = container_of(req, struct disconnection, request);
    access_change_end(d->change, status);
    struct async *a = req->data;
    free(d);
    if (status == ERR_NOT_FOUND)
        async_explain_text(a, "no open connection has this id; list the connections again");
    async_complete_soon(a, status);
}

void clients_disconnect(const struct session *session, struct clients_req *req, const char *id, clients_cb cb)
{
    struct service *s = session->service;
    req->cb = cb;
    int status = authorize(session, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (status != 0) {
        reject(s, req, status);
        return;
    }
    struct disconnection *d = memory_alloc(sizeof(*d));
    *d = (struct disconnection){{.data = &req->async},
                                access_change_begin(session, "close-connection", "connection", id, "")};
    async_begin(&req->async, &status_type, s->env);
    uint32_t node_id = clients_node_of_id(id);
    if (node_id == s->config->node_id || !cluster_has_peer(s->cluster, node_id) || strlen(id) >= ID_SIZE) {
        on_disconnected(&d->request, disconnect_local(s, id), NULL);
    } else {
        Flotilla__Monitor__DisconnectRequest request = FLOTILLA__MONITOR__DISCONNECT_REQUEST__INIT;
        request.id = (char *)(uintptr_t)id;
        status = rpc_request_send(s->rpc, &d->request, node_id, RPC_REQUEST_DISCONNECT,
                                  &(struct rpc_body){.header = &request.base}, DISCONNECT_TIMEOUT_MS,
                                  on_disconnected);
        if (status != 0)
            on_disconnected(&d->request, status, NULL);
    }
    async_submitted(&req->async);
}

void clients_start(struct service *s)
{
    rpc_set_request_handler(s->rpc, RPC_REQUEST_CONNECTIONS, on_list_request, s);
    rpc_set_request_handler(s->rpc, RPC_REQUEST_DISCONNECT, on_disconnect_request, s);
}

void clients_stop(struct service *s)
{
    rpc_set_request_handler(s->rpc, RPC_REQUEST_CONNECTIONS, NULL, NULL);
    rpc_set_request_handler(s->rpc, RPC_REQUEST_DISCONNECT, NULL, NULL);
}
