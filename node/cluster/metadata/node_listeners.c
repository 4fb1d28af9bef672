/* Encodes, validates, decodes and compares the listeners in a node's metadata record. */
#include "node/base/assert.h"
#include "node/cluster/metadata/node_listeners.h"
#include "proto/util/memory.h"
#include <string.h>

void node_listeners_encode(const struct node_meta *node, struct listener_records *storage,
                           Flotilla__NodeRecord *record)
{
    ASSERT(node->listener_count <= LISTENERS_MAX);
    for (unsigned i = 0; i < node->listener_count; i++) {
        struct endpoint *from = &node->listeners[i];
        Flotilla__ListenerRecord *to = storage->pointers[i] = &storage->items[i];
        flotilla__listener_record__init(to);
        to->name = from->name;
        to->protocol = from->protocol;
        to->redirects = from->redirects;
        to->security = from->security;
        to->host = from->address.host;
        to->port = from->address.port;
    }
    record->listeners = storage->pointers;
    record->n_listeners = node->listener_count;
}

static bool is_valid(const Flotilla__ListenerRecord *r)
{
    return strlen(r->name) < LISTENER_NAME_SIZE && strlen(r->protocol) < PROTOCOL_NAME_SIZE &&
           r->security < LISTENER_SECURITIES && strlen(r->host) < ADDRESS_HOST_SIZE && r->port <= UINT16_MAX;
}

bool node_listeners_are_valid(const Flotilla__NodeRecord *record)
{
    for (size_t i = 0; i < record->n_listeners; i++) {
        if (!is_valid(record->listeners[i])) {
            return false;
        }
    }
    return record->n_listeners <= LISTENERS_MAX;
}

void node_listeners_decode(const Flotilla__NodeRecord *record, struct node_meta *node)
{
    node->listener_count = (unsigned)record->n_listeners;
    node->listeners =
        node->listener_count > 0 ? memory_zalloc(node->listener_count * sizeof *node->listeners) : NULL;
    for (unsigned i = 0; i < node->listener_count; i++) {
        const Flotilla__ListenerRecord *from = record->listeners[i];
        struct endpoint *to = &node->listeners[i];
        strcpy(to->name, from->name);
        strcpy(to->protocol, from->protocol);
        to->redirects = from->redirects;
        to->security = (enum listener_security)from->security;
        strcpy(to->address.host, from->host);
        to->address.port = (uint16_t)from->port;
    }
}

static bool endpoints_equal(const struct endpoint *a, const struct endpoint *b)
{
    return strcmp(a->name, b->name) == 0 && strcmp(a->protocol, b->protocol) == 0 &&
           a->redirects == b->redirects && a->security == b->security &&
           strcmp(a->address.host, b->address.host) == 0 && a->address.port == b->address.port;
}

bool node_listeners_equal(const struct node_meta *a, const struct node_meta *b)
{
    if (a->listener_count != b->listener_count) {
        return false;
    }
    for (unsigned i = 0; i < a->listener_count; i++) {
        if (!endpoints_equal(&a->listeners[i], &b->listeners[i])) {
            return false;
        }
    }
    return true;
}
