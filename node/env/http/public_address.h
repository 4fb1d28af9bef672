/* Tells the addresses of the internet from those that lead into the operator's own network. */
#ifndef ENV_HTTP_PUBLIC_ADDRESS_H
#define ENV_HTTP_PUBLIC_ADDRESS_H

#include <stdbool.h>
#include <sys/socket.h>

/* Returns false for the special-purpose ranges of RFC 6890, for multicast, and for the IPv6 ranges that embed
 * an IPv4 address. May be called on any thread. */
bool address_is_public(const struct sockaddr *address);

#endif
