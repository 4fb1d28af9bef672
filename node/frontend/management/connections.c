/* The routes of AMQP and STOMP connections, channels and consumers. Each node describes its own (clients.h).
 */
#include "node/frontend/management/resources.h"
#include "node/service/admin/clients.h"
#include "node/service/metadata_view.h"
#include <stdlib.h>

/* ---- asking the nodes ---- */

/* Asks the live nodes, or only the one in the name of the path's connection or channel. */
static void ask_nodes(struct api_call *call, const char *id, bool with_channels, management_cb next)
{
    const char *name = api_string(call, "connection", api_string(call, "channel", NULL));
    struct node_view *nodes = api_allocate(call, view_max_nodes(call->service) * sizeof(*nodes));
    json_t *arguments = json_array();
    for (size_t i = 0, count = view_nodes(call->service, nodes); i < count; i++)
        if (nodes[i].is_alive && (name == NULL || clients_node_of_id(name) == nodes[i].id))
            json_array_append_new(
                arguments, json_pack("{sI sb}", "node", (json_int_t)nodes[i].id, "channels", with_channels));
    management_try_each(call, operation_by_id(id), arguments, next);
}

struct counting {
    management_cb next;
};

static void on_counted(struct api_call *call, json_t *results)
{
    json_t *sums = api_keep(call, json_object()), *value;
    for (size_t i = 0; sums != NULL && i < json_array_size(results); i++) {
        const char *name;
        json_object_foreach (json_array_get(results, i), name, value)
            json_object_set_new(
                sums, name,
                json_integer(json_integer_value(json_object_get(sums, name)) + json_integer_value(value)));
        if (management_error(json_array_get(results, i)) != 0)
            sums = NULL;
    }
    ((struct counting *)call->state)->next(call, sums);
}

void management_count_clients(struct api_call *call, management_cb next)
{
    struct counting *c = call->state = api_allocate(call, sizeof(*c));
    c->next = next;
    ask_nodes(call, "countNodeChannels", false, on_counted);
}

/* ---- describing ---- */

static void set_peer(json_t *object, const json_t *connection)
{
    const char *peer = management_text(connection, "peer"), *colon = strrchr(peer, ':');
    if (colon == NULL)
        return;
    size_t brackets = peer[0] == '[' && colon - peer >= 2;
    json_object_set_new(object, "peer_host",
                        json_stringn(peer + brackets, (size_t)(colon - peer) - 2 * brackets));
    json_object_set_new(object, "peer_port", json_integer(strtol(colon + 1, NULL, 10)));
}

/* Returns a new object with the members that a connection and its channels have in common. */
static json_t *describe_client(json_t *name, const json_t *connection)
{
    return json_pack("{so so ss ss ss}", "name", name, "node",
                     management_node_name(json_integer_value(json_object_get(connection, "node"))), "user",
                     management_text(connection, "user"), "vhost", management_text(connection, "vhost"),
                     "state", json_is_true(json_object_get(connection, "blocked")) ? "blocked" : "running");
}

static void copy_all(json_t *object, const json_t *source, const char *const (*names)[2])
{
    for (; (*names)[0] != NULL; names++)
        management_copy(object, (*names)[0], source, (*names)[1]);
}

static void add_connection(json_t *items, const json_t *connection)
{
    static const char *const names[][2] = {{"protocol", "protocol"},
                                           {"host", "host"},
                                           {"port", "port"},
                                           {"ssl", "encrypted"},
                                           {"timeout", "heartbeat_s"},
                                           {"frame_max", "frame_max"},
                                           {"channel_max", "channel_max"},
                                           {"recv_oct", "bytes_in"},
                                           {"send_oct", "bytes_out"},
                                           {"connected_at", "connected_ms"},
                                           {"channels", "channel_count"},
                                           {"user_provided_name", "client_id"},
                                           {NULL}};
    json_t *object = describe_client(json_string(management_text(connection, "id")), connection);
    json_object_update_new(object, json_pack("{ss s{ss}}", "type", "network", "client_properties",
                                             "connection_name", management_text(connection, "client_id")));
    set_peer(object, connection);
    copy_all(object, connection, names);
    json_array_append_new(items, object);
}

