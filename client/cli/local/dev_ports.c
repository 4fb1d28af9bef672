/* Chooses, reserves and prints the ports of `flotilla dev`; see dev_ports.h. */
#include "client/cli/local/dev_ports.h"

#include "client/cli/util/connect.h"
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define SEPARATORS ", \t\r\n"

void dev_ports_init(struct dev_ports *p, const struct cli_command *command)
{
    *p = (struct dev_ports){
        .command = command, .cores = 1, .options = {.all_are_on = true, .max = UINT16_MAX}};
}

/* ---- advertised addresses ---- */

static bool advertise_one(struct dev_ports *p, char *item)
{
    struct error error;
    char names[PROTOCOL_NAMES_SIZE];
    error_set(&error, ERR_INVALID_CONFIG, "use HOST, or PROTOCOL=HOST:PORT with one of %s",
              protocol_names(&built_protocols, names));
    char *address = strchr(item, '=');
    if (address == NULL && host_parse(item, p->advertised_host, &error) == 0)
        return true;
    for (unsigned i = 0; address != NULL && i < built_protocols.count; i++) {
        const char *name = built_protocols.items[i]->name;
        if (strlen(name) == (size_t)(address - item) && strncmp(item, name, strlen(name)) == 0 &&
            address_parse(address + 1, &p->of[i].advertised, &error) == 0)
            return true;
    }
    cli_error(p->command, "cannot advertise \"%s\": %s", item, error_describe(&error));
    return false;
}

bool dev_ports_advertise(struct dev_ports *p, const char *text)
{
    char *copy = strdup(text), *rest;
    bool ok = copy != NULL;
    for (char *item = copy; ok && (item = strtok_r(item, SEPARATORS, &rest)) != NULL; item = NULL)
        ok = advertise_one(p, item);
    free(copy);
    return ok;
}

/* ---- reserving ---- */

/* Binds one port, and replaces 0 with the port that the system chose. Returns 0 or an errno value. */
static int bind_port(struct dev_port *port, struct addrinfo *address, uint16_t *number)
{
    void *any = address->ai_addr;
    in_port_t *field = address->ai_family == AF_INET ? &((struct sockaddr_in *)any)->sin_port
                                                     : &((struct sockaddr_in6 *)any)->sin6_port;
    int one = 1, fd = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return errno;
    port->fds[port->fd_count++] = fd;
    *field = htons(*number);
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one)) != 0 ||
        bind(fd, address->ai_addr, address->ai_addrlen) != 0 ||
        getsockname(fd, address->ai_addr, &address->ai_addrlen) != 0)
        return errno;
    *number = ntohs(*field);
    return 0;
}

static void release_from(struct dev_port *port, unsigned kept)
{
    while (port->fd_count > kept)
        close(port->fds[--port->fd_count]);
}

/* Binds `count` consecutive ports, or none. Returns 0, or an errno value and the port in `failed`. */
static int bind_range(struct dev_port *port, struct addrinfo *address, int64_t count, int64_t *failed)
{
    unsigned kept = port->fd_count;
    uint16_t first = (uint16_t)port->bound;
    int error = bind_port(port, address, &first);
    *failed = first;
    for (int64_t i = 1; error == 0 && i < count; i++) {
        uint16_t next = (uint16_t)(*failed = first + i);
        error = *failed > UINT16_MAX ? ERANGE : bind_port(port, address, &next);
    }
    if (error != 0)
        release_from(port, kept);
    else
        port->bound = first;
    return error;
}

/* Returns NULL, or the reason for the failure and the port in `failed`. */
static const char *reserve(struct dev_port *port, const char *host, int64_t count, int64_t *failed)
{
    enum { ATTEMPTS = 100 };
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    struct addrinfo *found;
    *failed = port->bound;
    int rv = getaddrinfo(host, "0", &hints, &found);
    if (rv != 0)
        return gai_strerror(rv);
    int error = bind_range(port, found, count, failed);
    /* The ports after a free one may be taken. */
    for (unsigned i = 0; error != 0 && port->bound == 0 && count > 1 && i < ATTEMPTS; i++)
        error = bind_range(port, found, count, failed);
    freeaddrinfo(found);
    return error != 0 ? strerror(error) : NULL;
}

/* Many clients try ::1 first for "localhost". Without a listener there, they log errors or fail, or reach
 * another program. Returns false if such a program has a port. A host without IPv6 is no error. */
