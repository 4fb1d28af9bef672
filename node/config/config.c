/* Loads settings from flags and the environment, derives defaults, and validates the result. */
#include "node/config/config.h"
#include "node/base/assert.h"
#include "node/config/security_rules.h"
#include "node/config/settings.h"
#include "node/config/webhook_hosts.h"
#include "proto/error.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define VARIABLE_PREFIX "FLOTILLA_"

void config_defaults(struct node_config *config, const struct protocol_list *protocols)
{
    struct settings_table table;
    settings_table_init(&table, protocols);
    memset(config, 0, sizeof(*config));
    config->protocols = protocols;
    config->max_fetch_sessions = UINT32_MAX;
    for (size_t i = 0; i < table.count; i++) {
        if (table.items[i].default_value[0] != '\0')
            ASSERT(setting_set(&table.items[i], config, table.items[i].default_value, NULL) == 0);
    }
}

/* ---- flags ---- */

struct arguments {
    int count;
    char **values;
    int at;
    struct error *error;
};

/* Consumes one flag and returns its name. Sets `value` to the text after '=', or to NULL if there is none.
 * Returns 0 or ERR_INVALID_CONFIG. */
static int take_flag(struct arguments *a, char *name, size_t name_size, const char **value)
{
    const char *text = a->values[a->at++];
    if (strncmp(text, "--", 2) != 0 || text[2] == '\0') {
        return error_set(
            a->error, ERR_INVALID_CONFIG,
            "the command line: unexpected argument \"%.80s\"; settings are given as --name value", text);
    }
    const char *equals = strchr(text, '=');
    size_t size = equals != NULL ? (size_t)(equals - text - 2) : strlen(text + 2);
    if (size >= name_size)
        size = name_size - 1;
    memcpy(name, text + 2, size);
    name[size] = '\0';
    *value = equals != NULL ? equals + 1 : NULL;
    return 0;
}

static enum repair_command repair_command_named(const char *name)
{
    static const char *const names[] = {
        [REPAIR_FORCE_BOOTSTRAP] = "force-bootstrap",          [REPAIR_FORCE_RECOVER] = "force-recover",
        [REPAIR_DISCARD_STOPPED] = "discard-stopped-replicas", [REPAIR_ACCEPT_COPY] = "accept-restored-copy",
        [REPAIR_ACCEPT_FORMER] = "accept-former-directory",    [REPAIR_SHOW_DOUBTS] = "drop-doubtful-writes",
    };

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (names[i] != NULL && strcmp(name, names[i]) == 0)
            return (enum repair_command)i;
    return REPAIR_NONE;
}

static bool *switch_named(struct node_config *config, const char *name)
{
    if (strcmp(name, "help") == 0)
        return &config->help;
    if (strcmp(name, "help-all") == 0)
        return &config->help_all;
    if (strcmp(name, "version") == 0)
        return &config->version;
    if (strcmp(name, "print-defaults") == 0)
        return &config->print_defaults;
    return strcmp(name, "man") == 0 ? &config->man : NULL;
}

static bool apply_switch(struct node_config *config, const char *name, const char *value)
{
    enum repair_command repair = repair_command_named(name);
    if (repair == REPAIR_SHOW_DOUBTS && value != NULL && strcmp(value, "yes") == 0) {
        config->repair = REPAIR_DROP_DOUBTS;
        return true;
    }
    if (repair != REPAIR_NONE && value == NULL) {
        config->repair = repair;
        return true;
    }

    bool *field = switch_named(config, name);
    if (field == NULL || value != NULL)
        return false;
    *field = true;
    return true;
}

static int take_value(struct arguments *a, const char *name, const char **value)
{
    if (*value != NULL)
        return 0;
    if (a->at == a->count || strncmp(a->values[a->at], "--", 2) == 0) {
        return error_set(a->error, ERR_INVALID_CONFIG, "the command line: --%s needs a value", name);
    }
    *value = a->values[a->at++];
    return 0;
}

static int take_config(struct arguments *a, bool config_pass, const char *value, const char **path)
{
    if (config_pass && *path != NULL) {
        return error_set(a->error, ERR_INVALID_CONFIG, "the command line: \"config\" is set twice");
    }
    *path = value;
    return 0;
}

/* Parses one flag and its value. If the name is unknown and the value is missing, the error reports the
 * name. */