/* A consumer of AMQP 1.0 or STOMP has NULL as its channel, which gets the number 0. */
static json_t *describe_channel_identity(const json_t *connection, const json_t *channel)
{
    json_int_t number = json_integer_value(json_object_get(channel, "number"));
    json_t *object = describe_client(
        json_sprintf("%s (%" JSON_INTEGER_FORMAT ")", management_text(connection, "id"), number), connection);
    json_object_set_new(object, "number", json_integer(number));
    return object;
}

static void add_channels(json_t *items, const json_t *connection)
{
    static const char *const names[][2] = {{"confirm", "confirms"},
                                           {"transactional", "transactional"},
                                           {"prefetch_count", "prefetch"},
                                           {"messages_unacknowledged", "unacknowledged"},
                                           {"messages_unconfirmed", "unconfirmed"},
                                           {NULL}};
    const json_t *channels = json_object_get(connection, "channels"), *channel;
    for (size_t i = 0; (channel = json_array_get(channels, i)) != NULL; i++) {
        json_t *object = describe_channel_identity(connection, channel);
        json_t *details = json_pack("{ss}", "name", management_text(connection, "id"));
        set_peer(details, connection);
        json_object_update_new(object,
                               json_pack("{so sI}", "connection_details", details, "consumer_count",
                                         (json_int_t)json_array_size(json_object_get(channel, "consumers"))));
        copy_all(object, channel, names);
        json_array_append_new(items, object);
    }
}

static json_t *describe_consumer(const json_t *connection, const json_t *channel, const json_t *consumer)
{
    static const char *const names[][2] = {{"consumer_tag", "tag"},
                                           {"ack_required", "acknowledges"},
                                           {"exclusive", "exclusive"},
                                           {"active", "active"},
                                           {"prefetch_count", "prefetch"},
                                           {"consumer_timeout", "timeout_ms"},
                                           {NULL}};
    json_t *details = describe_channel_identity(connection, channel);
    management_copy(details, "connection_name", connection, "id");
    set_peer(details, connection);
    json_t *object =
        json_pack("{s{ss ss} so s{}}", "queue", "name", management_text(consumer, "queue"), "vhost",
                  management_text(connection, "vhost"), "channel_details", details, "arguments");
    copy_all(object, consumer, names);
    return object;
}

static void add_consumers(json_t *items, const json_t *connection)
{
    const json_t *channels = json_object_get(connection, "channels"), *channel, *consumer;
    for (size_t k = 0; (consumer = json_array_get(json_object_get(connection, "consumers"), k)) != NULL; k++)
        json_array_append_new(items, describe_consumer(connection, NULL, consumer));
    for (size_t i = 0; (channel = json_array_get(channels, i)) != NULL; i++)
        for (size_t k = 0; (consumer = json_array_get(json_object_get(channel, "consumers"), k)) != NULL; k++)
            json_array_append_new(items, describe_consumer(connection, channel, consumer));
}

/* ---- the routes ---- */

static bool matches(const struct api_call *call, const char *parameter, const json_t *object,
                    const char *member)
{
    const char *wanted = api_string(call, parameter, NULL);
    return wanted == NULL || strcmp(wanted, management_text(object, member)) == 0;
}

/* Returns the objects of the connections that the path selects. Returns NULL after failing the call if a node
 * has not responded, because the list would be incomplete. */
static json_t *collect(struct api_call *call, json_t *results,
                       void (*add)(json_t *items, const json_t *connection))
{
    json_t *items = api_keep(call, json_array()), *result, *c;
    for (size_t i = 0; (result = json_array_get(results, i)) != NULL; i++) {
        if (management_failed(call, result))
            return NULL;
        for (size_t k = 0; (c = json_array_get(json_object_get(result, "items"), k)) != NULL; k++)
            if (matches(call, "vhost", c, "vhost") && matches(call, "user", c, "user") &&
                matches(call, "connection", c, "id"))
                add(items, c);
    }
    return items;
}

