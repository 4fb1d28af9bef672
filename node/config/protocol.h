/* The part of a protocol's descriptor (frontend/common/frontend.h) from which its port setting, its listeners
 * and the tool's options and output follow. This layer knows no list of protocols; the program passes one. */
#ifndef CONFIG_PROTOCOL_H
#define CONFIG_PROTOCOL_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Every build has these two, through which the tool and the operator reach a node. */
#define PROTOCOL_NATIVE "native"
#define PROTOCOL_HTTP   "http"

enum {
    PROTOCOLS_MAX = 16,
    PROTOCOL_NAME_SIZE = 16,
    PROTOCOL_NAMES_SIZE = PROTOCOLS_MAX * (PROTOCOL_NAME_SIZE + 2)
};

/* How a protocol's connections are served, and which part of the open files they use. */
enum transport {
    TRANSPORT_STREAM,        /* Its own framing, within max-connections. */
    TRANSPORT_HTTP_API,      /* Operations of the API, including long polls. */
    TRANSPORT_HTTP_ADMIN,    /* Operations that never wait, with a small part of the API's connections. */
    TRANSPORT_HTTP_MESSAGES, /* Applications, whose connections cannot displace those of the API. */
};

/* How clients write a node's address, for `flotilla dev` and `flotilla local env`. */
struct protocol_url {
    const char *prefix, *tls_prefix; /* The text before HOST:PORT, such as "nats://". May be "". */
    const char *variable;            /* The variable that lists the nodes, or NULL. */
    const char *guest_login;         /* If not NULL, it follows `prefix` in the variable. */
    bool has_login;                  /* USER:PASSWORD@ follows `tls_prefix`. */
    bool has_one_prefix;             /* A list has the prefix only before its first address. */
};

struct protocol {
    const char *name;         /* That of its folder. Listeners, metrics and the metadata use it. */
    const char *title;        /* Labels its address for people. */
    const char *description;  /* Completes "Port for". */
    const char *port_setting; /* NAME-port, except for the native protocol. */
    uint16_t usual_port;
    bool is_default; /* A node listens on the usual port unless it is configured otherwise. */
    bool redirects;  /* See struct endpoint. */
    enum transport transport;
    struct protocol_url url;
};

struct protocol_list {
    const struct protocol *items[PROTOCOLS_MAX]; /* Those that have a port. The first is the native one. */
    unsigned count;
    const char *omitted[PROTOCOLS_MAX]; /* The names that the build has left out, followed by NULL. */
};

/* These two return an index in `items`, or -1. */
int protocol_index(const struct protocol_list *list, const char *name);
int protocol_index_of_setting(const struct protocol_list *list, const char *setting);
/* Writes the names, separated by commas, and returns `out`. */
const char *protocol_names(const struct protocol_list *list, char out[PROTOCOL_NAMES_SIZE]);
/* Returns true and a message if `text` is the name of an omitted protocol followed by `suffix`. */
bool protocol_is_omitted(const struct protocol_list *list, const char *text, const char *suffix,
                         struct error *error);

#endif
