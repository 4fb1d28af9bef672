/* Opens, describes and logs the node's listeners. */
#include "node/app/listeners.h"
#include "node/app/node_internal.h"
#include "node/cluster/cluster.h"
#include "node/config/cores.h"
#include "node/config/security_rules.h"
#include "node/env/host_shared.h"
#include "node/frontend/common/ports/spread.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

/* ---- opening ---- */

int listeners_report_failure(const char *label, const char *host, uint16_t port, int status,
                             struct error *error)
{
    char address[ADDRESS_TEXT_SIZE];
    const char *hint =
        status == ERR_ADDRESS_IN_USE ? "another program listens there; stop it or choose another port"
        : status == ERR_PERMISSION   ? "ports below 1024 need privileges; choose another"
        : status == ERR_TLS          ? "GnuTLS rejects tls-cert-file or tls-key-file, as logged above"
                            : "listen-host, or the listener's own host, must be an address of this machine";
    return error_set(error, status, "can't listen on %s (%s): %s: %s", address_format(host, port, address),
                     label, error_text(status), hint);
}

static void on_unexpected_connection(void *data, struct env_stream *stream)
{
    (void)data;
    env_stream_close(stream, NULL, NULL);
}

static int check_port(struct env *env, const char *label, const char *host, uint16_t port,
                      struct error *error)
{
    struct env_listener *listener;
    int rv = env_listen(env, host, port, &listener, on_unexpected_connection, NULL);
    if (rv != 0)
        return listeners_report_failure(label, host, port, rv, error);
    env_listener_close(listener);
    return 0;
}

int listeners_check_ports(struct env *env, const struct node_config *host_config, uint32_t core,
                          struct error *error)
{
    struct node_config *config = memory_alloc(sizeof *config);
    struct listener_list list;
    char label[LISTENER_LABEL_SIZE];
    config_of_core(host_config, core, config);
    config_listeners(config, &list);
    int rv = check_port(env, "peer-port", config_peer_bind_host(config), config->peer_port, error);
    for (unsigned i = 0; rv == 0 && i < list.count; i++) {
        const struct listener_config *l = &list.items[i];
        if (core == 0 || l->advertised.redirects)
            rv = check_port(env, config_listener_label(config, &l->advertised, label), l->bind.host,
                            l->bind.port, error);
    }
    free(config);

    if (rv != 0 && core > 0)
        error_set(error, rv, "core %u, whose ports are the configured ones plus %u, %s, or lower cores", core,
                  core, error_describe(error));
    return rv;
}

static void on_keys_changed(void *data)
{
    struct node *n = data;
    for (unsigned i = 0; i < n->http_count; i++)
        http_reload(n->http[i]);
    server_recheck_certificates(&n->server);
}

static int listen_http(struct node *n, const struct frontend_slot *slot, const struct listener_config *l,
                       uint16_t *port)
{
    struct http_options options = {.env = n->env};
    options.connections_max =
        file_budget_per_listener(&n->files, &n->config, slot->frontend->protocol->transport);
    options.host = l->bind.host;
    options.port = l->bind.port;
    options.spread = n->server.spread;
    options.index = (unsigned)(l - n->listeners.items);
    options.logger = n->logger;
    options.listener = &l->advertised;
    options.cluster_id = n->config.cluster_id;
    options.security = l->advertised.security;
    options.keyring = n->keyring;
    options.responses = sessions_pool(&n->service.sessions, POOL_HTTP_RESPONSE_BYTES);
    if (n->config.security.access_control == ACCESS_OFF) /* Otherwise an upload only uses its user's share. */
        options.bodies = sessions_pool(&n->service.sessions, POOL_HTTP_BODY_BYTES);
    slot->frontend->configure_http(&n->server, slot->state, &options);
    if (n->config.http_off)
        return 0;
    int rv = http_start(&options, &n->http[n->http_count]);
    if (rv == 0)
        *port = http_port(n->http[n->http_count++]);
    return rv;
}

static void size_api_limits(struct node *n)
{
    unsigned connections = file_budget_per_listener(&n->files, &n->config, TRANSPORT_HTTP_API);
    if (connections == 0)
        connections = file_budget_per_listener(&n->files, &n->config, TRANSPORT_HTTP_ADMIN);
    http_logins_init(&n->server.http_logins, 5 * connections / 32 + 1);
    if (connections > 0)
        http_size_pools(connections, sessions_pool(&n->service.sessions, POOL_HTTP_REQUESTS),
                        sessions_pool(&n->service.sessions, POOL_HTTP_WAITS));
}

/* A core that still catches up with its partitions can serve clients, because any node routes any request. */
static bool takes_clients(void *data)
{
    const struct node *n = data;
    if (n->stopping || n->cluster == NULL || !cluster_access_ready(n->cluster) ||
        cluster_metadata_failed(n->cluster) || cluster_dismisses_clients(n->cluster))
        return false;
    const Flotilla__NodeRecord *self = metadata_node(cluster_metadata(n->cluster), n->config.node_id);
    return self != NULL && self->state == NODE_ACTIVE;
}

