#include "node/frontend/pulsar/consumers/go_client.h"

#include "proto/util/minmax.h"
#include <stdlib.h>

/* The minor versions, of major version 0, with which a behavior begins. */
enum { KEEPS_SEEK_TARGET = 15, DROPS_EMPTY_ENTRIES = 19, SUBSCRIBES_TWICE = 20 };
enum { PACED_PERMITS_MAX = 65536, PROBE_PADDING_MAX = 1024 * 1024 };

/* The name is like "Pulsar Go 0.1" or "Pulsar-Go-v0.20.0". A build without a version counts as a recent one.
 */
static bool is_since(const struct pulsar_connection *c, unsigned minor)
{
    const char *version = strpbrk(c->base.session.client_id, "0123456789");
    return version == NULL || strncmp(version, "0.", 2) != 0 || strtoul(version + 2, NULL, 10) >= minor;
}

static bool equals(ProtobufCBinaryData field, const char *text)
{
    return field.len == strlen(text) && memcmp(field.data, text, field.len) == 0;
}

const char *go_choose_guards(const struct pulsar_connection *c, const Pulsar__Subscribe *s,
                             struct go_guards *guards)
{
    *guards = (struct go_guards){0};
    if (!pulsar_is_go_client(c))
        return NULL;
    bool is_unsafe = false;
    for (size_t i = 0; i < s->n_consumer_properties; i++) {
        const Pulsar__Property *p = s->consumer_properties[i];
        if (!equals(p->key, GO_UNSAFE_PROPERTY))
            continue;
        is_unsafe = equals(p->value, "true");
        if (!is_unsafe && !equals(p->value, "false"))
            return "the property " GO_UNSAFE_PROPERTY " must be true or false";
    }
    guards->paces = !is_unsafe && !s->is_durable;
    guards->ends_after_seek = !is_unsafe && s->is_durable && is_since(c, KEEPS_SEEK_TARGET);
    guards->probes = s->is_durable && is_since(c, SUBSCRIBES_TWICE);
    if (guards->paces && s->start == NULL)
        return "Go's non-durable subscriptions skip or repeat messages when they reconnect; use a reader or "
               "a durable subscription, or set the property " GO_UNSAFE_PROPERTY " to true";
    if (guards->paces && !is_since(c, KEEPS_SEEK_TARGET))
        return "this client's readers skip messages when they reconnect or seek; upgrade to 0.15 or later, "
               "or set "
               "the reader's property " GO_UNSAFE_PROPERTY " to true";
    return NULL;
}

const char *go_pacer_add_permits(struct go_pacer *p, uint32_t permits)
{
    if (permits <= p->outstanding) {
        p->outstanding -= permits;
        return NULL;
    }
    if (permits < 2 * p->threshold) { /* They include a part of an entry from an abandoned reader. */
        p->outstanding = (p->outstanding + 2 * p->threshold - permits) % p->threshold;
        return NULL;
    }
    if (permits > PACED_PERMITS_MAX)
        return "the ReceiverQueueSize of a Go reader exceeds 65536; lower it, or set the reader's "
               "property " GO_UNSAFE_PROPERTY " to true";
    p->threshold = permits / 2;
    p->outstanding = 0;
    return NULL;
}

uint32_t go_pacer_pad(struct go_pacer *p, uint32_t items, uint32_t max)
{
    p->outstanding += items;
    if (p->outstanding == 0 || p->outstanding >= p->threshold)
        return 0;
    uint32_t padding = (uint32_t)min_u64(p->threshold - p->outstanding, max);
    p->outstanding += padding;
    return padding;
}

/* An older client queues an entry of mere padding, and panics if it reconnects then. */
const char *go_pacer_check_entry(const struct go_pacer *p, const struct pulsar_connection *c)
{
    return p->outstanding == p->threshold || p->threshold == 1 || is_since(c, DROPS_EMPTY_ENTRIES)
               ? NULL
               : "this Go reader cannot safely get so large a batch or message; upgrade the client to 0.19 "
                 "or "
                 "later, or set ReceiverQueueSize to 1";
}

/* A queue that scales itself doubles with each grant, so the largest grant is at least its threshold. */
void go_probe_add_permits(struct go_probe *p, uint32_t permits)
{
    p->padding = (uint32_t)min_u64(max_u64(p->padding, permits), PROBE_PADDING_MAX);
    p->grace_ticks = 0;
}

/* The second subscribe may come late, so probes repeat. The client logs each, so their interval doubles. */
enum go_probe_step go_probe_tick(struct go_probe *p, bool is_stalled)
{
    p->ticks++;
    if (p->grace_ticks > 0)
        return --p->grace_ticks > 0 ? GO_PROBE_WAIT : GO_PROBE_ABANDONED;
    p->stalled_ticks = is_stalled ? p->stalled_ticks + 1 : 0;
    if (p->stalled_ticks < 2 || (p->stalled_ticks & (p->stalled_ticks - 1)) != 0)
        return GO_PROBE_WAIT;
    p->padding = (uint32_t)max_u64(p->padding, 1);
    p->grace_ticks = 2; /* The client may have read the probe just before the first. */
    return GO_PROBE_SEND;
}
