/* Checks that the node's ports are free, and that peers and clients can reach the configured addresses. */
#include "client/cli/doctor/doctor.h"
#include "node/env/linux/production.h"

#include "node/config/cores.h"
#include "node/config/identify.h"
#include "node/env/linux/env_posix.h"
#include "node/env/linux/env_uv.h"
#include "node/storage/directory/address_book.h"
#include "proto/node_id.h"
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CONNECT_MS = 1000 };

static struct addrinfo *resolve(const char *host, uint16_t port, int *error)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV}, *list = NULL;
    char text[8];
    snprintf(text, sizeof(text), "%u", port);
    *error = getaddrinfo(host, text, &hints, &list);
    return *error == 0 ? list : NULL;
}

static bool is_loopback(const struct sockaddr *a)
{
    if (a->sa_family == AF_INET6) {
        return IN6_IS_ADDR_LOOPBACK(&((const struct sockaddr_in6 *)(const void *)a)->sin6_addr);
    }
    return a->sa_family == AF_INET &&
           ntohl(((const struct sockaddr_in *)(const void *)a)->sin_addr.s_addr) >> 24 == 127;
}

/* Returns true for 127.0.1.1, to which Debian's /etc/hosts maps the local host name. Other hosts resolve that
 * name to the real address. */
static bool is_debian_host_alias(const struct sockaddr *a)
{
    return a->sa_family == AF_INET &&
           ntohl(((const struct sockaddr_in *)(const void *)a)->sin_addr.s_addr) == 0x7f000101;
}

static bool is_any(const struct sockaddr *a)
{
    if (a->sa_family == AF_INET6) {
        return IN6_IS_ADDR_UNSPECIFIED(&((const struct sockaddr_in6 *)(const void *)a)->sin6_addr);
    }
    return a->sa_family == AF_INET && ((const struct sockaddr_in *)(const void *)a)->sin_addr.s_addr == 0;
}

/* Returns 0 if a socket can listen on the address, and otherwise the errno. */
static int try_bind(const struct addrinfo *a)
{
    int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;
    if (fd < 0) {
        return errno;
    }
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    int error = bind(fd, a->ai_addr, a->ai_addrlen) == 0 && listen(fd, 1) == 0 ? 0 : errno;
    close(fd);
    return error;
}

static bool try_connect(const struct addrinfo *a)
{
    int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), error = 0;
    socklen_t size = sizeof(error);
    if (fd < 0) {
        return false;
    }
    bool ok = connect(fd, a->ai_addr, a->ai_addrlen) == 0;
    if (!ok && errno == EINPROGRESS) {
        struct pollfd waiting = {fd, POLLOUT, 0};
        ok = poll(&waiting, 1, CONNECT_MS) == 1 && getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) == 0 &&
             error == 0;
    }
    close(fd);
    return ok;
}

static void check_port(struct doctor_report *r, const char *host, uint16_t port, const char *setting)
{
    int error;
    if (port == 0) {
        return;
    }
    struct addrinfo *list = resolve(host, port, &error);
    if (list == NULL) {
        doctor_advise(
            doctor_add(r, DOCTOR_CHANGE, "ports", "%s on %s: %s", setting, host, gai_strerror(error)),
            "use an address of this machine, or 0.0.0.0");
        return;
    }
    error = try_bind(list);
    if (error == EADDRINUSE) {
        doctor_advise(doctor_add(r, DOCTOR_CONSIDER, "ports", "%s %u is in use", setting, port),
                      "fine if this node is already running; otherwise stop the other program or change %s",
                      setting);
    } else if (error != 0) {
        doctor_advise(
            doctor_add(r, DOCTOR_CHANGE, "ports", "%s %u on %s: %s", setting, port, host, strerror(error)),
            "give %s an address of this machine (listen-host) and a port above 1023", setting);
    } else {
        doctor_add(r, DOCTOR_FINE, "ports", "%s %u is free", setting, port);
    }
    freeaddrinfo(list);
}

static void check_ports_of_core(struct doctor_report *r, const struct node_config *config, uint32_t core)
{
    struct listener_list list;
    config_listeners(config, &list);
    for (unsigned i = 0; i < list.count; i++) {
        const struct listener_config *l = &list.items[i];
        char label[LISTENER_LABEL_SIZE];
        if (core == 0 || l->advertised.redirects) {
            check_port(r, l->bind.host, l->bind.port, config_listener_label(config, &l->advertised, label));
        }
    }
    check_port(r, config_peer_bind_host(config), config->peer_port, "peer-port");
}