static int parse_flag(struct settings_state *state, struct arguments *a, bool config_pass, const char **path)
{
    static const char origin[] = "the command line";
    char name[64];
    const char *value = NULL;
    int rv = take_flag(a, name, sizeof(name), &value);
    if (rv != 0 || apply_switch(state->config, name, value))
        return rv;
    bool is_config = strcmp(name, "config") == 0;
    if (!is_config && !settings_contain(state->config->protocols, name))
        return settings_assign(state, name, "", SOURCE_FLAG, origin, a->error);
    if ((rv = take_value(a, name, &value)) != 0)
        return rv;
    if (is_config)
        return take_config(a, config_pass, value, path);
    return config_pass ? 0 : settings_assign(state, name, value, SOURCE_FLAG, origin, a->error);
}

/* Parses the command line. With `config_pass` it assigns no settings and only finds --config, because the
 * file must be loaded before the flags override it. */
static int parse_flags(struct settings_state *state, struct arguments *a, bool config_pass, const char **path)
{
    for (a->at = 1; a->at < a->count;) {
        const char *text = a->values[a->at];
        if (strcmp(text, "-h") == 0 || strcmp(text, "-V") == 0) {
            apply_switch(state->config, text[1] == 'h' ? "help" : "version", NULL);
            a->at++;
            continue;
        }
        int rv = parse_flag(state, a, config_pass, path);
        if (rv != 0)
            return rv;
    }
    return 0;
}

/* ---- environment ---- */

static bool is_client_variable(const char *name)
{
    static const char *const known[] = {"FLOTILLA_BOOTSTRAP",
                                        "FLOTILLA_HTTP",
                                        "FLOTILLA_HTTP_NODES",
                                        "FLOTILLA_LOCAL_DIR",
                                        "FLOTILLA_CONFIG",
                                        "FLOTILLA_CONTEXT",
                                        "FLOTILLA_CA_FILE",
                                        "FLOTILLA_CERT_FILE",
                                        "FLOTILLA_KEY_FILE",
                                        "FLOTILLA_MECHANISM",
                                        "FLOTILLA_USER",
                                        "FLOTILLA_PASSWORD_FILE",
                                        "FLOTILLA_TOKEN_FILE",
                                        "FLOTILLA_SERVER_NAME",
                                        "FLOTILLA_LOCAL_PORTS",
                                        "FLOTILLA_SOURCE_PASSWORD",
                                        "FLOTILLA_REGISTRY_PASSWORD"};
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++)
        if (strcmp(name, known[i]) == 0)
            return true;
    return false;
}

/* Returns true for a variable that Kubernetes injects into every pod for a service named "flotilla". These
 * have the same prefix as settings: FLOTILLA_PORT=tcp://..., FLOTILLA_SERVICE_HOST,
 * FLOTILLA_CLIENT_PORT_9192_TCP_ADDR. */
static bool is_service_link(const char *name, const char *value)
{
    bool is_url = strncmp(value, "tcp://", 6) == 0 || strncmp(value, "udp://", 6) == 0;
    if (is_url && strstr(name, "_PORT") != NULL)
        return true;
    if (strstr(name, "_SERVICE_HOST") != NULL || strstr(name, "_SERVICE_PORT") != NULL)
        return true;
    const char *port = strstr(name, "_PORT_");
    return port != NULL && isdigit((unsigned char)port[6]);
}

static void setting_of_variable(const char *variable, char *name, size_t name_size)
{
    size_t i = 0;
    for (const char *c = variable + strlen(VARIABLE_PREFIX); *c != '\0' && i + 1 < name_size; c++)
        name[i++] = *c == '_' ? '-' : (char)tolower((unsigned char)*c);
    name[i] = '\0';
}

static int parse_variable(struct settings_state *state, const char *text, const char **path,
                          struct error *error)
{
    char variable[128], name[128], origin[160];
    const char *equals = strchr(text, '=');
    if (equals == NULL || (size_t)(equals - text) >= sizeof(variable))
        return 0;
    memcpy(variable, text, (size_t)(equals - text));
    variable[equals - text] = '\0';
    if (strcmp(variable, "FLOTILLA_CONFIG") == 0 && *path == NULL)
        *path = equals + 1;
    if (is_client_variable(variable) || is_service_link(variable, equals + 1))
        return 0;
    setting_of_variable(variable, name, sizeof(name));
    snprintf(origin, sizeof(origin), "the environment's %s", variable);
    return settings_assign(state, name, equals + 1, SOURCE_ENVIRONMENT, origin, error);
}

