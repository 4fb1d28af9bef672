/* Resolves a host name without blocking the caller. Shared by the node and the client.
 *
 * getaddrinfo can take many seconds and cannot be interrupted, so each lookup has a thread of its own. In a
 * shared pool, such as libuv's, a slow name would delay the other names and the shutdown of the process. The
 * only time limit is the system resolver's (resolv.conf). Callers limit the number of threads by running one
 * lookup per connection and waiting for its result. */
#ifndef PROTO_UTIL_NAME_LOOKUP_H
#define PROTO_UTIL_NAME_LOOKUP_H

#include <netdb.h>
#include <stdint.h>

struct name_lookup;

/* Starts a lookup of TCP addresses; `flags` are getaddrinfo's. `done` runs once on the lookup's thread,
 * unless name_lookup_end comes first; it must do nothing but wake the caller's thread. Returns NULL if memory
 * or threads are exhausted. */
struct name_lookup *name_lookup_start(const char *host, uint16_t port, int flags, void (*done)(void *data),
                                      void *data);
/* Releases the lookup, finished or not, without waiting for the resolver. `done` does not run afterwards.
 * Returns the addresses, which the caller frees with freeaddrinfo, or NULL if the lookup failed or is not
 * finished. */
struct addrinfo *name_lookup_end(struct name_lookup *lookup);

#endif
