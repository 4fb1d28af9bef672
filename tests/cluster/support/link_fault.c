/* An LD_PRELOAD library that acts as a firewall. While the file $LINK_FAULT_TRIGGER exists, the node cannot
 * connect to the TCP ports that it lists. Established connections are not affected. */
#include <dlfcn.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>

static bool is_blocked(unsigned port)
{
    const char *path = getenv("LINK_FAULT_TRIGGER");
    FILE *file = path != NULL ? fopen(path, "r") : NULL;
    if (file == NULL)
        return false;

    bool is_listed = false;
    for (unsigned listed; fscanf(file, "%u", &listed) == 1;)
        is_listed |= listed == port;
    fclose(file);
    return is_listed;
}

/* glibc declares the address as a transparent union, so the function gets its name from the assembler. */
int filter_connect(int fd, const struct sockaddr_in *address, socklen_t size) __asm__("connect");

int filter_connect(int fd, const struct sockaddr_in *address, socklen_t size)
{
    int (*next)(int, const struct sockaddr_in *, socklen_t) =
        (int (*)(int, const struct sockaddr_in *, socklen_t))dlsym(RTLD_NEXT, "connect");
    if (address->sin_family == AF_INET && is_blocked(ntohs(address->sin_port))) {
        errno = EHOSTUNREACH;
        return -1;
    }
    return next(fd, address, size);
}
