/* The layout of a local cluster: its directories, its ports and cluster.json. */
#include "client/cli/local/local_internal.h"

#include "client/cli/init/cluster_files.h"
#include "proto/directory_advice.h"
#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PORT_FIRST = 19000, PORT_LAST = 30999, PORTS_PER_CLUSTER = 100 };
enum { CORES_MAX_LOWEST = 8, PORT_KEY_SIZE = 32 };

#define LOOPBACK "127.0.0.1"

bool local_fail(struct local_cluster *c, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(c->error, sizeof(c->error), format, arguments);
    va_end(arguments);
    return false;
}

void local_node_path(const struct local_cluster *c, unsigned id, const char *file, char *out, size_t size)
{
    snprintf(out, size, "%s/node-%u%s%s", c->directory, id, file[0] != 0 ? "/" : "", file);
}

struct local_node *local_find_node(struct local_cluster *c, unsigned id)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (c->nodes[i].id == id) {
            return &c->nodes[i];
        }
    }
    local_fail(c, "there is no node %u; this cluster has nodes 1 to %u", id, c->count);
    return NULL;
}

/* ---- ports ---- */

static bool port_free(uint16_t port)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    int one = 1;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    bool ok = bind(fd, (struct sockaddr *)&address, sizeof(address)) == 0;
    close(fd);
    return ok;
}

uint16_t local_port(const struct local_node *n, const char *protocol)
{
    int index = protocol_index(&built_protocols, protocol);
    return index >= 0 ? n->ports[index] : 0;
}

void local_node_url(const struct local_cluster *c, const struct local_node *n, char *out, size_t size)
{
    snprintf(out, size, "%s://%s:%u/", c->secure ? "https" : "http", n->host, local_port(n, PROTOCOL_HTTP));
}

/* Returns the distance of a protocol's port from the node's lowest. The peer port comes after the native one.
 * It and the ports that redirect clients are each followed by those of the further cores. */
static int64_t port_offset(const struct local_cluster *c, unsigned index)
{
    int64_t offset = index > 0 ? c->cores_max : 0;
    for (unsigned i = 0; i < index; i++) {
        offset += built_protocols.items[i]->redirects ? c->cores_max : 1;
    }
    return offset;
}

static int64_t ports_per_node(const struct local_cluster *c)
{
    return port_offset(c, built_protocols.count);
}

static struct local_node node_with_ports(const struct local_cluster *c, unsigned id, int64_t first)
{
    struct local_node n = {.id = id,
                           .host = LOOPBACK,
                           .client_port = (uint16_t)first,
                           .peer_port = (uint16_t)(first + c->cores_max)};
    for (unsigned i = 0; i < built_protocols.count; i++) {
        n.ports[i] = (uint16_t)(first + port_offset(c, i));
    }
    return n;
}

static void assign_ports(struct local_cluster *c, int64_t base)
{
    for (unsigned i = 0; i < c->count; i++) {
        c->nodes[i] = node_with_ports(c, i + 1, base + (int64_t)i * ports_per_node(c));
    }
}

static bool node_ports_free(const struct local_cluster *c, const struct local_node *n, uint16_t *taken)
{
    for (unsigned port = n->client_port; port < n->client_port + ports_per_node(c); port++) {
        if (!port_free((uint16_t)port)) {
            *taken = (uint16_t)port;
            return false;
        }
    }
    return true;
}

static bool ports_free(const struct local_cluster *c, uint16_t *taken)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (!node_ports_free(c, &c->nodes[i], taken)) {
            return false;
        }
    }
    return true;
}

/* Replaces the range in which ports are chosen, if the environment names one. */
static bool read_port_range(struct local_cluster *c, uint32_t *first, uint32_t *last)
{
    const char *text = getenv("FLOTILLA_LOCAL_PORTS");
    char rest;
    if (text == NULL || text[0] == '\0') {
        return true;
    }
    return (sscanf(text, "%5" SCNu32 "-%5" SCNu32 "%c", first, last, &rest) == 2 && *first >= 1024 &&
            *first < *last && *last <= 65000 && *last + 1 - *first >= PORTS_PER_CLUSTER) ||
           local_fail(
               c,
               "FLOTILLA_LOCAL_PORTS is \"%s\"; set it to a range of at least %d ports between 1024 and "
               "65000, such as 20000-20999",
               text, PORTS_PER_CLUSTER);
}

