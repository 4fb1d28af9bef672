/* Finds the host in the address of a remote socket, such as "10.0.0.2:4711" or "[::1]:4711". */
#ifndef BASE_PEER_HOST_H
#define BASE_PEER_HOST_H

#include <string.h>

/* Returns the length of `peer` without its port. The brackets of an IPv6 address are part of the host. */
static inline size_t peer_host_length(const char *peer)
{
    const char *port = strrchr(peer, ':');
    return port != NULL ? (size_t)(port - peer) : strlen(peer);
}

#endif