static bool reserve_ipv6_loopback(struct dev_port *port, int64_t count, int64_t *failed)
{
    struct sockaddr_in6 address = {.sin6_family = AF_INET6, .sin6_addr = IN6ADDR_LOOPBACK_INIT};
    struct addrinfo info = {
        .ai_family = AF_INET6, .ai_addr = (struct sockaddr *)&address, .ai_addrlen = sizeof(address)};
    int error = bind_range(port, &info, count, failed);
    port->has_ipv6 = error == 0;
    return error != EADDRINUSE;
}

static bool reserve_protocol(struct dev_ports *p, unsigned index)
{
    const struct protocol *protocol = built_protocols.items[index];
    struct dev_port *port = &p->of[index];
    bool is_any = port->bound == 0;
    bool is_mapped =
        p->advertised_host[0] != 0 || port->advertised.host[0] != 0 || port->advertised.port != 0;
    int64_t count = protocol->redirects ? p->cores : 1, failed;
    const char *host = p->listen_host, *reason = reserve(port, host, count, &failed);
    if (reason == NULL && !is_mapped && strcmp(host, "127.0.0.1") == 0 &&
        !reserve_ipv6_loopback(port, count, &failed) && !is_any) {
        host = "::1";
        reason = strerror(EADDRINUSE);
    }
    if (reason != NULL)
        cli_error(p->command,
                  "cannot listen on port %d of %s: %s. Choose another with --%s, or pass --any-ports",
                  (int)failed, host, reason, protocol->port_setting);
    return reason == NULL;
}

bool dev_ports_reserve(struct dev_ports *p, bool prefers_any)
{
    /* Not "localhost", because a port mapping often has no IPv6. */
    const char *host = p->advertised_host[0] != 0         ? p->advertised_host
                       : host_is_wildcard(p->listen_host) ? "127.0.0.1"
                                                          : p->listen_host;
    const char *reason;
    int64_t failed;
    for (unsigned i = 0; i < built_protocols.count; i++) {
        struct dev_port *port = &p->of[i];
        port->bound =
            prefers_any && p->options.values[i] == PORT_NOT_SET ? 0 : port_options_get(&p->options, i);
        if (!reserve_protocol(p, i))
            return false;
        if (port->advertised.host[0] == 0)
            strcpy(port->advertised.host, host);
        if (port->advertised.port == 0)
            port->advertised.port = (uint16_t)port->bound;
    }
    if ((reason = reserve(&p->own, "127.0.0.1", p->cores, &failed)) != NULL)
        cli_error(p->command, "cannot listen on 127.0.0.1: %s", reason);
    return reason == NULL;
}

void dev_ports_release(struct dev_ports *p)
{
    for (size_t i = 0; i < built_protocols.count; i++)
        release_from(&p->of[i], 0);
    release_from(&p->own, 0);
}

/* ---- output ---- */

void dev_ports_write_listeners(const struct dev_ports *p, FILE *out)
{
    char bound[ADDRESS_TEXT_SIZE], advertised[ADDRESS_TEXT_SIZE];
    for (unsigned i = 0; i < built_protocols.count; i++) {
        const struct dev_port *port = &p->of[i];
        fprintf(out, "%s://%s?advertise=%s,", built_protocols.items[i]->name,
                address_format(p->listen_host, (uint16_t)port->bound, bound),
                address_format(port->advertised.host, port->advertised.port, advertised));
        if (port->has_ipv6)
            fprintf(out, "ipv6=%s://[::1]:%d,", built_protocols.items[i]->name, (int)port->bound);
    }
    fprintf(out, "dev=native://127.0.0.1:%d", (int)p->own.bound);
}

/* Adds the address to `json`, or prints it if that is NULL. */
static void print_address(const struct dev_ports *p, unsigned index, const char *label, const char *key,
                          const char *path, json_t *json)
{
    char address[ADDRESS_TEXT_SIZE];
    const char *prefix = built_protocols.items[index]->url.prefix;
    address_format(p->of[index].advertised.host, p->of[index].advertised.port, address);
    if (json != NULL)
        json_object_set_new(json, key, json_sprintf("%s%s%s", prefix, address, path));
    else
        printf("  %-22s %s%s%s\n", label, prefix, address, path);
}

void dev_ports_print(const struct dev_ports *p, bool json)
{
    json_t *root = json ? json_object() : NULL;
    print_address(p, (unsigned)protocol_index(&built_protocols, PROTOCOL_HTTP), "Console", "console", "/",
                  root);
    for (unsigned i = 0; i < built_protocols.count; i++)
        print_address(p, i, built_protocols.items[i]->title, built_protocols.items[i]->name, "", root);
    if (json)
        cli_print_json(root);
}
