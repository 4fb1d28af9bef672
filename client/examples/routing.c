/* Routing: a topic exchange selects queues by routing key (docs/how-to/routing.md).
 *
 *     example_routing 127.0.0.1:9192 */
#include <flotilla_queues.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TIMEOUT_MS = 30000 };

static void check(int status, const char *error)
{
    if (status != 0) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
}

static void bind_queue(struct flotilla_client *client, const char *queue, const char *pattern)
{
    struct flotilla_binding binding =
        FLOTILLA_BINDING(.exchange = "logs", .destination = queue, .routing_key = pattern);
    char error[512];

    check(
        flotilla_queue_create(client, &FLOTILLA_QUEUE(.name = queue), TIMEOUT_MS, NULL, error, sizeof(error)),
        error);
    check(flotilla_bind(client, &binding, TIMEOUT_MS, error, sizeof(error)), error);
}

static void publish(struct flotilla_sender *sender, const char *routing_key, const char *text)
{
    struct flotilla_outgoing message = FLOTILLA_OUTGOING(.body = text, .body_size = strlen(text));
    char error[512];

    int status = flotilla_publish(sender, "logs", routing_key, &message, error, sizeof(error));
    if (status == FLOTILLA_ERR_NO_ROUTE)
        printf("no queue for %s\n", routing_key);
    else
        check(status, error);
}

static void receive_one(struct flotilla_client *client, const char *queue)
{
    struct flotilla_receiver *receiver;
    const struct flotilla_message *message;
    char error[512];

    check(flotilla_receiver_create(&receiver, client, queue, NULL, TIMEOUT_MS, error, sizeof(error)), error);
    check(flotilla_receive(receiver, TIMEOUT_MS, &message, error, sizeof(error)), error);
    printf("%s received %.*s\n", queue, (int)message->body_size, (const char *)message->body);
    flotilla_ack(message, NULL, 0);
    flotilla_receiver_destroy(receiver);
}

int main(int argc, char **argv)
{
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_client *client;
    char error[512];

    check(flotilla_options_set(options, "environment", "true", error, sizeof(error)), error);
    check(flotilla_client_create(&client, argc > 1 ? argv[1] : NULL, options, error, sizeof(error)), error);
    flotilla_options_destroy(options);

    struct flotilla_exchange exchange = FLOTILLA_EXCHANGE(.name = "logs", .type = "topic");
    check(flotilla_exchange_create(client, &exchange, TIMEOUT_MS, NULL, error, sizeof(error)), error);
    bind_queue(client, "pager", "*.error");
    bind_queue(client, "shop-team", "shop.#");

    struct flotilla_sender *sender;
    check(flotilla_sender_create(&sender, client, NULL, NULL, NULL, error, sizeof(error)), error);
    publish(sender, "db.error", "disk failed");
    publish(sender, "shop.cart.info", "cart emptied");
    publish(sender, "db.info", "backup complete");
    flotilla_sender_destroy(sender);

    receive_one(client, "pager");
    receive_one(client, "shop-team");
    flotilla_client_destroy(client);
    return 0;
}
