/* Runs each getaddrinfo call on a detached thread. */
#include "proto/util/name_lookup.h"
#include "proto/util/thread.h"
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A lookup in progress. It is freed by its thread or by the caller, whichever finishes last. */
struct name_lookup {
    pthread_mutex_t lock; /* Protects the next three fields. */
    bool finished;
    bool abandoned;
    struct addrinfo *addresses;
    void (*done)(void *data);
    void *data;
    struct addrinfo hints;
    char service[sizeof("65535")];
    char host[];
};

static void destroy(struct name_lookup *lookup)
{
    pthread_mutex_destroy(&lookup->lock);
    free(lookup);
}

static void *run(void *data)
{
    struct name_lookup *lookup = data;
    struct addrinfo *addresses;
    if (getaddrinfo(lookup->host, lookup->service, &lookup->hints, &addresses) != 0)
        addresses = NULL;

    pthread_mutex_lock(&lookup->lock);
    bool abandoned = lookup->abandoned;
    lookup->finished = true;
    lookup->addresses = addresses;
    if (!abandoned)
        lookup->done(lookup->data);
    pthread_mutex_unlock(&lookup->lock);

    if (abandoned) {
        if (addresses != NULL)
            freeaddrinfo(addresses);
        destroy(lookup);
    }
    return NULL;
}

struct name_lookup *name_lookup_start(const char *host, uint16_t port, int flags, void (*done)(void *data),
                                      void *data)
{
    size_t host_size = strlen(host) + 1;
    struct name_lookup *lookup = calloc(1, sizeof(*lookup) + host_size);
    pthread_t thread;
    if (lookup == NULL)
        return NULL;
    pthread_mutex_init(&lookup->lock, NULL);
    lookup->done = done;
    lookup->data = data;
    lookup->hints = (struct addrinfo){.ai_socktype = SOCK_STREAM, .ai_flags = flags | AI_NUMERICSERV};
    snprintf(lookup->service, sizeof(lookup->service), "%u", port);
    memcpy(lookup->host, host, host_size);
    if (thread_start(&thread, run, lookup) != 0) {
        destroy(lookup);
        return NULL;
    }
    pthread_detach(thread);
    return lookup;
}

struct addrinfo *name_lookup_end(struct name_lookup *lookup)
{
    pthread_mutex_lock(&lookup->lock);
    bool finished = lookup->finished;
    struct addrinfo *addresses = lookup->addresses;
    lookup->abandoned = true;
    pthread_mutex_unlock(&lookup->lock);
    if (finished)
        destroy(lookup);
    return addresses;
}