/* Responds with the list, or with its object that the path names as `parameter`. */
static void respond(struct api_call *call, json_t *items, const char *parameter)
{
    if (items == NULL)
        return;
    if (api_string(call, parameter, NULL) == NULL) {
        management_respond_list(call, json_incref(items), NULL);
        return;
    }
    size_t i = 0;
    while (i < json_array_size(items) && !matches(call, parameter, json_array_get(items, i), "name"))
        i++;
    management_respond_item(call, json_incref(json_array_get(items, i)));
}

static void on_connections(struct api_call *call, json_t *results)
{
    respond(call, collect(call, results, add_connection), "connection");
}

static void on_channels(struct api_call *call, json_t *results)
{
    respond(call, collect(call, results, add_channels), "channel");
}

static void on_consumers(struct api_call *call, json_t *results)
{
    respond(call, collect(call, results, add_consumers), "consumer");
}

static void list_connections(struct api_call *call)
{
    ask_nodes(call, "listNodeChannels", false, on_connections);
}

static void list_channels(struct api_call *call)
{
    ask_nodes(call, "listNodeChannels", true, on_channels);
}

static void list_consumers(struct api_call *call)
{
    ask_nodes(call, "listNodeChannels", true, on_consumers);
}

static void close_connection(struct api_call *call)
{
    management_run(call, "closeConnection", json_pack("{ss}", "id", api_string(call, "connection", "")),
                   management_respond_done);
}

static void on_closed(struct api_call *call, json_t *results)
{
    for (size_t i = 0; i < json_array_size(results); i++)
        if (management_error(json_array_get(results, i)) != ERR_NOT_FOUND &&
            management_failed(call, json_array_get(results, i)))
            return;
    management_respond_done(call, NULL);
}

static void add_id(json_t *arguments, const json_t *connection)
{
    json_array_append_new(arguments, json_pack("{ss}", "id", management_text(connection, "id")));
}

static void on_connections_of_user(struct api_call *call, json_t *results)
{
    json_t *arguments = collect(call, results, add_id);
    if (arguments != NULL)
        management_try_each(call, operation_by_id("closeConnection"), json_incref(arguments), on_closed);
}

static void close_connections_of_user(struct api_call *call)
{
    ask_nodes(call, "listNodeChannels", false, on_connections_of_user);
}

static const struct field parameters[] = {PATH_NAME("vhost"),   PATH_NAME("user"), PATH_NAME("connection"),
                                          PATH_NAME("channel"), LIST_PARAMETERS,   {0}};

const struct api_operation management_connection_routes[] = {
    ROUTE("GET", "/connections", .parameters = parameters, .run = list_connections),
    ROUTE("GET", "/vhosts/{vhost}/connections", .parameters = parameters, .run = list_connections),
    ROUTE("GET", "/connections/username/{user}", .parameters = parameters, .run = list_connections),
    ROUTE("DELETE", "/connections/username/{user}", .parameters = parameters,
          .run = close_connections_of_user),
    ROUTE("GET", "/connections/{connection}", .parameters = parameters, .run = list_connections),
    ROUTE("DELETE", "/connections/{connection}", .parameters = parameters, .run = close_connection),
    ROUTE("GET", "/channels", .parameters = parameters, .run = list_channels),
    ROUTE("GET", "/vhosts/{vhost}/channels", .parameters = parameters, .run = list_channels),
    ROUTE("GET", "/connections/{connection}/channels", .parameters = parameters, .run = list_channels),
    ROUTE("GET", "/channels/{channel}", .parameters = parameters, .run = list_channels),
    ROUTE("GET", "/consumers", .parameters = parameters, .run = list_consumers),
    ROUTE("GET", "/consumers/{vhost}", .parameters = parameters, .run = list_consumers),
    {0},
};
