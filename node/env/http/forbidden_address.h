/* The addresses that no outgoing request may reach, whatever the settings allow: the metadata services of
 * clouds, which hand out the machine's credentials, and the cluster's own ports, which may trust their
 * network. The functions see through the IPv6 ranges that embed an IPv4 address, and may be called on any
 * thread. */
#ifndef ENV_HTTP_FORBIDDEN_ADDRESS_H
#define ENV_HTTP_FORBIDDEN_ADDRESS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

/* Returns true for the link-local ranges, and for the known metadata addresses outside them. */
bool address_is_cloud_metadata(const struct sockaddr *address);

/* Remembers the addresses of host names for a short time. It starts out zeroed, and belongs to one thread. */
struct host_cache {
    struct cached_host *hosts;
};
void host_cache_clear(struct host_cache *cache);
/* Returns true if the address belongs to one of `hosts`, which has a name or an address on each line. All
 * addresses of this machine count as one. Looking up a name blocks. */
bool address_is_of_hosts(const struct sockaddr *address, const char *hosts, struct host_cache *cache);

#endif
