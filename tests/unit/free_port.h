/* Finds ports for the unit tests that use real sockets. */
#ifndef TESTS_UNIT_FREE_PORT_H
#define TESTS_UNIT_FREE_PORT_H

#include "node/base/assert.h"
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

/* Returns a free port on loopback, and a different one in each call. It lies below the kernel's ephemeral
 * range, so no outgoing connection takes it while its node is down, and in the range that
 * tests/runner/with_ports has reserved, so no other test does. */
static inline uint16_t unit_free_port(void)
{
    static unsigned tried;
    const char *range = getenv("TEST_PORTS");
    unsigned first = 12000, last = 18999;
    ASSERT(range == NULL || sscanf(range, "%u-%u", &first, &last) == 2);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int one = 1, probe = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ASSERT(probe >= 0 && setsockopt(probe, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one)) == 0);
    do
        address.sin_port =
            htons((uint16_t)(first + ((unsigned)getpid() * 37u + tried++) % (last + 1 - first)));
    while (bind(probe, (struct sockaddr *)&address, sizeof(address)) != 0);
    close(probe);
    return ntohs(address.sin_port);
}

#endif
