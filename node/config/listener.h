/* Listeners: the ports on which a node accepts clients.
 *
 * A listener has a protocol, an address that the node binds, and an address that the node advertises to
 * clients. Its name stands for the network from which clients reach it, such as "inside" or "outside". A
 * response that contains addresses of nodes uses, for each node, the listener with the same name and protocol
 * as the one that accepted the connection (docs/decisions/0040-one-service-for-all-protocols.md).
 *
 * Invariants of a resolved list (config_listeners in config.h): no two listeners have both the same name and
 * the same protocol, no two bind the same port on the same address, and at least one is native. */
#ifndef CONFIG_LISTENER_H
#define CONFIG_LISTENER_H

#include "node/config/address.h"
#include "node/config/protocol.h"
#include "proto/error.h"

#define LISTENER_DEFAULT_NAME "default"

enum { LISTENERS_MAX = 24, LISTENER_NAME_SIZE = 32 };

/* The values are stored in the metadata log and must not change. */
enum listener_security {
    LISTENER_PLAINTEXT = 0,
    /* A client certificate is optional if tls-client-ca-file is set, and ignored otherwise. */
    LISTENER_TLS = 1,
    LISTENER_MTLS = 2, /* A client certificate is required. */
    LISTENER_SECURITIES
};

/* The part of a listener that is published to other nodes and to clients. It is complete without the
 * protocol's descriptor, which another node's build may lack. */
struct endpoint {
    char name[LISTENER_NAME_SIZE];
    char protocol[PROTOCOL_NAME_SIZE];
    enum listener_security security;
    struct address address;
    /* True if clients receive the addresses of other nodes and connect to them, so each core has a port. */
    bool redirects;
};

struct listener_config {
    struct endpoint advertised;
    struct address bind;
    bool security_is_set; /* If false, config_listeners replaces plaintext with TLS if there is a certificate.
                           */
    /* True if the listener binds all addresses, but no host to advertise is configured and the default is a
     * loopback address, which remote clients cannot use. */
    bool advertises_local_address;
};

struct listener_list {
    struct listener_config items[LISTENERS_MAX];
    unsigned count;
};

void endpoint_set_protocol(struct endpoint *endpoint, const struct protocol *protocol);
const char *listener_security_name(enum listener_security security);

/* Returns the first listener of the protocol, or NULL. */
const struct listener_config *listener_list_first(const struct listener_list *list, const char *protocol);

/* The functions below return 0, or ERR_INVALID_CONFIG and a message. */

/* Appends the listeners of a comma-separated list in the compact form
 * [NAME=]PROTOCOL://[HOST]:PORT[?advertise=[HOST][:PORT]][&security=SECURITY]. */
int listener_list_parse(struct listener_list *list, const struct protocol_list *protocols, const char *text,
                        struct error *error);

/* A listener that is being read key by key. Set `protocols`, and zero the rest. */
struct listener_draft {
    const struct protocol_list *protocols;
    struct listener_config listener;
    unsigned keys_seen; /* One bit for each key that has been set. */
};

/* Sets one of the keys name, protocol, bind, advertise and security. */
int listener_draft_set(struct listener_draft *draft, const char *key, const char *value, struct error *error);
/* Appends the draft, if it is complete and the list has no listener with its name and protocol. */
int listener_list_add(struct listener_list *list, const struct listener_draft *draft, struct error *error);

#endif
