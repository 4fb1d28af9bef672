/* Replaces the C library's resolver in a test program. Include it in one file only. The names resolve as
 * follows:
 *
 *    "fast"     127.0.0.1
 *    "slow"     127.0.0.1, but only after fake_resolver_release
 *    "two"      an address that drops packets (the black hole), then 127.0.0.1
 *    others     not found */
#ifndef TESTS_UNIT_FAKE_RESOLVER_H
#define TESTS_UNIT_FAKE_RESOLVER_H

#include <netdb.h>
#include <netinet/in.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { BLACK_HOLE_FILLERS = 4 };

static struct {
    sem_t released;
    atomic_uint slow_lookups; /* Number of lookups of "slow" started so far. */
    uint16_t black_hole_port;
    int sockets[1 + BLACK_HOLE_FILLERS];
} fake_resolver;

struct fake_address {
    struct addrinfo info;
    struct sockaddr_in address;
};

static struct sockaddr_in fake_loopback(uint16_t port)
{
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static struct addrinfo *fake_address(uint16_t port, struct addrinfo *next)
{
    struct fake_address *a = calloc(1, sizeof(*a));
    a->address = fake_loopback(port);
    a->info.ai_family = AF_INET;
    a->info.ai_addr = (struct sockaddr *)&a->address;
    a->info.ai_addrlen = sizeof(a->address);
    a->info.ai_next = next;
    return &a->info;
}

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **list)
{
    (void)hints;
    if (strcmp(host, "slow") == 0) {
        fake_resolver.slow_lookups++;
        sem_wait(&fake_resolver.released);
    } else if (strcmp(host, "fast") != 0 && strcmp(host, "two") != 0) {
        return EAI_NONAME;
    }
    *list = fake_address((uint16_t)atoi(service), NULL);
    if (strcmp(host, "two") == 0)
        *list = fake_address(fake_resolver.black_hole_port, *list);
    return 0;
}

void freeaddrinfo(struct addrinfo *list)
{
    while (list != NULL) {
        struct addrinfo *next = list->ai_next;
        free(list);
        list = next;
    }
}

/* Allows this many lookups of "slow" to finish. */
static void fake_resolver_release(unsigned lookups)
{
    while (lookups-- > 0)
        sem_post(&fake_resolver.released);
}

/* cmocka group set-up function. The black hole is a listener with a full backlog, so the kernel drops further
 * SYNs. */
static int fake_resolver_set_up(void **)
{
    struct sockaddr_in address = fake_loopback(0);
    socklen_t size = sizeof(address);
    int listener = fake_resolver.sockets[0] = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(listener, (struct sockaddr *)&address, size) != 0 || listen(listener, 0) != 0 ||
        getsockname(listener, (struct sockaddr *)&address, &size) != 0)
        return -1;
    for (unsigned i = 1; i <= BLACK_HOLE_FILLERS; i++) {
        fake_resolver.sockets[i] = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        (void)connect(fake_resolver.sockets[i], (struct sockaddr *)&address, size);
    }
    fake_resolver.black_hole_port = ntohs(address.sin_port);
    return sem_init(&fake_resolver.released, 0, 0);
}

static int fake_resolver_tear_down(void **)
{
    for (unsigned i = 0; i <= BLACK_HOLE_FILLERS; i++)
        close(fake_resolver.sockets[i]);
    return 0;
}

#endif
