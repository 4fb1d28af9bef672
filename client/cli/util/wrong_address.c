#include "client/cli/util/wrong_address.h"
#include "proto/util/memory.h"

#include <errno.h>
#include <netdb.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CHECK_INTERVAL_MS = 200, PROBE_TIMEOUT_MS = 500, ADDRESS_SIZE = 300 };

#define SEPARATORS ", "

enum port_kind { PORT_CLOSED, PORT_KAFKA, PORT_UNKNOWN };

/* Sends Kafka's ApiVersions request, version 0, which needs no login. A Kafka listener repeats the
 * correlation id. */
static enum port_kind identify(int fd)
{
    static const unsigned char request[] = {0, 0, 0, 10, 0, 18, 0, 0, 'f', 'l', 't', 'l', 0, 0};
    unsigned char response[8];
    if (send(fd, request, sizeof(request), MSG_NOSIGNAL) != (ssize_t)sizeof(request) ||
        recv(fd, response, sizeof(response), MSG_WAITALL) != (ssize_t)sizeof(response)) {
        return PORT_UNKNOWN;
    }
    return memcmp(response + 4, request + 8, 4) == 0 ? PORT_KAFKA : PORT_UNKNOWN;
}

static enum port_kind probe_socket_address(const struct addrinfo *a, bool uses_tls)
{
    const struct timeval timeout = {.tv_usec = PROBE_TIMEOUT_MS * 1000};
    enum port_kind kind = PORT_UNKNOWN;
    int fd = socket(a->ai_family, a->ai_socktype | SOCK_CLOEXEC, a->ai_protocol);
    if (fd < 0) {
        return PORT_UNKNOWN;
    }
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout)); /* This also limits connect. */
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout));
    if (connect(fd, a->ai_addr, a->ai_addrlen) != 0) {
        kind = errno == ECONNREFUSED ? PORT_CLOSED : PORT_UNKNOWN;
    } else if (!uses_tls) {
        kind = identify(fd);
    }
    close(fd);
    return kind;
}

/* Probes "HOST", "HOST:PORT" or "[IPV6]:PORT", which the library has already validated. */
static enum port_kind probe(const char *address, bool uses_tls)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    char host[ADDRESS_SIZE];
    const char *bracket = address[0] == '[' ? strchr(address, ']') : NULL;
    const char *colon = strrchr(bracket != NULL ? bracket : address, ':');
    const char *begin = bracket != NULL ? address + 1 : address;
    const char *end = bracket != NULL ? bracket : colon != NULL ? colon : address + strlen(address);
    snprintf(host, sizeof(host), "%.*s", (int)(end - begin), begin);
    if (getaddrinfo(host, colon != NULL ? colon + 1 : "9192", &hints, &list) != 0) {
        return PORT_UNKNOWN;
    }
    enum port_kind kind = PORT_CLOSED;
    for (const struct addrinfo *a = list; a != NULL && kind == PORT_CLOSED; a = a->ai_next) {
        kind = probe_socket_address(a, uses_tls);
    }
    freeaddrinfo(list);
    return kind;
}

/* The thread's own copy of a watch, because the command may end first. */
struct diagnosis {
    const struct cli_command *command;
    bool uses_tls;
    char bootstrap[];
};

static void diagnose(const struct diagnosis *d)
{
    char address[ADDRESS_SIZE], kafka[ADDRESS_SIZE] = "";
    for (const char *at = d->bootstrap; *(at += strspn(at, SEPARATORS)) != 0; at += strcspn(at, SEPARATORS)) {
        snprintf(address, sizeof(address), "%.*s", (int)strcspn(at, SEPARATORS), at);
        enum port_kind kind = probe(address, d->uses_tls);
        if (kind == PORT_UNKNOWN) {
            return;
        }
        if (kind == PORT_KAFKA) {
            strcpy(kafka, address);
        }
    }
    if (kafka[0] != 0) {
        cli_error(d->command,
                  "%s is a port for Kafka clients, but this tool uses Flotilla's own protocol. Change "
                  "--bootstrap or "
                  "FLOTILLA_BOOTSTRAP: a node's client port is 9192 by default, and `flotilla local status` "
                  "shows those of a local cluster",
                  kafka);
        _exit(CLI_UNREACHABLE);
    }
    alarm(0); /* Cancels the less specific notice that no node has responded yet. */
    cli_error(
        d->command,
        "connection refused at %s; retrying until --timeout, in case a node is starting. Select a cluster "
        "with --bootstrap, or run `flotilla local start` and `eval \"$(flotilla local env)\"`",
        d->bootstrap);
}

static void *run_diagnosis(void *data)
{
    diagnose(data);
    free(data);
    return NULL;
}

static size_t count_addresses(const char *list)
{
    size_t count = 0;
    for (const char *at = list; *(at += strspn(at, SEPARATORS)) != 0; at += strcspn(at, SEPARATORS)) {
        count++;
    }
    return count;
}

/* Runs on the library's thread, which must not block. */
static void on_statistics(void *data, const struct flotilla_statistics *statistics)
{
    struct wrong_address_watch *watch = data;
    if (watch->is_done || statistics->bytes_received > 0 ||
        statistics->connection_losses < count_addresses(watch->bootstrap)) {
        return;
    }
    watch->is_done = true;
    pthread_t thread;
    struct diagnosis *d = memory_alloc(sizeof(*d) + strlen(watch->bootstrap) + 1);
    d->command = watch->command;
    d->uses_tls = watch->uses_tls;
    strcpy(d->bootstrap, watch->bootstrap);
    if (pthread_create(&thread, NULL, run_diagnosis, d) == 0) {
        pthread_detach(thread);
    } else {
        free(d); /* The command still reports the failure at its timeout. */
    }
}

void wrong_address_watch(struct wrong_address_watch *watch, struct flotilla_options *options)
{
    watch->is_done = false;
    flotilla_options_set_statistics(options, CHECK_INTERVAL_MS, on_statistics, watch);
}