/* Applies the FLOTILLA_ variables. If `state` is NULL, it only reads FLOTILLA_CONFIG into `path`. */
static int parse_environment(struct settings_state *state, char **environment, const char **path,
                             struct error *error)
{
    const char *config_variable = VARIABLE_PREFIX "CONFIG=";
    for (char **e = environment; e != NULL && *e != NULL; e++) {
        if (strncmp(*e, VARIABLE_PREFIX, strlen(VARIABLE_PREFIX)) != 0)
            continue;
        if (state == NULL) {
            if (*path == NULL && strncmp(*e, config_variable, strlen(config_variable)) == 0)
                *path = *e + strlen(config_variable);
            continue;
        }
        int rv = parse_variable(state, *e, path, error);
        if (rv != 0)
            return rv;
    }
    return 0;
}

/* ---- default hosts ---- */

const struct config_peer *config_own_peer(const struct node_config *config)
{
    for (unsigned i = 0; i < config->peer_count; i++)
        if (config->peers[i].id == config->node_id)
            return &config->peers[i];
    return NULL;
}

/* Returns the default address to bind. It is an IPv6 address only if the node's entry in `peers` uses IPv6,
 * because an IPv4 firewall would not protect an IPv6 socket. */
static const char *default_listen_host(const struct node_config *config, const struct config_peer *self)
{
    bool local = true;
    for (unsigned i = 0; i < config->peer_count; i++)
        local = local && host_is_loopback(config->peers[i].host);
    for (unsigned i = 0; i < config->join_count; i++)
        local = local && host_is_loopback(config->join[i].host);
    const char *own_host = self != NULL ? self->host : config->join_count > 0 ? config->advertise_host : "";
    if (strchr(own_host, ':') != NULL)
        return local ? "::1" : "::";
    return local ? "127.0.0.1" : "0.0.0.0";
}

const char *config_peer_bind_host(const struct node_config *config)
{
    bool expects_peers = config->join_count > 0 || config->peer_count > 1 ||
                         (config->peer_count == 1 && config->security.insecure);
    bool is_unused = !expects_peers && config->security.peer_security == PEER_SECURITY_OFF;
    return is_unused && !host_is_loopback(config->listen_host) ? "127.0.0.1" : config->listen_host;
}

static void complete_hosts(struct node_config *config)
{
    const struct config_peer *self = config_own_peer(config);
    if (config->listen_host[0] == '\0')
        snprintf(config->listen_host, sizeof(config->listen_host), "%s", default_listen_host(config, self));
    if (config->advertise_host[0] != '\0')
        return;
    const char *host = self != NULL                            ? self->host
                       : host_is_wildcard(config->listen_host) ? "127.0.0.1"
                                                               : config->listen_host;
    snprintf(config->advertise_host, sizeof(config->advertise_host), "%s", host);
    config->advertise_host_is_derived = true;
}

/* ---- listeners ---- */

static unsigned index_of(const struct node_config *config, const char *protocol)
{
    int index = protocol_index(config->protocols, protocol);
    ASSERT(index >= 0);
    return (unsigned)index;
}

const struct protocol *config_protocol(const struct node_config *config, const char *name)
{
    return config->protocols->items[index_of(config, name)];
}

uint16_t *config_port(struct node_config *config, const char *protocol)
{
    return &config->ports[index_of(config, protocol)];
}

static void add_default_listeners(const struct node_config *config, struct listener_list *list)
{
    for (unsigned i = 0; i < config->protocols->count; i++) {
        const struct protocol *protocol = config->protocols->items[i];
        if (!protocol->is_default && config->ports[i] == 0)
            continue;
        struct listener_config *l = &list->items[list->count++];
        *l =
            (struct listener_config){.advertised.name = LISTENER_DEFAULT_NAME, .bind.port = config->ports[i]};
        endpoint_set_protocol(&l->advertised, protocol);
    }
}

