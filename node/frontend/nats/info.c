/* INFO: the node's greeting, which it repeats when the cluster's addresses change and when it stops. Clients
 * replace all that they know with each INFO, so each one is complete. */
#include "node/base/assert.h"
#include "node/frontend/nats/nats_connection.h"
#include "node/service/addresses.h"
#include "node/service/metadata_view.h"
#include "proto/bytes.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <jansson.h>
#include <stdio.h>

/* Clients choose their JetStream requests by this version of the NATS server. */
#define COMPATIBLE_VERSION "2.10.0"

enum { POLL_INTERVAL_MS = 1000 };

static void digest_node(void *data, const Flotilla__NodeRecord *node)
{
    uint32_t *digest = data;
    for (unsigned i = 0; core_of_node(node->id) == 0 && i < node->n_listeners; i++) {
        const Flotilla__ListenerRecord *e = node->listeners[i];
        if (strcmp(e->protocol, "nats") != 0)
            continue;
        *digest = crc32c(*digest, e->name, strlen(e->name) + 1);
        *digest = crc32c(*digest, e->host, strlen(e->host) + 1);
        *digest = crc32c(*digest, &e->port, sizeof(e->port));
    }
}

static uint32_t digest_nodes(const struct service *s)
{
    uint32_t digest = 0;
    view_each_node(s, digest_node, &digest);
    return digest;
}

/* ---- encoding ---- */

struct url_list {
    const struct session *session;
    json_t *urls;
};

/* A node that is down stays in the list. It may be the only one running when the client next reconnects. */
static void add_url(void *data, const Flotilla__NodeRecord *node)
{
    struct url_list *list = data;
    char url[ADDRESS_TEXT_SIZE];
    struct node_address address = service_node_address(list->session, node->id, "nats");
    if (address.port != 0 && core_of_node(node->id) == 0) /* The cores of a host share the port. */
        json_array_append_new(list->urls, json_string(address_format(address.host, address.port, url)));
}

static void describe_cluster(struct nats_connection *c, json_t *info)
{
    const struct server *s = c->base.server;
    struct url_list list = {&c->base.session, json_array()};
    view_each_node(s->service, add_url, &list);
    json_object_set_new(info, "cluster", json_string(s->config->cluster_id));
    /* A client already has the address of an only node. Behind a port mapping, the advertised one could lead
     * it to another server when it reconnects. */
    if (json_array_size(list.urls) == 1)
        json_array_clear(list.urls);
    json_object_set_new(info, "connect_urls", list.urls);
    c->nodes_digest = digest_nodes(s->service);
}

static json_t *describe_node(const struct connection *base)
{
    const struct node_config *config = base->server->config;
    const struct endpoint *listener = &base->listener->config->advertised;
    char name[32], client_host[SESSION_PEER_SIZE];
    snprintf(name, sizeof(name), "flotilla-%u", host_of_node(config->node_id));
    session_peer_host(&base->session, client_host);
    json_t *info = json_object();
    json_object_set_new(info, "server_id", json_string(name));
    json_object_set_new(info, "server_name", json_string(name));
    json_object_set_new(info, "version", json_string(COMPATIBLE_VERSION));
    json_object_set_new(info, "go", json_string("")); /* The protocol requires this field. */
    json_object_set_new(info, "proto", json_integer(1));
    json_object_set_new(info, "host", json_string(listener->address.host));
    json_object_set_new(info, "port", json_integer(listener->address.port));
    json_object_set_new(info, "headers", json_true());
    json_object_set_new(info, "jetstream", json_true());
    json_object_set_new(info, "max_payload", json_integer(NATS_PAYLOAD_MAX_BYTES));
    json_object_set_new(info, "client_id", json_integer((json_int_t)base->session.id));
    json_object_set_new(info, "client_ip", json_string(client_host));
    /* Some clients send their credentials only if this is set, so it also covers an optional login. */
    json_object_set_new(info, "auth_required", json_boolean(config->security.access_control != ACCESS_OFF));
    json_object_set_new(info, "tls_required", json_boolean(listener->security != LISTENER_PLAINTEXT));
    json_object_set_new(info, "tls_verify", json_boolean(listener->security == LISTENER_MTLS));
    if (base->listener->is_stopped) /* The node is stopping, which NATS calls lame duck mode. */
        json_object_set_new(info, "ldm", json_true());
    return info;
}

static int append_json(const char *text, size_t size, void *line)
{
    bytes_append(line, text, size);
    return 0;
}

struct slice nats_info_encode(struct connection *base)
{
    const struct server *s = base->server;
    struct bytes line = {0};
    json_t *info = describe_node(base);
    bool is_public = s->config->security.access_control == ACCESS_OFF &&
                     base->listener->config->advertised.security == LISTENER_PLAINTEXT;
    if (base->state == CONNECTION_OPEN || (is_public && view_is_loaded(s->service)))
        describe_cluster(nats_connection_of(base), info);
    bytes_append(&line, "INFO ", 5);
    int rv = json_dump_callback(info, append_json, &line, JSON_COMPACT);
    ASSERT(rv == 0);
    bytes_append(&line, "\r\n", 2);
    struct slice encoded = slice_copy(line.data, line.size);
    bytes_close(&line);
    json_decref(info);
    return encoded;
}

/* ---- updates ---- */

static void send_info(struct nats_connection *c)
{
    if (!connection_is_open(&c->base))
        return;
    connection_queue_output(&c->base, nats_info_encode(&c->base));
    connection_flush_later(&c->base);
}

static void on_poll(struct env_timer *timer)
{
    struct nats_frontend *f = container_of(timer, struct nats_frontend, info_poll);
    uint32_t digest = digest_nodes(f->server->service);
    if (digest != f->nodes_digest) {
        LIST_FOR_EACH (node, &f->informed) {
            struct nats_connection *c = LIST_ITEM(node, struct nats_connection, informed_node);
            if (c->nodes_digest != digest)
                send_info(c);
        }
    }
    f->nodes_digest = digest;
    if (!list_empty(&f->informed))
        env_timer_start(f->server->env, timer, POLL_INTERVAL_MS * NS_PER_MS, on_poll);
}

void nats_info_start_updates(struct nats_connection *c)
{
    struct nats_frontend *f = c->frontend;
    if (!c->options.accepts_info || !list_empty(&c->informed_node))
        return;
    list_push(&f->informed, &c->informed_node);
    if (c->nodes_digest != digest_nodes(f->server->service))
        send_info(c);
    if (!env_timer_running(&f->info_poll))
        on_poll(&f->info_poll);
}

void nats_info_announce_stop(struct connection *base)
{
    struct nats_connection *c = nats_connection_of(base);
    if (!list_empty(&c->informed_node))
        send_info(c);
}