static uint64_t read_metadata_version(void *data)
{
    const struct node *n = data;
    return n->cluster != NULL && cluster_metadata_loaded(n->cluster)
               ? metadata_version(cluster_metadata(n->cluster))
               : 0;
}

void listeners_leave_host(struct node *n, void (*left)(void *data))
{
    struct spread_member *member = n->server.spread;
    n->server.spread = NULL;
    if (member != NULL)
        spread_leave(member, left, n);
    else
        left(n);
}

static int open_listener(struct node *n, unsigned index, uint16_t *port)
{
    const struct listener_config *l = &n->listeners.items[index];
    const struct frontend_slot *slot = server_slot(&n->server, l->advertised.protocol);
    /* Such a core runs only to leave the cluster. */
    if (n->config.host == NULL && core_of_node(n->config.node_id) > 0 && !l->advertised.redirects)
        return 0;
    return slot->frontend->protocol->transport == TRANSPORT_STREAM ? server_listen(&n->server, l, index, port)
                                                                   : listen_http(n, slot, l, port);
}

int listeners_open(struct node *n, struct error *error)
{
    config_listeners(&n->config, &n->listeners);
    if (n->config.host != NULL)
        n->server.spread = spread_join(&(struct spread_options){n->config.host->spread, n->env,
                                                                core_of_node(n->config.node_id),
                                                                takes_clients, read_metadata_version, n});
    size_api_limits(n);
    keyring_on_listener_change(n->keyring, on_keys_changed, n);
    for (unsigned i = 0; i < n->listeners.count; i++) {
        struct listener_config *l = &n->listeners.items[i];
        char label[LISTENER_LABEL_SIZE];
        uint16_t port = l->bind.port = l->bind.port != 0 ? l->bind.port : n->bound_ports[i];
        int rv = open_listener(n, i, &port);
        if (rv != 0)
            return listeners_report_failure(config_listener_label(&n->config, &l->advertised, label),
                                            l->bind.host, l->bind.port, rv, error);
        l->bind.port = n->bound_ports[i] = port;
        if (l->advertised.address.port == 0)
            l->advertised.address.port = port;
    }
    return 0;
}

/* ---- describing ---- */

void listeners_describe(struct node *n, Flotilla__NodeRecord *self)
{
    for (unsigned i = 0; i < n->listeners.count; i++) {
        struct endpoint *from = &n->listeners.items[i].advertised;
        Flotilla__ListenerRecord *to = n->listener_record_list[i] = &n->listener_records[i];
        flotilla__listener_record__init(to);
        to->name = from->name;
        to->protocol = from->protocol;
        to->redirects = from->redirects;
        to->security = from->security;
        to->host = from->address.host;
        to->port = from->address.port;
    }
    self->listeners = n->listener_record_list;
    self->n_listeners = n->listeners.count;
}

static void warn_about_open_ports(const struct node *n)
{
    const struct security_config *s = &n->config.security;
    char exposure[SECURITY_EXPOSURE_SIZE], quoted[SECURITY_EXPOSURE_SIZE + 2];
    if (s->insecure) {
        bool is_exposed = security_find_exposure(&n->config, exposure);
        LOG(n->logger, LOG_WARN, "insecure is set: ports may be open to the network", "reason=%s",
            logger_quote(quoted, sizeof(quoted),
                         is_exposed ? exposure : "no port needs the setting; remove it"));
    }
    if (s->access_control == ACCESS_ENFORCE && s->peer_security != PEER_SECURITY_REQUIRE &&
        (n->config.peer_count > 1 || n->config.join_count > 0))
        LOG(n->logger, LOG_WARN, "the peer port bypasses access control: set peer-security to require",
            "bind=%s", config_peer_bind_host(&n->config));
}

void listeners_log(const struct node *n)
{
    const char *local_host = NULL;
    for (unsigned i = 0; i < n->listeners.count; i++) {
        const struct listener_config *l = &n->listeners.items[i];
        const struct endpoint *e = &l->advertised;
        char bind[ADDRESS_TEXT_SIZE], advertised[ADDRESS_TEXT_SIZE];
        LOG(n->logger, LOG_INFO, "listening", "listener=%s protocol=%s security=%s bind=%s advertise=%s",
            e->name, e->protocol, listener_security_name(e->security),
            address_format(l->bind.host, l->bind.port, bind),
            address_format(e->address.host, e->address.port, advertised));
        if (l->advertises_local_address && e->redirects)
            local_host = e->address.host;
    }
    if (local_host != NULL)
        LOG(n->logger, LOG_WARN, "clients on other machines can't use this address: set advertise-host",
            "advertise=%s", local_host);
    warn_about_open_ports(n);
}

uint16_t node_port(const struct node *n, const char *protocol)
{
    const struct listener_config *l = listener_list_first(&n->listeners, protocol);
    return l != NULL ? l->bind.port : 0;
}
