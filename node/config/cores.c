#include "node/config/cores.h"
#include "node/config/memory_budget.h"
#include "node/storage/directory/core_dirs.h"
#include "node/storage/directory/data_dir.h"
#include "proto/node_id.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

enum { AUTO_CORES_MAX = 16, AUTO_MIB_PER_CORE = 256, AUTO_FILES_PER_CORE = 1024 };

/* ---- ports ---- */

/* The ports that one setting takes on all cores together. */
struct port_range {
    char label[LISTENER_LABEL_SIZE];
    const char *host;
    uint32_t first, last;
    bool is_advertised;
};

struct port_ranges {
    struct port_range items[2 * LISTENERS_MAX + 1 + CONFIG_PEERS_MAX];
    unsigned count;
};

static void add_range(struct port_ranges *r, const char *label, const char *host, uint16_t first,
                      uint32_t count, bool is_advertised)
{
    if (first == 0)
        return;
    struct port_range *range = &r->items[r->count++];
    *range = (struct port_range){"", host, first, first + count - 1, is_advertised};
    snprintf(range->label, sizeof range->label, "%s", label);
}

static void list_ranges(const struct node_config *config, const struct listener_list *list, uint32_t count,
                        struct port_ranges *r)
{
    char buffer[LISTENER_LABEL_SIZE];
    for (const struct listener_config *l = list->items; l < list->items + list->count; l++) {
        const char *label = config_listener_label(config, &l->advertised, buffer);
        uint32_t ports = l->advertised.redirects ? count : 1;
        add_range(r, label, l->bind.host, l->bind.port, ports, false);
        add_range(r, label, l->advertised.address.host, l->advertised.address.port, ports, true);
    }
    add_range(r, "peer-port", config_peer_bind_host(config), config->peer_port, count, false);
    for (const struct config_peer *p = config->peers; p < config->peers + config->peer_count; p++) {
        snprintf(buffer, sizeof buffer, "node %" PRIu32 " in peers", p->id);
        add_range(r, buffer, p->host, p->port, p->id == config->node_id ? count : 1, true);
    }
}

static bool ranges_overlap(const struct port_range *a, const struct port_range *b)
{
    bool shares_host = strcasecmp(a->host, b->host) == 0 ||
                       (!a->is_advertised && (host_is_wildcard(a->host) || host_is_wildcard(b->host)));
    return a->is_advertised == b->is_advertised && shares_host && a->first <= b->last && b->first <= a->last;
}

static int check_range(const struct port_ranges *r, const struct port_range *a, uint32_t count,
                       struct error *error)
{
    const char *verb = a->is_advertised ? "advertises" : "uses";
    if (a->last > UINT16_MAX) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "with %" PRIu32 " cores, %s %s ports %" PRIu32 " to %" PRIu32
                         ", but the highest port is 65535; choose a lower port",
                         count, a->label, verb, a->first, a->last);
    }
    for (const struct port_range *b = r->items; a->first < a->last && b < r->items + r->count; b++) {
        if (b == a || !ranges_overlap(a, b) || b->first < a->first)
            continue;
        return error_set(
            error, ERR_INVALID_CONFIG,
            "with %" PRIu32 " cores, %s %s ports %" PRIu32 " to %" PRIu32 ", but %s %s port %" PRIu32
            "; each core needs its own peer, native and Kafka port, so move the ports further apart",
            count, a->label, verb, a->first, a->last, b->label, verb, b->first);
    }
    return 0;
}

int config_check_cores(const struct node_config *config, uint32_t count, struct error *error)
{
    struct listener_list list;
    struct port_ranges ranges = {.count = 0};
    if (count > 1 && strlen(config->data_dir) + strlen("/cores/63") > FORMAT_DIRECTORY_MAX - 64) {
        return error_set(error, ERR_INVALID_CONFIG, "data-dir is too long for the directories of its cores");
    }
    config_listeners(config, &list);
    list_ranges(config, &list, count, &ranges);
    int rv = 0;
    for (unsigned i = 0; rv == 0 && i < ranges.count; i++)
        rv = check_range(&ranges, &ranges.items[i], count, error);
    return rv;
}

static void shift_port(uint16_t *port, uint32_t core)
{
    if (*port != 0)
        *port = (uint16_t)(*port + core);
}

void config_of_core(const struct node_config *config, uint32_t core, struct node_config *out)
{
    char path[FORMAT_PATH_MAX];
    const struct config_peer *own = config_own_peer(config);
    *out = *config;
    out->node_id = node_id_of(config->node_id, core);
    if (config->join_count == 0 && config->replaces == config->node_id)
        out->replaces = out->node_id;
    core_dir_path(config->data_dir, core, path);
    snprintf(out->data_dir, sizeof out->data_dir, "%.*s", (int)sizeof out->data_dir - 1, path);
    if (own != NULL) {
        out->peers[own - config->peers].id = out->node_id;
        shift_port(&out->peers[own - config->peers].port, core);
    }
    shift_port(&out->peer_port, core);
    for (unsigned i = 0; i < out->protocols->count; i++)
        if (out->protocols->items[i]->redirects)
            shift_port(&out->ports[i], core);
    for (unsigned i = 0; i < out->listeners.count; i++) {
        struct listener_config *l = &out->listeners.items[i];
        if (l->advertised.redirects) {
            shift_port(&l->bind.port, core);
            shift_port(&l->advertised.address.port, core);
        }
    }
}

/* ---- links ---- */

