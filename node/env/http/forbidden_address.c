#include "node/env/http/forbidden_address.h"
#include "proto/util/memory.h"
#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { CACHE_S = 10 };

/* An IPv4 address has its IPv4-mapped form. */
struct prefix {
    const char *address;
    unsigned bytes;
};

static const struct prefix metadata_services[] = {
    {"::ffff:169.254.0.0", 14},     /* Most clouds, and the credentials of their containers. */
    {"::ffff:100.100.100.200", 16}, /* Alibaba Cloud */
    {"::ffff:168.63.129.16", 16},   /* Azure's WireServer */
    {"::ffff:192.0.0.192", 16},     /* Oracle Cloud */
    {"fd00:c1::a9fe:a9fe", 16},     /* Oracle Cloud */
    {"fd00:ec2::", 4},              /* AWS */
    {"fd20:ce::254", 16},           /* Google Cloud */
    {"fd00:42::42", 16},            /* Scaleway */
    {"fd00:a9fe:a9fe::1", 16},      /* Akamai */
};

static bool has_prefix(const struct in6_addr *address, struct prefix prefix)
{
    struct in6_addr parsed;
    return inet_pton(AF_INET6, prefix.address, &parsed) == 1 && memcmp(address, &parsed, prefix.bytes) == 0;
}

static struct in6_addr mapped(const void *ipv4)
{
    struct in6_addr address = {.s6_addr = {[10] = 0xff, 0xff}};
    memcpy(address.s6_addr + 12, ipv4, 4);
    return address;
}

/* Returns the address at which a connection ends. */
static struct in6_addr destination_of(const struct sockaddr *address)
{
    if (address->sa_family != AF_INET6)
        return mapped(&((const struct sockaddr_in *)address)->sin_addr);
    const struct in6_addr *a = &((const struct sockaddr_in6 *)address)->sin6_addr;
    if (has_prefix(a, (struct prefix){"2002::", 2})) /* 6to4 (RFC 3056) */
        return mapped(a->s6_addr + 2);
    /* NAT64 (RFC 6052 and 8215), translated addresses (RFC 2765) and compatible ones (RFC 4291). */
    bool ends_in_ipv4 = has_prefix(a, (struct prefix){"64:ff9b::", 4}) ||
                        has_prefix(a, (struct prefix){"::ffff:0:0:0", 12}) || IN6_IS_ADDR_V4COMPAT(a);
    return ends_in_ipv4 ? mapped(a->s6_addr + 12) : *a;
}

bool address_is_cloud_metadata(const struct sockaddr *address)
{
    struct in6_addr destination = destination_of(address);
    for (size_t i = 0; i < sizeof metadata_services / sizeof metadata_services[0]; i++)
        if (has_prefix(&destination, metadata_services[i]))
            return true;
    return IN6_IS_ADDR_LINKLOCAL(&destination);
}

/* A socket can be bound to exactly the addresses of this machine, including the wildcards. */
static bool is_local(const struct in6_addr *address)
{
    struct sockaddr_in ipv4 = {.sin_family = AF_INET};
    struct sockaddr_in6 ipv6 = {.sin6_family = AF_INET6, .sin6_addr = *address};
    bool is_ipv4 = IN6_IS_ADDR_V4MAPPED(address);
    memcpy(&ipv4.sin_addr, address->s6_addr + 12, 4);
    int fd = socket(is_ipv4 ? AF_INET : AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return errno != EAFNOSUPPORT; /* In doubt, the request is rejected. */
    int rv = is_ipv4 ? bind(fd, (struct sockaddr *)&ipv4, sizeof ipv4)
                     : bind(fd, (struct sockaddr *)&ipv6, sizeof ipv6);
    bool is_foreign = rv != 0 && (errno == EADDRNOTAVAIL || errno == EINVAL);
    close(fd);
    return !is_foreign;
}

struct cached_host {
    struct cached_host *next;
    time_t found_at;
    struct addrinfo *addresses; /* NULL if the lookup failed. */
    char name[];
};

static void remove_host(struct cached_host **link)
{
    struct cached_host *h = *link;
    *link = h->next;
    if (h->addresses != NULL)
        freeaddrinfo(h->addresses);
    free(h);
}

void host_cache_clear(struct host_cache *cache)
{
    while (cache->hosts != NULL)
        remove_host(&cache->hosts);
}

static const struct addrinfo *look_up(struct host_cache *cache, const char *name, size_t length)
{
    time_t now = time(NULL);
    struct cached_host **link = &cache->hosts;
    while (*link != NULL) {
        if (llabs(now - (*link)->found_at) >= CACHE_S)
            remove_host(link);
        else if (strncmp((*link)->name, name, length) == 0 && (*link)->name[length] == '\0')
            return (*link)->addresses;
        else
            link = &(*link)->next;
    }
    struct cached_host *h = *link = memory_zalloc(sizeof *h + length + 1);
    memcpy(h->name, name, length);
    if (getaddrinfo(h->name, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &h->addresses) != 0)
        h->addresses = NULL;
    h->found_at = time(NULL);
    return h->addresses;
}

bool address_is_of_hosts(const struct sockaddr *address, const char *hosts, struct host_cache *cache)
{
    struct in6_addr destination = destination_of(address);
    bool is_here = hosts[0] != '\0' && is_local(&destination);
    for (size_t length; *hosts != '\0'; hosts += length + (hosts[length] == '\n')) {
        length = strcspn(hosts, "\n");
        for (const struct addrinfo *a = look_up(cache, hosts, length); a != NULL; a = a->ai_next) {
            struct in6_addr host = destination_of(a->ai_addr);
            if (IN6_ARE_ADDR_EQUAL(&host, &destination) || (is_here && is_local(&host)))
                return true;
        }
    }
    return false;
}