static bool choose_ports(struct local_cluster *c, int64_t base)
{
    uint16_t taken = 0;
    int64_t needed = c->count * ports_per_node(c);
    if (base + needed > UINT16_MAX) {
        return local_fail(c, "the cluster needs %" PRId64 " ports; choose a lower --port-base", needed);
    }
    if (base != 0) {
        assign_ports(c, base);
        return ports_free(c, &taken) ||
               local_fail(c, "port %u is in use; choose another --port-base, or omit it to use a free range",
                          taken);
    }
    uint32_t first = PORT_FIRST, last = PORT_LAST;
    if (!read_port_range(c, &first, &last)) {
        return false;
    }
    /* The search starts at a range derived from the pid, so concurrently started clusters rarely collide. */
    int64_t size = (needed + PORTS_PER_CLUSTER - 1) / PORTS_PER_CLUSTER * PORTS_PER_CLUSTER;
    int64_t ranges = (last + 1 - first) / size;
    for (int64_t i = 0; i < ranges; i++) {
        assign_ports(c, first + size * ((getpid() + i) % ranges));
        if (ports_free(c, &taken)) {
            return true;
        }
    }
    return local_fail(c, "no free range of ports between %" PRIu32 " and %" PRIu32, first, last);
}

/* ---- cluster.json ---- */

static const char *port_key(unsigned index, char key[PORT_KEY_SIZE])
{
    const char *setting = built_protocols.items[index]->port_setting;
    snprintf(key, PORT_KEY_SIZE, "%.*s_port", (int)strcspn(setting, "-"), setting);
    return key;
}

void local_ports_to_json(const struct local_node *n, json_t *object)
{
    char key[PORT_KEY_SIZE];
    for (unsigned i = 0; i < built_protocols.count; i++) {
        json_object_set_new(object, port_key(i, key), json_integer(n->ports[i]));
    }
    json_object_set_new(object, "peer_port", json_integer(n->peer_port));
}

bool local_save(struct local_cluster *c)
{
    char path[4200];
    snprintf(path, sizeof(path), "%s/cluster.json", c->directory);
    json_t *root = json_pack("{s:s, s:b, s:i, s:i, s:s, s:o}", "cluster_id", c->cluster_id, "secure",
                             c->secure, "founders", c->founders, "cores", c->cores, "node_options", c->extra,
                             "nodes", json_array());
    for (unsigned i = 0; i < c->count; i++) {
        const struct local_node *n = &c->nodes[i];
        json_t *node = json_pack("{s:i, s:i}", "id", n->id, "replaces", n->replaces);
        local_ports_to_json(n, node);
        json_array_append_new(json_object_get(root, "nodes"), node);
    }
    int rc = json_dump_file(root, path, JSON_INDENT(2));
    json_decref(root);
    return rc == 0 || local_fail(c, "cannot write %s: %s", path, strerror(errno));
}

static bool port_of(json_t *node, const char *key, uint16_t *port)
{
    json_int_t value = json_integer_value(json_object_get(node, key));
    *port = (uint16_t)value;
    return value > 0 && value <= 65535;
}

static bool load_node(json_t *json, struct local_node *n, unsigned expected_id)
{
    *n = (struct local_node){.id = (unsigned)json_integer_value(json_object_get(json, "id")),
                             .host = LOOPBACK,
                             .replaces = (unsigned)json_integer_value(json_object_get(json, "replaces"))};
    for (unsigned i = 0; i < built_protocols.count; i++) {
        char key[PORT_KEY_SIZE];
        port_of(json, port_key(i, key), &n->ports[i]);
    }
    return n->id == expected_id && port_of(json, "client_port", &n->client_port) &&
           port_of(json, "peer_port", &n->peer_port);
}

bool local_load(struct local_cluster *c, const char *directory)
{
    memset(c, 0, sizeof(*c));
    char path[4200];
    snprintf(path, sizeof(path), "%s/cluster.json", directory);
    if (realpath(directory, c->directory) == NULL || access(path, F_OK) != 0) {
        return local_fail(c, "no local cluster in %s; start one with `flotilla local start --dir %s`",
                          directory, directory);
    }
    json_error_t error;
    json_t *root = json_load_file(path, 0, &error);
    if (root == NULL) {
        return local_fail(c, "%s is corrupt (%s). " SET_ASIDE_ADVICE("For a new cluster"), path, error.text);
    }
    json_t *nodes = json_object_get(root, "nodes");
    const char *id = json_string_value(json_object_get(root, "cluster_id"));
    const char *extra = json_string_value(json_object_get(root, "node_options"));
    bool ok = id != NULL && json_array_size(nodes) >= 1 && json_array_size(nodes) <= LOCAL_NODES_MAX;
    snprintf(c->cluster_id, sizeof(c->cluster_id), "%s", id != NULL ? id : "");
    c->secure = json_is_true(json_object_get(root, "secure"));
    snprintf(c->extra, sizeof(c->extra), "%s", extra != NULL ? extra : "");
    for (size_t i = 0; ok && i < json_array_size(nodes); i++) {
        ok = load_node(json_array_get(nodes, i), &c->nodes[i], (unsigned)i + 1);
        c->count++;
    }
    c->founders = (unsigned)json_integer_value(json_object_get(root, "founders"));
    c->cores = (unsigned)json_integer_value(json_object_get(root, "cores"));
    c->cores_max = (unsigned)(c->nodes[0].peer_port - c->nodes[0].client_port);
    json_decref(root);
    if (!ok || c->cores < 1 || c->founders < 1 || c->founders > c->count ||
        c->founders > LOCAL_FOUNDERS_MAX) {
        return local_fail(c, "%s is corrupt. " SET_ASIDE_ADVICE("For a new cluster"), path);
    }
    local_find_retired(c);
    return true;
}

