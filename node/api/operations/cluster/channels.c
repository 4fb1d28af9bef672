/* The operations with which a node describes its AMQP and STOMP clients to another. */
#include "node/api/operations.h"
#include "node/api/values.h"
#include "node/base/metrics_read.h"
#include "node/config/config.h"
#include "node/service/addresses.h"
#include "node/service/admin/clients.h"

enum {
    NODE_TIMEOUT_MS = 2000,
    PAGE_OBJECTS = 2000, /* A page ends with the connection that exceeds this many channels and consumers. */
};

/* Returns true if the call has gone to the node that it names. */
static bool forward(struct api_call *call)
{
    uint32_t node_id = (uint32_t)api_integer(call, "node", 0);
    if (node_id == call->service->config->node_id)
        return false;
    api_forward(call, node_id);
    return true;
}

struct listing {
    struct api_page page;
    bool with_channels;
    size_t objects;
};

static void add_connection(void *data, const struct client_entry *entry)
{
    struct listing *l = data;
    if (!api_page_includes_next(&l->page) || l->objects >= PAGE_OBJECTS)
        return;
    char id[CLIENTS_ID_SIZE];
    const struct session *session = entry->session;
    uint32_t node_id = session->service->config->node_id;
    struct node_address address = service_node_address(session, node_id, session->listener_protocol);
    clients_format_id(session->service, session->id, id);
    json_t *item =
        json_pack("{ss sI so si so so sb sI sI sI}", "id", id, "node", (json_int_t)node_id, "host",
                  value_of_text(address.host), "port", address.port, "peer", value_of_text(session->peer),
                  "client_id", value_of_text(session->client_id), "encrypted", entry->is_encrypted,
                  "connected_ms", (json_int_t)entry->connected_ms, "bytes_in", (json_int_t)entry->bytes_in,
                  "bytes_out", (json_int_t)entry->bytes_out);
    (void)entry->describe(entry, item, l->with_channels ? &l->objects : NULL);
    json_array_append_new(l->page.items, item);
}

static void list_channels(struct api_call *call)
{
    if (forward(call))
        return;
    struct listing l = {api_page_start(call), .with_channels = api_boolean(call, "channels")};
    int error = clients_each_with_channels(call->session, add_connection, &l);
    if (error == 0) {
        api_respond_page(call, &l.page);
    } else {
        json_decref(l.page.items);
        api_fail(call, error, NULL);
    }
}

struct counts {
    json_int_t connections, with_channels;
    size_t consumers; /* Those without a channel. */
};

static void count_connection(void *data, const struct client_entry *entry)
{
    struct counts *counts = data;
    counts->connections++;
    counts->with_channels += strcmp(entry->session->frontend, "amqp") == 0;
    (void)entry->describe(entry, NULL, &counts->consumers);
}

/* The metrics of AMQP appear with its first connection. */
static json_int_t read_count(const struct api_call *call, const char *name, const char *labels)
{
    double value;
    return metrics_read(call->service->metrics, name, labels, &value) ? (json_int_t)value : 0;
}

static void count_channels(struct api_call *call)
{
    if (forward(call))
        return;
    struct counts counts = {0};
    int error = clients_each_with_channels(call->session, count_connection, &counts);
    if (error != 0) {
        api_fail(call, error, NULL);
        return;
    }
    api_respond(
        call,
        json_pack("{sI sI sI sI sI sI sI}", "connections", counts.connections, "connections_with_channels",
                  counts.with_channels, "channels", read_count(call, "flotilla_amqp_channels", ""),
                  "consumers", read_count(call, "flotilla_amqp_consumers", "") + (json_int_t)counts.consumers,
                  "connections_opened",
                  read_count(call, "flotilla_amqp_opened_total", "scope=\"connection\""), "channels_opened",
                  read_count(call, "flotilla_amqp_opened_total", "scope=\"channel\""), "queues_declared",
                  read_count(call, "flotilla_amqp_methods_total", "method=\"queue.declare\"")));
}

#define NODE_PARAMETERS INTEGER_IN("node", REQUIRED, 1, UINT32_MAX, ""), BOOLEAN("channels", OPTIONAL, "")

const struct api_operation channel_node_operations[] = {
    {"listNodeChannels", .parameters = (const struct field[]){NODE_PARAMETERS, PAGE_PARAMETERS, {0}},
     .status = 200, .relay_timeout_ms = NODE_TIMEOUT_MS, .run = list_channels},
    {"countNodeChannels", .parameters = (const struct field[]){NODE_PARAMETERS, {0}}, .status = 200,
     .relay_timeout_ms = NODE_TIMEOUT_MS, .run = count_channels},
    {0},
};