enum {
    LINKS_MAX = 2048, /* The cores of the largest cluster. */
    /* Nodes can join at any time, so the reserve covers one core per this many files of the process's limit,
     * but takes at most a quarter of a core's part. */
    LIMIT_PER_LINK = 128,
    CORE_LIMIT_PER_LINK = 4 * FILES_PER_LINK,
    OTHER_FILES_MIN = 128, /* For each core. */
};

uint32_t config_founder_cores(const struct node_config *config)
{
    return config->core_count > 1 ? MAX(config->peer_count, 1) * config->core_count : config->peer_count;
}

uint32_t config_reserved_links(const struct node_config *config)
{
    uint64_t limit = config->file_limit != 0 ? config->file_limit : UINT32_MAX;
    uint64_t links = limit / MAX(LIMIT_PER_LINK, CORE_LIMIT_PER_LINK * config->core_count);
    return MAX(config_founder_cores(config), (uint32_t)MIN(links, LINKS_MAX));
}

int config_check_links(const struct node_config *config, uint32_t cluster_cores, struct error *error)
{
    uint64_t needed =
        MAX(config->core_count, 1) * (FILES_PER_LINK * (uint64_t)cluster_cores + OTHER_FILES_MIN);
    if (config->file_limit == 0 || config->file_limit >= needed)
        return 0;
    return error_set(error, ERR_INVALID_CONFIG,
                     "too few open files are allowed: %" PRIu64 ", but this node needs at least %" PRIu64
                     " to connect to the cluster's %" PRIu32
                     " cores; raise the limit to 1048576 (ulimit -n, or LimitNOFILE= in a systemd unit)",
                     config->file_limit, needed, cluster_cores);
}

/* ---- the number ---- */

/* Returns true for a node that does not have the machine to itself: one that only local programs can reach,
 * or one whose peers have the same address. */
static bool shares_machine(const struct node_config *config)
{
    struct listener_list list;
    const struct config_peer *own = config_own_peer(config);
    for (const struct config_peer *p = config->peers; own != NULL && p < config->peers + config->peer_count;
         p++)
        if (p != own && strcasecmp(p->host, own->host) == 0)
            return true;
    config_listeners(config, &list);
    for (unsigned i = 0; i < list.count; i++)
        if (!host_is_loopback(list.items[i].bind.host))
            return false;
    return true;
}

uint32_t config_auto_cores(struct env *env, const struct node_config *config, uint32_t cpus)
{
    struct error error;
    if (cpus <= 2 || shares_machine(config))
        return 1;
    uint64_t memory_bytes =
        config->memory_bytes != 0 ? config->memory_bytes : memory_budget_default(env_memory_bytes(env));
    uint64_t cores = MIN(cpus - 1, AUTO_CORES_MAX); /* One is left to the workers and the kernel. */
    cores = MIN(cores, (memory_bytes >> 20) / AUTO_MIB_PER_CORE);
    if (config->file_limit != 0)
        cores = MIN(cores, config->file_limit / AUTO_FILES_PER_CORE);
    while (cores > 1 && config_check_cores(config, (uint32_t)cores, &error) != 0)
        cores--;
    return (uint32_t)MAX(cores, 1);
}

/* Returns true if clients seem to connect through mapped ports, such as those of a container. The ports of
 * further cores would be advertised, but not mapped. */
static bool has_mapped_ports(const struct node_config *config)
{
    struct listener_list list;
    const struct config_peer *own = config_own_peer(config);
    config_listeners(config, &list);
    for (const struct listener_config *l = list.items; l < list.items + list.count; l++) {
        const struct address *a = &l->advertised.address;
        if (l->advertised.redirects &&
            (a->port != l->bind.port || (host_is_loopback(a->host) && !host_is_loopback(l->bind.host))))
            return true;
    }
    return own != NULL && own->port != config->peer_port;
}

/* Returns the number of cores up to the highest that the address book lists for the host, and stores the
 * number of all its entries. */
static uint32_t count_listed_cores(struct env *env, const char *data_dir, uint32_t host_id, uint32_t *total)
{
    struct address_book book = {0};
    uint32_t count = 1;
    (void)address_book_read(env, data_dir, &book); /* After an error, the book is empty. */
    for (size_t i = 0; i < book.node_count; i++)
        if (host_of_node(book.nodes[i].id) == host_id && core_of_node(book.nodes[i].id) < HOST_CORES_MAX)
            count = MAX(count, core_of_node(book.nodes[i].id) + 1);
    *total = (uint32_t)book.node_count;
    address_book_close(&book);
    return count;
}

int config_choose_cores(struct env *env, struct node_config *config, uint32_t cpus, struct error *error)
{
    struct identity identity;
    int status = data_dir_read_identity(env, config->data_dir, &identity);
    uint32_t total = 0;
    uint32_t listed = status == 0 ? count_listed_cores(env, config->data_dir, identity.node_id, &total) : 1;
    if (config->cores == 0 && status != ERR_NOT_FOUND) {
        uint32_t stored = status != ERR_INVALID_ARGUMENT ? core_dirs_read_wanted(env, config->data_dir) : 0;
        config->cores = stored != 0 ? stored : listed;
    } else if (config->cores == 0 && has_mapped_ports(config)) {
        config->cores = 1;
    } else if (config->cores == 0 || config->cores == CONFIG_CORES_AUTO) {
        config->cores = config_auto_cores(env, config, cpus);
    }
    config->core_count = MAX(config->cores, listed);
    status = total > 0 ? config_check_links(config, total, error) : 0;
    return status != 0 ? status : config_check_cores(config, config->core_count, error);
}
