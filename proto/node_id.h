/* Hosts, cores and node ids (docs/decisions/0016-a-node-for-each-core.md).
 *
 * A *host* is one flotillad process. It runs one node for each of its *cores*, each on its own event loop.
 * The id of a node contains both numbers, so every layer can tell which nodes fail together, without the
 * metadata. Core 0 has the id of the host, which is the setting node-id. Core 2 of host 7 is node 200007.
 *
 * Operators see only hosts, and the documentation and the API call those nodes. */
#ifndef PROTO_NODE_ID_H
#define PROTO_NODE_ID_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

enum {
    HOST_ID_MAX = 65535,
    HOST_CORES_MAX = 64,
    CORE_ID_STRIDE = 100000, /* A power of ten, because Kafka's tools show node ids as broker ids. */
};

static inline uint32_t node_id_of(uint32_t host_id, uint32_t core)
{
    return core * CORE_ID_STRIDE + host_id;
}

static inline uint32_t host_of_node(uint32_t node_id)
{
    return node_id % CORE_ID_STRIDE;
}

static inline uint32_t core_of_node(uint32_t node_id)
{
    return node_id / CORE_ID_STRIDE;
}

static inline bool nodes_share_host(uint32_t a, uint32_t b)
{
    return host_of_node(a) == host_of_node(b);
}

struct node_label {
    char text[32];
};

static inline struct node_label node_label_of(uint32_t node_id)
{
    struct node_label label;
    unsigned host = host_of_node(node_id), core = core_of_node(node_id);
    if (core == 0)
        snprintf(label.text, sizeof(label.text), "%u", host);
    else
        snprintf(label.text, sizeof(label.text), "%u (core %u)", host, core);
    return label;
}

/* Names a node in a message for operators, as "7" or "7 (core 2)". The text is valid within the expression.
 */
#define NODE_LABEL(node_id) (node_label_of(node_id).text)

#endif