void doctor_ports(struct doctor_report *r, const struct node_config *config)
{
    struct node_config host = *config, of_core;
    struct error error;
    struct env *env = env_uv_create(0);
    if (config_choose_cores(env, &host, posix_usable_cpus(), &error) != 0) {
        doctor_advise(doctor_add(r, DOCTOR_CHANGE, "ports", "%s", error_describe(&error)),
                      "change the ports, or lower cores");
        host.core_count = 1;
    }
    env_destroy(env);
    for (uint32_t core = 0; core < host.core_count; core++) {
        config_of_core(&host, core, &of_core);
        check_ports_of_core(r, &of_core, core);
    }
}

/* Returns true if the peers are on more than one host. */
static bool spans_hosts(const struct node_config *config)
{
    for (unsigned i = 1; i < config->peer_count; i++) {
        if (strcmp(config->peers[i].host, config->peers[0].host) != 0) {
            return true;
        }
    }
    return false;
}

static void check_advertised(struct doctor_report *r, const struct node_config *config)
{
    int error;
    const char *host = config->advertise_host;
    uint16_t port = config->ports[protocol_index(config->protocols, PROTOCOL_NATIVE)];
    struct addrinfo *list = resolve(host, port, &error);
    if (list == NULL) {
        doctor_advise(
            doctor_add(r, DOCTOR_CHANGE, "addresses", "advertise-host %s: %s", host, gai_strerror(error)),
            "use a name or address that clients can resolve: the node advertises it to them");
        return;
    }
    bool is_local = is_loopback(list->ai_addr) && !is_debian_host_alias(list->ai_addr);
    if (is_any(list->ai_addr) || (is_local && spans_hosts(config))) {
        doctor_advise(doctor_add(r, DOCTOR_CHANGE, "addresses", "the node advertises %s", host),
                      "set advertise-host to this host's name: clients on other machines cannot reach the "
                      "node at that address");
    } else {
        doctor_add(r, DOCTOR_FINE, "addresses", "the node advertises %s:%u%s", host, port,
                   is_local ? ", which only works on this machine" : "");
    }
    freeaddrinfo(list);
}

/* Checks a listener's advertised address. A listener may serve another network, where its host name resolves
 * differently or where a port mapping makes a loopback address valid. The findings are therefore only
 * advice. */
static void check_listener(struct doctor_report *r, const struct node_config *config,
                           const struct listener_config *l)
{
    char buffer[LISTENER_LABEL_SIZE], address[ADDRESS_TEXT_SIZE];
    const char *label = config_listener_label(config, &l->advertised, buffer);
    const struct address *advertised = &l->advertised.address;
    int error;
    struct addrinfo *list = resolve(advertised->host, advertised->port, &error);
    address_format(advertised->host, advertised->port, address);
    if (list == NULL) {
        doctor_advise(
            doctor_add(r, DOCTOR_CONSIDER, "addresses", "%s advertises %s: %s", label, address,
                       gai_strerror(error)),
            "fine if the listener's clients can resolve that name; otherwise correct it in listeners");
        return;
    }
    if (is_loopback(list->ai_addr) && !is_debian_host_alias(list->ai_addr) && spans_hosts(config)) {
        doctor_advise(doctor_add(r, DOCTOR_CONSIDER, "addresses", "%s advertises the loopback address %s",
                                 label, address),
                      "fine if the ports of all nodes are mapped to the clients' machine; otherwise "
                      "advertise this host's name");
    } else {
        doctor_add(r, DOCTOR_FINE, "addresses", "%s advertises %s", label, address);
    }
    freeaddrinfo(list);
}

static void check_listeners(struct doctor_report *r, const struct node_config *config)
{
    struct listener_list list;
    config_listeners(config, &list);
    for (unsigned i = 0; i < list.count; i++) {
        check_listener(r, config, &list.items[i]);
    }
}

static bool has_ipv4(const struct addrinfo *list)
{
    while (list != NULL && list->ai_family != AF_INET) {
        list = list->ai_next;
    }
    return list != NULL;
}

