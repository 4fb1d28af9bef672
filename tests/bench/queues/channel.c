/* Opens and closes AMQP connections with rabbitmq-c. */
#include "tests/bench/queues/queues.h"

#include <amqp_tcp_socket.h>
#include <string.h>

void cluster_urls(const struct bench_cluster *b, unsigned node, char urls[URLS_SIZE])
{
    size_t used = 0;
    for (const struct local_node *n = b->local.nodes; n < b->local.nodes + b->local.count; n++) {
        if (node == 0 || node == n->id) {
            used += (size_t)snprintf(urls + used, URLS_SIZE - used, "%samqp://guest:guest@%s:%u",
                                     used > 0 ? "," : "", n->host, local_port(n, "amqp"));
        }
    }
}

bool channel_is_ok(amqp_connection_state_t connection)
{
    return amqp_get_rpc_reply(connection).reply_type == AMQP_RESPONSE_NORMAL;
}

amqp_connection_state_t channel_open(const char *urls)
{
    char url[URLS_SIZE];
    struct amqp_connection_info info;
    snprintf(url, sizeof(url), "%.*s", (int)strcspn(urls, ","), urls);
    amqp_connection_state_t connection = amqp_new_connection();
    if (amqp_parse_url(url, &info) == AMQP_STATUS_OK &&
        amqp_socket_open(amqp_tcp_socket_new(connection), info.host, info.port) == AMQP_STATUS_OK &&
        amqp_login(connection, info.vhost, 0, AMQP_DEFAULT_FRAME_SIZE, 0, AMQP_SASL_METHOD_PLAIN, info.user,
                   info.password)
                .reply_type == AMQP_RESPONSE_NORMAL &&
        amqp_channel_open(connection, CHANNEL) != NULL) {
        return connection;
    }
    amqp_destroy_connection(connection);
    return NULL;
}

void channel_close(amqp_connection_state_t connection)
{
    amqp_connection_close(connection, AMQP_REPLY_SUCCESS);
    amqp_destroy_connection(connection);
}