/* An existing directory is an error, because local_destroy would later delete its contents. */
static bool make_directory(struct local_cluster *c, unsigned id)
{
    char path[4200];
    local_node_path(c, id, "", path, sizeof(path));
    return mkdir(path, 0755) == 0 || local_fail(c, "cannot create %s: %s", path, strerror(errno));
}

static bool make_directories(struct local_cluster *c)
{
    bool ok = true;
    for (unsigned id = 1; ok && id <= c->count; id++) {
        ok = make_directory(c, id);
    }
    return ok;
}

static bool add_node_options(struct local_cluster *c, const struct cli_list *options)
{
    size_t used = 0;
    for (size_t i = 0; options != NULL && i < options->count; i++) {
        int n = snprintf(c->extra + used, sizeof(c->extra) - used, "%s\n", options->items[i]);
        if (n < 0 || (size_t)n >= sizeof(c->extra) - used) {
            return local_fail(c, "too many --node-option values");
        }
        used += (size_t)n;
    }
    return true;
}

void local_make_parents(const char *path)
{
    char part[4096];
    snprintf(part, sizeof(part), "%s", path);
    for (char *slash = strchr(part + (part[0] == '/'), '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = 0;
        (void)mkdir(part, 0755);
        *slash = '/';
    }
}

bool local_create(struct local_cluster *c, const char *directory, unsigned count, int64_t port_base,
                  const struct cli_list *node_options)
{
    return local_create_with_cores(c, directory, count, 0, port_base, node_options);
}

bool local_create_with_cores(struct local_cluster *c, const char *directory, unsigned count, unsigned cores,
                             int64_t port_base, const struct cli_list *node_options)
{
    memset(c, 0, sizeof(*c));
    c->cores = cores > 0 ? cores : 1;
    c->cores_max = cores == 0 ? 1 : cores > CORES_MAX_LOWEST ? cores : CORES_MAX_LOWEST;
    c->count = c->founders = count;
    c->is_new = true;
    local_make_parents(directory);
    if (mkdir(directory, 0755) != 0 && errno != EEXIST) {
        return local_fail(c, "cannot create %s: %s", directory, strerror(errno));
    }
    if (realpath(directory, c->directory) == NULL) {
        return local_fail(c, "cannot use %s: %s", directory, strerror(errno));
    }
    char path[4200];
    snprintf(path, sizeof(path), "%s/cluster.json", c->directory);
    if (access(path, F_OK) == 0) {
        return local_load(c, directory) ? local_fail(c, "%s already contains a cluster", directory) : false;
    }
    snprintf(c->cluster_id, sizeof(c->cluster_id), "local-%" PRIx64,
             (uint64_t)cli_wall_ms() << 12 ^ (uint64_t)getpid());
    return add_node_options(c, node_options) && choose_ports(c, port_base) && make_directories(c) &&
           local_save(c);
}

bool local_change_cores(struct local_cluster *c, unsigned cores)
{
    if (cores > c->cores_max) {
        return local_fail(
            c,
            "the ports of the cluster in %s leave space for %u core%s. For more, run `flotilla local "
            "destroy`, which deletes its records, and start a new cluster with --cores",
            c->directory, c->cores_max, c->cores_max > 1 ? "s" : "");
    }
    c->cores = cores;
    return local_save(c);
}

/* Appends an address to a comma-separated list, unless it does not fit. */
static void append_address(char *list, size_t size, const char *host, uint16_t port)
{
    size_t used = strlen(list);
    if ((size_t)snprintf(list + used, size - used, "%s%s:%u", used > 0 ? "," : "", host, port) >=
        size - used) {
        list[used] = 0;
    }
}

void local_bootstrap(const struct local_cluster *c, char *out, size_t size)
{
    out[0] = 0;
    for (const struct local_node *n = c->nodes; n < c->nodes + c->count; n++) {
        if (!n->is_retired) {
            append_address(out, size, n->host, n->client_port);
        }
    }
}

/* Running nodes come first, because the list is limited. */
void local_contacts(const struct local_cluster *c, unsigned id, char out[LOCAL_CONTACTS_SIZE])
{
    unsigned listed = 0;
    out[0] = 0;
    for (int running = 1; running >= 0; running--) {
        for (const struct local_node *n = c->nodes; n < c->nodes + c->count && listed < LOCAL_FOUNDERS_MAX;
             n++) {
            if (n->id != id && !n->is_retired &&
                (local_node_state(c, n->id, NULL) == LOCAL_RUNNING) == running) {
                append_address(out, LOCAL_CONTACTS_SIZE, n->host, n->peer_port);
                listed++;
            }
        }
    }
}

/* ---- security ---- */

void local_security_path(const struct local_cluster *c, const char *file, char *out, size_t size)
{
    snprintf(out, size, "%s/security%s%s", c->directory, file[0] != 0 ? "/" : "", file);
}

static struct planned_node plan_node(const struct local_node *n)
{
    struct planned_node planned = {.id = n->id, .host = n->host, .peer_port = n->peer_port};
    memcpy(planned.ports, n->ports, sizeof(planned.ports));
    return planned;
}

bool local_secure(struct local_cluster *c)
{
    char directory[4200];
    struct error error;
    struct cluster_plan plan = {.directory = directory, .cluster_id = c->cluster_id, .count = c->count};
    local_security_path(c, "", directory, sizeof(directory));
    for (unsigned i = 0; i < c->count; i++) {
        plan.nodes[i] = plan_node(&c->nodes[i]);
    }
    c->secure = cluster_files_write(&plan, &error);
    return c->secure ? local_save(c) : local_fail(c, "%s", error.message);
}

bool local_admin_profile(struct local_cluster *c, struct client_profile *profile)
{
    char path[4200];
    memset(profile, 0, sizeof(*profile));
    local_security_path(c, "admin/context.json", path, sizeof(path));
    struct error error;
    return !c->secure || client_profile_load(profile, path, &error) ||
           local_fail(c, "%s", error_describe(&error));
}

/* ---- further nodes ---- */

static bool choose_next_ports(struct local_cluster *c, struct local_node *n)
{
    uint16_t taken;
    int64_t last = c->nodes[c->count - 1].client_port, step = ports_per_node(c);
    for (int64_t first = last + step; first + step <= UINT16_MAX; first += step) {
        *n = node_with_ports(c, c->count + 1, first);
        if (node_ports_free(c, n, &taken)) {
            return true;
        }
    }
    return local_fail(c, "no free range of ports above %" PRId64, last);
}

static bool secure_node(struct local_cluster *c, const struct local_node *n)
{
    char directory[4200], contacts[LOCAL_CONTACTS_SIZE], key[4200];
    local_security_path(c, "node-1/" SECRETS_KEY_FILE, key, sizeof(key));
    struct error error;
    const struct cluster_plan plan = {.directory = directory,
                                      .cluster_id = c->cluster_id,
                                      .nodes = {plan_node(n)},
                                      .count = 1,
                                      .join = contacts,
                                      .secrets_key_file = key};
    local_security_path(c, "", directory, sizeof(directory));
    local_contacts(c, n->id, contacts);
    return cluster_files_add_node(&plan, &error) || local_fail(c, "%s", error.message);
}

bool local_add_node(struct local_cluster *c, const char *host, unsigned replaces)
{
    if (c->count == LOCAL_NODES_MAX) {
        return local_fail(c, "a local cluster can have %d nodes, including those that have left",
                          LOCAL_NODES_MAX);
    }
    if (c->next_id_is_taken) {
        return local_fail(c,
                          "id %u belongs to a node that `flotilla local` did not start; add further nodes "
                          "with `flotillad --join`",
                          c->count + 1);
    }
    struct local_node *n = &c->nodes[c->count];
    if (!choose_next_ports(c, n)) {
        return false;
    }
    if (host != NULL) {
        snprintf(n->host, sizeof(n->host), "%s", host);
    }
    if ((c->secure && !secure_node(c, n)) || !make_directory(c, n->id)) {
        return false;
    }
    n->replaces = replaces;
    c->count++;
    return local_save(c);
}