static void resolve_listener(const struct node_config *config, struct listener_config *l)
{
    struct address *advertised = &l->advertised.address;
    bool has_specific_host = l->bind.host[0] != '\0' && !host_is_wildcard(l->bind.host);
    if (l->bind.host[0] == '\0')
        strcpy(l->bind.host, config->listen_host);
    if (!l->security_is_set && l->advertised.security == LISTENER_PLAINTEXT &&
        config->security.tls_cert_file[0] != '\0')
        l->advertised.security = LISTENER_TLS;
    if (advertised->port == 0)
        advertised->port = l->bind.port;
    if (advertised->host[0] != '\0')
        return;
    strcpy(advertised->host, has_specific_host ? l->bind.host : config->advertise_host);
    l->advertises_local_address = config->advertise_host_is_derived && host_is_wildcard(l->bind.host) &&
                                  (host_is_loopback(advertised->host) || host_is_wildcard(advertised->host));
}

void config_listeners(const struct node_config *config, struct listener_list *list)
{
    *list = config->listeners;
    if (list->count == 0)
        add_default_listeners(config, list);
    for (unsigned i = 0; i < list->count; i++)
        resolve_listener(config, &list->items[i]);
}

const char *config_listener_label(const struct node_config *config, const struct endpoint *listener,
                                  char out[LISTENER_LABEL_SIZE])
{
    if (config->listeners.count == 0)
        return config_protocol(config, listener->protocol)->port_setting;
    snprintf(out, LISTENER_LABEL_SIZE, "%s listener \"%s\"", listener->protocol, listener->name);
    return out;
}

static bool binds_clash(const struct address *a, const char *host, uint16_t port)
{
    return port != 0 && a->port == port &&
           (strcmp(a->host, host) == 0 || host_is_wildcard(a->host) || host_is_wildcard(host));
}

static int report_port_clash(const char *first, const char *second, uint16_t port, struct error *error)
{
    return error_set(error, ERR_INVALID_CONFIG, "%s and %s both use port %u; each needs a port of its own",
                     first, second, port);
}

static int check_listener_pair(const struct node_config *config, const struct listener_config *a,
                               const struct listener_config *b, struct error *error)
{
    char a_buffer[LISTENER_LABEL_SIZE], b_buffer[LISTENER_LABEL_SIZE], text[ADDRESS_TEXT_SIZE];
    const char *a_label = config_listener_label(config, &a->advertised, a_buffer);
    const char *b_label = config_listener_label(config, &b->advertised, b_buffer);
    if (binds_clash(&a->bind, b->bind.host, b->bind.port))
        return report_port_clash(a_label, b_label, a->bind.port, error);
    const struct address *x = &a->advertised.address, *y = &b->advertised.address;
    if (x->port == 0 || x->port != y->port || strcasecmp(x->host, y->host) != 0)
        return 0;
    return error_set(error, ERR_INVALID_CONFIG,
                     "%s and %s both advertise %s; each needs an address of its own", a_label, b_label,
                     address_format(x->host, x->port, text));
}

static int check_listeners(const struct node_config *config, struct error *error)
{
    struct listener_list list;
    config_listeners(config, &list);
    if (listener_list_first(&list, PROTOCOL_NATIVE) == NULL) {
        return error_set(
            error, ERR_INVALID_CONFIG,
            "listeners has no native listener, which the flotilla command needs to administer the node; "
            "add one, for example native://:9192");
    }
    for (unsigned i = 0; i < list.count; i++) {
        const struct listener_config *l = &list.items[i];
        char label[LISTENER_LABEL_SIZE];
        if (binds_clash(&l->bind, config_peer_bind_host(config), config->peer_port))
            return report_port_clash(config_listener_label(config, &l->advertised, label), "peer-port",
                                     l->bind.port, error);
        for (unsigned k = 0; k < i; k++) {
            int rv = check_listener_pair(config, &list.items[k], l, error);
            if (rv != 0)
                return rv;
        }
    }
    return 0;
}

/* Rejects a port setting that `listeners` would silently override. */
static int check_port_settings(const struct settings_state *state, struct error *error)
{
    const struct protocol_list *protocols = state->config->protocols;
    for (unsigned i = 0; i < protocols->count && state->config->listeners.count > 0; i++) {
        if (settings_source(state, protocols->items[i]->port_setting) != SOURCE_DEFAULT) {
            return error_set(
                error, ERR_INVALID_CONFIG,
                "%s has no effect when listeners is set; remove it and put the port in listeners",
                protocols->items[i]->port_setting);
        }
    }
    return 0;
}

/* ---- loading and validation ---- */