static void check_own_peer(struct doctor_report *r, const struct config_peer *peer, const char *listen_host)
{
    int error;
    struct in_addr ipv4;
    struct addrinfo *list = resolve(peer->host, 0, &error);
    if (list != NULL && !has_ipv4(list) && inet_pton(AF_INET, listen_host, &ipv4) == 1) {
        doctor_advise(doctor_add(r, DOCTOR_CHANGE, "addresses",
                                 "%s has no IPv4 address, and the node listens on %s", peer->host,
                                 listen_host),
                      "set listen-host to \"::\", which accepts IPv6 and IPv4");
    }
    if (list != NULL && try_bind(list) == EADDRNOTAVAIL) {
        doctor_advise(doctor_add(r, DOCTOR_CHANGE, "addresses",
                                 "peers lists this node as %s, which is not an address of this machine",
                                 peer->host),
                      "correct node-id or this node's host in peers; ignore this if the node is behind NAT");
    }
    if (list != NULL) {
        freeaddrinfo(list);
    }
}

/* Returns true if a program listens on the node's peer port. */
static bool is_running(const struct node_config *config)
{
    int error;
    struct addrinfo *list = resolve(config_peer_bind_host(config), config->peer_port, &error);
    if (list == NULL) {
        return false;
    }
    error = try_bind(list);
    freeaddrinfo(list);
    return error == EADDRINUSE;
}

static void check_other_peer(struct doctor_report *r, const struct config_peer *peer, bool is_needed)
{
    int error;
    struct addrinfo *list = resolve(peer->host, peer->port, &error);
    if (list == NULL) {
        doctor_advise(doctor_add(r, DOCTOR_CHANGE, "addresses", "node %u, %s: %s", peer->id, peer->host,
                                 gai_strerror(error)),
                      "use a name that this machine can resolve (DNS or /etc/hosts), or an address");
        return;
    }
    const struct addrinfo *address = list;
    while (address != NULL && !try_connect(address)) {
        address = address->ai_next;
    }
    if (address != NULL) {
        doctor_add(r, DOCTOR_FINE, "addresses", "node %u is reachable at %s:%u", peer->id, peer->host,
                   peer->port);
    } else if (is_needed) {
        doctor_advise(
            doctor_add(r, DOCTOR_CHANGE, "addresses", "node %u is not reachable at %s:%u", peer->id,
                       peer->host, peer->port),
            "start that node, or repair the link to its port %u; `flotilla cluster status` shows which",
            peer->port);
    } else {
        doctor_advise(doctor_add(r, DOCTOR_CONSIDER, "addresses", "node %u is not reachable at %s:%u",
                                 peer->id, peer->host, peer->port),
                      "fine if it has not been started yet; otherwise open port %u between the hosts",
                      peer->port);
    }
    freeaddrinfo(list);
}

/* Checks the other nodes at the addresses that the node will use: those of its address book, if it has one.
 */
static void check_other_peers(struct doctor_report *r, const struct node_config *config)
{
    struct env *env = env_uv_create(0);
    struct address_book book;
    struct node_config self = *config;
    struct error error;
    (void)config_identify(env, &self, &error); /* doctor_disk reports its error. */
    if (address_book_read(env, config->data_dir, &book) != 0) {
        for (unsigned i = 0; i < config->peer_count; i++) {
            address_book_add(&book, config->peers[i].id, config->peers[i].host, config->peers[i].port, 0);
        }
    }
    for (size_t i = 0; i < book.node_count; i++) {
        struct config_peer peer = {.id = host_of_node(book.nodes[i].id), .port = book.nodes[i].port};
        snprintf(peer.host, sizeof(peer.host), "%s", book.nodes[i].host);
        if (peer.id != self.node_id) {
            check_other_peer(r, &peer, is_running(config));
        }
    }
    address_book_close(&book);
    env_destroy(env);
}

void doctor_addresses(struct doctor_report *r, const struct node_config *config)
{
    if (config->listeners.count == 0) {
        check_advertised(r, config);
    } else {
        check_listeners(r, config);
    }
    if (config_own_peer(config) != NULL) {
        check_own_peer(r, config_own_peer(config), config->listen_host);
    }
    check_other_peers(r, config);
}