static const char *join_problem(const struct node_config *config)
{
    bool replaces_itself = config->peer_count > 1 && config->replaces == config->node_id;
    if (config->join_count == 0 && config->replaces != 0 && !replaces_itself)
        return "replaces has no effect without join, unless it names this node among its peers";
    if (config->join_count == 0)
        return NULL;
    if (config->peer_count > 0)
        return "join and peers exclude each other: peers lists the nodes that found a cluster, and join adds "
               "a node to a running one";
    if (config->peer_port == 0)
        return "join needs a fixed peer-port, which the node reports before it listens";
    if (config->advertise_host_is_derived && host_is_wildcard(config->listen_host))
        return "join needs advertise-host, the name or address at which the other nodes reach this one";
    return NULL;
}

static int check_join(const struct node_config *config, struct error *error)
{
    const char *problem = join_problem(config);
    if (problem == NULL)
        return 0;
    return error_set(error, ERR_INVALID_CONFIG, "%s", problem);
}

int config_complete(struct node_config *config, struct error *error)
{
    if (config->peer_count > 0 && config_own_peer(config) == NULL) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "node-id %" PRIu32
                         " is not in peers; every node, this one included, must be listed there",
                         config->node_id);
    }
    if (config->archive.start_as == START_AS_STANDBY && config->archive.url[0] == '\0') {
        return error_set(error, ERR_INVALID_CONFIG,
                         "start-as is standby, but there is nothing to follow; set archive to the primary's");
    }
    if (config->election_timeout_ms < 2 * config->heartbeat_ms) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "election-timeout (%" PRIu64 "ms) must be at least twice the heartbeat (%" PRIu64
                         "ms)",
                         config->election_timeout_ms, config->heartbeat_ms);
    }
    if (host_is_wildcard(config->advertise_host) && !config->advertise_host_is_derived) {
        return error_set(
            error, ERR_INVALID_CONFIG,
            "advertise-host is %s, to which no client can connect; set it to this host's name or address",
            config->advertise_host);
    }
    complete_hosts(config);
    security_config_complete(&config->security);
    int rv = check_join(config, error);
    if (rv == 0)
        rv = check_listeners(config, error);
    if (rv == 0)
        rv = webhook_hosts_validate(config->webhook_hosts, error);
    return rv != 0 ? rv : security_config_check(config, error);
}

static void complete_peer_port(struct settings_state *state)
{
    const struct config_peer *self = config_own_peer(state->config);
    if (settings_source(state, "peer-port") == SOURCE_DEFAULT)
        state->config->peer_port = self != NULL ? self->port : 9292;
}

static bool uses_security(const struct security_config *s)
{
    return s->access_control != ACCESS_OFF || s->peer_security != PEER_SECURITY_OFF ||
           s->tls_cert_file[0] != '\0';
}

int config_load(struct node_config *config, const struct protocol_list *protocols, int argc, char **argv,
                char **environment, struct error *error)
{
    struct settings_state state = {.config = config};
    struct arguments arguments = {argc, argv, 1, error};
    const char *path = NULL, *ignored = "";
    config_defaults(config, protocols);
    config->archive.environment = environment;
    int rv = parse_flags(&state, &arguments, true, &path);
    if (rv != 0 || config->help || config->help_all || config->version || config->print_defaults ||
        config->man)
        return rv;
    if ((rv = parse_environment(NULL, environment, &path, error)) != 0)
        return rv;
    if (path != NULL && (rv = config_file_load(&state, path, error)) != 0)
        return rv;
    if ((rv = parse_environment(&state, environment, &ignored, error)) != 0)
        return rv;
    if ((rv = parse_flags(&state, &arguments, false, &ignored)) != 0)
        return rv;
    if ((rv = check_port_settings(&state, error)) != 0)
        return rv;
    complete_peer_port(&state);
    config->node_id_is_set = settings_source(&state, "node-id") != SOURCE_DEFAULT;
    config->security.peer_security_is_set = settings_source(&state, "peer-security") != SOURCE_DEFAULT;
    config->security.access_control_is_set = settings_source(&state, "access-control") != SOURCE_DEFAULT;

    rv = config_complete(config, error);
    if (rv == 0 && path != NULL && uses_security(&config->security) && security_is_world_writable(path))
        rv = error_set(error, ERR_INVALID_CONFIG, WORLD_WRITABLE_REASON);
    if (rv != 0 && path != NULL)
        error_wrap(error, "%.200s", path);
    return rv;
}
